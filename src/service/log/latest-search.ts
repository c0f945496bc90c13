import { EMPTY_BYTES } from "../../base/bytes.ts";
import type { KeyedRecords, RecordRun } from "../../topics/records/reads.ts";
import { findStreamRecords, namesStates } from "../../topics/records/stream-records.ts";
import type { Partition } from "../../topics/topics.ts";
import type { RequestContext } from "../context.ts";
import { STREAM_RESERVE_BYTES } from "../limits.ts";
import { readNewestFirst, toNewestFirst } from "./newest-first.ts";
import { emptySlice, type RecordSlice, type SliceLimits } from "./slices.ts";

/** The first keys show how large the records are, and so how many of the others fit into the reservation. */
const FIRST_KEYS_AT_ONCE = 2;
const KEYS_AT_ONCE = 16;

/**
 * Reads the last records of several keys, within one reservation of memory.
 *
 * If a key needs records that are not indexed yet, the search drops what it has read, so that it can wait without the
 * reservation. It then finds the offsets of the keys one after another, and reads their records at the end.
 */
export class LatestSearch {
  readonly #topic: Partition;
  readonly #before: number;
  readonly #limits: SliceLimits;
  readonly #context: RequestContext;
  readonly #showsStreamRecords: boolean;

  /** @param limits for one record. Their `bytesMax` also applies to all records together */
  constructor(
    topic: Partition,
    before: number,
    limits: SliceLimits,
    context: RequestContext,
    showsStreamRecords = context.usesStreamRecords,
  ) {
    this.#topic = topic;
    this.#before = before;
    this.#limits = { ...limits, waiter: "none" };
    this.#context = context;
    this.#showsStreamRecords = showsStreamRecords;
  }

  /** @returns one slice for each of the first keys that fit. It is empty if the key has no record */
  async read(keys: readonly Uint8Array[]): Promise<RecordSlice[]> {
    const slices = await this.#readIndexed(keys);
    if (slices !== undefined) return slices;
    const offsets = await this.#findOffsets(keys);
    return await this.#gather<number | undefined, never>(offsets, (offset) => this.#readAt(offset));
  }

  /** @returns undefined if the search for a key is not complete */
  async #readIndexed(keys: readonly Uint8Array[]): Promise<RecordSlice[] | undefined> {
    const [topic, limits] = [this.#topic, this.#limits];
    const bytesMax = Math.min(limits.bytesMax, STREAM_RESERVE_BYTES);
    const runs = await topic.readLast(keys, this.#before, bytesMax);
    return await this.#gather(keys, (key, at) => {
      const run = runs[at];
      if (run === undefined || this.#isHidden(key, run)) return this.#readAlone(key);
      return toNewestFirst(topic, run, limits);
    });
  }

  /** Whether the last record of a key is a closing mark that the caller does not get. */
  #isHidden(key: Uint8Array, run: RecordRun): boolean {
    return !this.#showsStreamRecords && findStreamRecords(run) !== undefined && !namesStates(key);
  }

  #recordsOf(key: Uint8Array): KeyedRecords {
    return this.#topic.ofKey(key, this.#showsStreamRecords);
  }

  /** @returns undefined if `read` does */
  async #gather<Item, Incomplete extends undefined>(
    items: readonly Item[],
    read: (item: Item, at: number) => RecordSlice | Promise<RecordSlice | Incomplete>,
  ): Promise<RecordSlice[] | Incomplete> {
    const { bytesMax } = this.#limits;
    const slices: RecordSlice[] = [];
    let [byteLength, largestBytes, step] = [0, 1, FIRST_KEYS_AT_ONCE];
    while (slices.length < items.length && byteLength < bytesMax) {
      this.#throwIfAborted();
      const reads: ReturnType<typeof read>[] = [];
      let isWaiting = false;
      const end = Math.min(items.length, slices.length + step);
      for (let at = slices.length; at < end; at += 1) {
        const one = read(items[at] as Item, at);
        isWaiting ||= one instanceof Promise;
        reads.push(one);
      }
      for (const slice of isWaiting ? await Promise.all(reads) : (reads as RecordSlice[])) {
        if (slice === undefined) return slice;
        byteLength += slice.byteLength;
        largestBytes = Math.max(largestBytes, slice.byteLength);
        if (byteLength > bytesMax && slices.length > 0) break;
        slices.push(slice);
      }
      step = Math.min(KEYS_AT_ONCE, Math.ceil(STREAM_RESERVE_BYTES / largestBytes));
    }
    return slices;
  }

  /** @returns undefined if the search for the key is not complete */
  async #readAlone(key: Uint8Array): Promise<RecordSlice | undefined> {
    const slice = await readNewestFirst(this.#recordsOf(key), this.#before, this.#limits);
    return slice.recordCount > 0 || slice.resumeOffset === 0 ? slice : undefined;
  }

  /** The offsets of at least the keys that fit into the response. That of a key without a record is undefined. */
  async #findOffsets(keys: readonly Uint8Array[]): Promise<(number | undefined)[]> {
    const offsets: (number | undefined)[] = [];
    let bytesLeft = this.#limits.bytesMax;
    for (const key of keys) {
      const found = await this.#find(key);
      offsets.push(found?.offset);
      bytesLeft -= found?.byteLength ?? 0;
      if (bytesLeft <= 0) break;
    }
    return offsets;
  }

  async #find(key: Uint8Array) {
    const records = this.#recordsOf(key);
    const limits = { ...this.#limits, waiter: this.#context };
    for (let before = this.#before; before > 0;) {
      this.#throwIfAborted();
      const run = await records.readBack(before, limits);
      if (run.count > 0)
        return {
          offset: run.offsets[0],
          byteLength: limits.measure(run, limits.bytesMax).byteLength,
        };
      before = run.resumeOffset;
    }
    return undefined;
  }

  /** A record that has been removed meanwhile leaves no older one of its key. Without a key, a read needs no index. */
  async #readAt(offset: number | undefined): Promise<RecordSlice> {
    if (offset === undefined) return emptySlice(0, this.#before);
    const limits = { ...this.#limits, endOffset: offset };
    return await readNewestFirst(this.#topic.ofKey(EMPTY_BYTES, true), offset + 1, limits);
  }

  #throwIfAborted(): void {
    const { reason } = this.#context;
    if (reason !== undefined) throw reason;
  }
}
