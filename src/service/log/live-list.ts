/*
 * Retention and trims remove keys without a tombstone, so a read that keeps a list current must fail when they do (ADR 105).
 *
 * The removed records cannot be examined afterwards. The reader therefore carries a lower bound of the offsets of its keys' latest
 * records, and fails when the topic's first offset passes it. The bound travels in `clean_offset`, which a reader that started
 * at a list needs for nothing else:
 *
 *     2^52 + 2^48 * splits + 2 * bound + (1 if a search might raise the bound)
 *
 * A split also takes keys from a partition without a tombstone, so the value says how often the topic had been split (ADR 109).
 */

import { fallBackTo } from "../../base/bugs.ts";
import { elementAt, ProglogError } from "../../base/errors.ts";
import { hasSplit } from "../../base/generations.ts";
import type { Partition } from "../../topics/topics.ts";
import type { Selection } from "./selection.ts";
import type { RecordSlice } from "./slices.ts";

const [LIST_BASE, SPLIT_UNIT] = [2 ** 52, 2 ** 48];

/**
 * A search costs up to one step for each offset above the bound. If there are more offsets than this, a busy reader searches only
 * {@link SEARCHES_PER_SPAN} times while as many are appended.
 */
const SHORT_SPAN = 1_000;
const SEARCHES_PER_SPAN = 16;

export function isOfList(cleanOffset: number): boolean {
  return cleanOffset >= LIST_BASE;
}

/** @param page the first page of a list, if it is the only one @param firstOffset of the topic, before the first page was read */
export function cleanOffsetOfList(
  topic: Partition,
  page: RecordSlice | undefined,
  firstOffset: number,
): number {
  if (page === undefined) return encode(baseOf(topic), firstOffset, false);
  const offsets = page.runs.map(({ run }) => elementAt(run.offsets, 0));
  return encode(baseOf(topic), Math.min(page.highWatermark, ...offsets), true);
}

/** The least value of a list that is made now. */
function baseOf({ partition }: Partition): number {
  const { generations = [] } = partition?.topic ?? {};
  return LIST_BASE + (hasSplit(generations) ? SPLIT_UNIT * (generations.length - 1) : 0);
}

/** @param keptFrom no listed record is below this offset @param isExact a search would not find a higher one */
function encode(base: number, keptFrom: number, isExact: boolean): number {
  return base + 2 * keptFrom + Number(!isExact);
}

/** Follows a read that continues a list. */
export class LiveList {
  readonly #topic: Partition;
  readonly #prefix: Uint8Array;
  readonly #base: number;
  /** The reader has got the records below this offset. */
  #offset: number;
  #keptFrom: number;
  #isExact: boolean;

  /** Returns undefined for any other read. @param offset where the read begins @throws DELETIONS_MISSED */
  static of(topic: Partition, selection: Selection, offset: number): LiveList | undefined {
    const { cleanOffset, isNewestFirst, isPrefix, key } = selection;
    if (!isOfList(cleanOffset) || isNewestFirst || (key.length > 0 && !isPrefix)) return undefined;
    const list = new LiveList(topic, selection, offset);
    // A reader that knows the topic's present ID follows the keys into the other partitions.
    const isOfTopic =
      selection.routedIn !== undefined || selection.topicId === topic.partition?.topic.id;
    if (cleanOffset < list.#base && !isOfTopic)
      throw list.#missed("it has been split, and listed keys may now be in other partitions");
    list.check();
    return list;
  }

  private constructor(topic: Partition, { cleanOffset, key }: Selection, offset: number) {
    this.#topic = topic;
    this.#prefix = key;
    this.#base = baseOf(topic);
    this.#offset = offset;
    this.#keptFrom = Math.floor((cleanOffset % SPLIT_UNIT) / 2);
    this.#isExact = cleanOffset % 2 === 0;
  }

  /** @throws DELETIONS_MISSED */
  check(): void {
    // The read itself fails if a record is removed that it has yet to return.
    if (this.#keptFrom >= this.#offset) return;
    const { firstOffset } = this.#topic.status();
    if (firstOffset <= this.#keptFrom) return;
    throw this.#missed(
      `the records below offset ${firstOffset} have been removed, and listed keys may be gone with them`,
    );
  }

  #missed(why: string): ProglogError {
    const { firstOffset, nextOffset } = this.#topic.status();
    return new ProglogError(
      "DELETIONS_MISSED",
      `Cannot keep the list of topic "${this.#topic.info.name}" current: ${why}; list the keys again`,
      { metadata: { offset: this.#offset, firstOffset, nextOffset } },
    );
  }

  /** Moves past the reader's next slice, and returns it with its `cleanOffset`. @throws DELETIONS_MISSED */
  async pass(slice: RecordSlice): Promise<RecordSlice> {
    const [from, { recordCount, resumeOffset, runs }] = [this.#offset, slice];
    if (this.#keptFrom >= from)
      this.#keptFrom = Math.max(this.#keptFrom, runs[0]?.run.offsets[0] ?? resumeOffset);
    this.#offset = resumeOffset;
    this.#isExact &&= recordCount === 0;
    const mayRaise = !this.#isExact && this.#keptFrom < resumeOffset;
    if (mayRaise && (recordCount === 0 || this.#isSearchDue(from))) await this.#raiseBound();
    this.check();
    return { ...slice, cleanOffset: encode(this.#base, this.#keptFrom, this.#isExact) };
  }

  /** Whether the reader should wait for a search before it gets the records from `from` on. */
  #isSearchDue(from: number): boolean {
    const { retentionAgeMs, retentionBytes } = this.#topic.info.effectiveSettings;
    if (retentionAgeMs === 0 && retentionBytes === 0) return false;
    const span = this.#offset - this.#keptFrom;
    const step = 2 ** Math.floor(Math.log2(span / SEARCHES_PER_SPAN));
    return span <= SHORT_SPAN || this.#offset % step < this.#offset - from;
  }

  /** Finds the oldest record that is the latest of its key. The bound stays valid if that fails or takes too long. */
  async #raiseBound(): Promise<void> {
    const latestBefore = this.#topic.status().nextOffset;
    const run = await this.#topic
      .select({ key: this.#prefix, isPrefix: true, latestBefore, showsStreamRecords: true })
      .readRun(this.#keptFrom, { recordsMax: 1, bytesMax: 1, endOffset: latestBefore })
      .catch(fallBackTo(undefined));
    // A trim during the search may have hidden that record.
    this.check();
    if (run === undefined) return;
    const oldest = run.count > 0 ? run.offsets[0] : undefined;
    this.#keptFrom = oldest ?? run.resumeOffset;
    this.#isExact = oldest !== undefined || run.resumeOffset >= latestBefore;
  }
}
