// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each byte, and check their bounds before they read
import type { Allocate } from "../../base/buffer-pool.ts";
import {
  bytesEqual,
  EMPTY_BYTES,
  encodeText,
  type RecordSpans,
  varintSize,
  writeVarint,
} from "../../base/bytes.ts";
import { ProglogError } from "../../base/errors.ts";
import { KafkaError } from "../../base/kafka-errors.ts";
import { STREAM_STATE_PREFIX } from "../../base/partitions.ts";
import {
  HEADER_IS_NULL_TAG,
  HEADER_NAME_TAG,
  HEADER_VALUE_TAG,
  RECORD_CLIENT_TIME_UNIX_US_TAG,
  RECORD_DELETION_TAG,
  RECORD_HEADERS_TAG,
  RECORD_KEY_TAG,
  RECORD_VALUE_TAG,
} from "../../gen/fields.ts";
import { copyBytes } from "../../platform/copy-bytes.ts";

/** A record without key, value and headers. */
const RECORD_BYTES_MIN = 7;

/** A stored record exceeds Kafka's by at most this much, which is its time, and by this much for each header. */
const RECORD_GROWTH_MAX = 12;
const HEADER_GROWTH_MAX = 8;

/** Spare room in the output, so that a few headers in its last record do not cause a copy of all of it. */
const SPARE_BYTES = 2 * RECORD_GROWTH_MAX + 8 * HEADER_GROWTH_MAX;

/** In microseconds, a later time would not be a safe integer. It is in the year 2255. */
const TIME_MS_MAX = Math.floor(Number.MAX_SAFE_INTEGER / 1_000);
const NO_TIME = -1;

const STATE_PREFIX = encodeText(STREAM_STATE_PREFIX);

interface BatchFields {
  readonly baseTimeMs: number;
  readonly count: number;
  readonly dropsTimes?: boolean;
}

/** Says whether a header may have the name in [start, end). */
type NameCheck = (bytes: Uint8Array, start: number, end: number) => boolean;

export interface CheckedRecords {
  /** Where the records are when they have been converted. */
  readonly records: Omit<RecordSpans<Uint32Array>, "bytes">;
  readonly recordBytes: number;
  readonly hasNullKey: boolean;
  readonly hasNullValue: boolean;
  /** The positions of the records with a null value whose key is neither null nor empty. */
  readonly tombstones: readonly number[];
  readonly maxTimeMs: number;
  /**
   * Every consumer would read the same records from the original bytes: each has a timestamp and the offset delta of its
   * position, and every number has its usual encoding.
   */
  readonly isStandard: boolean;
}

export interface ConvertedRecords extends CheckedRecords {
  readonly records: RecordSpans<Uint32Array>;
}

/**
 * Converts Kafka's records into stored ones (`topics/records/record.ts`), without an object for each. An empty key is a field of
 * length 0, a null value makes the record a tombstone, and the timestamp becomes the client time.
 * Stored batches are decoded with it, so the result for a batch must never change.
 * @param body the records of `batch`, decompressed
 * @throws KafkaError; BATCH_TOO_LARGE if the result exceeds `bytesMax`
 */
export function convertRecords(
  batch: BatchFields,
  body: Uint8Array,
  bytesMax: number,
  allocate?: Allocate,
): ConvertedRecords {
  checkCount(batch, body);
  const size = body.length + batch.count * RECORD_GROWTH_MAX + SPARE_BYTES;
  return new Converter(body, bytesMax, allocate?.(size) ?? Buffer.allocUnsafe(size)).run(batch);
}

/**
 * Validates and measures records exactly as {@link convertRecords} does, but copies nothing.
 * @param isValidName if it refuses a name, the batch is not standard
 */
export function checkRecords(
  batch: BatchFields,
  body: Uint8Array,
  bytesMax: number,
  isValidName: NameCheck,
): CheckedRecords {
  checkCount(batch, body);
  return new Converter(body, bytesMax, undefined, isValidName).run(batch);
}

