import type { BufferPool } from "../base/buffer-pool.ts";
import type { Clock, Logger, Tracer } from "../base/environment.ts";
import { KIB, MIB } from "../base/units.ts";
import type { ReplicaJournal } from "../journal/types.ts";
import { CopyQueue } from "./copy-queue.ts";
import {
  type ConfState,
  type CoreMessage,
  type CorePartition,
  isMajority,
  type RaftCore,
} from "./core.ts";
import { isCoreMessage } from "./core-messages.ts";
import type { EntryCacheBudget } from "./entry-cache.ts";
import { EntryTiming } from "./entry-timing.ts";
import type { FlowControl, NodeLatencies } from "./flow-control.ts";
import type { RaftEnvelope, RaftReceiver, RaftTransport } from "./state-machine.ts";

/** Limits for the memory and the time of a node's partitions. */
export const DEFAULT_RAFT_LIMITS = {
  tickMs: 100,
  /** Ticks without a leader before an election begins, and up to twice as many. */
  electionTicks: 10,
  heartbeatTicks: 2,
  /** Append messages in flight to one replica. */
  inflightMessagesMax: 64,
  /** Bytes of their payloads, unless there is one message. */
  inflightBytesMax: 8 * MIB,
  /** Bytes of descriptors in one message. */
  messageDescriptorBytesMax: 4 * KIB,
  /** Bytes of payloads in one message, unless it has one entry. */
  messagePayloadBytesMax: MIB,
  /** Milliseconds for which an append message may be held if no commit waits for it: see `HeldAppends`. */
  appendHoldMs: 5,
  /**
   * Bytes of payloads that one partition holds in memory until they are applied. The others are read from the journal.
   */
  cacheBytesMax: 16 * MIB,
  /** The same for all partitions together. */
  cachesBytesMax: 64 * MIB,
  /** Applied payloads that a leader keeps for replicas that are a little behind. */
  keptBytesMax: 2 * MIB,
  /** Ticks without work after which a partition quiesces. */
  idleTicks: 50,
  /** The same while more than `awakeCountMax` partitions are awake, whose heartbeats would otherwise fill the node. */
  crowdedIdleTicks: 5,
  awakeCountMax: 128,
  /**
   * While so many partitions are awake, those that have no work are woken slowly: replicas that were just opened, and
   * leaders whose follower is back. For each further multiple of it, partitions skip one more tick: see `#tickAll`.
   */
  crowdCount: 1_000,
  /** Ticks after which a read that was not confirmed is asked for again. */
  readRetryTicks: 5,
  /** Ticks without a message from a majority after which that is the reason why an entry is late. */
  silentTicks: 5,
  /** Ticks without a leader after which the outcome of an entry in flight counts as unknown. */
  leaderlessTicksMax: 15,
  /** Ticks without an applied entry after which the outcome of an entry in flight counts as unknown. */
  unstoredTicksMax: 50,
  /** Ticks after which a read is given up. */
  readTicksMax: 50,
  /** Ticks without progress after which a snapshot that was sent counts as lost. */
  snapshotTicksMax: 300,
  /** The memory of the copies that this node receives, and of the snapshots that wait for their turn. */
  copyBytesMax: 256 * MIB,
  /** Ticks after which a copy gives way to an equally urgent one. */
  copyTurnTicks: 100,
};
export type RaftLimits = Readonly<typeof DEFAULT_RAFT_LIMITS>;

/** A partition as the node sees it. */
export interface NodePartition {
  readonly partitionId: number;
  readonly replicaId: number;
  readonly core: CorePartition | undefined;
  /** Must not throw. */
  receive(fromNode: string, envelope: RaftEnvelope): void;
  /** One tick has passed. @returns true when the core is to be ticked too */
  beforeTick(): boolean;
  /** The core has been ticked and has a Ready. */
  afterTick(): void;
  unreachable(nodeId: string): void;
  /** Ends quiescence: something may be wrong. */
  wake(): void;
}

