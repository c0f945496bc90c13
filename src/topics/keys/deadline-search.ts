// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import { KeyRange } from "../../storage/sorted-runs/run-format.ts";
import { type Last, Selection, type SortedKeys } from "../../storage/sorted-runs/selection.ts";
import { NEVER } from "../records/deadlines.ts";
import {
  ALL_DEADLINES,
  deadlinesAt,
  HEAD_BYTES,
  RECORDS,
  SECOND_US,
  secondOfListed,
} from "./deadline-format.ts";
import { KeyBuffer } from "./key-buffer.ts";
import { OLD_STREAM_TIMERS } from "./key-format.ts";
import type { KeyIndex } from "./key-index.ts";
import type { Part } from "./key-search.ts";

/** A record with a deadline. A later record of its key may have superseded it. */
export interface ListedDeadline {
  /** The records of its key. */
  readonly key: KeyRange;
  readonly offset: number;
  /** The start of the second under which it is listed. */
  readonly listedUs: number;
}

export interface DeadlineQuery {
  /** The seconds from that of `fromUs` on that begin before `untilUs`. */
  readonly fromUs: number;
  readonly untilUs: number;
  /** The offsets. */
  readonly from: number;
  readonly before: number;
  /** It also finds the streams that the files of 0.22.0 list without a time, as a search from time 0 does. */
  readonly isFirst?: boolean;
}

/** The records of a buffer that are visited together. */
const VISITED_KEYS = 256;

type Visit = (found: readonly ListedDeadline[]) => Promise<void>;

/** Finds the records of one replica whose deadlines lie in a span of time. */
export class DeadlineSearch {
  readonly #index: KeyIndex;
  /** For each file, a span in which it lists nothing, so that the files without due records are not read. */
  readonly #empty = new WeakMap<Part, { readonly fromUs: number; readonly nextUs: number }>();

  constructor(index: KeyIndex) {
    this.#index = index;
  }

  /**
   * Visits the records file by file, some perhaps twice. It waits for those that are not indexed yet.
   * @returns a time before which the offsets have no further deadline
   * @throws DRAINING; what `visit` throws
   */
  async forEach(query: DeadlineQuery, visit: Visit): Promise<number> {
    const index = this.#index;
    await index.load();
    let nextUs = NEVER;
    for (let at = query.from; ;) {
      const from = Math.max(at, index.removals.startOffset);
      if (from >= query.before) return nextUs;
      const part = index.partAt(from);
      if (part === undefined) {
        await index.index(from);
        continue;
      }
      const inPart = { ...query, from, before: Math.min(query.before, part.end) };
      const partNextUs = await this.#search(part, inPart, visit);
      if (partNextUs === undefined) continue;
      nextUs = Math.min(nextUs, partNextUs);
      at = inPart.before;
    }
  }

  /** @returns undefined if the part was dropped */
  async #search(part: Part, query: DeadlineQuery, visit: Visit): Promise<number | undefined> {
    const { fromUs, isFirst, untilUs } = query;
    if (part instanceof KeyBuffer) return await this.#searchBuffer(part, query, visit);
    const empty = isFirst ? undefined : this.#empty.get(part);
    if (empty && empty.fromUs <= fromUs && empty.nextUs >= untilUs) return empty.nextUs;
    let [emptyFromUs, nextUs] = [fromUs, NEVER];
    const isValid = await this.#index.use(part, true, async (keys) => {
      if (fromUs === 0 || isFirst)
        await this.#list(keys, OLD_STREAM_TIMERS, query, (lasts) => visit(listedOf(lasts, 1, 0)));
      for (;;) {
        const [next] = await keys.keysAfter(ALL_DEADLINES, deadlinesAt(emptyFromUs, false), 1);
        const listedUs = next === undefined ? NEVER : secondOfListed(next.key);
        nextUs = listedUs;
        if (listedUs >= untilUs) return;
        await this.#list(keys, deadlinesAt(listedUs, true), query, (lasts) =>
          visit(listedOf(lasts, HEAD_BYTES, listedUs)),
        );
        emptyFromUs = listedUs + SECOND_US;
      }
    });
    if (!isValid) return undefined;
    // A search from 0 also has to find the old timers.
    this.#empty.set(part, { fromUs: Math.max(1, emptyFromUs), nextUs });
    return nextUs;
  }

  async #searchBuffer(buffer: KeyBuffer, query: DeadlineQuery, visit: Visit) {
    const { keys } = buffer;
    const { found, nextUs } = buffer.deadlines.between(query.fromUs, query.untilUs);
    if (found.length === 0) return nextUs;
    const isValid = await this.#index.use(buffer, true, async () => {
      for (const { listedUs, entries } of found) {
        const lasts = entries.filter((entry, at) => {
          const [offset, next] = [keys.valueAt(entry), entries[at + 1]];
          if (offset < query.from || offset >= query.before) return false;
          if (next === undefined || keys.valueAt(next) >= query.before) return true;
          return !keys.haveSameKey(entry, next);
        });
        for (let at = 0; at < lasts.length; at += VISITED_KEYS) {
          const some = lasts.slice(at, at + VISITED_KEYS);
          await visit(
            some.map((entry) => ({
              key: keys.keyOf(entry),
              offset: keys.valueAt(entry),
              listedUs,
            })),
          );
        }
      }
    });
    return isValid ? nextUs : undefined;
  }

  #list(
    keys: SortedKeys,
    range: KeyRange,
    { from, before }: DeadlineQuery,
    visit: (lasts: readonly Last[]) => Promise<void>,
  ): Promise<void> {
    return keys.forEachLast(range, new Selection(from, before, 1, false), { before }, visit);
  }
}

/** Hot. The keys share one new buffer. @param headBytes the bytes of an entry that precede its key */
function listedOf(lasts: readonly Last[], headBytes: number, listedUs: number): ListedDeadline[] {
  const all = new Uint8Array(lasts.reduce((sum, { key }) => sum + key.end - key.start, 0));
  let to = 0;
  return lasts.map(({ key: { bytes, start, end }, value: offset }) => {
    const first = to;
    for (let from = start + headBytes - 1; from < end; from += 1, to += 1) all[to] = bytes[from]!;
    all[first] = RECORDS;
    return { key: new KeyRange(all, false, first, to), offset, listedUs };
  });
}
