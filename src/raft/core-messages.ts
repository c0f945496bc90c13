// biome-ignore-all lint/style/noNonNullAssertion: messages are read for each entry, and `isCoreMessage` has checked their length
import { ByteReader, ByteWriter, readU32, writeU32 } from "../base/bytes.ts";
import { assert } from "../base/errors.ts";
import type { HardState } from "../journal/types.ts";
import {
  CORE_MESSAGE_BYTES_MAX,
  CORE_MESSAGE_ENTRIES_MAX,
  type ConfState,
  type CoreEntry,
  type CoreMessage,
  CoreMessageType,
  type CoreSnapshot,
} from "./core.ts";
import { describedBytesAt } from "./entries.ts";

/*
 * The bytes that cross between the host and the core's module; `wasm/reader.go` and
 * `wasm/writer.go` are the other side. All numbers are little-endian, u64 hold safe integers.
 *
 *   hard state  u64 term, u64 vote, u64 commit
 *   conf state  u8 auto leave, then u32 count and u64 each of:
 *               voters, learners, outgoing voters, next learners
 *   entries     u32 count, then of each u64 term, u8 type, u32 length, data;
 *               their indexes follow one another, the first one is known
 *   snapshot    u64 index, u64 term, conf state, u32 length, data
 */

/** Bytes of an entry without its data. */
const ENTRY_HEAD_BYTES = 13;

const WRITER_BYTES = 4096;

/** Is used again and again. */
export class CoreWriter extends ByteWriter {
  constructor(bytes = WRITER_BYTES) {
    super(bytes);
  }

  /** u32 length, then the bytes. */
  data(bytes: Uint8Array): this {
    return this.u32(bytes.length).raw(bytes);
  }

  hardState(state: HardState): this {
    return this.u64(state.term).u64(state.vote).u64(state.commit);
  }

  confState(conf: ConfState): this {
    this.u8(conf.autoLeave ? 1 : 0);
    this.#ids(conf.voters).#ids(conf.learners);
    return this.#ids(conf.votersOutgoing).#ids(conf.learnersNext);
  }

  snapshot(snapshot: CoreSnapshot): this {
    this.u64(snapshot.index).u64(snapshot.term);
    return this.confState(snapshot.conf).data(snapshot.data);
  }

  entries(entries: readonly CoreEntry[]): this {
    this.u32(entries.length);
    for (const entry of entries) this.u64(entry.term).u8(entry.type).data(entry.data);
    return this;
  }

  #ids(ids: readonly number[]): this {
    this.u32(ids.length);
    for (const id of ids) this.u64(id);
    return this;
  }
}

/** Reads the same. What it gives out are views. Throws MalformedBytesError at the end of the bytes. */
export class CoreReader extends ByteReader {
  /** u32 length, then the bytes. */
  data(): Uint8Array {
    return this.raw(this.u32());
  }

  hardState(): HardState {
    return { term: this.u64(), vote: this.u64(), commit: this.u64() };
  }

  confState(): ConfState {
    const autoLeave = this.u8() !== 0;
    const voters = this.#ids();
    const learners = this.#ids();
    const votersOutgoing = this.#ids();
    return { voters, learners, votersOutgoing, learnersNext: this.#ids(), autoLeave };
  }

  snapshot(): CoreSnapshot {
    const index = this.u64();
    const term = this.u64();
    const conf = this.confState();
    return { index, term, conf, data: this.data() };
  }

  /** @param first index of the first one */
  entries(first: number): readonly CoreEntry[] {
    const entries: CoreEntry[] = [];
    const count = this.u32();
    for (let index = first; index < first + count; index += 1) {
      entries.push({ term: this.u64(), index, type: this.u8(), data: this.data() });
    }
    return entries;
  }

  /** u32 count, then u32 length and bytes of each. */
  list(): readonly Uint8Array[] {
    const items: Uint8Array[] = [];
    for (let left = this.u32(); left > 0; left -= 1) items.push(this.data());
    return items;
  }

  #ids(): readonly number[] {
    const ids: number[] = [];
    for (let left = this.u32(); left > 0; left -= 1) ids.push(this.u64());
    return ids;
  }
}

