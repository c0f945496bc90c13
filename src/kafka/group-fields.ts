import { shortened } from "../base/errors.ts";
import { KAFKA_CODES, KafkaError } from "../base/kafka-errors.ts";
import { uuidOf } from "./addressing.ts";
import type { KafkaCall } from "./call.ts";
import { denialsAs, type ErrorCodes, type ErrorFields, OF_TRANSACTIONS } from "./errors.ts";

/* What the APIs of groups share. */

const CLIENT_ID_CHARACTERS_MAX = 255;

const GROUP_CODES: ErrorCodes = {
  byReason: {
    ...denialsAs("GROUP_AUTHORIZATION_FAILED"),
    ...OF_TRANSACTIONS,
    NOT_LEADER: "NOT_COORDINATOR",
    DRAINING: "NOT_COORDINATOR",
  },
  otherwise: "COORDINATOR_NOT_AVAILABLE",
};

/** As `KafkaCall.report`. A rebalance is normal operation, so it does not count as a failed call. */
export function reportOfGroup(call: KafkaCall, thrown: unknown): ErrorFields {
  if (thrown instanceof KafkaError && thrown.code === "REBALANCE_IN_PROGRESS")
    return { errorCode: KAFKA_CODES.REBALANCE_IN_PROGRESS, errorMessage: thrown.message };
  return call.report(thrown, GROUP_CODES);
}

/** How descriptions of groups show a member's client. Kafka's tools expect a slash before the address. */
export function clientOf({ clientId, session }: KafkaCall) {
  return {
    clientId: shortened(clientId, CLIENT_ID_CHARACTERS_MAX).toWellFormed(),
    clientHost: `/${session.socket.remoteAddress?.replace(/^::ffff:(?=\d+\.)/, "") ?? ""}`,
  };
}

/** Some clients send an empty instance ID for a member that is not static. */
export function memberOf(request: { memberId: string; groupInstanceId: string | null }) {
  return { memberId: request.memberId, instanceId: request.groupInstanceId || undefined };
}

/** The assignment of a member of a share group. */
export function allPartitionsOf(
  { service }: KafkaCall,
  topics: readonly {
    readonly name: string;
    readonly id: number;
    readonly partitionCount: number;
  }[],
) {
  const topicPartitions = topics.map(({ id, name, partitionCount: length }) => ({
    topicId: uuidOf(service.clusterId, id),
    topicName: name,
    partitions: Array.from({ length }, (_, index) => index),
  }));
  return { topicPartitions };
}
