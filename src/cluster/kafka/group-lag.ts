import type { CatalogueEntry } from "../../metadata/catalogue-topics.ts";
import { KAFKA_LEVEL } from "../../metadata/feature-levels.ts";
import { kafkaLagOf } from "../../topics/kafka-offsets.ts";
import { partitionOf } from "../../topics/partitioning.ts";
import type { LocalNode } from "../replicas/reconciler.ts";
import type { KafkaGroupLag, KafkaGroupLags } from "./kafka-cluster.ts";
import { scanOffsets } from "./offset-scan.ts";

/** See `KafkaCluster.lags`. It does not wait for elections. @param entries partitions of one topic */
export async function readLags(
  node: LocalNode,
  entries: readonly CatalogueEntry[],
): Promise<KafkaGroupLags> {
  if (!node.hasLevel(KAFKA_LEVEL)) return { groups: [], unknownPartitions: [] };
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
