/*
 * The page token of ListKeys. `writePageToken` ties one of these texts to the filter and the order of the list:
 *
 *     TOPIC_ID , READ_OFFSET , BEFORE , PART , CLEAN_OFFSET     newest first in one partition, in decimal
 *     BEFORE - BEFORE - ... . CURSOR . TIME - TIME - ...        newest first in several, in base 36
 *     KEY . CURSOR                                              in the order of the keys, with the key in base64
 *
 * Earlier libraries made the second text themselves, without the times and the checksum. Applications may have saved those.
 */

import { base64Encode } from "@bufbuild/protobuf/wire";
import { formatCursor, parseCursor } from "../../base/cursor.ts";
import { crc32 } from "../../platform/crc32.ts";
import {
  cursorOfPlace,
  type ListKeysRequest,
  type ListPlace,
} from "../../service/log/list-keys.ts";
import { fieldError } from "../../service/request-errors.ts";
import { readPageToken, writePageToken } from "../fields.ts";

const RADIX = 36;
const NUMBER = /^[0-9a-z]{1,11}$/;

type List = Pick<ListKeysRequest, "selector" | "isForDeletion" | "bounds">;

function nameOf({ selector: { key, isPrefix }, isForDeletion, bounds }: List): string {
  const kind = `${isForDeletion ? "deletable " : ""}${bounds ? "ascending " : ""}`;
  return `${kind}${isPrefix ? "keys" : "key"} ${crc32(key)}`;
}

export function cursorOfList(place: ListPlace): string {
  return formatCursor(cursorOfPlace(place));
}

export function writeListToken(list: List, place: ListPlace): string {
  return writePageToken({ list: nameOf(list), after: textOf(place) });
}

function textOf(place: ListPlace): string {
  const { topicId, partitions, after, part = 0 } = place;
  if (after !== undefined) return `${base64Encode(after, "url")}.${cursorOfList(place)}`;
  const [only] = partitions;
  if (only !== undefined && partitions.length === 1)
    return [topicId, only.readOffset, only.before, part, only.cleanOffset].join();
  const column = (name: "before" | "timeUs") =>
    partitions.map((one) => one[name].toString(RADIX)).join("-");
  return `${column("before")}.${cursorOfList(place)}.${column("timeUs")}`;
}

/** A caller can compute the checksum of a token, so its numbers are checked too. @throws FIELD_INVALID */
export function readListToken(token: string, list: List): ListPlace {
  const isOfLibrary = token.includes(".") && !list.bounds && !list.isForDeletion;
  const text = isOfLibrary ? token : readPageToken(token, nameOf(list));
  const parse = list.bounds ? parseAscending : text.includes(".") ? parseSeveral : parseOne;
  const place = parse(text);
  const partitions = place?.partitions ?? [];
  const isValid = partitions.every(
    ({ before, readOffset, cleanOffset, timeUs }) =>
      [before, readOffset, cleanOffset, timeUs].every(isCount) && before <= readOffset,
  );
  if (place !== undefined && isValid && partitions.some(({ before }) => before > 0)) return place;
  throw fieldError(
    "page_token",
    "it is not a valid page token; pass the next_page_token of the previous response",
  );
}

function isCount(value: number): boolean {
  return Number.isSafeInteger(value) && value >= 0;
}

function parseOne(text: string): ListPlace | undefined {
  const numbers = text.split(",", 5).map(Number);
  const [topicId = 0, readOffset = 0, before = 0, part = 0, cleanOffset = 0] = numbers;
  if (!numbers.every(isCount) || topicId === 0) return undefined;
  return { topicId, part, partitions: [{ readOffset, cleanOffset, before, timeUs: 0 }] };
}

function parseSeveral(text: string): ListPlace | undefined {
  const [beforesText = "", cursorText = "", timesText, rest] = text.split(".", 4);
  const place = placeAt(cursorText);
  if (place === undefined || rest !== undefined) return undefined;
  const count = place.partitions.length;
  const numbersIn = (column: string) =>
    column
      .split("-", count + 1)
      .map((one) => (NUMBER.test(one) ? Number.parseInt(one, RADIX) : -1));
  const befores = numbersIn(beforesText);
  const times = timesText === undefined ? befores.map(() => 0) : numbersIn(timesText);
  if (befores.length !== count || times.length !== count) return undefined;
  const partitions = place.partitions.map((one, at) => ({
    ...one,
    before: befores[at] ?? 0,
    timeUs: times[at] ?? 0,
  }));
  return { ...place, partitions };
}

function parseAscending(text: string): ListPlace | undefined {
  const [key = "", cursorText = ""] = text.split(".", 2);
  const place = placeAt(cursorText);
  return place && { ...place, after: Buffer.from(key, "base64url") };
}

/** The start of a list as of this cursor. */
function placeAt(text: string): ListPlace | undefined {
  const cursor = parseCursor(text);
  if (cursor === undefined || cursor.positions.includes(undefined)) return undefined;
  const partitions = cursor.positions.map((position) => {
    const { offset = 0, cleanOffset = 0 } = position ?? {};
    return { readOffset: offset, cleanOffset, before: offset, timeUs: 0 };
  });
  return { topicId: cursor.topicId, partitions };
}
