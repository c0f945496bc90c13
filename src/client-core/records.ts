import { ByteWriter, varintSize, writeVarint } from "../base/bytes.ts";
import {
  HEADER_IS_NULL_TAG,
  HEADER_NAME_TAG,
  HEADER_VALUE_TAG,
  PRODUCE_REQUEST_RECORDS_TAG,
  RECORD_CLIENT_TIME_UNIX_US_TAG,
  RECORD_DELETION_TAG,
  RECORD_ERASES_NUMBER,
  RECORD_HEADERS_TAG,
  RECORD_KEY_TAG,
  RECORD_TTL_NUMBER,
  RECORD_VALUE_TAG,
} from "../gen/fields.ts";
import { encodeDuration } from "./wire.ts";

export interface RecordHeader {
  readonly name: string;
  readonly value: Uint8Array;
  /** See `Header.is_null` in record.proto. */
  readonly isNull?: boolean | undefined;
}

/** Everything of a record but its value. */
export interface RecordMeta {
  readonly key: Uint8Array;
  readonly headers: readonly RecordHeader[];
  /** Microseconds since 1970, any 64-bit integer. */
  readonly clientTimeUs?: bigint;
  /** The record deletes its key. */
  readonly isDeletion?: boolean;
  /** See `Record.erases` in record.proto. It is absent from a new deletion. */
  readonly erases?: boolean | undefined;
  /** See `Record.ttl` in record.proto. */
  readonly ttlMs?: number | undefined;
}

/** A record's encoding before and after its value. Made once for many records with the same. */
export interface RecordFrame {
  readonly before: Uint8Array;
  readonly after: Uint8Array;
}

/** Used again and again: their memory costs more than all that is written. */
const [BEFORE, AFTER] = [new ByteWriter(), new ByteWriter()];

/** Encodes the fields of a record that come before and after its value. */
export function encodeFrame(meta: RecordMeta): RecordFrame {
  const before = BEFORE.reset();
  if (meta.key.length > 0) before.u8(RECORD_KEY_TAG).sized(meta.key);
  const after = AFTER.reset();
  for (const header of meta.headers) after.u8(RECORD_HEADERS_TAG).sized(encodeHeader(header));
  if (meta.clientTimeUs !== undefined) after.raw(encodeClientTime(meta.clientTimeUs));
  if (meta.isDeletion === true) after.u8(RECORD_DELETION_TAG).u8(1);
  if (meta.erases !== undefined) after.raw(encodeErases(meta.erases));
  if (meta.ttlMs !== undefined) after.raw(encodeTtl(meta.ttlMs));
  return { before: before.finish(), after: after.finish() };
}

export function encodeErases(erases: boolean): Uint8Array {
  return new ByteWriter()
    .varint(RECORD_ERASES_NUMBER * 8)
    .u8(Number(erases))
    .finish();
}

/** The longest time to live: 100,000 days. */
export const TTL_MS_MAX = 8_640_000_000_000;

export function encodeTtl(ttlMs: number): Uint8Array {
  return new ByteWriter(32)
    .varint(RECORD_TTL_NUMBER * 8 + 2)
    .sized(encodeDuration(ttlMs))
    .finish();
}

function encodeHeader(header: RecordHeader): Uint8Array {
  const writer = new ByteWriter().u8(HEADER_NAME_TAG).text(header.name);
  if (header.value.length > 0) writer.u8(HEADER_VALUE_TAG).sized(header.value);
  if (header.isNull === true) writer.u8(HEADER_IS_NULL_TAG).u8(1);
  return writer.finish();
}

/** The field of a record. A negative time takes all ten bytes of its varint. */
export function encodeClientTime(timeUs: bigint): Uint8Array {
  const bytes: number[] = [RECORD_CLIENT_TIME_UNIX_US_TAG];
  let rest = BigInt.asUintN(64, timeUs);
  while (rest >= 128n) {
    bytes.push(Number(rest & 127n) | 128);
    rest >>= 7n;
  }
  bytes.push(Number(rest));
  return Uint8Array.from(bytes);
}

/** Values up to this size are copied byte by byte: a call of `copy` costs more. */
const COPY_LOOP_BYTES_MAX = 24;

