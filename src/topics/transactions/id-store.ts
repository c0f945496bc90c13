import { ByteReader, ByteWriter, EMPTY_BYTES, readU32, writeU32 } from "../../base/bytes.ts";
import {
  type Decoded,
  FLAG,
  INTEGER,
  listOf,
  optional,
  struct,
  TEXT,
  wordOf,
} from "../../base/codec.ts";
import { crc32 } from "../../platform/crc32.ts";
import { sha256 } from "../../platform/sha256.ts";
import { applicationOf } from "../definitions/application-names.ts";
import { USED_TOPIC } from "./commands.ts";

export const TRANSACTIONAL_ID = struct({
  name: TEXT,
  producerId: INTEGER,
  epoch: INTEGER,
  timeoutMs: INTEGER,
  usedUs: INTEGER,
  /** The caller that initialized it last, and a digest of that caller's grants. */
  owner: TEXT,
  scope: TEXT,
  topics: listOf(USED_TOPIC),
  /** Rises when one of the three fields above changes. They decide who may take the ID over. */
  revision: INTEGER,
  /** The epoch before the present one and what ended it, unless another instance of the producer has taken over. */
  previous: optional(
    struct({
      producerId: INTEGER,
      epoch: INTEGER,
      cause: wordOf("end of an epoch", { init: 1, commit: 2, abort: 3, timeout: 4 }),
    }),
  ),
  open: optional(struct({ number: INTEGER, beginUs: INTEGER, partitionIds: listOf(INTEGER) })),
  /** The transaction that was decided last. */
  last: optional(struct({ number: INTEGER, isCommitted: FLAG, isOfThisEpoch: FLAG })),
});

/** What the coordinator knows about one transactional producer of Kafka's protocol. */
export type TransactionalId = Decoded<typeof TRANSACTIONAL_ID>;

/** Applications are told apart by a hash with this many values, so that their counters take constant memory. */
export const APPLICATION_SLOTS = 4_096;

/** A record is these fields of 32 bits, and the encoded ID. `NEXT` links the records of a bucket. */
const [SIZE, NEXT, NAME_HASH, OWNER_HASH, APPLICATION, HEADER_BYTES] = [0, 4, 8, 12, 16, 20];
/** The end of a bucket's list, and the `APPLICATION` of a deleted record. */
const NONE = 0xffff_ffff;

/** A new buffer is this much larger than its records. */
const GROWTH = 1.25;
const BUFFER_BYTES_MIN = 4_096;
const BYTES_PER_BUCKET = 128;

/** Shared by all calls, which are synchronous. */
const scratch = new ByteWriter();

/**
 * A map of transactional IDs by name. Those with an open transaction are objects. The idle ones are records in one buffer, in
 * the order of their last use, with a hash index. When the buffer is full, the records that remain move to a new one.
 */
export class IdStore {
  readonly #open = new Map<string, TransactionalId>();
  #buffer: Uint8Array = EMPTY_BYTES;
  #buckets: Uint32Array | undefined;
  /** All records before `#start` are deleted. */
  #start = 0;
  #end = 0;
  #idleCount = 0;
  #idleBytes = 0;

  get size(): number {
    return this.#open.size + this.#idleCount;
  }

  get oldestIdle(): TransactionalId | undefined {
    return this.#idleCount === 0 ? undefined : idAt(this.#buffer, this.#start);
  }

  get(name: string): TransactionalId | undefined {
    return this.#open.get(name) ?? this.#find(name)?.id;
  }

