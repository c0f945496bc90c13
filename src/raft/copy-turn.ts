import type { QueuedCopy } from "./copy-queue.ts";
import type { CoreMessage, CoreSnapshot } from "./core.ts";
import { messageFrom, messageTerm, rejectionOf } from "./core-messages.ts";
import type { RaftNode } from "./raft-node.ts";
import type { RaftEnvelope } from "./state-machine.ts";

/** The part of a replica that is needed here. */
export interface CopyingReplica {
  readonly partitionId: number;
  readonly replicaId: number;
  readonly term: number;
  /** A write of its files has found no space, and waits for some. */
  readonly isWaitingForSpace: boolean;
  /** Processes the message of a snapshot as if it arrived now. Must not throw. */
  receiveSnapshotAgain(fromNode: string, envelope: RaftEnvelope): void;
  send(to: number, message: CoreMessage, carried: undefined): boolean;
}

/** What is remembered of the last snapshot that a leader has offered. */
interface Offer {
  readonly fromReplica: number;
  readonly term: number;
  readonly voters: readonly number[];
  /** The answer that makes a leader of any version send a new snapshot at its next heartbeat. */
  readonly rejection: CoreMessage;
}

/**
 * One replica's place in the node's `CopyQueue`.
 *
 *                 ┌─ gives way ┐
 *                 ▼            │
 *     idle ──▶ waiting ──▶ installing ──▶ idle
 *                 │           ▲  │
 *                 └─▶ asking ─┘◀─┘
 *
 * For Raft, a snapshot that waits is a message that is delayed. The replica asks for a new one, and keeps its turn meanwhile,
 * if there was no room to keep the old one, or if that could not be installed: the leader may have trimmed or compacted its
 * records since.
 */
export class CopyTurn implements QueuedCopy {
  spareVoters = 0;
  source = "";
  readonly #node: RaftNode;
  readonly #replica: CopyingReplica;
  #phase: "idle" | "waiting" | "asking" | "installing" = "idle";
  #offer: Offer | undefined;
  #kept: { readonly fromNode: string; readonly envelope: RaftEnvelope } | undefined;
  /** The snapshot that is being installed has waited. */
  #isDelayed = false;
  #askedTick = 0;

  constructor(node: RaftNode, replica: CopyingReplica) {
    this.#node = node;
    this.#replica = replica;
  }

  get isIdle(): boolean {
    return this.#phase === "idle";
  }

  /** True if the running copy should give way to another one. */
  get isOver(): boolean {
    return this.#node.copies.isTurnOver(this);
  }

  /** @returns true if the snapshot may be installed now. Otherwise it, or a newer one, is received again later */
  tryBegin(fromNode: string, envelope: RaftEnvelope, { conf, index }: CoreSnapshot): boolean {
    const { copies } = this.#node;
    const { message, payloads = [] } = envelope;
    this.#offer = {
      fromReplica: messageFrom(message),
      term: messageTerm(message),
      voters: conf.voters,
      rejection: rejectionOf(message, index),
    };
    this.#kept = undefined;
    this.source = fromNode;
    this.#updateUrgency(this.#offer);
    if (copies.tryBegin(this)) {
      this.#phase = "installing";
      return true;
    }
    this.#phase = "waiting";
    const bytes = payloads.reduce((sum, { length }) => sum + length, message.length);
    // The message may be a view of a much larger buffer, and pooled payloads are used again.
    if (copies.wait(this, bytes)) this.#kept = { fromNode, envelope: copyOf(envelope) };
    return false;
  }

  onTurn(): void {
    const kept = this.#kept;
    this.#kept = undefined;
    if (kept === undefined) {
      this.#ask();
      return;
    }
    this.#isDelayed = true;
    this.#replica.receiveSnapshotAgain(kept.fromNode, kept.envelope);
    if (this.#phase === "waiting") this.end();
  }

  /** The installation has failed. Unless its snapshot had waited, the leader sends a new one when it notices that. */
  failed(): void {
    if (this.#isDelayed) this.#ask();
    else this.end();
  }

  /** The copy has stopped for another one, and waits again. Its leader may have sent everything, and then notices nothing. */
  giveWay(): void {
    if (this.#phase !== "installing") return;
    const { copies } = this.#node;
    this.#phase = "waiting";
    this.#isDelayed = false;
    copies.leave(this);
    if (copies.tryBegin(this)) this.#ask();
    else copies.wait(this, 0);
  }

  end(): void {
    this.#phase = "idle";
    this.#offer = undefined;
    this.#kept = undefined;
    this.#isDelayed = false;
    this.#node.copies.leave(this);
  }

  /** Call it at each tick. */
  tick(): void {
    const offer = this.#offer;
    if (offer === undefined) return;
    this.#updateUrgency(offer);
    if (this.#shouldGiveUp(offer)) this.end();
  }

  #shouldGiveUp(offer: Offer): boolean {
    const node = this.#node;
    const { partitionId, term, isWaitingForSpace } = this.#replica;
    // A copy that waits for room on the disk must not hold up the one whose snapshot would free some.
    if (this.#phase === "installing") return isWaitingForSpace;
    const isUnanswered =
      this.#phase === "asking" && node.tick - this.#askedTick > node.limits.snapshotTicksMax;
    return isUnanswered || term > offer.term || node.isDown(partitionId, offer.fromReplica);
  }

  #ask(): void {
    const offer = this.#offer;
    if (offer === undefined) return;
    this.#phase = "asking";
    this.#isDelayed = false;
    this.#askedTick = this.#node.tick;
    this.#replica.send(offer.fromReplica, offer.rejection, undefined);
  }

  #updateUrgency({ voters }: Offer): void {
    const { partitionId, replicaId } = this.#replica;
    const isPresent = (voter: number) =>
      voter !== replicaId && !this.#node.isAbsent(partitionId, voter);
    this.spareVoters = voters.filter(isPresent).length - (Math.floor(voters.length / 2) + 1);
  }
}

function copyOf({ message, payloads, ...route }: RaftEnvelope): RaftEnvelope {
  const copy = (bytes: Uint8Array) => new Uint8Array(bytes);
  return { ...route, sources: undefined, message: copy(message), payloads: payloads?.map(copy) };
}
