import { hasReason, type InvariantError, isFatal, ProglogError } from "../../base/errors.ts";
import { forEachOf } from "../../base/for-each.ts";
import { Serial } from "../../base/serial.ts";
import { CATALOGUE_PARTITION_ID } from "../../metadata/catalogue-state.ts";
import { placeOn } from "../../metadata/members.ts";
import type { LogContradictedError } from "../../raft/errors.ts";
import type { Replica } from "../../raft/replica.ts";
import { topicNotFound, topicReplaced } from "../../topics/definitions/errors.ts";
import { checkKnownTopicName, TRANSACTIONS_TOPIC_NAME } from "../../topics/definitions/names.ts";
import { clusterAheadUs, type DelayHost } from "../../topics/delivery/releaser.ts";
import type { PackedBytes } from "../../topics/groups/dead-letters/packed-letters.ts";
import { PartitionHandle } from "../../topics/partition-handle.ts";
import {
  checkNotGrown,
  partitionOf,
  partitionRequired,
} from "../../topics/records/partitioning.ts";
import type { PartitionMachine } from "../../topics/replica/partition-machine.ts";
import type { ProposedCommand } from "../../topics/state/commands.ts";
import type { CommandOutcome } from "../../topics/state/partition-state.ts";
import type { NodeContext } from "../context.ts";
import { orDiskFull } from "../waiting.ts";
import type { CatalogueCheckpointer, CatalogueClient } from "./catalogue-replica.ts";
import { DivergedReplicas } from "./diverged-replicas.ts";
import { ExpiryHosts } from "./expiry-host.ts";
import {
  createPartition,
  type LocalEntry,
  localEntry,
  openPartition,
  type PartitionCheckpointer,
} from "./open-partition.ts";
import { removeReplica } from "./replica-files.ts";
import { Seeds } from "./seeds.ts";

const RETRY_MS = 1_000;

const QUARANTINED =
  "An internal check failed, so this server has stopped serving the topic until its next start. The topic's data is kept. Report this bug";

/** Replicas that are opened, created or deleted at the same time, so that they need few open files. */
const OPENING_MAX = 16;

/** The same for the children of a split. Appends wait for the last one, and those that are created together share their syncs. */
const CHILDREN_MAX = 64;

/**
 * The pauses before the campaigns of a new topic's replica here, while there is no leader yet: the other nodes make their
 * replicas meanwhile.
 */
const FIRST_PAUSES_MS = [0, 50, 100, 250];

/** The same for the child of a split, for which appends are waiting. They last 5 s, because a busy server can be seconds behind. */
const CHILD_PAUSES_MS = Array.from({ length: 80 }, (_, at) => (at === 0 ? 0 : 20 + at));

/** A replica that is out of service. It is not open, and its files and journal entries are kept. */
export interface DamagedReplica {
  readonly partitionId: number;
  readonly replicaId: number;
  /** Corrupt files are replaced by a new copy. After a failed assertion they are not, because a copy may fail alike. */
  readonly isCorrupt: boolean;
  readonly reason: ProglogError;
}

export interface LocalReplica {
  /** As it was when the replica was opened, but with the present name and generations. */
  entry: LocalEntry;
  readonly machine: PartitionMachine;
  readonly raft: Replica<CommandOutcome, ProposedCommand>;
  readonly checkpointer: PartitionCheckpointer;
  readonly handle: PartitionHandle;
}

/** Decides whether the state of a replica may grow. `StateMemory` implements it. */
interface ReplicaMemory {
  deadLetterRoom(replica: Omit<LocalReplica, "handle">): PackedBytes;
  admitSchedule(replica: Omit<LocalReplica, "handle">, bytes: number): void;
  admitJobChange(replica: Omit<LocalReplica, "handle">): boolean;
}

function delayHostOf(
  { directory, errors, logger }: NodeContext,
  { id, name: topic }: LocalEntry,
): DelayHost {
  return {
    clusterAheadUs: () => clusterAheadUs(directory.clockOffsetsUs()),
    removed: (recordCount, cause) => {
      const fields = { topic, recordCount, cause };
      logger.warn("Delayed records were removed before they were delivered", fields);
    },
    failed: (error) => {
      if (!errors.reportBug(error, id))
        logger.warn("Failed to release delayed records", { topic }, error);
    },
  };
}

