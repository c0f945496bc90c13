import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { GroupService } from "../../gen/proglog/v1/group_service_pb.ts";
import type { RequestContext } from "../../service/context.ts";
import { findReadyOperation } from "../../service/readiness/find-ready.ts";
import type { AskServer } from "../../service/readiness/partition-search.ts";
import type { SharedPolls } from "../../service/readiness/shared-polls.ts";
import { toDuration, toMilliseconds, toTopicRequest } from "../fields.ts";
import type { ForwardingClient } from "../forward/forwarding-client.ts";
import { messages, toLeaderHint } from "../message-method.ts";
import type { Method } from "../method.ts";

const METHOD = GroupService.method.findReadyPartitions;

/** `GroupService.FindReadyPartitions`. A server asks the leaders of other partitions with the same method. */
export function findReadyPartitions(forwarding: ForwardingClient, polls: SharedPolls): Method {
  return messages(
    METHOD,
    findReadyOperation(polls),
    (message, call) => ({
      ...toTopicRequest(message),
      group: message.group,
      member: message.member,
      sequence: Number(message.sequence),
      partitions: message.partitions,
      waitMs: message.wait === undefined ? 0 : toMilliseconds(message.wait, "wait"),
      askServer: askWith(forwarding, call),
    }),
    ({ ready, unavailable, partitionCount, delivered, allSettled }) => ({
      readyPartitions: [...ready],
      unavailablePartitions: unavailable.map(({ partition, error, leader }) => ({
        partition,
        reason: error.reason,
        error: error.message,
        ...(leader && { leader: toLeaderHint(leader) }),
      })),
      partitionCount,
      deliveredPartitions: [...delivered],
      allSettled,
    }),
  );
}

export function askWith(forwarding: ForwardingClient, context: RequestContext): AskServer {
  const { input, name, output, parent } = METHOD;
  return async (
    server,
    { topic, topicId, group, member, sequence, partitions, waitMs },
    caller,
  ) => {
    const request = create(input, {
      topic,
      topicId: BigInt(topicId),
      group,
      member,
      sequence: BigInt(sequence),
      partitions: [...partitions],
      wait: toDuration(waitMs),
    });
    const body = toBinary(input, request);
    const bytes = await forwarding.unary(
      server,
      context,
      `${parent.typeName}/${name}`,
      body,
      caller,
    );
    const { allSettled, deliveredPartitions, readyPartitions, unavailablePartitions } = fromBinary(
      output,
      bytes,
    );
    const unavailable = unavailablePartitions.map(({ partition, reason, error, leader }) => ({
      partition,
      error: { reason, message: error },
      leader: leader && {
        nodeId: leader.serverId,
        address: leader.address,
        term: Number(leader.term),
      },
    }));
    return { ready: readyPartitions, unavailable, delivered: deliveredPartitions, allSettled };
  };
}
