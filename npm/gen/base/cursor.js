// Generated from src/base/cursor.ts by "npm run generate -- code". Do not edit.
/**
 * A cursor is a position in all partitions of a topic. Its text is safe in URLs, shells and file names:
 *
 *     c POSITION - POSITION - ... - [TIME _] TOPIC_ID        POSITION = [OFFSET [_ CLEAN_OFFSET]]
 *
 * Numbers are in base 36. There is one position for each partition, in order. An empty one belongs to a partition that
 * has not been read yet, which starts at TIME, or at its first record. A leading zero in TIME, which older libraries
 * ignore, includes the transactions that were open then. The ID comes last, so that a text that was cut short is refused.
 * A leading zero in the first OFFSET, which they ignore too, means that some partition may not have been read up to its split.
 * A read of a single partition gives a cursor with one position and the ID of that partition.
 */
import { PARTITION_COUNT_MAX } from "./partitions.js";
/** The `cleanOffset` of a reader that keeps no records, and so cannot miss a deletion. Higher values belong to lists. */
export const KEEPS_NOTHING = 2 ** 52 - 1;
const RADIX = 36;
const BEFORE_SPLIT = /^c-*0[0-9a-z].*-/;
const PAIR = /^([0-9a-z]{1,11})(?:_([0-9a-z]{1,11}))?$/;
export function formatCursor(cursor) {
    const { topicId, positions, timeUs, includesOpen, isBeforeSplit } = cursor;
    const parts = [];
    for (const position of positions)
        parts.push(position ? formatPosition(position) : "");
    const marked = isBeforeSplit ? parts.findIndex((part) => part !== "") : -1;
    if (marked >= 0)
        parts[marked] = `0${parts[marked]}`;
    const time = timeUs > 0 && parts.includes("") ? `${includesOpen ? "0" : ""}${digits(timeUs)}_` : "";
    return joinCursor(parts, topicId, time);
}
/** Sets `isBeforeSplit` in the text of a cursor that has a position, and lacks that mark. */
export function markedBeforeSplit(text) {
    return text.replace(/^c-*/, "$&0");
}
export function formatPosition({ offset, cleanOffset }) {
    return cleanOffset === 0 ? digits(offset) : `${digits(offset)}_${digits(cleanOffset)}`;
}
/** @param parts formatted positions, each alone or already joined with its neighbors */
export function joinCursor(parts, topicId, time = "") {
    return `c${parts.join("-")}-${time}${digits(topicId)}`;
}
/** Returns undefined if `text` is not a cursor. */
export function parseCursor(text) {
    if (!text.startsWith("c"))
        return undefined;
    const parts = text.slice(1).split("-", PARTITION_COUNT_MAX + 2);
    const lastPart = parts.pop() ?? "";
    const last = numbersIn(lastPart);
    if (last === undefined || parts.length === 0 || parts.length > PARTITION_COUNT_MAX) {
        return undefined;
    }
    const positions = [];
    for (const part of parts) {
        const numbers = numbersIn(part);
        if (numbers === undefined && part !== "")
            return undefined;
        positions.push(numbers && { offset: numbers[0], cleanOffset: numbers[1] ?? 0 });
    }
    const [timeUs, topicId] = last[1] === undefined ? [0, last[0]] : [last[0], last[1]];
    // A request with the ID 0 would accept any topic.
    if (topicId === 0)
        return undefined;
    const includesOpen = timeUs > 0 && lastPart.startsWith("0");
    const isBeforeSplit = BEFORE_SPLIT.test(text);
    const flags = { ...(includesOpen && { includesOpen }), ...(isBeforeSplit && { isBeforeSplit }) };
    return { topicId, positions, timeUs, ...flags };
}
/**
 * Extends what a reader has for each partition of an earlier layout. After any number of splits, a partition continues as its
 * ancestor would have (ADR 109). A partition that was added empty gets nothing.
 */
export function inherited(values, { partitionCount, isByKey }) {
    return Array.from({ length: partitionCount }, (_, at) => values[isByKey ? at % values.length : at]);
}
/** @param cursor has covered all partitions of the topic before it grew */
export function extendCursor(cursor, layout) {
    const { positions, timeUs } = cursor;
    return {
        ...cursor,
        topicId: layout.topicId,
        positions: inherited(positions, layout),
        timeUs: positions.includes(undefined) ? timeUs : 0,
    };
}
/**
 * The ID that a server has refused because the topic has grown since; undefined for any other error. A read reports a split as
 * `splitFrom`, because a reader that knows only `grownFrom` would repeat the records that the new partitions have inherited.
 */
export function earlierIdOf(metadata) {
    return metadata?.["grownFrom"] ?? metadata?.["splitFrom"];
}
function digits(value) {
    return value.toString(RADIX);
}
function numbersIn(part) {
    const [, first, second] = PAIR.exec(part) ?? [];
    if (first === undefined)
        return undefined;
    const [one, other] = [Number.parseInt(first, RADIX), Number.parseInt(second ?? "0", RADIX)];
    if (!Number.isSafeInteger(one) || !Number.isSafeInteger(other))
        return undefined;
    return [one, second === undefined ? undefined : other];
}
