// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import { bytesEqual } from "../../base/bytes.ts";
import type { Clock } from "../../base/environment.ts";
import { firstNotBefore } from "../../base/search.ts";
import type { KeyRange } from "../../storage/sorted-runs/run-format.ts";
import { Selection } from "../../storage/sorted-runs/selection.ts";
import type { KeyMatches, KeyQuery } from "./key-query.ts";
import type { Evictable, KeyMemory } from "./memory.ts";

/** A search that reads more leaves than this is *long*: it continues in the background, and its result is cached. */
const SHORT_STEPS_MAX = 48;

/** A search that continues a long one collects this many times as many offsets, within these limits. */
const GROWTH = 16;
const AHEAD_MIN = 4_096;
const AHEAD_MAX = 2 ** 17;

/** The memory of an offset in a result. A running search needs three times as much. */
const OFFSET_BYTES = 8;
const RESULT_BYTES_MIN = 1_024;

/** A long search ends when nobody has asked for it for so long. */
const ABANDONED_MS = 10_000;

class Abandoned extends Error {}

/** A search has turned out to be long while no turn was free. It frees its memory, and begins again in its turn. */
class Postponed extends Error {}

/**
 * Fills the selection. It must call `detach` before it waits for anything but a read.
 * @returns false if the selection is invalid
 */
export type SearchWork = (selection: Selection, detach: () => void) => Promise<boolean>;

interface Search extends Evictable, Pick<KeyQuery, "latestBefore" | "withTombstones"> {
  readonly range: KeyRange;
  selection: Selection;
  askedMs: number;
  /** Undefined while it runs. */
  offsets?: readonly number[];
  running?: Promise<void>;
}

/** Runs the searches for prefixes in one index. Each passes all keys of its prefix in one file, however few offsets it wants. */
export class PrefixSearches {
  readonly #long = new Set<Search>();
  readonly #memory: KeyMemory;
  readonly #clock: Clock;
  #generation = 0;

  constructor(memory: KeyMemory, clock: Clock) {
    this.#memory = memory;
    this.#clock = clock;
  }

  /** @param query within one file @returns undefined if `work` has failed */
  async find(range: KeyRange, query: KeyQuery, work: SearchWork): Promise<KeyMatches | undefined> {
    const { from, before, newestFirst, latestBefore } = query;
    const [start, next] = newestFirst ? [before, before - 1] : [from, from];
    let [max, span] = [query.max, before - from];
    let search: Search | undefined;
    for (const known of this.#long) {
      const { selection, offsets } = known;
      if (known.latestBefore !== latestBefore || selection.isDescending !== newestFirst) continue;
      if (known.withTombstones !== query.withTombstones) continue;
      if (known.range.isPrefix !== range.isPrefix || !bytesEqual(known.range.bytes, range.bytes))
        continue;
      if (selection.wants(next)) search = known;
      else if (offsets && start === (newestFirst ? selection.from : selection.before)) {
        const fitting = Math.floor(this.#memory.searchBytesMax / (3 * OFFSET_BYTES));
        const ahead = Math.max(AHEAD_MIN, GROWTH * selection.max);
        max = Math.max(max, Math.min(ahead, AHEAD_MAX, fitting));
        // Offsets beyond the expected span would only be collected and dropped again.
        const spanOfOne = (selection.before - selection.from) / offsets.length;
        span = Math.min(before - from, Math.ceil(spanOfOne * max));
      }
    }
    const bound = newestFirst ? { from: before - span } : { before: from + span };
    search ??= await this.#start(range, { ...query, ...bound, max }, work);
    if (this.#long.has(search)) {
      search.askedMs = this.#clock.monotonicMs();
      if (search.offsets === undefined)
        return { offsets: [], resumeOffset: start, indexing: search.running, work: "search" };
      this.#keep(search);
    }
    return search.offsets && matchesOf(search.offsets, search.selection, query);
  }

  /** The records may be others now. */
  clear(): void {
    this.#generation += 1;
    for (const search of this.#long) search.evict();
  }

  /** Resolves when the search has ended, or has turned out to be long. */
  async #start(range: KeyRange, query: KeyQuery, work: SearchWork): Promise<Search> {
    const { from, before, max, newestFirst, latestBefore, withTombstones } = query;
    const [memory, clock, generation] = [this.#memory, this.#clock, this.#generation];
    const evict = () => {
      this.#long.delete(search);
      memory.forget(search);
    };
    const search: Search = {
      range,
      latestBefore,
      withTombstones,
      selection: new Selection(from, before, max, newestFirst),
      askedMs: clock.monotonicMs(),
      evict,
    };
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    const { longSearches } = memory;
    let turn: Promise<() => void> | undefined;
    const detach = () => {
      if (generation !== this.#generation || clock.monotonicMs() > search.askedMs + ABANDONED_MS)
        throw new Abandoned();
      this.#long.add(search);
      resolve();
      if (turn !== undefined) return;
      const mustWait = longSearches.isExhausted;
      turn = longSearches.take(1);
      if (mustWait) throw new Postponed();
    };
    const attempt = async () => {
      const { selection } = search;
      let stepCount = 0;
      selection.onStep = () => {
        stepCount += 1;
        if (stepCount > SHORT_STEPS_MAX) detach();
      };
      memory.searchingBytes += 3 * OFFSET_BYTES * max;
      try {
        if (await work(selection, detach)) search.offsets = selection.finish();
      } finally {
        memory.searchingBytes -= 3 * OFFSET_BYTES * max;
      }
    };
    const attemptInTurn = async (error: unknown) => {
      if (!(error instanceof Postponed)) throw error;
      search.selection = new Selection(from, before, max, newestFirst);
      await turn;
      detach();
      await attempt();
    };
    const run = async () => {
      try {
        await attempt().catch(attemptInTurn);
      } catch (error) {
        if (!(error instanceof Abandoned)) throw error;
      } finally {
        void turn?.then((endTurn) => endTurn());
        if (search.offsets === undefined) evict();
        else if (this.#long.has(search)) this.#keep(search);
      }
    };
    search.running = run();
    search.running.then(resolve, reject);
    await promise;
    return search;
  }

  #keep(search: Search): void {
    this.#memory.usedResult(search, RESULT_BYTES_MIN + OFFSET_BYTES * search.offsets!.length);
  }
}

/** @param all the result of `selection`, whose range has the start of the query */
export function matchesOf(
  all: readonly number[],
  selection: Selection,
  query: KeyQuery,
): KeyMatches {
  const { from, before, max, newestFirst } = query;
  const placeOf = (offset: number) =>
    firstNotBefore(0, all.length, (at) => all[at]! < offset !== newestFirst);
  const [first, end] = newestFirst
    ? [placeOf(before), placeOf(from)]
    : [placeOf(from), placeOf(before)];
  const offsets = all.slice(first, Math.min(end, first + max));
  if (offsets.length === max)
    return { offsets, resumeOffset: offsets[max - 1]! + (newestFirst ? 0 : 1) };
  const resumeOffset = newestFirst
    ? Math.max(from, selection.from)
    : Math.min(before, selection.before);
  return { offsets, resumeOffset };
}
