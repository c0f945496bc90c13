import { ProglogError } from "../../base/errors.ts";
import type { CatalogueEntry } from "../../metadata/catalogue-topics.ts";
import { kafkaLagOf } from "../../topics/groups/kafka-offsets.ts";
import { partitionOf } from "../../topics/records/partitioning.ts";
import type { LocalNode } from "../local-node.ts";
import { holdersOf } from "../partition-leaders.ts";
import type {
  KafkaGroupLag,
  KafkaGroupLags,
  KafkaGroupProgress,
  KafkaPartitionStatus,
  KafkaTopic,
} from "./kafka-cluster.ts";
import { scanOffsets } from "./offset-scan.ts";
import { callServer } from "./peer-calls.ts";
import type { ReplicaOffsets } from "./peer-messages.ts";

/** See `KafkaCluster.lags`. It does not wait for elections. @param entries partitions of one topic */
export async function readLags(
  node: LocalNode,
  entries: readonly CatalogueEntry[],
): Promise<KafkaGroupLags> {
  const { covered, missed } = await scanOffsets(node, entries, undefined, 0);
  const withRecords = covered.filter(({ replica }) => replica.nextOffset > replica.startOffset);
  const commits = covered.flatMap(({ replica }) =>
    replica.offsets.map((one) => ({ replica, one })),
  );
  const groups = Array.from(
    Map.groupBy(commits, ({ one }) => one.group),
    ([name, own]): KafkaGroupLag => {
      let [lagRecords, commitTimeUs, withRecordsCount] = [0, 0, 0];
      for (const { replica, one } of own) {
        lagRecords += kafkaLagOf(one.offset, replica);
        commitTimeUs = Math.max(commitTimeUs, one.commitTimeUs);
        if (replica.nextOffset > replica.startOffset) withRecordsCount += 1;
      }
      // Where a group has no offset, its clients decide at which record they begin.
      const isIncomplete = missed.length > 0 || withRecordsCount < withRecords.length;
      return { name, lagRecords, isIncomplete, partitionCount: own.length, commitTimeUs };
    },
  );
  return { groups, unknownPartitions: missed.map((entry) => partitionOf(entry)?.index ?? 0) };
}

/** See `KafkaCluster.progress`. */
export async function readProgress(
  node: LocalNode,
  entries: readonly CatalogueEntry[],
  group: string,
): Promise<KafkaGroupProgress> {
  const { covered } = await scanOffsets(node, entries, group, 0);
  const statuses = new Map(covered.map(({ entry, replica }) => [entry.id, statusOf(replica)]));
  const partitions = entries.map((entry) => ({
    partition: partitionOf(entry)?.index ?? 0,
    status: statuses.get(entry.id),
  }));
  const commits = partitions.flatMap(({ status }) => status?.committed ?? []);
  const total = {
    name: group,
    lagRecords: partitions.reduce((sum, { status }) => sum + (status?.lagRecords ?? 0), 0),
    isIncomplete: partitions.some(({ status }) => status?.lagRecords === undefined),
    partitionCount: commits.length,
    commitTimeUs: Math.max(0, ...commits.map(({ commitTimeUs }) => commitTimeUs)),
  };
  return { total, partitions };
}

function statusOf(replica: ReplicaOffsets): KafkaPartitionStatus {
  const { startOffset: firstOffset, nextOffset } = replica;
  const [committed] = replica.offsets;
  const lagRecords =
    nextOffset === firstOffset ? 0 : committed && kafkaLagOf(committed.offset, replica);
  return { firstOffset, nextOffset, committed, lagRecords };
}

/** See `KafkaCluster.lagHistory`. The histories of the servers are aligned at their ends, so their clocks need not agree. */
export async function readLagHistory(
  node: LocalNode,
  topic: KafkaTopic,
  { name: group, partitionCount }: KafkaGroupLag,
): Promise<(number | undefined)[]> {
  if (partitionCount === 0) return [];
  const { state } = node.catalogue;
  const holders = new Set(state.partitionsOf(topic.name).flatMap(holdersOf));
  const running = [...holders].filter((nodeId) => node.directory.isUp(nodeId) !== false);
  const histories = await Promise.all(
    running.map(async (nodeId) => {
      const samples = await callServer(node, nodeId, "lagSamples", { topicId: topic.id, group });
      return samples instanceof ProglogError ? [] : samples;
    }),
  );
  const length = Math.max(0, ...histories.map((samples) => samples.length));
  return Array.from({ length }, (_, at) => {
    const parts = histories.flatMap((samples) => samples.at(at - length) ?? []);
    const sumOf = (field: keyof (typeof parts)[number]) =>
      parts.reduce((sum, part) => sum + part[field], 0);
    return sumOf("partitionCount") === partitionCount ? sumOf("lagRecords") : undefined;
  });
}
