import { base64Decode, base64Encode } from "@bufbuild/protobuf/wire";
import type { Duration } from "@bufbuild/protobuf/wkt";
import { ByteReader, ByteWriter } from "../base/bytes.ts";
import { hasReason, ProglogError } from "../base/errors.ts";
import type { TopicNeed } from "../cluster/cluster-view.ts";
import type { ConsumeRequest } from "../gen/proglog/v1/log_service_pb.ts";
import { ReadConsistency } from "../gen/proglog/v1/record_pb.ts";
import { crc32 } from "../platform/crc32.ts";
import {
  HEARTBEAT_MS_DEFAULT,
  HEARTBEAT_MS_MAX,
  HEARTBEAT_MS_MIN,
  PAGE_SIZE_DEFAULT,
  PAGE_SIZE_MAX,
  toCount,
} from "../service/limits.ts";
import type { Start } from "../service/log/selection.ts";
import type { PageRequest } from "../service/operation.ts";
import { fieldError } from "../service/request-errors.ts";

/*
 * Errors of requests, and conversions of fields that `check-request.ts` has checked. A `field` is the path in the
 * proto file.
 */

/**
 * @param field its name in JSON, or its number in binary
 * @param known the names of the fields that its message has
 */
export function unknownFieldError(field: string, known?: string): ProglogError {
  const advice = known ? `; expected one of ${known}` : "";
  return new ProglogError(
    "FIELD_UNKNOWN",
    `Cannot accept the request: this server does not recognize the field "${field}", and ignoring it could skip a condition or a filter${advice}`,
    { metadata: { field } },
  );
}

/** The error of protobuf-es for unknown JSON fields. */
const UNKNOWN_KEY = /key "([^"]*)" is unknown/;

/** @param message in the library's words */
export function unreadableError(message: string): ProglogError {
  const unknown = UNKNOWN_KEY.exec(message)?.[1];
  if (unknown !== undefined) return unknownFieldError(unknown);
  return new ProglogError("MESSAGE_INVALID", `Cannot read the request: ${message}`);
}

/** Whole numbers stay below 2^53. @throws FIELD_INVALID */
export function toSafeInteger(value: bigint | number, field: string): number {
  if (value > BigInt(Number.MAX_SAFE_INTEGER)) {
    throw fieldError(field, `expected a value below 2^53, got ${value}`);
  }
  return Number(value);
}

/** The same where larger values mean the largest one. */
export function toClampedInteger(value: bigint): number {
  if (value < 0n) return 0;
  return value > BigInt(Number.MAX_SAFE_INTEGER) ? Number.MAX_SAFE_INTEGER : Number(value);
}

/** Milliseconds, rounded up so that something is not taken for nothing. @throws FIELD_INVALID when negative */
export function toMilliseconds(duration: Duration, field: string): number {
  const { seconds, nanos } = duration;
  if (seconds < 0n || nanos < 0) throw fieldError(field, "the duration must not be negative");
  if (nanos > 999_999_999) throw fieldError(field, `expected nanos below 1000000000, got ${nanos}`);
  return toSafeInteger(seconds, field) * 1000 + Math.ceil(nanos / 1_000_000);
}

/** Runs `convert`, and reports its error as one of a setting. @throws SETTING_INVALID */
export function toSetting<T>(
  convert: (value: T, field: string) => number,
  value: T,
  field: string,
): number {
  try {
    return convert(value, field);
  } catch (thrown) {
    if (!hasReason(thrown, "FIELD_INVALID")) throw thrown;
    const { metadata } = thrown;
    throw new ProglogError("SETTING_INVALID", thrown.message, { metadata, cause: thrown });
  }
}

/** The heartbeat interval that a request asks for, within the limits. @throws FIELD_INVALID */
export function toHeartbeatMs(wanted: Duration | undefined): number {
  if (wanted === undefined) return HEARTBEAT_MS_DEFAULT;
  const wantedMs = toMilliseconds(wanted, "heartbeat_interval");
  return Math.min(Math.max(wantedMs, HEARTBEAT_MS_MIN), HEARTBEAT_MS_MAX);
}

export function toDuration(milliseconds: number): { seconds: bigint; nanos: number } {
  const seconds = Math.floor(milliseconds / 1000);
  return { seconds: BigInt(seconds), nanos: (milliseconds - seconds * 1000) * 1_000_000 };
}

export function toTimestamp(timeUs: number): { seconds: bigint; nanos: number } {
  const seconds = Math.floor(timeUs / 1_000_000);
  return { seconds: BigInt(seconds), nanos: (timeUs - seconds * 1_000_000) * 1000 };
}

