/* Chooses the number of partitions with which a topic that has split is restored (ADR 109). */

import { ownIdOf } from "../../base/generations.ts";
import { partitionName } from "../../base/partitions.ts";
import { splitCountOf } from "../../topics/state/splits.ts";
import { PartitionArchive } from "../format/partition-archive.ts";
import { beforeGrowth, membersOf, type WholeTopic } from "../format/partitioned-topics.ts";
import type { ArchiveStore } from "../stores/store.ts";
import { RestorePlanner } from "./restore-plan.ts";
import { lineageOf } from "./split-family.ts";

/**
 * The topic with the partitions that it had at that time. It has more if the archive has no state from before their split,
 * and fewer if it has none from after it. Each partition is present, and has the topic's layout.
 */
export async function asSplitAt(
  store: ArchiveStore,
  topic: WholeTopic,
  untilUs: number | undefined,
): Promise<WholeTopic> {
  const { clusterId, topicId, name, generations } = topic;
  const partitionCount = await countAt(store, topic, untilUs);
  const partitions = Array.from({ length: partitionCount }, (_, at) => ({
    clusterId,
    topicId: ownIdOf(topicId, generations, at),
    name: partitionName(name, at),
    state: undefined,
    life: 0,
    ...topic.partitions?.[at],
    generations,
    partitionCount,
  }));
  return beforeGrowth({ ...topic, partitions }, partitionCount);
}

async function countAt(
  store: ArchiveStore,
  topic: WholeTopic,
  untilUs: number | undefined,
): Promise<number> {
  const members = membersOf(topic);
  const savedCount = Math.max(...members.map(({ state }) => splitCountOf(lineageOf(state))));
  const [first, ...splits] = topic.generations ?? [];
  let count = first?.partitionCount ?? 1;
  // The time of a generation is by another clock than those of the records.
  const isSplitAt = async (timeUs: number) => {
    for (const { clusterId, topicId } of members) {
      const archive = await PartitionArchive.openToRestore(store, clusterId, topicId);
      const planner = RestorePlanner.of(archive, { layout: topic });
      if (await planner?.isSplitAt(timeUs, count)) return true;
    }
    return false;
  };
  for (const { partitionCount, createTimeUs } of splits) {
    if (partitionCount > savedCount) break;
    if (untilUs !== undefined && createTimeUs > untilUs && !(await isSplitAt(untilUs))) break;
    count = partitionCount;
  }
  return count;
}
