// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import {
  ByteReader,
  ByteWriter,
  checkFits,
  encodeText,
  MalformedBytesError,
  type RecordSpans,
  readVarint,
  UnfitValueError,
  type Varint,
  varintSize,
  writeVarint,
} from "../../base/bytes.ts";
import { type Codec, type Decoded, FLAG, INTEGER, listOf, struct } from "../../base/codec.ts";
import { copyBytes } from "../../platform/copy-bytes.ts";
import type { AllocatePayload } from "../../raft/payloads.ts";
import { KeptBatch } from "../../storage/batches/kept-batch.ts";
import { readStoredBatch, type StoredBatch } from "../../storage/batches/stored-batch.ts";
import {
  BATCH_ANNOTATIONS,
  type BatchAnnotations,
  checkAnnotations,
  checkIndexes,
  DELETED_KEYS,
  DELETION_LOOKUP,
  type DeletedKeys,
  type DeletionLookup,
  FOUND_IDS,
  type FoundId,
  ID_LOOKUP,
  type IdLookup,
} from "../records/annotations.ts";
import type { KafkaProducerBatch, ProducerBatch } from "../records/appends.ts";
import { NO_PLACES } from "../records/runs.ts";
import { ENLISTMENT, type Enlistment } from "../transactions/commands.ts";

/**
 * Batches of records in a topic's entries (see `commands.ts`), each as
 *
 *     [245 u8][its records that repeat an ID of another partition: see FOUND_IDS]?
 *     [246 u8][count varint]? the number of partitions by which it was routed, if its topic has split
 *     [247 u8][1 u8]? its records may have a ttl, and the leader has applied the topic's `key-ttl`
 *     [248 u8][look-up of deletions: see DELETION_LOOKUP]?
 *     [250 u8][its erasing tombstones: see DELETED_KEYS]?
 *     [249 u8][count varint][index varint] per tombstone of a stored batch that erases nothing?
 *     [252 u8][count varint][index varint] per state or closing mark of an HTTP stream?
 *     [253 u8][its tombstones: see TOMBSTONE_FACTS]?
 *     [251 u8][1 u8]? only tombstones change the last of its unchanged keys
 *     [254 u8][look-up of its record IDs: see ID_LOOKUP]?
 *     [255 u8][transaction: see ENLISTMENT]?
 *     [conditions u8: 1 expected next offset, 2 producer, 4 fencing token, 8 scope of the fencing token,
 *     16 unchanged keys, 32 annotations, 64 Kafka's producer, 128 stored batch]
 *     [expected next offset varint]?
 *     [id length u8][id][epoch varint][sequence varint]?
 *     [fencing token varint]?
 *     [scope length u8][scope]?
 *     [unchanged since varint][key count varint][hash of the key varint] per key?
 *     [annotations: see BATCH_ANNOTATIONS]?
 *     [id length u8][id][epoch varint][sequence varint][may resume u8]?
 *     [record count varint][length varint] per record [records, one after the other]
 *
 * A stored batch (`storage/batches/stored-batch.ts`) replaces the last line with [length varint][stored batch].
 */
