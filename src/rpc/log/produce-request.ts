import type { PooledBuffer } from "../../base/buffer-pool.ts";
import { EMPTY_BYTES, type RecordSpans, spansOf } from "../../base/bytes.ts";
import { elementAt, ProglogError } from "../../base/errors.ts";
import {
  PRODUCE_REQUEST_COVERS_TOPIC_NUMBER,
  PRODUCE_REQUEST_EXPECTED_KEYS_NUMBER,
  PRODUCE_REQUEST_EXPECTED_NEXT_OFFSET_NUMBER,
  PRODUCE_REQUEST_FENCING_SCOPE_NUMBER,
  PRODUCE_REQUEST_FENCING_TOKEN_NUMBER,
  PRODUCE_REQUEST_PRODUCER_NUMBER,
  PRODUCE_REQUEST_RECORD_OPTIONS_NUMBER,
  PRODUCE_REQUEST_RECORDS_NUMBER,
  PRODUCE_REQUEST_RECORDS_TAG,
  PRODUCE_REQUEST_TOPIC_ID_NUMBER,
  PRODUCE_REQUEST_TOPIC_NUMBER,
  PRODUCE_REQUEST_TOPIC_TAG,
  PRODUCE_REQUEST_UNCHANGED_KEYS_NUMBER,
  PRODUCE_REQUEST_UNCHANGED_SINCE_NUMBER,
  PRODUCE_STREAM_REQUEST_BATCHES_NUMBER,
  PRODUCER_EPOCH_NUMBER,
  PRODUCER_ID_NUMBER,
  PRODUCER_SEQUENCE_NUMBER,
} from "../../gen/fields.ts";
import { ProduceRequestSchema } from "../../gen/proglog/v1/log_service_pb.ts";
import { type RequestLimits, UNCHANGED_KEYS_MAX } from "../../service/limits.ts";
import type { AppendRequest } from "../../service/log/append.ts";
import { fieldError } from "../../service/request-errors.ts";
import { checkRequest } from "../check-request.ts";
import { unknownFieldError } from "../fields.ts";
import { type ScannedKey, scanExpectedKey, toExpectedKey } from "../messages/expected-keys.ts";
import {
  findOptionsFault,
  type ScannedOptions,
  scanOptions,
  toRecordOptions,
} from "../messages/record-options.ts";
import { GROUP_DEPTH_MAX, WireReader } from "../protobuf.ts";

/** Longest remembered field with a topic's name: longer names are refused. */
const TOPIC_FIELD_BYTES_MAX = 130;

/** First size of the arrays for places. They grow up to the most records of a batch. */
const PLACES_MIN = 256;

const NO_RECORDS = spansOf([]);

/** An integer of 64 bits: a number when that is safe. */
type WireInteger = number | bigint;

/** The contents of a ProduceRequest. Only its encoding was checked yet. */
export interface ScannedBatch {
  topic: string;
  topicId: WireInteger;
  expectedNextOffset: WireInteger | undefined;
  producer: ScannedProducer | undefined;
  fencingToken: WireInteger | undefined;
  fencingScope: string;
  /** One more than the limit at most; undefined when there is none. */
  unchangedKeys: Uint8Array[] | undefined;
  unchangedSince: WireInteger | undefined;
  /** One more than the limit at most; undefined when there is none. */
  expectedKeys: ScannedKey[] | undefined;
  coversTopic: boolean;
  /** One more than the records of the largest batch at most; undefined when there are none. */
  options: ScannedOptions[] | undefined;
  /** The first field that this server does not know. */
  unknownField: number | undefined;
  /** Counts all records, also those that were not kept. */
  recordCount: number;
  byteCount: number;
  /** The records in the request, up to the limits of a batch. */
  records: RecordSpans;
}

interface ScannedProducer {
  id: string;
  epoch: WireInteger;
  sequence: WireInteger;
  unknownField: number | undefined;
}

