/**
 * The token of a page of keys. It is the same URL-safe text in every library, with numbers in base 36:
 *
 *     BEFORE - BEFORE - ... . CURSOR
 *
 * The cursor is that of the list. Each partition has a `ListKeysRequest.before_offset`, or 0 if it has no more keys.
 */
import { type Cursor, formatCursor, parseCursor } from "../../client-core/cursor.ts";
import { invalid } from "../input.ts";

const TOKEN = /^((?:[0-9a-z]{1,11}-)*[0-9a-z]{1,11})\.(.*)$/;
const SHOWN_CHARACTERS_MAX = 40;

export interface ListPlace {
  readonly cursor: Cursor;
  readonly befores: readonly number[];
}

/** Returns undefined at the end of the list. */
export function formatPageToken({ cursor, befores }: ListPlace): string | undefined {
  if (!befores.some((before) => before > 0)) return undefined;
  return `${befores.map((before) => before.toString(36)).join("-")}.${formatCursor(cursor)}`;
}

/** @throws {TypeError} */
export function parsePageToken(token: string): ListPlace {
  const [, numbers = "", rest = ""] = TOKEN.exec(token) ?? [];
  const cursor = parseCursor(rest);
  const befores = numbers.split("-").map((digits) => Number.parseInt(digits, 36));
  const fits = (before: number, at: number) => before <= (cursor?.positions[at]?.offset ?? -1);
  if (cursor?.positions.length === befores.length && befores.every(fits) && befores.some(Boolean))
    return { cursor, befores };
  const shown = String(token).slice(0, SHOWN_CHARACTERS_MAX);
  throw invalid(shown, "pageToken", "the whole nextPageToken of a list");
}
