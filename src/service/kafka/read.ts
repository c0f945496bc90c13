import type { Abortable } from "../../base/abortable.ts";
import { ClientTimeIndex, type TimedOffset } from "../../topics/client-times.ts";
import { outOfRange } from "../../topics/errors.ts";
import type { Topic, TopicStatus } from "../../topics/topics.ts";
import { ANY_PART, WHOLE_TOPIC } from "../access/topic-use.ts";
import { CONSUME_RECORDS_MAX } from "../limits.ts";
import { longPoll } from "../log/long-poll.ts";
import { emptySlice, type RecordSlice, type SliceLimits } from "../log/slices.ts";
import {
  AT_LEADER_ONLY,
  type Operation,
  operation,
  type TopicRequest,
  withUse,
} from "../operation.ts";
import { traceDelivery } from "../tracing.ts";

interface FetchRequest extends TopicRequest, Pick<SliceLimits, "measure"> {
  readonly offset: number;
  /** 0 reads no records. Otherwise one record is returned whatever its size, if the caller's quota allows it. */
  readonly bytesMax: number;
}

export interface Fetched {
  readonly partition: Pick<Topic, "whenAppended">;
  /** The caller gives its runs back. Without records, it resumes at the end of the partition or at the same offset. */
  readonly slice: RecordSlice;
  readonly firstOffset: number;
}

/**
 * Reads one partition for a Kafka consumer, without waiting. Unlike `READ`, it never reports DELETIONS_MISSED: Kafka has
 * no such error, and its clients would skip records after any other.
 */
export const FETCH_PARTITION: Operation<FetchRequest, Fetched> = {
  ...withUse(AT_LEADER_ONLY, () => WHOLE_TOPIC),

  async serve(node, request, context) {
    const { bytesMax, measure, offset } = request;
    const topic = node.topicOf(request);
    let status = topic.status();
    if (!isInRange(offset, status)) status = await confirmedStatus(topic, context);
    if (!isInRange(offset, status)) throw outOfRange(request.topic, offset, status);
    let slice = emptySlice(offset, status.nextOffset);
    // Some clients send heartbeats only between Fetches, so one Fetch must not use up minutes of a quota.
    const { meter } = context;
    if (bytesMax > 0 && meter?.exceeds("records") !== true) {
      const recordsMax = meter?.portionOf("records", CONSUME_RECORDS_MAX) ?? CONSUME_RECORDS_MAX;
      const limits = { bytesMax, measure, recordsMax, givesBack: true };
      slice = await longPoll(topic, offset, { limits, context, waitMs: 0, isSearch: false });
      traceDelivery(context, slice);
    }
    return { partition: topic, slice, firstOffset: status.firstOffset };
  },

  meterResult(result, meter) {
    meter.use("records", result.slice.recordCount);
    return result;
  },
};

/** `{ timeMs }` selects the first record whose time, as its producer gave it, is not lower. */
export type OffsetQuery = "start" | "end" | "highest time" | "none" | { readonly timeMs: number };

interface OffsetRequest extends TopicRequest {
  readonly query: OffsetQuery;
}

/** An index is dropped with its replica. */
const timeIndexes = new WeakMap<Topic, ClientTimeIndex>();

/** Returns undefined if no record matches. */
export const FIND_KAFKA_OFFSET = operation(
  // The times of records belong to their contents.
  withUse(AT_LEADER_ONLY, ({ query }: OffsetRequest) =>
    query === "start" || query === "end" ? ANY_PART : WHOLE_TOPIC,
  ),
  async (node, request: OffsetRequest, context): Promise<Partial<TimedOffset> | undefined> => {
    const { query } = request;
    const topic = node.topicOf(request);
    const { firstOffset, nextOffset } = await confirmedStatus(topic, context);
    if (query === "none") return undefined;
    if (query === "start") return { offset: firstOffset };
    if (query === "end") return { offset: nextOffset };
    const index = timeIndexes.get(topic) ?? new ClientTimeIndex(topic);
    timeIndexes.set(topic, index);
    if (query === "highest time") return await index.highest(context);
    return await index.firstFrom(query.timeMs, context);
  },
);

/** A former leader's end may be too low, and a client that believed it would jump over records or back. */
async function confirmedStatus(topic: Topic, caller: Abortable): Promise<TopicStatus> {
  await topic.confirm({ caller });
  return topic.status();
}

function isInRange(offset: number, { firstOffset, nextOffset }: TopicStatus): boolean {
  return offset >= firstOffset && offset <= nextOffset;
}
