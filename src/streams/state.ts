import { concat, encodeText } from "../base/bytes.ts";
import { ProglogError } from "../base/errors.ts";
import { STREAM_STATE_PREFIX } from "../base/partitions.ts";
import type { RecordFields } from "../topics/records/record.ts";
import { expiryUsOf, type Lifetime, TTL_SLACK } from "../topics/records/stream-expiry.ts";
import { parseJson, producersPrefixOf } from "../topics/records/stream-keys.ts";

/**
 * The state of a stream. It is the value of a record of its own, whose key is that of the stream with
 * {@link STATE_PREFIX}, so it is replicated, trimmed and backed up with the data:
 *
 *     {"type":"text/plain","start":12,"closed":true,"tail":15,"topic":4}
 *
 * In the batch that creates a stream, the state is the last record, and `made` counts the records before it. In one
 * that closes it with data, `tail` is missing: the record before the state is the mark of the end.
 */
export interface StreamState extends Lifetime {
  /** Content type, as it was given. */
  readonly type: string;
  /** The leader deletes the stream when it expires. */
  readonly isTimed?: boolean | undefined;
  /** Distinguishes its idempotency keys from those of earlier streams with its name. Absent if there were none. */
  readonly idScope?: number | undefined;
  /** Offset of the topic from which on records of the key belong to the stream. */
  readonly start: number;
  /** Where a closed stream ends; undefined: it is open. */
  readonly tail?: number | undefined;
  /** The producer's append that closed it. */
  readonly closedBy?: ProducerPlace | undefined;
  readonly seq?: string | undefined;
  /** The last append of each recent producer, oldest first. Earlier producers have records of their own. */
  readonly producers?: readonly ProducerPlace[] | undefined;
  /** No producer was dropped without such a record. Version 0.2.0 drops producers, and this field. */
  readonly keepsAll?: boolean | undefined;
  /** Appends of producers that take several batches and are not complete. */
  readonly unfinished?: readonly UnfinishedAppend[] | undefined;
  readonly isDeleted?: boolean | undefined;
  /** The ID of the topic to which it was written. Versions before 0.7.0 drop this field and the next. */
  readonly topicId?: number | undefined;
  /** The stream was copied from another topic, and this is the offset of its last state from there. */
  readonly copiedOffset?: number | undefined;
}

export interface ProducerPlace {
  readonly id: string;
  readonly epoch: number;
  readonly seq: number;
  /**
   * In a copied stream, the appends of this epoch below this number were not made in this topic. It is above `seq`
   * until the producer appends here.
   */
  readonly firstSeq?: number | undefined;
}

export interface UnfinishedAppend extends ProducerPlace {
  /** The number of its messages that were appended. */
  readonly count: number;
}

/** Begins the keys of states. Streams cannot have such names. */
export const STATE_PREFIX = STREAM_STATE_PREFIX;

export interface StreamPlace {
  readonly topic: string;
  readonly key: string;
  /** With an empty key: the ID of the request, which selects the partition of its records. */
  readonly requestId?: string | undefined;
  /** The request deletes the stream, so all of its steps need `delete` instead of `append`. */
  readonly isToDelete?: boolean;
}

/** The state and the last record of a stream at one moment. */
export interface Known {
  readonly topicId: number;
  /** The ID of the partition that had the stream before any split. */
  readonly firstTopicId?: number | undefined;
  /** All records before this offset of the topic were considered. */
  readonly readOffset: number;
  /** Undefined: nobody has created the stream since the key's last tombstone, though the key may have records. */
  readonly state: StreamState | undefined;
  /** The offset after the key's last tombstone. It is absent if there is none, and may be if a state follows. */
  readonly deletionEnd?: number | undefined;
  /** What is left of a created stream that a tombstone has deleted: its state, or the tombstone of that. */
  readonly remnant?: "state" | "tombstone" | undefined;
  /** A trim may have removed an earlier stream with this name. */
  readonly isTrimmed?: boolean;
  /** The size of the record with the state. Decoded, it takes about {@link STATE_GROWTH} times as much. */
  readonly stateBytes?: number;
  readonly stateOffset: number;
  readonly stateTimeUs: number;
  /** The last record with data or the mark of an end, under the key of the stream. Its value is not kept, because a read may wait long. */
  readonly last:
    | {
        readonly offset: number;
        readonly isDeletion: boolean;
        readonly isJson?: boolean;
        /** It is a tombstone that has left the earlier records of its key. */
        readonly keepsHistory?: boolean;
      }
    | undefined;
  readonly writeTimeUs: number;
}

