import type { Abortable } from "../../base/abortable.ts";
import { ClientTimeIndex, type TimedOffset } from "../../topics/client-times.ts";
import type { Topic, TopicStatus } from "../../topics/topics.ts";
import { ANY_PART, WHOLE_TOPIC } from "../access/topic-use.ts";
import { AT_LEADER_ONLY, operation, type TopicRequest, withUse } from "../operation.ts";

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
export async function confirmedStatus(topic: Topic, caller: Abortable): Promise<TopicStatus> {
  await topic.confirm({ caller });
  return topic.status();
}
