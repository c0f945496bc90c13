import { hasReason, ProglogError } from "../base/errors.ts";
import { hasSplit } from "../base/generations.ts";
import { topicOfName } from "../base/partitions.ts";
import { HISTORY_INTERVAL_MS } from "../cluster/cluster-view.ts";
import { refusalError, refuse } from "../topics/definitions/errors.ts";
import {
  type EffectiveGroupSettings,
  type GroupSettingName,
  type GroupSettings,
  hasQuota,
  ORDER_TOTAL,
} from "../topics/definitions/settings.ts";
import type { MemberCall, MoveOptions, ReceiveResult } from "../topics/delivery/calls.ts";
import type { Settlement } from "../topics/groups/commands.ts";
import { REASON_BYTES_MAX, shortReason } from "../topics/groups/failures.ts";
import { clearingToInitial, withInitialSettings } from "../topics/groups/initial-settings.ts";
import type { PartitionedTopic } from "../topics/records/partitioning.ts";
import type { Lineage } from "../topics/state/splits.ts";
import type { Partition, PartitionGroups, TopicInfo } from "../topics/topics.ts";
import { type TopicUse, WHOLE_TOPIC } from "./access/topic-use.ts";
import type { RequestContext } from "./context.ts";
import {
  CONSUME_WAIT_MS_MAX,
  RECEIVE_RECORDS_DEFAULT,
  RECEIVE_RECORDS_MAX,
  SETTLED_OFFSETS_MAX,
  toCount,
} from "./limits.ts";
import { resolveFirstPosition, resolvePosition } from "./log/positions.ts";
import type { StartRequest } from "./log/selection.ts";
import { preferCommitted } from "./log/stable-offset.ts";
import type { NodeSource } from "./node-source.ts";
import {
  FROM_LEADER,
  operation,
  type PageRequest,
  type Rule,
  TO_ALL_LEADERS,
  TO_LEADER,
  type TopicRequest,
  withUse,
} from "./operation.ts";
import { fieldError } from "./request-errors.ts";
import { receiveReserved } from "./reserved-receive.ts";
import { notLeader } from "./routing/errors.ts";
import { isIdOf, unlessGrowing } from "./routing/partition-router.ts";
import { ownDeliveryId } from "./work/delivery-ids.ts";

/** Longest delay that a settlement may ask for. */
export const DELAY_MS_MAX = 7 * 86_400_000;

/** A page of the consumer groups of a partitioned topic has about this many statuses of partitions at most. */
const PARTITION_STATUSES_MAX = 8_192;

export interface GroupRequest extends TopicRequest {
  readonly group: string;
}

export function useOfGroup({ group }: GroupRequest): TopicUse {
  return { names: [group] };
}

/** The calls of a member. */
const OF_MEMBER = withUse(TO_LEADER, useOfGroup);

export interface CreateRequest extends GroupRequest, StartRequest {
  readonly settings: GroupSettings;
}

/** A caller that manages a topic may set up a queue together with its retention. */
const TO_CREATE: Rule<CreateRequest> = {
  ...TO_ALL_LEADERS,
  mayPreventGrowth: ({ settings }) => hasQuota(settings),
  resourceOf: ({ topic, settings }) => ({
    kind: "topic",
    topic,
    orAction: settings.holdsRetention ? "manage" : undefined,
  }),
};

export const CREATE_GROUP = operation(TO_CREATE, async (node, request: CreateRequest, caller) => {
  const topic = node.topicOf(request);
  const { partition } = topic;
  if (partition !== undefined && request.settings.order === ORDER_TOTAL)
    throw noTotalOrder(partition.topic);
  const offset = await resolveFirstPosition(topic, request.start, caller).catch(
    (thrown: unknown) => {
      const exists =
        hasReason(thrown, "TRANSACTION_PENDING") &&
        topic.groups.settingsOf(request.group) !== undefined;
      throw exists ? groupRefusal("GROUP_EXISTS", topic.info.name, request.group) : thrown;
    },
  );
  const { groups } = unlessGrowing(topic, { partition });
  const settings = withInitialSettings(request.settings);
  return await groups.create(request.group, offset, settings);
});

/** The error that a topic or a partition with that name has for such a consumer group. */
export function groupRefusal(
  reason: "GROUP_EXISTS" | "GROUP_NOT_FOUND",
  topic: string,
  group: string,
): ProglogError {
  return refusalError(refuse(reason, { group }), topic);
}