export const STATE_GROWTH = 3;

/**
 * "created", and can be read and written; "ended": it was deleted or has expired; "plain": nobody has created it, but its
 * key has records; "missing": it has none.
 */
type Standing = "created" | "ended" | "plain" | "missing";

export function standingOf({ last, remnant, state, writeTimeUs }: Known, nowUs: number): Standing {
  if (state !== undefined)
    return state.isDeleted === true || nowUs >= expiryUsOf(state, writeTimeUs)
      ? "ended"
      : "created";
  if (last?.isDeletion === false) return "plain";
  return remnant === undefined ? "missing" : "ended";
}

/** True when a read has to write the state again, so that the stream lives on. */
export function needsTouch({ state, writeTimeUs }: Known, nowUs: number): boolean {
  const { ttl } = state ?? {};
  return ttl !== undefined && nowUs - writeTimeUs > ttl * 1_000_000 * TTL_SLACK;
}

/** The offset from which the records of the key belong to its stream. */
export function startOf({ deletionEnd, state }: Known): number {
  return state?.start ?? deletionEnd ?? 0;
}

/** Offset after the last data of a stream. */
export function tailOf(known: Known): number {
  const { last, state } = known;
  return state?.tail ?? Math.max(startOf(known), last === undefined ? 0 : last.offset + 1);
}

export function isClosed(state: StreamState | undefined): boolean {
  return state?.tail !== undefined;
}

export function notFound({ topic, key }: StreamPlace): ProglogError {
  return new ProglogError(
    "STREAM_NOT_FOUND",
    `Stream "${key}" does not exist in topic "${topic}"`,
    {
      metadata: { topic, stream: key },
    },
  );
}

/** The most producers in a state, which every append of a producer writes again. */
const PRODUCERS_MAX = 64;

interface StoredState extends Pick<StreamState, "type" | "ttl" | "expires" | "tail" | "seq"> {
  readonly timed?: true | undefined;
  readonly ids?: number | undefined;
  readonly start?: number | undefined;
  readonly made?: number | undefined;
  readonly closed?: true | undefined;
  readonly closedBy?: StoredPlace | undefined;
  readonly producers?: readonly StoredProducer[] | undefined;
  readonly keepsAll?: true | undefined;
  readonly unfinished?: readonly (readonly [...StoredPlace, count: number])[] | undefined;
  readonly deleted?: true | undefined;
  readonly topic?: number | undefined;
  readonly copied?: number | undefined;
}

type StoredPlace = readonly [id: string, epoch: number, seq: number];
type StoredProducer = StoredPlace | readonly [...StoredPlace, firstSeq: number];

/** The fields of a state that depend on the batch in which it is appended. */
export interface StateInBatch {
  /** The stream is created, with so many records before its state. */
  readonly made?: number;
  /** The stream is closed, and the mark of its end is the record before. */
  readonly endsHere?: boolean;
}

export function encodeState(state: StreamState, { made, endsHere }: StateInBatch = {}): Uint8Array {
  const { closedBy, producers = [], start, tail, unfinished = [] } = state;
  const stored: StoredState = {
    // It must be the first field: see `isTimedState`.
    timed: state.isTimed === true ? true : undefined,
    type: state.type,
    ttl: state.ttl,
    expires: state.expires,
    ...(made === undefined ? { start } : { made }),
    ...(tail === undefined ? {} : { closed: true, tail }),
    ...(endsHere === true ? { closed: true, tail: undefined } : {}),
    closedBy: closedBy && toStored(closedBy),
    seq: state.seq,
    ids: state.idScope,
    producers:
      producers.length === 0
        ? undefined
        : producers
            .slice(-PRODUCERS_MAX)
            .map((one) => [...toStored(one), ...firstSeqOf(one)] as const),
    keepsAll: state.keepsAll === true ? true : undefined,
    unfinished:
      unfinished.length === 0 ? undefined : unfinished.map((one) => [...toStored(one), one.count]),
    deleted: state.isDeleted === true ? true : undefined,
    topic: state.topicId,
    copied: state.copiedOffset,
  };
  return encodeText(JSON.stringify(stored));
}