function checkCount({ count }: BatchFields, body: Uint8Array): void {
  if (count * RECORD_BYTES_MIN > body.length)
    throw invalidBatch("it has fewer records than it declares");
}

class Converter {
  #hasNullKey = false;
  #hasNullValue = false;
  readonly #tombstones: number[] = [];
  #isStandard = true;
  #maxTimeMs = 0;
  /** The size of the output so far. */
  #size = 0;
  readonly #source: Uint8Array;
  readonly #bytesMax: number;
  readonly #isValidName: NameCheck | undefined;
  #target: Uint8Array | undefined;
  #at = 0;
  /** The end of the current record in the source. */
  #end = 0;

  /** @param target is replaced if it is too small. Without one, the output is only measured */
  constructor(source: Uint8Array, bytesMax: number, target?: Uint8Array, isValidName?: NameCheck) {
    this.#source = source;
    this.#bytesMax = bytesMax;
    this.#target = target;
    this.#isValidName = isValidName;
  }

  run({ baseTimeMs, count, dropsTimes = false }: BatchFields): ConvertedRecords {
    const [starts, ends] = [new Uint32Array(count), new Uint32Array(count)];
    for (let record = 0; record < count; record += 1) {
      starts[record] = this.#size;
      this.#convert(baseTimeMs, dropsTimes, record);
      ends[record] = this.#size;
    }
    if (this.#at !== this.#source.length)
      throw invalidBatch("it has more records than it declares");
    return {
      records: { bytes: this.#target?.subarray(0, this.#size) ?? EMPTY_BYTES, starts, ends, count },
      recordBytes: this.#size,
      hasNullKey: this.#hasNullKey,
      hasNullValue: this.#hasNullValue,
      tombstones: this.#tombstones,
      maxTimeMs: this.#maxTimeMs,
      isStandard: this.#isStandard && baseTimeMs >= 0 && baseTimeMs <= TIME_MS_MAX,
    };
  }

  #convert(baseTimeMs: number, dropsTimes: boolean, index: number): void {
    this.#end = this.#source.length;
    const length = this.#length();
    if (length < 0) throw invalidBatch("a record has a negative length");
    this.#end = this.#at + length;
    this.#reserve(length + RECORD_GROWTH_MAX);
    // The attributes of a record are unused.
    if (this.#source[this.#at++] !== 0) this.#isStandard = false;
    const timeDelta = this.#signed();
    const timeMs = dropsTimes ? NO_TIME : baseTimeMs + timeDelta;
    // The partition assigns the offsets.
    if (this.#signed() !== index || timeMs === NO_TIME) this.#isStandard = false;

    const keyLength = this.#length();
    if (keyLength > 0 && this.#source[this.#at] === STATE_PREFIX[0]) this.#checkKey(keyLength);
    if (keyLength < 0) this.#hasNullKey = true;
    else this.#copy(RECORD_KEY_TAG, keyLength);
    const valueLength = this.#length();
    if (valueLength > 0) this.#copy(RECORD_VALUE_TAG, valueLength);
    const headerCount = this.#length();
    if (headerCount !== 0) this.#convertHeaders(headerCount);
    if (this.#at !== this.#end)
      throw invalidBatch("the length of a record does not match its fields");
    if (timeMs !== NO_TIME) this.#writeTime(timeMs);
    if (valueLength < 0) {
      this.#writeNumber(RECORD_DELETION_TAG, 1);
      this.#hasNullValue = true;
      if (keyLength > 0) this.#tombstones.push(index);
    }
    if (this.#size > this.#bytesMax) throw tooLarge(this.#bytesMax);
  }

  /** Only a converted record is checked for the reserved keys of streams. */
  #checkKey(length: number): void {
    const start = this.#source.subarray(this.#at, this.#at + Math.min(length, STATE_PREFIX.length));
    if (bytesEqual(start, STATE_PREFIX)) this.#isStandard = false;
  }

  #convertHeaders(count: number): void {
    if (count < 0) throw invalidBatch("a record has a negative header count");
    // Each takes at least two bytes when it is stored.
    if (2 * count > this.#bytesMax) throw tooLarge(this.#bytesMax);
    this.#reserve(this.#end - this.#at + count * HEADER_GROWTH_MAX + 2 * RECORD_GROWTH_MAX);
    for (let left = count; left > 0; left -= 1) {
      const nameLength = this.#length();
      if (nameLength < 0) throw invalidBatch("the name of a header is null");
      const nameAt = this.#at;
      this.#at += nameLength;
      if (this.#isValidName?.(this.#source, nameAt, this.#at) === false) this.#isStandard = false;
      const valueLength = this.#length();
      const valueAt = this.#at;
      const valueBytes = valueLength < 0 ? 2 : fieldSize(valueLength);
      this.#writeNumber(RECORD_HEADERS_TAG, fieldSize(nameLength) + valueBytes);
      this.#at = nameAt;
      if (nameLength > 0) this.#copy(HEADER_NAME_TAG, nameLength);
      this.#at = valueAt;
      if (valueLength > 0) this.#copy(HEADER_VALUE_TAG, valueLength);
      else if (valueLength < 0) this.#writeNumber(HEADER_IS_NULL_TAG, 1);
    }
  }

  #writeTime(timeMs: number): void {
    if (timeMs < 0 || timeMs > TIME_MS_MAX) {
      const message = `Cannot append a record with the timestamp ${timeMs}: expected 0 to ${TIME_MS_MAX} milliseconds`;
      throw new KafkaError("INVALID_TIMESTAMP", "RECORD_INVALID", message);
    }
    if (timeMs > this.#maxTimeMs) this.#maxTimeMs = timeMs;
    this.#writeNumber(RECORD_CLIENT_TIME_UNIX_US_TAG, timeMs * 1_000);
  }

  /** Writes a tag, and the value or length that follows it. */
  #writeNumber(tag: number, value: number): void {
    const target = this.#target;
    if (target === undefined) this.#size += 1 + varintSize(value);
    else {
      target[this.#size] = tag;
      this.#size = writeVarint(target, this.#size + 1, value);
    }
  }

  /** Writes the next `length` bytes of the source as a field. */
  #copy(tag: number, length: number): void {
    this.#writeNumber(tag, length);
    if (this.#target !== undefined)
      copyBytes(this.#source, this.#at, this.#at + length, this.#target, this.#size);
    this.#at += length;
    this.#size += length;
  }

  #reserve(bytes: number): void {
    if (this.#target === undefined || this.#size + bytes <= this.#target.length) return;
    const grown = Buffer.allocUnsafe(Math.ceil(1.5 * this.#size) + bytes);
    copyBytes(this.#target, 0, this.#size, grown, 0);
    this.#target = grown;
  }

  /** A length or count that does not exceed the rest of the record. It is negative for null. */
  #length(): number {
    const length = this.#signed();
    if (length > this.#end - this.#at) throw invalidBatch("a record is truncated");
    if (length < -1) this.#isStandard = false;
    return length;
  }

  #signed(): number {
    let value = 0;
    for (let scale = 1; this.#at < this.#end && scale < 2 ** 64; scale *= 128) {
      const byte = this.#source[this.#at++]!;
      value += (byte & 127) * scale;
      if (byte >= 128) continue;
      if (byte === 0 && scale > 1) this.#isStandard = false;
      if (value < 2 ** 31) return (value >> 1) ^ -(value & 1);
      return value % 2 === 0 ? value / 2 : -(value + 1) / 2;
    }
    throw invalidBatch("a record is truncated");
  }
}

/** Protobuf omits an empty field. */
function fieldSize(length: number): number {
  return length === 0 ? 0 : 1 + varintSize(length) + length;
}

export function invalidBatch(why: string): KafkaError {
  return new KafkaError("INVALID_RECORD", "RECORD_INVALID", `Cannot append the batch: ${why}`);
}

function tooLarge(batchBytesMax: number): ProglogError {
  const message = `Cannot append the batch: its records exceed ${batchBytesMax} bytes`;
  return new ProglogError("BATCH_TOO_LARGE", message, { metadata: { batchBytesMax } });
}
