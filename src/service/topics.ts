import { mayKnow } from "../access/caller.ts";
import { topicOfName } from "../base/partitions.ts";
import type { ErasureCall, TopicNeed } from "../cluster/cluster-view.ts";
import type { StoredSettingName, TopicSettings } from "../topics/definitions/settings.ts";
import type { Growth } from "../topics/topics.ts";
import { ANY_PART, WHOLE_TOPIC } from "./access/topic-use.ts";
import type { RequestContext } from "./context.ts";
import { subscribersOf } from "./kafka/groups/subscribers.ts";
import { requirePosition } from "./log/positions.ts";
import type { StartRequest } from "./log/selection.ts";
import { placeOf, toOffset } from "./log/selection.ts";
import { preferCommitted, requireNative } from "./log/stable-offset.ts";
import { workEndMs } from "./log/work-time.ts";
import type { NodeSource } from "./node-source.ts";
import type { ConsistentRead, PageRequest, TopicRequest } from "./operation.ts";
import {
  ANYWHERE,
  OF_END,
  operation,
  TO_ALL_LEADERS,
  TO_LEADER,
  TOPIC_TO_CATALOGUE,
  withUse,
} from "./operation.ts";
import { fieldError } from "./request-errors.ts";
import { unlessGrowing } from "./routing/partition-router.ts";

export interface CreateRequest extends TopicRequest {
  readonly settings: TopicSettings;
}

export const CREATE_TOPIC = operation(
  TOPIC_TO_CATALOGUE,
  (node, { topic, settings }: CreateRequest) => node.present.create(topic, settings),
);

const OF_LAYOUT = { ...OF_END, informsProducers: true } as const;

/** The topic of a request, with the status that the request's consistency asks for. */
async function currentTopic(
  node: NodeSource,
  request: ConsistentRead,
  caller: RequestContext,
  need: TopicNeed,
) {
  const topic = node.topicOf(request);
  if (need === "leader") {
    await topic.confirm({ caller });
    // By default it must not fail, because it shows operators the transaction that is stuck.
    await (request.consistency === "leader" ? requireNative : preferCommitted)(topic, {}, caller);
  }
  return topic;
}

export const GET_TOPIC = operation(
  OF_LAYOUT,
  async (node, request: ConsistentRead, caller, need) => {
    const topic = await currentTopic(node, request, caller, need);
    const { info, compaction, deduplication } = topic;
    return {
      info,
      compaction,
      keyErasure: await node.view.keyErasureOf(info.id),
      split: topic.splitGate?.hasSplit ? await node.view.splitStatusOf(info.id) : undefined,
      lineage: topic.splitGate?.lineage,
      deduplication,
      hasArchivedName: topic.hasArchivedName === true,
      archive: node.view.archiveStatusOf(info.id),
      transactions: node.view.openTransactionsOf(info.id),
      status: topic.status(),
      route: node.view.routePartition({ topic: request.topic }, "leader"),
    };
  },
);

/** What a front end needs to know before it splits a write into several batches. */
export interface TopicBounds {
  /** The topic adds a header with the writer to every record. */
  readonly isStamped: boolean;
  readonly isCompacted: boolean;
  readonly firstOffset: number;
  /** The setting `maxRecordBytes`. */
  readonly recordBytesMax: number;
  /** The topic is known to have been restored under the name that it had in the backup. */
  readonly hasArchivedName: boolean;
}

export const GET_BOUNDS = operation(
  OF_END,
  async (node, request: ConsistentRead, context, need): Promise<TopicBounds> => {
    const topic = await currentTopic(node, request, context, need);
    const { info } = topic;
    return {
      hasArchivedName: topic.hasArchivedName === true,
      firstOffset: topic.status().firstOffset,
      isCompacted: info.effectiveSettings.compaction === 1,
      isStamped: info.effectiveSettings.stampWriter === 1,
      recordBytesMax: info.effectiveSettings.maxRecordBytes,
    };
  },
);

interface ListRequest extends PageRequest {
  readonly prefix: string;
}

/** Lists the topics that the caller may see. */
export const LIST_TOPICS = operation(
  ANYWHERE,
  async (node, { prefix, after = "", limit }: ListRequest, context) => {
    const { caller } = context.access;
    const isShown = (name: string) => caller === undefined || mayKnow(caller, name);
    return (await node.get(context)).list({ prefix, limit, after, isShown }).topics;
  },
);

