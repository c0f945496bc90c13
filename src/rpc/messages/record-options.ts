import type { ProglogError } from "../../base/errors.ts";
import { KIB } from "../../base/units.ts";
import {
  DURATION_NANOS_NUMBER,
  DURATION_SECONDS_NUMBER,
  RECORD_OPTIONS_DELAY_NUMBER,
  RECORD_OPTIONS_ID_NUMBER,
  RECORD_OPTIONS_INDEX_NUMBER,
  RECORD_OPTIONS_NOT_BEFORE_UNIX_US_NUMBER,
} from "../../gen/fields.ts";
import type { AppendRequest } from "../../service/log/append.ts";
import { fieldError } from "../../service/request-errors.ts";
import { idOfRecord } from "../../topics/definitions/names.ts";
import type { RecordOptions } from "../../topics/records/appends.ts";
import { toDuration, unknownFieldError } from "../fields.ts";
import { GROUP_DEPTH_MAX, type WireReader } from "../protobuf.ts";

/** The memory that a record with an ID or a delay takes while its headers are added and its ID is looked up. */
export const ANNOTATED_RECORD_BYTES = 2 * KIB;

/** The contents of a RecordOptions message. Only its encoding has been checked. */
export interface ScannedOptions {
  index: number;
  id: string;
  delay: { seconds: number; nanos: number } | undefined;
  notBeforeUs: number | undefined;
  /** The path of the first field that this server does not know. */
  unknownField: string | undefined;
}

/** Reads a RecordOptions message up to `end`, as `ProduceScanner` reads the other fields. @throws MESSAGE_INVALID */
export function scanOptions(reader: WireReader, end: number, depth: number): ScannedOptions {
  const found: ScannedOptions = {
    index: 0,
    id: "",
    delay: undefined,
    notBeforeUs: undefined,
    unknownField: undefined,
  };
  while (reader.at < end) {
    reader.readTag();
    const { number } = reader;
    if (number === RECORD_OPTIONS_INDEX_NUMBER) found.index = reader.readUint32();
    else if (number === RECORD_OPTIONS_ID_NUMBER) found.id = reader.readText();
    else if (number === RECORD_OPTIONS_DELAY_NUMBER) scanDelay(reader, depth + 1, found);
    else if (number === RECORD_OPTIONS_NOT_BEFORE_UNIX_US_NUMBER) {
      found.delay = undefined;
      found.notBeforeUs = readInt64(reader);
    } else {
      found.unknownField ??= `${number}`;
      reader.skip(GROUP_DEPTH_MAX - depth);
    }
  }
  return found;
}

function scanDelay(reader: WireReader, depth: number, into: ScannedOptions): void {
  const length = reader.readUint32();
  const end = reader.at + length;
  into.notBeforeUs = undefined;
  into.delay ??= { seconds: 0, nanos: 0 };
  while (reader.at < end) {
    reader.readTag();
    if (reader.number === DURATION_SECONDS_NUMBER) into.delay.seconds = readInt64(reader);
    else if (reader.number === DURATION_NANOS_NUMBER) into.delay.nanos = reader.readUint32() | 0;
    else {
      into.unknownField ??= `delay.${reader.number}`;
      reader.skip(GROUP_DEPTH_MAX - depth);
    }
  }
}

/** A value beyond the safe integers is rounded, and refused later. */
function readInt64(reader: WireReader): number {
  const value = reader.readUint64();
  return typeof value === "number" ? value : Number(BigInt.asIntN(64, value));
}

/** The error for options that {@link toRecordOptions} cannot express. */
export function findOptionsFault(options: readonly ScannedOptions[]): ProglogError | undefined {
  for (const [at, { delay, unknownField }] of options.entries()) {
    if (unknownField !== undefined) return unknownFieldError(`record_options.${unknownField}`);
    if (delay === undefined) continue;
    const { seconds, nanos } = delay;
    const field = `record_options[${at}].delay`;
    if (seconds < 0 || nanos < 0) return fieldError(field, "the duration must not be negative");
    if (!Number.isSafeInteger(seconds)) return fieldError(field, "expected seconds below 2^53");
    if (nanos >= 1e9) return fieldError(field, `expected nanos below 1000000000, got ${nanos}`);
  }
  return undefined;
}

export function toRecordOptions({ index, id, delay, notBeforeUs }: ScannedOptions): RecordOptions {
  // Rounding up keeps a record from being delivered early.
  const roundedMs = delay && delay.seconds * 1_000 + Math.ceil(delay.nanos / 1_000_000);
  // The delay must fit a call between servers. Its topic refuses it if it is too long.
  const delayMs = roundedMs && Math.min(roundedMs, Number.MAX_SAFE_INTEGER);
  return { index, id: id === "" ? undefined : id, delayMs, notBeforeUs };
}

/** The options of a request with `Idempotency-Key`: every record without an ID of its own gets one from the key. */
export function withIds({ options = [], records }: AppendRequest, key: string): RecordOptions[] {
  let next = 0;
  const all = Array.from({ length: records.count }, (_, index) => {
    const own = options[next]?.index === index ? options[next] : undefined;
    if (own !== undefined) next += 1;
    return { ...own, index, id: own?.id ?? idOfRecord(key, index) };
  });
  // Options with an invalid index stay as they are, and the service refuses them.
  return next === options.length ? all : [...options];
}

/** The fields of a RecordOptions message, for a request that is forwarded. */
export function toOptionsMessage({ index, id = "", delayMs, notBeforeUs }: RecordOptions) {
  if (delayMs !== undefined) {
    return { index, id, due: { case: "delay", value: toDuration(delayMs) } } as const;
  }
  if (notBeforeUs === undefined) return { index, id };
  return { index, id, due: { case: "notBeforeUnixUs", value: BigInt(notBeforeUs) } } as const;
}
