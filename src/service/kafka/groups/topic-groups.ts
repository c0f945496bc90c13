/*
 * A Kafka group in one topic, for the RPCs. The coordinator does not know the caller of a forwarded request, so the
 * server that receives a request authorizes it and reads the partitions. It leaves to the coordinator only the members
 * and the change itself, which is the operation of Kafka's OffsetCommit or OffsetDelete.
 */
import { hasReason, ProglogError } from "../../../base/errors.ts";
import { forEachOf } from "../../../base/for-each.ts";
import { KafkaError } from "../../../base/kafka-errors.ts";
import {
  allPartitions,
  parsePartitionName,
  partitionName,
  topicOfName,
} from "../../../base/partitions.ts";
import { visibleLine } from "../../../base/visible-text.ts";
import { HISTORY_INTERVAL_MS } from "../../../cluster/cluster-view.ts";
import type { KafkaGroupProgress, KafkaTopic } from "../../../cluster/kafka/kafka-cluster.ts";
import { topicNotFound, topicReplaced } from "../../../topics/definitions/errors.ts";
import { CLUSTER_TOPIC_NAME } from "../../../topics/definitions/names.ts";
import { checkNotGrown, offsetNeedsPartition } from "../../../topics/records/partitioning.ts";
import { topicResource } from "../../access/rules.ts";
import type { RequestContext } from "../../context.ts";
import type { Start } from "../../log/selection.ts";
import type { NodeSource } from "../../node-source.ts";
import {
  ANYWHERE,
  type Attempt,
  type ConsistentRead,
  operation,
  type TopicRequest,
} from "../../operation.ts";
import { fieldError } from "../../request-errors.ts";
import { requireAll } from "../../routing/all-partitions.ts";
import { LeaderSearch, sharedWaitEndMs } from "../../routing/leader-search.ts";
import { type Forward, SPANNED_PARTITION_BYTES } from "../../service.ts";
import { FIND_OFFSET } from "../../topics.ts";
import { checkGroupId } from "./errors.ts";
import { groupCall } from "./group-operation.ts";
import { DELETE_OFFSETS, RESET_OFFSETS } from "./offsets.ts";
import { requesterOf } from "./requester.ts";
import { membershipIn, type TopicMembership } from "./topic-membership.ts";

/** The partitions in which a position is looked up at the same time. */
const SEARCHES_MAX = 16;

/** A description has at most the texts of the stored group, as strings, as a message and as JSON. */
const MEMBERSHIP_COPIES = 3;

export interface PartitionOffset {
  readonly partition: number;
  readonly offset: number;
}

export interface GroupInTopic {
  readonly topic: string;
  readonly topicId: number;
  readonly group: string;
}

/** A position that depends on the records of a partition. Undefined is the first record. */
export type RelativeStart = Exclude<Start, { readonly at: "offset" }> | undefined;

/** The calls to other servers, which the front end supplies. */
export interface RemoteKafkaGroups {
  membership(attempt: Attempt, name: GroupInTopic): Promise<TopicMembership>;
  commit(attempt: Attempt, name: GroupInTopic, offsets: readonly PartitionOffset[]): Promise<void>;
  delete(attempt: Attempt, name: GroupInTopic): Promise<void>;
  findOffset(
    attempt: Attempt,
    request: ConsistentRead & { readonly start: RelativeStart },
  ): Promise<number>;
}

interface Request extends TopicRequest {
  readonly group: string;
  readonly remote: RemoteKafkaGroups;
}

interface GetRequest extends Request {
  readonly includesLagHistory: boolean;
  readonly isMembershipOnly: boolean;
}

interface ResetRequest extends Request {
  readonly start: Start | undefined;
  /** If there are any, they take the place of `start`. */
  readonly offsets: readonly PartitionOffset[];
  readonly validateOnly: boolean;
}

