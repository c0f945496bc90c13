/* The consistent cuts of one cluster in an archive (ADR 63): `CLUSTER/cuts/heads/` and `CLUSTER/cuts/states/`. */
import { codecOf, decodeWith } from "../../base/codec.ts";
import { parentIdOf } from "../../base/generations.ts";
import type { CutPartition, TakenCut } from "../../topics/transactions/cut.ts";
import { ExactRanges } from "../../topics/transactions/ranges.ts";
import { readHashed } from "../format/hashed-objects.ts";
import { type ArchivedState, Heads } from "../format/heads.ts";
import type { ArchivedTopic } from "../format/partition-archive.ts";
import type { StateObject } from "../format/state-layout.ts";
import { StateObjects } from "../format/state-objects.ts";
import type { ArchiveStore } from "../stores/store.ts";

/** A partition that transactions had used or read. */
export interface CutMember extends Pick<CutPartition, "id" | "name" | "lastUseUs" | "isQuiet"> {
  /** The cut needs its records below this offset. The state of a quiet partition may end earlier. */
  readonly endOffset: number;
  /**
   * The object with its {@link StoredMemberState}, followed by the objects of a large state. It is absent if transactions
   * had only read the partition, and otherwise if the cut cannot restore it.
   */
  readonly objects?: readonly StateObject[] | undefined;
  /**
   * The partition had neither transactions nor a backup, and is also in `others`. Its state was captured just after the
   * cut, in case a transaction advances its groups before its first backup. The cut does not depend on the partition.
   */
  readonly isOptional?: true;
}

export interface StoredCut extends Pick<TakenCut, "timeUs" | "nextTopicId" | "hasHidden"> {
  /** Names the directory of its objects. Consecutive cuts of one writer share it for up to an hour. */
  readonly series: number;
  readonly members: readonly CutMember[];
  /** The other partitions that were available. */
  readonly others: readonly (readonly [id: number, endOffset: number])[];
  /** Archived partitions with transactions that had been deleted. Not every backup can remove them from the list of topics. */
  readonly deletedIds?: readonly number[] | undefined;
}

/** Bytes are in base64. */
export interface StoredMemberState extends Omit<ArchivedState, "bytes"> {
  readonly bytes: string;
  /** See `CutState`. */
  readonly omitted: string;
}

export function cutHeads(store: ArchiveStore, clusterId: string): Heads<StoredCut> {
  return new Heads(store, `${clusterId}/cuts/heads/`);
}

/** Without a series, the parent of all their directories. */
export function statesDirectory(clusterId: string, series?: number): string {
  return `${clusterId}/cuts/states/${series === undefined ? "" : `${series}/`}`;
}

/** One cut of an archive. */
export class ArchivedCut {
  /** The sequence of its head, by which messages name it. */
  readonly number: number;
  readonly stored: StoredCut;
  /** The partitions that transactions had used or read. */
  readonly members: readonly CutMember[];
  readonly #store: ArchiveStore;
  readonly #directory: string;
  readonly #members: ReadonlyMap<number, CutMember>;
  readonly #others: ReadonlyMap<number, number>;

  constructor(store: ArchiveStore, clusterId: string, number: number, stored: StoredCut) {
    this.number = number;
    this.stored = stored;
    this.#store = store;
    this.#directory = statesDirectory(clusterId, stored.series);
    this.members = stored.members.filter(({ isOptional }) => !isOptional);
    this.#members = new Map(stored.members.map((member) => [member.id, member]));
    this.#others = new Map(stored.others);
  }

  member(id: number): CutMember | undefined {
    const member = this.#members.get(id);
    return member?.isOptional ? undefined : member;
  }

  /** The ID under which the cut has a partition. It is that of an ancestor if a later split has made the partition. */
  idOf({ topicId, generations }: Pick<ArchivedTopic, "topicId" | "generations">): number {
    const isLater = topicId >= this.stored.nextTopicId && !this.#members.has(topicId);
    const parentId = isLater ? parentIdOf(topicId, generations) : undefined;
    return parentId === undefined ? topicId : this.idOf({ topicId: parentId, generations });
  }

  wasDeleted(id: number): boolean {
    return this.stored.deletedIds?.includes(id) === true;
  }

  /** Where a partition ends at the cut; undefined if the cut cannot restore it. */
  endOffsetOf(id: number): number | undefined {
    const member = this.member(id);
    if (member === undefined) return id >= this.stored.nextTopicId ? 0 : this.#others.get(id);
    return member.lastUseUs > 0 && member.objects === undefined ? undefined : member.endOffset;
  }

  keyOf([sha256]: StateObject): string {
    return `${this.#directory}${sha256}`;
  }

  /**
   * @returns undefined if the cut has no state of the partition
   * @throws ARCHIVE_DAMAGED, and what the store throws
   */
  async loadState(
    id: number,
  ): Promise<{ readonly state: ArchivedState; readonly omitted: ExactRanges } | undefined> {
    const [object] = this.#members.get(id)?.objects ?? [];
    if (object === undefined) return undefined;
    const json = await readHashed(this.#store, this.keyOf(object), object[1]);
    const { omitted, bytes, ...rest }: StoredMemberState = JSON.parse(
      new TextDecoder().decode(json),
    );
    const states = new StateObjects(this.#store, this.#directory);
    return {
      state: await states.load({ ...rest, bytes: new Uint8Array(Buffer.from(bytes, "base64")) }),
      omitted: decodeWith(codecOf(ExactRanges), Buffer.from(omitted, "base64")),
    };
  }
}
