import { elementAt, hasReason, type ProglogError } from "../../base/errors.ts";
import { parentIdOf } from "../../base/generations.ts";
import { topicOfName } from "../../base/partitions.ts";
import type { ArchivedTopic } from "../format/partition-archive.ts";
import type { ArchiveStore } from "../stores/store.ts";
import { ArchivedCut, cutHeads } from "./archived-cuts.ts";

export interface CutQuery {
  /** The partitions that are restored together. */
  readonly partitions: readonly ArchivedTopic[];
  readonly untilUs?: number | undefined;
  /** For a restore of all topics, the highest archived ID. A cut must not need a partition that has no upload yet. */
  readonly lastId?: number | undefined;
  /** The topics and partitions that a restore of all topics leaves out. */
  readonly skipped?: readonly string[];
}

/** A cut that a restore cannot use, and the partitions that prevent it. */
interface PassedCut {
  readonly cut: ArchivedCut;
  readonly lacking: readonly { readonly name: string }[];
}

/** Whether the last backup of a partition has had transactions. */
export function hasTransactions({ state }: Pick<ArchivedTopic, "state">): boolean {
  return state?.transactions !== undefined;
}

/** Whether transactions had used a partition by the time of its last backup or of the cut. */
export function isTransactional(cut: ArchivedCut, partition: ArchivedTopic): boolean {
  if (cut.wasDeleted(partition.topicId)) return false;
  return hasTransactions(partition) || (cut.member(cut.idOf(partition))?.lastUseUs ?? 0) > 0;
}

/** The partitions that keep a restore from using a cut, because it lacks their states or the archive lacks their records. */
export function findUncovered(
  cut: ArchivedCut,
  partitions: readonly ArchivedTopic[],
): ArchivedTopic[] {
  return partitions.filter((partition) => {
    const { topicId, state } = partition;
    if (cut.wasDeleted(topicId)) return false;
    const [id, parentId] = [cut.idOf(partition), parentIdOf(topicId, partition.generations)];
    // A child without a backup is restored from its parent's, which can reach only a cut before the split.
    if (state === undefined && parentId !== undefined)
      return id === topicId && (cut.member(id) ?? cut.member(parentId)) !== undefined;
    if (!hasTransactions(partition) && cut.member(id) === undefined) return false;
    return (cut.endOffsetOf(id) ?? Number.POSITIVE_INFINITY) > (state?.nextOffset ?? 0);
  });
}

function findLacking(cut: ArchivedCut, { partitions, lastId, skipped = [] }: CutQuery) {
  const isSkipped = (name: string) => skipped.includes(name) || skipped.includes(topicOfName(name));
  const unarchived = cut.members.filter(
    ({ id, name, objects }) => objects && id > (lastId ?? id) && !isSkipped(name),
  );
  // A deleted topic keeps the others at a cut before its deletion only if the restore names it.
  const deleted = partitions.filter(
    ({ topicId }) => lastId === undefined && cut.wasDeleted(topicId),
  );
  return [...findUncovered(cut, partitions), ...unarchived, ...deleted];
}

/** Searches the cuts of one cluster. A damaged one is passed over. */
export class CutChoice {
  /** The first damage that a search has met. */
  damage: ProglogError | undefined;
  /** The first cut that a search has passed over, although it could restore some of the partitions. */
  passed: PassedCut | undefined;
  readonly #store: ArchiveStore;
  readonly #clusterId: string;

  constructor(store: ArchiveStore, clusterId: string) {
    this.#store = store;
    this.#clusterId = clusterId;
  }

  /** @returns undefined if the cut has expired or is damaged */
  async load(number: number): Promise<ArchivedCut | undefined> {
    try {
      const stored = await cutHeads(this.#store, this.#clusterId).find(number);
      return stored && new ArchivedCut(this.#store, this.#clusterId, number, stored);
    } catch (error) {
      if (!hasReason(error, "ARCHIVE_DAMAGED")) throw error;
      this.damage ??= error;
      return undefined;
    }
  }

  /** The latest cut that can restore the partitions; undefined if there is none, or if they have had no transactions. */
  async findLatest(query: CutQuery): Promise<ArchivedCut | undefined> {
    const { partitions, untilUs } = query;
    if (!partitions.some(hasTransactions)) return undefined;
    for (const number of (await this.#numbersUntil(untilUs)).toReversed()) {
      const cut = await this.load(number);
      if (cut === undefined || cut.stored.timeUs > (untilUs ?? cut.stored.timeUs)) continue;
      const lacking = findLacking(cut, query);
      const captured = partitions.filter((one) => cut.member(cut.idOf(one))?.objects);
      // A cut before the first transaction of all these partitions says nothing about them.
      if (lacking.length === 0) return captured.length > 0 ? cut : undefined;
      if (findUncovered(cut, captured).length < captured.length) this.passed ??= { cut, lacking };
    }
    return undefined;
  }

  /** Rising. Some of them may be later, if a head is damaged or a clock was wrong. */
  async #numbersUntil(untilUs: number | undefined): Promise<readonly number[]> {
    const numbers = await cutHeads(this.#store, this.#clusterId).sequences();
    if (untilUs === undefined) return numbers;
    let [low, high] = [0, numbers.length];
    while (low < high) {
      const middle = Math.floor((low + high) / 2);
      const cut = await this.load(elementAt(numbers, middle));
      if ((cut?.stored.timeUs ?? 0) <= untilUs) low = middle + 1;
      else high = middle;
    }
    return numbers.slice(0, low);
  }
}
