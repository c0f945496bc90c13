import type { Abortable } from "../base/abortable.ts";
import type { PooledBuffer } from "../base/buffer-pool.ts";
import { EMPTY_BYTES, MalformedBytesError, NewerFormatError } from "../base/bytes.ts";
import {
  assert,
  hasReason,
  InvariantError,
  madeByNewer,
  ProglogError,
  withOutcome,
} from "../base/errors.ts";
import { pause } from "../base/pause.ts";
import type { HardState, ReplicaJournal, StoredEntry } from "../journal/types.ts";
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
  type RaftCore,
} from "./core.ts";
import {
  messageCommit,
  messageEntries,
  messageFrom,
  messageIndex,
  messageIsReject,
  messageLogTerm,
  messageSnapshot,
  messageTerm,
  messageType,
  rejectionOf,
} from "./core-messages.ts";
import {
  coreTypeOf,
  describedBytes,
  describePayload,
  ENTRY_COMMAND,
  ENTRY_KIND_MAX,
  isConfChange,
} from "./entries.ts";
import { EntryCache } from "./entry-cache.ts";
import { EntryTraces } from "./entry-traces.ts";
import {
  CONTRADICTED,
  commandUnfit,
  confChangePending,
  diskFull,
  draining,
  entryMissing,
  entryUnknown,
  LogContradictedError,
  notAVoter,
  notLeader,
  notStored,
  outcomeUnknown,
  partitionFailed,
  quorumSilent,
  transferFailed,
} from "./errors.ts";
import { bestFollower, Eviction } from "./leadership.ts";
import {
  type Batch,
  fateOf,
  type ProposalOwner,
  ProposalQueue,
  type ReplacedEntry,
} from "./proposals.ts";
import { Quiescence } from "./quiescence.ts";
import { type AcceptedEntry, RaftLog } from "./raft-log.ts";
import type { LogWrite } from "./raft-log-writer.ts";
import { RaftLogWriter } from "./raft-log-writer.ts";
import type { RaftNode } from "./raft-node.ts";
import { Reads } from "./reads.ts";
import { Rejoining } from "./rejoining.ts";
import { RaftSender, type SendingReplica } from "./sender.ts";
import type { InstallingReplica } from "./snapshot-installer.ts";
import { SnapshotInstaller } from "./snapshot-installer.ts";
import { SentSnapshots } from "./snapshots.ts";
import { SoleCore } from "./sole-core.ts";
import type { ProposeOptions, RaftEnvelope, SnapshotStore, StateMachine } from "./state-machine.ts";

/** Interval of the checks whether the core can be replaced, in milliseconds. */
const CORE_CHECK_MS = 2;

const ROLE_NAMES = {
  [CoreRole.follower]: "follower",
  [CoreRole.candidate]: "candidate",
  [CoreRole.preCandidate]: "candidate",
  [CoreRole.leader]: "leader",
} as const;

const NO_OUTCOMES: readonly never[] = [];
const NO_STATE: HardState = { term: 0, vote: 0, commit: 0 };

/** The state from which a replica is opened. The journal's later entries are applied to it. */
export interface ReplicaStart {
  readonly partitionId: number;
  readonly replicaId: number;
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
 *     apply      what a majority has synced goes to the state machine
 *     answer     each proposal gets its outcome
 *
 * The outcome of a proposal is known when an entry is applied at its index. If it is the proposal's own entry, the
 * state machine gives the outcome. If it is another one, the proposal was not applied (NOT_LEADER, `outcome: none`).
 * A caller that gives up earlier gets `outcome: unknown`, and so do all when the replica stops, or gets a snapshot
 * instead of the entries.
 */
export class Replica<O, C> implements SendingReplica, InstallingReplica, ProposalOwner<O, C> {
  readonly partitionId: number;
  readonly replicaId: number;
  readonly #node: RaftNode;
  readonly #journal: ReplicaJournal;
  readonly #machine: StateMachine<O, C>;
  readonly #mayHaveLost: boolean;
  readonly #mayBeOverwritten: boolean;
  divergence: Divergence | undefined;

  readonly #proposals: ProposalQueue<O, C>;
  #replaced: ReplacedEntry<Batch<O, C>>[] = [];

  /** The core of etcd's Raft, or a {@link SoleCore} while the partition has one member. Undefined while none is open. */
  #core: CorePartition | undefined;
  /** Invariant: while a core is open, neither the term nor the commit index falls, and `commit <= #log.endIndex`. */
  #hardState: HardState | undefined;
  /** Entries that the core has accepted: the last ones of its next Ready. */
  #accepted: AcceptedEntry<Batch<O, C>>[] = [];
  #isProcessing = false;
  /** {@link #processReady} is called at the end of the turn. */
  #isScheduled = false;
  #replacing: Promise<void> | undefined;
  #rejoining: Rejoining | undefined;

  readonly #log: RaftLog<Batch<O, C>>;
  readonly #writer: RaftLogWriter<Batch<O, C>>;
  readonly #sender: RaftSender;
  /** Undefined: nothing is traced on this node. */
  readonly #traces: EntryTraces | undefined;

  /**
   * The last entry that the state machine includes. Invariant: it rises by one with each entry, and never passes the commit
   * index or the last entry that is durable here. Entries up to it are never replaced.
   */
  appliedIndex: number;
  /** The term of the entry at {@link appliedIndex}. Invariant: it never falls. */
  appliedTerm: number;
  /** Index of the last command that was applied since the start; 0: none. */
  lastCommandIndex = 0;
  /** The node's tick at which an entry was applied last. */
  #appliedTick = 0;
  /** Membership at {@link appliedIndex}. */
  conf: ConfState;
  /** The partition has no other member. */
  isSole = false;
  /** The partition has no other voter: an entry is committed when the journal here has it. */
  #isOnlyVoter = false;
  /** The last entry of which the core knows that it is applied. */
  #coreAppliedIndex = 0;
  /** Committed entries up to `last` that are not applied yet. The core is then told that `job` is done. */
  #committed: { readonly last: number; readonly job: number }[] = [];
  #isApplying = false;
  /** An apply that waits for the journal, or for room in the state machine. */
  #applying: Promise<void> | undefined;