/**
 * Finds the records in requests without decoding them. Records over a limit are counted but not kept,
 * so a message of millions of empty records costs one pass over its bytes.
 *
 * Accepts the same encodings as protobuf-es with `bytes` for records. As there, only the numbers of fields count,
 * whatever wire type they have.
 */
export class ProduceScanner {
  readonly #limits: RequestLimits;
  readonly #reader = new WireReader();
  /** Places of the records that were kept of the present batch. The batch gets copies. */
  #starts = new Uint32Array(PLACES_MIN);
  #ends = new Uint32Array(PLACES_MIN);
  #keptCount = 0;
  /** Only the encoding counts: records are passed over. */
  #isChecking = false;
  /** The topic of the last request, and its encoded field: nearly all requests begin with the same. */
  #lastTopic = "";
  #lastTopicField: Uint8Array = EMPTY_BYTES;

  constructor(limits: RequestLimits) {
    this.#limits = limits;
  }

  /** Scans a whole ProduceRequest. @throws MESSAGE_INVALID */
  scanRequest(message: Uint8Array): ScannedBatch {
    this.#reader.open(message);
    return this.#scanWhole(message.length, 1);
  }

  /**
   * Begins a ProduceStreamRequest. The whole message is checked first: if it is invalid, none of its batches counts.
   * @throws MESSAGE_INVALID, FIELD_UNKNOWN
   */
  openStreamRequest(message: Uint8Array): void {
    const reader = this.#reader;
    reader.open(message);
    this.#isChecking = true;
    const checked = emptyBatch();
    let unknownField: number | undefined;
    while (reader.at < message.length) {
      reader.readTag();
      if (reader.number === PRODUCE_STREAM_REQUEST_BATCHES_NUMBER) {
        this.#scanBatch(this.#enterMessage(), 2, checked);
      } else {
        unknownField ??= reader.number;
        reader.skip(GROUP_DEPTH_MAX - 1);
      }
    }
    if (unknownField !== undefined) throw unknownFieldError(`${unknownField}`);
    reader.at = 0;
  }

  /** The next batch of the message that was opened; undefined when there is none. */
  nextBatch(): ScannedBatch | undefined {
    const reader = this.#reader;
    if (reader.at >= reader.bytes.length) return undefined;
    reader.readTag();
    return this.#scanWhole(this.#enterMessage(), 2);
  }

  /** Where the next batch begins in the message that was opened. */
  get position(): number {
    return this.#reader.at;
  }

