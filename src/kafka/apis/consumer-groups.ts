import { CONSUMER_HEARTBEAT } from "../../service/kafka/groups/membership.ts";
import { topicIdOf, uuidOf } from "../addressing.ts";
import { type Api, api } from "../api.ts";
import type { KafkaCall } from "../call.ts";
import { CONSUMER_GROUP_HEARTBEAT, type ConsumerGroupHeartbeatRequest } from "../gen/messages.ts";
import { clientOf, reportOfGroup } from "../group-fields.ts";

/** The consumer protocol of KIP-848. */
export function consumerGroupApis(): Api[] {
  return [api(CONSUMER_GROUP_HEARTBEAT, heartbeat)];
}

async function heartbeat(request: ConsumerGroupHeartbeatRequest, call: KafkaCall) {
  const { clusterId } = call.service;
  call.limitTime();
  try {
    const { assignment, epoch, ...rest } = await call.run(CONSUMER_HEARTBEAT, {
      ...clientOf(call),
      group: request.groupId,
      memberId: request.memberId,
      epoch: request.memberEpoch,
      instanceId: request.instanceId ?? undefined,
      rackId: request.rackId ?? undefined,
      rebalanceTimeoutMs: request.rebalanceTimeoutMs < 0 ? undefined : request.rebalanceTimeoutMs,
      assignor: request.serverAssignor ?? undefined,
      topicNames: request.subscribedTopicNames ?? undefined,
      pattern: request.subscribedTopicRegex ?? undefined,
      owned: request.topicPartitions?.map(({ partitions, topicId }) => ({
        topicId: topicIdOf(topicId),
        partitions,
      })),
    });
    const topicPartitions = assignment?.map(({ partitions, topicId }) => ({
      topicId: uuidOf(clusterId, topicId),
      partitions,
    }));
    return { ...rest, memberEpoch: epoch, assignment: topicPartitions && { topicPartitions } };
  } catch (thrown) {
    return reportOfGroup(call, thrown);
  }
}
