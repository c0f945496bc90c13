import { LEVELS } from "../../../../src/base/features.ts";
import { ownIdOf } from "../../../../src/base/generations.ts";
import { parsePartitionName } from "../../../../src/base/partitions.ts";
import { splitOfChild } from "../../../../src/cluster/replicas/seeds.ts";
import type { CatalogueEntry } from "../../../../src/metadata/catalogue-topics.ts";
import { placementSumOf } from "../../../../src/metadata/topic-commands.ts";
import type { Turn } from "./turn.ts";

/** A topic is split until it has so many partitions. */
export const SPLIT_COUNT_MAX = 4;

/** The first split skips the checks of a request, so that it can begin while replicas are down or behind. */
export function splitTopic({ draw, leader: { entry, handle, node } }: Turn) {
  const count = handle.splitGate.partitionCount;
  if (!node.work.hasLevel(LEVELS.splits) || count >= SPLIT_COUNT_MAX) return undefined;
  const partitionCount = draw.one([2 * count, 2 * count, SPLIT_COUNT_MAX]);
  if (count > 1)
    return node.topics.grow(
      entry.name,
      { partitionCount, isByClient: false, validateOnly: false },
      {},
    );
  const topic = { name: entry.name, topicId: entry.id, topicCountMax: 100 };
  const { catalogue } = node.work;
  const placementSum = placementSumOf(catalogue.state.partitionsOf(entry.name));
  return catalogue.submit({ kind: "split", ...topic, partitionCount, placementSum });
}

/** Undefined unless the partition is the child of a split. */
export function originOf(entry: CatalogueEntry) {
  const split = splitOfChild(entry);
  if (split === undefined) return undefined;
  const { partition = 0 } = parsePartitionName(entry.name) ?? {};
  return { parentId: ownIdOf(0, entry.generations, split.parent), count: split.count, partition };
}
