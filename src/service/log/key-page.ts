import { spansOf } from "../../base/bytes.ts";
import { elementAt } from "../../base/errors.ts";
import { SEARCH_MS_MAX } from "../../topics/keys/keyed-records.ts";
import { findKey, type RecordKey } from "../../topics/records/key-hash.ts";
import type { KeyedRecords, ReadLimits, RecordRun } from "../../topics/records/reads.ts";
import { withoutValue } from "../../topics/records/record.ts";
import type { Partition } from "../../topics/topics.ts";
import type { RequestContext } from "../context.ts";
import { STREAM_RESERVE_BYTES } from "../limits.ts";
import type { MeasuredRun, RecordSlice, SliceLimits } from "./slices.ts";

/** The reservation of a page covers its records, the batch that it examines, and the keys that it has seen. */
export const PAGE_BYTES_MAX = STREAM_RESERVE_BYTES / 2;
const BATCH_BYTES_MAX = STREAM_RESERVE_BYTES / 4;
const SEEN_BYTES_MAX = STREAM_RESERVE_BYTES / 4;

/** The memory of a key in a set, beside its bytes. */
const SEEN_KEY_BYTES = 64;

const BATCH_RECORDS_MIN = 16;
const LOOK_UPS_AT_ONCE = 16;

export interface PageOptions extends Pick<SliceLimits, "measure"> {
  /** The offset as of which the keys are listed. */
  readonly readOffset: number;
  /** The page begins below this offset. */
  readonly before: number;
  readonly keysMax: number;
  readonly omitsValues: boolean;
  /** The result of a look-up for which the request has waited. */
  readonly known?: { readonly offset: number; readonly hasLater: boolean };
}

/** The newest record of its key that this page has read. */
interface Candidate {
  readonly key: Uint8Array;
  readonly record: Uint8Array;
  readonly offset: number;
  readonly appendTimeUs: number;
}

/**
 * Reads one page of a list of keys. It examines the records under the prefix from the newest to the oldest. The first one of
 * each key is listed, unless it is a tombstone, or an earlier page has covered a later record of that key.
 */
export class KeyPage {
  readonly #topic: Partition;
  readonly #records: KeyedRecords;
  readonly #context: RequestContext;
  readonly #options: PageOptions;
  readonly #dueMs: number;
  readonly #seen = new Set<string>();
  readonly #listed: MeasuredRun[] = [];
  /** The candidate at which the page has ended, if its look-up had no result. */
  #undecided: Pick<Candidate, "key" | "offset"> | undefined;
  #seenBytes = 0;
  #listedBytes = 0;
  #examinedCount = 0;
  /** The largest record so far, which decides how many are looked up at once. */
  #largestBytes = BATCH_BYTES_MAX / 2;

  constructor(
    topic: Partition,
    records: KeyedRecords,
    context: RequestContext,
    options: PageOptions,
  ) {
    this.#topic = topic;
    this.#records = records;
    this.#context = context;
    this.#options = options;
    this.#dueMs = context.server.clock.monotonicMs() + SEARCH_MS_MAX;
  }