/**
 * Creates and deletes this node's replicas as the catalogue says. Applying a command to the catalogue changes only
 * the catalogue; this class changes files. Each step can be repeated: after a crash at any point, the next comparison
 * continues.
 */
export class Reconciler {
  readonly diverged: DivergedReplicas;
  readonly seeds: Seeds;
  readonly #context: NodeContext;
  readonly #expiryHosts: ExpiryHosts;
  readonly #catalogue: CatalogueClient;
  readonly #memory: ReplicaMemory;
  /** The children of splits whose parent here has not come so far. */
  readonly #unborn = new Set<number>();
  readonly #open = new Map<number, LocalReplica>();
  readonly #damaged = new Map<number, DamagedReplica>();
  /** Topics whose replica could not be created or deleted yet because of the disk. */
  readonly #delayed = new Set<number>();
  /** Topics for which {@link keepDiverged} has started work. */
  readonly #keeping = new Set<number>();
  /** By topic: replicas that are being created or deleted. */
  readonly #changing = new Map<number, number>();
  /** The work on one topic runs in order, the work on different topics at the same time. */
  readonly #turns = new Map<number, Serial>();
  readonly #background = new Set<Promise<unknown>>();
  readonly #retries = new Set<() => void>();
  readonly #elections = new Map<number, () => void>();
  #isClosing = false;

  constructor(context: NodeContext, catalogue: CatalogueClient, memory: ReplicaMemory) {
    this.#memory = memory;
    this.#context = context;
    this.#expiryHosts = new ExpiryHosts(context);
    this.#catalogue = catalogue;
    this.seeds = new Seeds(context, catalogue.state, this);
    this.diverged = new DivergedReplicas(context);
  }

  /** Undefined while the topic's replica is being made. */
  get(partitionId: number): LocalReplica | undefined {
    return this.#open.get(partitionId);
  }

  /** @throws TOPIC_NOT_FOUND, TOPIC_REPLACED, PARTITION_REQUIRED; STORE_CORRUPT for a damaged one; NOT_LEADER while its replica is being made */
  find(name: string, topicId = 0): LocalReplica {
    // Every request gets its topic here, so none can use the coordinator as one.
    if (name === TRANSACTIONS_TOPIC_NAME) throw topicNotFound(name);
    const entry = this.#catalogue.state.get(name);
    if (entry === undefined) {
      checkKnownTopicName(name);
      const partitioned = this.#catalogue.state.partitioned(name);
      checkNotGrown(partitioned, topicId);
      throw partitioned === undefined ? topicNotFound(name) : partitionRequired(partitioned);
    }
    if (topicId !== 0 && topicId !== entry.id) {
      const topic = partitionOf(entry)?.topic;
      checkNotGrown(topic, topicId);
      if (topicId !== topic?.id) throw topicReplaced(name, entry.id, topicId);
    }
    const open = this.#open.get(entry.id);
    if (open !== undefined) return open;
    // A call a moment later, or to another server, finds it.
    const message = `Cannot use topic "${name}" on this server yet: its replica is still being created`;
    const metadata = { topic: name, outcome: "none" };
    throw this.damage(entry.id) ?? new ProglogError("NOT_LEADER", message, { metadata });
  }

  /** Tells these open replicas if their topics have grown. It must follow the change of the catalogue without a pause. */
  noteGrowth(partitionIds: Iterable<number> = this.#open.keys()): void {
    for (const id of partitionIds) {
      const open = this.#open.get(id);
      const { name = "", generations } = this.#catalogue.state.byId(id) ?? {};
      if (open === undefined || generations === undefined) continue;
      if (generations.length === open.entry.generations?.length) continue;
      open.entry = { ...open.entry, name, generations };
      open.checkpointer.raft.name = `topic "${name}"`;
      open.handle.grown(open.entry);
    }
  }

  /** Why the topic's replica cannot be opened; undefined when it is not damaged. */
  damage(partitionId: number): ProglogError | undefined {
    return this.#damaged.get(partitionId)?.reason;
  }

