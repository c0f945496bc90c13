/* The only reader of the times that people enter, in the CLI and in the console. */
import { DAY_MS, parseDuration } from "./units.ts";

const US_PER_MS = 1_000;
const US_PER_SECOND = 1_000_000;
const MS_PER_MINUTE = 60_000;

/** RFC 3339, or ISO 8601 without separators. The seconds, the zone and the time of day may be absent. */
const CALENDAR_TIME =
  /^(?<year>\d{4})(-?)(?<month>\d\d)\2(?<day>\d\d)(?:(?:T|\s+)(?<hour>\d\d|\d(?=:)):?(?<minute>\d\d)(?::?(?<second>\d\d)(?:\.(?<fraction>\d{1,9}))?)?)?\s*(?<zone>Z|UTC|[+-]\d\d(?::?\d\d)?)?$/i;

const EXAMPLES = "expected a value such as 2026-11-25, 2026-11-25T12:00:00Z, 1764072000 or -1h";

/** The zone in which a program prints times, and therefore reads those that name none. */
export type DefaultZone = "utc" | "local";

/**
 * Microseconds since 1970 of a calendar time, of an age such as `-1h30m` or `2 days ago`, or of a Unix time in seconds,
 * milliseconds or microseconds, which differ in their number of digits.
 *
 * @throws {RangeError} with the cause, if the text is no time or could mean two
 */
export function parseTime(text: string, nowMs: number, zone: DefaultZone = "utc"): number {
  const trimmed = text.trim();
  const age = /^-(\d+\s*[a-z].*)$/i.exec(trimmed) ?? /^(\d.*?)\s+ago$/i.exec(trimmed);
  if (age?.[1] !== undefined) return Math.max(0, nowMs - parseDuration(age[1])) * US_PER_MS;
  const timeUs = parseCalendarTime(text, zone);
  if (timeUs !== undefined) return timeUs;
  const [, digits = "", fraction] = /^(\d+)(?:\.(\d{1,9}))?$/.exec(trimmed) ?? [];
  refuseDate(text, digits);
  // Today has 10 digits in seconds, 13 in milliseconds, 16 in microseconds.
  if (digits.length > 0 && digits.length <= 11)
    return Number(digits) * US_PER_SECOND + microseconds(fraction);
  if (digits.length === 13 && fraction === undefined) return Number(digits) * US_PER_MS;
  if (digits.length === 16 && fraction === undefined) return Number(digits);
  throw new RangeError(`"${text}" is not a time, ${EXAMPLES}`);
}

/**
 * Microseconds since 1970 of a date, with or without a time of day.
 *
 * @returns undefined if the text has another form
 * @throws {RangeError} if there is no such time, or it could mean two
 */
export function parseCalendarTime(text: string, defaultZone: DefaultZone): number | undefined {
  const parts = CALENDAR_TIME.exec(text.trim())?.groups;
  if (parts === undefined) return undefined;
  const { year, month, day, hour, minute = "00", second = "00", fraction = "0", zone } = parts;
  const refusal = (why: string) => new RangeError(`"${text}" is not a time: ${why}`);
  const date = `${year}-${month}-${day}`;
  if (!isDate(date)) throw refusal(`the calendar has no day ${date}`);
  const clock = `${(hour ?? "0").padStart(2, "0")}:${minute}:${second}`;
  const wallMs = Date.parse(`${date}T${clock}Z`);
  if (Number.isNaN(wallMs) || second === "60" || (hour === "24" && Number(fraction) > 0))
    throw refusal(`a day has no time ${clock}`);
  let ms = wallMs;
  if (zone !== undefined) {
    const [, hours = "+00", minutes = "00"] = /^([+-]\d\d):?(\d\d)?$/.exec(zone) ?? [];
    ms = Date.parse(`${date}T${clock}${hours}:${minutes}`);
    if (Number.isNaN(ms)) throw refusal("the time zone offset is out of range");
  } else if (defaultZone === "local" || hour !== undefined) {
    const local = localReadings(wallMs);
    // A user whose own clock is not in UTC may mean either.
    const [only, ...others] = new Set(defaultZone === "utc" ? [wallMs, ...local] : local);
    if (only === undefined) throw refusal("the clocks of your time zone skip it");
    if (others.length > 0) {
      const choices = [only, ...others].map((one) => `${date}T${clock}${printZone(wallMs - one)}`);
      throw new RangeError(`"${text}" needs a time zone. Write ${choices.join(" or ")}`);
    }
    ms = only;
  }
  if (ms < 0) throw new RangeError(`"${text}" is before 1970`);
  return ms * US_PER_MS + microseconds(fraction);
}

/** `Date` alone would take 31 November for 1 December. */
function isDate(date: string): boolean {
  return new Date(`${date}T00:00Z`).toJSON()?.startsWith(date) === true;
}

/** The moments at which the local clock shows this time. Where daylight saving time changes, there are none or two. */
function localReadings(wallMs: number): number[] {
  const readingNear = (ms: number) => wallMs + new Date(ms).getTimezoneOffset() * MS_PER_MINUTE;
  return [wallMs - DAY_MS, wallMs + DAY_MS].map(readingNear).filter((ms) => readingNear(ms) === ms);
}

function printZone(aheadMs: number): string {
  if (aheadMs === 0) return "Z";
  return `${aheadMs < 0 ? "-" : "+"}${new Date(Math.abs(aheadMs)).toISOString().slice(11, 16)}`;
}

/** `2026`, `202612` or `2026122312`, as `date` prints it: in seconds that is 1970 or 2034. */
function refuseDate(text: string, digits: string): void {
  const isShort = digits.length === 4 || digits.length === 6;
  if (!isShort && digits.length !== 10) return;
  const [, year, month = "01", day = "01", hour = "00"] =
    /^(\d{4})(\d\d)?(\d\d)?(\d\d)?$/.exec(digits) ?? [];
  const date = `${year}-${month}-${day}`;
  const mayBeDate = isDate(date) && Number(hour) < 24 && Number(year) >= 1970;
  if (!mayBeDate && !isShort) return;
  const asDate = mayBeDate ? `${date}T${hour}:00Z` : "2026-11-25";
  const asSeconds = new Date(Number(digits) * 1_000).toISOString().replace(".000Z", "Z");
  throw new RangeError(
    `"${text}" could be a date or seconds since 1970. Write ${asDate} or ${asSeconds}`,
  );
}

/** Digits after the point as microseconds. */
function microseconds(digits = ""): number {
  return Number(digits.padEnd(6, "0").slice(0, 6));
}
