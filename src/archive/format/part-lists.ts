/* The list objects that hold the names of a long topic's parts. */

import { encodeText } from "../../base/bytes.ts";
import { type ArchivedPart, hashOf, type StoredPart } from "./heads.ts";

/** The search for the entries of a lost list visits this many objects at most. */
const STEPS_MAX = 100_000;

/** A list has 64 entries on average. A longer one than this is less likely than a collision of hashes. */
const ENTRIES_MAX = 4_096;

export function toStored({ first, end, bytes, sha256 }: ArchivedPart): StoredPart {
  return [first, end, bytes, sha256];
}

export function fromStored([first, end, bytes, sha256]: StoredPart): ArchivedPart {
  return { first, end, bytes, sha256 };
}

export function encodeList(parts: readonly ArchivedPart[]): Uint8Array {
  return encodeText(`${JSON.stringify(parts.map(toStored))}\n`);
}

/** True for the last entry of a list, and for no other one. */
export function endsList({ sha256 }: ArchivedPart): boolean {
  return /^0[0-3]/.test(sha256);
}

/**
 * Finds the entries of a lost list among the objects of its topic. Several sequences of objects may cover its offsets,
 * because merged and replaced parts stay for a while. The list's hash proves which one is right.
 *
 * @returns undefined when an entry is missing or truncated too
 */
export function findEntries(
  list: ArchivedPart,
  objects: readonly ArchivedPart[],
): readonly ArchivedPart[] | undefined {
  const inside = objects
    .filter(({ first, end }) => first >= list.first && end <= list.end && first < end)
    .filter((object) => endsList(object) === (object.end === list.end))
    .sort((left, right) => left.first - right.first || right.end - left.end);
  const byFirst = Map.groupBy(inside, ({ first }) => first);
  const entries: ArchivedPart[] = [];
  let steps = 0;
  const search = (offset: number): boolean => {
    if (offset === list.end) {
      steps += entries.length;
      return hashOf([encodeList(entries)]) === list.sha256;
    }
    if (entries.length === ENTRIES_MAX) return false;
    // Records that were removed before they were archived leave a gap.
    const next = byFirst.has(offset) ? offset : inside.find(({ first }) => first > offset)?.first;
    for (const object of byFirst.get(next ?? offset) ?? []) {
      steps += 1;
      if (steps > STEPS_MAX) return false;
      entries.push(object);
      if (search(object.end)) return true;
      entries.pop();
    }
    return false;
  };
  return search(list.first) ? entries : undefined;
}
