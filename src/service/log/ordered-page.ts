import { concat } from "../../base/bytes.ts";
import { elementAt } from "../../base/errors.ts";
import { pause } from "../../base/pause.ts";
import { firstNotBefore } from "../../base/search.ts";
import { KIB } from "../../base/units.ts";
import { waitFor } from "../../base/wait.ts";
import { sha256 } from "../../platform/sha256.ts";
import { KEY_INDEX_OFF } from "../../topics/definitions/settings.ts";
import { UNKNOWN, type WaitForIndex } from "../../topics/keys/key-query.ts";
import { SEARCH_MS_MAX } from "../../topics/keys/keyed-records.ts";
import type { RecordRun } from "../../topics/records/reads.ts";
import { packed } from "../../topics/records/runs.ts";
import { findStreamRecords, namesStates } from "../../topics/records/stream-records.ts";
import type { Partition } from "../../topics/topics.ts";
import type { RequestContext } from "../context.ts";
import {
  type KeyPage,
  keyOfFirst,
  listedInstead,
  PAGE_BYTES_MAX,
  type PageOptions,
  withoutValues,
} from "./key-page.ts";
import type { MeasuredRun } from "./slices.ts";

/** A page token has room for this much of a key. */
const SORT_KEY_BYTES_MAX = 8 * KIB;

/**
 * The bytes that decide the place of the first record of a run. A hash replaces the end of a longer key, because a list takes
 * equal bytes for one key.
 */
export function sortKeyOf(run: RecordRun): Uint8Array {
  const key = keyOfFirst(run).bytes;
  if (key.length <= SORT_KEY_BYTES_MAX) return key;
  return concat([key.subarray(0, SORT_KEY_BYTES_MAX), sha256(key)]);
}

/** The keys above `after` and below `until`. An empty bound excludes nothing. */
export interface KeyBounds {
  readonly after: Uint8Array;
  readonly until: Uint8Array;
}

export interface OrderedPage extends KeyPage {
  /** The `after` of the next page. Undefined if there is none. */
  readonly after: Uint8Array | undefined;
}

type OrderedOptions = Omit<PageOptions, "before" | "refine"> & KeyBounds;

interface Entry extends MeasuredRun {
  readonly key: Uint8Array;
}

/** Reads one page of a list in the order of the keys. The `resumeOffset` of the result is 0 if no other page follows. */
export function readOrderedPage(
  topic: Partition,
  context: RequestContext,
  options: OrderedOptions,
): Promise<OrderedPage> {
  return new OrderedPageReader(topic, context, options).read();
}

class OrderedPageReader {
  readonly #topic: Partition;
  readonly #context: RequestContext;
  readonly #options: OrderedOptions;
  readonly #dueMs: number;
  /** The lowest keys so far that fit into the page, in order. */
  readonly #entries: Entry[] = [];
  #byteLength = 0;
  /** The lowest key that does not fit. */
  #excluded: Uint8Array | undefined;
  /** All keys up to and including this one have been seen. Undefined if all keys have. */
  #through: Uint8Array | undefined;

  constructor(topic: Partition, context: RequestContext, options: OrderedOptions) {
    this.#topic = topic;
    this.#context = context;
    this.#options = options;
    this.#dueMs = context.server.clock.monotonicMs() + SEARCH_MS_MAX;
    this.#through = options.after;
  }

