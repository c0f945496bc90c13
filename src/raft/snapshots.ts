import { EMPTY_BYTES } from "../base/bytes.ts";
import {
  CORE_STATE_BYTES_MAX,
  type CoreMessage,
  type CoreSnapshot,
  LARGE_STATE_BYTES_MAX,
} from "./core.ts";
import { messageSnapshot } from "./core-messages.ts";
import type { RaftNode } from "./raft-node.ts";

/** Bytes of one piece of a state that is sent beside its message. */
const PIECE_BYTES = 2 ** 20;

/**
 * Snapshots that were sent and not confirmed yet. The core sends nothing else to these replicas until it gets a
 * report.
 */
export class SentSnapshots {
  readonly #node: RaftNode;
  readonly #partitionId: number;
  /** Tick of the last progress, by replica. */
  readonly #ticks = new Map<number, number>();
  /** The last state that is too large for a message, until the next tick. */
  #large: { readonly index: number; readonly data: Uint8Array } | undefined;

  constructor(node: RaftNode, partitionId: number) {
    this.#node = node;
    this.#partitionId = partitionId;
  }

  get isIdle(): boolean {
    return this.#ticks.size === 0;
  }

  /**
   * Makes the snapshot that the core asks for. A state that is too large for a message is sent beside it, if all
   * members of the cluster support that.
   *
   * @returns undefined when the state is too large
   */
  pack(snapshot: CoreSnapshot): CoreSnapshot | undefined {
    const { index, data } = snapshot;
    if (data.length <= CORE_STATE_BYTES_MAX) return snapshot;
    const { logger } = this.#node.options;
    if (data.length > LARGE_STATE_BYTES_MAX) {
      logger.error("A snapshot is too large to send to a replica", {
        topicId: this.#partitionId,
        stateBytes: data.length,
      });
      return undefined;
    }
    this.#large = { index, data };
    return { ...snapshot, data: EMPTY_BYTES };
  }

  /** The pieces of a snapshot's state that is too large for its message. */
  besideOf(message: CoreMessage): readonly Uint8Array[] | undefined {
    const snapshot = messageSnapshot(message);
    const large = this.#large;
    if (large === undefined || snapshot?.data.length !== 0 || snapshot.index !== large.index) {
      return undefined;
    }
    const pieces: Uint8Array[] = [];
    for (let at = 0; at < large.data.length; at += PIECE_BYTES) {
      pieces.push(large.data.subarray(at, at + PIECE_BYTES));
    }
    return pieces;
  }

  sent(replicaId: number): void {
    this.#ticks.set(replicaId, this.#node.tick);
  }

  /** The replica is copying records: the snapshot does not count as lost. */
  progressed(replicaId: number): void {
    if (this.#ticks.has(replicaId)) this.#ticks.set(replicaId, this.#node.tick);
  }

  /**
   * A copy was interrupted. If the replica does not continue within an election time-out, the snapshot counts as
   * lost.
   */
  interrupted(replicaId: number): void {
    const last = this.#ticks.get(replicaId);
    const { electionTicks, snapshotTicksMax } = this.#node.limits;
    const lostTick = this.#node.tick + electionTicks - snapshotTicksMax;
    if (last !== undefined) this.#ticks.set(replicaId, Math.min(last, lostTick));
  }

  /** @returns true when one was sent there and not confirmed */
  ended(replicaId: number): boolean {
    return this.#ticks.delete(replicaId);
  }

  /** Call it at each tick. @returns the replicas without progress for too long, which are forgotten */
  takeSilent(): readonly number[] {
    const sinceTick = this.#node.tick - this.#node.limits.snapshotTicksMax;
    this.#large = undefined;
    const silent: number[] = [];
    for (const [replicaId, last] of this.#ticks) if (last < sinceTick) silent.push(replicaId);
    for (const replicaId of silent) this.#ticks.delete(replicaId);
    return silent;
  }
}