/*
 * Messages between cores, as `wasm/writer.go` writes them and `wasm/reader.go` reads them. They go
 * over the network between nodes as they are; the version of nodes' greeting covers this layout.
 * All numbers are little-endian; u64 hold safe integers.
 *
 *    0  u8   type (raftpb.MessageType)
 *    1  u8   flags: 1 reject, 2 has a snapshot, 4 has a context
 *    2  u64  to, a replica
 *   10  u64  from, a replica
 *   18  u64  term; 0 only in a forwarded read request
 *   26  u64  log term: of the entry at the index; in a rejection, of the hint
 *   34  u64  index: before the entries; of what is acknowledged; of a candidate's last entry
 *   42  u64  commit
 *   50  u64  reject hint
 *   58  u32  count of entries, then of each:
 *              u64 term, u8 type, u32 length, data; the first one has the index above plus 1
 *       with a context:  u32 length, bytes
 *       with a snapshot: u64 index, u64 term, conf state, u32 length, data
 */
const FLAGS_AT = 1;
const TO_AT = 2;
const FROM_AT = 10;
const TERM_AT = 18;
const LOG_TERM_AT = 26;
const INDEX_AT = 34;
const COMMIT_AT = 42;
const ENTRIES_AT = 58;
const HEAD_BYTES = ENTRIES_AT + 4;

const FLAG_REJECT = 1;
const FLAG_SNAPSHOT = 2;
const FLAG_CONTEXT = 4;
const FLAGS_KNOWN = FLAG_REJECT | FLAG_SNAPSHOT | FLAG_CONTEXT;

/** In an entry, the length follows the term and the type. */
const ENTRY_TYPE_AT = 8;
const ENTRY_SIZE_AT = 9;

/**
 * True when the bytes have the shape of a message, with nothing missing and nothing left over. For
 * what the network brought, before anything else here looks into it. Whether it makes sense is
 * found out by `step`.
 */
export function isCoreMessage(bytes: Uint8Array): boolean {
  if (bytes.length < HEAD_BYTES || bytes.length > CORE_MESSAGE_BYTES_MAX) return false;
  const flags = bytes[FLAGS_AT]!;
  if ((flags & ~FLAGS_KNOWN) !== 0) return false;
  for (let at = TO_AT; at < ENTRIES_AT; at += 8) {
    if (!Number.isSafeInteger(u64(bytes, at))) return false;
  }
  if (messageEntryCount(bytes) > CORE_MESSAGE_ENTRIES_MAX) return false;
  try {
    const reader = new CoreReader(bytes, ENTRIES_AT);
    for (let left = reader.u32(); left > 0; left -= 1) {
      reader.u64();
      reader.u8();
      reader.skip(reader.u32());
    }
    if ((flags & FLAG_CONTEXT) !== 0) reader.data();
    if ((flags & FLAG_SNAPSHOT) !== 0) reader.snapshot();
    return reader.at === bytes.length;
  } catch {
    return false;
  }
}

/**
 * The rejection of an append by a replica whose log is empty. It makes the leader send a snapshot.
 * @param index for the message of a snapshot, the index of that snapshot
 */
export function rejectionOf(append: CoreMessage, index = messageIndex(append)): CoreMessage {
  const writer = new CoreWriter(HEAD_BYTES).u8(CoreMessageType.appendResponse).u8(FLAG_REJECT);
  writer.u64(messageFrom(append)).u64(messageTo(append)).u64(messageTerm(append));
  return writer.u64(0).u64(index).u64(0).u64(0).u32(0).finish();
}

/** A heartbeat from the sender of `message`. The receiver's log must equal the leader's up to `commit`. */
export function heartbeatLike(message: CoreMessage, commit: number): CoreMessage {
  const writer = new CoreWriter(HEAD_BYTES).u8(CoreMessageType.heartbeat).u8(0);
  writer.u64(messageTo(message)).u64(messageFrom(message)).u64(messageTerm(message));
  return writer.u64(0).u64(0).u64(commit).u64(0).u32(0).finish();
}

/** The answer of a leader in that state to a read request. It repeats the request's entry, which has the context. */
export function readIndexResponseTo(
  request: CoreMessage,
  { term, commit }: HardState,
): CoreMessage {
  const writer = new CoreWriter(request.length).u8(CoreMessageType.readIndexResponse).u8(0);
  writer.u64(messageFrom(request)).u64(messageTo(request)).u64(term);
  return writer.u64(0).u64(commit).u64(0).u64(0).entries(messageEntries(request)).finish();
}