  damagedReplicas(): DamagedReplica[] {
    return [...this.#damaged.values()];
  }

  list(): LocalReplica[] {
    return [...this.#open.values()];
  }

  /** Topics with a replica here, including damaged ones. */
  partitionIds(): number[] {
    return [...this.#open.keys(), ...this.#damaged.keys(), ...this.#changing.keys()];
  }

  /** A replica of the topic is open here, or set aside. */
  isHere(partitionId: number): boolean {
    return this.#replicaHere(partitionId) !== undefined;
  }

  /** The replica of a topic, or of `_cluster`, that is open here. */
  checkpointer(partitionId: number): CatalogueCheckpointer | PartitionCheckpointer | undefined {
    return partitionId === CATALOGUE_PARTITION_ID
      ? this.#catalogue.replica
      : this.get(partitionId)?.checkpointer;
  }

  /** All replicas that are open here, that of `_cluster` first. */
  checkpointers(): (CatalogueCheckpointer | PartitionCheckpointer)[] {
    const topics = this.list().map(({ checkpointer }) => checkpointer);
    return this.#catalogue.isOpen ? [this.#catalogue.replica, ...topics] : topics;
  }

  /** True while the disk has no room: appends are refused, reads go on. */
  get isDiskFull(): boolean {
    return (
      this.#context.journal.isDiskFull ||
      this.checkpointers().some(({ machine }) => machine.isDiskFull)
    );
  }

  /** At a start, before {@link recover}: takes the diverged replicas out of service. @throws METADATA_DIVERGED */
  async loadDiverged(): Promise<void> {
    for (const { partitionId, replicaId } of await this.diverged.load()) {
      const reason = replicaDiverged(`with the ID ${partitionId}`);
      this.#damaged.set(partitionId, { partitionId, replicaId, reason, isCorrupt: true });
    }
  }

  /** Continues to save the diverged replicas, in the background. */
  keepDiverged(): void {
    for (const { partitionId, keptReplicaId } of this.diverged.all) {
      if (keptReplicaId !== undefined || this.#keeping.has(partitionId) || this.#isClosing)
        continue;
      this.#keeping.add(partitionId);
      const keeping = this.#turnsOf(partitionId).run(() => this.diverged.keep(partitionId));
      this.#track(keeping.finally(() => this.#keeping.delete(partitionId)));
    }
  }

  /**
   * At a start: opens the replicas that are here and in the catalogue, and applies their entries up to the end of the
   * journal. Other replicas are created or deleted later, when the catalogue is known to be up to date.
   */
  async recover(entries = this.#catalogue.state.entries()): Promise<void> {
    const context = this.#context;
    const { listener } = context;
    const partitions: PartitionCheckpointer[] = [];
    const topics = entries.flatMap((entry) => {
      const topic = localEntry(entry, context.server.nodeId);
      const isHere = topic !== undefined && context.journal.replica(topic.replicaId) !== undefined;
      return isHere && !this.#damaged.has(entry.id) ? [topic] : [];
    });
    await forEachOf(topics, OPENING_MAX, async (topic) => {
      try {
        const checkpointer = await openPartition(context, topic);
        this.#adopt(topic, checkpointer);
        partitions.push(checkpointer);
        // A log that was truncated stays open until it is synced.
        await context.openSegments.shrink();
      } catch (error) {
        if (!listener.contain(error, topic.id)) this.#setAside(topic, unlessDamaged(error, topic));
      }
    });
    await this.#replayJournal(partitions);
    // The replay does not report the entries that it applies.
    for (const { partitionId } of partitions) listener.partitionChanged(partitionId);
    await forEachOf(partitions, OPENING_MAX, async (checkpointer) => {
      const recovering = checkpointer.raft.recover().catch((error) => {
        if (!listener.contain(error, checkpointer.partitionId)) throw error;
      });
      await orDiskFull(recovering, () => checkpointer.machine.isDiskFull, context.clock);
      if (checkpointer.raft.isRecovering) recovering.catch((error) => listener.failed(error));
      // Before the replica is used: if the lost checkpoint reappears, it must be recognized as too old.
      const isSaved = !checkpointer.isUnsaved || (await checkpointer.checkpoint());
      if (!isSaved) listener.checkpointWanted(checkpointer.replicaId);
    });
  }

  /**
   * Applies the journal's entries after the partitions' checkpoints, in one pass over its files. Partition by partition, a
   * thousand topics would read the journal a thousand times.
   *
   * This only saves time. `Replica.recover` of each partition applies, or reports, what is left out here because the disk
   * is full or an entry is unexpected.
   */
  async #replayJournal(partitions: readonly PartitionCheckpointer[]): Promise<void> {
    const { journal, clock, logger } = this.#context;
    const waiting = new Map(
      partitions.map((checkpointer) => [checkpointer.replicaId, checkpointer]),
    );
    const fromIndex = (replicaId: number): number => {
      const checkpointer = waiting.get(replicaId);
      return checkpointer === undefined
        ? Number.POSITIVE_INFINITY
        : checkpointer.raft.appliedIndex + 1;
    };
    try {
      for await (const entries of journal.allEntries(fromIndex)) {
        for (const entry of entries) {
          const checkpointer = waiting.get(entry.replicaId);
          if (checkpointer === undefined) continue;
          const { machine } = checkpointer;
          if (!machine.canApply()) {
            await orDiskFull(machine.whenCanApply(), () => machine.isDiskFull, clock);
          }
          // The partition's own recovery reports damage.
          if (!machine.isReadyFor(entry.payload)) {
            await machine
              .whenReadyFor(entry.payload)
              .catch(this.#context.errors.tolerate("attempt"));
          }
          if (!checkpointer.raft.replay(entry)) waiting.delete(entry.replicaId);
        }
      }
    } catch (error) {
      this.#context.errors.reportBug(error, "attempt");
      logger.debug("Falling back to reading the journal one topic at a time", { why: `${error}` });
    }
  }

  /**
   * Creates and deletes the replicas of these topics where the catalogue differs from what is here. Call it only when
   * the catalogue is known to have been up to date since the start: an old one could delete a replica, or create it
   * again. Resolves when that is done. Steps that fail are repeated.
   */
  async reconcile(partitionIds: Iterable<number>): Promise<void> {
    await this.#settleAll([...partitionIds, ...this.#unborn], OPENING_MAX);
    if (!this.#isClosing) this.#track(this.seeds.sweep());
  }

  /** Called when a seed is complete. Appends wait for these replicas, so they do not wait for the next {@link reconcile}. */
  createChildren(): void {
    if (!this.#isClosing) this.#track(this.#settleAll([...this.#unborn], CHILDREN_MAX));
  }

  async #settleAll(partitionIds: readonly number[], atOnceMax: number): Promise<void> {
    const { state } = this.#catalogue;
    this.#unborn.clear();
    const due = [...new Set(partitionIds)].filter((partitionId) => {
      const entry = state.byId(partitionId);
      const wanted = entry && placeOn(entry, this.#context.server.nodeId)?.replicaId;
      return wanted !== this.#replicaHere(partitionId);
    });
    await forEachOf(due, atOnceMax, (partitionId) => this.settle(partitionId).catch(() => {}));
  }

  /**
   * Creates or deletes the topic's replica as the catalogue says. Rejects when that is not possible now; after
   * DISK_FULL it is repeated. The child of a split is created later if it must wait for its parent.
   */
  settle(partitionId: number): Promise<void> {
    return this.#turnsOf(partitionId).run(() => this.#reconcile(partitionId));
  }

  async #reconcile(partitionId: number): Promise<void> {
    const { state } = this.#catalogue;
    const entry = state.byId(partitionId);
    const topic = entry === undefined ? undefined : localEntry(entry, this.#context.server.nodeId);
    try {
      const here = this.#replicaHere(partitionId);
      if (here !== undefined && here !== topic?.replicaId) await this.#remove(partitionId, here);
      if (topic === undefined) this.#turns.delete(partitionId);
      else if (here !== topic.replicaId) await this.#create(topic);
      this.#delayed.delete(partitionId);
    } catch (error) {
      // The catalogue keeps the change, so it is repeated until the disk has room.
      if (!isFatal(error)) this.#retry(partitionId, error);
      else if (hasReason(error, "STORE_CORRUPT") && topic !== undefined) {
        this.#setAside(topic, error);
      } else if (!hasReason(error, "DRAINING")) this.#context.listener.failed(error, partitionId);
      throw error;
    }
  }

  /** The topic's replica on this node, even if the catalogue does not list it. */
  #replicaHere(partitionId: number): number | undefined {
    const open = this.#open.get(partitionId)?.checkpointer.replicaId;
    return open ?? this.#damaged.get(partitionId)?.replicaId ?? this.#changing.get(partitionId);
  }

  async #create(entry: LocalEntry): Promise<void> {
    if (this.#isClosing) {
      throw new ProglogError("DRAINING", "Cannot create the topic: the server is stopping");
    }
    this.#changing.set(entry.id, entry.replicaId);
    try {
      const seed = await this.seeds.find(entry);
      if (seed === "later") return void this.#unborn.add(entry.id);
      const checkpointer = await createPartition(this.#context, entry, seed);
      await this.#recoverOrClose(checkpointer);
      this.#adopt(entry, checkpointer);
      if (this.#leadsFirst(entry)) this.#elect(checkpointer, seed !== undefined);
    } finally {
      this.#changing.delete(entry.id);
    }
  }

  /**
   * Whether the replica here is the first leader of a new partition. In a partitioned topic that is the preferred
   * leader. Otherwise it is chosen by the topic's ID, so that the leaders of new topics are spread over the servers.
   */
  #leadsFirst(entry: LocalEntry): boolean {
    const voters = entry.initial.filter(({ role }) => role === "voter");
    if (!voters.some(({ replicaId }) => replicaId === entry.replicaId)) return false;
    const { preferredLeaders } = this.#context.directory;
    const preferred = partitionOf(entry) && preferredLeaders.guess(entry);
    const first = voters.find(({ nodeId }) => nodeId === preferred);
    return (first ?? voters[entry.id % voters.length])?.replicaId === entry.replicaId;
  }

  /**
   * Lets the first leader of a new topic campaign at once instead of after an election time-out, and again shortly
   * afterwards: the others can vote only when they have created their replicas.
   */
  #elect({ partitionId, raft }: PartitionCheckpointer, isChild: boolean): void {
    if (raft.leaderReplicaId !== undefined) return;
    const { appliedTerm } = raft;
    const pausesMs = (isChild ? CHILD_PAUSES_MS : FIRST_PAUSES_MS).values();
    // One timer at a time, because a busy server would otherwise run several campaigns in a row.
    const scheduleNext = () => {
      const { value: pauseMs } = pausesMs.next();
      if (pauseMs !== undefined)
        this.#elections.set(partitionId, this.#context.clock.schedule(pauseMs, campaign));
    };
    const campaign = () => {
      // During a transfer, the first leader knows no leader again, and must not compete with its successor.
      const hadLeader = raft.leaderReplicaId !== undefined || raft.appliedTerm > appliedTerm;
      // So frequent a campaign would interrupt an election whose votes are being synced.
      const isVoting = isChild && raft.term > appliedTerm;
      if (hadLeader || isVoting || this.#isClosing) return;
      scheduleNext();
      raft.campaign();
    };
    scheduleNext();
  }

  async #remove(partitionId: number, replicaId: number): Promise<void> {
    if (!(await this.diverged.keep(partitionId))) {
      const message = "Cannot remove a diverged replica before its records are saved";
      throw new ProglogError("DISK_FULL", message);
    }
    this.#changing.set(partitionId, replicaId);
    this.#elections.get(partitionId)?.();
    this.#elections.delete(partitionId);
    const replica = this.#open.get(partitionId);
    if (replica !== undefined) {
      const { name } = replica.entry;
      const isKept = this.#catalogue.state.byId(partitionId) !== undefined;
      const reason = isKept
        ? cannotGoOn(name, "it has moved to other servers")
        : topicNotFound(name);
      replica.handle.end(reason);
      replica.checkpointer.stop(reason);
      this.#open.delete(partitionId);
      await replica.checkpointer.close({ discard: true });
    }
    this.#damaged.delete(partitionId);
    await removeReplica(this.#context, { partitionId, replicaId });
    this.#changing.delete(partitionId);
    this.#context.listener.partitionChanged(partitionId);
  }

  /**
   * Opens a partition again from disk, after Raft has failed in it.
   * @returns false when the topic is not open here
   */
  reopen(partitionId: number): boolean {
    return this.#whileOpen(partitionId, async ({ entry, handle, checkpointer: failed }) => {
      await failed.close({ discard: true });
      const checkpointer = await openPartition(this.#context, entry);
      await this.#recoverOrClose(checkpointer);
      handle.end(cannotGoOn(entry.name, "its replica is being reopened"));
      this.#adopt(entry, checkpointer);
    });
  }

  /**
   * Closes a replica that cannot be used any more. It is replaced like a damaged one.
   * @returns false when the topic is not open here
   */
  giveUp(partitionId: number, why: string, cause?: unknown): boolean {
    return this.#whileOpen(partitionId, async ({ entry, handle, checkpointer }) => {
      const metadata = { topic: entry.name, offset: "" };
      const message = `Cannot use topic "${entry.name}" on this server: ${why}`;
      const reason = new ProglogError("STORE_CORRUPT", message, { metadata, cause });
      handle.end(reason);
      checkpointer.stop(reason);
      this.#open.delete(partitionId);
      this.#setAside(entry, reason);
      await checkpointer.close({ discard: true });
    });
  }

  /**
   * Closes a replica that has committed entries which the others have lost. It is replaced when its records are saved.
   * @returns false when the topic is not open here
   */
  diverge(partitionId: number, cause: LogContradictedError): boolean {
    const open = this.#open.get(partitionId);
    if (open === undefined) return false;
    const { entry, handle, checkpointer } = open;
    const reason = replicaDiverged(`"${entry.name}"`);
    this.#open.delete(partitionId);
    this.#damaged.set(partitionId, {
      partitionId,
      replicaId: entry.replicaId,
      reason,
      isCorrupt: true,
    });
    const ending = cannotGoOn(entry.name, "its replica on this server has diverged");
    handle.end(ending);
    checkpointer.stop(ending);
    const closed = checkpointer.close({ discard: true });
    // In this call: a removal of the replica may be waiting for its turn.
    this.diverged.add(entry, cause, closed);
    this.#track(closed.catch((error) => this.#context.listener.failed(error, partitionId)));
    this.keepDiverged();
    this.#context.listener.partitionChanged(partitionId);
    return true;
  }