const HAS_EXPECTED_OFFSET = 1;
const HAS_PRODUCER = 2;
const HAS_FENCING_TOKEN = 4;
const HAS_FENCING_SCOPE = 8;
const HAS_UNCHANGED_KEYS = 16;
const HAS_ANNOTATIONS = 32;
const HAS_KAFKA_PRODUCER = 64;
const HAS_STORED_BATCH = 128;
/** It has no bit in the entry. A byte that is not a valid set of conditions introduces the transaction instead. */
const HAS_TRANSACTION = 256;
const TRANSACTION_PREFIX = 255;
/** It is introduced in the same way. */
const HAS_LOOKUP = 512;
const LOOKUP_PREFIX = 254;
const HAS_TOMBSTONES = 1_024;
const TOMBSTONES_PREFIX = 253;
const HAS_STREAM_RECORDS = 2_048;
const STREAM_RECORDS_PREFIX = 252;
const POSITIONS = listOf(struct({ index: INTEGER }));
const HAS_DELETIONS_KEY = 4_096;
const DELETIONS_KEY_PREFIX = 251;
const HAS_DELETED_KEYS = 8_192;
const DELETED_KEYS_PREFIX = 250;
const HAS_DELETION_LOOKUP = 32_768;
const DELETION_LOOKUP_PREFIX = 248;
const HAS_KEPT_TOMBSTONES = 16_384;
const KEPT_TOMBSTONES_PREFIX = 249;
const HAS_TTL = 65_536;
const TTL_PREFIX = 247;
const HAS_PARTITION_COUNT = 131_072;
const PARTITION_COUNT_PREFIX = 246;
const HAS_MOVED_IDS = 262_144;
const MOVED_IDS_PREFIX = 245;
/** The conditions that are allowed in entries of kinds 1 and 5. */
export const CONDITIONS_OF_APPEND = HAS_EXPECTED_OFFSET | HAS_PRODUCER | HAS_FENCING_TOKEN;
/** The conditions that are allowed in entries of kind 7. */
export const CONDITIONS_OF_KEYS = CONDITIONS_OF_APPEND | HAS_FENCING_SCOPE | HAS_UNCHANGED_KEYS;
/** The conditions that are allowed in entries of kind 15. */
export const CONDITIONS_OF_ANNOTATIONS = CONDITIONS_OF_KEYS | HAS_ANNOTATIONS;
/** The conditions that are allowed in entries of kind 17. */
export const CONDITIONS_OF_KAFKA = CONDITIONS_OF_ANNOTATIONS | HAS_KAFKA_PRODUCER;
/** The conditions that are allowed in entries of kind 27. */
export const CONDITIONS_OF_STORED = CONDITIONS_OF_KAFKA | HAS_STORED_BATCH;
/** The conditions that are allowed in entries of kind 28. */
export const CONDITIONS_OF_TRANSACTIONS = CONDITIONS_OF_STORED | HAS_TRANSACTION;
/** The conditions that are allowed in entries of kind 48. */
export const CONDITIONS_OF_LOOKUPS =
  CONDITIONS_OF_TRANSACTIONS |
  HAS_LOOKUP |
  HAS_TOMBSTONES |
  HAS_STREAM_RECORDS |
  HAS_DELETIONS_KEY |
  HAS_KEPT_TOMBSTONES;
/** The conditions that are allowed in entries of kind 50. */
export const CONDITIONS_ALL =
  CONDITIONS_OF_LOOKUPS |
  HAS_DELETED_KEYS |
  HAS_DELETION_LOOKUP |
  HAS_TTL |
  HAS_PARTITION_COUNT |
  HAS_MOVED_IDS;

/** See `MarkedRecords`. With these facts, applying a batch need not parse its records. */
const TOMBSTONE_FACTS = struct({ isErasing: FLAG, isUnmarked: FLAG });

const NO_CONDITIONS = Uint8Array.of(0);
const ONLY_TTL = Uint8Array.of(TTL_PREFIX, 1, 0);

const UTF8_DECODER = new TextDecoder("utf-8", { ignoreBOM: true });

/** Under which conditions a batch is appended; see `ProduceBatch`. */
interface AppendConditions {
  readonly expectedNextOffset: number | undefined;
  readonly producer: ProducerBatch | undefined;
  readonly fencingToken: number | undefined;
  /** What the fencing token protects; absent: the topic. */
  readonly fencingScope?: string | undefined;
  readonly unchanged?: UnchangedHashes | undefined;
  /** Absent if the server has added no headers to the records. */
  readonly annotations?: BatchAnnotations | undefined;
  /** Only a batch with record IDs has one. */
  readonly lookup?: IdLookup | undefined;
  /** The records that repeat an ID of another partition, with their offsets there. */
  readonly movedIds?: readonly FoundId[] | undefined;
  readonly tombstones?: Decoded<typeof TOMBSTONE_FACTS> | undefined;
  /** Absent if the batch has none, or the topic has no record IDs that they could end. */
  readonly deletedKeys?: DeletedKeys | undefined;
  readonly deletionLookup?: DeletionLookup | undefined;
  /** The positions of the states and closing marks of HTTP streams, rising. A transaction has none. */
  readonly streamRecords?: Decoded<typeof POSITIONS> | undefined;
  readonly kafkaProducer?: KafkaProducerBatch | undefined;
  /** The entry has this instead of the records. Such a batch has no annotations. */
  readonly stored?: StoredBatch | undefined;
  /** The positions of its tombstones, rising, if each replica is to mark them as erasing nothing. */
  readonly keptTombstones?: Decoded<typeof POSITIONS> | undefined;
  readonly transaction?: Enlistment | undefined;
  /** Its records may have a `ttl`. Every batch of a topic with `key-ttl` says so. */
  readonly hasTtl?: boolean | undefined;
  /** The number of partitions by which it was routed. Every batch of a topic that has split says so. With 0, it can only be a retry. */
  readonly partitionCount?: number | undefined;
}

