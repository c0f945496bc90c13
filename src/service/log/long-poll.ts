import { fallBackTo } from "../../base/bugs.ts";
import { hasReason } from "../../base/errors.ts";
import type { RecordSource } from "../../topics/records/reads.ts";
import { type CursorOptions, ReadCursor } from "./cursor.ts";
import { emptySlice, joinSlices, type RecordSlice, type SliceLimits, sliceOf } from "./slices.ts";

interface LongPollOptions
  extends Pick<CursorOptions, "limits" | "context" | "share" | "replica" | "list"> {
  /** How long to wait for a first record when there is none. */
  readonly waitMs: number;
  /** The topic is searched for a key, which may take several calls. */
  readonly isSearch: boolean;
  /** The response is not filled by further reads, each of which could scan for a second. */
  readonly readsOnce?: boolean;
}

/** Reads once. If there are no records yet, waits for the first ones. */
export async function longPoll(
  topic: RecordSource,
  offset: number,
  options: LongPollOptions,
): Promise<RecordSlice> {
  const { waitMs, isSearch, readsOnce } = options;
  const tail = new ReadCursor(topic, {
    ...options,
    offset,
    firstMs: waitMs,
    silenceMs: waitMs,
    sharesTail: false,
  });
  try {
    let found = await tail.next();
    // An answer without records means the end of the topic, and not a place where compaction has removed many.
    while (found?.recordCount === 0 && !isSearch && tail.offset < topic.status().nextOffset) {
      found = await tail.next();
    }
    if (found === undefined) return emptySlice(tail.offset, topic.status().nextOffset);
    return readsOnce ? found : await readMore(topic, found, tail.reservedLimits);
  } catch (thrown) {
    if (!hasReason(thrown, "DRAINING")) throw thrown;
    // No records came before the server stopped: the response is empty.
    return emptySlice(tail.offset, topic.status().nextOffset);
  } finally {
    tail.close();
  }
}

/** A run ends at the end of a file. Reads on while a good part of the limits is left. */
async function readMore(
  topic: RecordSource,
  found: RecordSlice,
  limits: SliceLimits,
): Promise<RecordSlice> {
  let slice = found;
  for (;;) {
    const { resumeOffset, highWatermark, recordCount, byteLength } = slice;
    const bytesMax = limits.bytesMax - byteLength;
    const recordsMax = limits.recordsMax - recordCount;
    const endOffset = Math.min(highWatermark, limits.endOffset ?? highWatermark);
    const isFull = recordsMax <= 0 || bytesMax < limits.bytesMax / 4 || recordCount === 0;
    if (isFull || resumeOffset >= endOffset) return slice;
    const rest = { ...limits, bytesMax, recordsMax, waiter: "none" } as const;
    const run = await topic.readRun(resumeOffset, rest).catch(fallBackTo(undefined));
    // The records before the damage are returned. The next read begins at the damaged one and reports it.
    if (run === undefined || run.resumeOffset === resumeOffset) return slice;
    const more = sliceOf(run, rest, highWatermark);
    if (more.byteLength > bytesMax) return slice;
    topic.usage.read(more.recordCount, more.byteLength);
    slice = joinSlices(slice, more);
  }
}
