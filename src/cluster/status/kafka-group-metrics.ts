import { encodeText } from "../../base/bytes.ts";
import type { MetricInfo, Reading } from "../../base/environment.ts";
import { visibleLine } from "../../base/visible-text.ts";
import { crc32 } from "../../platform/crc32.ts";
import { kafkaLagOf } from "../../topics/groups/kafka-offsets.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";

const GROUPS_MAX = 200;
const LABEL_LENGTH_MAX = 200;

const LAG = "proglog_kafka_group_lag_records";
const PARTITIONS = "proglog_kafka_group_partitions";
const labels = ["topic", "group"];

export const KAFKA_GROUP_METRICS: Readonly<Record<string, MetricInfo>> = {
  [LAG]: {
    kind: "gauge",
    labels,
    help: `Records after the committed offsets of a consumer group of Kafka's clients, in the partitions that this server leads. Reported for at most ${GROUPS_MAX} groups on the reported topics, and in each topic first for those that committed last.`,
  },
  [PARTITIONS]: {
    kind: "gauge",
    labels,
    help: "Partitions that count in this server's proglog_kafka_group_lag_records. If the sum over all servers is below the topic's number of partitions, the lag in the others is unknown.",
  },
};

interface GroupSum {
  lagRecords: number;
  partitionCount: number;
  commitTimeUs: number;
}

/** @param topics the replicas on this server, by topic; the most important topic comes first */
export function readKafkaGroups(
  topics: readonly (readonly [topic: string, partitions: readonly LocalReplica[]])[],
): readonly Reading<string, number>[] {
  const readings: Reading<string, number>[] = [];
  let room = GROUPS_MAX;
  for (const [topic, partitions] of topics) {
    if (room === 0) break;
    const groups = [...sumsOf(partitions)]
      .sort(([, left], [, right]) => right.commitTimeUs - left.commitTimeUs)
      .slice(0, room);
    room -= groups.length;
    for (const [group, { lagRecords, partitionCount }] of groups) {
      const labels = { topic, group: labelOf(group) };
      readings.push({ name: LAG, value: lagRecords, labels });
      readings.push({ name: PARTITIONS, value: partitionCount, labels });
    }
  }
  return readings;
}

function sumsOf(partitions: readonly LocalReplica[]): ReadonlyMap<string, GroupSum> {
  const sums = new Map<string, GroupSum>();
  for (const { machine, raft } of partitions) {
    if (!raft.isLeaderReady) continue;
    const { state } = machine;
    for (const { group, offset, commitTimeUs } of state.kafkaOffsets.all()) {
      const sum = sums.get(group) ?? { lagRecords: 0, partitionCount: 0, commitTimeUs };
      sums.set(group, sum);
      sum.lagRecords += kafkaLagOf(offset, state);
      sum.partitionCount += 1;
      sum.commitTimeUs = Math.max(sum.commitTimeUs, commitTimeUs);
    }
  }
  return sums;
}

/** A group's ID is any text. Its label is short and has no control characters, and different IDs keep different labels. */
function labelOf(group: string): string {
  const label = visibleLine(group.replaceAll("\\", "\\\\"));
  if (label.length <= LABEL_LENGTH_MAX) return label;
  const hash = crc32(encodeText(group)).toString(16);
  return `${label.slice(0, LABEL_LENGTH_MAX).toWellFormed()}...${hash}`;
}
