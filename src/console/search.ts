import { type Cursor, formatCursor, parseCursor } from "../base/cursor.ts";
import { partitionOfKey } from "../base/partitions.ts";
import { parseCalendarTime, parseTime } from "../base/times.ts";
import { escapeBytes, plainTextOf, unescapeBytes } from "./notations.ts";
import { clockTime } from "./text.ts";
import { type Layout, parsePartition } from "./topic-state.ts";

/** A place in one partition. */
export type PartitionPlace =
  "start" | "end" | { readonly offset: bigint } | { readonly timeUs: bigint };

export type Place = PartitionPlace | { readonly cursor: Cursor };

/** How the key of a search is meant, if it is not the text of a whole key. `escaped` is a whole key in that notation. */
export type KeyMatch = "prefix" | "escaped";

export interface Search {
  readonly key: string;
  readonly match?: KeyMatch;
  readonly text: string;
  /** As it was entered. Empty: all. */
  readonly partition: string;
  readonly place: Place;
}

/** What a list shows. */
export interface Source {
  readonly layout: Layout;
  readonly search: Search;
  /** The only partition to read. */
  readonly partition: number | undefined;
}

const OFFSET = /^(?:\d+|\d{1,3}(?:[,_]\d{3})+)$/;
/** A number and a unit, with or without `ago`. */
const AGE = /^-?(\d[\d.,]*\s*[a-z].*?)(?:\s+ago)?$/i;

/**
 * Reads a place in a topic: an offset, a time, how long ago, or a cursor.
 * @param now for times without a day
 * @throws {RangeError} that says what can be written
 */
export function parsePlace(text: string, now = new Date()): Place {
  const given = text.trim().toLowerCase();
  if (given === "" || given === "end") return "end";
  if (given === "start") return "start";
  const cursor = parseCursor(given);
  if (cursor !== undefined) return { cursor };
  if (OFFSET.test(given)) {
    const offset = BigInt(given.replaceAll(/[,_]/g, ""));
    if (offset <= 2n ** 53n) return { offset };
  }
  const age = AGE.exec(text.trim())?.[1];
  const timeUs =
    parseClockTime(text, now) ?? (age && parseTime(`${age} ago`, now.getTime(), "local"));
  if (typeof timeUs === "number") return { timeUs: BigInt(timeUs) };
  throw new RangeError(
    `Cannot go to "${text}": enter an offset, a time such as 14:30 or 2026-12-24 14:30, or 10m for ten minutes ago`,
  );
}

/** As {@link parsePlace}, for a change that removes or skips records. It refuses what would mean the end by mistake. */
export function parseStrictPlace(text: string, now = new Date()): Place {
  if (text.trim() === "") throw new RangeError("Enter a position, such as start, end or 10m ago.");
  const place = parsePlace(text, now);
  if (typeof place === "object" && "timeUs" in place && place.timeUs > now.getTime() * 1_000) {
    throw new RangeError(
      `Cannot use "${text.trim()}", because that time is in the future. To select the end, enter "end".`,
    );
  }
  return place;
}

/**
 * Reads a date, or a time of today, as microseconds since 1970.
 * @returns undefined if the text has another form
 * @throws {RangeError} if there is no such time, or it could mean two
 */
export function parseClockTime(text: string, now: Date): number | undefined {
  const given = text.trim();
  const today = clockTime(BigInt(now.getTime()) * 1_000n).slice(0, "2026-12-24".length);
  return parseCalendarTime(/^\d\d?:/.test(given) ? `${today} ${given}` : given, "local");
}

/** As {@link parsePlace} reads it; times are those of the visitor's clock. */
export function printPlace(place: Place): string {
  if (typeof place === "string") return place === "end" ? "" : place;
  if ("cursor" in place) return formatCursor(place.cursor);
  return "offset" in place ? `${place.offset}` : clockTime(place.timeUs);
}

/** The query of an address that can be shared: times are in UTC. */
export function queryOf({ key, match, text, partition, place }: Search): string {
  const isTime = typeof place === "object" && "timeUs" in place;
  const at = isTime ? new Date(Number(place.timeUs / 1_000n)).toISOString() : printPlace(place);
  const all = { text, key, match: (key && match) ?? "", partition, at };
  const fields = Object.entries(all).filter(([, value]) => value !== "");
  return new URLSearchParams(fields).toString();
}

