import type { KafkaTopic } from "../../../cluster/kafka/kafka-cluster.ts";
import type { AnyGroup } from "./coordinator.ts";
import { assignedPartitions, CONSUMER_PROTOCOL_TYPE } from "./subscription.ts";

export interface TopicMember {
  readonly memberId: string;
  readonly instanceId: string;
  readonly clientId: string;
  readonly clientHost: string;
  readonly partitions: number[];
  readonly assignmentUnknown: boolean;
}

/** A group of either protocol, with its assignments in one topic. The fields are those of the message `KafkaMembership`. */
export interface TopicMembership {
  readonly state: string;
  readonly protocol: string;
  readonly assignor: string;
  readonly topics: string[];
  readonly members: TopicMember[];
}

/** A share group counts as no group, because its progress is that of an ordinary consumer group. */
export function membershipIn(topic: KafkaTopic, group: AnyGroup | undefined): TopicMembership {
  if (group === undefined || group.type === "share")
    return { state: "Empty", protocol: "", assignor: "", topics: [], members: [] };
  const found = group.describe();
  const toMember = (
    member: (typeof found.members)[number],
    assigned: readonly number[] | undefined,
  ) => ({
    memberId: member.memberId,
    instanceId: member.instanceId ?? "",
    clientId: member.clientId,
    clientHost: member.clientHost,
    partitions: [
      ...new Set(assigned?.filter((one) => one >= 0 && one < topic.partitionCount)),
    ].sort((left, right) => left - right),
    assignmentUnknown: assigned === undefined,
  });
  const shared = { state: found.state, protocol: found.type, topics: [...group.topics()].sort() };
  if (found.type === "consumer") {
    const members = found.members.map((member) =>
      toMember(
        member,
        member.assigned.find(({ topicId }) => topicId === topic.id)?.partitions ?? [],
      ),
    );
    return { ...shared, assignor: found.assignor, members };
  }
  const isReadable = found.state === "Stable" && found.protocolType === CONSUMER_PROTOCOL_TYPE;
  const members = found.members.map((member) =>
    toMember(member, isReadable ? assignedPartitions(member.assignment, topic.name) : undefined),
  );
  return { ...shared, assignor: found.protocolName, members };
}