/** Where the replicas of all partitions are. */
interface ReplicaPlaces {
  /** Undefined when that is not known. */
  nodeOf(partitionId: number, replicaId: number): string | undefined;
  /** Whether a replica is known to have left its partition for ever. Absent: none has. */
  isGone?(partitionId: number, replicaId: number): boolean;
  /** Undefined when that is not known. Absent: no node is known to be down. */
  isUp?(nodeId: string): boolean | undefined;
}

/** What is known of the disks and links of the nodes: see `cluster/fitness/`. */
export interface NodeFitness extends NodeLatencies {
  /** A node with a lower number is a better leader. */
  of(nodeId: string): number;
  /** The node responds, but stores nothing. */
  isStalled(nodeId: string): boolean;
  /** The node's journal has no room for entries. */
  isFull(nodeId: string): boolean;
  /** This node's disk finishes no write, while those of its peers do. */
  readonly isDiskStalled: boolean;
}

/** Gets the events of a node's replicas. Its methods must not throw. */
export interface ReplicaListener {
  /** See `Replica.attemptFailed`. */
  attemptFailed?(error: unknown): void;
  /** Some entries of a partition were applied together. Called often: must be cheap. */
  entriesApplied?(partitionId: number): void;
  /**
   * Role, term, leader, readiness or membership of a replica has changed; not called for entries that change none of
   * them.
   */
  partitionChanged?(partitionId: number): void;
  /**
   * The core has failed in this partition alone. Its replica has stopped, and has to be opened again from disk; after a
   * `LogContradictedError` it has to be replaced, and after STORE_CORRUPT: an entry depends on a damaged record.
   */
  replicaFailed(partitionId: number, error: unknown): void;
  /**
   * The disk or the whole core failed, a state machine threw, or an invariant is broken. The node must exit, unless it can
   * quarantine the partition instead.
   * @param partitionId the partition in which the error occurred, if it occurred in one
   */
  failed(error: unknown, partitionId?: number): void;
}

export interface RaftNodeOptions {
  /** The core, or a function that loads it when the first partition has more than one member. */
  readonly core: RaftCore | (() => Promise<RaftCore>);
  readonly transport: RaftTransport;
  readonly journal: ReplicaJournal;
  readonly flowControl: FlowControl;
  /** The pool for the payloads of entries; absent: none are pooled. */
  readonly buffers?: BufferPool;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly members: ReplicaPlaces;
  /** Absent: all nodes are equally fit. */
  readonly fitness?: NodeFitness;
  readonly listener: ReplicaListener;
  /** Records the steps of entries that are part of traces; absent: there are no traces. */
  readonly tracer?: Tracer | undefined;
  readonly limits?: Partial<RaftLimits>;
}

/** Missed ticks that are made up. More would count time in which nothing could be received as silence. */
const TICKS_MADE_UP_MAX = 2;

/** Partitions without work that are woken in one tick; see `crowdCount`. The second applies to a crowded node. */
const WAKES_PER_TICK = 100;
const CROWDED_WAKES_PER_TICK = 5;

/** A leader that gets only every fourth tick still sends heartbeats before a follower with all ticks campaigns. */
const TICK_STRIDE_MAX = 4;

/** What all partitions of a node share: ticks, the transport, and which of them are quiesced. */
export class RaftNode implements RaftReceiver {
  readonly limits: RaftLimits;
  readonly cacheBudget: EntryCacheBudget;
  readonly copies: CopyQueue;
  readonly entryTiming: EntryTiming;
  readonly options: RaftNodeOptions;
  /** Committed entries that no server can read. They have changed nothing. */
  refusedEntryCount = 0;
  /** What the partitions have done since the start. */
  readonly counts = { appliedEntries: 0, electionsWon: 0, sentMessages: 0, droppedMessages: 0 };
  readonly #partitions = new Map<number, NodePartition>();
  /** Partitions that are not quiesced. */
  readonly #awake = new Set<NodePartition>();
  /** Partitions that were opened on a crowded node, and have not been woken yet. */
  readonly #deferred = new Set<NodePartition>();
  /** By node: the leaders that have quiesced without it, and are woken when it is back. */
  readonly #awaiting = new Map<string, Set<NodePartition>>();
  /** The node from which each other replica of a partition has sent its last message. */
  readonly #heardAt = new WeakMap<NodePartition, Map<number, string>>();
  /** The tick of the last message of each other node. */
  readonly #heardTicks = new Map<string, number>();
  /** The tick at which each other node was last reported as unreachable, if it was down then. */
  readonly #downTicks = new Map<string, number>();
  /** The last one of {@link inTurn}, by node. */
  readonly #turns = new Map<string, Promise<void>>();
  #loading: Promise<RaftCore> | undefined;
  #core: RaftCore | undefined;
  /** Ticks since the start. */
  tick = 0;
  #lastTickMs = 0;
  #cancelTimer: (() => void) | undefined;

