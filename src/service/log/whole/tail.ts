import { offsetNeedsPartition } from "../../../topics/records/partitioning.ts";
import { splitCheckOf } from "../../../topics/replica/split-gate.ts";
import type { RequestContext } from "../../context.ts";
import { STREAM_BYTES_MAX, STREAM_RECORDS_MAX, STREAM_RESERVE_BYTES } from "../../limits.ts";
import type { WholeOperation } from "../../whole-topic.ts";
import { lastCountOf } from "../bounds.ts";
import { withCursorAtGrowth } from "../growth.ts";
import { checkHistory } from "../moved-keys.ts";
import { openPaged } from "../paged-tail.ts";
import { READ } from "../read.ts";
import { paceOf, TAIL, type TailRequest, type TailResult } from "../tail.ts";
import { pollWhole } from "./long-poll.ts";
import { type MergeSettings, openForServer, openMerged } from "./open-merged.ts";

/** The memory of a position of a parsed cursor. */
const POSITION_BYTES = 64;

/** Streams the records of one partition or of all partitions of a topic, in either direction. */
export const TAIL_TOPIC: WholeOperation<TailRequest, TailResult> = {
  ...TAIL,

  async serve(node, request, context, need) {
    const { partitions } = request;
    retainCursors(request, context);
    if (partitions !== undefined) {
      const settings = settingsOf(request, context);
      const slices = await openForServer(node, { ...request, partitions }, context, need, settings);
      return { slices, topicId: request.cursor?.topicId ?? 0, cleanOffset: 0 };
    }
    const checking = checkHistory(node, request, context);
    if (checking !== undefined) await checking;
    if (request.end === undefined && lastCountOf(request) === undefined)
      return await TAIL.serve(node, request, context, need);
    const checkSplit = splitCheckOf(node.topicOf(request));
    return await openPaged(request, context, STREAM_BYTES_MAX, (page) =>
      READ.serve(node, page, context, need).finally(checkSplit),
    );
  },

  async serveWhole(whole, request) {
    const { context, topic } = whole;
    retainCursors(request, context);
    if (request.endOffset !== undefined) throw offsetNeedsPartition(topic);
    // Every page reads all partitions, so it is larger than the message of a tail.
    if (request.end !== undefined || request.isNewestFirst)
      return await openPaged(request, context, STREAM_RESERVE_BYTES, (page) =>
        pollWhole(whole, page),
      );
    const tail = await openMerged(whole, request, settingsOf(request, context));
    const next = () =>
      tail.next().catch((thrown: unknown) => {
        throw withCursorAtGrowth(thrown, request, tail.positions.cursor);
      });
    return { slices: { next, close: () => tail.close() }, topicId: topic.id, cleanOffset: 0 };
  },
};

/** A stream keeps the parsed cursors of its request. @throws RATE_LIMITED */
function retainCursors({ cursor, end }: TailRequest, context: RequestContext): void {
  const endCount = end?.at === "cursor" ? end.cursor.positions.length : 0;
  const refusal = context.retain(POSITION_BYTES * ((cursor?.positions.length ?? 0) + endCount));
  if (refusal !== undefined) throw refusal;
}

function settingsOf(request: TailRequest, context: RequestContext): MergeSettings {
  const { measure } = request.sizes;
  const limits = { recordsMax: STREAM_RECORDS_MAX, bytesMax: STREAM_BYTES_MAX, measure };
  return { ...paceOf(request, context), limits };
}
