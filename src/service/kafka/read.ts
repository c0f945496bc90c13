import type { Abortable } from "../../base/abortable.ts";
import { elementAt, hasReason } from "../../base/errors.ts";
import { KIB } from "../../base/units.ts";
import { appendTimeMsOf } from "../../storage/batches/to-kafka.ts";
import { showsAppendTime } from "../../topics/definitions/kafka-configs.ts";
import { ClientTimeIndex, type TimedOffset } from "../../topics/reading/client-times.ts";
import type { PartitionStatus, PartitionView, StartPlace } from "../../topics/records/reads.ts";
import { ANY_PART, WHOLE_TOPIC } from "../access/topic-use.ts";
import { preferCommitted } from "../log/stable-offset.ts";
import { AT_LEADER_ONLY, operation, type TopicRequest, withUse } from "../operation.ts";

/** `{ timeMs }` selects the first record whose time, as consumers see it, is not lower. */
export type OffsetQuery = "start" | "end" | "highest time" | "none" | { readonly timeMs: number };

export interface IsolatedRequest extends TopicRequest {
  /** As in Kafka's protocol. Any value but {@link READ_UNCOMMITTED} selects committed records. */
  readonly isolationLevel?: number;
}

export const READ_UNCOMMITTED = 0;

interface OffsetRequest extends IsolatedRequest {
  readonly query: OffsetQuery;
}

/** An index is dropped with its replica. */
const timeIndexes = new WeakMap<PartitionView, ClientTimeIndex>();

/** Returns undefined if no record matches. */
export const FIND_KAFKA_OFFSET = operation(
  // The times of records belong to their contents.
  withUse(AT_LEADER_ONLY, ({ query }: OffsetRequest) =>
    query === "start" || query === "end" ? ANY_PART : WHOLE_TOPIC,
  ),
  async (node, request: OffsetRequest, context): Promise<Partial<TimedOffset> | undefined> => {
    const { query } = request;
    const topic = node.topicOf(request);
    // This only finds an offset. A Fetch from there decides which records the consumer gets.
    const view = request.isolationLevel === READ_UNCOMMITTED ? topic.uncommitted : topic;
    const { firstOffset } = await confirmedStatus(view, context);
    if (query === "none") return undefined;
    if (query === "start") return { offset: firstOffset };
    // Kafka's clients expect the last stable offset at once if one of their own transactions is open.
    // A failure would make a consumer that starts at the end skip what is appended until its retry succeeds.
    if (view === topic)
      await preferCommitted(topic, { before: topic.outcomes.firstKafkaOffset }, context);
    if (query === "end") return { offset: view.status().nextOffset };
    if (showsAppendTime(topic.info.settings)) {
      const from =
        query === "highest time" ? await recordAt(view, { at: "last", count: 1 }) : query;
      return from && (await recordAt(view, { at: "time", timeUs: from.timeMs * 1_000 }));
    }
    const index = timeIndexes.get(view) ?? new ClientTimeIndex(view);
    timeIndexes.set(view, index);
    if (query === "highest time") return await index.highest(context);
    return await index.firstFrom(query.timeMs, context);
  },
);

/** The first record from a place on, with its append time. */
async function recordAt(topic: PartitionView, place: StartPlace): Promise<TimedOffset | undefined> {
  for (let offset = await topic.resolve(place); offset < topic.status().nextOffset;) {
    try {
      const run = await topic.readRun(offset, { recordsMax: 1, bytesMax: KIB });
      if (run.count > 0)
        return { offset: elementAt(run.offsets, 0), timeMs: appendTimeMsOf(run, 0) };
      offset = run.resumeOffset;
    } catch (thrown) {
      const { firstOffset } = topic.status();
      if (offset >= firstOffset || !hasReason(thrown, "OFFSET_OUT_OF_RANGE")) throw thrown;
      offset = firstOffset;
    }
  }
  return undefined;
}

/** A former leader's end may be too low, and a client that believed it would jump over records or back. */
export async function confirmedStatus(
  topic: PartitionView,
  caller: Abortable,
): Promise<PartitionStatus> {
  await topic.confirm({ caller });
  return topic.status();
}
