import { type Client, Code, ConnectError } from "@connectrpc/connect";
import { namePartitions } from "../base/partitions.ts";
import type { Group, GroupService, KafkaGroup } from "../gen/proglog/v1/group_service_pb.ts";
import { contains, count } from "./text.ts";
import { type Layout, PAGE_MAX, PARTITIONS_MS } from "./topic-state.ts";

/** A line in the list of all groups. A gap stands for groups of the topic that could not be listed. */
export type GroupRow = { readonly topic: Layout } & (
  | { readonly kind: "own"; readonly group: Group }
  | { readonly kind: "kafka"; readonly group: KafkaGroup }
  | { readonly kind: "gap"; readonly cause: unknown }
);

export type RowOrder = "dead" | "lag" | "name";

/** Lists the groups of both kinds that a topic has. It reports a failure as a gap, and never throws. */
export async function readGroupRows(
  groups: Pick<Client<typeof GroupService>, "listGroups" | "listKafkaGroups">,
  topic: Layout,
  signal: AbortSignal,
): Promise<GroupRow[]> {
  const options = { signal, timeoutMs: PARTITIONS_MS };
  const rows: GroupRow[] = [];
  const addGap = (cause: unknown) => rows.push({ kind: "gap", topic, cause });
  try {
    const request = { topic: topic.name, pageSize: PAGE_MAX };
    let [pageToken, mayHaveKafkaGroups] = ["", false];
    do {
      const page = await groups.listGroups(
        { ...request, includeActivity: true, pageToken },
        options,
      );
      for (const group of page.groups) rows.push({ kind: "own", topic, group });
      mayHaveKafkaGroups ||= page.mayHaveKafkaGroups === true;
      pageToken = page.nextPageToken;
    } while (pageToken !== "");
    if (!mayHaveKafkaGroups) return rows;
    const kafka = await groups.listKafkaGroups({ topic: topic.name, maxGroups: PAGE_MAX }, options);
    for (const group of kafka.groups) rows.push({ kind: "kafka", topic, group });
    if (kafka.unknownPartitions.length > 0) {
      addGap(`Kafka's groups could not be read in ${namePartitions(kafka.unknownPartitions)}.`);
    }
    if (kafka.omittedGroups > 0) {
      addGap(`Kafka groups with a lower lag that are not listed: ${count(kafka.omittedGroups)}.`);
    }
  } catch (thrown) {
    // The topic was deleted after it was listed.
    if (ConnectError.from(thrown).code === Code.NotFound) return [];
    addGap(thrown);
  }
  return rows;
}

/** Filters rows by the name of their topic or group. Rows that rank equally keep their order. */
export function selectRows(rows: readonly GroupRow[], text: string, order: RowOrder): GroupRow[] {
  const found = rows.filter(
    (row) =>
      contains(row.topic.name, text) || (row.kind !== "gap" && contains(row.group.name, text)),
  );
  if (order === "name") return found;
  const deadOf = (row: GroupRow) =>
    order === "dead" && row.kind === "own" ? (row.group.status?.asideRecords ?? 0) : 0;
  return found.sort((left, right) => deadOf(right) - deadOf(left) || rankOf(right) - rankOf(left));
}

/** The lag. An unknown one ranks above that of a group that is up to date. */
function rankOf(row: GroupRow): number {
  if (row.kind === "gap") return 0.5;
  const lag = row.kind === "own" ? row.group.status?.lagRecords : row.group.lagRecords;
  return Number(lag ?? 0n) + (row.group.incomplete ? 0.5 : 0);
}