/** The place at which the next page of a list begins: after the key `after`. `list` is the name of the list. */
interface PagePlace {
  readonly list: string;
  readonly after: string;
}

const VERSION = 1;
const CRC_BYTES = 4;

/**
 * A place as text. It has a checksum, so that tokens that clients have made or changed are refused.
 *
 *     [version u8 = 1][list text][after text][crc32 of the bytes before, u32]
 */
export function writePageToken({ list, after }: PagePlace): string {
  const content = new ByteWriter().u8(VERSION).text(list).text(after).finish();
  return base64Encode(new ByteWriter().raw(content).u32(crc32(content)).finish(), "url");
}

/** @returns the key after which the page begins @throws FIELD_INVALID also for the token of another list */
export function readPageToken(token: string, list: string): string {
  const place = parse(token);
  if (place === undefined)
    throw fieldError(
      "page_token",
      "it is not a valid page token; pass the next_page_token of the previous response",
    );
  if (place.list === list) return place.after;
  throw fieldError(
    "page_token",
    "the token belongs to a different list, or to a request with different filters",
  );
}

function parse(token: string): PagePlace | undefined {
  try {
    const bytes = base64Decode(token);
    const content = bytes.subarray(0, Math.max(0, bytes.length - CRC_BYTES));
    const reader = new ByteReader(bytes);
    if (reader.u8() !== VERSION) return undefined;
    const place = { list: reader.text(), after: reader.text() };
    if (reader.u32() !== crc32(content) || reader.remaining > 0) return undefined;
    return place;
  } catch {
    return undefined;
  }
}

/** The page that a request asks for. Its `limit` is one above the page size, which shows whether another page follows. */
export interface Page extends PageRequest {
  readonly list: string;
}

/** @param list names the list; lists with other filters have other names @throws FIELD_INVALID */
export function readPage(
  { pageSize, pageToken }: { readonly pageSize: number; readonly pageToken: string },
  list: string,
): Page {
  const limit = toCount(pageSize, { fallback: PAGE_SIZE_DEFAULT, max: PAGE_SIZE_MAX }) + 1;
  return { list, limit, after: pageToken === "" ? undefined : readPageToken(pageToken, list) };
}

/** The items of a page, and the token of the next page. @param found at most `limit` items, in the order of their keys */
export function pageOf<Item>(
  found: readonly Item[],
  { list, limit }: Pick<Page, "list" | "limit">,
  keyOf: (item: Item) => string,
): { readonly items: readonly Item[]; readonly nextPageToken: string } {
  const items = found.slice(0, limit - 1);
  const last = items.at(-1);
  const hasMore = found.length > items.length && last !== undefined;
  return { items, nextPageToken: hasMore ? writePageToken({ list, after: keyOf(last) }) : "" };
}

/** The topic that a message names. */
/** The fields `key` and `key_prefix` of a request. Without either, it selects all keys. @throws FIELD_INVALID */
export function toKeySelector({
  key,
  keyPrefix,
}: {
  readonly key: Uint8Array;
  readonly keyPrefix: Uint8Array;
}): { readonly key: Uint8Array; readonly isPrefix?: true } {
  if (key.length > 0 && keyPrefix.length > 0)
    throw fieldError("key", "it cannot be used together with key_prefix");
  return key.length > 0 ? { key } : { key: keyPrefix, isPrefix: true };
}

export function toTopicRequest({
  topic,
  topicId = 0n,
}: {
  readonly topic: string;
  readonly topicId?: bigint;
}) {
  return { topic, topicId: Number(topicId) };
}

/** An offset that is no safe integer stays a bigint, so that the error about it shows its exact value. */
export function toOffsetValue(value: bigint): number | bigint {
  return value > Number.MAX_SAFE_INTEGER ? value : Number(value);
}

export function toStart(start: ConsumeRequest["start"]): Start | undefined {
  switch (start.case) {
    case "offset":
      return { at: "offset", offset: toOffsetValue(start.value) };
    case "lastRecords":
      return { at: "last", count: toClampedInteger(start.value) };
    case "appendTimeUnixUs":
      return { at: "time", timeUs: toClampedInteger(start.value) };
    default:
      return undefined;
  }
}

export function toConsistency(consistency: ReadConsistency): TopicNeed | undefined {
  if (consistency === ReadConsistency.UNSPECIFIED) return undefined;
  return consistency === ReadConsistency.LINEARIZABLE ? "leader" : "replica";
}

/** @throws FIELD_INVALID */
export function toOffsets(offsets: readonly bigint[], field: string): readonly number[] {
  return offsets.map((offset) => toSafeInteger(offset, field));
}
