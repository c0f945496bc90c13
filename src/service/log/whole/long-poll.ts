import { parseCursor } from "../../../base/cursor.ts";
import { hasReason } from "../../../base/errors.ts";
import { STREAM_BYTES_MAX } from "../../limits.ts";
import type { WholeOperation, WholeTopic } from "../../whole-topic.ts";
import { recordsMaxOf, waitMsOf } from "../bounds.ts";
import { mayBeOfGrowth } from "../growth.ts";
import { checkHistory } from "../moved-keys.ts";
import { READ, type ReadRequest, type ReadResult } from "../read.ts";
import { openMerged } from "./open-merged.ts";
import { readWhole } from "./read.ts";

/** Reads the records of one response, from one partition or from all partitions of a topic. */
export const POLL_TOPIC: WholeOperation<ReadRequest, ReadResult> = {
  ...READ,
  serve(node, request, context, need) {
    const read = () => READ.serve(node, request, context, need);
    return checkHistory(node, request, context)?.then(read) ?? read();
  },
  serveWhole: pollWhole,
};

/** Reads one page of a partitioned topic. If there are no records yet, it waits for the first ones. */
export async function pollWhole(whole: WholeTopic, request: ReadRequest): Promise<ReadResult> {
  const { end, isNewestFirst } = request;
  const page = await readWhole(whole, request);
  const { isAtEnd, recordCount } = page.slice;
  const waitMs = waitMsOf(request, whole.context);
  if (recordCount > 0 || !isAtEnd || waitMs === 0 || isNewestFirst || end?.at === "cursor")
    return page;
  const from = { ...request, start: undefined, cursor: parseCursor(page.slice.cursor ?? "") };
  const slice = await waitForRecords(whole, from, waitMs);
  if (slice === undefined) return page;
  // A tail has no end, so its records may be past that of the request.
  return end === undefined ? { ...page, slice } : await readWhole(whole, from);
}

/** @returns undefined if the wait has to end without a result */
async function waitForRecords(whole: WholeTopic, request: ReadRequest, waitMs: number) {
  const limits = {
    recordsMax: recordsMaxOf(request),
    bytesMax: Math.min(request.bytesMax || STREAM_BYTES_MAX, STREAM_BYTES_MAX),
    measure: request.sizes.measure,
  };
  // The page has seen everything that the request's consistency requires.
  const from = { ...request, consistency: undefined, end: undefined };
  const tail = await openMerged(whole, from, { limits, firstMs: waitMs, silenceMs: waitMs });
  try {
    return await tail.next();
  } catch (thrown) {
    // The page stays valid, and the next call continues from its cursor.
    if (hasReason(thrown, "DRAINING") || mayBeOfGrowth(thrown)) return undefined;
    throw thrown;
  } finally {
    tail.close();
  }
}
