import { parseCursor } from "../../base/cursor.ts";
import { waitFor } from "../../base/wait.ts";
import type { RequestContext } from "../context.ts";
import { STREAM_RECORDS_MAX } from "../limits.ts";
import { lastCountOf } from "./bounds.ts";
import { withCursorAtGrowth } from "./growth.ts";
import type { ReadRequest, ReadResult } from "./read.ts";
import type { RecordSlice } from "./slices.ts";
import type { TailRequest, TailResult } from "./tail.ts";

/** The pause before a replica is asked again that has not waited, because its clock has passed the end time. */
const SKEW_MS = 100;

/**
 * Serves a stream that has an end as a series of reads, each from the cursor of the one before.
 * @param bytesMax of one slice
 * @throws the error of the first read
 */
export async function openPaged(
  request: TailRequest,
  context: RequestContext,
  bytesMax: number,
  read: (request: ReadRequest) => Promise<ReadResult>,
): Promise<TailResult> {
  const { end, heartbeatMs, isNewestFirst } = request;
  const { clock, draining } = context.server;
  const endUs = end?.at === "time" && !isNewestFirst ? end.timeUs : 0;
  // A replica that is behind the end cursor would close the stream too early.
  const mayBeBehind = end?.at === "cursor" && request.consistency === "replica";
  let wanted = { ...request, ...(mayBeBehind && { consistency: undefined }), bytesMax };
  let leftCount = lastCountOf(request) ?? Number.POSITIVE_INFINITY;
  let isOver = false;
  let hasCaughtUp = false;
  /** Undefined until the first read. */
  let lastCursor: string | undefined;

  const readPage = async () => {
    // Until the end time has passed, records may still be appended before it.
    const isFinal = clock.wallUs() >= endUs;
    const recordsMax = Math.min(leftCount, STREAM_RECORDS_MAX);
    const waitMs = hasCaughtUp && !isFinal ? heartbeatMs : 0;
    const dueMs = clock.monotonicMs() + SKEW_MS;
    const result = await read({ ...wanted, recordsMax, waitMs });
    const { byteLength, cursor = "", isAtEnd = false, recordCount } = result.slice;
    if (waitMs > 0 && recordCount === 0)
      await waitFor(clock, Math.max(0, dueMs - clock.monotonicMs()), context);
    context.share?.hold(byteLength);
    const places = { cursor: parseCursor(cursor), start: undefined, topicId: 0, cleanOffset: 0 };
    wanted = { ...wanted, ...places, includesOpen: false };
    leftCount -= recordCount;
    hasCaughtUp = isAtEnd;
    const startCursor = lastCursor || request.isContinued ? undefined : result.slice.startCursor;
    lastCursor = cursor;
    isOver = (isAtEnd && isFinal) || leftCount === 0;
    return { ...result, slice: { ...result.slice, isAtEnd: isAtEnd || isOver, startCursor } };
  };

  const { slice, ...position } = await readPage();
  let first: RecordSlice | undefined = slice;
  const next = async () => {
    const ready = first;
    first = undefined;
    if (ready !== undefined) return ready;
    context.share?.giveBack();
    if (isOver) return undefined;
    if (context.reason !== undefined) throw context.reason;
    draining.throwIfAborted();
    try {
      return (await readPage()).slice;
    } catch (thrown) {
      throw withCursorAtGrowth(thrown, request, lastCursor ?? "");
    }
  };
  return { ...position, slices: { next, close: () => context.share?.giveBack() } };
}
