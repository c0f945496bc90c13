import { namePartitions, parsePartitionName } from "../../base/partitions.ts";
import { type Replica, ReplicaRole } from "../../gen/proglog/v1/cluster_service_pb.ts";
import type {
  GetTopicResponse,
  PartitionStatus,
  TopicStatus,
} from "../../gen/proglog/v1/topic_service_pb.ts";
import { printSizeRoughly, table } from "../results.ts";
import { printTime } from "../time.ts";

/* How commands show a partitioned topic: as one, and partition by partition. */

/** The statuses of all partitions of a topic. Undefined if one is unknown, because a sum would then be too low. */
export function statusesOf({
  status,
  partitions,
}: GetTopicResponse): readonly TopicStatus[] | undefined {
  if (partitions.length === 0) return status && [status];
  const known = partitions.flatMap((one) => one.status ?? []);
  return known.length === partitions.length ? known : undefined;
}

export function sumOf<T>(items: readonly T[], amountOf: (item: T) => bigint | undefined): bigint {
  return items.reduce((sum, item) => sum + (amountOf(item) ?? 0n), 0n);
}

/** What is wrong with the partitions of a topic, by their numbers. */
export function faultsOf({ partitions }: GetTopicResponse) {
  const where = (isSo: (one: PartitionStatus) => boolean) =>
    partitions.filter(isSo).map(({ partition }) => partition);
  return {
    unknown: where(({ status }) => status === undefined),
    /** A replica has reported their status, which may be out of date. */
    leaderless: where(({ status }) => status !== undefined && status.leader === undefined),
    differing: where(({ settingsDiffer }) => settingsDiffer),
  };
}

/** Notices about the partitions that the output cannot show as they should be. */
export function noticesOf(answer: GetTopicResponse): readonly string[] {
  const { unknown, leaderless, differing } = faultsOf(answer);
  const of = (partitions: readonly number[]) =>
    `${namePartitions(partitions)} of topic ${answer.topic?.name}`;
  const error = answer.partitions.find(({ status }) => status === undefined)?.error;
  return [
    unknown.length > 0 && `The status of ${of(unknown)} is unknown: ${error}`,
    leaderless.length > 0 &&
      `There is no leader for ${of(leaderless)}: offsets and sizes may be out of date`,
    differing.length > 0 &&
      `The settings of ${of(differing)} differ from those shown: repeat the last proglog topic update`,
  ].filter((notice) => notice !== false);
}

/** @param replicas adds a column for them */
export function partitionTable(
  partitions: readonly PartitionStatus[],
  replicas?: readonly Replica[],
): string {
  const byPartition = Map.groupBy(
    replicas ?? [],
    (one) => parsePartitionName(one.topic)?.partition,
  );
  const rows = partitions.map(({ partition, status }) => {
    const lastUs = status?.lastAppendTimeUnixUs;
    const own = byPartition.get(partition) ?? [];
    const leader = status?.leader?.serverId;
    const followers = own.filter(({ serverId }) => serverId !== leader).map(printReplica);
    return [
      ...[partition, status?.firstOffset, status?.nextOffset],
      status && printSizeRoughly(Number(status.diskBytes)),
      status && (lastUs === undefined ? "never" : printTime(Number(lastUs))),
      status === undefined ? "unknown" : (leader ?? "none"),
      ...(replicas === undefined ? [] : [followers.join(", ") || undefined]),
    ];
  });
  const head = ["PARTITION", "FIRST", "NEXT", "SIZE", "LAST APPEND", "LEADER"];
  return table(replicas === undefined ? head : [...head, "OTHER REPLICAS (LAG)"], rows);
}

function printReplica({ serverId, role, lagEntries }: Replica): string {
  const kind = role === ReplicaRole.LEARNER ? "learner, " : "";
  return `${serverId} (${kind}${lagEntries ?? "-"})`;
}