/** A request whose topic has been found. */
interface Scope {
  readonly node: NodeSource;
  readonly context: RequestContext;
  readonly remote: RemoteKafkaGroups;
  readonly name: GroupInTopic;
  readonly topic: KafkaTopic;
  /** Those that the request names. */
  readonly partitions: readonly number[];
  /** When the request stops waiting for leaders. */
  readonly waitEndMs: number;
}

export const GET_KAFKA_GROUP = inTopic(false, async (request: GetRequest, scope) => {
  const { context, name, node, topic } = scope;
  const { kafka } = node.view;
  const [found, progress] = await Promise.all([
    readMembership(scope).catch((thrown: unknown) => context.toError(thrown)),
    request.isMembershipOnly ? undefined : kafka.progress(name.topic, name.group),
  ]);
  if (progress !== undefined) checkExists(scope, progress, found);
  else if (found instanceof ProglogError) throw found;
  const hasHistory =
    request.includesLagHistory && progress !== undefined && name.topic === topic.name;
  const lagHistory = hasHistory
    ? { intervalMs: HISTORY_INTERVAL_MS, history: await kafka.lagHistory(topic, progress.total) }
    : undefined;
  return { topicId: name.topicId, progress, lagHistory, ...visiblePart(found, context) };
});

export const RESET_KAFKA_OFFSETS = inTopic(true, async (request: ResetRequest, scope) => {
  const { context, name, node, remote, topic } = scope;
  const offsets =
    request.offsets.length > 0
      ? checkedOffsets(request, scope)
      : await findOffsets(request.start, scope);
  const skippedRecords =
    request.offsets.length > 0 ? undefined : await countSkipped(offsets, scope);
  if (request.validateOnly) return { offsets, skippedRecords };
  const commits = offsets.map((one) => ({
    ...one,
    topic: topic.name,
    topicId: topic.id,
    metadata: "",
  }));
  const outsider = { group: name.group, memberId: "", instanceId: undefined, generation: -1 };
  await atLeader(scope, CLUSTER_TOPIC_NAME, {
    isWrite: true,
    here: () =>
      completed(
        scope,
        commits,
        RESET_OFFSETS.serve(node, { ...outsider, commits }, context, "leader"),
      ),
    there: (attempt) => remote.commit(attempt, name, offsets),
  });
  return { offsets, skippedRecords };
});

export const DELETE_KAFKA_OFFSETS = inTopic(true, async ({ group }: Request, scope) => {
  const { context, name, node, remote, topic } = scope;
  const membership = await readMembership(scope);
  checkExists(scope, await node.view.kafka.progress(name.topic, group), membership);
  requesterOf(context).needGroup(membership.topics);
  const partitions = scope.partitions.map((partition) => ({
    topic: topic.name,
    topicId: topic.id,
    partition,
  }));
  await atLeader(scope, CLUSTER_TOPIC_NAME, {
    isWrite: true,
    here: () =>
      completed(
        scope,
        partitions,
        DELETE_OFFSETS.serve(node, { group, partitions }, context, "leader"),
      ),
    there: (attempt) => remote.delete(attempt, name),
  });
});

/** Defines an operation that first finds its topic, and waits for memory. */
function inTopic<Own extends Request, Result>(
  isWrite: boolean,
  serve: (request: Own, scope: Scope) => Promise<Result>,
) {
  return operation(
    { ...ANYWHERE, isWrite, resourceOf: topicResource },
    async (node, request: Own, context) => {
      const { group, remote, topicId = 0 } = request;
      checkGroupId(group);
      await node.get(context);
      const { view } = node;
      let found = locate(node, request.topic);
      if (found === undefined || topicId > found.id || isWrite) {
        // A change must reach all partitions, including those that this server does not know yet.
        await view.confirmCatalogue({ caller: context });
        found = locate(node, request.topic);
      }
      if (found === undefined) throw topicNotFound(request.topic);
      checkNotGrown(view.partitioned(found.topic.name), topicId);
      if (topicId !== 0 && topicId !== found.id)
        throw topicReplaced(found.topic.name, found.id, topicId);
      const name = { topic: request.topic, topicId: found.id, group };
      let bytes = found.partitions.length * SPANNED_PARTITION_BYTES;
      for (const [key, part] of view.kafka.storedGroup(group) ?? [])
        bytes += MEMBERSHIP_COPIES * (key.length + part.length);
      await context.items.reserve(bytes);
      await context.items.takeTurn();
      const scope = { ...found, node, context, remote, name, waitEndMs: sharedWaitEndMs(context) };
      return await serve(request, scope).finally(() => context.items.release());
    },
  );
}