  /**
   * Takes the topic's replica out of service until the next start, because an assertion about it has failed. It stops in
   * this call, so that its state is neither served nor saved. Nothing happens if this node has no such replica in service.
   */
  quarantine(partitionId: number, cause: InvariantError): void {
    const { server, journal, logger, listener } = this.#context;
    const replica = this.#open.get(partitionId);
    const listed = this.#catalogue.state.byId(partitionId);
    const entry = replica?.entry ?? (listed && localEntry(listed, server.nodeId));
    if (entry === undefined || this.#damaged.has(partitionId)) return;
    const { name, replicaId } = entry;
    if (journal.replica(replicaId) === undefined) return;
    logger.error(QUARANTINED, { topic: name }, cause);
    const message = `Cannot use topic "${name}" on this server: an internal check failed. The server log has the cause`;
    const reason = new ProglogError("INTERNAL", message, { cause });
    this.#damaged.set(partitionId, { partitionId, replicaId, reason, isCorrupt: false });
    if (replica !== undefined) {
      this.#open.delete(partitionId);
      // Callers whose request has had no effect try again at the other voters, if there are any.
      const { raft } = replica;
      const hasOthers = raft.conf.voters.some((voter) => voter !== replicaId);
      const ending = hasOthers
        ? cannotGoOn(name, "its replica on this server is quarantined")
        : reason;
      replica.checkpointer.stop(ending, reason);
      replica.handle.end(ending);
      const closed = this.#turnsOf(partitionId).run(() =>
        replica.checkpointer.close({ discard: true }),
      );
      this.#track(closed.catch((error) => listener.failed(error, partitionId)));
    }
    listener.partitionChanged(partitionId);
  }

