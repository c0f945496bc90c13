import { namePartitions } from "../../base/partitions.ts";
import type {
  GetKafkaGroupResponse,
  KafkaGroup,
  KafkaMember,
} from "../../gen/proglog/v1/group_service_pb.ts";
import type { CommandContext } from "../context.ts";
import { columns, plural, table } from "../results.ts";
import type { ServerConnection } from "../server-connection.ts";
import { printTime } from "../time.ts";

/** Lists Kafka's consumer groups of a topic, and warns of what the list lacks. */
export async function listKafkaGroups(
  server: ServerConnection,
  topic: string,
  context: CommandContext,
): Promise<readonly KafkaGroup[]> {
  const { groups, omittedGroups, unknownPartitions } = await server.groups.listKafkaGroups({
    topic,
  });
  if (unknownPartitions.length > 0) {
    context.say(
      `The offsets of Kafka's consumer groups are unknown in ${namePartitions(unknownPartitions)} of topic ${topic}, so groups may be missing`,
    );
  }
  if (omittedGroups > 0)
    context.say(`Omitted ${plural(omittedGroups, "Kafka group")} with the lowest lag`);
  return groups;
}

export function kafkaGroupTable(groups: readonly KafkaGroup[]): string {
  const rows = groups.map((group) => {
    const committed = printTime(Number(group.commitTimeUnixUs));
    return [group.name, printKafkaLag(group), group.committedPartitions, committed];
  });
  return table(["KAFKA GROUP", "LAG", "PARTITIONS", "LAST COMMIT"], rows);
}

export function printKafkaLag(group: KafkaGroup | undefined): string {
  const { lagRecords = 0n, incomplete = true } = group ?? {};
  if (!incomplete) return `${lagRecords}`;
  return lagRecords > 0n ? `at least ${lagRecords}` : "unknown";
}

/** The totals, and then one row for each partition. */
export function describeKafkaGroup({
  group,
  membership,
  partitions,
}: GetKafkaGroupResponse): string {
  const { members = [], assignor, protocol, topics = [] } = membership ?? {};
  const totals = columns([
    ["Kafka group", group?.name],
    ["lag", printKafkaLag(group)],
    ["state", membership?.state ?? "unknown"],
    ["members", membership?.members.length ?? "unknown"],
    ...(members.length === 0
      ? []
      : [
          ["protocol", protocol],
          ["assignor", assignor || undefined],
          ["topics", topics.join(", ")],
        ]),
  ]);
  const owners = new Map(
    members.flatMap((member) => member.partitions.map((one) => [one, member.memberId])),
  );
  const isKnown = membership?.members.every(({ assignmentUnknown }) => !assignmentUnknown);
  const rows = partitions.map(({ partition, status }) => {
    const owner = owners.get(partition) ?? (isKnown ? undefined : "unknown");
    if (status === undefined) return [partition, ...Array<string>(4).fill("unknown"), owner];
    const { committedOffset, commitTimeUnixUs, firstOffset, lagRecords, nextOffset } = status;
    const time = commitTimeUnixUs === undefined ? undefined : printTime(Number(commitTimeUnixUs));
    return [
      partition,
      lagRecords ?? `up to ${nextOffset - firstOffset}`,
      committedOffset,
      nextOffset,
      time,
      owner,
    ];
  });
  return `${totals}\n${table(["PARTITION", "LAG", "COMMITTED", "NEXT", "LAST COMMIT", "MEMBER"], rows)}`;
}

export function kafkaMemberTable(members: readonly KafkaMember[]): string {
  const rows = members.map((member) => [
    member.memberId,
    member.instanceId || undefined,
    member.clientId || undefined,
    member.clientHost,
    member.assignmentUnknown ? "unknown" : member.partitions.join(",") || undefined,
  ]);
  return table(["MEMBER", "INSTANCE", "CLIENT", "HOST", "PARTITIONS"], rows);
}