  constructor(options: RaftNodeOptions) {
    this.options = options;
    this.entryTiming = new EntryTiming(options.journal, options.clock);
    this.limits = { ...DEFAULT_RAFT_LIMITS, ...options.limits };
    this.cacheBudget = { bytesMax: this.limits.cachesBytesMax, bytes: 0 };
    const { copyBytesMax: bytesMax, copyTurnTicks: turnTicks } = this.limits;
    this.copies = new CopyQueue({ bytesMax, turnTicks, tick: () => this.tick });
  }

  /** etcd's core, which is loaded when it is first needed. */
  async raft(): Promise<RaftCore> {
    const { core } = this.options;
    this.#loading ??= typeof core === "function" ? core() : Promise.resolve(core);
    try {
      this.#core = await this.#loading;
      return this.#core;
    } catch (error) {
      // The next call tries again.
      this.#loading = undefined;
      throw error;
    }
  }

  /** Partitions that are not quiesced. */
  get awakeCount(): number {
    return this.#awake.size;
  }

  /** Ticks without work after which a leader quiesces now. */
  get idleTicks(): number {
    const { idleTicks, crowdedIdleTicks, awakeCountMax } = this.limits;
    return this.#awake.size > awakeCountMax ? crowdedIdleTicks : idleTicks;
  }

  /** While true, no replica campaigns, and a leader steps down if the control loop has failed to transfer its leadership. */
  get isDiskStalled(): boolean {
    return this.options.fitness?.isDiskStalled === true;
  }

  start(): void {
    this.#lastTickMs = this.options.clock.monotonicMs();
    this.#schedule();
  }

  stop(): void {
    this.entryTiming.stop();
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
  }

