import { ProglogError } from "../../base/errors.ts";
import { GroupService } from "../../gen/proglog/v1/group_service_pb.ts";
import { type FindOffsetRequest, TopicService } from "../../gen/proglog/v1/topic_service_pb.ts";
import type {
  GroupInTopic,
  RelativeStart,
  RemoteKafkaGroups,
} from "../../service/kafka/groups/topic-groups.ts";
import { callMethod } from "./call-method.ts";
import type { ForwardingClient } from "./forwarding-client.ts";
import { toConsistencyField } from "./grpc-remote-log.ts";

const { method: METHODS } = GroupService;

/** Sends the steps of a request about a Kafka group to other servers, as calls of the public API. */
export function grpcRemoteKafkaGroups(client: ForwardingClient): RemoteKafkaGroups {
  return {
    async membership(attempt, name) {
      const fields = { ...fieldsOf(name), membershipOnly: true };
      const { membership, membershipError } = await callMethod(
        client,
        attempt,
        METHODS.getKafkaGroup,
        fields,
      );
      // Servers that do not authenticate each other authorize the caller again.
      if (membership === undefined) throw new ProglogError("ACCESS_DENIED", membershipError);
      return membership;
    },
    async commit(attempt, name, offsets) {
      const partitions = offsets.map((one) => ({ ...one, offset: BigInt(one.offset) }));
      await callMethod(client, attempt, METHODS.resetKafkaOffsets, {
        ...fieldsOf(name),
        partitions,
      });
    },
    async delete(attempt, name) {
      await callMethod(client, attempt, METHODS.deleteKafkaOffsets, fieldsOf(name));
    },
    async findOffset(attempt, request) {
      const fields = {
        topic: attempt.topic,
        start: toStartField(request.start),
        consistency: toConsistencyField(request),
      };
      return Number(
        (await callMethod(client, attempt, TopicService.method.findOffset, fields)).offset,
      );
    },
  };
}

function fieldsOf(name: GroupInTopic) {
  return { ...name, topicId: BigInt(name.topicId) };
}

function toStartField(start: RelativeStart): FindOffsetRequest["start"] {
  if (start === undefined) return { case: undefined };
  return start.at === "last"
    ? { case: "lastRecords", value: BigInt(start.count) }
    : { case: "appendTimeUnixUs", value: BigInt(start.timeUs) };
}