function noTotalOrder({ name, partitionCount }: PartitionedTopic): ProglogError {
  return new ProglogError(
    "SETTING_INVALID",
    `Cannot create a consumer group with total order on topic "${name}": records are ordered only within each of its ${partitionCount} partitions. ` +
      "Use the order per key (GROUP_ORDER_PER_KEY in the API), or a topic with one partition",
    { metadata: { field: "settings.order" } },
  );
}

interface ActivityRequest {
  readonly includesActivity?: boolean;
}

async function describe(
  groups: PartitionGroups,
  name: string,
  { includesActivity }: ActivityRequest,
) {
  const info = await groups.get(name);
  return includesActivity ? { ...info, activity: await groups.activity(name) } : info;
}

interface GetRequest extends GroupRequest, ActivityRequest {
  readonly includesLagHistory: boolean;
}

export const GET_GROUP = operation(
  withUse(FROM_LEADER, useOfGroup),
  async (node, request: GetRequest, caller) => {
    const groups = await confirmedGroups(node, request, caller);
    const members = groups.members(request.group);
    const history = request.includesLagHistory
      ? node.view.histories.lag(node.topicOf(request).info.id, request.group)
      : undefined;
    const lagHistory = history && { intervalMs: HISTORY_INTERVAL_MS, history };
    return { ...(await describe(groups, request.group, request)), members, lagHistory };
  },
);

export const LIST_GROUPS = operation(
  withUse(FROM_LEADER, () => WHOLE_TOPIC),
  async (node, request: TopicRequest & PageRequest & ActivityRequest, caller) => {
    const groups = await confirmedGroups(node, request, caller);
    const groupsMax = Math.floor(PARTITION_STATUSES_MAX / (request.routedIn?.partitionCount ?? 1));
    const limit = Math.min(request.limit, groupsMax + 1);
    const names = groups.list(request.after, limit);
    const found = await Promise.all(names.map((name) => describe(groups, name, request)));
    return { found, limit, hasKafkaGroups: groups.hasKafkaGroups };
  },
);

export interface UpdateRequest extends GroupRequest {
  readonly changes: GroupSettings;
  /** The settings that return to their defaults. */
  readonly cleared: readonly GroupSettingName[];
}

const TO_UPDATE: Rule<UpdateRequest> = {
  ...TO_ALL_LEADERS,
  mayPreventGrowth: ({ changes }) => hasQuota(changes),
};

export const UPDATE_GROUP = operation(TO_UPDATE, async (node, request: UpdateRequest) => {
  const { groups } = unlessGrowing(node.topicOf(request));
  const present = groups.settingsOf(request.group) ?? {};
  const { changes, cleared } = clearingToInitial(request, present);
  return await groups.update(request.group, changes, cleared);
});

export const DELETE_GROUP = operation(TO_ALL_LEADERS, (node, request: GroupRequest) =>
  unlessGrowing(node.topicOf(request)).groups.delete(request.group),
);

/** The offsets of a settlement may be in any order, and may repeat. */
export type SettleRequest = TopicRequest & MemberCall;

/** A member can finish the records that it received while its topic had one partition. */
export const TO_SETTLE: Rule<GroupRequest> = {
  ...OF_MEMBER,
  partitionOf: (_request, { generations }) =>
    generations?.[0]?.partitionCount === 1 ? 0 : undefined,
};

/** The partition of a settlement or a job. `topicId` may be from before a split, or before any growth if the request has named the topic. */
export function settledTopic(node: NodeSource, request: TopicRequest, topicId = 0): Partition {
  const { routedIn, topic } = request;
  const named = topicId === 0 ? undefined : node.view.partitioned(topicOfName(topic));
  const whole = routedIn ?? (hasSplit(named?.generations) ? named : undefined);
  return node.topicOf({ topic, topicId: isIdOf({ topic, topicId }, whole) ? 0 : topicId });
}

/** @throws NOT_LEADER while the partition still lists what a split has given to others. The request is then routed again */
export function checkPruned({ info, splitGate }: Partition): void {
  if (splitGate?.lineage?.isPruned === false) throw notLeader(info.name, undefined);
}

export const SETTLE = operation(TO_SETTLE, async (node, request: SettleRequest) => {
  const topic = settledTopic(node, request, request.topicId);
  const settlements = checkSettlements(request.settlements, topic);
  return await topic.groups.settle({ ...request, settlements });
});

export interface ReceiveRequest extends SettleRequest {
  /** 0 selects the default. */
  readonly recordsMax: number;
  /** 0 selects {@link answerBytesMax}. */
  readonly bytesMax: number;
  /** The most bytes of records that the front end can put into one response. */
  readonly answerBytesMax: number;
  readonly waitMs: number;
}

