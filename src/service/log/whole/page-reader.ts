import { type PartitionPosition, parseCursor } from "../../../base/cursor.ts";
import { assert } from "../../../base/errors.ts";
import { forEachOf } from "../../../base/for-each.ts";
import { KIB } from "../../../base/units.ts";
import { STREAM_RESERVE_BYTES, toCount } from "../../limits.ts";
import type { WholeTopic } from "../../whole-topic.ts";
import { recordsMaxOf } from "../bounds.ts";
import { endIn, type PartitionStart } from "../places.ts";
import { READ, type ReadRequest, type ReadResult } from "../read.ts";
import { measureStored, type RecordSlice, type SliceLimits } from "../slices.ts";
import { KnownHeads } from "./known-heads.ts";
import { CANDIDATES_FACTOR, type Feed, MergedPage } from "./merged-page.ts";

/** Each of these reads may return a large record. */
const READS_AT_ONCE = 16;

/** Once every partition has responded, a page ends after this time, even if it is short or empty. */
const FILL_MS_MAX = 1_000;

/** A page is larger than the usual reservation only if it has to read many partitions. */
const PAGE_BYTES_PER_PARTITION = 64 * KIB;

/** The memory of a partition's objects, and of a record's besides its bytes. */
const FEED_BYTES = KIB;
const RECORD_BYTES = KIB;
/** The objects of a page's records may take this multiple of its largest size. */
const OBJECTS_FACTOR = 2;

/** The records of one response, and the positions around them. */
export interface WholePage {
  /** It has `isAtEnd`, but no cursors. */
  readonly slice: RecordSlice;
  /** By partition: where the page ends, and where a newest-first page began. */
  readonly ends: readonly PartitionPosition[];
  readonly beginnings: readonly PartitionPosition[];
  /** By partition. See `ConsumeResponse.split_offset`. */
  readonly splitOffsets: readonly number[];
}

interface PartFeed extends Feed {
  /** Undefined after the first response. */
  start: PartitionStart | undefined;
  beginning: PartitionPosition;
  cleanOffset: number;
  highWatermark: number;
  splitOffset: number;
  /** What has been read for this page. */
  recordCount: number;
  byteLength: number;
}

/**
 * Reads one page of a partitioned topic. It never waits for new records.
 * @param request a cursor in its `end` covers the topic
 * @param starts by partition
 */
export async function readWholePage(
  whole: WholeTopic,
  request: ReadRequest,
  starts: readonly PartitionStart[],
): Promise<WholePage> {
  const { context } = whole;
  const wanted = Math.max(STREAM_RESERVE_BYTES, starts.length * PAGE_BYTES_PER_PARTITION);
  const max = context.responseBytesMax(Math.min(request.sizes.answerBytesMax, wanted));
  const limits = {
    recordsMax: Math.min(recordsMaxOf(request), Math.floor((OBJECTS_FACTOR * max) / RECORD_BYTES)),
    bytesMax: toCount(request.bytesMax, { fallback: max, max }),
    measure: request.sizes.measure,
  };
  // The parts wait for the budget of responses, so the page must not hold any of that.
  const pageBytes = limits.bytesMax + limits.recordsMax * RECORD_BYTES;
  try {
    await context.items.reserve(starts.length * FEED_BYTES + CANDIDATES_FACTOR * pageBytes);
    await context.items.takeTurn();
    return await new PageReader(whole, request, limits, starts).read();
  } finally {
    context.items.release();
  }
}

/**
 * Reads a few records of each partition whose next one is unknown, and then more of those partitions that come first. A
 * partition's reads grow with what it has returned, so a page reads a small multiple of its size however its records are spread.
 */
class PageReader {
  readonly #whole: WholeTopic;
  readonly #request: ReadRequest;
  readonly #limits: SliceLimits;
  readonly #page: MergedPage;
  readonly #heads: KnownHeads;
  readonly #feeds: readonly PartFeed[];

  constructor(
    whole: WholeTopic,
    request: ReadRequest,
    limits: SliceLimits,
    starts: readonly PartitionStart[],
  ) {
    this.#whole = whole;
    this.#request = request;
    this.#limits = limits;
    this.#page = new MergedPage(limits, request.isNewestFirst);
    this.#heads = new KnownHeads(whole, request);
    this.#feeds = starts.map((start, partition) => this.#feedOf(start, partition));
  }

