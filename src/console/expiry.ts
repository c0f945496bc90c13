import { durationFromMs, durationMs } from "@bufbuild/protobuf/wkt";
import { parseDuration, printDuration } from "../base/units.ts";
import { TTL_MS_MAX } from "../client-core/records.ts";
import {
  type ConsumedRecord,
  DeletionCause,
  type Record as LogRecord,
} from "../gen/proglog/v1/record_pb.ts";

/** When a record's key expires, unless it gets another record. Undefined if it never does. */
export function expiryUsOf({ appendTimeUnixUs, record }: ConsumedRecord): bigint | undefined {
  const ttlMs = ttlMsOf(record);
  return ttlMs ? appendTimeUnixUs + BigInt(ttlMs) * 1_000n : undefined;
}

export function printTtl(record: LogRecord | undefined): string | undefined {
  const ttlMs = ttlMsOf(record);
  return ttlMs === undefined ? undefined : printDuration(ttlMs);
}

/** @returns undefined for an empty text @throws {RangeError} */
export function parseTtl(text: string): LogRecord["ttl"] {
  if (text.trim() === "") return undefined;
  let ttlMs: number;
  try {
    ttlMs = parseDuration(text);
  } catch (thrown) {
    throw new RangeError(`Cannot use the time to live: ${(thrown as RangeError).message}.`);
  }
  if (ttlMs <= TTL_MS_MAX) return durationFromMs(ttlMs);
  throw new RangeError(`Cannot use a time to live of more than ${printDuration(TTL_MS_MAX)}.`);
}

export function isExpiry(record: LogRecord | undefined): boolean {
  return record?.deletionCause === DeletionCause.EXPIRY;
}

export function describeTombstone(record: LogRecord | undefined): string {
  return isExpiry(record) ? "tombstone (expired)" : "tombstone";
}

function ttlMsOf(record: LogRecord | undefined): number | undefined {
  return record?.ttl && durationMs(record.ttl);
}