  /** The IDs as they are now, the idle ones first. They are decoded one by one, and the store may change meanwhile. */
  values(): Iterable<TransactionalId> {
    const [buffer, places, open] = [this.#buffer, this.#places(), [...this.#open.values()]];
    return (function* () {
      for (const at of places) yield idAt(buffer, at);
      yield* open;
    })();
  }

  /** The idle IDs of an owner in the selected applications, least recently used first. The store must not change meanwhile. */
  *idleOf(owner: string, selects: (slot: number) => boolean): Generator<TransactionalId> {
    const ownerHash = hashOfOwner(owner);
    for (let at = this.#start; at < this.#end; at += this.#field(at, SIZE)) {
      const slot = this.#field(at, APPLICATION);
      if (slot === NONE || this.#field(at, OWNER_HASH) !== ownerHash || !selects(slot)) continue;
      const id = idAt(this.#buffer, at);
      if (id.owner === owner) yield id;
    }
  }

  /** The store must not have its name. */
  add(id: TransactionalId): void {
    if (id.open !== undefined) {
      this.#open.set(id.name, id);
      return;
    }
    scratch.reset().u32(0).u32(NONE).u32(hashOfName(id.name));
    TRANSACTIONAL_ID.write(scratch.u32(hashOfOwner(id.owner)).u32(applicationSlotOf(id)), id);
    const record = scratch.bytes;
    writeU32(record, SIZE, record.length);
    if (this.#end + record.length > this.#buffer.length) this.#rebuild(record.length);
    this.#append(record);
    this.#idleCount += 1;
    this.#idleBytes += record.length;
  }

  /** @returns what it has removed */
  delete(name: string): TransactionalId | undefined {
    const open = this.#open.get(name);
    if (this.#open.delete(name)) return open;
    const found = this.#find(name);
    if (found === undefined) return undefined;
    const { at, before, id } = found;
    if (before === NONE) this.#setFirst(this.#field(at, NAME_HASH), this.#field(at, NEXT));
    else writeU32(this.#buffer, before + NEXT, this.#field(at, NEXT));
    writeU32(this.#buffer, at + APPLICATION, NONE);
    this.#idleCount -= 1;
    this.#idleBytes -= this.#field(at, SIZE);
    while (this.#start < this.#end && this.#field(this.#start, APPLICATION) === NONE)
      this.#start += this.#field(this.#start, SIZE);
    if (this.#buffer.length > 2 * (this.#idleBytes + BUFFER_BYTES_MIN)) this.#rebuild(0);
    return id;
  }

  /** Writes {@link values} as a list of {@link TRANSACTIONAL_ID}. */
  encode(writer: ByteWriter): void {
    writer.varint(this.size);
    for (const at of this.#places())
      writer.raw(this.#buffer.subarray(at + HEADER_BYTES, at + this.#field(at, SIZE)));
    for (const id of this.#open.values()) TRANSACTIONAL_ID.write(writer, id);
  }

  #field(at: number, field: number): number {
    return readU32(this.#buffer, at + field);
  }

  #firstOf(hash: number): number {
    return this.#buckets?.[hash % this.#buckets.length] ?? NONE;
  }

  #setFirst(hash: number, at: number): void {
    if (this.#buckets !== undefined) this.#buckets[hash % this.#buckets.length] = at;
  }

  #find(name: string) {
    const hash = hashOfName(name);
    let before = NONE;
    for (let at = this.#firstOf(hash); at !== NONE; at = this.#field(at, NEXT)) {
      const id = this.#field(at, NAME_HASH) === hash ? idAt(this.#buffer, at) : undefined;
      if (id?.name === name) return { at, before, id };
      before = at;
    }
    return undefined;
  }

  /** Where the records begin that are not deleted. */
  #places(): Uint32Array {
    const places = new Uint32Array(this.#idleCount);
    for (let at = this.#start, count = 0; at < this.#end; at += this.#field(at, SIZE))
      if (this.#field(at, APPLICATION) !== NONE) places[count++] = at;
    return places;
  }

  #append(record: Uint8Array): void {
    const hash = readU32(record, NAME_HASH);
    this.#buffer.set(record, this.#end);
    writeU32(this.#buffer, this.#end + NEXT, this.#firstOf(hash));
    this.#setFirst(hash, this.#end);
    this.#end += record.length;
  }

  #rebuild(addedBytes: number): void {
    const [former, places] = [this.#buffer, this.#places()];
    const bytes = Math.ceil(GROWTH * (this.#idleBytes + addedBytes)) + BUFFER_BYTES_MIN;
    this.#buffer = new Uint8Array(bytes);
    this.#buckets = new Uint32Array(Math.ceil(bytes / BYTES_PER_BUCKET)).fill(NONE);
    [this.#start, this.#end] = [0, 0];
    for (const at of places) this.#append(former.subarray(at, at + readU32(former, at + SIZE)));
  }
}

/** It decides how commands are applied, so a change needs a feature level. */
export function applicationSlotOf({ name, owner }: TransactionalId): number {
  return crc32(Buffer.from(`${owner} ${applicationOf(name)}`)) % APPLICATION_SLOTS;
}

/** Clients choose the names, and must not be able to put them all into one bucket. */
function hashOfName(name: string): number {
  return readU32(sha256(name), 0);
}

function hashOfOwner(owner: string): number {
  return crc32(Buffer.from(owner));
}

function idAt(buffer: Uint8Array, at: number): TransactionalId {
  return TRANSACTIONAL_ID.read(new ByteReader(buffer, at + HEADER_BYTES));
}