  /** Recovers a replica that is not in service yet. After a failure, the next attempt opens its files again. */
  async #recoverOrClose(checkpointer: PartitionCheckpointer): Promise<void> {
    try {
      await checkpointer.raft.recover();
      // The replica may have been quarantined meanwhile.
      const damage = this.damage(checkpointer.partitionId);
      if (damage !== undefined) throw damage.cause ?? damage;
    } catch (error) {
      await checkpointer.close({ discard: true });
      throw error;
    }
  }

  #whileOpen(partitionId: number, work: (open: LocalReplica) => Promise<void>): boolean {
    const open = this.#open.get(partitionId);
    if (open === undefined) return false;
    const done = this.#turnsOf(partitionId).run(async () => {
      if (!this.#isClosing && this.#open.get(partitionId) === open) await work(open);
    });
    this.#track(done.catch((error) => this.#context.listener.failed(error, partitionId)));
    return true;
  }

  /** Returns this server's replicas of the other partitions of the same topic. */
  #otherPartitions(partitionId: number): LocalReplica[] {
    const name = this.#open.get(partitionId)?.handle.partition?.topic.name;
    if (name === undefined) return [];
    return [...this.#open.values()].filter(
      ({ entry, handle }) => entry.id !== partitionId && handle.partition?.topic.name === name,
    );
  }

  #adopt(entry: LocalEntry, checkpointer: PartitionCheckpointer): void {
    const { clock, hasLevel, settings, usage } = this.#context;
    const isSynced = settings.sync === "always";
    const { machine, raft } = checkpointer;
    const replica = { entry, machine, raft, checkpointer };
    const before = this.#catalogue.state.topicsBefore(entry.id);
    const onGroupBug = (group: string, error: InvariantError) => {
      const { logger, listener, containsBugs } = this.#context;
      const message = "A consumer group has stopped delivering records because of a bug in proglog";
      logger.error(message, { topic: entry.name, group }, error);
      if (!containsBugs) listener.failed(error);
    };
    const handle = new PartitionHandle({
      entry,
      replica: machine,
      raft,
      isSynced,
      usage,
      clock,
      logger: this.#context.logger,
      hasLevel,
      topicsBefore: before,
      onGroupBug,
      otherPartitions: () =>
        this.#otherPartitions(entry.id).map(({ machine }) => machine.state.groups),
      deadLetterMemory: { free: () => this.#memory.deadLetterRoom(replica) },
      delayHost: delayHostOf(this.#context, entry),
      expiryHost: this.#expiryHosts.of(
        entry.id,
        () => this.#context.directory.leaderOf(checkpointer)?.nodeId,
      ),
      admitSchedule: (bytes) => this.#memory.admitSchedule(replica, bytes),
      admitJobChange: () => this.#memory.admitJobChange(replica),
      idTableSize: this.#context.settings.idTableSize,
    });
    this.#open.set(entry.id, { ...replica, handle });
    this.seeds.follow(checkpointer);
    this.noteGrowth([entry.id]);
    // Calls that wait for the topic continue now.
    this.#context.listener.partitionChanged(entry.id);
  }

  /** Keeps the files of a damaged topic for `proglog log verify` and `repair`, until it is deleted. */
  #setAside({ id, name, replicaId }: LocalEntry, reason: ProglogError): void {
    this.#context.logger.error(
      "A topic's replica is corrupt and is not being served",
      { topic: name },
      reason,
    );
    this.#damaged.set(id, { partitionId: id, replicaId, reason, isCorrupt: true });
    this.#context.listener.partitionChanged(id);
  }

  /** Starts no new work; resolves when the work in progress has ended. */
  async close(): Promise<void> {
    this.#isClosing = true;
    this.diverged.close();
    for (const cancel of this.#retries) cancel();
    for (const end of this.#elections.values()) end();
    for (const turns of this.#turns.values()) await turns.idle();
    await Promise.allSettled(this.#background);
  }

  #turnsOf(partitionId: number): Serial {
    let turns = this.#turns.get(partitionId);
    if (turns === undefined) {
      turns = new Serial();
      this.#turns.set(partitionId, turns);
    }
    return turns;
  }

  #retry(partitionId: number, why: unknown): void {
    if (!this.#delayed.has(partitionId)) {
      this.#delayed.add(partitionId);
      this.#context.logger.warn(
        "Failed to create or remove a topic's replica; retrying",
        { topicId: partitionId },
        why,
      );
    }
    const cancel = this.#context.clock.schedule(RETRY_MS, () => {
      this.#retries.delete(cancel);
      this.#track(this.settle(partitionId).catch(() => {}));
    });
    this.#retries.add(cancel);
  }

  #track(work: Promise<unknown>): void {
    this.#background.add(work);
    void work.finally(() => this.#background.delete(work));
  }
}

/** The error for waiting readers, which try again, here or on other servers. */
function cannotGoOn(name: string, why: string): ProglogError {
  const metadata = { topic: name, outcome: "none" };
  return new ProglogError("NOT_LEADER", `Cannot continue with topic "${name}": ${why}`, {
    metadata,
  });
}

function replicaDiverged(topic: string): ProglogError {
  const message = `Cannot use topic ${topic} on this server: its replica differs from those of the other servers, and is being replaced`;
  return new ProglogError("STORE_CORRUPT", message, { metadata: { topic: "", offset: "" } });
}

/** Returns the damage of a topic instead of throwing it: the other topics are served. */
function unlessDamaged(error: unknown, { name }: LocalEntry): ProglogError {
  if (!hasReason(error, "STORE_CORRUPT")) throw error;
  return new ProglogError("STORE_CORRUPT", `Cannot use topic "${name}": ${error.message}`, {
    metadata: { offset: "", ...error.metadata, topic: name },
    cause: error,
  });
}
