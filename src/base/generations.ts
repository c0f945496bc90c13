/* The IDs of a topic that has grown, and of its partitions (ADR 57, ADR 109). */

import { partitionIdOf } from "./partitions.ts";

/** A topic from its creation, or from an addition of partitions, until the next addition. */
export interface Generation {
  /** The topic's ID during that time. */
  readonly id: number;
  readonly partitionCount: number;
  readonly createTimeUs: number;
  /** It began with a split, so the topic is partitioned by key. Either all generations after the first have this, or none. */
  readonly isSplit?: true;
}

/** Oldest first. Undefined for a topic that has never grown. */
export type Generations = readonly Generation[] | undefined;

/** The generation that added a partition. */
export function generationOf<G extends Generation>(
  generations: readonly G[] | undefined,
  partition: number,
): G | undefined {
  return generations?.find(({ partitionCount }) => partition < partitionCount);
}

/** The ID of a partition of a partitioned topic that may have grown. */
export function ownIdOf(topicId: number, generations: Generations, partition: number): number {
  const { id = topicId, partitionCount } = generationOf(generations, partition) ?? {};
  return partitionCount === 1 ? id : partitionIdOf(id, partition);
}

/** The ID of the partition from which a split has made the one with this ID; undefined if no split has. */
export function parentIdOf(partitionId: number, generations: Generations): number | undefined {
  const at = generations?.findLastIndex(({ id }) => id < partitionId) ?? -1;
  const [before, own] = [generations?.[at - 1], generations?.[at]];
  if (before === undefined || own?.isSplit !== true) return undefined;
  const partition = partitionId - partitionIdOf(own.id, 0);
  return ownIdOf(own.id, generations, partition % before.partitionCount);
}

/** All IDs that a topic has had. */
export function topicIdsOf(topicId: number, generations: Generations): number[] {
  return generations?.map(({ id }) => id) ?? [topicId];
}

/** Whether the topic has grown by splitting its partitions. */
export function hasSplit(generations: Generations): boolean {
  return generations?.at(-1)?.isSplit === true;
}

/** The IDs of the partitions from which one was split, oldest first, and then its own. Each is the ID of one that has had its keys. */
export function ancestorIdsOf(
  topicId: number,
  generations: Generations,
  partition: number,
): number[] {
  const counts = hasSplit(generations) ? generations?.map((one) => one.partitionCount) : undefined;
  const ancestors = new Set(counts?.map((count) => partition % count) ?? [partition]);
  return Array.from(ancestors, (ancestor) => ownIdOf(topicId, generations, ancestor));
}