/** Records of one batch, in the encoding of ProduceRequest's `records`. */
export interface EncodedBatch {
  readonly bytes: Uint8Array;
  readonly recordCount: number;
}

/** Gathers records into batches. Bytes are copied once, from the input's chunk to the batch. */
export class BatchEncoder {
  readonly #recordsMax: number;
  readonly #bytesMax: number;
  #bytes: Uint8Array;
  #size = 0;
  #count = 0;

  /** A batch holds at most so much, except that a single larger record gets a batch of its own. */
  constructor(limits: { readonly recordsMax: number; readonly bytesMax: number }) {
    this.#recordsMax = limits.recordsMax;
    this.#bytesMax = limits.bytesMax;
    this.#bytes = new Uint8Array(limits.bytesMax);
  }

  get recordCount(): number {
    return this.#count;
  }

  /**
   * Adds a record with the value `source[start, end)`.
   * @returns false when the batch must be taken first; nothing was added then.
   */
  add(frame: RecordFrame, source: Uint8Array, start: number, end: number): boolean {
    const recordBytes = encodedBytes(frame, end - start);
    if (!this.#makeRoom(1 + varintSize(recordBytes) + recordBytes)) return false;
    this.#size = writeRecord(this.#bytes, this.#size, recordBytes, frame, source, start, end);
    this.#count += 1;
    return true;
  }

  /**
   * Adds a record that is encoded already, as it is.
   * @returns false when the batch must be taken first; nothing was added then.
   */
  addEncoded(record: Uint8Array): boolean {
    if (!this.#makeRoom(1 + varintSize(record.length) + record.length)) return false;
    const bytes = this.#bytes;
    bytes[this.#size] = PRODUCE_REQUEST_RECORDS_TAG;
    const at = writeVarint(bytes, this.#size + 1, record.length);
    bytes.set(record, at);
    this.#size = at + record.length;
    this.#count += 1;
    return true;
  }

  /** Gives what was gathered and begins anew. The bytes are the caller's from now on. */
  take(): EncodedBatch {
    const batch = { bytes: this.#bytes.subarray(0, this.#size), recordCount: this.#count };
    // A small batch is copied out, so that slow input does not allocate a whole buffer a line.
    if (this.#size * 4 < this.#bytesMax) batch.bytes = batch.bytes.slice();
    else this.#bytes = new Uint8Array(this.#bytesMax);
    this.#size = 0;
    this.#count = 0;
    return batch;
  }

  /** @returns false when the batch must be taken first */
  #makeRoom(fieldBytes: number): boolean {
    if (this.#count === this.#recordsMax) return false;
    if (this.#size + fieldBytes <= this.#bytes.length) return true;
    if (this.#count > 0) return false;
    this.#bytes = new Uint8Array(fieldBytes);
    return true;
  }
}

/** Writes a record with the value `source[start, end)` as a field of a batch. @returns the place after it */
function writeRecord(
  bytes: Uint8Array,
  place: number,
  recordBytes: number,
  { before, after }: RecordFrame,
  source: Uint8Array,
  start: number,
  end: number,
): number {
  bytes[place] = PRODUCE_REQUEST_RECORDS_TAG;
  let at = writeVarint(bytes, place + 1, recordBytes);
  if (before.length > 0) {
    bytes.set(before, at);
    at += before.length;
  }
  if (end > start) {
    bytes[at] = RECORD_VALUE_TAG;
    at = writeVarint(bytes, at + 1, end - start);
    copy(source, start, end, bytes, at);
    at += end - start;
  }
  if (after.length > 0) bytes.set(after, at);
  return at + after.length;
}

/** Bytes of a record with a value of `valueBytes`, as the server counts them before its envelope. */
export function encodedBytes({ before, after }: RecordFrame, valueBytes: number): number {
  const valueField = valueBytes === 0 ? 0 : 1 + varintSize(valueBytes) + valueBytes;
  return before.length + valueField + after.length;
}

function copy(
  source: Uint8Array,
  start: number,
  end: number,
  target: Uint8Array,
  at: number,
): void {
  if (end - start > COPY_LOOP_BYTES_MAX) {
    target.set(source.subarray(start, end), at);
    return;
  }
  for (let index = start; index < end; index += 1) target[at + index - start] = source[index] ?? 0;
}
