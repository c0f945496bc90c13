import { elementAt } from "../../base/errors.ts";
import { ifSound } from "../../storage/errors.ts";
import { recordsOfPrefix } from "../../topics/keys/key-format.ts";
import { ALWAYS_WAIT, UNKNOWN } from "../../topics/keys/key-query.ts";
import { StreamRecordsEnd } from "../../topics/keys/stream-records-end.ts";
import {
  type Deletion,
  findDeletedProducers,
  findDeletedStates,
  findLatest,
  PAGE_RECORDS,
} from "../../topics/keys/stream-search.ts";
import { CAUSE_DELETE_KEYS, type DeletionCause } from "../../topics/records/deletion-cause.ts";
import { PRODUCERS_PREFIX, STREAM_NAME_BYTES_MAX } from "../../topics/records/stream-keys.ts";
import { namesStates } from "../../topics/records/stream-records.ts";
import { erasesKeys, erasingRangeOf, waitingRangeOf } from "../../topics/state/erasure-point.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import { deleteKeys } from "./own-tombstones.ts";

const PRODUCERS = recordsOfPrefix(PRODUCERS_PREFIX);

/**
 * Appends tombstones for the bookkeeping records of the HTTP streams whose keys wait for an erasure, so that it removes them
 * too (ADR 33). It belongs to one term of a leader.
 */
export class StreamRemnants {
  readonly #replica: LocalReplica;
  readonly #streamsEnd: StreamRecordsEnd;
  /** The tombstones below this offset were looked at. */
  #done: { readonly erasesAll: boolean; readonly removes: boolean; offset: number } | undefined;

  constructor(replica: LocalReplica) {
    this.#replica = replica;
    this.#streamsEnd = new StreamRecordsEnd(replica.machine.state, replica.machine.keys);
  }

  /**
   * @returns false if it must be called again, because the key index is not ready or a stream has changed
   * @throws as `Partition.produce`.
   */
  async delete(): Promise<boolean> {
    const { machine } = this.#replica;
    const { state, tombstones } = machine;
    if (!erasesKeys(state)) return true;
    const { before: end, markedFrom } = erasingRangeOf(state);
    const erasesAll = markedFrom === undefined;
    const removes = state.settings.removesTombstones !== undefined;
    if (this.#done?.erasesAll !== erasesAll || this.#done.removes !== removes) {
      // An earlier leader may have missed a state, which would count again when the tombstone of its stream has left.
      const first = removes ? state.tombstoneRemoval.removed.before : state.stableOffset;
      const offset = Math.min(first, waitingRangeOf(state)?.from ?? first);
      this.#done = { erasesAll, removes, offset };
    }
    const done = this.#done;
    const before = Math.min(state.stableOffset, end);
    if (done.offset >= before) return true;
    // The other topics of a round would wait for it.
    if (machine.keys.isBehind) return false;
    if ((await this.#streamsEnd.find()) <= state.startOffset) done.offset = before;
    for (let at = done.offset; at < before; done.offset = at) {
      const offsets = await tombstones.list(
        { from: at, before, markedFrom },
        PAGE_RECORDS,
        ALWAYS_WAIT,
      );
      if (offsets === UNKNOWN) return false;
      const next =
        offsets.length < PAGE_RECORDS ? before : elementAt(offsets, PAGE_RECORDS - 1) + 1;
      const page = { from: at, before: next, deferredFrom: 0 };
      const requested = await tombstones.list(page, PAGE_RECORDS, ALWAYS_WAIT);
      if (requested === UNKNOWN) return false;
      const others = offsets.filter((offset) => !requested.includes(offset));
      if (!(await this.#deleteFor(requested, before, CAUSE_DELETE_KEYS))) return false;
      if (!(await this.#deleteFor(others, before, undefined))) return false;
      at = next;
    }
    return true;
  }

  /** Deletes the bookkeeping for the tombstones at these offsets, which are below `before`. */
  async #deleteFor(offsets: readonly number[], before: number, cause: DeletionCause | undefined) {
    const { machine } = this.#replica;
    const deletions = await this.#read(offsets);
    if (deletions.length === 0) return true;
    const { nextOffset } = machine.state;
    const states = await findDeletedStates(machine, deletions, nextOffset);
    if (!(await deleteKeys(this.#replica, states, nextOffset, cause))) return false;
    if ((await findLatest(machine, PRODUCERS, { from: 0, before }).next()).done) return true;
    for (const deletion of deletions) {
      const { stableOffset } = machine.state;
      for await (const keys of findDeletedProducers(machine, deletion))
        if (!(await deleteKeys(this.#replica, keys, stableOffset, cause))) return false;
    }
    return true;
  }

  /** The tombstones at these offsets that may delete a stream. */
  async #read(offsets: readonly number[]): Promise<Deletion[]> {
    const { tombstones } = this.#replica.machine;
    const deletions: Deletion[] = [];
    for (let at = 0; at < offsets.length;) {
      for (const name of (await ifSound(tombstones.firstKeysAt(offsets.slice(at)))) ?? [
        undefined,
      ]) {
        if (name !== undefined && name.length <= STREAM_NAME_BYTES_MAX && !namesStates(name))
          deletions.push({ name: new Uint8Array(name), offset: elementAt(offsets, at) });
        at += 1;
      }
    }
    return deletions;
  }
}
