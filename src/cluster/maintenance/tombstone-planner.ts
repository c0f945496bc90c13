import { membersOf } from "../../raft/core.ts";
import { NONE } from "../../storage/sorted-runs/selection.ts";
import { oldestOpenOf } from "../../topics/groups/lag.ts";
import { undecidedEndOf } from "../../topics/keys/deletion-lookups.ts";
import { UNKNOWN } from "../../topics/keys/key-query.ts";
import type { KeyErasure } from "../../topics/state/erasure-point.ts";
import type { PartitionState } from "../../topics/state/partition-state.ts";
import {
  below,
  commonOf,
  type ErasedTombstones,
  firstAddedBy,
} from "../../topics/state/tombstone-removal.ts";
import type { LocalNode } from "../local-node.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import { askReplica } from "./ask-replica.ts";
import type { KeyErasurePlanner } from "./key-erasure.ts";

/** The leader's part in the removal of tombstones: see `topics/state/tombstone-removal.ts`. */
export class TombstonePlanner {
  readonly #node: LocalNode;
  readonly #keyErasure: KeyErasurePlanner;
  readonly #signal: AbortSignal;
  /** The erasures that have no tombstones left to remove. */
  readonly #exhausted = new WeakSet<KeyErasure>();

  constructor(node: LocalNode, keyErasure: KeyErasurePlanner, signal: AbortSignal) {
    this.#keyErasure = keyErasure;
    this.#node = node;
    this.#signal = signal;
  }

  /** Proposes the steps that are due. The topic must not be compacted. */
  async plan(replica: LocalReplica): Promise<void> {
    const { state } = replica.machine;
    if (state.settings.removesTombstones === undefined || !this.#node.clockWatch.isTrusted) return;
    const isWaiting = () =>
      state.tombstoneRemoval.erased.mark > state.tombstoneRemoval.removed.mark;
    if (isWaiting()) await this.#removeIfDue(replica);
    if (!isWaiting()) await this.#noteErased(replica);
  }

  async #noteErased(replica: LocalReplica): Promise<void> {
    const { handle, machine } = replica;
    const { keyErasure, tombstoneRemoval } = machine.state;
    const { removed } = tombstoneRemoval;
    if (this.#exhausted.has(keyErasure)) return;
    const isErased = machine.savedKeysErasedOffset >= keyErasure.endOffset;
    const own = machine.erasedTombstones;
    const from = firstAddedBy(own, removed);
    const last = await machine.tombstones.lastIn({ ...own, from });
    if (last === NONE && isErased) this.#exhausted.add(keyErasure);
    if (last === NONE || last === UNKNOWN) return;
    // Readers below the end of a step can be refused, so it ends with a tombstone.
    const erased = await this.#erasedByAll(replica, below(own, Math.max(last + 1, removed.before)));
    if (erased !== undefined && firstAddedBy(erased, removed) < erased.before)
      await handle.noteErased(erased);
  }

  async #removeIfDue(replica: LocalReplica): Promise<void> {
    const { handle, machine } = replica;
    const { erased, erasedTimeUs } = machine.state.tombstoneRemoval;
    const { deletionRetentionMs, deduplicationWindowMs } = machine.effectiveSettings;
    const idsMs = looksUpIds(machine.state) ? deduplicationWindowMs : 0;
    const retentionUs = Math.max(deletionRetentionMs, idsMs) * 1_000;
    // The members of a consumer group get no error for a missed tombstone.
    const isNeeded = () =>
      [...machine.state.groups.all()].some(
        ({ state }) => state.settings.skipsTombstones !== 1 && oldestOpenOf(state) < erased.before,
      );
    if (this.#node.clock.wallUs() - erasedTimeUs < retentionUs || isNeeded()) return;
    // The state of an HTTP stream would otherwise count again.
    if (!(await this.#keyErasure.deleteRemnants(replica))) return;
    // A repair may have brought erased records back since the replicas were asked.
    const confirmed = await this.#erasedByAll(replica, commonOf(erased, machine.erasedTombstones));
    if (confirmed?.before === erased.before && !isNeeded() && !machine.copies.holdsPlans)
      await handle.removeTombstones(erased.mark);
  }

  /** Those of `own` that the other voters and learners have erased too. It is undefined if one of them does not say. */
  async #erasedByAll(
    { entry, raft, checkpointer }: LocalReplica,
    own: ErasedTombstones,
  ): Promise<ErasedTombstones | undefined> {
    const { conf, term } = raft;
    let erased = own;
    for (const replicaId of membersOf(conf)) {
      if (replicaId === checkpointer.replicaId) continue;
      const request = { partitionId: entry.id, replicaId };
      const asked = { ...request, signal: this.#signal };
      const theirs = await askReplica(this.#node, asked, "tombstones", request);
      if (!theirs) return undefined;
      erased = commonOf(erased, theirs.erased);
    }
    return raft.term === term && raft.conf === conf ? erased : undefined;
  }
}

/** Whether the state lacks some of what it takes to recognize a repeated record ID, so that the tombstones are searched. */
function looksUpIds(state: PartitionState): boolean {
  return state.hasIds && (state.ids.evicted !== undefined || undecidedEndOf(state) > 0);
}
