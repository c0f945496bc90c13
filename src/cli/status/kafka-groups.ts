import { namePartitions } from "../../base/partitions.ts";
import type { KafkaGroup } from "../../gen/proglog/v1/group_service_pb.ts";
import type { CommandContext } from "../context.ts";
import { plural, table } from "../results.ts";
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
    return [group.name, lagCell(group), group.committedPartitions, committed];
  });
  return table(["KAFKA GROUP", "LAG", "PARTITIONS", "LAST COMMIT"], rows);
}

function lagCell({ lagRecords, incomplete }: KafkaGroup): string {
  if (!incomplete) return `${lagRecords}`;
  return lagRecords > 0n ? `at least ${lagRecords}` : "unknown";
}