  /** As in protobuf-es, which checks the length at the end of the whole message. */
  #enterMessage(): number {
    const length = this.#reader.readUint32();
    return this.#reader.at + length;
  }

  #scanWhole(end: number, depth: number): ScannedBatch {
    const batch = emptyBatch();
    this.#isChecking = false;
    this.#keptCount = 0;
    this.#scanBatch(end, depth, batch);
    const { bytes } = this.#reader;
    const count = this.#keptCount;
    batch.records =
      count === 1
        ? { bytes, starts: [elementAt(this.#starts, 0)], ends: [elementAt(this.#ends, 0)], count }
        : { bytes, starts: this.#starts.slice(0, count), ends: this.#ends.slice(0, count), count };
    return batch;
  }

  #scanBatch(end: number, depth: number, into: ScannedBatch): void {
    const reader = this.#reader;
    const { bytes } = reader;
    const isChecking = this.#isChecking;
    let { at } = reader;
    while (at < end) {
      const size = bytes[at + 1] ?? 128;
      if (
        bytes[at] === PRODUCE_REQUEST_RECORDS_TAG &&
        size < 128 &&
        at + 2 + size <= bytes.length
      ) {
        at += 2 + size;
        if (!isChecking) this.#addRecord(into, at - size, at);
        continue;
      }
      const isTopic = bytes[at] === PRODUCE_REQUEST_TOPIC_TAG;
      if (isTopic && this.#isLastTopic(bytes, at)) {
        into.topic = this.#lastTopic;
        at += this.#lastTopicField.length;
        continue;
      }
      const start = at;
      reader.at = at;
      reader.readTag();
      this.#scanField(depth, into);
      at = reader.at;
      if (isTopic && at - start <= TOPIC_FIELD_BYTES_MAX) {
        this.#lastTopic = into.topic;
        this.#lastTopicField = Uint8Array.prototype.slice.call(bytes, start, at);
      }
    }
    reader.at = at;
  }

  #scanField(depth: number, into: ScannedBatch): void {
    const reader = this.#reader;
    switch (reader.number) {
      case PRODUCE_REQUEST_TOPIC_NUMBER:
        into.topic = reader.readText();
        return;
      case PRODUCE_REQUEST_RECORDS_NUMBER: {
        const end = reader.enterSized();
        if (!this.#isChecking) this.#addRecord(into, reader.at, end);
        reader.at = end;
        return;
      }
      case PRODUCE_REQUEST_EXPECTED_NEXT_OFFSET_NUMBER:
        into.expectedNextOffset = reader.readUint64();
        return;
      case PRODUCE_REQUEST_PRODUCER_NUMBER:
        into.producer ??= { id: "", epoch: 0, sequence: 0, unknownField: undefined };
        this.#scanProducer(this.#enterMessage(), depth + 1, into.producer);
        return;
      case PRODUCE_REQUEST_FENCING_TOKEN_NUMBER:
        into.fencingToken = reader.readUint64();
        return;
      case PRODUCE_REQUEST_TOPIC_ID_NUMBER:
        into.topicId = reader.readUint64();
        return;
      case PRODUCE_REQUEST_UNCHANGED_KEYS_NUMBER: {
        const key = reader.readBytes();
        into.unchangedKeys ??= [];
        if (into.unchangedKeys.length <= UNCHANGED_KEYS_MAX) into.unchangedKeys.push(key);
        return;
      }
      case PRODUCE_REQUEST_UNCHANGED_SINCE_NUMBER:
        into.unchangedSince = reader.readUint64();
        return;
      case PRODUCE_REQUEST_FENCING_SCOPE_NUMBER:
        into.fencingScope = reader.readText();
        return;
      case PRODUCE_REQUEST_RECORD_OPTIONS_NUMBER: {
        const options = scanOptions(reader, this.#enterMessage(), depth + 1);
        into.options ??= [];
        if (into.options.length <= this.#limits.batchRecordsMax) into.options.push(options);
        return;
      }
      case PRODUCE_REQUEST_EXPECTED_KEYS_NUMBER: {
        const expected = scanExpectedKey(reader, this.#enterMessage(), depth + 1);
        into.expectedKeys ??= [];
        if (into.expectedKeys.length <= UNCHANGED_KEYS_MAX) into.expectedKeys.push(expected);
        return;
      }
      case PRODUCE_REQUEST_COVERS_TOPIC_NUMBER:
        into.coversTopic = Boolean(reader.readUint64());
        return;
      default:
        into.unknownField ??= reader.number;
        reader.skip(GROUP_DEPTH_MAX - depth);
    }
  }

  /** If there are two, they are merged: the later values count. */
  #scanProducer(end: number, depth: number, into: ScannedProducer): void {
    const reader = this.#reader;
    while (reader.at < end) {
      reader.readTag();
      const { number } = reader;
      if (number === PRODUCER_ID_NUMBER) into.id = reader.readText();
      else if (number === PRODUCER_EPOCH_NUMBER) into.epoch = reader.readUint64();
      else if (number === PRODUCER_SEQUENCE_NUMBER) into.sequence = reader.readUint64();
      else {
        into.unknownField ??= number;
        reader.skip(GROUP_DEPTH_MAX - depth);
      }
    }
  }

  #addRecord(into: ScannedBatch, start: number, end: number): void {
    const { batchRecordsMax, batchBytesMax } = this.#limits;
    into.recordCount += 1;
    into.byteCount += end - start;
    if (into.recordCount > batchRecordsMax || into.byteCount > batchBytesMax) return;
    const place = this.#keptCount;
    if (place === this.#starts.length) this.#growPlaces();
    this.#starts[place] = start;
    this.#ends[place] = end;
    this.#keptCount = place + 1;
  }

  #growPlaces(): void {
    const [starts, ends] = [this.#starts, this.#ends];
    this.#starts = new Uint32Array(2 * starts.length);
    this.#starts.set(starts);
    this.#ends = new Uint32Array(2 * ends.length);
    this.#ends.set(ends);
  }

  #isLastTopic(bytes: Uint8Array, start: number): boolean {
    const field = this.#lastTopicField;
    for (let at = 0; at < field.length; at += 1) if (bytes[start + at] !== field[at]) return false;
    return field.length > 0;
  }
}

function emptyBatch(): ScannedBatch {
  return {
    topic: "",
    topicId: 0,
    expectedNextOffset: undefined,
    producer: undefined,
    fencingToken: undefined,
    fencingScope: "",
    unchangedKeys: undefined,
    unchangedSince: undefined,
    expectedKeys: undefined,
    coversTopic: false,
    options: undefined,
    unknownField: undefined,
    recordCount: 0,
    byteCount: 0,
    records: NO_RECORDS,
  };
}

export function toAppendRequest(found: ScannedBatch, buffer?: PooledBuffer): AppendRequest {
  const { expectedNextOffset, fencingToken, fencingScope, producer } = found;
  return {
    topic: found.topic,
    topicId: Number(found.topicId),
    records: found.records,
    buffer,
    expectedNextOffset: expectedNextOffset === undefined ? undefined : Number(expectedNextOffset),
    producer: producer && {
      id: producer.id,
      epoch: Number(producer.epoch),
      sequence: Number(producer.sequence),
    },
    fencingToken: fencingToken === undefined ? undefined : Number(fencingToken),
    fencingScope: fencingScope === "" ? undefined : fencingScope,
    unchanged: found.unchangedKeys && {
      since: Number(found.unchangedSince),
      keys: found.unchangedKeys,
    },
    expected: found.expectedKeys?.map(toExpectedKey),
    coversTopic: found.coversTopic,
    options: found.options?.map(toRecordOptions),
    invalid: findInvalid(found),
    oversize: found.recordCount > found.records.count ? found : undefined,
  };
}

/** The error for a request that an {@link AppendRequest} cannot express. */
function findInvalid(found: ScannedBatch): ProglogError | undefined {
  const { producer, unchangedKeys, unchangedSince } = found;
  const isPlain =
    found.topicId === 0 &&
    found.expectedNextOffset === undefined &&
    producer === undefined &&
    found.fencingToken === undefined &&
    found.fencingScope === "" &&
    found.expectedKeys === undefined &&
    unchangedSince === undefined &&
    unchangedKeys === undefined;
  try {
    // Most requests have nothing but records, so there are no fields to check.
    if (!isPlain) checkRequest(ProduceRequestSchema, found);
    if (unchangedKeys === undefined && unchangedSince !== undefined) {
      return fieldError(
        "unchanged_keys",
        "at least one key is required when unchanged_since is set",
      );
    }
    if (unchangedKeys !== undefined && unchangedSince === undefined) {
      return fieldError("unchanged_since", "a value is required when unchanged_keys is set");
    }
    if (found.unknownField !== undefined) return unknownFieldError(`${found.unknownField}`);
    if (producer?.unknownField !== undefined)
      return unknownFieldError(`producer.${producer.unknownField}`);
    const unknown = found.expectedKeys?.find(({ unknownField }) => unknownField !== undefined);
    if (unknown !== undefined) return unknownFieldError(`expected_keys.${unknown.unknownField}`);
    return found.options && findOptionsFault(found.options);
  } catch (thrown) {
    if (thrown instanceof ProglogError) return thrown;
    throw thrown;
  }
}
