import { EMPTY_BYTES } from "../base/bytes.ts";
import { type ProglogError, withOutcome } from "../base/errors.ts";
import type { Applier } from "./applier.ts";
import type { ConfChange, ConfState, CorePartition } from "./core.ts";
import type { CoreSlot } from "./core-slot.ts";
import { confChangePending, type NamedPartition, notAVoter, transferFailed } from "./errors.ts";
import { Eviction } from "./eviction.ts";
import type { Lifecycle } from "./lifecycle.ts";
import type { RaftLog } from "./raft-log.ts";
import type { RaftLogWriter } from "./raft-log-writer.ts";
import type { RaftNode } from "./raft-node.ts";

/** The public members of a replica that are needed here. */
interface ReconfiguredReplica extends NamedPartition {
  readonly replicaId: number;
  readonly conf: ConfState;
  readonly term: number;
  readonly role: "follower" | "candidate" | "leader";
  readonly leaderReplicaId: number | undefined;
  readonly isLeaderReady: boolean;
  readonly isDiskFull: boolean;
  readonly successor: number | undefined;
  stepDown(): void;
}

/** The steps of the replica's loop that a reconfiguration needs. */
interface ReconfigurationOwner {
  step(input: (core: CorePartition) => void): void;
  processReady(): void;
  unquiesce(): void;
  notLeader(): ProglogError;
}

interface ReconfigurationOptions {
  readonly node: RaftNode;
  readonly replica: ReconfiguredReplica;
  readonly lifecycle: Lifecycle;
  readonly slot: CoreSlot;
  readonly log: Pick<
    RaftLog<unknown>,
    "confChangeAbove" | "lastConfChange" | "termAt" | "lastIndex" | "endIndex"
  >;
  readonly writer: Pick<RaftLogWriter<unknown>, "isIdle">;
  readonly applier: Pick<Applier<unknown, unknown>, "index" | "coreIndex">;
  readonly owner: ReconfigurationOwner;
}

/** Changes the members and the leader of a partition, on its leader. */
export class Reconfiguration {
  readonly #node: RaftNode;
  readonly #replica: ReconfiguredReplica;
  readonly #lifecycle: Lifecycle;
  readonly #slot: CoreSlot;
  readonly #log: ReconfigurationOptions["log"];
  readonly #writer: ReconfigurationOptions["writer"];
  readonly #applier: ReconfigurationOptions["applier"];
  readonly #owner: ReconfigurationOwner;

  /** Calls of {@link transferLeadership} that wait. */
  #transferCount = 0;
  readonly #eviction = new Eviction();

  constructor(options: ReconfigurationOptions) {
    this.#node = options.node;
    this.#replica = options.replica;
    this.#lifecycle = options.lifecycle;
    this.#slot = options.slot;
    this.#log = options.log;
    this.#writer = options.writer;
    this.#applier = options.applier;
    this.#owner = options.owner;
  }

  get isTransferring(): boolean {
    return this.#transferCount > 0;
  }