  async read(): Promise<WholePage> {
    const [feeds, page] = [this.#feeds, this.#page];
    const { clock } = this.#whole.context.server;
    const unknown = feeds.filter(({ next }) => next.time === Number.NEGATIVE_INFINITY);
    await this.#load(unknown.sort((one, other) => scattered(one) - scattered(other)));
    const dueMs = clock.monotonicMs() + FILL_MS_MAX;
    let needed = page.needed(feeds);
    for (let width = 1; needed.length > 0 && clock.monotonicMs() < dueMs;) {
      const [first] = needed;
      await this.#load(needed.slice(0, width));
      needed = page.needed(feeds);
      // While one partition stays the first, it may fill the page alone.
      width = needed[0] === first ? 1 : Math.min(2 * width, READS_AT_ONCE);
    }
    const records = page.finish(needed[0]);
    let [resumeOffset, highWatermark] = [0, 0];
    for (const feed of feeds) {
      const { headUs: timeUs, partition, position, splitOffset } = feed;
      if (timeUs !== undefined)
        this.#heads.set(partition, position, {
          timeUs,
          highWatermark: feed.highWatermark,
          splitOffset,
        });
      resumeOffset += position;
      highWatermark += feed.highWatermark;
    }
    const isAtEnd = feeds.every((feed) => feed.isAtEnd);
    return {
      slice: { ...records, resumeOffset, highWatermark, isAtEnd },
      ends: feeds.map(({ position, cleanOffset }) => ({ offset: position, cleanOffset })),
      beginnings: feeds.map(({ beginning }) => beginning),
      splitOffsets: feeds.map(({ splitOffset }) => splitOffset),
    };
  }

  #feedOf(start: PartitionStart, partition: number): PartFeed {
    const { cleanOffset } = start;
    const offset = start.start?.at === "offset" ? Number(start.start.offset) : undefined;
    const head = offset === undefined ? undefined : this.#heads.get(partition, offset);
    return {
      partition,
      bound: endIn(this.#request.end, partition),
      position: offset ?? 0,
      next: this.#page.rankOf(partition, head?.timeUs),
      headUs: undefined,
      isAtEnd: false,
      start: offset === undefined ? start : undefined,
      beginning: { offset: offset ?? 0, cleanOffset },
      cleanOffset,
      highWatermark: head?.highWatermark ?? 0,
      splitOffset: head?.splitOffset ?? 0,
      recordCount: 0,
      byteLength: 0,
    };
  }

  async #load(feeds: readonly PartFeed[]): Promise<void> {
    await forEachOf(feeds, READS_AT_ONCE, async (feed) => {
      const isFromEnd = this.#request.isNewestFirst && isAtTop(feed);
      const endUs = isFromEnd ? this.#page.endTimeOf(feed) : undefined;
      const { cleanOffset, slice, splitOffset = 0 } = await this.#readPart(feed, endUs);
      // Meanwhile, the page has dropped earlier records of this partition.
      if (feed.headUs !== undefined) return;
      if (feed.start !== undefined) {
        feed.beginning = this.#beginningOf(slice);
        feed.position = feed.beginning.offset;
        feed.start = undefined;
      }
      feed.cleanOffset = cleanOffset;
      feed.highWatermark = slice.highWatermark;
      feed.splitOffset = splitOffset;
      feed.recordCount += slice.recordCount;
      feed.byteLength += slice.byteLength;
      this.#page.add(feed, slice, endUs);
    });
  }

  #readPart(feed: PartFeed, endUs: number | undefined): Promise<ReadResult> {
    const whole = this.#whole;
    if (whole.context.reason !== undefined) throw whole.context.reason;
    const { cleanOffset, partition, position: offset } = feed;
    const { bytesMax, recordsMax } = this.#limits;
    // One record more than its share shows when the partition's next turn is.
    const sizeOf = (max: number, read: number) =>
      Math.min(max + 1, Math.max(Math.ceil(max / this.#feeds.length) + 1, 2 * read));
    // With an end, a server that would return no start cursor refuses the request.
    const part: ReadRequest = {
      ...this.#request,
      ...(feed.start ?? { start: { at: "offset", offset }, cleanOffset, cursor: undefined }),
      end: this.#request.isNewestFirst ? { at: "time", timeUs: endUs ?? 0 } : undefined,
      recordsMax: sizeOf(recordsMax, feed.recordCount),
      bytesMax: sizeOf(bytesMax, feed.byteLength),
      waitMs: 0,
      sizes: { measure: measureStored, answerBytesMax: bytesMax },
    };
    return whole.run(READ, partition, part, (attempt, own) => whole.remote.read(attempt, own));
  }

  /** Where the first slice of a partition began. */
  #beginningOf({ resumeOffset, runs, startCursor = "" }: RecordSlice): PartitionPosition {
    if (!this.#request.isNewestFirst)
      return { offset: runs[0]?.run.offsets[0] ?? resumeOffset, cleanOffset: 0 };
    const position = parseCursor(startCursor)?.positions[0];
    assert(position !== undefined, "A newest-first response has no start cursor");
    return position;
  }
}

function isAtTop({ start }: PartFeed): boolean {
  return start !== undefined && start.start?.at !== "time";
}

/** Orders partitions unlike a producer that takes them in turn, so that those which are read first tell where the page ends. */
function scattered({ partition }: Feed): number {
  return (partition * Math.SQRT2) % 1;
}
