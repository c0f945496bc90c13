/* The membership of share groups, and the administration of their offsets. `group-admin.ts` lists, describes and deletes them. */
import { KafkaError } from "../../base/kafka-errors.ts";
import { PARTITION_COUNT_MAX } from "../../base/partitions.ts";
import { invalid } from "../../service/kafka/groups/errors.ts";
import { requesterOf } from "../../service/kafka/groups/requester.ts";
import {
  BEGIN_SHARE_CHANGE,
  checkShareGroupId,
  LIST_SHARE_TOPICS,
  NOTE_SHARE_TOPIC,
  SHARE_HEARTBEAT,
} from "../../service/kafka/shares/coordination.ts";
import type { RemoteGroups } from "../../service/remote-groups.ts";
import { SPANNED_PARTITION_BYTES } from "../../service/service.ts";
import { resolvePartition, resolveTopic, uuidOf } from "../addressing.ts";
import { distinct, serveItems } from "../admin/items.ts";
import { type Api, api, ITEM_BYTES } from "../api.ts";
import type { KafkaCall } from "../call.ts";
import { denialsAs, type ErrorCodes, isDenial } from "../errors.ts";
import {
  ALTER_SHARE_GROUP_OFFSETS,
  type AlterShareGroupOffsetsRequest,
  DELETE_SHARE_GROUP_OFFSETS,
  DESCRIBE_SHARE_GROUP_OFFSETS,
  type DeleteShareGroupOffsetsRequest,
  type DescribeShareGroupOffsetsRequest,
  SHARE_GROUP_HEARTBEAT,
  type ShareGroupHeartbeatRequest,
} from "../gen/messages.ts";
import { allPartitionsOf, clientOf, reportOfGroup } from "../group-fields.ts";
import { BackingGroups, spannedItems } from "../shares/backing-groups.ts";

/** For the topics and partitions of a request. */
const ITEM_CODES: ErrorCodes = {
  byReason: {
    ...denialsAs("TOPIC_AUTHORIZATION_FAILED"),
    TOPIC_NOT_FOUND: "UNKNOWN_TOPIC_OR_PARTITION",
    TOPIC_REPLACED: "UNKNOWN_TOPIC_OR_PARTITION",
    OFFSET_OUT_OF_RANGE: "OFFSET_OUT_OF_RANGE",
    GROUP_LIMIT: "GROUP_MAX_SIZE_REACHED",
  },
  otherwise: "COORDINATOR_NOT_AVAILABLE",
};

const NO_OFFSET = { startOffset: -1, leaderEpoch: -1 };

export function shareGroupApis(remote: RemoteGroups): Api[] {
  const ofNamedTopics = {
    describedItems: ({ topics }: DeleteShareGroupOffsetsRequest, call: KafkaCall) =>
      spannedItems(
        call,
        topics.map(({ topicName }) => topicName),
      ),
  };
  return [
    api(
      SHARE_GROUP_HEARTBEAT,
      (request, call) => orError(call, () => heartbeat(request, call, remote)),
      {
        describedItems: ({ subscribedTopicNames }, call) =>
          spannedItems(call, subscribedTopicNames ?? []),
      },
    ),
    api(
      DESCRIBE_SHARE_GROUP_OFFSETS,
      async (request, call) => {
        const groups = [];
        for (const group of distinct(request.groups, ({ groupId }) => groupId)) {
          await call.pace();
          groups.push({
            groupId: group.groupId,
            ...(await orError(call, () => describeOffsets(group, call, remote))),
          });
        }
        return { groups };
      },
      {
        describedItems: ({ groups }, { service: { kafka } }) =>
          groups.length * kafka.partitionCount +
          (Math.min(kafka.partitionCount, PARTITION_COUNT_MAX) * SPANNED_PARTITION_BYTES) /
            ITEM_BYTES,
      },
    ),
    api(
      ALTER_SHARE_GROUP_OFFSETS,
      (request, call) => orError(call, () => alterOffsets(request, call, remote)),
      ofNamedTopics,
    ),
    api(
      DELETE_SHARE_GROUP_OFFSETS,
      (request, call) => orError(call, () => deleteOffsets(request, call, remote)),
      ofNamedTopics,
    ),
  ];
}

async function orError<Response>(call: KafkaCall, serve: () => Promise<Response>) {
  if (call.deadlineMs === undefined) call.limitTime();
  return await serve().catch((thrown: unknown) => reportOfGroup(call, thrown));
}

