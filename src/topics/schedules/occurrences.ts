/* The records that schedulers append: they have the key `schedule:NAME`, an ID, and their time in a header. */
import { encodeText } from "../../base/bytes.ts";
import { findKey } from "../records/key-hash.ts";
import { headerOf } from "../records/record.ts";

const KEY_PREFIX = "schedule:";
const TIME_HEADER = encodeText("scheduled-time");
const TIME = /^(\d{4})-(\d\d)-(\d\d)T(\d\d):(\d\d):(\d\d)Z$/;

const UTF8 = new TextDecoder();

export function keyOfSchedule(name: string): Uint8Array {
  return encodeText(KEY_PREFIX + name);
}

/** Hot. Whether the key in [start, end) is that of a schedule. */
export function isScheduleKey(bytes: Uint8Array, start: number, end: number): boolean {
  for (let at = 0; at < KEY_PREFIX.length; at += 1)
    if (bytes[start + at] !== KEY_PREFIX.charCodeAt(at)) return false;
  return end - start > KEY_PREFIX.length;
}

/** Empty if the record has another key. */
export function scheduleNameOf(record: Uint8Array): string {
  const place = { start: 0, end: 0, isDeletion: false };
  if (!findKey(record, 0, record.length, place)) return "";
  const key = UTF8.decode(record.subarray(place.start, place.end));
  return key.startsWith(KEY_PREFIX) ? key.slice(KEY_PREFIX.length) : "";
}

/** In microseconds. Replicas must agree on it, and the runtimes differ in what `Date.parse` accepts. */
export function scheduledTimeOf(record: Uint8Array): number | undefined {
  const header = headerOf(record, TIME_HEADER);
  const parts = header && TIME.exec(UTF8.decode(header));
  if (!parts) return undefined;
  const [year = 0, month = 0, ...rest] = parts.slice(1).map(Number);
  const timeUs = Date.UTC(year, month - 1, ...rest) * 1_000;
  return Number.isSafeInteger(timeUs) && timeUs > 0 ? timeUs : undefined;
}
