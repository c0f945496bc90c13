import { decodeWith } from "../../base/codec.ts";
import { ProglogError } from "../../base/errors.ts";
import { forEachOf } from "../../base/for-each.ts";
import { Serial } from "../../base/serial.ts";
import { HOUR_MS } from "../../base/units.ts";
import {
  type ClusterCuts,
  CUT_STATE,
  type CutPartition,
  type CutState,
  type TakenCut,
} from "../../topics/transactions/cut.ts";
import { putHashed } from "../format/hashed-objects.ts";
import type { ArchivedState, Heads } from "../format/heads.ts";
import { StateObjects } from "../format/state-objects.ts";
import { hashInSteps } from "../stores/hashing.ts";
import type { ArchiveStore } from "../stores/store.ts";
import {
  ArchivedCut,
  type CutMember,
  cutHeads,
  type StoredCut,
  type StoredMemberState,
  statesDirectory,
} from "./archived-cuts.ts";

/** A writer must be replaced after this time. The cleanup relies on it: no cut refers to a much older object. */
export const SERIES_MS_MAX = HOUR_MS;

const CONCURRENT_STATES_MAX = 8;
const COMMIT_ATTEMPTS_MAX = 10;

interface SavedMember {
  readonly member: CutMember;
  /** Set if the state is large: the next one reuses its objects. */
  readonly large: { readonly states: StateObjects; readonly state: ArchivedState } | undefined;
}

/** Writes a series of cuts, which share the objects of unchanged states. */
export class CutWriter {
  readonly #store: ArchiveStore;
  readonly #source: Pick<ClusterCuts, "read">;
  readonly #saved = new Map<number, SavedMember>();
  /** Only one state of several pieces is in memory at a time. */
  readonly #largeStates = new Serial();
  #series: number | undefined;
  #heads: Heads<StoredCut> | undefined;

  constructor(store: ArchiveStore, source: Pick<ClusterCuts, "read">) {
    this.#store = store;
    this.#source = source;
  }

  /** Whether the series has a state of the partition that no transaction has changed since. */
  hasState({ id, lastUseUs }: Pick<CutPartition, "id" | "lastUseUs">): boolean {
    const member = this.#saved.get(id)?.member;
    return member?.isQuiet === true && member.lastUseUs === lastUseUs;
  }

  /**
   * @param isWanted the states of the other partitions are not saved
   * @param captureOptional gives the state of a partition without transactions, if it is to be saved
   * @throws what the store and the source throw
   */
  async write(
    taken: TakenCut & Pick<StoredCut, "deletedIds">,
    isWanted = (_partition: CutPartition) => true,
    captureOptional?: (partition: CutPartition) => Promise<CutState | undefined>,
  ): Promise<ArchivedCut> {
    const { clusterId, timeUs, nextTopicId, hasHidden, deletedIds } = taken;
    this.#series ??= taken.id;
    const members: CutMember[] = [];
    const others: CutPartition[] = [];
    await forEachOf(taken.partitions, CONCURRENT_STATES_MAX, async (partition) => {
      const { id, name, lastUseUs, isQuiet, isInput, logEndOffset: endOffset } = partition;
      if (lastUseUs === 0 && !isInput) return void others.push(partition);
      const member = { id, name, lastUseUs, isQuiet, endOffset };
      const needsState = lastUseUs > 0 && isWanted(partition);
      members.push(needsState ? await this.#withState(taken, member, partition.nodeId) : member);
    });
    // After the states that the servers keep only for a time.
    await forEachOf(others.filter(isWanted), CONCURRENT_STATES_MAX, async (partition) => {
      const state = await captureOptional?.(partition);
      if (state === undefined) return;
      const { id, name, logEndOffset: endOffset } = partition;
      const member = { id, name, lastUseUs: 0, isQuiet: true, endOffset };
      const { objects } = await this.#putState(clusterId, member, state);
      members.push({ ...member, objects, isOptional: true });
    });
    members.sort((left, right) => left.id - right.id);
    const cut = {
      timeUs,
      nextTopicId,
      hasHidden,
      series: this.#series,
      members,
      others: others.map(({ id, logEndOffset }) => [id, logEndOffset] as const),
      deletedIds,
    };
    return new ArchivedCut(this.#store, clusterId, await this.#commit(clusterId, cut), cut);
  }

  /** @returns `member` itself if its state is unavailable */
  async #withState(
    taken: TakenCut,
    member: CutMember,
    nodeId: string | undefined,
  ): Promise<CutMember> {
    if (nodeId === undefined) return member;
    if (this.hasState(member))
      return { ...member, objects: this.#saved.get(member.id)?.member.objects };
    const readAt = (position: number) =>
      this.#source.read({ cutId: taken.id, nodeId, name: member.name, position });
    const first = await readAt(0);
    if (first === undefined) return member;
    const save = async () => {
      const bytes = new Uint8Array(first.totalBytes);
      for (let position = 0; position < bytes.length;) {
        const piece = position === 0 ? first : await readAt(position);
        if (!piece?.bytes.length) return member;
        bytes.set(piece.bytes, position);
        position += piece.bytes.length;
      }
      return await this.#putState(taken.clusterId, member, decodeWith(CUT_STATE, bytes));
    };
    return await (first.totalBytes > first.bytes.length ? this.#largeStates.run(save) : save());
  }

  async #putState(
    clusterId: string,
    described: CutMember,
    { state: bytes, omitted, ...extent }: CutState,
  ): Promise<CutMember> {
    const previous = this.#saved.get(described.id)?.large;
    const states =
      previous?.states ?? new StateObjects(this.#store, statesDirectory(clusterId, this.#series));
    const state = await states.save({ ...extent, bytes }, previous?.state);
    const stored: StoredMemberState = {
      ...state,
      bytes: Buffer.from(state.bytes).toString("base64"),
      omitted: Buffer.from(omitted).toString("base64"),
    };
    const json = new TextEncoder().encode(JSON.stringify(stored));
    const object = [await hashInSteps([json]), json.length] as const;
    await putHashed(this.#store, states.keyOf(object), [json]);
    const objects = [object, ...(state.large?.objects ?? [])];
    const member = { ...described, endOffset: extent.nextOffset, objects };
    this.#saved.set(member.id, { member, large: state.large && { states, state } });
    return member;
  }

  /** @returns the number of the cut */
  async #commit(clusterId: string, cut: StoredCut): Promise<number> {
    const heads = this.#heads ?? cutHeads(this.#store, clusterId);
    if (this.#heads === undefined) await heads.refreshWhole();
    // After a failure, the heads are listed again.
    this.#heads = undefined;
    for (let attempt = 0; attempt < COMMIT_ATTEMPTS_MAX; attempt += 1) {
      if (!(await heads.commit(cut))) continue;
      this.#heads = heads;
      return heads.sequence;
    }
    const message = `Cannot save a cut in ${this.#store.name}: every attempt conflicted with another writer`;
    throw new ProglogError("ARCHIVE_UNAVAILABLE", message);
  }
}
