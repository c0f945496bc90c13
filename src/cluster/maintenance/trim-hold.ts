/*
 * A replica finds its erased records by their tombstones. The copy of a delayed record can follow its tombstone, so a trim that
 * removes only the tombstone must wait until the replicas have erased the copy (ADR 107).
 */

import { ProglogError } from "../../base/errors.ts";
import { pause } from "../../base/pause.ts";
import { membersOf } from "../../raft/core.ts";
import { coveredCountOf, rewrittenCountOf } from "../../topics/state/erasure-point.ts";
import { erasedBelow, firstAddedBy } from "../../topics/state/tombstone-removal.ts";
import type { LocalNode } from "../local-node.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import { askReplica } from "./ask-replica.ts";
import type { KeyErasurePlanner } from "./key-erasure.ts";

const PAUSE_MS = 100;

/** The replicas that a leader has found to be down in its term. */
interface Absences {
  readonly term: number;
  /** By replica ID: it has no record from this offset on. */
  readonly ends: ReadonlyMap<number, number>;
}

export class TrimHold {
  readonly #node: LocalNode;
  readonly #planner: KeyErasurePlanner;
  readonly #absences = new WeakMap<LocalReplica, Absences>();

  constructor(node: LocalNode, planner: KeyErasurePlanner) {
    this.#node = node;
    this.#planner = planner;
  }

  /** The leader calls this in every round. A replica that is down then holds trims only until they pass its last record. */
  noteAbsences(replica: LocalReplica): void {
    const { machine, raft } = replica;
    if (machine.state.delays.copies.end === 0) return void this.#absences.delete(replica);
    const down = [...membersOf(raft.conf)].filter((id) => this.#isDown(replica, id));
    const endOf = (id: number) => this.#endOf(replica, id) ?? machine.state.nextOffset;
    const ends = new Map(down.map((id) => [id, endOf(id)]));
    this.#absences.set(replica, { term: raft.term, ends });
  }

  /** The IDs of the replicas that may still need a tombstone below `beforeOffset`. */
  async findHolders(replica: LocalReplica, beforeOffset: number): Promise<number[]> {
    const { delays, keyErasure, startOffset, tombstoneRemoval } = replica.machine.state;
    const endOffset = Math.min(beforeOffset, keyErasure.endOffset);
    const copiesEnd = Math.min(delays.copies.end, keyErasure.recordsEnd);
    if (endOffset <= startOffset || copiesEnd <= beforeOffset) return [];
    const ids = [...membersOf(replica.raft.conf)];
    const counts = await Promise.all(ids.map((id) => this.#ask(replica, id)));
    const wanted = coveredCountOf(keyErasure, endOffset);
    const behind = ids.filter((_, at) => (counts[at] ?? wanted) < wanted);
    if (behind.length > 0) return behind;
    // Of a replica that does not answer, the state or an earlier report may say that it has finished.
    const unsureFrom = firstAddedBy(erasedBelow(keyErasure, endOffset), tombstoneRemoval.erased);
    if (unsureFrom >= endOffset) return [];
    const unfinished = this.#planner.unfinishedIds(replica, endOffset);
    if (unfinished.every((id) => counts[ids.indexOf(id)] !== undefined)) return [];
    // It could also get the copy from a journal that has not been purged.
    return unfinished.filter((id) => (this.#endOf(replica, id) ?? Infinity) > beforeOffset);
  }

  /**
   * Waits until the trim is not held any more. A full disk may need the trim for its erasure, so it only delays the trim.
   * @param endMs in monotonic time
   * @throws ERASURE_PENDING
   */
  async wait(replica: LocalReplica, beforeOffset: number, endMs: number): Promise<void> {
    const { clock, raft: host } = this.#node;
    const { entry, raft } = replica;
    while (raft.isLeaderReady) {
      const holders = await this.findHolders(replica, beforeOffset);
      if (holders.length === 0) return;
      if (clock.monotonicMs() >= endMs) {
        if (raft.isDiskFull || raft.conf.voters.some((id) => host.isFull(entry.id, id))) return;
        const nodeIds = holders.flatMap((id) => host.nodeOf(entry.id, id) ?? []);
        throw held(entry.name, nodeIds.sort());
      }
      await pause(clock, PAUSE_MS);
    }
  }

  #endOf(replica: LocalReplica, replicaId: number): number | undefined {
    const known = this.#absences.get(replica);
    const isValid = known?.term === replica.raft.term && this.#isDown(replica, replicaId);
    return isValid ? known.ends.get(replicaId) : undefined;
  }

  #isDown({ entry }: LocalReplica, replicaId: number): boolean {
    const nodeId = this.#node.raft.nodeOf(entry.id, replicaId);
    return nodeId === undefined || this.#node.directory.isUp(nodeId) === false;
  }

  async #ask({ entry, machine }: LocalReplica, replicaId: number): Promise<number | undefined> {
    if (replicaId === entry.replicaId) return rewrittenCountOf(machine);
    return await askReplica(
      this.#node,
      { partitionId: entry.id, replicaId },
      "rewritten",
      entry.id,
    );
  }
}

function held(topic: string, nodeIds: readonly string[]): ProglogError {
  const servers = `${nodeIds.length === 1 ? "server" : "servers"} ${nodeIds.join(", ")}`;
  return new ProglogError(
    "ERASURE_PENDING",
    `Cannot trim topic "${topic}" yet: ${servers} may need its tombstones to erase the copies of delayed records`,
    { metadata: { topic, waitingFor: "servers", servers: nodeIds.join(","), outcome: "none" } },
  );
}