/** @param offset of the record @returns undefined for a value that is no state: somebody else has written it */
export function decodeState(value: Uint8Array, offset: number): StreamState | undefined {
  const stored = parseJson(value);
  if (!isStored(stored, offset)) return undefined;
  const { closed, closedBy, made = 0, producers = [], start = offset - made } = stored;
  return {
    type: stored.type,
    ttl: stored.ttl,
    expires: stored.expires,
    start,
    tail: closed === true ? (stored.tail ?? offset - 1) : undefined,
    closedBy: closedBy && fromStored(closedBy),
    seq: stored.seq,
    isTimed: stored.timed === true,
    idScope: isCount(stored.ids) ? stored.ids : undefined,
    producers: producers.map((one) => withFirstSeq(fromStored(one), one[3])),
    keepsAll: stored.keepsAll === true,
    unfinished: stored.unfinished?.map(([id, epoch, seq, count]) => ({ id, epoch, seq, count })),
    isDeleted: stored.deleted === true,
    topicId: isCount(stored.topic) ? stored.topic : undefined,
    copiedOffset: isCount(stored.copied, offset) ? stored.copied : undefined,
  };
}

/** The state that the record at `offset` has in the topic to which it was copied. */
export function asCopied(state: StreamState, offset: number): StreamState {
  return {
    ...state,
    copiedOffset: offset,
    producers: state.producers?.map(asCopiedProducer),
    // A client to which the stream is new would lose the first messages of its first append.
    unfinished: state.unfinished?.filter(({ seq }) => seq > 0),
  };
}

export function asCopiedProducer(last: ProducerPlace): ProducerPlace {
  return { ...last, firstSeq: last.seq + 1 };
}

export function lastOf({ producers }: StreamState, id: string): ProducerPlace | undefined {
  return producers?.find((one) => one.id === id);
}

/** Whether an append has a number from before the producer's first append to a copied stream. */
export function precedesCopy(state: StreamState, { id, epoch, seq }: ProducerPlace): boolean {
  const last = lastOf(state, id);
  return last?.epoch === epoch && seq < (last.firstSeq ?? 0);
}

/** Whether the stream is a copy to which the producer has not appended yet, and in which it is not fenced. */
export function mayStartAnywhere(state: StreamState, { id, epoch }: ProducerPlace): boolean {
  if (state.copiedOffset === undefined) return false;
  const last = lastOf(state, id);
  return last === undefined || (epoch >= last.epoch && (last.firstSeq ?? 0) > last.seq);
}

/** Every producer of the topic can write any value there. */
function isStored(value: unknown, offset: number): value is StoredState {
  const { closedBy, expires, made, producers, seq, start, tail, ttl, type, unfinished } = (value ??
    {}) as Readonly<Record<keyof StoredState, unknown>>;
  // A state refers to earlier records only: a read up to a later offset would never end.
  const isPlace = (one: unknown) => one === undefined || isCount(one, offset);
  return (
    isHeaderText(type) &&
    (expires === undefined || isHeaderText(expires)) &&
    (seq === undefined || typeof seq === "string") &&
    (ttl === undefined || isCount(ttl)) &&
    [made, start, tail].every(isPlace) &&
    (closedBy === undefined || isStoredPlace(closedBy)) &&
    (unfinished === undefined || (Array.isArray(unfinished) && unfinished.every(isUnfinished))) &&
    (producers === undefined || (Array.isArray(producers) && producers.every(isStoredPlace)))
  );
}

/** A text that a response can have in its header. */
function isHeaderText(value: unknown): value is string {
  return typeof value === "string" && /^[\t\x20-\x7e\x80-\xff]*$/.test(value);
}

