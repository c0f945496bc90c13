import type { Abortable } from "../base/abortable.ts";
import type { PooledBuffer } from "../base/buffer-pool.ts";
import { concat } from "../base/bytes.ts";
import { assert, hasReason, ProglogError, withOutcome } from "../base/errors.ts";
import type { HardState, ReplicaJournal, StoredEntry } from "../journal/types.ts";
import { crc32 } from "../platform/crc32.ts";
import { Applier } from "./applier.ts";
import {
  type ConfChange,
  type ConfState,
  type CoreMessage,
  CoreMessageType,
  type CorePartition,
  CorePartitionFailedError,
  type CoreReady,
  CoreRole,
  type CoreSnapshot,
  type CoreStatus,
  isMajority,
  isOnlyVoter,
  isSoleMember,
  membersOf,
} from "./core.ts";
import {
  heartbeatLike,
  messageCommit,
  messageEntries,
  messageFrom,
  messageIndex,
  messageIsReject,
  messageLogTerm,
  messageSnapshot,
  messageTerm,
  messageTo,
  messageType,
  readIndexResponseTo,
  rejectionOf,
} from "./core-messages.ts";
import { CoreSlot } from "./core-slot.ts";
import { coreTypeOf, describedBytes, describePayload, ENTRY_COMMAND } from "./entries.ts";
import { EntryCache } from "./entry-cache.ts";
import { EntryTraces } from "./entry-traces.ts";
import {
  CONTRADICTED,
  commandUnfit,
  diskFull,
  draining,
  LogContradictedError,
  notLeader,
  notStored,
  outcomeUnknown,
  partitionFailed,
  quorumSilent,
} from "./errors.ts";
import { Lifecycle } from "./lifecycle.ts";
import { holdReceived } from "./payloads.ts";
import { type Batch, type ProposalOwner, ProposalQueue } from "./proposals.ts";
import { Quiescence } from "./quiescence.ts";
import { type AcceptedEntry, RaftLog } from "./raft-log.ts";
import type { LogWrite } from "./raft-log-writer.ts";
import { RaftLogWriter } from "./raft-log-writer.ts";
import type { RaftNode } from "./raft-node.ts";
import { isOfTerm, Reads } from "./reads.ts";
import { Reconfiguration } from "./reconfiguration.ts";
import { Rejoining } from "./rejoining.ts";
import { ReplicaFreshness } from "./replica-freshness.ts";
import { type Payloads, RaftSender, type SendingReplica } from "./sender.ts";
import type { InstallingReplica } from "./snapshot-installer.ts";
import { SnapshotInstaller } from "./snapshot-installer.ts";
import { SentSnapshots } from "./snapshots.ts";
import { SoleCore } from "./sole-core.ts";
import { type NodeSpace, SpaceGuard } from "./space-guard.ts";
import type { ProposeOptions, RaftEnvelope, SnapshotStore, StateMachine } from "./state-machine.ts";
import { Succession } from "./succession.ts";

const ROLE_NAMES = {
  [CoreRole.follower]: "follower",
  [CoreRole.candidate]: "candidate",
  [CoreRole.preCandidate]: "candidate",
  [CoreRole.leader]: "leader",
} as const;

/** A larger entry never uses the journal's reserve on a follower. */
const ROOM_MAKING_BYTES_MAX = 4_096;

/** The state from which a replica is opened. The journal's later entries are applied to it. */
export interface ReplicaStart {
  readonly partitionId: number;
  readonly replicaId: number;
  /** What errors call the partition. By default, they use its ID. */
  readonly name?: string;
  /** Last entry that the machine's state includes. */
  readonly appliedIndex: number;
  readonly appliedTerm: number;
  /** Membership at `appliedIndex`: the checkpoint's, or what a new partition begins with. */
  readonly conf: ConfState;
  /** Followers are told each new commit index at once: for a partition that is written rarely and read on every node. */
  readonly tellsCommitAtOnce?: boolean;
  /** Entries are synced even if the journal does not sync by itself. */
  readonly isAlwaysSynced?: boolean;
  /** A power cut may have taken entries that this replica has acknowledged: see `Rejoining`. */
  readonly mayHaveLost?: boolean;
  /** If the leader lacks entries that are committed here, its snapshot replaces them. Otherwise the replica stops. */
  readonly mayBeOverwritten?: boolean;
  /** Absent: commands are refused only when a write has found no space. */
  readonly space?: NodeSpace | undefined;
}

/** The leader lacks entries that are committed here, and its snapshot has not replaced them yet (ADR 66). */
interface Divergence {
  readonly cause: string;
  /** The leader must commit so many more entries before it can send that snapshot. The replica's owner proposes them. */
  missingEntries: number;
}

/**
 * One replica of a partition. {@link #processReady} does everything in this order, and so do the methods below:
 *
 *     input      propose(), receive(), a tick      step the core
 *     persist    entries and votes go to the journal, which syncs them
 *     send       messages leave at the same time; the core holds back those that claim something is durable
 *     apply      what a majority has synced goes to the state machine, on a leader even before its own sync
 *     answer     each proposal gets its outcome
 *
 * The outcome of a proposal is known when an entry is applied at its index. If it is the proposal's own entry, the
 * state machine gives the outcome. If it is another one, the proposal was not applied (NOT_LEADER, `outcome: none`).
 * A caller that gives up earlier gets `outcome: unknown`, and so do all when the replica stops, or gets a snapshot
 * instead of the entries.
 *
 * This class keeps input, persisting and sending. Its other parts are the {@link Lifecycle}, the {@link CoreSlot}, the
 * {@link Applier} and the {@link Reconfiguration}.
 */
export class Replica<O, C> implements SendingReplica, InstallingReplica, ProposalOwner<O, C> {
  readonly partitionId: number;
  readonly replicaId: number;
  /** What errors call the partition. It changes when a topic gets more partitions. */
  name: string;
  readonly #node: RaftNode;
  readonly #journal: ReplicaJournal;
  readonly #machine: StateMachine<O, C>;
  readonly #mayHaveLost: boolean;
  readonly #mayBeOverwritten: boolean;
  divergence: Divergence | undefined;

  readonly #lifecycle = new Lifecycle(() => this.#onHalted());
  readonly #proposals: ProposalQueue<O, C>;
  readonly #slot: CoreSlot;
  readonly #applier: Applier<O, C>;
  readonly #reconfiguration: Reconfiguration;
  readonly #space: SpaceGuard | undefined;

  /** Entries that the core has accepted: the last ones of its next Ready. */
  #accepted: AcceptedEntry<Batch<O, C>>[] = [];
  #isProcessing = false;
  /** {@link #processReady} is called at the end of the turn. */
  #isScheduled = false;

  readonly #log: RaftLog<Batch<O, C>>;
  readonly #writer: RaftLogWriter<Batch<O, C>>;
  readonly #sender: RaftSender;
  /** Undefined: nothing is traced on this node. */
  readonly #traces: EntryTraces | undefined;

  /** The node's tick at which an entry was applied last. */
  #appliedTick = 0;
  /** The node's tick since which there have been entries in flight. A wait for the flow control comes before it. */
  #proposingTick = 0;
  /** Membership at {@link appliedIndex}. */
  conf: ConfState;
  /** The partition has no other member. */
  isSole = false;
  /** The partition has no other voter: an entry is committed when the journal here has it. */
  #isOnlyVoter = false;