function locate({ view }: NodeSource, name: string) {
  const topic = view.kafka.topic(topicOfName(name));
  if (topic === undefined) return undefined;
  const whole = view.partitioned(topic.name);
  // The RPCs use the ID that TopicService reports.
  const { id } = whole ?? topic;
  const partition = parsePartitionName(name)?.partition;
  if (partition === undefined)
    return { topic, id, partitions: allPartitions(topic.partitionCount) };
  const exists = partition < (whole?.partitionCount ?? 0);
  return exists ? { topic, id, partitions: [partition] } : undefined;
}

/** Does one step of a request at the leader of a partition. The leader of the catalogue is the coordinator. */
function atLeader<Result>(
  { context, node, waitEndMs }: Scope,
  topic: string,
  {
    isWrite,
    here,
    there,
  }: { isWrite: boolean; here: () => Promise<Result>; there: Forward<Result> },
): Promise<Result> {
  const search = new LeaderSearch(
    { topic, need: "leader" },
    isWrite,
    context,
    node.view,
    waitEndMs,
  );
  return search.run((leader) =>
    leader === undefined ? here() : there({ leader, topic, isWrite, context }),
  );
}

function readMembership(scope: Scope): Promise<TopicMembership> {
  const { context, name, node, remote, topic } = scope;
  return atLeader(scope, CLUSTER_TOPIC_NAME, {
    isWrite: false,
    async here() {
      const { coordinator } = groupCall(node.view, context);
      await coordinator.confirm();
      return membershipIn(topic, coordinator.group(name.group));
    },
    there: (attempt) => remote.membership(attempt, name),
  });
}

function visiblePart(found: TopicMembership | ProglogError, context: RequestContext) {
  if (found instanceof ProglogError)
    return { membership: undefined, membershipError: found.message };
  if (found.topics.every(requesterOf(context).mayConsume))
    return { membership: found, membershipError: "" };
  return {
    membership: undefined,
    membershipError: 'The caller does not have the "consume" permission on all topics of the group',
  };
}

/** @throws GROUP_NOT_FOUND, or why it is unknown whether the group uses the topic */
function checkExists(
  { name: { topic, group } }: Scope,
  { partitions, total }: KafkaGroupProgress,
  membership: TopicMembership | ProglogError,
): void {
  if (total.partitionCount > 0) return;
  if (membership instanceof ProglogError) throw membership;
  if (membership.topics.includes(topicOfName(topic))) return;
  const what = `Kafka group "${visibleLine(group)}"`;
  if (partitions.some(({ status }) => status === undefined)) {
    const message = `Cannot read the offsets of ${what}: a partition of topic "${topic}" has no leader`;
    throw new ProglogError("NO_QUORUM", message, { metadata: { topic, outcome: "none" } });
  }
  const message = `${what} has neither offsets nor members in topic "${topic}"`;
  throw new ProglogError("GROUP_NOT_FOUND", message, { metadata: { topic, group } });
}

function checkedOffsets({ offsets, start, topic }: ResetRequest, { partitions }: Scope) {
  if (start !== undefined) throw fieldError("partitions", "it cannot be combined with a start");
  const unused = new Set(partitions);
  const wrong = offsets.find(({ partition }) => !unused.delete(partition));
  if (wrong === undefined) return offsets;
  throw fieldError(
    "partitions",
    `partition ${wrong.partition} is repeated, or is not a part of "${topic}"`,
  );
}

