import { type DescField, type DescMessage, ScalarType } from "@bufbuild/protobuf";
import { KIB } from "../base/units.ts";
import {
  forLists,
  messageBytesMax,
  type RequestLimits,
  type SizeLimit,
  VALUES_MAX,
  withSlack,
} from "../service/limits.ts";
import { limitOf, scalarLimitOf, valuesMaxOf } from "./check-request.ts";

/** The size limits of a method's requests, in both encodings. They apply to the decompressed message. */
export interface RequestSize {
  readonly binary: SizeLimit;
  readonly json: SizeLimit;
  /** Fields and list items. */
  readonly valuesMax: number;
}

/** Room for the fields of newer clients, and for an invalid request that is to get an error about its field. */
const HEADROOM_BYTES = 256 * KIB;
/** The same for methods that anybody may call. */
const PUBLIC_HEADROOM_BYTES = 4 * KIB;

/** JSON has names, escapes and indentation. */
const JSON_GROWTH = 4;

/** A tag, and a length or a number. */
const FIELD_BYTES_MAX = 12;
const UTF8_BYTES_PER_CHARACTER_MAX = 3;

/** The requests that have no records, but up to 1,000 keys or reasons. */
const LISTS: ReadonlySet<string> = new Set(
  ["GetLatest", "Follow", "ChangeSubscriptions", "Receive", "Settle"].map(
    (method) => `proglog.v1.${method}Request`,
  ),
);

export const STREAM_ADVICE =
  'Each message of a stream must have a binary prefix with its length, so streaming methods need a generated client or buf curl. With curl, call Produce, or Consume with "wait":"30s"';

/** The limits of a streaming method. The first characters of JSON without an envelope are read as a huge length. */
export function forStreams(size: RequestSize): RequestSize {
  return { ...size, json: { ...size.json, advice: STREAM_ADVICE } };
}

/** The limits of a method whose requests may be as large as `--request-bytes-max`. */
export function fullSize(limits: RequestLimits): RequestSize {
  const binary = withSlack(limits.requestBytesMax);
  return {
    binary,
    json: { ...binary, bytesMax: messageBytesMax(limits, true) },
    valuesMax: VALUES_MAX,
  };
}

/**
 * The limits that fit a request: the largest message that its field limits allow, or else the server's limit. A new
 * method therefore has a fitting limit, and no valid request is refused.
 */
export function sizeOf(request: DescMessage, limits: RequestLimits, isPublic = false): RequestSize {
  const full = fullSize(LISTS.has(request.typeName) ? forLists(limits) : limits);
  const headroom = isPublic ? PUBLIC_HEADROOM_BYTES : HEADROOM_BYTES;
  const bytes = Math.ceil((largestMessage(request) + headroom) / KIB) * KIB;
  const lower = (limit: SizeLimit, bytesMax: number): SizeLimit => ({
    bytesMax: Math.min(bytesMax, limit.bytesMax),
    statedBytesMax: Math.min(bytesMax, limit.statedBytesMax),
  });
  return {
    binary: lower(full.binary, bytes),
    json: lower(full.json, JSON_GROWTH * bytes),
    valuesMax: valuesMaxOf(request),
  };
}

/** Infinite when a field has no limit of its own. */
function largestMessage({ fields }: DescMessage): number {
  return fields.reduce((bytes, field) => bytes + largestField(field), 0);
}

function largestField(field: DescField): number {
  if (field.fieldKind === "map") return Number.POSITIVE_INFINITY;
  const { max = 0 } = limitOf(field) ?? {};
  if (field.fieldKind !== "list") return largestValue(field, max);
  return max * largestValue(field, scalarLimitOf(field.scalar)?.max ?? 0);
}

/** @param lengthMax of a string or of bytes */
function largestValue({ message, scalar }: DescField, lengthMax: number): number {
  if (message !== undefined) return FIELD_BYTES_MAX + largestMessage(message);
  if (scalar === ScalarType.BYTES) return FIELD_BYTES_MAX + lengthMax;
  if (scalar !== ScalarType.STRING) return FIELD_BYTES_MAX;
  return FIELD_BYTES_MAX + UTF8_BYTES_PER_CHARACTER_MAX * lengthMax;
}