  readonly #reads: Reads;
  readonly #installer: SnapshotInstaller;
  /** Snapshots that were sent to replicas that are behind. */
  readonly sentSnapshots: SentSnapshots;
  #role: CoreRole = CoreRole.follower;
  #isLeader = false;
  /** Undefined when it is not known here. */
  leaderReplicaId: number | undefined;
  readonly #quiescence = new Quiescence();
  readonly #succession: Succession;
  #leaderlessTicks = 0;
  /** The node's tick of the leader's last message; undefined after {@link #hastenElection}. */
  #leaderHeardTick: number | undefined;
  readonly freshness: ReplicaFreshness = new ReplicaFreshness(this);

  #isDraining = false;
  /** Role, term, leader or membership has changed since the last call of `partitionChanged`. */
  #hasNews = true;
  /** The value of {@link isLeaderReady} at that call. */
  #wasReady = false;

  constructor(
    node: RaftNode,
    machine: StateMachine<O, C>,
    snapshots: SnapshotStore,
    start: ReplicaStart,
  ) {
    const { limits } = node;
    const { journal, clock, flowControl } = node.options;
    const { replicaId, conf } = start;
    this.partitionId = start.partitionId;
    this.replicaId = replicaId;
    this.name = start.name ?? `topic ${start.partitionId}`;
    this.#node = node;
    this.#journal = journal;
    this.#machine = machine;
    this.#space = start.space && new SpaceGuard(node, start.space, this);
    this.#installer = new SnapshotInstaller(this, snapshots, node);
    this.sentSnapshots = new SentSnapshots(node, start.partitionId);
    this.#mayHaveLost = start.mayHaveLost === true;
    this.#mayBeOverwritten = start.mayBeOverwritten === true;
    this.conf = conf;
    this.#setConf(conf);
    const { tracer } = node.options;
    this.#traces = tracer && new EntryTraces(tracer);
    this.#proposals = new ProposalQueue<O, C>(
      flowControl.forPartition(this.partitionId, () => this.#proposals.delayed()),
      machine,
      node.entryTiming,
      clock,
      this,
    );
    const cache = new EntryCache<Batch<O, C>>(node.cacheBudget, limits.cacheBytesMax);
    this.#log = new RaftLog(journal, replicaId, cache);
    this.#writer = new RaftLogWriter(
      journal,
      replicaId,
      start.isAlwaysSynced === true,
      (write, error) => this.#onStored(write, error),
    );
    const holdMs = start.tellsCommitAtOnce === true ? 0 : limits.appendHoldMs;
    this.#sender = new RaftSender(node, this, cache, holdMs);
    this.#reads = new Reads(node, this, clock.wallUs(), (context) => {
      // If the core may not be asked now, it is asked again after some ticks.
      if (this.#mayConfirmReads) this.#step((core) => core.readIndex(context));
    });
    const shared = { node, lifecycle: this.#lifecycle, log: this.#log };
    const processReady = () => this.#processReady();
    const unquiesce = () => this.#unquiesce();
    this.#applier = new Applier({
      ...shared,
      start,
      machine,
      proposals: this.#proposals,
      installer: this.#installer,
      traces: this.#traces,
      owner: {
        applyConfChange: (kind, payload) => this.#applyConfChange(kind, payload),
        jobDone: (job) => this.#jobDone(job),
        applied: () => this.#onApplied(),
        notLeader: () => this.#notLeader(),
        fail: (error) => this.fail(error),
      },
    });
    const parts = { ...shared, replica: this, writer: this.#writer, applier: this.#applier };
    this.#slot = new CoreSlot({
      ...parts,
      owner: {
        processReady,
        unquiesce,
        captureSnapshot: () => this.#captureSnapshot(),
        opened: () => {
          this.#hasNews = true;
        },
        closing: () => {
          this.#accepted = [];
          this.#log.unstage();
          this.#sender.clear();
        },
      },
    });
    this.#succession = new Succession(node, this.partitionId);
    this.#reconfiguration = new Reconfiguration({
      ...parts,
      slot: this.#slot,
      owner: {
        step: (input) => this.#step(input),
        processReady,
        unquiesce,
        notLeader: () => this.#notLeader(),
      },
    });
  }

  // --- Input: proposals ---

  /**
   * Proposes a command and resolves with its outcome when it is applied. It is encoded when its entry is made, just
   * before the journal writes it, so that the entry has the leader's clock of that time.
   *
   * Commands that a caller proposes without waiting are applied in the order of the calls. But any of them may be
   * refused while later ones are applied: a caller that depends on the order sets conditions. Several commands may
   * share an entry.
   *
   * @throws NOT_LEADER (metadata `leaderReplica` when it is known), DISK_FULL, RATE_LIMITED, DRAINING, or the
   *   caller's reason: the command was not applied. With `outcome: unknown` in the metadata it may have been applied,
   *   or may still be
   */
  propose(command: C, options: ProposeOptions): Promise<O> {
    const reason = options.caller?.reason;
    if (reason !== undefined) return Promise.reject(withOutcome(reason, "none"));
    const { makesRoom = false, headroomBytes } = options;
    // If other commands wait to share an entry, this one joins them, and is refused with them if necessary.
    if (!this.#proposals.hasShared || makesRoom || this.#isDraining) {
      // Commands that were accepted before the drain are still proposed.
      const isRefusing = this.#isDraining && this.#lifecycle.stopReason === undefined;
      const refusal = isRefusing ? draining() : this.refusal(makesRoom, headroomBytes);
      if (refusal !== undefined) return Promise.reject(refusal);
    }
    const tooNew = this.#machine.levelRefusal(command);
    // A new leader may find a higher level in the entries that it has yet to apply, so the caller should retry.
    if (tooNew !== undefined)
      return Promise.reject(this.isLeaderReady ? tooNew : this.#notLeader());
    const noRoom = makesRoom ? undefined : this.#space?.refusal(this.#space.promisedBytes);
    if (noRoom !== undefined && !this.#fitsHeadroom(headroomBytes)) return Promise.reject(noRoom);
    return this.#proposals.add(command, options, this.#node.tick);
  }

  /** True while this node lacks the space for the partition's commands, except for those that make room. */
  get isDiskFull(): boolean {
    return this.#journal.isDiskFull || this.#machine.isDiskFull || this.#space?.isFull === true;
  }

  /** See `ReplicaJournal.hasSpareReserve`. */
  get hasSpareReserve(): boolean {
    return this.#journal.hasSpareReserve;
  }

  /** Commands that were proposed here and are not applied yet. */
  get unapplied(): Iterable<C> {
    return this.#proposals.commands();
  }

  /** Proposes one entry with these commands. If the core accepts it, the journal has it on return. */
  proposeEntry(proposals: Batch<O, C>, makesRoom: boolean): void {
    const refusal = this.refusal(makesRoom);
    const batch = refusal === undefined ? proposals : this.#refuseMost(proposals, refusal);
    if (batch.length === 0) return;
    const commands: C[] = [];
    for (const { command } of batch) commands.push(command);
    let payload: Uint8Array;
    let buffer: PooledBuffer | undefined;
    const allocate = (byteCount: number, within?: PooledBuffer) => {
      within?.retain();
      buffer = within ?? this.#node.options.buffers?.take(byteCount);
      return buffer?.bytes.subarray(-byteCount);
    };
    try {
      payload = this.#machine.encode(commands, this.#node.options.clock.wallUs(), allocate);
    } catch (error) {
      // Each command gets its own entry, so that only the faulty one is refused.
      if (batch.length === 1) this.#proposals.reject(batch, commandUnfit(error));
      else for (const proposal of batch) this.proposeEntry([proposal], makesRoom);
      return;
    }
    if (this.#proposals.proposedCount === 0) this.#proposingTick = this.#node.tick;
    this.#proposals.propose(batch);
    this.#unquiesce();
    // Messages that have arrived may have ended this replica's leadership.
    this.#processReady();
    const isAccepted = this.#tryPropose(payload.length);
    // One pass over the payload serves the journal, the messages to all followers and the frame of a stored batch.
    const crc = this.isSole && buffer === undefined ? undefined : crc32(payload);
    if (isAccepted) this.#accepted.push({ payload, crc, buffer, batch, makesRoom });
    this.#processReady();
    if (!isAccepted) this.#proposals.reject(batch, this.#notLeader());
  }

  /** @returns the commands that may use the disk's headroom, if only a lack of room is the reason. It rejects the others. */
  #refuseMost(batch: Batch<O, C>, refusal: ProglogError): Batch<O, C> {
    const { fitting = [], refused } = Object.groupBy(batch, ({ headroomBytes }) =>
      headroomBytes === undefined || this.refusal(false, headroomBytes) ? "refused" : "fitting",
    );
    if (refused !== undefined) this.#proposals.reject(refused, refusal);
    return fitting;
  }

  /**
   * Proposes an entry to the core, which sees only the length of the payload.
   * @returns false if the core did not accept it
   */
  #tryPropose(payloadBytes: number): boolean {
    const core = this.#slot.liveCore;
    if (core === undefined) return false;
    try {
      return core.propose([describePayload(payloadBytes)]) === "ok";
    } catch (error) {
      this.fail(error);
      return false;
    }
  }

  /** The reason why nothing with these `ProposeOptions` can be proposed now; undefined when there is none. */
  refusal(makesRoom: boolean, headroomBytes?: number): ProglogError | undefined {
    const { stopReason } = this.#lifecycle;
    if (stopReason !== undefined) return stopReason;
    if (this.isRecovering && this.isSole) {
      return diskFull("earlier entries in the journal have not been applied yet");
    }
    if (!this.#isLeader) {
      const isFull = this.#isOnlyVoter && this.#journal.isDiskFull;
      return isFull ? diskFull("there is no disk space for the journal") : this.#notLeader();
    }
    if (this.#writer.isHeld && !(makesRoom && this.#writer.mayUseReserve))
      return diskFull("the journal is full");
    if (makesRoom) return undefined;
    const noRoom = this.isDiskFull ? this.#ownDiskFull() : this.#space?.refusal(0);
    return noRoom === undefined || this.#fitsHeadroom(headroomBytes) ? undefined : noRoom;
  }

  #fitsHeadroom(bytes: number | undefined): boolean {
    if (bytes === undefined || this.#machine.isDiskFull) return false;
    return this.#space?.hasHeadroom(bytes) === true;
  }

  #ownDiskFull(): ProglogError {
    // A quiesced leader gets no ticks, and so would not transfer its leadership.
    if (!this.isSole) this.#unquiesce();
    return diskFull(
      this.#journal.isDiskFull
        ? "there is no disk space for the journal"
        : "there is no disk space for the topic's log",
    );
  }

  #notLeader(): ProglogError {
    const other = this.leaderReplicaId === this.replicaId ? undefined : this.leaderReplicaId;
    return notLeader(this, other);
  }

  /**
   * The error for a command that has waited since `sinceTick`, if that is long and no majority has answered or stored
   * an entry since.
   */
  silence(sinceTick: number): ProglogError | undefined {
    const { tick, limits } = this.#node;
    const { silentTicks, tickMs } = limits;
    if (tick - sinceTick < silentTicks) return undefined;
    if (!this.#node.hasHeardMajority(this, tick - silentTicks)) {
      return quorumSilent(this, silentTicks * tickMs);
    }
    const isStored = this.#appliedTick > sinceTick || this.#proposals.proposedCount === 0;
    return isStored ? undefined : notStored(this, (tick - sinceTick) * tickMs);
  }

  // --- Input: messages ---

  /** Processes a message of another replica of the partition. */
  receive(fromNode: string, envelope: RaftEnvelope): void {
    if (this.#slot.liveCore === undefined) return;
    try {
      this.#receive(fromNode, envelope);
    } catch (error) {
      this.fail(error);
    }
  }

  #receive(fromNode: string, envelope: RaftEnvelope): void {
    const { fromReplica, message, isQuiesce = false } = envelope;
    const type = messageType(message);
    if (this.#isLeader) this.#succession.received(type, fromReplica);
    else {
      const isFromLeader = fromReplica === this.leaderReplicaId;
      if (isFromLeader) this.#leaderHeardTick = this.#node.tick;
      this.#quiescence.heard(isFromLeader, !isFromLeader && !this.#node.isAwake(this));
    }
    // A heartbeat is no reason to stay awake for long, but its sender is awake, so this replica needs ticks.
    if (type === CoreMessageType.heartbeat) {
      if (!isQuiesce) this.#node.wake(this);
    } else if (type !== CoreMessageType.heartbeatResponse) this.#unquiesce();
    if (this.#slot.rejoining?.admits(message) === false) return;
    if (this.#isContradictingCandidate(type, message)) return;
    // The leader's commit index says nothing about the entries here.
    if (this.divergence !== undefined && type === CoreMessageType.readIndexResponse) return;
    // The leader relies on entries that this replica has lost: a heartbeat commits only what this replica has
    // acknowledged. The core refuses a leader of an earlier term.
    const isPresent = type === CoreMessageType.heartbeat && messageTerm(message) >= this.term;
    if (isPresent && messageCommit(message) > this.#log.lastIndex) {
      void this.#slot.reopenRejoining();
      return;
    }
    if (this.divergence === undefined) this.freshness.received(type, message, this.#isLeader);
    if (type === CoreMessageType.append) this.#receiveAppend(fromNode, envelope);
    else if (type === CoreMessageType.appendResponse) this.#receiveAppendResponse(message);
    else if (type === CoreMessageType.snapshot) this.#receiveSnapshot(fromNode, envelope);
    else if (type === CoreMessageType.readIndex) this.#receiveReadIndex(message);
    else this.#step((core) => core.step(message));
    if (!isQuiesce) return;
    this.#processReady();
    this.#followQuiescence(message, fromReplica);
  }

  /**
   * Checks an entry that a leader's message shows to be in its log.
   * @throws LogContradictedError if the leader lacks entries that are committed here, unless they may be overwritten
   */
  #checkLeaderEntry(nodeId: string, message: CoreMessage, index: number, term: number): void {
    // A former leader may have entries that were replaced. While a snapshot is written, so may the journal.
    if (messageTerm(message) < this.term || this.#writer.hasSnapshot) return;
    const why = this.#log.contradiction(index, term, this.hardState.commit);
    if (why === undefined || this.divergence !== undefined) return;
    const error = new LogContradictedError(why, { nodeId, replicaId: messageFrom(message) });
    if (!this.#mayBeOverwritten) throw error;
    this.divergence = { cause: why, missingEntries: 0 };
    this.#node.options.logger.error(CONTRADICTED, { topicId: this.partitionId }, error);
  }

  /** The core would vote for a later term, although that log has replaced entries which are committed here. */
  #isContradictingCandidate(type: number, message: CoreMessage): boolean {
    if (type !== CoreMessageType.vote && type !== CoreMessageType.preVote) return false;
    const { commit } = this.hardState;
    const committedTerm = this.#writer.hasSnapshot ? undefined : this.#log.termAt(commit);
    return (
      messageIndex(message) <= commit &&
      messageLogTerm(message) > (committedTerm ?? Number.POSITIVE_INFINITY)
    );
  }

  /**
   * While the replica has diverged, only a snapshot beyond its commit index can replace its log.
   * Records how many entries the leader must still commit before it can send one.
   */
  #updateMissingEntries(divergence: Divergence, leaderCommit: number): void {
    divergence.missingEntries = Math.max(0, this.hardState.commit + 1 - leaderCommit);
  }

  #receiveAppend(fromNode: string, envelope: RaftEnvelope): void {
    const { message, payloads = [], sources, traceparents } = envelope;
    const entries = messageEntries(message);
    this.#checkLeaderEntry(fromNode, message, messageIndex(message), messageLogTerm(message));
    for (const { index, term } of entries) {
      if (index > this.hardState.commit) break;
      this.#checkLeaderEntry(fromNode, message, index, term);
    }
    if (this.divergence !== undefined && messageTerm(message) >= this.term) {
      this.#updateMissingEntries(this.divergence, messageCommit(message));
      const isReady = this.divergence.missingEntries === 0;
      if (isReady && !this.#installer.isBusy) this.#sender.post(rejectionOf(message));
      return;
    }
    const isWhole = entries.every(({ type, data }, at) => {
      const bytes = describedBytes(type, data);
      return bytes === undefined || payloads[at]?.length === bytes;
    });
    // Entries that arrive faster than the disk writes them are dropped. The leader sends them again.
    const hasRoom = entries.length === 0 || this.#writer.isIdle || !this.#log.cache.isOver;
    if (!isWhole || !hasRoom) return;
    const isCommitted = messageIndex(message) < messageCommit(message);
    if (this.#space?.declines(payloads, isCommitted) && !this.#isNeededForRoom(payloads)) return;
    if (!this.#node.options.flowControl.tryReplicate(this.partitionId, payloads)) return;
    this.#step((core) => {
      // Another entry with one of these indexes is staged: the core decides about that one first.
      if (this.#log.hasOtherStaged(entries)) this.#processReady();
      const held = payloads.map((payload, at) => {
        const pool = this.#machine.keepsNoView?.(payload) ? this.#node.options.buffers : undefined;
        return holdReceived(payload, sources?.[at] ?? {}, pool);
      });
      this.#log.stage(entries, held);
      const last = entries.at(-1);
      if (traceparents !== undefined && last !== undefined) {
        this.#traces?.received(last.index, traceparents, this.partitionId);
      }
      core.step(message);
    });
  }

  /** A follower has acknowledged or rejected entries. */
  #receiveAppendResponse(message: CoreMessage): void {
    const from = messageFrom(message);
    const step = () => this.#step((core) => core.step(message));
    if (messageIsReject(message)) {
      this.#processReady();
      this.#sender.rejected(from, messageIndex(message), () => {
        step();
        this.#processReady();
      });
    } else {
      this.#sender.arrived(from, messageIndex(message), this.hardState.commit);
      this.#traces?.acknowledged(from, messageIndex(message));
      step();
    }
    this.#checkSentSnapshot(from);
  }

  /**
   * A request of the leader's term proves what a response to a heartbeat would: its sender had joined no later term when the
   * reads began. If the two replicas are a majority, the leader therefore answers at once, which saves four of six messages.
   */
  #receiveReadIndex(message: CoreMessage): void {
    // Messages that have arrived may have ended this replica's leadership, or raised its commit index.
    this.#processReady();
    const witnesses = [this.replicaId, messageFrom(message)];
    const [request] = messageEntries(message);
    const isConfirmed =
      this.isLeaderReady &&
      request !== undefined &&
      isOfTerm(request.data, this.term) &&
      isMajority(this.conf, (voter) => witnesses.includes(voter));
    if (isConfirmed) this.#sender.post(readIndexResponseTo(message, this.hardState));
    else if (this.#mayConfirmReads) this.#step((core) => core.step(message));
  }

  // --- The loop ---

  /** Steps the core. Its Ready is processed at the end of the turn of the event loop. */
  #step(input: (core: CorePartition) => void): void {
    const core = this.#slot.liveCore;
    if (core === undefined) return;
    try {
      input(core);
    } catch (error) {
      this.fail(error);
    }
    if (this.#isScheduled || this.#isProcessing || this.#lifecycle.isHalted) return;
    this.#isScheduled = true;
    queueMicrotask(() => {
      this.#isScheduled = false;
      this.#processReady();
    });
  }

  /** Processes Readies until the core has none. */
  #processReady(): void {
    if (this.#isProcessing || this.#lifecycle.isHalted) return;
    this.#isProcessing = true;
    try {
      while (this.#processNext());
      this.#log.unstage();
    } catch (error) {
      this.fail(error);
    } finally {
      this.#isProcessing = false;
    }
  }

  /** Processes one Ready. @returns false when the core has none */
  #processNext(): boolean {
    const core = this.#slot.liveCore;
    if (core === undefined) return false;
    const accepted = this.#accepted;
    const ready = core.ready();
    const count = ready?.entries.length ?? 0;
    assert(count >= accepted.length, "The core accepted a proposal and does not say where");
    if (ready === undefined) return false;
    // Commands that the core accepts from here on belong to its next Ready.
    if (accepted.length > 0) this.#accepted = [];
    const firstIndex = ready.entries[0]?.index ?? Number.POSITIVE_INFINITY;
    assert(firstIndex > this.appliedIndex, "An applied entry would be replaced");
    assert(firstIndex > this.hardState.commit, "A committed entry would be replaced");
    if (ready.hardState !== undefined) this.#setHardState(ready.hardState);
    if (ready.soft !== undefined) this.#setLeader(ready.soft.leader, ready.soft.role);
    // Before sending: messages take their payloads from the entries that are added to the log here.
    this.#persist(ready, accepted);
    // Sent while the journal writes. The core returns messages that depend on this write from jobDone() only.
    for (const message of ready.messages) this.#sender.post(message);
    for (const { index, context } of ready.reads) this.#reads.confirmed(index, context);
    if (ready.reads.length > 0) this.#reads.applied(this.appliedIndex);
    if (ready.applyJob !== 0) {
      assert(ready.commitLast <= this.hardState.commit, "An uncommitted entry would be applied");
      this.#applier.commit(ready.commitLast, ready.applyJob);
    }
    if (this.#proposals.proposedCount > 0 && !this.#writer.isHeld)
      this.#applier.applyEarly(this.hardState.commit);
    return true;
  }

  #setHardState(hardState: HardState): void {
    if (!this.#slot.advance(hardState)) return;
    this.#hasNews = true;
    this.#changed();
  }

  #setLeader(leader: number, role: CoreRole): void {
    if (role !== CoreRole.leader) this.#sender.clear();
    else if (!this.#isLeader) this.#node.counts.electionsWon += 1;
    this.#role = role;
    this.#isLeader = role === CoreRole.leader;
    this.leaderReplicaId = leader === 0 ? undefined : leader;
    // The memory that they wait for may be held by a stalled disk.
    if (!this.#isLeader && !this.#isOnlyVoter)
      this.#proposals.rejectWaiting(() => this.#notLeader());
    this.#unquiesce();
    this.#hasNews = true;
    this.#changed();
  }

  // --- Persist ---

  /** Begins one write of everything that the core wants durable, and does not wait for it. */
  #persist(ready: CoreReady, accepted: readonly AcceptedEntry<Batch<O, C>>[]): void {
    const cutIndex = ready.snapshot === undefined ? ready.entries[0]?.index : 0;
    if (cutIndex !== undefined) {
      for (const { index, term, batch } of this.#log.cutFrom(cutIndex)) {
        if (batch !== undefined) this.#applier.replaced({ index, term, batch });
      }
    }
    const entries = this.#log.add(ready.entries, accepted);
    if (accepted.length > 0) this.#traces?.proposed(entries);
    const makesRoom = accepted.some((entry) => entry.makesRoom);
    for (const entry of entries) entry.buffer?.retain();
    this.#writer.add(ready, entries, this.hardState, makesRoom);
    // A snapshot extends the log only when it has been written.
    const hasCommitted = this.hardState.commit <= this.#log.endIndex || this.#writer.hasSnapshot;
    assert(hasCommitted, "The commit index is beyond the end of the log");
    this.#tellStored();
  }

  /** The journal has written this, or has refused it. */
  #onStored(write: LogWrite<Batch<O, C>>, error: ProglogError | undefined): void {
    const { entries, snapshot } = write;
    if (write.state === "held" && error !== undefined) {
      this.#hold(write, error);
    } else if (error !== undefined) {
      this.fail(error);
    } else {
      for (const entry of entries) {
        entry.buffer?.release();
        this.#log.cache.releasePayload(entry);
      }
      this.#applier.stored();
      this.#traces?.stored(entries.at(-1)?.index ?? 0);
      if (snapshot === undefined) {
        write.state = "done";
        this.#tellStored();
      } else {
        this.#commitSnapshot(write, snapshot).catch((cause) => this.fail(cause));
      }
    }
  }

  /**
   * Tells the core which writes are done, in the order of its Readies. Acknowledgements and votes are sent from here.
   */
  #tellStored(): void {
    for (let job = this.#writer.takeDone(); job !== undefined; job = this.#writer.takeDone()) {
      if (job !== 0) this.#jobDone(job);
    }
  }

  #jobDone(job: number): void {
    this.#step((core) => {
      for (const message of core.jobDone(job)) {
        assert(this.#isBacked(message), "Entries would be acknowledged before they are durable");
        assert(!this.#isEarlyVote(message), "A vote would be granted before it is durable");
        this.#sender.post(message);
      }
    });
  }

  /** False if the message acknowledges entries that the journal lacks. Those of an earlier term may have been replaced. */
  #isBacked(message: CoreMessage): boolean {
    if (messageType(message) !== CoreMessageType.appendResponse) return true;
    if (messageIsReject(message) || messageTerm(message) < this.term) return true;
    return messageIndex(message) <= this.#log.lastIndex;
  }

  /** True if the message grants a vote that the journal lacks. A later term in the journal rules out a second vote as well. */
  #isEarlyVote(message: CoreMessage): boolean {
    if (messageType(message) !== CoreMessageType.voteResponse || messageIsReject(message))
      return false;
    const { term, vote } = this.#slot.journalledState;
    return term === messageTerm(message)
      ? vote !== messageTo(message)
      : term < messageTerm(message);
  }

  /**
   * The disk is full: this write waits, and so do all later ones. In a partition with one member the commands in it are
   * rejected at once. Nobody else has seen their entries, so these are written without payloads, for which the
   * reserve has room. In other partitions, only entries that make room may use the reserve.
   */
  #hold(write: LogWrite<Batch<O, C>>, error: ProglogError): void {
    this.#unquiesce();
    if (!this.isSole) {
      const commands = write.entries.filter(({ kind }) => kind === ENTRY_COMMAND);
      write.isUrgent ||= this.#isNeededForRoom(commands.flatMap(({ payload }) => payload ?? []));
      return;
    }
    for (const entry of write.isUrgent ? [] : write.entries) {
      if (entry.kind !== ENTRY_COMMAND) continue;
      const { batch } = entry;
      this.#log.cache.clearEntry(entry);
      if (batch !== undefined) this.#proposals.reject(batch, error);
    }
    write.isUrgent = true;
  }

  /** Whether all of these entries are needed to free disk space. */
  #isNeededForRoom(payloads: readonly Uint8Array[]): boolean {
    const makesRoom = (payload: Uint8Array) =>
      payload.length <= ROOM_MAKING_BYTES_MAX && this.#machine.makesRoom?.(payload);
    return payloads.every((payload) => payload.length === 0 || makesRoom(payload));
  }

  // --- Send ---

  /** Called by the sender, with the payloads of the message's entries. @returns false when the message was dropped */
  send(to: number, message: CoreMessage, carried: Payloads | undefined): boolean {
    const node = this.#node;
    const type = messageType(message);
    if (type !== CoreMessageType.snapshot) {
      const isQuiesce = type === CoreMessageType.heartbeat && this.#quiescence.announces();
      const traceparents =
        carried && this.#traces?.sent(to, node.nodeOf(this.partitionId, to) ?? "", message);
      const { payloads, sources } = carried ?? {};
      return node.send(this, to, message, { payloads, sources, isQuiesce, traceparents });
    }
    const beside = this.sentSnapshots.besideOf(message);
    const isSent = node.send(this, to, message, { payloads: beside });
    this.sentSnapshots.sent(to);
    const snapshot = messageSnapshot(message);
    if (snapshot) this.#machine.snapshotSent?.(snapshot.index);
    if (!isSent) this.#onSnapshotLost(to);
    return isSent;
  }

  /** Called by the sender when it has dropped messages: the core then probes that replica. */
  dropped(to: number): void {
    this.#step((core) => core.reportUnreachable(to));
  }

  // --- Apply and answer ---

  #applyConfChange(kind: number, payload: Uint8Array): void {
    const { core } = this.#slot;
    assert(core !== undefined, "A change of membership cannot be applied without the core");
    const before = membersOf(this.conf);
    this.#setConf(core.applyConfChange(coreTypeOf(kind), payload));
    // A removed replica may never acknowledge the entries that count against its node's window.
    const after = membersOf(this.conf);
    for (const replicaId of before) if (!after.has(replicaId)) this.#sender.removed(replicaId);
    // A partition of one quiesces at any tick, also while it waits for this entry. A new member may not be open yet, and
    // then only a leader that gets ticks repeats what it has missed.
    this.#unquiesce();
  }

  #setConf(conf: ConfState): void {
    this.conf = conf;
    this.#hasNews = true;
    this.isSole = isSoleMember(conf, this.replicaId);
    this.#isOnlyVoter = isOnlyVoter(conf, this.replicaId);
  }

  /** Called once for all entries that were applied together. */
  #onApplied(): void {
    this.#appliedTick = this.#node.tick;
    this.#dropApplied(this.#isLeader && !this.isSole ? this.#node.limits.keptBytesMax : 0);
    this.#reads.applied(this.appliedIndex);
    this.freshness.applied();
    this.#node.options.listener.entriesApplied?.(this.partitionId);
    this.#changed();
  }

  #dropApplied(keptBytes: number): void {
    // An entry that the journal lacks can be sent, or written again, only from memory.
    const lastDropped = this.isAheadOfJournal ? this.#applier.coreIndex : this.appliedIndex;
    if (keptBytes > 0) this.#log.dropApplied(Math.min(lastDropped, this.#matchIndexOfAll()), 0);
    this.#log.dropApplied(lastDropped, keptBytes);
  }

  /** No other replica needs the entries up to this index. */
  #matchIndexOfAll(): number {
    const { voters, learners, votersOutgoing } = this.conf;
    let index = this.#log.lastIndex;
    for (const ids of [voters, learners, votersOutgoing]) {
      for (const id of ids)
        if (id !== this.replicaId) index = Math.min(index, this.#sender.matchIndexOf(id));
    }
    return index;
  }

  /** Entries were applied, or the role, term or leader has changed. */
  #changed(): void {
    this.#refuseShared();
    this.#lifecycle.tellWatchers();
    const { isLeaderReady } = this;
    if (!this.#hasNews && isLeaderReady === this.#wasReady) return;
    this.#hasNews = false;
    this.#wasReady = isLeaderReady;
    this.#node.options.listener.partitionChanged?.(this.partitionId);
  }

  /**
   * Refuses shared commands at once when they cannot be proposed. They would wait for entries in flight, whose
   * outcome may never be known.
   */
  #refuseShared(): void {
    if (this.#proposals.hasShared && this.refusal(false) !== undefined) {
      this.#proposals.proposeShared();
    }
  }

  // --- Reads ---

  /**
   * Resolves when everything that was acknowledged anywhere before the call is applied here.
   * @throws NO_QUORUM when no leader confirms it; the caller's reason when it gives up
   */
  async readIndex(caller?: Abortable): Promise<void> {
    this.#lifecycle.checkNotStopped();
    // An only voter has applied everything that it has acknowledged.
    if (this.isLeaderReady && this.#isOnlyVoter && caller?.reason === undefined) return;
    this.#unquiesce();
    await this.#reads.wait(caller);
  }

  /**
   * Whether the core may be asked for the commit index. The core of an only voter answers at once, even before it has
   * committed an entry of its own term. Entries that were acknowledged before a restart may be missing then.
   */
  get #mayConfirmReads(): boolean {
    return !this.#isOnlyVoter || this.isLeaderReady;
  }

  // --- Time ---

  /** For the node, which ticks the cores of all partitions with one call. */
  get core(): CorePartition | undefined {
    const { core } = this.#slot;
    return core instanceof SoleCore ? undefined : core;
  }

  /** A tick of the node. @returns true when the core is to be ticked */
  beforeTick(): boolean {
    try {
      return this.#slot.liveCore !== undefined && this.#tick();
    } catch (error) {
      this.fail(error);
      return false;
    }
  }

  #tick(): boolean {
    const { tick, limits } = this.#node;
    if (this.#writer.isHeld && (this.#writer.mayUseReserve || !this.#journal.isDiskFull))
      this.#writer.retry();
    this.#reads.tick();
    this.#installer.tick();
    this.#succession.tick();
    if (this.#isOnlyVoter) this.freshness.confirm();
    else this.freshness.tick();
    for (const replicaId of this.sentSnapshots.takeSilent()) {
      this.#step((core) => core.reportSnapshot(replicaId, false));
    }
    if (this.#reconfiguration.isTransferring) this.#lifecycle.tellWatchers();
    // An only voter depends on its own disk alone, and learns the outcome of every entry.
    const isLeaderless = this.leaderReplicaId === undefined && !this.#isOnlyVoter;
    this.#leaderlessTicks = isLeaderless ? this.#leaderlessTicks + 1 : 0;
    if (this.#leaderlessTicks === limits.leaderlessTicksMax) {
      this.#proposals.rejectProposed(outcomeUnknown(this));
    }
    // A majority answers, but it does not store the entries, or they cannot be applied here.
    const { unstoredTicksMax, tickMs } = limits;
    const isStuck = !this.isSole && this.#proposals.proposedCount > 0;
    if (isStuck && tick - Math.max(this.#appliedTick, this.#proposingTick) >= unstoredTicksMax) {
      const error = notStored(this, unstoredTicksMax * tickMs);
      this.#proposals.rejectSince(tick - unstoredTicksMax, error);
    }
    this.#refuseShared();
    // Its vote or first entry may wait for room on the disk.
    if (!this.isLeaderReady && this.#isOnlyVoter) this.#changed();
    if (!this.#isLeader) {
      this.#reconfiguration.resetEviction();
      // A read wakes the leader. Its outcome is of no interest.
      if (this.#quiescence.tickFollower() || this.#isForgottenLearner)
        this.readIndex().catch((error) => this.attemptFailed(error));
      return !this.#node.isDiskStalled;
    }
    this.#reconfiguration.leaveJoint();
    if (this.isSole) {
      if (this.isLeaderReady && !this.#writer.isHeld && this.#reads.isIdle)
        this.#node.quiesce(this);
      return false;
    }
    this.#reconfiguration.evict();
    if (this.#isIdle && this.#quiescence.isDue(this.#node.idleTicks)) {
      const status = this.status();
      const isAsked = status !== undefined && !this.#reconfiguration.isTransferring;
      const isAbsent = (replicaId: number) => this.#node.isAbsent(this.partitionId, replicaId);
      if (isAsked) this.#quiescence.begin(status, this.#log.lastIndex, isAbsent);
    }
    return true;
  }

  /** A voter that gets no heartbeats wakes its leader by campaigning. A learner has to ask, or it would become stale. */
  get #isForgottenLearner(): boolean {
    const isAskable = this.freshness.isLeaderSilent && this.#reads.isIdle;
    return isAskable && !this.conf.voters.includes(this.replicaId);
  }

  afterTick(): void {
    this.#processReady();
    if (!this.#quiescence.hasAnnounced()) return;
    // Every follower that is up has all entries.
    this.#dropApplied(0);
    this.#node.quiesce(this, this.#quiescence.absent);
  }

  unreachable(nodeId: string): void {
    if (this.#slot.liveCore === undefined) return;
    const node = this.#node;
    const { partitionId, leaderReplicaId } = this;
    const isQuiesced = !node.isAwake(this);
    if (!this.#isLeader && leaderReplicaId !== undefined && isQuiesced) {
      // A quiesced follower depends on its leader alone.
      if ((node.nodeOf(partitionId, leaderReplicaId) ?? nodeId) !== nodeId) return;
    }
    for (const replicaId of membersOf(this.conf)) {
      if (replicaId === this.replicaId) continue;
      if (node.nodeOf(partitionId, replicaId) !== nodeId) continue;
      const isLeft = (voter: number) => voter !== replicaId && !node.isDown(partitionId, voter);
      if (!this.#isLeader || !isMajority(this.conf, isLeft)) this.#unquiesce();
      else if (isQuiesced) node.wakeWhenUp(this, nodeId);
      this.#onSnapshotLost(replicaId);
      if (replicaId === leaderReplicaId && node.isDown(partitionId, replicaId))
        this.#hastenElection();
      if (!this.#isLeader) continue;
      this.#sender.lost(replicaId);
      this.#step((core) => core.reportUnreachable(replicaId));
    }
  }

  /**
   * The leader's node is down. A follower that was quiesced has not counted its silence, and makes up for those ticks. The
   * random part of the election time-out remains.
   */
  #hastenElection(): void {
    const { tick, limits } = this.#node;
    if (tick - (this.#leaderHeardTick ?? tick) < limits.electionTicks) return;
    this.#leaderHeardTick = undefined;
    this.#step((core) => {
      for (let count = this.#quiescence.silentTicks + 1; count < limits.electionTicks; count += 1)
        core.tick();
    });
  }

  /** Ends quiescence because something may be wrong. The partition quiesces again when it is known to be up to date. */
  wake(): void {
    if (this.#slot.liveCore !== undefined) this.#unquiesce();
  }

  #unquiesce(): void {
    this.#quiescence.end();
    this.#node.wake(this);
  }

  /** Nothing is being written, applied, read or installed. */
  get #isIdle(): boolean {
    const isDone = this.#writer.isIdle && this.#applier.isIdle && this.#reads.isIdle;
    return isDone && this.#installer.isIdle && this.sentSnapshots.isIdle;
  }

  /**
   * The leader quiesces. This replica does too if it has applied everything. Otherwise it gets no more heartbeats,
   * and campaigns.
   */
  #followQuiescence(heartbeat: CoreMessage, fromReplica: number): void {
    const { term, commit } = this.hardState;
    const { lastIndex } = this.#log;
    const isFollowing = this.#role === CoreRole.follower && this.leaderReplicaId === fromReplica;
    const isPresent = messageTerm(heartbeat) === term && messageCommit(heartbeat) === lastIndex;
    const hasAll = commit === lastIndex && this.appliedIndex === lastIndex;
    if (isFollowing && isPresent && hasAll && this.#isIdle) this.#node.quiesce(this);
  }

  // --- Snapshots: this replica is behind ---

  #receiveSnapshot(fromNode: string, envelope: RaftEnvelope): void {
    const { message } = envelope;
    const snapshot = messageSnapshot(message);
    if (snapshot === undefined) return;
    const { index, term, conf } = snapshot;
    this.#checkLeaderEntry(fromNode, message, index, term);
    const isCurrent = messageTerm(message) >= this.term;
    if (this.divergence && isCurrent) {
      this.#updateMissingEntries(this.divergence, index);
      if (this.divergence.missingEntries > 0) return;
    }
    const isNews =
      index > this.hardState.commit &&
      isCurrent &&
      this.#log.termAt(index) !== term &&
      membersOf(conf).has(this.replicaId);
    // The core rejects it, and tells the leader.
    if (!isNews) this.#step((core) => core.step(message));
    else if (this.#commitsRequired(envelope, snapshot)) this.#installer.postpone(message, index);
    else this.#installer.take(fromNode, envelope, snapshot);
  }

  /** Commits the snapshot's {@link StateMachine.requiredEntryIn}. @returns false unless that entry is here and has yet to be applied */
  #commitsRequired({ message, payloads = [] }: RaftEnvelope, { data }: CoreSnapshot): boolean {
    if (this.#log.lastIndex <= this.appliedIndex) return false;
    const entry = this.#machine.requiredEntryIn?.(payloads.length === 0 ? data : concat(payloads));
    if (entry === undefined || entry.index <= this.appliedIndex) return false;
    if (this.#log.termAt(entry.index) !== entry.term) return false;
    this.#step((core) => core.step(heartbeatLike(message, entry.index)));
    return true;
  }

  get isWaitingForSpace(): boolean {
    return this.#machine.isDiskFull;
  }

  receiveSnapshotAgain(fromNode: string, envelope: RaftEnvelope): void {
    if (this.#slot.liveCore === undefined) return;
    try {
      this.#receiveSnapshot(fromNode, envelope);
    } catch (error) {
      this.fail(error);
    }
  }

  whenApplied(): Promise<void> | undefined {
    return this.#applier.whenApplied();
  }

  stepSnapshot(message: CoreMessage): boolean {
    this.#step((core) => core.step(message));
    this.#processReady();
    return this.#writer.hasSnapshot;
  }

  installEnded(): void {
    this.#applier.resume();
  }

  /** Called when the journal has the snapshot's mark. */
  async #commitSnapshot(write: LogWrite<Batch<O, C>>, snapshot: CoreSnapshot): Promise<void> {
    const { index, term, conf } = snapshot;
    await this.#installer.commit(index);
    if (this.#lifecycle.isHalted) return;
    assert(this.whenApplied() === undefined, "A snapshot came while entries were applied");
    // In one turn of the event loop, so that the applied index always fits the machine's state.
    this.#installer.adopt();
    this.divergence = undefined;
    this.#setConf(conf);
    this.#applier.adoptSnapshot(index, term);
    this.#onApplied();
    this.#installer.end();
    write.state = "done";
    this.#tellStored();
    this.#applier.snapshotReported(index);
    this.#lifecycle.tellWatchers();
  }

  // --- Snapshots: others are behind ---

  /** The state machine's state at the applied index, for the core. Undefined while a snapshot is being installed. */
  #captureSnapshot(): CoreSnapshot | undefined {
    if (this.#installer.isBusy) return undefined;
    const data = this.#machine.state.encode();
    const snapshot = { index: this.appliedIndex, term: this.appliedTerm, conf: this.conf, data };
    return this.sentSnapshots.pack(snapshot);
  }

  /** Called when a replica has reported the end of its log. The snapshot that was sent there may have arrived. */
  #checkSentSnapshot(fromReplica: number): void {
    if (this.sentSnapshots.isIdle) return;
    const progress = this.status()?.progress ?? [];
    const found = progress.find(({ replicaId }) => replicaId === fromReplica);
    if (found?.state !== "snapshot") this.sentSnapshots.ended(fromReplica);
    // It has arrived, but this log does not have the entries after it any more. The core waits for a report, and then
    // sends a newer one.
    else if (found.match >= found.next - 1) this.#onSnapshotLost(fromReplica);
  }

  /** Tells the core that the snapshot for that replica, if one was sent, is lost. */
  #onSnapshotLost(toReplica: number): void {
    if (!this.sentSnapshots.ended(toReplica)) return;
    this.#step((core) => core.reportSnapshot(toReplica, false));
  }

  // --- Membership and leadership ---

  /** See {@link Reconfiguration.changeConf}. */
  changeConf(changes: readonly ConfChange[]): Promise<void> {
    return this.#reconfiguration.changeConf(changes);
  }

  /** See {@link Reconfiguration.secureConf}. */
  secureConf(): Promise<void> {
    return this.#reconfiguration.secureConf();
  }

  /** The most up-to-date voter beside this one; undefined when none answers, or this one does not lead. */
  get successor(): number | undefined {
    const status = this.status();
    return status && this.#succession.best(status);
  }

  /** See {@link Reconfiguration.transferLeadership}. */
  transferLeadership(toReplica = this.successor): Promise<void> {
    return this.#reconfiguration.transferLeadership(toReplica);
  }

  /** Starts an election at once, if this replica may lead and does not. */
  campaign(): void {
    this.#step((core) => core.campaign());
  }

  /** Gives up the leadership without choosing a successor. */
  stepDown(): void {
    this.#unquiesce();
    this.#step((core) => core.forgetLeader());
  }

  // --- Start ---

  /**
   * Applies an entry that was read in a pass over the whole journal, before {@link recover}.
   * @returns false when it cannot be applied now: {@link recover} does it, or throws the reason
   */
  replay(entry: StoredEntry): boolean {
    const isCommitted = this.#isOnlyVoter || entry.index <= this.#slot.journalledState.commit;
    return isCommitted && this.#applier.replay(entry);
  }

  /**
   * Opens the core with the journal's state and applies the entries that are known to be committed. Call it once. It
   * waits while the state machine has no room. When it resolves, an only voter leads, unless its disk is full. It
   * resolves early when the replica is stopped.
   *
   * @throws JOURNAL_CORRUPT when an entry is missing or of an unknown kind; DISK_FAILED; any other error that the
   *   node's listener gets meanwhile
   */
  async recover(): Promise<void> {
    await this.#log.load();
    const changesAt = this.#log.confChangeAbove(this.appliedIndex);
    const needsRaft = !this.isSole || changesAt !== Number.POSITIVE_INFINITY;
    const raft = needsRaft ? await this.#node.raft() : undefined;
    if (needsRaft && this.#mayHaveLost) {
      this.#slot.beginRejoining(await Rejoining.begin(this.#node, this));
    }
    if (!this.#lifecycle.isHalted) {
      const commit = this.#slot.open(raft);
      this.#node.open(this);
      this.#processReady();
      // The core does not campaign before it knows that committed changes of the membership are applied.
      await this.#lifecycle.until(() => this.compactableIndex >= commit);
    }
    if (this.#isOnlyVoter && this.#lifecycle.stopReason === undefined) {
      this.campaign();
      await this.#lifecycle.until(() => this.isLeaderReady || this.#journal.isDiskFull);
    }
    this.#lifecycle.checkNotFailed();
    if (this.#lifecycle.isHalted) return;
    this.#lifecycle.recovered();
    this.#changed();
  }

  // --- End ---

  /** Refuses new proposals (DRAINING); resolves when those taken are settled. */
  drain(): Promise<void> {
    this.#isDraining = true;
    return this.#proposals.drain();
  }

  /**
   * Stops at once. Waiting callers get `reason`, or `inEntry` with `outcome: unknown` if their command is in an entry.
   * Nothing is applied, acknowledged or sent afterwards.
   */
  stop(reason: ProglogError, inEntry = reason): void {
    if (this.#lifecycle.stopReason !== undefined) return;
    this.#lifecycle.stop(reason, false);
    this.#rejectWaiting(reason, inEntry);
  }

  #rejectWaiting(reason: ProglogError, inEntry: ProglogError): void {
    this.#log.cache.cutFrom(0);
    this.#reads.stop(reason);
    this.#proposals.stop(reason, inEntry);
    this.#lifecycle.tellWatchers();
  }

  #onHalted(): void {
    this.#node.close(this);
    this.#applier.close();
    this.#installer.stop();
    this.#writer.close();
    this.#sender.close();
    this.#traces?.close();
    this.#slot.core?.close();
  }

  /** Takes the error of work that leaves the replica unchanged and is repeated. The node logs it if it is a bug. */
  attemptFailed(error: unknown): void {
    this.#node.options.listener.attemptFailed?.(error);
  }

  /**
   * Stops this replica after an unexpected error, and reports it to the node, which decides what else stops. Work on the
   * partition that no request awaits, such as a timer, passes its errors here.
   */
  fail(error: unknown): void {
    if (this.#lifecycle.stopReason !== undefined) return;
    const { listener } = this.#node.options;
    const isDamaged = hasReason(error, "STORE_CORRUPT");
    if (
      isDamaged ||
      error instanceof CorePartitionFailedError ||
      error instanceof LogContradictedError
    ) {
      this.stop(isDamaged ? error : partitionFailed(this, error));
      listener.replicaFailed(this.partitionId, error);
      return;
    }
    // Callers may see our own errors, such as DISK_FAILED. For any other one the owner stops this replica, with a
    // reason.
    if (error instanceof ProglogError) {
      this.#lifecycle.stop(error, true);
      this.#rejectWaiting(error, error);
    } else this.#lifecycle.fail(error);
    this.#lifecycle.tellWatchers();
    listener.failed(error, this.partitionId);
  }

  // --- State ---

  /** True until {@link recover} has ended: the state may be older than what was acknowledged. */
  get isRecovering(): boolean {
    return !this.#lifecycle.hasRecovered;
  }

  /** See {@link Applier.index}. */
  get appliedIndex(): number {
    return this.#applier.index;
  }

  get appliedTerm(): number {
    return this.#applier.term;
  }

  /** See {@link Applier.lastCommandIndex}. */
  get lastCommandIndex(): number {
    return this.#applier.lastCommandIndex;
  }

  /**
   * Last entry that the journal may drop. The core may still read later ones, even if the state machine has applied
   * them.
   */
  get compactableIndex(): number {
    return this.#slot.core === undefined ? this.appliedIndex : this.#applier.coreIndex;
  }

  get isAheadOfJournal(): boolean {
    return !this.#applier.isJournalled(this.appliedIndex);
  }

  /** Resolves when the journal has every entry that is applied now, or with false if the replica stops before. */
  async whenJournalled(): Promise<boolean> {
    const { appliedIndex } = this;
    const isJournalled = () => this.#applier.isJournalled(appliedIndex);
    await this.#lifecycle.until(isJournalled);
    return isJournalled();
  }

  /** True while the disk has no room for entries that are applied already. */
  get isJournalBlocked(): boolean {
    const isFull = this.#writer.isHeld || this.#journal.isDiskFull;
    return isFull && this.isAheadOfJournal;
  }

  /** Term, vote and commit index, as the journal has them when all writes in progress are done. */
  get hardState(): HardState {
    return this.#slot.hardState;
  }

  get term(): number {
    return this.hardState.term;
  }

  get role(): (typeof ROLE_NAMES)[CoreRole] {
    return ROLE_NAMES[this.#role];
  }

  /**
   * True when it leads and has applied an entry of its own term. Everything that was acknowledged before is applied
   * here then.
   */
  get isLeaderReady(): boolean {
    return this.#isLeader && this.appliedTerm === this.hardState.term;
  }

  /** True if this replica is the only voter, so that no entry is committed without it. */
  get isOnlyVoter(): boolean {
    return this.#isOnlyVoter;
  }

  /** True if so many voters are on nodes that are known to be down that the others are no majority. */
  get isIsolated(): boolean {
    return !isMajority(this.conf, (voter) => !this.#node.isDown(this.partitionId, voter));
  }

  /** True while it may lack entries that it had acknowledged: see {@link Rejoining}. */
  get isRejoining(): boolean {
    return this.#slot.rejoining?.isOver === false;
  }

  /** Voters of which it must know the end of the log before it votes. */
  get unknownVoters(): readonly number[] {
    return this.#slot.rejoining?.unknownVoters ?? [];
  }

  /** The core's status; undefined before {@link recover} and after {@link stop}. Costs a call of the core. */
  status(): CoreStatus | undefined {
    return this.#slot.liveCore?.status();
  }
}