export interface Receipt {
  readonly result: ReceiveResult;
  readonly topic: TopicInfo;
  /** It is undefined if the consumer group has just been deleted. */
  readonly settings: EffectiveGroupSettings | undefined;
  readonly lineage: Lineage | undefined;
}

/** Applies a member's settlements, and then waits for records of one partition. See `receiveOperation`. */
export const RECEIVE = {
  ...OF_MEMBER,

  async serve(
    node: NodeSource,
    request: ReceiveRequest,
    context: RequestContext,
  ): Promise<Receipt> {
    const topic = node.topicOf(request);
    const max = context.responseBytesMax(request.answerBytesMax);
    const call = {
      group: request.group,
      member: request.member,
      sequence: request.sequence,
      settlements: checkSettlements(request.settlements, topic),
      recordsMax: toCount(request.recordsMax, {
        fallback: RECEIVE_RECORDS_DEFAULT,
        max: RECEIVE_RECORDS_MAX,
      }),
      bytesMax: toCount(request.bytesMax, { fallback: max, max }),
      waitMs: Math.min(request.waitMs, CONSUME_WAIT_MS_MAX),
    };
    const result = await receiveReserved(topic, call, context);
    const settings = topic.groups.settingsOf(call.group);
    return { result, topic: topic.info, settings, lineage: topic.splitGate?.lineage };
  },
};

export const MOVE_GROUP = operation(
  TO_LEADER,
  async (node, request: GroupRequest & StartRequest & MoveOptions, caller) => {
    const { group, start, validateOnly } = request;
    const topic = node.topicOf(request);
    const partitionCount = topic.splitGate?.partitionCount;
    const offset = await resolvePosition(topic, start, caller);
    // A move of the whole topic must reach the new partitions.
    topic.splitGate?.check(partitionCount);
    // Members may pass the end while it is being resolved, which must not turn this into a move back.
    const skipsUnfinished = request.skipsUnfinished || (start?.at === "last" && start.count === 0);
    const options = { skipsUnfinished, validateOnly, isToTime: start?.at === "time" };
    return { offset, ...(await topic.groups.move(group, offset, options)) };
  },
);

/** The consumer groups of a topic, once this server has confirmed that it still leads the topic. */
async function confirmedGroups(
  node: NodeSource,
  request: TopicRequest,
  caller: RequestContext,
): Promise<PartitionGroups> {
  const topic = node.topicOf(request);
  await topic.confirm({ caller });
  // The lag includes committed records behind a transaction, so only the open records of native ones are missing.
  await preferCommitted(topic, { before: topic.outcomes.firstKafkaOffset }, caller);
  return topic.groups;
}

/**
 * Returns the settlements in the form that a consumer group stores.
 * @param topic without it, the delivery IDs keep their partitions
 * @throws FIELD_INVALID
 */
export function checkSettlements(
  settlements: readonly Settlement[],
  topic?: Partition,
): readonly Settlement[] {
  let count = 0;
  for (const { offsets } of settlements) count += offsets.length;
  if (count > SETTLED_OFFSETS_MAX) {
    throw fieldError(
      "settlements",
      `expected at most ${SETTLED_OFFSETS_MAX} offsets in total, got ${count}`,
    );
  }
  return settlements.map(({ deliveryId, offsets, outcome, delayMs, reason }, at) => {
    const field = `settlements[${at}]`;
    if ((delayMs ?? 0) > DELAY_MS_MAX)
      throw fieldError(`${field}.delay`, "the delay must not exceed 7 days");
    const checked = checkOffsets(offsets, `${field}.offsets`);
    return {
      deliveryId: topic === undefined ? deliveryId : ownDeliveryId(deliveryId, topic),
      offsets: checked,
      outcome,
      delayMs,
      reason: shortReason(reason, REASON_BYTES_MAX),
    };
  });
}

/** Returns the offsets in rising order, each once. @throws FIELD_INVALID */
export function checkOffsets(offsets: readonly number[], field: string): readonly number[] {
  if (offsets.length > SETTLED_OFFSETS_MAX) {
    throw fieldError(field, `expected at most ${SETTLED_OFFSETS_MAX} items, got ${offsets.length}`);
  }
  let last = -1;
  for (const offset of offsets) {
    if (offset <= last) return [...new Set(offsets)].sort((left, right) => left - right);
    last = offset;
  }
  return offsets;
}