/** No record from `since` on may have a key with one of these hashes. */
export interface UnchangedHashes {
  readonly since: number;
  /** 53 bits each, see `toNumber` in `records/key-hash.ts`. */
  readonly hashes: readonly number[];
  /** For the last hash, only tombstones count. */
  readonly endsWithDeletions?: true;
}

/** A batch that is to be appended. */
export interface AppendBatch extends AppendConditions {
  /** 1 or more. */
  readonly records: RecordSpans;
}

/** A batch as it was found in an entry; unless it is stored, its records are in the list of the entry's. */
export interface AppendCommand extends AppendConditions {
  readonly kind: "append";
  readonly clockUs: number;
  /** Set if the leader's clock was in doubt: see `IdClock`. */
  readonly otherTimesUs?: readonly number[];
  /** 1 or more. */
  readonly recordCount: number;
  /** Its records as places in the entry, if some have IDs. */
  readonly idRecords?: RecordSpans | undefined;
}

/**
 * Writes `before`, the numbers of `head` and then the batches into new memory, or into that of `allocate`. Every byte
 * of the result is written. A single stored batch stays in its buffer, and the rest is written before it.
 *
 * Hot, on the way of every record: nothing is made for one.
 */
export function encodeBatches(
  before: Uint8Array,
  head: readonly number[],
  batches: readonly AppendBatch[],
  allocate?: AllocatePayload,
): Uint8Array {
  const conditions = batches.map(encodeConditions);
  let size = before.length;
  for (const number of head) {
    checkFits(number, Number.MAX_SAFE_INTEGER);
    size += varintSize(number);
  }
  for (let batch = 0; batch < batches.length; batch += 1) {
    const { records, stored } = batches[batch]!;
    size += conditions[batch]!.length;
    if (stored === undefined) size += varintSize(records.count) + sizeOf(records);
    else size += stored.bytes.length;
  }
  const only =
    batches.length === 1 && batches[0]!.stored !== undefined ? batches[0]!.records : undefined;
  const within = only instanceof KeptBatch ? only.claimHeadroom(size) : undefined;
  const result = allocate?.(size, within) ?? new Uint8Array(size);
  result.set(before);
  let at = before.length;
  for (const number of head) at = writeVarint(result, at, number);
  for (let batch = 0; batch < batches.length; batch += 1) {
    const { records, stored } = batches[batch]!;
    result.set(conditions[batch]!, at);
    at += conditions[batch]!.length;
    if (stored === undefined) at = writeRecords(result, at, records);
    else {
      if (result.buffer !== stored.bytes.buffer) result.set(stored.bytes, at);
      at += stored.bytes.length;
    }
  }
  return result;
}

/** The bytes of the records and their lengths. @throws UnfitValueError for a record that is not within its source */
function sizeOf({ bytes, starts, ends, count }: RecordSpans): number {
  let size = 0;
  for (let record = 0; record < count; record += 1) {
    const end = ends[record]!;
    // Its copy would be cut short, and leave earlier contents of a reused buffer in the entry.
    if (end > bytes.length) throw new UnfitValueError("Cannot encode a record beyond its source");
    const length = end - starts[record]!;
    size += varintSize(length) + length;
  }
  return size;
}

/** Their count, the lengths, then the records. @returns the place after them */
function writeRecords(target: Uint8Array, start: number, records: RecordSpans): number {
  const { bytes, starts, ends, count } = records;
  let at = writeVarint(target, start, count);
  for (let record = 0; record < count; record += 1) {
    at = writeVarint(target, at, ends[record]! - starts[record]!);
  }
  for (let record = 0; record < count; record += 1) {
    const from = starts[record]!;
    const end = ends[record]!;
    copyBytes(bytes, from, end, target, at);
    at += end - from;
  }
  return at;
}