  /** The `resumeOffset` of the result is the `before` of the next page, or 0 if there is none. */
  async read(): Promise<RecordSlice> {
    const slice = await this.#readBatches();
    const [undecided, options] = [this.#undecided, this.#options];
    if (undecided === undefined || slice.recordCount > 0 || options.known) return slice;
    // The page has no records now, so it can wait for the key index without its reservation.
    this.#seen.clear();
    const hasLater = await this.#hasLaterRecord(undecided, this.#context);
    if (hasLater === undefined) return slice;
    const known = { offset: undecided.offset, hasLater };
    const rest = { ...options, before: slice.resumeOffset, known };
    return await new KeyPage(this.#topic, this.#records, this.#context, rest).read();
  }

  async #readBatches(): Promise<RecordSlice> {
    const { clock } = this.#context.server;
    // The search for records leaves time for the look-ups, without which the page could not advance.
    const dueMs = this.#dueMs - SEARCH_MS_MAX / 2;
    let { before } = this.#options;
    for (
      let isFirst = true;
      before > 0 && (isFirst || clock.monotonicMs() < dueMs);
      isFirst = false
    ) {
      if (this.#context.reason !== undefined) throw this.#context.reason;
      // Records that are not listed make the next batch larger.
      const wanted = this.#options.keysMax + this.#examinedCount - 2 * this.#listed.length;
      const { erasedKeysOffset } = this.#topic;
      const run = await this.#records.readBack(before, {
        recordsMax: Math.max(BATCH_RECORDS_MIN, wanted),
        bytesMax: BATCH_BYTES_MAX,
        waiter: isFirst ? this.#context : "none",
        dueMs,
      });
      const stoppedAt = await this.#examine(run, erasedKeysOffset);
      const isStuck = run.resumeOffset === before;
      before = stoppedAt ?? run.resumeOffset;
      if (stoppedAt !== undefined || isStuck || this.#seenBytes >= SEEN_BYTES_MAX) break;
    }
    const [runs, byteLength] = [this.#listed, this.#listedBytes];
    const highWatermark = this.#options.readOffset;
    return { runs, recordCount: runs.length, byteLength, resumeOffset: before, highWatermark };
  }

  /**
   * @param erasedKeysOffset that of the topic before the run was read
   * @returns the `before` of the next page, if this one ends within the run
   */
  async #examine(run: RecordRun, erasedKeysOffset: number): Promise<number | undefined> {
    const candidates = this.#candidatesIn(run);
    this.#examinedCount += run.count;
    for (let at = 0; at < candidates.length; ) {
      const count = Math.min(LOOK_UPS_AT_ONCE, Math.ceil(BATCH_BYTES_MAX / this.#largestBytes));
      const some = candidates.slice(at, at + count);
      const verdicts = await Promise.all(some.map((one) => this.#hasLaterRecord(one, "none")));
      // An erasure may have removed the later record of a candidate, and with it the candidate.
      const isOutdated = erasedKeysOffset !== this.#topic.erasedKeysOffset;
      for (const [number, candidate] of some.entries()) {
        const hasLater = isOutdated ? undefined : verdicts[number];
        // The key is copied, because it would keep the whole run in memory.
        if (verdicts[number] === undefined)
          this.#undecided = { key: Uint8Array.from(candidate.key), offset: candidate.offset };
        if (hasLater === undefined || !(hasLater || this.#tryList(candidate)))
          return candidate.offset + 1;
      }
      at += some.length;
    }
    return undefined;
  }

  #candidatesIn({ bytes, starts, ends, offsets, appendTimesUs, count }: RecordRun): Candidate[] {
    const candidates: Candidate[] = [];
    const found: RecordKey = { start: 0, end: 0, isDeletion: false };
    const text = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
    if (this.#examinedCount === 0 && count > 0) this.#largestBytes = 1;
    for (let at = 0; at < count; at += 1) {
      const [start, end] = [elementAt(starts, at), elementAt(ends, at)];
      this.#largestBytes = Math.max(this.#largestBytes, end - start);
      if (!findKey(bytes, start, end, found)) continue;
      const name = text.toString("latin1", found.start, found.end);
      if (this.#seen.has(name)) continue;
      this.#seen.add(name);
      this.#seenBytes += name.length + SEEN_KEY_BYTES;
      if (found.isDeletion) continue;
      candidates.push({
        key: bytes.subarray(found.start, found.end),
        record: bytes.subarray(start, end),
        offset: elementAt(offsets, at),
        appendTimeUs: elementAt(appendTimesUs, at),
      });
    }
    return candidates;
  }

  /** Whether the earlier pages have covered a record of this key. @returns undefined if the key index cannot tell in time */
  async #hasLaterRecord(
    { key, offset }: Pick<Candidate, "key" | "offset">,
    waiter: ReadLimits["waiter"],
  ): Promise<boolean | undefined> {
    const { readOffset, before: endOffset, known } = this.#options;
    if (offset === known?.offset) return known.hasLater;
    if (endOffset === readOffset) return false;
    const limits = { recordsMax: 1, bytesMax: 1, endOffset, dueMs: this.#dueMs, waiter };
    const run = await this.#topic.ofKey(key).readBack(readOffset, limits);
    this.#largestBytes = Math.max(this.#largestBytes, run.bytes.length);
    return run.count > 0 || (run.resumeOffset === 0 ? false : undefined);
  }

  /** @returns false if the page is full */
  #tryList({ record, offset, appendTimeUs }: Candidate): boolean {
    const { keysMax, omitsValues, measure: measureRun } = this.#options;
    if (this.#listed.length === keysMax) return false;
    const run = {
      ...spansOf([omitsValues ? withoutValue(record) : record]),
      offsets: Float64Array.of(offset),
      appendTimesUs: Float64Array.of(appendTimeUs),
      resumeOffset: offset + 1,
    };
    const measure = measureRun(run, Number.POSITIVE_INFINITY);
    const bytes = this.#listedBytes + measure.byteLength;
    if (bytes > PAGE_BYTES_MAX && this.#listed.length > 0) return false;
    this.#listed.push({ run, measure });
    this.#listedBytes = bytes;
    return true;
  }
}
