/* The only reader of the times that people enter, in the CLI and in the console. */
import { fromString } from "temporal-polyfill/fns/Instant";
import { DAY_MS, parseDuration } from "./units.ts";

const US_PER_MS = 1_000;
const US_PER_SECOND = 1_000_000;
const US_PER_MINUTE = 60_000_000;

/**
 * Separates the date, the time of day and the zone, of which the last two may be absent. Temporal reads them. It would also
 * accept an hour alone, and ignore a zone in brackets.
 */
const CALENDAR_TIME = /^(\d{4}(-?)\d\d\2\d\d)(?:(?:T|\s+)([\d:.]{4,}))?\s*(Z|UTC|[+-][\d:]+)?$/i;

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
  const [, date, , clock, zone] = CALENDAR_TIME.exec(text.trim()) ?? [];
  if (date === undefined) return undefined;
  const refuse = (why: string): never => {
    throw new RangeError(`"${text}" is not a time: ${why}`);
  };
  if (!isDate(date)) refuse(`the calendar has no day ${date}`);
  const wall = `${date}T${clock?.replace(/^\d:/, "0$&") ?? "00:00"}`;
  // Temporal would take a leap second for the second before it.
  const isLeap = /^\d+:?\d\d:?60/.test(clock ?? "");
  const wallUs =
    (isLeap ? undefined : instantOf(`${wall}Z`)) ?? refuse(`a day has no time ${clock}`);
  let us = wallUs;
  if (zone !== undefined) {
    us = instantOf(wall + zone.replace(/UTC/i, "Z")) ?? refuse("the time zone offset is not valid");
  } else if (defaultZone === "local" || clock !== undefined) {
    const local = localReadings(wallUs);
    // A user whose own clock is not in UTC may mean either.
    const [only, ...others] = new Set(defaultZone === "utc" ? [wallUs, ...local] : local);
    us = only ?? refuse("the clocks of your time zone skip it");
    if (others.length > 0) {
      const choices = [us, ...others].map(
        (one) => wall + printZone(Math.round((wallUs - one) / US_PER_MS)),
      );
      throw new RangeError(`"${text}" needs a time zone. Write ${choices.join(" or ")}`);
    }
  }
  if (us < 0) throw new RangeError(`"${text}" is before 1970`);
  return us;
}

/** Microseconds since 1970 of a time in ISO 8601 with a zone, or undefined if there is no such time. */
function instantOf(text: string): number | undefined {
  try {
    return Number(fromString(text).epochNanoseconds / 1_000n);
  } catch (error) {
    if (error instanceof RangeError) return undefined;
    throw error;
  }
}

function isDate(date: string): boolean {
  return instantOf(`${date}T00:00Z`) !== undefined;
}

/** The moments at which the local clock shows this time. Where daylight saving time changes, there are none or two. */
function localReadings(wallUs: number): number[] {
  const readingNear = (us: number) =>
    wallUs + new Date(us / US_PER_MS).getTimezoneOffset() * US_PER_MINUTE;
  return [-DAY_MS, DAY_MS]
    .map((ms) => readingNear(wallUs + ms * US_PER_MS))
    .filter((us) => readingNear(us) === us);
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