function encodeConditions(batch: AppendConditions): Uint8Array {
  const { expectedNextOffset, producer, fencingToken, fencingScope, unchanged, annotations } =
    batch;
  const { kafkaProducer, stored, transaction, lookup, tombstones } = batch;
  const conditions =
    (expectedNextOffset === undefined ? 0 : HAS_EXPECTED_OFFSET) |
    (producer === undefined ? 0 : HAS_PRODUCER) |
    (fencingToken === undefined ? 0 : HAS_FENCING_TOKEN) |
    (fencingScope === undefined ? 0 : HAS_FENCING_SCOPE) |
    (unchanged === undefined ? 0 : HAS_UNCHANGED_KEYS) |
    (annotations === undefined ? 0 : HAS_ANNOTATIONS) |
    (kafkaProducer === undefined ? 0 : HAS_KAFKA_PRODUCER) |
    (stored === undefined ? 0 : HAS_STORED_BATCH);
  const { streamRecords, keptTombstones, deletedKeys, deletionLookup, hasTtl } = batch;
  const { partitionCount } = batch;
  const prefixed = transaction ?? tombstones ?? streamRecords ?? deletedKeys ?? partitionCount;
  if (conditions === 0 && prefixed === undefined) return hasTtl ? ONLY_TTL : NO_CONDITIONS;
  const writer = new ByteWriter();
  if (batch.movedIds !== undefined) FOUND_IDS.write(writer.u8(MOVED_IDS_PREFIX), batch.movedIds);
  if (partitionCount !== undefined) writer.u8(PARTITION_COUNT_PREFIX).varint(partitionCount);
  if (hasTtl) FLAG.write(writer.u8(TTL_PREFIX), true);
  if (deletionLookup !== undefined)
    DELETION_LOOKUP.write(writer.u8(DELETION_LOOKUP_PREFIX), deletionLookup);
  if (deletedKeys !== undefined) DELETED_KEYS.write(writer.u8(DELETED_KEYS_PREFIX), deletedKeys);
  if (keptTombstones !== undefined)
    POSITIONS.write(writer.u8(KEPT_TOMBSTONES_PREFIX), keptTombstones);
  if (streamRecords !== undefined) POSITIONS.write(writer.u8(STREAM_RECORDS_PREFIX), streamRecords);
  if (tombstones !== undefined) TOMBSTONE_FACTS.write(writer.u8(TOMBSTONES_PREFIX), tombstones);
  if (unchanged?.endsWithDeletions) FLAG.write(writer.u8(DELETIONS_KEY_PREFIX), true);
  if (lookup !== undefined) ID_LOOKUP.write(writer.u8(LOOKUP_PREFIX), lookup);
  if (transaction !== undefined) ENLISTMENT.write(writer.u8(TRANSACTION_PREFIX), transaction);
  writer.u8(conditions);
  if (expectedNextOffset !== undefined) writer.varint(expectedNextOffset);
  if (producer !== undefined) {
    writeName(writer, producer.id).varint(producer.epoch).varint(producer.sequence);
  }
  if (fencingToken !== undefined) writer.varint(fencingToken);
  if (fencingScope !== undefined) writeName(writer, fencingScope);
  if (unchanged !== undefined) {
    writer.varint(unchanged.since).varint(unchanged.hashes.length);
    for (const hash of unchanged.hashes) writer.varint(hash);
  }
  if (annotations !== undefined) BATCH_ANNOTATIONS.write(writer, annotations);
  if (kafkaProducer !== undefined) {
    const { id, epoch, sequence, mayResume } = kafkaProducer;
    writeName(writer, id).varint(epoch).varint(sequence).u8(Number(mayResume));
  }
  if (stored !== undefined) writer.varint(stored.bytes.length);
  return writer.finish();
}

function writeName(writer: ByteWriter, name: string): ByteWriter {
  const bytes = encodeText(name);
  return writer.u8(bytes.length).raw(bytes);
}

/**
 * Reads what {@link encodeBatches} wrote behind the head: the records of all batches are found
 * as places in the payload, without anything made for each of them.
 *
 * @throws MalformedBytesError when it is not exactly that
 */
