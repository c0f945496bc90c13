import type { KafkaGroupLag, KafkaPartitionStatus } from "../../cluster/kafka/kafka-cluster.ts";
import { GroupService } from "../../gen/proglog/v1/group_service_pb.ts";
import {
  DELETE_KAFKA_OFFSETS,
  GET_KAFKA_GROUP,
  RESET_KAFKA_OFFSETS,
} from "../../service/kafka/groups/topic-groups.ts";
import { LIST_KAFKA_GROUPS } from "../../service/kafka-group-lag.ts";
import { toStart, toTopicRequest } from "../fields.ts";
import type { ForwardingClient } from "../forward/forwarding-client.ts";
import { grpcRemoteKafkaGroups } from "../forward/grpc-remote-kafka-groups.ts";
import { messages } from "../message-method.ts";
import { toLagHistoryMessage } from "../messages/load-messages.ts";
import type { Method } from "../method.ts";

/** The methods of GroupService for the consumer groups of Kafka's clients. */
export function kafkaGroupMethods(forwarding: ForwardingClient): Readonly<Record<string, Method>> {
  const { method } = GroupService;
  const remote = grpcRemoteKafkaGroups(forwarding);
  const toRequest = (message: { topic: string; topicId: bigint; group: string }) => ({
    ...toTopicRequest(message),
    group: message.group,
    remote,
  });
  return {
    listKafkaGroups: messages(
      method.listKafkaGroups,
      LIST_KAFKA_GROUPS,
      ({ topic, maxGroups }) => ({ topic, groupsMax: maxGroups }),
      ({ groups, omittedCount, unknownPartitions }) => ({
        groups: groups.map(toGroupMessage),
        omittedGroups: omittedCount,
        unknownPartitions: [...unknownPartitions],
      }),
    ),

    getKafkaGroup: messages(
      method.getKafkaGroup,
      GET_KAFKA_GROUP,
      (message) => ({
        ...toRequest(message),
        includesLagHistory: message.includeLagHistory,
        isMembershipOnly: message.membershipOnly,
      }),
      ({ lagHistory, membership, membershipError, progress, topicId }) => ({
        group: progress && toGroupMessage(progress.total),
        partitions: (progress?.partitions ?? []).map(({ partition, status }) => ({
          partition,
          status: status && toStatusMessage(status),
        })),
        membership,
        membershipError,
        lagHistory: lagHistory && toLagHistoryMessage(lagHistory),
        topicId: BigInt(topicId),
      }),
    ),

    resetKafkaOffsets: messages(
      method.resetKafkaOffsets,
      RESET_KAFKA_OFFSETS,
      (message) => ({
        ...toRequest(message),
        start: toStart(message.start),
        validateOnly: message.validateOnly,
        offsets: message.partitions.map(({ partition, offset }) => ({
          partition,
          offset: Number(offset),
        })),
      }),
      ({ offsets, skippedRecords }) => ({
        partitions: offsets.map((one) => ({ ...one, offset: BigInt(one.offset) })),
        ...(skippedRecords !== undefined && { skippedRecords: BigInt(skippedRecords) }),
      }),
    ),

    deleteKafkaOffsets: messages(
      method.deleteKafkaOffsets,
      DELETE_KAFKA_OFFSETS,
      toRequest,
      () => ({}),
    ),
  };
}

function toGroupMessage(group: KafkaGroupLag) {
  return {
    name: group.name,
    lagRecords: BigInt(Math.min(group.lagRecords, Number.MAX_SAFE_INTEGER)),
    incomplete: group.isIncomplete,
    committedPartitions: group.partitionCount,
    commitTimeUnixUs: BigInt(group.commitTimeUs),
  };
}

function toStatusMessage({ committed, firstOffset, lagRecords, nextOffset }: KafkaPartitionStatus) {
  return {
    firstOffset: BigInt(firstOffset),
    nextOffset: BigInt(nextOffset),
    ...(committed && {
      committedOffset: BigInt(committed.offset),
      commitTimeUnixUs: BigInt(committed.commitTimeUs),
    }),
    ...(lagRecords !== undefined && { lagRecords: BigInt(lagRecords) }),
  };
}