async function heartbeat(
  request: ShareGroupHeartbeatRequest,
  call: KafkaCall,
  remote: RemoteGroups,
) {
  const { groupId: group, memberId } = request;
  const { assigned, epoch, heartbeatMs } = await call.run(SHARE_HEARTBEAT, {
    ...clientOf(call),
    group,
    memberId,
    epoch: request.memberEpoch,
    rackId: request.rackId ?? undefined,
    topicNames: request.subscribedTopicNames ?? undefined,
    async prepare({ name }, configs) {
      try {
        await new BackingGroups(call, remote, group).ensure(name, configs);
        return true;
      } catch (thrown) {
        const error = call.toError(thrown);
        if (error.reason === "GROUP_LIMIT")
          throw new KafkaError("GROUP_MAX_SIZE_REACHED", error.reason, error.message);
        if (isDenial(error)) throw error;
        call.session.logDelay(error);
        return false;
      }
    },
  });
  const assignment = assigned && allPartitionsOf(call, assigned);
  return { memberId, memberEpoch: epoch, heartbeatIntervalMs: heartbeatMs, assignment };
}

/** Call it only for a topic for which the caller has been authorized. */
function uuidOfTopic(call: KafkaCall, name: string): string {
  return uuidOf(call.service.clusterId, resolveTopic(call, { name }).id);
}

async function describeOffsets(
  { groupId: group, topics: named }: DescribeShareGroupOffsetsRequest["groups"][number],
  call: KafkaCall,
  remote: RemoteGroups,
) {
  checkShareGroupId(group);
  const own = await call.run(LIST_SHARE_TOPICS, { group });
  const groups = new BackingGroups(call, remote, group);
  const wanted = named
    ? distinct(named, ({ topicName }) => topicName)
    : own.map((topicName) => ({ topicName, partitions: undefined }));
  const topics = [];
  for (const { partitions: indexes, topicName } of wanted) {
    await call.pace();
    try {
      requesterOf(call).needTopics([topicName]);
      const outcomes = await groups.summarize(resolveTopic(call, { name: topicName }).name);
      const partitions = [...new Set(indexes ?? outcomes.keys())].flatMap((partitionIndex) => {
        const outcome = outcomes[partitionIndex];
        const unknown = { partitionIndex, ...NO_OFFSET };
        if (outcome === undefined || outcome.error?.reason === "GROUP_NOT_FOUND")
          return indexes ? [unknown] : [];
        if (outcome.error) return [{ ...unknown, ...call.report(outcome.error, ITEM_CODES) }];
        return [
          {
            ...unknown,
            startOffset: outcome.value.oldestOpenOffset,
            lag: outcome.value.lagRecords,
          },
        ];
      });
      topics.push({ topicName, topicId: uuidOfTopic(call, topicName), partitions });
    } catch (thrown) {
      // As in Kafka, a topic that does not exist has no offsets.
      const errorCode =
        call.toError(thrown).reason === "TOPIC_NOT_FOUND"
          ? 0
          : call.report(thrown, ITEM_CODES).errorCode;
      topics.push({
        topicName,
        partitions: (indexes ?? [0]).map((partitionIndex) => ({
          partitionIndex,
          ...NO_OFFSET,
          errorCode,
        })),
      });
    }
  }
  return { topics };
}

async function alterOffsets(
  { groupId: group, topics }: AlterShareGroupOffsetsRequest,
  call: KafkaCall,
  remote: RemoteGroups,
) {
  const configs = await call.run(BEGIN_SHARE_CHANGE, { group, mayCreate: true });
  const groups = new BackingGroups(call, remote, group);
  const responses = [];
  for (const { partitions: wanted, topicName: name } of topics) {
    await call.pace();
    try {
      await groups.ensure(resolveTopic(call, { name }).name, configs);
      await call.run(NOTE_SHARE_TOPIC, { group, topic: name, isUsed: true });
      const partitions = await serveItems(
        call,
        wanted,
        ITEM_CODES,
        async ({ partitionIndex, startOffset }) => {
          if (startOffset < 0 || !Number.isSafeInteger(startOffset))
            throw invalid("The offset must be between 0 and 2^53-1");
          await groups.move(resolvePartition(call, { name }, partitionIndex), startOffset);
          return {};
        },
      );
      responses.push({ topicName: name, topicId: uuidOfTopic(call, name), partitions });
    } catch (thrown) {
      const { errorCode } = call.report(thrown, ITEM_CODES);
      responses.push({
        topicName: name,
        partitions: wanted.map(({ partitionIndex }) => ({ partitionIndex, errorCode })),
      });
    }
  }
  return { responses };
}

async function deleteOffsets(
  { groupId: group, topics }: DeleteShareGroupOffsetsRequest,
  call: KafkaCall,
  remote: RemoteGroups,
) {
  await call.run(BEGIN_SHARE_CHANGE, { group, mayCreate: false });
  const groups = new BackingGroups(call, remote, group);
  const responses = await serveItems(
    call,
    distinct(topics, ({ topicName }) => topicName),
    ITEM_CODES,
    async ({ topicName: name }) => {
      await groups.delete(resolveTopic(call, { name }).name);
      await call.run(NOTE_SHARE_TOPIC, { group, topic: name, isUsed: false });
      return { topicId: uuidOfTopic(call, name) };
    },
  );
  return { responses };
}