export class BatchReader {
  readonly #bytes: Uint8Array;
  readonly #varint: Varint;
  /** Conditions that the entry's kind has. */
  readonly #conditions: number;
  #starts = NO_PLACES;
  #ends = NO_PLACES;
  #count = 0;

  /** @param at of the first batch */
  constructor(bytes: Uint8Array, at: number, conditions: number) {
    this.#bytes = bytes;
    this.#conditions = conditions;
    this.#varint = { value: 0, next: at };
  }

  /** Makes room for `recordsMax` records of all batches. Without it there is one batch. */
  expect(recordsMax: number): void {
    // A record takes a byte at least: its length.
    if (recordsMax > this.#bytes.length) {
      throw new MalformedBytesError(
        `An append declares an impossible record count of ${recordsMax}`,
      );
    }
    this.#starts = new Uint32Array(recordsMax);
    this.#ends = new Uint32Array(recordsMax);
  }

  /** Place after what was read. */
  get at(): number {
    return this.#varint.next;
  }

  /** Records of all batches that were read. */
  get records(): RecordSpans<Uint32Array> {
    return { bytes: this.#bytes, starts: this.#starts, ends: this.#ends, count: this.#count };
  }

  read(clockUs: number): AppendCommand {
    const movedIds = this.#prefixed(HAS_MOVED_IDS, MOVED_IDS_PREFIX, FOUND_IDS);
    const partitionCount = this.#prefixed(HAS_PARTITION_COUNT, PARTITION_COUNT_PREFIX, INTEGER);
    const hasTtl = this.#prefixed(HAS_TTL, TTL_PREFIX, FLAG);
    const deletionLookup = this.#prefixed(
      HAS_DELETION_LOOKUP,
      DELETION_LOOKUP_PREFIX,
      DELETION_LOOKUP,
    );
    const deletedKeys = this.#prefixed(HAS_DELETED_KEYS, DELETED_KEYS_PREFIX, DELETED_KEYS);
    const keptTombstones = this.#prefixed(HAS_KEPT_TOMBSTONES, KEPT_TOMBSTONES_PREFIX, POSITIONS);
    const streamRecords = this.#prefixed(HAS_STREAM_RECORDS, STREAM_RECORDS_PREFIX, POSITIONS);
    const tombstones = this.#prefixed(HAS_TOMBSTONES, TOMBSTONES_PREFIX, TOMBSTONE_FACTS);
    const endsWithDeletions = this.#prefixed(HAS_DELETIONS_KEY, DELETIONS_KEY_PREFIX, FLAG);
    const lookup = this.#prefixed(HAS_LOOKUP, LOOKUP_PREFIX, ID_LOOKUP);
    const transaction = this.#prefixed(HAS_TRANSACTION, TRANSACTION_PREFIX, ENLISTMENT);
    const conditions = this.#byte();
    if ((conditions & ~this.#conditions) !== 0) {
      throw new MalformedBytesError(`An append has the unknown conditions ${conditions}`);
    }
    const expectedNextOffset = conditions & HAS_EXPECTED_OFFSET ? this.number() : undefined;
    const producer = conditions & HAS_PRODUCER ? this.#producer() : undefined;
    const fencingToken = conditions & HAS_FENCING_TOKEN ? this.number() : undefined;
    const fencingScope = conditions & HAS_FENCING_SCOPE ? this.#name() : undefined;
    const unchanged =
      conditions & HAS_UNCHANGED_KEYS ? this.#unchanged(endsWithDeletions) : undefined;
    const annotations = conditions & HAS_ANNOTATIONS ? this.#decode(BATCH_ANNOTATIONS) : undefined;
    const kafkaProducer = conditions & HAS_KAFKA_PRODUCER ? this.#kafkaProducer() : undefined;
    const stored = conditions & HAS_STORED_BATCH ? this.#stored(annotations) : undefined;
    const recordCount = stored?.count ?? this.number();
    if (annotations !== undefined) checkAnnotations(annotations, recordCount);
    if (streamRecords !== undefined) checkIndexes(streamRecords, recordCount);
    if (keptTombstones !== undefined) checkIndexes(keptTombstones, stored?.count ?? 0);
    if (deletedKeys !== undefined) checkIndexes(deletedKeys, recordCount);
    if (recordCount === 0) throw new MalformedBytesError("An append has no records");
    if (this.#starts === NO_PLACES) this.expect(recordCount);
    if (stored === undefined) this.#records(recordCount);
    return {
      kind: "append",
      clockUs,
      expectedNextOffset,
      producer,
      fencingToken,
      fencingScope,
      unchanged,
      annotations,
      lookup,
      tombstones,
      ...(streamRecords && { streamRecords }),
      ...(keptTombstones && { keptTombstones }),
      kafkaProducer,
      stored,
      transaction,
      recordCount,
      ...(hasTtl && { hasTtl }),
      ...(partitionCount !== undefined && { partitionCount }),
      ...(movedIds && { movedIds }),
      ...(deletedKeys && { deletedKeys }),
      ...(deletionLookup && { deletionLookup }),
      ...(annotations?.ids.length && { idRecords: this.#lastRecords(recordCount) }),
    };
  }

  #lastRecords(count: number): RecordSpans {
    const [first, end] = [this.#count - count, this.#count];
    const [starts, ends] = [this.#starts.subarray(first, end), this.#ends.subarray(first, end)];
    return { bytes: this.#bytes, starts, ends, count };
  }

  /** The lengths, then the records. */
  #records(count: number): void {
    const first = this.#count;
    const end = first + count;
    if (end > this.#ends.length) {
      throw new MalformedBytesError(
        `An append declares ${count} records, but only ${this.#ends.length} remain`,
      );
    }
    for (let record = first; record < end; record += 1) {
      this.#starts[record] = this.number();
    }
    let at = this.#varint.next;
    for (let record = first; record < end; record += 1) {
      const length = this.#starts[record]!;
      this.#starts[record] = at;
      at += length;
      this.#ends[record] = at;
      // Also keeps a sum of lengths that is wrong from wrapping around.
      if (at > this.#bytes.length) break;
    }
    if (at > this.#bytes.length) {
      throw new MalformedBytesError(
        `An append has ${this.#bytes.length} bytes, but its records need ${at}`,
      );
    }
    this.#varint.next = at;
    this.#count = end;
  }

  #producer(): ProducerBatch {
    return { id: this.#name(), epoch: this.number(), sequence: this.number() };
  }

  #kafkaProducer(): KafkaProducerBatch {
    return { ...this.#producer(), mayResume: this.#byte() !== 0 };
  }

  #name(): string {
    const start = this.#varint.next + 1;
    const end = start + this.#byte();
    if (end > this.#bytes.length)
      throw new MalformedBytesError("An append is truncated inside a name");
    this.#varint.next = end;
    return UTF8_DECODER.decode(this.#bytes.subarray(start, end));
  }

  #unchanged(endsWithDeletions: boolean | undefined): UnchangedHashes {
    const since = this.number();
    const hashes: number[] = [];
    for (let left = this.number(); left > 0; left -= 1) hashes.push(this.number());
    return endsWithDeletions ? { since, hashes, endsWithDeletions } : { since, hashes };
  }

  #stored(annotations: BatchAnnotations | undefined): StoredBatch {
    const reader = new ByteReader(this.#bytes, this.#varint.next);
    const stored = readStoredBatch(reader.sized());
    this.#varint.next = reader.at;
    if (annotations === undefined && stored.supplement.length === 0) return stored;
    throw new MalformedBytesError("An append has a stored batch that is not a producer's");
  }

  #prefixed<T>(condition: number, prefix: number, codec: Codec<T>): T | undefined {
    if (!(this.#conditions & condition) || this.#bytes[this.#varint.next] !== prefix)
      return undefined;
    this.#varint.next += 1;
    return this.#decode(codec);
  }

  #decode<T>(codec: Codec<T>): T {
    const reader = new ByteReader(this.#bytes, this.#varint.next);
    const value = codec.read(reader);
    this.#varint.next = reader.at;
    return value;
  }

  #byte(): number {
    const byte = this.#bytes[this.#varint.next];
    if (byte === undefined)
      throw new MalformedBytesError("An append is truncated before its conditions");
    this.#varint.next += 1;
    return byte;
  }

  /** @throws MalformedBytesError when there is none */
  number(): number {
    readVarint(this.#bytes, this.#varint.next, this.#varint);
    if (this.#varint.next < 0)
      throw new MalformedBytesError("An append is truncated inside a number");
    return this.#varint.value;
  }
}