/** @throws {RangeError} for a place that somebody has typed, as {@link parsePlace} */
export function parseQuery(query: string): Search {
  const fields = new URLSearchParams(query);
  const [key = "", text = "", partition = "", at = ""] = ["key", "text", "partition", "at"].map(
    (name) => fields.get(name) ?? "",
  );
  return { key, ...matchOf(fields.get("match")), text, partition, place: parsePlace(at) };
}

export function matchOf(field: unknown): Pick<Search, "match"> {
  return field === "prefix" || field === "escaped" ? { match: field } : {};
}

/** The key or the prefix that a search selects. @throws {RangeError} for an invalid escape sequence */
export function keyOfSearch({ key, match }: Search): Uint8Array {
  return match === "escaped" ? unescapeBytes(key) : new TextEncoder().encode(key);
}

export function filterOf(search: Search) {
  return { key: keyOfSearch(search), isPrefix: search.match === "prefix", text: search.text };
}

/** The search for all records of a key. Its field must be able to hold every byte. */
export function searchOfKey(key: Uint8Array): Search {
  const text = plainTextOf(key, "");
  const named =
    text === undefined ? ({ key: escapeBytes(key, ""), match: "escaped" } as const) : { key: text };
  return { ...named, text: "", partition: "", place: "end" };
}

export function placeInPartition(place: Place, partition: number): PartitionPlace {
  if (typeof place === "string" || !("cursor" in place)) return place;
  const { positions, timeUs } = place.cursor;
  const position = positions[positions.length === 1 ? 0 : partition];
  return position === undefined ? { timeUs: BigInt(timeUs) } : { offset: BigInt(position.offset) };
}

/**
 * The only partition that a search has to read. Undefined if it reads all of them, or the topic has only one.
 * @throws {RangeError} if the search does not fit the topic
 */
export function partitionOfSearch(search: Search, layout: Layout): number | undefined {
  const { match, place } = search;
  const key = keyOfSearch(search);
  const { partitionCount, isByKey } = layout;
  const ofKey =
    key.length > 0 && match !== "prefix" && isByKey
      ? partitionOfKey(key, partitionCount)
      : undefined;
  const partition =
    parsePartition(search.partition, partitionCount) ?? partitionOfPlace(place, layout) ?? ofKey;
  checkPlace(place, layout, partition);
  return partitionCount === 1 ? undefined : partition;
}

/** @throws {RangeError} if the place is none in that partition, or in the whole topic */
export function checkPlace(place: Place, layout: Layout, partition: number | undefined): void {
  if (typeof place === "string") return;
  if ("offset" in place && partition === undefined && layout.partitionCount > 1) {
    throw offsetNeedsPartition(place.offset);
  }
  if (!("cursor" in place)) return;
  const { topicId, positions } = place.cursor;
  const isOfTopic = BigInt(topicId) === layout.id && positions.length === layout.partitionCount;
  if (isOfTopic || (partition !== undefined && partition === partitionOfPlace(place, layout)))
    return;
  throw new RangeError(
    "Cannot use this cursor: it belongs to another topic or partition, or the topic has grown",
  );
}

export function offsetNeedsPartition(offset: bigint): RangeError {
  return new RangeError(
    `Cannot use offset ${offset} without a partition: each partition has its own offsets`,
  );
}

/** The cursor of a single partition has that partition's ID, which follows from the topic's. */
function partitionOfPlace(place: Place, { id, partitionCount }: Layout): number | undefined {
  if (typeof place === "string" || !("cursor" in place)) return undefined;
  const partition = place.cursor.topicId - Number(id) - 1;
  const isOfTopic = partitionCount > 1 && partition >= 0 && partition < partitionCount;
  return isOfTopic && place.cursor.positions.length === 1 ? partition : undefined;
}

/** The `start` of a request. */
export function startOf(place: PartitionPlace) {
  if (place === "start") return { case: "appendTimeUnixUs", value: 0n } as const;
  if (place === "end") return { case: "lastRecords", value: 0n } as const;
  if ("offset" in place) return { case: "offset", value: place.offset } as const;
  return { case: "appendTimeUnixUs", value: place.timeUs } as const;
}