  open(partition: NodePartition): void {
    this.#partitions.set(partition.partitionId, partition);
    if (!this.#heardAt.has(partition)) this.#heardAt.set(partition, new Map());
    const isCrowded = this.#awake.size >= this.limits.crowdCount && !this.#awake.has(partition);
    (isCrowded ? this.#deferred : this.#awake).add(partition);
  }

  close(partition: NodePartition): void {
    if (this.#partitions.get(partition.partitionId) === partition)
      this.#partitions.delete(partition.partitionId);
    this.#deferred.delete(partition);
    this.quiesce(partition);
  }

  wake(partition: NodePartition): void {
    if (this.#partitions.get(partition.partitionId) !== partition) return;
    this.#awake.add(partition);
    if (this.#deferred.size > 0) this.#deferred.delete(partition);
  }

  isAwake(partition: NodePartition): boolean {
    return this.#awake.has(partition);
  }

  /**
   * The partition gets no ticks until it is woken.
   * @param absent replicas on nodes that are down: see {@link wakeWhenUp}
   */
  quiesce(partition: NodePartition, absent: readonly number[] = []): void {
    this.#awake.delete(partition);
    for (const partitions of this.#awaiting.values()) partitions.delete(partition);
    for (const replicaId of absent) {
      this.wakeWhenUp(partition, this.nodeOf(partition.partitionId, replicaId) ?? "");
    }
  }

  /** Wakes a quiesced leader as soon as that node is not absent, since the replica there may lack entries. */
  wakeWhenUp(partition: NodePartition, nodeId: string): void {
    const partitions = this.#awaiting.get(nodeId) ?? new Set();
    this.#awaiting.set(nodeId, partitions.add(partition));
  }

  /** True for a leader that has quiesced although a replica may lack entries. */
  isAwaiting(partition: NodePartition): boolean {
    for (const partitions of this.#awaiting.values()) if (partitions.has(partition)) return true;
    return false;
  }

  /** True when the node of that replica is known to be down. */
  isDown(partitionId: number, replicaId: number): boolean {
    const nodeId = this.nodeOf(partitionId, replicaId);
    return nodeId !== undefined && this.options.members.isUp?.(nodeId) === false;
  }

  /** True when the node of that replica stores no entries, because it is down or its disk has stalled. */
  isAbsent(partitionId: number, replicaId: number): boolean {
    const nodeId = this.nodeOf(partitionId, replicaId);
    return nodeId !== undefined && this.#isNodeAbsent(nodeId);
  }

  #isNodeAbsent(nodeId: string): boolean {
    const { members, fitness } = this.options;
    return members.isUp?.(nodeId) === false || fitness?.isStalled(nodeId) === true;
  }

  /** See {@link NodeFitness.isFull}. */
  isFull(partitionId: number, replicaId: number): boolean {
    return this.options.fitness?.isFull(this.nodeOf(partitionId, replicaId) ?? "") === true;
  }

  /** See {@link NodeFitness.of}. A node with a full disk ranks last. */
  fitnessOf(partitionId: number, replicaId: number): number {
    if (this.isFull(partitionId, replicaId)) return Number.MAX_SAFE_INTEGER;
    return this.options.fitness?.of(this.nodeOf(partitionId, replicaId) ?? "") ?? 0;
  }

  nodeOf(partitionId: number, replicaId: number): string | undefined {
    const placed = this.options.members.nodeOf(partitionId, replicaId);
    if (placed !== undefined) return placed;
    const partition = this.#partitions.get(partitionId);
    return partition && this.#heardAt.get(partition)?.get(replicaId);
  }

  isGone(partitionId: number, replicaId: number): boolean {
    return this.options.members.isGone?.(partitionId, replicaId) === true;
  }

  /**
   * Whether a majority of a partition's voters, including this replica, are on nodes that have sent a message since that
   * tick.
   */
  hasHeardMajority(
    partition: NodePartition & { readonly conf: ConfState },
    sinceTick: number,
  ): boolean {
    const { partitionId, replicaId, conf } = partition;
    return isMajority(conf, (voter) => {
      const heardTick = this.#heardTicks.get(this.nodeOf(partitionId, voter) ?? "");
      return voter === replicaId || (heardTick !== undefined && heardTick >= sinceTick);
    });
  }

  /** @returns false when it was dropped */
  send(
    from: NodePartition,
    toReplica: number,
    message: CoreMessage,
    more: Pick<RaftEnvelope, "isQuiesce" | "payloads" | "sources" | "traceparents">,
  ): boolean {
    const { partitionId, replicaId: fromReplica } = from;
    const nodeId = this.nodeOf(partitionId, toReplica);
    if (nodeId === undefined) return false;
    const { payloads, sources, isQuiesce = false, traceparents } = more;
    const envelope = {
      partitionId,
      fromReplica,
      toReplica,
      message,
      payloads,
      sources,
      isQuiesce,
      traceparents,
    };
    const isSent = this.options.transport.send(nodeId, envelope);
    if (isSent) this.counts.sentMessages += 1;
    else this.counts.droppedMessages += 1;
    return isSent;
  }

  /** See {@link RaftTransport.whenRoom}. */
  whenRoom(partitionId: number, toReplica: number): Promise<void> | undefined {
    const nodeId = this.nodeOf(partitionId, toReplica);
    return nodeId === undefined ? undefined : this.options.transport.whenRoom?.(nodeId);
  }

  /**
   * Runs work that has to wait before it can send, one at a time for each node. So only one message at a time is read
   * for a node and held in memory, however many partitions are behind there.
   */
  inTurn(partitionId: number, toReplica: number, work: () => Promise<void>): Promise<void> {
    const nodeId = this.nodeOf(partitionId, toReplica) ?? "";
    const turn = (this.#turns.get(nodeId) ?? Promise.resolve()).then(work);
    this.#turns.set(
      nodeId,
      turn.catch(() => {}),
    );
    return turn;
  }

  receive(fromNode: string, envelope: RaftEnvelope): boolean {
    const partition = this.#partitions.get(envelope.partitionId);
    if (partition === undefined || partition.replicaId !== envelope.toReplica) return false;
    if (!isCoreMessage(envelope.message)) return true;
    this.#heardAt.get(partition)?.set(envelope.fromReplica, fromNode);
    this.#heardTicks.set(fromNode, this.tick);
    partition.receive(fromNode, envelope);
    return true;
  }

  unreachable(nodeId: string): void {
    // This is called after every attempt to connect to a node that is down. Quiesced partitions need to know it once.
    const isDown = this.options.members.isUp?.(nodeId) === false;
    const isKnown =
      isDown && (this.#downTicks.get(nodeId) ?? -1) > (this.#heardTicks.get(nodeId) ?? -1);
    if (isDown) this.#downTicks.set(nodeId, this.tick);
    else this.#downTicks.delete(nodeId);
    const told = isKnown ? this.#awake : this.#partitions;
    for (const partition of [...told.values()]) {
      if (!this.#deferred.has(partition)) partition.unreachable(nodeId);
    }
  }

  #schedule(): void {
    this.#cancelTimer = this.options.clock.schedule(this.limits.tickMs, () => this.#onTimer());
  }

  #onTimer(): void {
    const nowMs = this.options.clock.monotonicMs();
    const elapsedMs = nowMs - this.#lastTickMs;
    const due = Math.floor(elapsedMs / this.limits.tickMs);
    this.#lastTickMs = nowMs;
    this.#schedule();
    try {
      this.options.flowControl.tick(elapsedMs, this.options.fitness);
      for (let left = Math.min(Math.max(due, 1), TICKS_MADE_UP_MAX); left > 0; left -= 1) {
        this.#tickAll();
      }
    } catch (error) {
      this.options.listener.failed(error);
    }
  }

  /** Each partition gets one of so many ticks. */
  get #tickStride(): number {
    return Math.min(
      Math.max(1, Math.floor(this.#awake.size / this.limits.crowdCount)),
      TICK_STRIDE_MAX,
    );
  }

  /**
   * On a crowded node, time passes more slowly for Raft. Otherwise heartbeats would arrive late because there are so many,
   * and the resulting elections would keep the partitions awake for ever.
   */
  #tickAll(): void {
    this.tick += 1;
    this.#wakeSome();
    const stride = this.#tickStride;
    const ticked = new Map<CorePartition, NodePartition>();
    for (const partition of [...this.#awake]) {
      if (stride > 1 && (partition.partitionId + this.tick) % stride !== 0) continue;
      if (partition.beforeTick() && partition.core !== undefined)
        ticked.set(partition.core, partition);
    }
    if (ticked.size === 0) return;
    for (const core of this.#core?.tickAll(ticked.keys()) ?? []) ticked.get(core)?.afterTick();
  }

  #wakeSome(): void {
    const isCrowded = this.#awake.size >= this.limits.crowdCount;
    const wakeFirst = (partitions: Set<NodePartition>) => {
      let left = isCrowded ? CROWDED_WAKES_PER_TICK : WAKES_PER_TICK;
      for (const partition of partitions) {
        if (left === 0) return;
        left -= 1;
        partitions.delete(partition);
        this.wake(partition);
        partition.wake();
      }
    };
    if (this.#deferred.size > 0) wakeFirst(this.#deferred);
    for (const [nodeId, partitions] of this.#awaiting) {
      if (partitions.size === 0) this.#awaiting.delete(nodeId);
      else if (!this.#isNodeAbsent(nodeId)) wakeFirst(partitions);
    }
  }
}