  get #isLeader(): boolean {
    return this.#replica.role === "leader";
  }

  /**
   * Changes the members of the partition; call it on the leader. Resolves when the change is applied here. After several
   * changes at once, the partition then leaves the joint membership (`conf.votersOutgoing`) by itself.
   *
   * @throws NOT_LEADER; CONF_CHANGE_PENDING: try again later; `CoreRefusedError` for an impossible change
   */
  async changeConf(changes: readonly ConfChange[]): Promise<void> {
    this.#lifecycle.checkNotStopped();
    if (!this.#isLeader) throw this.#owner.notLeader();
    await this.#slot.useRaftCore();
    const core = this.#slot.core;
    if (core === undefined || !this.#isLeader) throw this.#owner.notLeader();
    this.#owner.unquiesce();
    if (this.#log.confChangeAbove(this.#applier.index) !== Number.POSITIVE_INFINITY) {
      throw confChangePending(this.#replica);
    }
    this.#owner.processReady();
    const { term } = this.#replica;
    const isProposed = core.proposeConfChange(changes, EMPTY_BYTES) === "ok";
    this.#owner.processReady();
    if (!this.#isLeader) throw this.#owner.notLeader();
    const index = this.#log.lastConfChange;
    if (!isProposed || index === undefined) throw confChangePending(this.#replica);
    await this.#lifecycle.until(() => this.#applier.index >= index);
    // Undefined: a snapshot came instead of entries.
    const appliedTerm = this.#log.termAt(index);
    const { stopReason } = this.#lifecycle;
    if (stopReason !== undefined) throw withOutcome(stopReason, "unknown");
    if (appliedTerm === undefined) throw withOutcome(this.#owner.notLeader(), "unknown");
    if (appliedTerm !== term) throw this.#owner.notLeader();
  }

  /**
   * The core leaves a joint membership when it is told that the change is applied, but not during a transfer of the
   * leadership. Then it does so at the next applied entry: this proposes an empty one.
   */
  leaveJoint(): void {
    if (!this.#replica.conf.autoLeave || this.#replica.conf.votersOutgoing.length === 0) return;
    // Otherwise an entry is still to be applied, and the core checks again then.
    const isQuiet = this.#writer.isIdle && this.#applier.coreIndex === this.#applier.index;
    if (!isQuiet || this.#log.lastIndex !== this.#applier.index) return;
    this.#owner.step((core) => core.propose([EMPTY_BYTES]));
  }

  /**
   * Resolves when a majority has stored that the present membership is committed. Only then may replicas be deleted
   * that have left the partition. A commit index is not synced by itself: after a power cut the others might know only
   * the previous membership, whose majority may need the deleted replicas.
   *
   * @throws NOT_LEADER
   */
  async secureConf(): Promise<void> {
    const core = this.#slot.core;
    if (core === undefined || !this.#replica.isLeaderReady)
      throw this.#lifecycle.stopReason ?? this.#owner.notLeader();
    const { term } = this.#replica;
    this.#owner.unquiesce();
    this.#owner.processReady();
    // The write of this entry includes the commit index.
    const isProposed = core.propose([EMPTY_BYTES]) === "ok";
    this.#owner.processReady();
    const index = this.#log.endIndex;
    if (isProposed)
      await this.#lifecycle.until(
        () => this.#applier.index >= index || this.#replica.term !== term,
      );
    this.#lifecycle.checkNotStopped();
    if (!isProposed || this.#replica.term !== term) throw this.#owner.notLeader();
  }

  /**
   * Transfers the leadership to that voter. Resolves when it is known to lead.
   * @param toReplica nothing happens if it is undefined
   * @throws NOT_LEADER, NOT_A_VOTER; NO_QUORUM when that voter does not lead within an election time-out
   */
  async transferLeadership(toReplica: number | undefined): Promise<void> {
    if (toReplica === undefined) return;
    this.#lifecycle.checkNotStopped();
    if (!this.#isLeader) throw this.#owner.notLeader();
    if (!this.#replica.conf.voters.includes(toReplica)) throw notAVoter(this.#replica, toReplica);
    if (toReplica === this.#replica.replicaId) return;
    this.#owner.unquiesce();
    const endTick = this.#node.tick + this.#node.limits.electionTicks;
    this.#transferCount += 1;
    this.#owner.step((core) => core.transferLeader(toReplica));
    try {
      await this.#lifecycle.until(
        () => this.#replica.leaderReplicaId === toReplica || this.#node.tick >= endTick,
      );
    } finally {
      this.#transferCount -= 1;
    }
    this.#lifecycle.checkNotStopped();
    if (this.#replica.leaderReplicaId !== toReplica) throw transferFailed(this.#replica, toReplica);
  }

  /** Transfers the leadership, or steps down, when this node's disk is full or hangs. */
  evict(): void {
    const isHung = this.#node.isDiskStalled;
    if (!isHung && !this.#replica.isDiskFull) return;
    const { tick, limits, options } = this.#node;
    if (!this.#eviction.isDue(tick)) return;
    const best = this.#replica.successor;
    // Elections among full disks would use up the journals' reserves, and then leave the partition without a leader.
    const canTransfer = best !== undefined && !this.#node.isFull(this.#replica.partitionId, best);
    // No attempt is counted, so no pause delays the transfer when a follower becomes able to lead.
    if (!canTransfer && !isHung) return;
    if (this.#eviction.attempt(tick, isHung, limits.electionTicks) === "step-down") {
      this.#replica.stepDown();
      return;
    }
    if (!canTransfer) return;
    const fields = { topicId: this.#replica.partitionId, toReplica: best };
    options.logger.warn(
      "The disk is full or unresponsive; transferring leadership to another replica",
      fields,
    );
    this.#owner.step((core) => core.transferLeader(best));
  }

  /** Call it at each tick at which this replica does not lead. */
  resetEviction(): void {
    this.#eviction.reset();
  }
}
