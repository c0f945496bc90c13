import { concat } from "../base/bytes.ts";
import type { Logger } from "../base/environment.ts";
import { assert } from "../base/errors.ts";
import { type CopyingReplica, CopyTurn } from "./copy-turn.ts";
import type { CoreMessage, CoreSnapshot } from "./core.ts";
import { messageTo, rejectionOf } from "./core-messages.ts";
import type { RaftNode } from "./raft-node.ts";
import type { OfferedSnapshot, RaftEnvelope, SnapshotStore } from "./state-machine.ts";

type Ending = "done" | "failed" | "aborted";

interface ReceivedSnapshot {
  readonly fromNode: string;
  readonly envelope: RaftEnvelope;
  readonly snapshot: CoreSnapshot;
}

/** A snapshot that is being installed. */
interface SnapshotOffer extends OfferedSnapshot {
  readonly message: CoreMessage;
  /** Aborted when another leader has sent one, or its turn is over. */
  readonly abort: AbortController;
}

/** The part of a replica that is needed here. */
export interface InstallingReplica extends CopyingReplica {
  readonly isDiskFull: boolean;
  attemptFailed(error: unknown): void;
  /** Resolves when no entry is being applied. */
  whenApplied(): Promise<void> | undefined;
  /** The core gets the snapshot's message. @returns true when it wants the snapshot persisted */
  stepSnapshot(message: CoreMessage): boolean;
  /** Entries can be applied again. */
  installEnded(): void;
}

/**
 * Installs the snapshots that leaders send to a replica that is behind, one at a time:
 *
 *     wait      until the node has room for another copy
 *     copy      the records that belong to it are copied from another replica, and synced
 *     step      only then the core sees it: a replica never acknowledges data that it has not stored
 *     mark      the core wants it persisted, so the journal writes a mark
 *     commit    the state machine takes over its state
 */
export class SnapshotInstaller {
  readonly #replica: InstallingReplica;
  readonly #store: SnapshotStore;
  readonly #logger: Logger;
  readonly #turn: CopyTurn;
  #current: SnapshotOffer | undefined;
  /** A snapshot of another leader. It is installed when {@link #current} has been aborted. */
  #next: ReceivedSnapshot | undefined;
  /** {@link #current} is on disk and cannot be aborted any more. */
  #isPrepared = false;
  /**
   * Rejects a snapshot that arrived too early, or failed on a full disk. It is sent when the replica can
   * take one, so that the leader tries again before its time-out.
   */
  #heldRejection: CoreMessage | undefined;

  constructor(replica: InstallingReplica, store: SnapshotStore, node: RaftNode) {
    this.#replica = replica;
    this.#store = store;
    this.#logger = node.options.logger;
    this.#turn = new CopyTurn(node, replica);
  }

  /** True while a snapshot is being installed: nothing is applied meanwhile. */
  get isBusy(): boolean {
    return this.#current !== undefined;
  }

  /** False while a snapshot is being installed, or waits for its turn. */
  get isIdle(): boolean {
    return !this.isBusy && this.#turn.isIdle;
  }

  tick(): void {
    this.#turn.tick();
    const rejection = this.#heldRejection;
    if (rejection === undefined || this.isBusy || this.#replica.isDiskFull) return;
    this.#heldRejection = undefined;
    this.#replica.send(messageTo(rejection), rejection, undefined);
  }

  /**
   * Installs a snapshot. If another one is being installed, this one is dropped, and the leader sends it again. If
   * another leader has sent it, the current one is aborted instead, since the core would reject that. Records that
   * were copied are kept.
   */
  take(fromNode: string, envelope: RaftEnvelope, snapshot: CoreSnapshot): void {
    const { fromReplica, payloads = [] } = envelope;
    const current = this.#current;
    if (current === undefined) this.#begin({ fromNode, envelope, snapshot });
    else if (current.fromReplica !== fromReplica && !this.#isPrepared) {
      // Pooled payloads are valid only in this call.
      const kept = { ...envelope, payloads: payloads.length === 0 ? [] : [concat(payloads)] };
      this.#next = { fromNode, envelope: kept, snapshot };
      current.abort.abort();
    } else this.postpone(envelope.message, snapshot.index);
  }

  /** Drops the snapshot at `index`, and has the leader send another one. */
  postpone(message: CoreMessage, index: number): void {
    this.#heldRejection = rejectionOf(message, index);
  }

  #begin({ fromNode, envelope, snapshot }: ReceivedSnapshot): void {
    this.#heldRejection = undefined;
    const needsTurn = this.#store.isSelfContained !== true;
    if (needsTurn && !this.#turn.tryBegin(fromNode, envelope, snapshot)) return;
    const { fromReplica, message, payloads: beside = [] } = envelope;
    const { index, term, conf } = snapshot;
    const data = beside.length === 0 ? snapshot.data : concat(beside);
    const abort = new AbortController();
    const onProgress = () => {
      if (this.#turn.isOver) abort.abort();
    };
    const offer = { index, term, conf, data, fromNode, fromReplica, message, abort, onProgress };
    void this.#install(offer);
  }

  async #install(offer: SnapshotOffer): Promise<void> {
    this.#current = offer;
    const { message, index, fromNode } = offer;
    const { signal } = offer.abort;
    const fields = { topicId: this.#replica.partitionId, index, fromNode };
    this.#logger.info("A replica is behind; installing a snapshot", fields);
    let ending: Ending = "done";
    try {
      await this.#replica.whenApplied();
      signal.throwIfAborted();
      await this.#store.prepare(offer, signal);
      signal.throwIfAborted();
      this.#isPrepared = true;
      this.#turn.end();
      // From here on the journal's mark decides: then `commit` is called.
      if (this.#replica.stepSnapshot(message) || signal.aborted) return;
      this.#isPrepared = false;
      await this.#store.abandon();
    } catch (error) {
      this.#replica.attemptFailed(error);
      ending = signal.aborted ? "aborted" : "failed";
      if (!signal.aborted) {
        this.#logger.warn("Failed to install a snapshot", fields, error);
        if (this.#replica.isDiskFull) this.#heldRejection ??= rejectionOf(message, index);
      }
    }
    this.end(ending);
  }

  /** The journal has the snapshot's mark: the next start begins with it. */
  async commit(index: number): Promise<void> {
    const isPrepared = this.#isPrepared && this.#current?.index === index;
    assert(isPrepared, "Snapshot %s was not prepared", index);
    await this.#store.commit();
  }

  /** The state machine takes over the committed state, synchronously. */
  adopt(): void {
    this.#store.adopt();
  }

  /** The snapshot is installed, or was aborted. */
  end(ending: Ending = "done"): void {
    const next = this.#next;
    this.#current = undefined;
    this.#next = undefined;
    this.#isPrepared = false;
    if (next !== undefined) this.#begin(next);
    else if (ending === "failed") this.#turn.failed();
    else if (ending === "aborted") this.#turn.giveWay();
    else this.#turn.end();
    if (!this.isBusy) this.#replica.installEnded();
  }

  stop(): void {
    this.#next = undefined;
    this.#current?.abort.abort();
    this.#turn.end();
  }
}