/** See `ResetKafkaOffsetsResponse.skipped_records` in group_service.proto. */
async function countSkipped(offsets: readonly PartitionOffset[], { node, name }: Scope) {
  const { partitions } = await node.view.kafka.progress(name.topic, name.group);
  const statuses = new Map(partitions.map(({ partition, status }) => [partition, status]));
  let count = 0;
  for (const { partition, offset } of offsets) {
    const status = statuses.get(partition);
    if (status === undefined) return undefined;
    count += Math.max(0, offset - Math.max(status.firstOffset, status.committed?.offset ?? 0));
  }
  return count;
}

/** Finds the position in every partition before any is changed. */
async function findOffsets(
  start: Start | undefined,
  scope: Scope,
): Promise<readonly PartitionOffset[]> {
  const { context, node, partitions, remote } = scope;
  const whole = node.view.partitioned(scope.topic.name);
  const find = (partition: number, place: RelativeStart, consistency?: "leader") => {
    const topic = whole === undefined ? scope.topic.name : partitionName(whole.name, partition);
    const request = { topic, start: place, consistency };
    return atLeader(scope, topic, {
      isWrite: false,
      here: async () => (await FIND_OFFSET.serve(node, request, context, "leader")).offset,
      there: (attempt) => remote.findOffset(attempt, request),
    });
  };
  if (start?.at !== "offset") {
    const offsets = partitions.map((partition) => ({ partition, offset: 0 }));
    await forEachOf(offsets, SEARCHES_MAX, async (one) => {
      one.offset = await find(one.partition, start, start && "leader");
    });
    return offsets;
  }
  if (whole !== undefined && partitions.length > 1) throw offsetNeedsPartition(whole);
  const [partition = 0] = partitions;
  const { offset } = start;
  const firstOffset = await find(partition, undefined);
  let nextOffset = await find(partition, { at: "last", count: 0 });
  if (offset > nextOffset) {
    // That is the stable offset, and the log may continue with an open transaction.
    const progress = await node.view.kafka.progress(scope.name.topic, scope.name.group);
    nextOffset = Math.max(nextOffset, progress.partitions[0]?.status?.nextOffset ?? 0);
  }
  if (offset >= firstOffset && offset <= nextOffset) return [{ partition, offset: Number(offset) }];
  throw new ProglogError(
    "OFFSET_OUT_OF_RANGE",
    `Cannot commit offset ${offset}: the first offset of "${scope.name.topic}" is ${firstOffset} and its next offset is ${nextOffset}`,
    { metadata: { offset, firstOffset, nextOffset } },
  );
}

/** Awaits a change of the coordinator, which has an error or undefined for each partition. */
async function completed(
  scope: Scope,
  changed: readonly { readonly partition: number }[],
  change: Promise<readonly unknown[]>,
): Promise<void> {
  const errors = await change.catch((thrown: unknown) => {
    throw restated(thrown, scope);
  });
  requireAll(
    changed.map(({ partition }, at) =>
      errors[at] === undefined
        ? { partition, value: true }
        : { partition, error: restated(errors[at], scope) },
    ),
  );
}

const IN_USE = new Set(["UNKNOWN_MEMBER_ID", "NON_EMPTY_GROUP", "GROUP_SUBSCRIBED_TO_TOPIC"]);

/** Restates an error that was made for Kafka's clients. */
function restated(thrown: unknown, { context, name: { topic, group }, node }: Scope): ProglogError {
  const what = `Cannot change the offsets of Kafka group "${visibleLine(group)}"`;
  if (thrown instanceof KafkaError && IN_USE.has(thrown.code)) {
    const isShare = groupCall(node.view, context).coordinator.group(group)?.type === "share";
    let why = isShare ? "it is a share group" : "it has members";
    if (thrown.reason === "TRANSACTION_PENDING") why = "an open transaction has offsets of it";
    return new ProglogError("GROUP_IN_USE", `${what}: ${why}`, { metadata: { topic, group } });
  }
  if (!hasReason(thrown, "FENCED")) return context.toError(thrown);
  return new ProglogError("NO_QUORUM", `${what}: its coordinator has changed`, {
    metadata: { topic, outcome: "unknown" },
  });
}