  readonly #reads: Reads;
  readonly #installer: SnapshotInstaller;
  /** Snapshots that were sent to replicas that are behind. */
  readonly sentSnapshots: SentSnapshots;
  #role: CoreRole = CoreRole.follower;
  #isLeader = false;
  /** Undefined when it is not known here. */
  leaderReplicaId: number | undefined;
  /** Calls of {@link transferLeadership} that wait. */
  #transferCount = 0;
  readonly #eviction = new Eviction();
  readonly #quiescence = new Quiescence();
  #leaderlessTicks = 0;

  /** True until {@link recover} has ended: the state may be older than what was acknowledged. */
  isRecovering = true;
  #isDraining = false;
  /** Nothing is applied, journalled or sent any more. */
  #isHalted = false;
  #stopped: ProglogError | undefined;
  /** The error after which this replica cannot continue. */
  #failure: { readonly error: unknown } | undefined;
  /** Role, term, leader or membership has changed since the last call of `partitionChanged`. */
  #hasNews = true;
  /** The value of {@link isLeaderReady} at that call. */
  #wasReady = false;
  /** Callbacks of {@link #until}, called after every applied entry and every change. */
  #watchers: (() => void)[] = [];

  constructor(
    node: RaftNode,
    machine: StateMachine<O, C>,
    snapshots: SnapshotStore,
    start: ReplicaStart,
  ) {
    const { limits } = node;
    const { journal, clock, proposalBudget } = node.options;
    const { replicaId, conf } = start;
    this.partitionId = start.partitionId;
    this.replicaId = replicaId;
    this.#node = node;
    this.#journal = journal;
    this.#machine = machine;
    this.#installer = new SnapshotInstaller(this, snapshots, node.options.logger);
    this.sentSnapshots = new SentSnapshots(node, start.partitionId);
    this.#mayHaveLost = start.mayHaveLost === true;
    this.#mayBeOverwritten = start.mayBeOverwritten === true;
    this.appliedIndex = start.appliedIndex;
    this.appliedTerm = start.appliedTerm;
    this.conf = conf;
    this.#setConf(conf);
    const { tracer } = node.options;
    this.#traces = tracer && new EntryTraces(tracer);
    this.#proposals = new ProposalQueue<O, C>(
      proposalBudget.forPartition(),
      machine,
      journal,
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
    this.#reads = new Reads(node, replicaId, clock.wallUs(), (context) => {
      // If the core may not be asked now, it is asked again after some ticks.
      if (this.#mayConfirmReads) this.#step((core) => core.readIndex(context));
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
    const makesRoom = options.makesRoom === true;
    // If other commands wait to share an entry, this one joins them, and is refused with them if necessary.
    if (!this.#proposals.hasShared || makesRoom || this.#isDraining) {
      // Commands that were accepted before the drain are still proposed.
      const isRefusing = this.#isDraining && this.#stopped === undefined;
      const refusal = isRefusing ? draining() : this.refusal(makesRoom);
      if (refusal !== undefined) return Promise.reject(refusal);
    }
    return this.#proposals.add(command, options, this.#node.tick);
  }

  /** Commands that were proposed here and are not applied yet. */
  get unapplied(): Iterable<C> {
    return this.#proposals.commands();
  }

  /** Proposes one entry with these commands. If the core accepts it, the journal has it on return. */
  proposeEntry(batch: Batch<O, C>, makesRoom: boolean): void {
    const refusal = this.refusal(makesRoom);
    if (refusal !== undefined) {
      this.#proposals.reject(batch, refusal);
      return;
    }
    const commands: C[] = [];
    for (const { command } of batch) commands.push(command);
    let payload: Uint8Array;
    let buffer: PooledBuffer | undefined;
    const allocate = (byteCount: number) => {
      // A payload that is sent to other replicas never returns to the pool.
      buffer = this.isSole ? this.#node.options.buffers?.take(byteCount) : undefined;
      return buffer?.bytes;
    };
    try {
      payload = this.#machine.encode(commands, this.#node.options.clock.wallUs(), allocate);
    } catch (error) {
      // Each command gets its own entry, so that only the faulty one is refused.
      if (batch.length === 1) this.#proposals.reject(batch, commandUnfit(error));
      else for (const proposal of batch) this.proposeEntry([proposal], makesRoom);
      return;
    }
    this.#proposals.propose(batch);
    this.#unquiesce();
    // Messages that have arrived may have ended this replica's leadership.
    this.#processReady();
    const isAccepted = this.#isAccepted(payload.length);
    if (isAccepted) this.#accepted.push({ payload, buffer, batch, makesRoom });
    this.#processReady();
    if (!isAccepted) this.#proposals.reject(batch, this.#notLeader());
  }

  /**
   * Proposes an entry to the core, which sees only the length of the payload. @returns false when it was not accepted
   */
  #isAccepted(payloadBytes: number): boolean {
    if (this.#isHalted || this.#core === undefined) return false;
    try {
      return this.#core.propose([describePayload(payloadBytes)]) === "ok";
    } catch (error) {
      this.fail(error);
      return false;
    }
  }

  /** The reason why nothing can be proposed now; undefined when there is none. */
  refusal(makesRoom: boolean): ProglogError | undefined {
    if (this.#stopped !== undefined) return this.#stopped;
    if (this.isRecovering && this.isSole) {
      return diskFull("earlier entries in the journal have not been applied yet");
    }
    const isJournalFull = this.#journal.isDiskFull;
    if (!this.#isLeader) {
      const isFull = this.#isOnlyVoter && isJournalFull;
      return isFull ? diskFull("there is no disk space for the journal") : this.#notLeader();
    }
    if (this.#writer.isHeld && !(this.isSole && makesRoom)) return diskFull("the journal is full");
    if (makesRoom) return undefined;
    const isMachineFull = this.#machine.isDiskFull;
    if (!isJournalFull && !isMachineFull) return undefined;
    // A quiesced leader gets no ticks, and so would not transfer its leadership.
    if (!this.isSole) this.#unquiesce();
    return diskFull(
      isJournalFull
        ? "there is no disk space for the journal"
        : "there is no disk space for the topic's log",
    );
  }

  #notLeader(): ProglogError {
    const other = this.leaderReplicaId === this.replicaId ? undefined : this.leaderReplicaId;
    return notLeader(this.partitionId, other);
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
      return quorumSilent(this.partitionId, silentTicks * tickMs);
    }
    const isStored = this.#appliedTick > sinceTick || this.#proposals.proposedCount === 0;
    return isStored ? undefined : notStored(this.partitionId, (tick - sinceTick) * tickMs);
  }

  // --- Input: messages ---

  /** Processes a message of another replica of the partition. */
  receive(fromNode: string, envelope: RaftEnvelope): void {
    if (this.#core === undefined || this.#isHalted) return;
    try {
      this.#receive(fromNode, envelope);
    } catch (error) {
      this.fail(error);
    }
  }

  #receive(fromNode: string, envelope: RaftEnvelope): void {
    const { fromReplica, message, isQuiesce = false } = envelope;
    const type = messageType(message);
    if (!this.#isLeader) {
      const isFromLeader = fromReplica === this.leaderReplicaId;
      this.#quiescence.heard(isFromLeader, !isFromLeader && !this.#node.isAwake(this));
    }
    // A heartbeat is no reason to stay awake for long, but its sender is awake, so this replica needs ticks.
    if (type === CoreMessageType.heartbeat) {
      if (!isQuiesce) this.#node.wake(this);
    } else if (type !== CoreMessageType.heartbeatResponse) this.#unquiesce();
    if (this.#rejoining?.admits(message) === false) return;
    if (this.#isContradictingCandidate(type, message)) return;
    // The leader's commit index says nothing about the entries here.
    if (this.divergence !== undefined && type === CoreMessageType.readIndexResponse) return;
    // The leader relies on entries that this replica has lost: a heartbeat commits only what this replica has
    // acknowledged. The core refuses a leader of an earlier term.
    const isPresent = type === CoreMessageType.heartbeat && messageTerm(message) >= this.term;
    if (isPresent && messageCommit(message) > this.#log.lastIndex) {
      void this.#reopenRejoining();
      return;
    }
    if (type === CoreMessageType.append) this.#receiveAppend(fromNode, envelope);
    else if (type === CoreMessageType.appendResponse) this.#receiveAppendResponse(message);
    else if (type === CoreMessageType.snapshot) this.#receiveSnapshot(fromNode, envelope);
    else if (type !== CoreMessageType.readIndex || this.#mayConfirmReads)
      this.#step((core) => core.step(message));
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
   * @returns true if the leader has committed that far
   */
  #isOvertaken(divergence: Divergence, leaderCommit: number): boolean {
    divergence.missingEntries = Math.max(0, this.hardState.commit + 1 - leaderCommit);
    return divergence.missingEntries === 0;
  }

  #receiveAppend(fromNode: string, { message, payloads = [], traceparents }: RaftEnvelope): void {
    const entries = messageEntries(message);
    this.#checkLeaderEntry(fromNode, message, messageIndex(message), messageLogTerm(message));
    for (const { index, term } of entries) {
      if (index > this.hardState.commit) break;
      this.#checkLeaderEntry(fromNode, message, index, term);
    }
    if (this.divergence !== undefined && messageTerm(message) >= this.term) {
      const isReady = this.#isOvertaken(this.divergence, messageCommit(message));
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
    this.#step((core) => {
      // Another entry with one of these indexes is staged: the core decides about that one first.
      if (this.#log.hasOtherStaged(entries)) this.#processReady();
      this.#log.stage(entries, payloads);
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

  // --- The loop ---

  /** Steps the core. Its Ready is processed at the end of the turn of the event loop. */
  #step(input: (core: CorePartition) => void): void {
    if (this.#core === undefined || this.#isHalted) return;
    try {
      input(this.#core);
    } catch (error) {
      this.fail(error);
    }
    if (this.#isScheduled || this.#isProcessing || this.#isHalted) return;
    this.#isScheduled = true;
    queueMicrotask(() => {
      this.#isScheduled = false;
      this.#processReady();
    });
  }

  /** Processes Readies until the core has none. */
  #processReady(): void {
    if (this.#isProcessing || this.#isHalted) return;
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
    if (this.#core === undefined || this.#isHalted) return false;
    const accepted = this.#accepted;
    const ready = this.#core.ready();
    const count = ready?.entries.length ?? 0;
    assert(count >= accepted.length, "The core accepted a proposal and does not say where");
    if (ready === undefined) return false;
    // Commands that the core accepts from here on belong to its next Ready.
    if (accepted.length > 0) this.#accepted = [];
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
      this.#committed.push({ last: ready.commitLast, job: ready.applyJob });
      this.#applyCommitted();
    }
    return true;
  }

  #setHardState(hardState: HardState): void {
    const { term, commit } = this.hardState;
    assert(hardState.term >= term, "The term went back");
    assert(hardState.commit >= commit, "The commit index went back");
    const isNewTerm = hardState.term !== term;
    this.#hardState = hardState;
    if (!isNewTerm) return;
    this.#hasNews = true;
    this.#changed();
  }

  #setLeader(leader: number, role: CoreRole): void {
    if (role !== CoreRole.leader) this.#sender.clear();
    else if (!this.#isLeader) this.#node.counts.electionsWon += 1;
    this.#role = role;
    this.#isLeader = role === CoreRole.leader;
    this.leaderReplicaId = leader === 0 ? undefined : leader;
    this.#unquiesce();
    this.#hasNews = true;
    this.#changed();
  }

  // --- Persist ---

  /** Begins one write of everything that the core wants durable, and does not wait for it. */
  #persist(ready: CoreReady, accepted: readonly AcceptedEntry<Batch<O, C>>[]): void {
    const firstIndex = ready.entries[0]?.index ?? Number.POSITIVE_INFINITY;
    assert(firstIndex > this.appliedIndex, "An applied entry would be replaced");
    const cutIndex = ready.snapshot === undefined ? ready.entries[0]?.index : 0;
    if (cutIndex !== undefined) {
      for (const { index, term, batch } of this.#log.cutFrom(cutIndex)) {
        if (batch !== undefined) this.#replaced.push({ index, term, batch });
      }
    }
    const entries = this.#log.add(ready.entries, accepted);
    if (accepted.length > 0) this.#traces?.proposed(entries);
    const makesRoom = accepted.some((entry) => entry.makesRoom);
    for (const entry of entries) entry.buffer?.retain();
    this.#writer.add(ready, entries, this.hardState, makesRoom, this.#node.tick);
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

  /**
   * The disk is full: this write waits, and so do all later ones. In a partition with one member the commands in it are
   * rejected at once. Nobody else has seen their entries, so these are written without payloads, for which the
   * reserve has room.
   */
  #hold(write: LogWrite<Batch<O, C>>, error: ProglogError): void {
    this.#unquiesce();
    if (!this.isSole) return;
    for (const entry of write.isUrgent ? [] : write.entries) {
      if (entry.kind !== ENTRY_COMMAND) continue;
      const { batch } = entry;
      this.#log.cache.clearEntry(entry);
      if (batch !== undefined) this.#proposals.reject(batch, error);
    }
    write.isUrgent = true;
  }

  // --- Send ---

  /** Called by the sender, with the payloads of the message's entries. @returns false when the message was dropped */
  send(to: number, message: CoreMessage, payloads: readonly Uint8Array[] | undefined): boolean {
    const node = this.#node;
    const type = messageType(message);
    if (type !== CoreMessageType.snapshot) {
      const isQuiesce = type === CoreMessageType.heartbeat && this.#quiescence.announces();
      const traceparents =
        payloads && this.#traces?.sent(to, node.nodeOf(this.partitionId, to) ?? "", message);
      return node.send(this, to, message, { payloads, isQuiesce, traceparents });
    }
    const beside = this.sentSnapshots.besideOf(message);
    const isSent = node.send(this, to, message, { payloads: beside });
    this.sentSnapshots.sent(to);
    if (!isSent) this.#onSnapshotLost(to);
    return isSent;
  }

  /** Called by the sender when it has dropped messages: the core then probes that replica. */
  dropped(to: number): void {
    this.#step((core) => core.reportUnreachable(to));
  }

  // --- Apply and answer ---

  /**
   * Applies committed entries in order: at once those that are in memory, the others as they are read from the
   * journal.
   */
  #applyCommitted(): void {
    const isBusy = this.#isApplying || this.#applying !== undefined;
    if (isBusy || this.#installer.isBusy || this.#isHalted) return;
    const before = this.appliedIndex;
    let hasDone = false;
    this.#isApplying = true;
    try {
      for (let [next] = this.#committed; next !== undefined; [next] = this.#committed) {
        if (!this.#applyThrough(next.last)) break;
        this.#committed.shift();
        this.#jobDone(next.job);
        this.#coreAppliedIndex = next.last;
        hasDone = true;
      }
    } catch (error) {
      this.fail(error);
    } finally {
      this.#isApplying = false;
    }
    this.#node.counts.appliedEntries += this.appliedIndex - before;
    if (hasDone || this.appliedIndex > before) this.#onApplied();
  }

  /** @returns false when it has to wait: then {@link #applyCommitted} is called again */
  #applyThrough(last: number): boolean {
    while (this.appliedIndex < last) {
      if (this.#isHalted) return false;
      const entry = this.#log.cache.at(this.appliedIndex + 1);
      if (entry?.payload === undefined) return this.#waitFor(this.#applyFromJournal(last));
      // The proposal budget has limited the commands of this replica already.
      if (entry.batch === undefined && !this.#machine.canApply()) {
        return this.#waitFor(this.#machine.whenCanApply());
      }
      if (!this.#isReadyFor(entry.kind, entry.payload)) {
        return this.#waitFor(this.#machine.whenReadyFor(entry.payload));
      }
      this.#applyEntry(entry.index, entry.term, entry.kind, entry.payload, entry.batch);
    }
    return true;
  }

  #isReadyFor(kind: number, payload: Uint8Array): boolean {
    return kind !== ENTRY_COMMAND || this.#machine.isReadyFor(payload);
  }

  #waitFor(work: Promise<void>): false {
    this.#applying = work.then(
      () => {
        this.#applying = undefined;
        this.#applyCommitted();
      },
      (error) => {
        this.#applying = undefined;
        // Closing the state machine ends its waits with an error.
        if (!this.#isHalted) this.fail(error);
      },
    );
    return false;
  }

  async #applyFromJournal(last: number): Promise<void> {
    const { replicaId } = this;
    const first = this.appliedIndex + 1;
    for await (const entry of this.#journal.entries(replicaId, first, last + 1)) {
      const { index, term, kind, payload } = entry;
      const wanted = this.appliedIndex + 1;
      if (index !== wanted) throw entryMissing(replicaId, wanted, index);
      if (kind > ENTRY_KIND_MAX) throw entryUnknown(replicaId, index, kind);
      while (!this.#machine.canApply() && !this.#isHalted) await this.#machine.whenCanApply();
      while (!this.#isReadyFor(kind, payload) && !this.#isHalted) {
        await this.#machine.whenReadyFor(payload);
      }
      if (this.#installer.isBusy || this.#isHalted) return;
      this.#applyEntry(index, term, kind, payload, this.#log.cache.at(index)?.batch);
      this.#node.counts.appliedEntries += 1;
      this.#onApplied();
    }
    if (this.appliedIndex < first) throw entryMissing(replicaId, first, last);
  }

  #applyEntry(
    index: number,
    term: number,
    kind: number,
    payload: Uint8Array,
    batch: Batch<O, C> | undefined,
  ): void {
    assert(index === this.appliedIndex + 1, "An entry would be applied out of order");
    assert(term >= this.appliedTerm, "An entry has a lower term than the one before it");
    assert(index <= this.#log.lastIndex, "An entry would be applied before it is durable");
    let outcomes: readonly O[] = NO_OUTCOMES;
    const steps = this.#traces?.applying(index);
    if (kind === ENTRY_COMMAND) outcomes = this.#applyCommand(index, term, payload);
    else if (isConfChange(kind)) {
      assert(this.#core !== undefined, "A change of membership cannot be applied without the core");
      this.#setConf(this.#core.applyConfChange(coreTypeOf(kind), payload));
      // A partition of one quiesces at any tick, also while it waits for this entry. A new member may not be open yet, and
      // then only a leader that gets ticks repeats what it has missed.
      this.#unquiesce();
    }
    // Before the callers get their outcomes.
    this.appliedIndex = index;
    this.appliedTerm = term;
    if (steps !== undefined) this.#traces?.applied(index, steps);
    if (batch !== undefined) this.#proposals.settle(batch, outcomes);
    if (this.#replaced.length > 0) this.#answerReplaced(index, term, outcomes);
  }

  #applyCommand(index: number, term: number, payload: Uint8Array): readonly O[] {
    this.lastCommandIndex = index;
    try {
      return this.#machine.apply(payload, index, term);
    } catch (error) {
      const { partitionId } = this;
      if (error instanceof NewerFormatError) {
        const metadata = { topicId: partitionId, index };
        throw madeByNewer(`entry ${index} of topic ${partitionId}`, { metadata, cause: error });
      }
      if (!(error instanceof MalformedBytesError)) throw error;
      // All replicas have the same entry, so all of them skip it.
      const fields = { topicId: partitionId, index, why: error.message };
      this.#node.refusedEntryCount += 1;
      this.#node.options.logger.error("Skipped a Raft entry that cannot be decoded", fields);
      return NO_OUTCOMES;
    }
  }

  #setConf(conf: ConfState): void {
    this.conf = conf;
    this.#hasNews = true;
    this.isSole = isSoleMember(conf, this.replicaId);
    this.#isOnlyVoter = isOnlyVoter(conf, this.replicaId);
  }

  /** Answers the proposals of replaced entries whose outcome is known now that another entry is applied. */
  #answerReplaced(index: number, term: number, outcomes: readonly O[]): void {
    const replaced = this.#replaced;
    this.#replaced = [];
    for (const entry of replaced) {
      const fate = fateOf(entry, { index, term });
      // It is the same entry: another leader had it in its log.
      if (fate === "applied") this.#proposals.settle(entry.batch, outcomes);
      else if (fate === "lost") this.#proposals.reject(entry.batch, this.#notLeader());
      else this.#replaced.push(entry);
    }
  }

  /** Called once for all entries that were applied together. */
  #onApplied(): void {
    this.#appliedTick = this.#node.tick;
    const keptBytes = this.isSole ? 0 : this.#node.limits.keptBytesMax;
    this.#log.dropApplied(this.appliedIndex, keptBytes);
    this.#reads.applied(this.appliedIndex);
    this.#node.options.listener.entriesApplied?.();
    this.#changed();
  }

  /** Entries were applied, or the role, term or leader has changed. */
  #changed(): void {
    this.#refuseShared();
    this.#tellWatchers();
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

  #tellWatchers(): void {
    if (this.#watchers.length === 0) return;
    for (const tell of this.#watchers.splice(0)) tell();
  }

  // --- Reads ---

  /**
   * Resolves when everything that was acknowledged anywhere before the call is applied here.
   * @throws NO_QUORUM when no leader confirms it; the caller's reason when it gives up
   */
  async readIndex(caller?: Abortable): Promise<void> {
    if (this.#stopped !== undefined) throw this.#stopped;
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
    return this.#core instanceof SoleCore ? undefined : this.#core;
  }

  /** A tick of the node. @returns true when the core is to be ticked */
  beforeTick(): boolean {
    try {
      return this.#core !== undefined && !this.#isHalted && this.#tick();
    } catch (error) {
      this.fail(error);
      return false;
    }
  }

  #tick(): boolean {
    const { tick, limits } = this.#node;
    if (this.#writer.isHeld && (this.isSole || !this.#journal.isDiskFull)) this.#writer.retry();
    this.#reads.tick();
    for (const replicaId of this.sentSnapshots.takeSilent()) {
      this.#step((core) => core.reportSnapshot(replicaId, false));
    }
    if (this.#transferCount > 0) this.#tellWatchers();
    // An only voter depends on its own disk alone, and learns the outcome of every entry.
    const isLeaderless = this.leaderReplicaId === undefined && !this.#isOnlyVoter;
    this.#leaderlessTicks = isLeaderless ? this.#leaderlessTicks + 1 : 0;
    if (this.#leaderlessTicks === limits.leaderlessTicksMax) {
      this.#proposals.rejectProposed(outcomeUnknown(this.partitionId));
    }
    // A majority answers, but it does not store the entries, or they cannot be applied here.
    const { unstoredTicksMax, tickMs } = limits;
    const isStuck = !this.isSole && this.#proposals.proposedCount > 0;
    if (isStuck && tick - this.#appliedTick >= unstoredTicksMax) {
      const error = notStored(this.partitionId, unstoredTicksMax * tickMs);
      this.#proposals.rejectSince(tick - unstoredTicksMax, error);
    }
    this.#refuseShared();
    // Its vote or first entry may wait for room on the disk.
    if (!this.isLeaderReady && this.#isOnlyVoter) this.#changed();
    if (!this.#isLeader) {
      this.#eviction.reset();
      // A read wakes the leader. Its outcome is of no interest.
      if (this.#quiescence.missesLeader()) this.readIndex().catch(() => {});
      return !this.#node.isDiskHung(this.#writer.oldestTick);
    }
    this.#leaveJoint();
    if (this.isSole) {
      if (this.isLeaderReady && !this.#writer.isHeld && this.#reads.isIdle)
        this.#node.quiesce(this);
      return false;
    }
    this.#evict();
    if (this.#isIdle && this.#quiescence.isDue(this.#node.idleTicks)) {
      const status = this.status();
      const isAsked = status !== undefined && this.#transferCount === 0;
      const isDown = (replicaId: number) => this.#node.isDown(this.partitionId, replicaId);
      if (isAsked) this.#quiescence.begin(status, this.#log.lastIndex, isDown);
    }
    return true;
  }

  afterTick(): void {
    this.#processReady();
    if (this.#quiescence.hasAnnounced()) this.#node.quiesce(this, this.#quiescence.absent);
  }

  /** Transfers the leadership, or steps down, when this node's disk is full or hangs. */
  #evict(): void {
    const isHung = this.#node.isDiskHung(this.#writer.oldestTick);
    if (!isHung && !this.#journal.isDiskFull && !this.#machine.isDiskFull) return;
    const { tick, limits, options } = this.#node;
    const next = this.#eviction.next(tick, isHung, limits.electionTicks);
    if (next === "step-down") this.stepDown();
    const best = next === "transfer" ? this.successor : undefined;
    if (best === undefined) return;
    const fields = { topicId: this.partitionId, toReplica: best };
    options.logger.warn(
      "The disk is full or unresponsive; transferring leadership to another replica",
      fields,
    );
    this.#step((core) => core.transferLeader(best));
  }

  unreachable(nodeId: string): void {
    if (this.#core === undefined || this.#isHalted) return;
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
      if (!this.#isLeader) continue;
      this.#sender.lost(replicaId);
      this.#step((core) => core.reportUnreachable(replicaId));
    }
  }

  /** Ends quiescence because something may be wrong. The partition quiesces again when it is known to be up to date. */
  wake(): void {
    if (this.#core !== undefined && !this.#isHalted) this.#unquiesce();
  }

  #unquiesce(): void {
    this.#quiescence.end();
    this.#node.wake(this);
  }

  /** Nothing is being written, applied, read or installed. */
  get #isIdle(): boolean {
    const isDone = this.#writer.isIdle && this.#committed.length === 0 && this.#reads.isIdle;
    return isDone && !this.#installer.isBusy && this.sentSnapshots.isIdle;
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
    if (this.divergence && isCurrent && !this.#isOvertaken(this.divergence, index)) return;
    const isNews =
      index > this.hardState.commit &&
      isCurrent &&
      this.#log.termAt(index) !== term &&
      membersOf(conf).has(this.replicaId);
    if (isNews) this.#installer.take(fromNode, envelope, snapshot);
    // The core rejects it, and tells the leader.
    else this.#step((core) => core.step(message));
  }

  whenApplied(): Promise<void> | undefined {
    return this.#applying;
  }

  stepSnapshot(message: CoreMessage): boolean {
    this.#step((core) => core.step(message));
    this.#processReady();
    return this.#writer.hasSnapshot;
  }

  installEnded(): void {
    this.#applyCommitted();
  }

  /** Called when the journal has the snapshot's mark. */
  async #commitSnapshot(write: LogWrite<Batch<O, C>>, snapshot: CoreSnapshot): Promise<void> {
    const { index, term, conf } = snapshot;
    await this.#installer.commit(index);
    if (this.#isHalted) return;
    assert(this.#applying === undefined, "A snapshot came while entries were applied");
    // In one turn of the event loop, so that the applied index always fits the machine's state.
    this.#installer.adopt();
    this.divergence = undefined;
    this.appliedIndex = index;
    this.appliedTerm = term;
    this.#setConf(conf);
    // The outcomes of single entries up to the snapshot are not known here.
    const unknown = withOutcome(this.#notLeader(), "unknown");
    for (const entry of this.#replaced) {
      if (entry.index <= index) this.#proposals.reject(entry.batch, unknown);
    }
    this.#replaced = this.#replaced.filter((entry) => entry.index > index);
    this.#onApplied();
    this.#installer.end();
    write.state = "done";
    this.#tellStored();
    this.#coreAppliedIndex = Math.max(this.#coreAppliedIndex, index);
    this.#tellWatchers();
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

  /**
   * Changes the members of the partition; call it on the leader. Resolves when the change is applied here. After several
   * changes at once, the partition then leaves the joint membership (`conf.votersOutgoing`) by itself.
   *
   * @throws NOT_LEADER; CONF_CHANGE_PENDING: try again later; `CoreRefusedError` for an impossible change
   */
  async changeConf(changes: readonly ConfChange[]): Promise<void> {
    if (this.#stopped !== undefined) throw this.#stopped;
    if (!this.#isLeader) throw this.#notLeader();
    await this.#useRaftCore();
    const core = this.#core;
    if (core === undefined || !this.#isLeader) throw this.#notLeader();
    this.#unquiesce();
    if (this.#log.confChangeAbove(this.appliedIndex) !== Number.POSITIVE_INFINITY) {
      throw confChangePending(this.partitionId);
    }
    this.#processReady();
    const { term } = this;
    const isProposed = core.proposeConfChange(changes, EMPTY_BYTES) === "ok";
    this.#processReady();
    if (!this.#isLeader) throw this.#notLeader();
    const index = this.#log.lastConfChange;
    if (!isProposed || index === undefined) throw confChangePending(this.partitionId);
    await this.#until(() => this.appliedIndex >= index);
    // Undefined: a snapshot came instead of entries.
    const appliedTerm = this.#log.termAt(index);
    if (this.#stopped !== undefined) throw withOutcome(this.#stopped, "unknown");
    if (appliedTerm === undefined) throw withOutcome(this.#notLeader(), "unknown");
    if (appliedTerm !== term) throw this.#notLeader();
  }

  /**
   * The core leaves a joint membership when it is told that the change is applied, but not during a transfer of the
   * leadership. Then it does so at the next applied entry: this proposes an empty one.
   */
  #leaveJoint(): void {
    if (!this.conf.autoLeave || this.conf.votersOutgoing.length === 0) return;
    // Otherwise an entry is still to be applied, and the core checks again then.
    const isQuiet = this.#writer.isIdle && this.#coreAppliedIndex === this.appliedIndex;
    if (!isQuiet || this.#log.lastIndex !== this.appliedIndex) return;
    this.#step((core) => core.propose([EMPTY_BYTES]));
  }

  /**
   * Resolves when a majority has stored that the present membership is committed. Only then may replicas be deleted
   * that have left the partition. A commit index is not synced by itself: after a power cut the others might know only
   * the previous membership, whose majority may need the deleted replicas.
   *
   * @throws NOT_LEADER
   */
  async secureConf(): Promise<void> {
    const core = this.#core;
    if (core === undefined || !this.isLeaderReady) throw this.#stopped ?? this.#notLeader();
    const { term } = this;
    this.#unquiesce();
    this.#processReady();
    // The write of this entry includes the commit index.
    const isProposed = core.propose([EMPTY_BYTES]) === "ok";
    this.#processReady();
    const index = this.#log.endIndex;
    if (isProposed) await this.#until(() => this.appliedIndex >= index || this.term !== term);
    if (this.#stopped !== undefined) throw this.#stopped;
    if (!isProposed || this.term !== term) throw this.#notLeader();
  }

  /**
   * Replaces a {@link SoleCore} by etcd's core, before the partition gets another member. Nothing is proposed meanwhile.
   * Resolves when this replica leads again, or when work in progress took too long: then the core stays as it is.
   */
  #useRaftCore(): Promise<void> {
    this.#replacing ??= this.#replaceCore().finally(() => {
      this.#replacing = undefined;
    });
    return this.#replacing;
  }

  async #replaceCore(): Promise<void> {
    if (!(this.#core instanceof SoleCore)) return;
    const raft = await this.#node.raft();
    const sole = this.#core;
    if (this.#isHalted || !(sole instanceof SoleCore)) return;
    sole.retire();
    this.#processReady();
    const isIdle = () => sole.isIdle && this.#writer.isIdle && this.#committed.length === 0;
    await this.#soon(isIdle);
    if (this.#isHalted) return;
    if (!isIdle()) {
      sole.resume();
      this.#processReady();
      return;
    }
    try {
      this.#openCore(raft, this.hardState);
      this.#unquiesce();
      this.campaign();
    } catch (error) {
      this.fail(error);
    }
    await this.#soon(() => this.isLeaderReady);
  }

  /** Resolves when `isSo()` is true, or after an election time-out. */
  async #soon(isSo: () => boolean): Promise<void> {
    const endTick = this.#node.tick + this.#node.limits.electionTicks;
    while (!this.#isHalted && !isSo() && this.#node.tick < endTick) {
      await pause(this.#node.options.clock, CORE_CHECK_MS);
    }
  }

  /** The most up-to-date voter beside this one; undefined when none is active, or this one does not lead. */
  get successor(): number | undefined {
    return bestFollower(this.status(), this.replicaId);
  }

  /**
   * Transfers the leadership to that voter. Resolves when it is known to lead.
   * @param toReplica default: the {@link successor}; nothing happens when there is none
   * @throws NOT_LEADER, NOT_A_VOTER; NO_QUORUM when that voter does not lead within an election time-out
   */
  async transferLeadership(toReplica = this.successor): Promise<void> {
    if (toReplica === undefined) return;
    if (this.#stopped !== undefined) throw this.#stopped;
    if (!this.#isLeader) throw this.#notLeader();
    if (!this.conf.voters.includes(toReplica)) throw notAVoter(this.partitionId, toReplica);
    if (toReplica === this.replicaId) return;
    this.#unquiesce();
    const endTick = this.#node.tick + this.#node.limits.electionTicks;
    this.#transferCount += 1;
    this.#step((core) => core.transferLeader(toReplica));
    try {
      await this.#until(() => this.leaderReplicaId === toReplica || this.#node.tick >= endTick);
    } finally {
      this.#transferCount -= 1;
    }
    if (this.#stopped !== undefined) throw this.#stopped;
    if (this.leaderReplicaId !== toReplica) throw transferFailed(this.partitionId, toReplica);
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
    const { index, term, kind, payload } = entry;
    const isCommitted = this.#isOnlyVoter || index <= this.#journalledState.commit;
    const isNext = index === this.appliedIndex + 1;
    // A change of the membership needs the core.
    const canReplay = kind <= ENTRY_KIND_MAX && !isConfChange(kind);
    if (!isCommitted || !isNext || !canReplay || this.#isHalted) return false;
    if (!this.#machine.canApply() || !this.#isReadyFor(kind, payload)) return false;
    try {
      this.#applyEntry(index, term, kind, payload, undefined);
    } catch (error) {
      // The entry may be partly applied, so `recover` must not apply it again.
      if (!(error instanceof InvariantError)) throw error;
      this.fail(error);
    }
    return !this.#isHalted;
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
    if (needsRaft && this.#mayHaveLost) this.#rejoining = await Rejoining.begin(this.#node, this);
    if (!this.#isHalted) {
      const commit = this.#openCore(raft, this.#journalledState);
      this.#node.open(this);
      this.#processReady();
      // The core does not campaign before it knows that committed changes of the membership are applied.
      await this.#until(() => this.compactableIndex >= commit);
    }
    if (this.#isOnlyVoter && this.#stopped === undefined) {
      this.campaign();
      await this.#until(() => this.isLeaderReady || this.#journal.isDiskFull);
    }
    if (this.#failure !== undefined) throw this.#failure.error;
    if (this.#stopped !== undefined) return;
    this.isRecovering = false;
    this.#changed();
  }

  /** Resolves when `isSo()` is true, or when the replica is stopped; rejects when it cannot continue. */
  async #until(isSo: () => boolean): Promise<void> {
    while (this.#failure === undefined && this.#stopped === undefined && !isSo()) {
      await new Promise<void>((resolve) => this.#watchers.push(resolve));
    }
    if (this.#failure !== undefined) throw this.#failure.error;
  }

  /**
   * @param raft absent: the partition has one member, and gets a {@link SoleCore}
   * @returns the last index that is known to be committed
   * @throws JOURNAL_CORRUPT
   */
  #openCore(raft: RaftCore | undefined, stored: HardState): number {
    const { limits } = this.#node;
    const at = { appliedIndex: this.appliedIndex, conf: this.conf, hardState: stored };
    const config = {
      ...at,
      replicaId: this.replicaId,
      ...this.#log.start(at, () => this.#captureSnapshot()),
      electionTicks: limits.electionTicks,
      heartbeatTicks: limits.heartbeatTicks,
      inflightMessagesMax: limits.inflightMessagesMax,
      messageBytesMax: limits.messageDescriptorBytesMax,
    };
    this.#core = raft?.open(config) ?? new SoleCore(config);
    this.#hardState = config.hardState;
    this.#hasNews = true;
    this.#writer.hardState = config.hardState;
    this.#coreAppliedIndex = this.appliedIndex;
    return config.hardState.commit;
  }

  /**
   * The leader relies on entries that this replica has lost. Opens the core again, to rejoin without them. Does
   * nothing while other work is in progress: the next heartbeat leads here again.
   */
  async #reopenRejoining(): Promise<void> {
    const core = this.#core;
    const isIdle = this.#writer.isIdle && this.#committed.length === 0;
    if (core === undefined || !isIdle || this.#isHalted) return;
    this.#core = undefined;
    this.#hardState = undefined;
    this.#accepted = [];
    this.#log.unstage();
    this.#sender.clear();
    try {
      core.close();
      const raft = await this.#node.raft();
      this.#rejoining = await Rejoining.begin(this.#node, this);
      if (this.#isHalted) return;
      this.#openCore(raft, this.#journalledState);
      this.#unquiesce();
      this.campaign();
    } catch (error) {
      this.fail(error);
    }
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
    if (this.#stopped !== undefined) return;
    this.#stopped = reason;
    this.#halt();
    this.#log.cache.cutFrom(0);
    this.#reads.stop(reason);
    this.#proposals.stop(reason, inEntry);
    this.#tellWatchers();
  }

  /** Nothing is applied, journalled or sent any more. */
  #halt(): void {
    if (this.#isHalted) return;
    this.#isHalted = true;
    this.#node.close(this);
    this.#committed = [];
    this.#installer.stop();
    this.#writer.close();
    this.#sender.close();
    this.#traces?.close();
    this.#core?.close();
  }

  /**
   * Stops this replica after an unexpected error, and reports it to the node, which decides what else stops. Work on the
   * partition that no request awaits, such as a timer, passes its errors here.
   */
  fail(error: unknown): void {
    if (this.#stopped !== undefined) return;
    const { listener } = this.#node.options;
    const isDamaged = hasReason(error, "STORE_CORRUPT");
    if (
      isDamaged ||
      error instanceof CorePartitionFailedError ||
      error instanceof LogContradictedError
    ) {
      this.stop(isDamaged ? error : partitionFailed(this.partitionId, error));
      listener.replicaFailed(this.partitionId, error);
      return;
    }
    this.#failure ??= { error };
    // Callers may see our own errors, such as DISK_FAILED. For any other one the owner stops this replica, with a
    // reason.
    if (error instanceof ProglogError) this.stop(error);
    else this.#halt();
    this.#tellWatchers();
    listener.failed(error, this.partitionId);
  }

  // --- State ---

  /**
   * Last entry that the journal may drop. The core may still read later ones, even if the state machine has applied
   * them.
   */
  get compactableIndex(): number {
    return this.#core === undefined ? this.appliedIndex : this.#coreAppliedIndex;
  }

  /** Term, vote and commit index, as the journal has them when all writes in progress are done. */
  get hardState(): HardState {
    return this.#hardState ?? this.#journalledState;
  }

  get #journalledState(): HardState {
    return this.#journal.replica(this.replicaId) ?? NO_STATE;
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

  /** True while it may lack entries that it had acknowledged: see {@link Rejoining}. */
  get isRejoining(): boolean {
    return this.#rejoining?.isOver === false;
  }

  /** Voters of which it must know the end of the log before it votes. */
  get unknownVoters(): readonly number[] {
    return this.#rejoining?.unknownVoters ?? [];
  }

  /** The core's status; undefined before {@link recover} and after {@link stop}. Costs a call of the core. */
  status(): CoreStatus | undefined {
    return this.#isHalted ? undefined : this.#core?.status();
  }
}