export function messageType(message: CoreMessage): number {
  return message[0]!;
}

/** The replica that it is for. */
export function messageTo(message: CoreMessage): number {
  return u64(message, TO_AT);
}

/** The replica that wrote it; of a forwarded read request, the one that reads. */
export function messageFrom(message: CoreMessage): number {
  return u64(message, FROM_AT);
}

export function messageTerm(message: CoreMessage): number {
  return u64(message, TERM_AT);
}

/** Term of the entry at {@link messageIndex}. */
export function messageLogTerm(message: CoreMessage): number {
  return u64(message, LOG_TERM_AT);
}

/** In an append message, this refers to the entry before its first one. */
export function messageIndex(message: CoreMessage): number {
  return u64(message, INDEX_AT);
}

export function messageCommit(message: CoreMessage): number {
  return u64(message, COMMIT_AT);
}

export function messageIsReject(message: CoreMessage): boolean {
  return (message[FLAGS_AT]! & FLAG_REJECT) !== 0;
}

export function messageEntryCount(message: CoreMessage): number {
  return readU32(message, ENTRIES_AT);
}

/** Data are views of the message. Of an append message; the index of others' entries means nothing. */
export function messageEntries(message: CoreMessage): readonly CoreEntry[] {
  const first = messageIndex(message) + 1;
  const entries: CoreEntry[] = [];
  let at = HEAD_BYTES;
  for (let left = messageEntryCount(message); left > 0; left -= 1) {
    const start = at + ENTRY_HEAD_BYTES;
    const end = start + readU32(message, at + ENTRY_SIZE_AT);
    entries.push({
      term: u64(message, at),
      index: first + entries.length,
      type: message[at + ENTRY_TYPE_AT]!,
      data: message.subarray(start, end),
    });
    at = end;
  }
  return entries;
}

/** The term of each entry. */
export function messageEntryTerms(message: CoreMessage): number[] {
  const terms: number[] = [];
  let at = HEAD_BYTES;
  for (let left = messageEntryCount(message); left > 0; left -= 1) {
    terms.push(u64(message, at));
    at += ENTRY_HEAD_BYTES + readU32(message, at + ENTRY_SIZE_AT);
  }
  return terms;
}

/** Bytes of the payload of each entry; 0 for an entry that describes none. */
export function messagePayloadSizes(message: CoreMessage): number[] {
  const sizes: number[] = [];
  let at = HEAD_BYTES;
  for (let left = messageEntryCount(message); left > 0; left -= 1) {
    const type = message[at + ENTRY_TYPE_AT]!;
    const length = readU32(message, at + ENTRY_SIZE_AT);
    at += ENTRY_HEAD_BYTES;
    sizes.push(describedBytesAt(type, message, at, length) ?? 0);
    at += length;
  }
  return sizes;
}

/** Its data are a view. */
export function messageSnapshot(message: CoreMessage): CoreSnapshot | undefined {
  const flags = message[FLAGS_AT]!;
  if ((flags & FLAG_SNAPSHOT) === 0) return undefined;
  const reader = new CoreReader(message, entryAfter(message, messageEntryCount(message)).at);
  if ((flags & FLAG_CONTEXT) !== 0) reader.data();
  return reader.snapshot();
}

/**
 * Cuts an append message into several, so that what belongs to the entries of each is at most
 * `bytesMax` bytes, or one entry. The receiver takes them in order as if the leader had sent them so;
 * its core counted one message in flight, which the last acknowledgement frees.
 *
 * @param sizes bytes that belong to each entry, in order
 * @returns the message itself when it needs no cut
 */
export function splitAppend(
  message: CoreMessage,
  sizes: readonly number[],
  bytesMax: number,
): readonly CoreMessage[] {
  const count = messageEntryCount(message);
  assert(messageType(message) === CoreMessageType.append, "Only append messages can be split");
  assert(sizes.length === count, `${sizes.length} sizes for ${count} entries`);
  const parts: CoreMessage[] = [];
  let head = { at: HEAD_BYTES, done: 0, logTerm: messageLogTerm(message) };
  let { at, logTerm } = head;
  let bytes = 0;
  for (let index = 0; index < count; index += 1) {
    const size = sizes[index]!;
    if (index > head.done && bytes + size > bytesMax) {
      parts.push(part(message, head, index, at));
      head = { at, done: index, logTerm };
      bytes = 0;
    }
    bytes += size;
    logTerm = u64(message, at);
    at += ENTRY_HEAD_BYTES + readU32(message, at + ENTRY_SIZE_AT);
  }
  if (head.done === 0) return [message];
  parts.push(part(message, head, count, at));
  return parts;
}