  async read(): Promise<OrderedPage> {
    const [context, entries] = [this.#context, this.#entries];
    const { selector, readOffset, keysMax, after, until } = this.#options;
    const { clock } = context.server;
    const latestBefore = Math.min(readOffset, this.#topic.status().nextOffset);
    const walk = this.#topic.walkKeys({ ...selector, latestBefore, after, until });
    // Each record that is left out widens the next step, so that many of them need few steps.
    for (let skippedCount = 0; !this.#isComplete;) {
      if (context.reason !== undefined) throw context.reason;
      // One more record shows whether another page is needed.
      const wanted = keysMax - entries.length + 1 + skippedCount;
      const step = await walk.next(wanted, PAGE_BYTES_MAX, this.#wait);
      if (step === UNKNOWN) break;
      const count = entries.length;
      if (!(await this.#addAll(step.records))) break;
      skippedCount += Math.max(0, step.records.length - (entries.length - count));
      if (step.through === undefined || Buffer.compare(step.through, after) > 0)
        this.#through = step.through;
      if (this.#isComplete || (this.#hasAdvanced && clock.monotonicMs() >= this.#dueMs)) break;
      // Keys in memory need no I/O, so other work would get no turn.
      await pause(clock, 0);
    }
    return this.#finish();
  }

  /** Whether no later step can change the page. */
  get #isComplete(): boolean {
    const [through, last] = [this.#through, this.#entries.at(-1)];
    if (through === undefined) return true;
    if (this.#excluded === undefined || last === undefined) return false;
    return Buffer.compare(last.key, through) <= 0;
  }

  /** Whether the next page would begin later than this one. */
  get #hasAdvanced(): boolean {
    return this.#through !== this.#options.after;
  }

  readonly #wait: WaitForIndex = async (indexing) => {
    // Records that have been read would be in no budget during a wait.
    if (this.#hasAdvanced) return false;
    const context = this.#context;
    const { clock } = context.server;
    // Without an index, the next page might have to read the same records again.
    const isCacheOnly = this.#topic.info.effectiveSettings.keyIndex === KEY_INDEX_OFF;
    const leftMs = isCacheOnly ? Number.POSITIVE_INFINITY : this.#dueMs - clock.monotonicMs();
    const isIndexed = indexing.then(() => true);
    const wait = waitFor(clock, Math.max(0, leftMs), isIndexed, context);
    return (await context.unreserved(wait)) === true;
  };

  /** @returns false if the earlier records of a closed stream are not indexed yet */
  async #addAll(records: readonly RecordRun[]): Promise<boolean> {
    const { after, until, omitsValues, selector } = this.#options;
    for (const found of records) {
      const key = sortKeyOf(found);
      const end = this.#excluded ?? until;
      if (Buffer.compare(key, after) <= 0 || (end.length > 0 && Buffer.compare(key, end) >= 0))
        continue;
      const isHidden = !namesStates(selector.key) && findStreamRecords(found) !== undefined;
      const run = isHidden ? await listedInstead(this.#topic, found) : found;
      if (run === undefined) return false;
      if (run.count > 0) this.#add(packed(omitsValues ? withoutValues(run) : run));
    }
    return true;
  }

  #add(run: RecordRun): void {
    const entries = this.#entries;
    const key = sortKeyOf(run);
    const measure = this.#options.measure(run, Number.POSITIVE_INFINITY);
    const isLower = (at: number) => Buffer.compare(elementAt(entries, at).key, key) < 0;
    entries.splice(firstNotBefore(0, entries.length, isLower), 0, { run, measure, key });
    this.#byteLength += measure.byteLength;
    while (
      entries.length > this.#options.keysMax ||
      (entries.length > 1 && this.#byteLength > PAGE_BYTES_MAX)
    )
      this.#dropLast();
  }

  #dropLast(): void {
    const { key, measure } = elementAt(this.#entries, this.#entries.length - 1);
    this.#entries.pop();
    this.#byteLength -= measure.byteLength;
    this.#excluded = key.slice();
  }

  #finish(): OrderedPage {
    const [entries, through, isComplete] = [this.#entries, this.#through, this.#isComplete];
    const { readOffset } = this.#options;
    let after = through;
    if (isComplete) after = this.#excluded && entries.at(-1)?.key;
    else
      while (through && Buffer.compare(entries.at(-1)?.key ?? through, through) > 0)
        this.#dropLast();
    return {
      runs: entries,
      befores: [],
      recordCount: entries.length,
      byteLength: this.#byteLength,
      resumeOffset: after === undefined ? 0 : readOffset,
      highWatermark: readOffset,
      after,
    };
  }
}