function isCount(value: unknown, max = Number.MAX_SAFE_INTEGER): value is number {
  return Number.isSafeInteger(value) && Number(value) >= 0 && Number(value) <= max;
}

function isStoredPlace(value: unknown): value is StoredPlace {
  if (!Array.isArray(value)) return false;
  const [id, epoch, seq] = value as readonly unknown[];
  return typeof id === "string" && isCount(epoch) && isCount(seq);
}

function isUnfinished(value: unknown): boolean {
  return Array.isArray(value) && isCount(value[3]) && isStoredPlace(value);
}

function toStored({ id, epoch, seq }: ProducerPlace): StoredPlace {
  return [id, epoch, seq];
}

function fromStored([id, epoch, seq]: StoredProducer): ProducerPlace {
  return { id, epoch, seq };
}

function firstSeqOf({ firstSeq }: ProducerPlace): [] | [number] {
  return firstSeq ? [firstSeq] : [];
}

function withFirstSeq(last: ProducerPlace, firstSeq: unknown): ProducerPlace {
  return isCount(firstSeq) && firstSeq > 0 ? { ...last, firstSeq } : last;
}

/** The state after an append. It may have one producer too many: see {@link evictionOf}. */
export function withProducer(state: StreamState, append: ProducerPlace): StreamState {
  const { keepsAll, producers: before = [] } = state;
  const previous = lastOf(state, append.id);
  const kept = previous?.epoch === append.epoch ? previous.firstSeq : undefined;
  const last = withFirstSeq(append, mayStartAnywhere(state, append) ? append.seq : kept);
  const producers = [...before.filter(({ id }) => id !== last.id), last];
  const becomesFull = before.length < PRODUCERS_MAX && producers.length === PRODUCERS_MAX;
  const unfinished = state.unfinished?.filter(({ id }) => id !== last.id);
  return { ...state, producers, keepsAll: keepsAll === true || becomesFull, unfinished };
}

/** The state after a batch that does not complete the append of a producer. @throws BATCH_TOO_LARGE */
export function withUnfinished(state: StreamState, append: UnfinishedAppend): StreamState {
  const others = state.unfinished?.filter(({ id }) => id !== append.id) ?? [];
  if (others.length < PRODUCERS_MAX) return { ...state, unfinished: [...others, append] };
  // The retry of an evicted append would repeat its first messages.
  throw new ProglogError(
    "BATCH_TOO_LARGE",
    `Cannot append these messages in several batches: ${PRODUCERS_MAX} other producers of the stream have not finished such an append. Send fewer messages in each request`,
  );
}

/** True when a producer is not in the state, but may have been. */
export function mayBeEvicted({ producers = [] }: StreamState, id: string): boolean {
  return producers.length >= PRODUCERS_MAX && !producers.some((one) => one.id === id);
}

/** The record of the producer that {@link encodeState} has no room for. It belongs in the same batch. */
export function evictionOf(place: StreamPlace, state: StreamState): RecordFields | undefined {
  const evicted = state.producers?.at(-PRODUCERS_MAX - 1);
  if (evicted === undefined) return undefined;
  const value = encodeText(
    JSON.stringify([...toStored(evicted), place.key, ...firstSeqOf(evicted)]),
  );
  return { key: producerKeyOf(place, evicted.id), value };
}

/** The producer in a record that {@link evictionOf} wrote; undefined if it belongs to another stream or producer. */
export function decodeEviction(
  value: Uint8Array,
  { key }: StreamPlace,
  id: string,
): ProducerPlace | undefined {
  const stored = parseJson(value);
  const isOwn = Array.isArray(stored) && stored[0] === id && stored[3] === key;
  const firstSeq: unknown = isOwn ? stored[4] : undefined;
  return isOwn && isStoredPlace(stored) ? withFirstSeq(fromStored(stored), firstSeq) : undefined;
}

export function producerKeyOf({ key }: StreamPlace, id: string): Uint8Array {
  return concat([producersPrefixOf(encodeText(key)), encodeText(id)]);
}
