import { allPartitions, parsePartitionName } from "../../base/partitions.ts";
import { topicNotFound, topicReplaced } from "../../topics/definitions/errors.ts";
import { checkNotGrown } from "../../topics/records/partitioning.ts";
import type { RequestContext } from "../context.ts";
import { type GroupRequest, groupRefusal, useOfGroup } from "../groups.ts";
import { CONSUME_WAIT_MS_MAX } from "../limits.ts";
import type { NodeSource } from "../node-source.ts";
import { ANYWHERE, type Operation, withUse } from "../operation.ts";
import { fieldError } from "../request-errors.ts";
import { hasGrown, type ReadinessQuery, type ReadinessReport } from "./local-partitions.ts";
import { type AskServer, PartitionSearch } from "./partition-search.ts";
import type { SharedPolls } from "./shared-polls.ts";

export interface FindReadyRequest extends GroupRequest {
  /** It is empty if the caller has no name. */
  readonly member: string;
  readonly sequence: number;
  /** An empty list selects all. */
  readonly partitions: readonly number[];
  readonly waitMs: number;
  /** Front ends supply this, as they supply `Forward`. */
  readonly askServer: AskServer;
}

export interface ReadyPartitions extends ReadinessReport {
  readonly partitionCount: number;
}

/** The memory for each partition that a call waits for. */
export const PARTITION_BYTES = 512;

/** Waits until a partition may have records for a consumer group. */
export function findReadyOperation(
  polls: SharedPolls,
): Operation<FindReadyRequest, ReadyPartitions> {
  return {
    ...withUse(ANYWHERE, useOfGroup),

    async serve(node, request, context) {
      await node.get(context);
      let { waitMs } = request;
      if (waitMs > 0) context.cancelIfClientEnds();
      let query: ReadinessQuery;
      let report: ReadinessReport;
      do {
        query = await toQuery(node, { ...request, waitMs }, context);
        const refusal = context.retain(query.partitions.length * PARTITION_BYTES);
        if (refusal !== undefined) throw refusal;
        report = await new PartitionSearch(node, query, context, polls, request.askServer).run();
        waitMs = 0;
      } while (hasGrown(node, query));
      const { group, partitionCount, partitions, topic, topicId } = query;
      if (report.unavailable.length === partitions.length && !context.origin.isForwarded) {
        // The topic may have been deleted meanwhile.
        await findTopic(node, topic, topicId, context);
        if (report.unavailable.some(({ error }) => error.reason === "GROUP_NOT_FOUND"))
          throw groupRefusal("GROUP_NOT_FOUND", topic, group);
      }
      return { ...report, partitionCount };
    },
  };
}

/** @throws TOPIC_NOT_FOUND, TOPIC_REPLACED, FIELD_INVALID */
async function toQuery(
  node: NodeSource,
  request: FindReadyRequest,
  context: RequestContext,
): Promise<ReadinessQuery> {
  const { group, member, sequence, topic, topicId = 0 } = request;
  if (parsePartitionName(topic) !== undefined)
    throw fieldError("topic", "name the whole topic, and select partitions with `partitions`");
  const { id, partitionCount } = await findTopic(node, topic, topicId, context);
  if (request.partitions.some((partition) => partition >= partitionCount))
    throw fieldError("partitions", `expected numbers from 0 to ${partitionCount - 1}`);
  const partitions =
    request.partitions.length === 0
      ? allPartitions(partitionCount)
      : [...new Set(request.partitions)].sort((left, right) => left - right);
  const waitMs = Math.min(request.waitMs, CONSUME_WAIT_MS_MAX);
  return {
    topic,
    topicId: id,
    partitionCount,
    group,
    member,
    sequence: waitMs === 0 ? sequence : 0,
    partitions,
    waitMs,
  };
}

/** Finds the topic in the cluster metadata, which may be behind on this server. @throws TOPIC_NOT_FOUND, TOPIC_REPLACED */
async function findTopic(node: NodeSource, name: string, topicId: number, caller: RequestContext) {
  const find = () => {
    const [found] = node.present.list({ prefix: name, after: "", limit: 1 }).topics;
    return found?.name === name ? found : undefined;
  };
  const isWanted = (id: number) => topicId === 0 || topicId === id;
  let topic = node.view.partitioned(name) ?? find();
  if (topic === undefined || !isWanted(topic.id)) {
    await node.view.confirmCatalogue({ caller });
    topic = node.view.partitioned(name) ?? find();
  }
  if (topic === undefined) throw topicNotFound(name);
  checkNotGrown(node.view.partitioned(name), topicId);
  if (!isWanted(topic.id)) throw topicReplaced(name, topic.id, topicId);
  return { id: topic.id, partitionCount: "partitionCount" in topic ? topic.partitionCount : 1 };
}
