/* The archives that have records or states of one restored partition, if its topic has split (ADR 109). */

import { elementAt } from "../../base/errors.ts";
import { type Generation, generationOf, hasSplit, ownIdOf } from "../../base/generations.ts";
import { allPartitions, parsePartitionName } from "../../base/partitions.ts";
import type { Lineage } from "../../topics/state/splits.ts";
import { splitCountOf } from "../../topics/state/splits.ts";
import { orderOf } from "../format/compacted-ranges.ts";
import type { ArchivedState } from "../format/heads.ts";
import { type ArchivedTopic, PartitionArchive } from "../format/partition-archive.ts";

/** All generations of a topic, and the number of partitions that it is restored with. */
export type RestoredLayout = Pick<ArchivedTopic, "generations" | "partitionCount">;

type ArchivePlace = Pick<PartitionArchive, "store" | "clusterId">;

export function lineageOf(state: ArchivedState | undefined): Lineage | undefined {
  return state && orderOf(state.bytes, state.nextOffset).lineage;
}

export class SplitFamily {
  readonly generations: readonly Generation[];
  readonly partition: number;
  /** That of the restored topic. */
  readonly partitionCount: number;
  readonly #place: ArchivePlace;
  readonly #opened = new Map<number, Promise<PartitionArchive>>();

  constructor(
    place: ArchivePlace,
    generations: readonly Generation[],
    partition: number,
    partitionCount: number,
  ) {
    this.#place = place;
    this.generations = generations;
    this.partition = partition;
    this.partitionCount = partitionCount;
  }

  /**
   * @param layout default: that of the partition's last backup
   * @returns undefined if the topic has not split
   */
  static of(archive: PartitionArchive, layout?: RestoredLayout): SplitFamily | undefined {
    const { head } = archive;
    const generations = layout?.generations ?? head?.generations;
    if (head === undefined || generations === undefined || !hasSplit(generations)) return undefined;
    const partition = parsePartitionName(head.name)?.partition ?? 0;
    const firstCount = generationOf(generations, partition)?.partitionCount ?? 1;
    const count = layout ? (layout.partitionCount ?? 1) : splitCountOf(lineageOf(head.state));
    return new SplitFamily(archive, generations, partition, Math.max(count, firstCount));
  }

  /** The partitions that later splits have made from this one, rising. */
  get heirs(): number[] {
    return allPartitions(this.generations.at(-1)?.partitionCount ?? 1).filter(
      (heir) => heir !== this.partition && heir % this.partitionCount === this.partition,
    );
  }

  /** The partition from which a split has made this one, as it was before. Undefined if the topic began with this one. */
  get parent(): SplitFamily | undefined {
    const before = this.generations.findLast((one) => one.partitionCount <= this.partition);
    if (before === undefined) return undefined;
    const { partitionCount: count } = before;
    return new SplitFamily(this.#place, this.generations, this.partition % count, count);
  }

  open(partition = this.partition): Promise<PartitionArchive> {
    const { store, clusterId } = this.#place;
    const id = ownIdOf(elementAt(this.generations, 0).id, this.generations, partition);
    const archive =
      this.#opened.get(partition) ?? PartitionArchive.openToRestore(store, clusterId, id);
    this.#opened.set(partition, archive);
    return archive;
  }

  /** Whether a state has all jobs of the restored partition: it is its own or an ancestor's, and precedes the later splits. */
  fits(state: ArchivedState): boolean {
    const lineage = lineageOf(state);
    const count = splitCountOf(lineage);
    if (lineage === undefined) return true;
    return count <= this.partitionCount && lineage.partition === this.partition % count;
  }
}