export interface UpdateRequest extends TopicRequest {
  readonly changes: TopicSettings;
  /** The settings that return to their defaults. */
  readonly cleared: readonly StoredSettingName[];
}

export const UPDATE_TOPIC = operation(
  TO_ALL_LEADERS,
  (node, { topic, changes, cleared }: UpdateRequest) => {
    unlessGrowing(node.topicOf({ topic }));
    return node.present.update(topic, changes, cleared);
  },
);

export type GrowRequest = TopicRequest & Growth;

/** The leader of the first partition serves it, because the new ones get its settings and consumer groups. */
export const ADD_PARTITIONS = operation(
  { ...TO_ALL_LEADERS, partitionOf: () => 0 },
  async (node, request: GrowRequest, caller) => {
    const topic = node.topicOf(request);
    const { partition } = topic;
    const findKafkaGroups = () =>
      subscribersOf(topicOfName(request.topic), node.view.kafka.storedGroups());
    const growth = { ...request, findKafkaGroups };
    // Changes run one at a time. Validation comes first, so that requests which change nothing do not queue.
    const validation = { ...growth, validateOnly: true };
    const count = await node.present.grow(request.topic, validation, { caller });
    if (request.validateOnly || count === request.partitionCount) return count;
    unlessGrowing(topic, { partition });
    return await node.present.grow(request.topic, growth, { caller });
  },
);

export const DELETE_TOPIC = operation(
  { ...TOPIC_TO_CATALOGUE, isForWholeTopic: true },
  (node, { topic, topicId }: TopicRequest, context) =>
    node.present.delete(topic, topicId || undefined, uploadMsMaxOf(context)),
);

/** The other half of a call's time is for the removal itself. */
function uploadMsMaxOf({ giveUpMs, server }: RequestContext): number {
  return Math.max(0, giveUpMs - server.clock.monotonicMs()) / 2;
}

interface TrimRequest extends TopicRequest {
  readonly beforeOffset: number | bigint;
  /** It is not a flag, because a leader that does not know it would then remove the records. */
  readonly previewBeforeOffset?: number | bigint;
  /** Keeps a preview out of the audit log. */
  readonly validateOnly?: boolean;
}

export const TRIM_TOPIC = operation(TO_LEADER, async (node, request: TrimRequest, caller) => {
  const topic = node.topicOf(request);
  const beforeOffset = toOffset(topic, request.beforeOffset);
  if (request.previewBeforeOffset !== undefined) {
    if (beforeOffset !== 0)
      throw fieldError("before_offset", "it must be 0 if preview_before_offset is set");
    return await topic.previewTrim(toOffset(topic, request.previewBeforeOffset), { caller });
  }
  // A trim that follows a split does not reach the children.
  const partitionCount = topic.splitGate?.partitionCount;
  await node.present.beforeTrim(request.topic, beforeOffset, uploadMsMaxOf(caller));
  topic.splitGate?.check(partitionCount);
  const trimmed = await topic.trim(beforeOffset, { caller });
  topic.splitGate?.check(partitionCount);
  return trimmed;
});

export const ERASE_DELETED_KEYS = operation(
  withUse(TO_LEADER, () => WHOLE_TOPIC),
  (node, request: TopicRequest & Pick<ErasureCall, "selector">, caller) => {
    const { name: topic, id: topicId } = node.topicOf(request).info;
    return node.view.eraseDeletedKeys({
      topic,
      topicId,
      selector: request.selector,
      caller,
      endMs: workEndMs(caller),
    });
  },
);

export const FIND_OFFSET = operation(
  withUse(OF_END, () => ANY_PART),
  async (node, request: StartRequest & ConsistentRead, caller, need) => {
    const topic = node.topicOf(request);
    const { consistency, start } = request;
    if (need === "leader") await topic.confirm({ caller });
    const { logEndOffset } = topic.status();
    if (consistency === "leader") await requirePosition(topic, start, caller);
    else if (need === "leader") await preferCommitted(topic, {}, caller);
    const offset = await topic.resolve(placeOf(topic, start), { caller });
    const status = topic.status();
    return {
      offset,
      status,
      isHeldBack:
        status.nextOffset < logEndOffset &&
        topic.outcomes.mayHaveCommitted(status.nextOffset, logEndOffset),
      topicId: topic.info.id,
      cleanOffset: topic.tombstoneBounds.cleanOffset,
    };
  },
);
