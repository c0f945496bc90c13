// Generated from src/base/units.ts by "npm run generate -- code". Do not edit.
/**
 * Checks that `value` can be an offset: a safe integer, 0 or more.
 *
 * Offsets are `number`, not `bigint`: an index entry decodes several times
 * faster as two 32-bit halves than through `getBigUint64`, and 2^53 records at
 * a million a second last 285 years.
 *
 * @throws {RangeError} when it is not. That is a bug or a damaged file, so
 *   callers that read files check first and report STORE_CORRUPT.
 */
export function toOffset(value) {
    if (!Number.isSafeInteger(value) || value < 0) {
        throw new RangeError(`Cannot use ${value} as an offset: must be an integer from 0 to 2^53-1`);
    }
    return value;
}
/** As {@link toOffset}, for a byte's place in a file. */
export function toPosition(value) {
    if (!Number.isSafeInteger(value) || value < 0) {
        throw new RangeError(`Cannot use ${value} as a position: must be an integer from 0 to 2^53-1`);
    }
    return value;
}
export const KIB = 2 ** 10;
export const MIB = 2 ** 20;
export const GIB = 2 ** 30;
const TIB = 2 ** 40;
export const HOUR_MS = 3_600_000;
export const DAY_MS = 24 * HOUR_MS;
const SIZE_UNITS = [
    ["TiB", TIB],
    ["GiB", GIB],
    ["MiB", MIB],
    ["KiB", KIB],
];
/** The first name of each is the one that is printed. */
const DURATION_UNITS = [
    { ms: 7 * DAY_MS, names: ["w", "week", "weeks"] },
    { ms: DAY_MS, names: ["d", "day", "days"] },
    { ms: HOUR_MS, names: ["h", "hr", "hrs", "hour", "hours"] },
    { ms: 60_000, names: ["m", "min", "mins", "minute", "minutes"] },
    { ms: 1_000, names: ["s", "sec", "secs", "second", "seconds"] },
    { ms: 1, names: ["ms", "millisecond", "milliseconds"] },
];
/** Weeks are read and not printed: `7d` is clear to everybody. */
const PRINTED_DURATION_UNITS = DURATION_UNITS.slice(1);
/**
 * Bytes of a size: `1048576`, `64MiB`, `10 GiB`, `64Mi`. The only reader of sizes.
 *
 * @throws {RangeError} when it is none, or has two meanings as `10GB` has; the message says what to
 *   write
 */
export function parseSize(text) {
    const [, digits, letters = ""] = /^(\d+)\s*([a-z]*)$/i.exec(text.trim()) ?? [];
    const word = letters.toLowerCase();
    if (digits !== undefined && ["", "b", "bytes"].includes(word))
        return Number(digits);
    const unit = SIZE_UNITS.find(([name]) => name.charAt(0).toLowerCase() === word.charAt(0));
    if (digits !== undefined && unit !== undefined) {
        const [name, factor] = unit;
        if (/^.ib?$/.test(word))
            return Number(digits) * factor;
        if (/^.b?$/.test(word)) {
            throw new RangeError(`"${text}" is ambiguous: it could mean ${name.charAt(0)}B or ${name}; use ${digits}${name} or a number of bytes`);
        }
    }
    throw new RangeError(`"${text}" is not a size; use a value such as 1048576, 64MiB or 1GiB`);
}
/**
 * Milliseconds of a duration: `500ms`, `30s`, `1h30m`, `2 weeks`, `0`. The only reader of durations.
 *
 * @throws {RangeError} when it is none; the message says what to write
 */
export function parseDuration(text) {
    const trimmed = text.trim();
    if (/^0+$/.test(trimmed))
        return 0;
    if (/^\d+$/.test(trimmed)) {
        throw new RangeError(`"${text}" has no unit; use ${trimmed}s or ${trimmed}ms`);
    }
    const isWhole = /^(?:\d+\s*[a-z]+\s*)+$/i.test(trimmed);
    const parts = isWhole ? [...trimmed.matchAll(/(\d+)\s*([a-z]+)/gi)] : [];
    if (parts.some(([, , name = ""]) => name === "M" || CALENDAR_UNIT.test(name))) {
        throw new RangeError(`"${text}" is not a duration: months and years have no fixed length; use days, as in 30d, or m for minutes`);
    }
    const unitsMs = parts.map(([, , name = ""]) => durationUnitMs(name));
    // From the largest unit to the smallest: another order, or one twice, is a slip.
    const isOrdered = unitsMs.every((unitMs, at) => unitMs < (unitsMs[at - 1] ?? UNKNOWN_UNIT));
    if (parts.length === 0 || !isOrdered) {
        throw new RangeError(`"${text}" is not a duration; use a value such as 500ms, 30s, 5m, 1h or 7d`);
    }
    return parts.reduce((sum, [, digits], at) => sum + Number(digits) * (unitsMs[at] ?? 0), 0);
}
const UNKNOWN_UNIT = Number.POSITIVE_INFINITY;
const CALENDAR_UNIT = /^(?:mo|mon|month|y|yr|year)s?$/i;
function durationUnitMs(name) {
    return DURATION_UNITS.find(({ names }) => names.includes(name.toLowerCase()))?.ms ?? UNKNOWN_UNIT;
}
/** `67108864` becomes `64MiB`; what is no whole number of a unit stays in bytes. */
export function printSize(bytes) {
    if (bytes === 0)
        return "0";
    const unit = SIZE_UNITS.find(([, factor]) => bytes % factor === 0);
    return unit === undefined ? String(bytes) : `${bytes / unit[1]}${unit[0]}`;
}
/** Rounds to two or more digits: `1500000` becomes `1465KiB`, and `15000000` becomes `14MiB`. */
export function printRoundedSize(bytes) {
    const unit = [GIB, MIB, KIB].find((factor) => bytes >= 10 * factor);
    return unit === undefined ? `${bytes} bytes` : printSize(Math.round(bytes / unit) * unit);
}
/** A setting's value for people. Names that end in `Ms` have durations. */
export function printSetting(name, value) {
    return name.endsWith("Ms") ? printDuration(value) : String(value);
}
/** `90000` becomes `90s`: the largest unit of which it is a whole number. */
export function printDuration(ms) {
    if (ms === 0)
        return "0";
    const unit = PRINTED_DURATION_UNITS.find((one) => ms % one.ms === 0);
    return unit === undefined ? `${ms}ms` : `${ms / unit.ms}${unit.names[0]}`;
}
/** RFC 3339 in UTC with microseconds. */
export function printTime(timeUs) {
    const seconds = Math.floor(timeUs / 1_000_000);
    const iso = new Date(seconds * 1_000).toISOString().slice(0, 19);
    return `${iso}.${String(timeUs - seconds * 1_000_000).padStart(6, "0")}Z`;
}