/**
 * Makes one append message of several, with all their entries and the highest commit index. The sender's core counted
 * each of them in flight, and the one acknowledgement frees them all.
 *
 * @param messages of one term to one replica; each begins where the one before it ends
 */
export function joinAppends(messages: readonly CoreMessage[]): CoreMessage {
  const first = messages[0];
  assert(first !== undefined, "There are no append messages to join");
  if (messages.length === 1) return first;
  let byteLength = HEAD_BYTES;
  for (const { length } of messages) byteLength += length - HEAD_BYTES;
  const joined = new Uint8Array(byteLength);
  joined.set(first);
  let at = first.length;
  let count = messageEntryCount(first);
  for (const message of messages.slice(1)) {
    const isNext = messageIndex(message) === messageIndex(first) + count;
    assert(
      isNext && messageTerm(message) === messageTerm(first),
      "Append messages that do not follow one another would be joined",
    );
    joined.set(message.slice(HEAD_BYTES), at);
    at += message.length - HEAD_BYTES;
    count += messageEntryCount(message);
    raiseCommit(joined, messageCommit(message));
  }
  writeU32(joined, ENTRIES_AT, count);
  return joined;
}

/** An append message without its first `count` entries, of which it has more. */
export function appendAfter(message: CoreMessage, count: number): CoreMessage {
  const head = { ...entryAfter(message, count), done: count };
  return part(message, head, messageEntryCount(message), message.length);
}

/** An append message without any of its entries: it asks whether the receiver has all that is before them. */
export function appendWithoutEntries(message: CoreMessage): CoreMessage {
  const head = { at: HEAD_BYTES, done: 0, logTerm: messageLogTerm(message) };
  return part(message, head, 0, HEAD_BYTES);
}

/** Has an append message say that all up to `commit` is committed, unless it says more. */
export function raiseCommit(message: CoreMessage, commit: number): void {
  if (commit > messageCommit(message)) putU64(message, COMMIT_AT, commit);
}

/** The message with the entries from `head.done` to `until`, whose bytes are from `head.at` to `end`. */
function part(
  message: CoreMessage,
  head: { readonly at: number; readonly done: number; readonly logTerm: number },
  until: number,
  end: number,
): CoreMessage {
  const bytes = new Uint8Array(HEAD_BYTES + end - head.at);
  bytes.set(message.subarray(0, HEAD_BYTES));
  bytes.set(message.subarray(head.at, end), HEAD_BYTES);
  putU64(bytes, LOG_TERM_AT, head.logTerm);
  putU64(bytes, INDEX_AT, messageIndex(message) + head.done);
  writeU32(bytes, ENTRIES_AT, until - head.done);
  return bytes;
}

/** Where the first `count` entries end, and the term of the last one of them. */
function entryAfter(message: CoreMessage, count: number): { at: number; logTerm: number } {
  let at = HEAD_BYTES;
  let logTerm = messageLogTerm(message);
  for (let left = count; left > 0; left -= 1) {
    logTerm = u64(message, at);
    at += ENTRY_HEAD_BYTES + readU32(message, at + ENTRY_SIZE_AT);
  }
  return { at, logTerm };
}

function putU64(bytes: Uint8Array, at: number, value: number): void {
  writeU32(bytes, at, value % 2 ** 32);
  writeU32(bytes, at + 4, Math.floor(value / 2 ** 32));
}

function u64(bytes: Uint8Array, at: number): number {
  return readU32(bytes, at) + readU32(bytes, at + 4) * 2 ** 32;
}

/** Messages of these types must not overtake each other, or the follower rejects them. */
export function mayCarryEntries(message: CoreMessage): boolean {
  const type = messageType(message);
  return type === CoreMessageType.append || type === CoreMessageType.snapshot;
}
