/*
 * A start with an existing data directory. `Node.open` runs steps 2 to 8.
 *
 * | step | file | what happens |
 * | --- | --- | --- |
 * | 1 | `server/server.ts` | The server opens its port. Until the last step is done, probes report "not ready" and requests wait. |
 * | 2 | `startup/data-directory.ts` | The node locks the directory, reads `node.json` and opens the journal. |
 * | 3 | `journal/recovery.ts` | The journal reads its files, and truncates a write that a crash interrupted. |
 * | 4 | `startup/bootstrap.ts` | `openCatalogue` opens the catalogue, which lists the replicas of this node. |
 * | 5 | `startup/level-floor.ts` | Data from before the previous release waits until all servers run this version. |
 * | 6 | `replicas/reconciler.ts` | `recover` opens each topic at its checkpoint, and applies the later entries of all topics in one pass over the journal. |
 * | 7 | `raft/replica.ts` | `recover` opens each Raft core. A partition's only voter leads at once; other partitions elect a leader. |
 * | 8 | `tasks.ts` | The remaining periodic tasks start, and the node is ready. A new cluster first gets its voters (`startup/first-voters.ts`). |
 *
 * Opening a topic truncates the records that are newer than its checkpoint (`storage/recovery.ts`), and step 6 writes them
 * again from the journal. A topic that is corrupt, or in which an assertion fails, is set aside while the others are served.
 */

import { type BudgetUse, usesOf } from "../base/budget-table.ts";
import { poisoningPool } from "../base/buffer-pool.ts";
import { bytesEqual } from "../base/bytes.ts";
import { hasReason, isContainable, ProglogError } from "../base/errors.ts";
import { LEVEL_FLOOR } from "../base/features.ts";
import { forEachOf } from "../base/for-each.ts";
import { parsePartitionName } from "../base/partitions.ts";
import { waitFor } from "../base/wait.ts";
import { CATALOGUE_PARTITION_ID, CatalogueState } from "../metadata/catalogue-state.ts";
import { CONTRADICTED, LogContradictedError, OUTVOTED } from "../raft/errors.ts";
import { FlowControl } from "../raft/flow-control.ts";
import { RaftNode } from "../raft/raft-node.ts";
import { BatchCache } from "../storage/batches/batch-cache.ts";
import type { DirectoryLock } from "../storage/directory-lock.ts";
import { JOURNAL_DIR } from "../storage/layout.ts";
import type { NodeIdentity } from "../storage/node-file.ts";
import { OpenSegments } from "../storage/open-segments.ts";
import { WriteBuffer } from "../storage/write-buffer.ts";
import { KeyMemory } from "../topics/keys/memory.ts";
import { RecentRecordsMemory } from "../topics/reading/recent-records.ts";
import { PartitionUsage } from "../topics/records/usage.ts";
import { BacklogMemory } from "../topics/replica/backlog-memory.ts";
import type { Topics } from "../topics/topics.ts";
import { Archiver } from "./backup/archiver.ts";
import { ClockWatch } from "./clock-watch.ts";
import type { ClusterView } from "./cluster-view.ts";
import type { NodeContext, NodeListener } from "./context.ts";
import { ControlLoop } from "./control/control-loop.ts";
import { MemberDirectory, namingLogger } from "./control/directory.ts";
import { LeaderPins } from "./control/leader-pins.ts";
import { ErrorPolicy } from "./error-policy.ts";
import { DiskSpace } from "./fitness/disk-space.ts";
import { FitnessMonitor } from "./fitness/fitness-monitor.ts";
import { KafkaLagSamples } from "./kafka/lag-samples.ts";
import { ShareDeliveries } from "./kafka/share-deliveries.ts";
import type { LocalNode } from "./local-node.ts";
import { ImmediateErasure } from "./maintenance/immediate-erasure.ts";
import { JournalPurge } from "./maintenance/journal-purge.ts";
import type { OtherReplica } from "./maintenance/open-cases.ts";
import { ReplicaHealth } from "./maintenance/replica-health.ts";
import { Retention } from "./maintenance/retention.ts";
import { StateMemory } from "./memory/state-memory.ts";
import { NodeFailure } from "./node-failure.ts";
import { DEFAULT_NODE_SETTINGS, type NodeOptions, type NodeSettings } from "./node-options.ts";
import { NodeView } from "./node-view.ts";
import { PeerRequestHandler } from "./peer-requests.ts";
import { offlineNetwork } from "./peers/peers.ts";
import { CatalogueClient } from "./replicas/catalogue-replica.ts";
import { Checkpoints } from "./replicas/checkpoints.ts";
import { metadataDiverged } from "./replicas/divergence-file.ts";
import { Reconciler } from "./replicas/reconciler.ts";
import { syncDirectory } from "./replicas/replica-files.ts";
import { ReplicaIndex } from "./replicas/replica-index.ts";
import { Throttle } from "./replicas/throttle.ts";
import { AddressClaim } from "./startup/address-claim.ts";
import { Bootstrap, confirmMembership } from "./startup/bootstrap.ts";
import { type DataDirectory, openDataDirectory } from "./startup/data-directory.ts";
import { awaitFirstVoters } from "./startup/first-voters.ts";
import { isBelowFloor, raiseToFloor } from "./startup/level-floor.ts";
import type { NodeWork } from "./status/metrics.ts";
import { Survey } from "./status/survey.ts";
import { TaskRunner } from "./task-runner.ts";
import { type NodeTasks, nodeTasks } from "./tasks.ts";
import { TopicRegistry } from "./topic-registry.ts";
import { ChangeNotifier, callerOf, orDiskFull } from "./waiting.ts";

const NEEDS_DAMAGED =
  "a record that is needed to replay a conditional append from the journal is corrupt";

/** Topics that are checkpointed, or closed, at the same time at a stop. */
const CHECKPOINTS_AT_STOP = 8;

/** None is begun later, because thousands take longer than a service manager waits. The journal has their entries. */
const CHECKPOINTS_AT_STOP_MS = 10_000;

/** Longest time for leadership transfers at a stop. An election among the other servers takes about as long. */
const TRANSFER_MS = 2_000;

/**
 * One server's data: the journal, the catalogue and the topics in one directory, from
 * recovery to a clean stop.
 */
export class Node implements NodeListener {
  readonly topics: Topics;
  readonly cluster: ClusterView;
  readonly work: NodeWork;
  readonly #options: NodeOptions;
  readonly #lock: DirectoryLock;
  readonly #failure: NodeFailure;
  readonly #bootstrap: Bootstrap;
  readonly #throttle: Throttle;
  readonly #runner: TaskRunner;
  readonly #tasks: NodeTasks;
  readonly #kafka: NodeView["kafka"];
  readonly #transactions: NodeView["transactions"];
  readonly #freshness: NodeView["freshness"];
  readonly #loop: ControlLoop;
  readonly #health: ReplicaHealth;
  /** Set from the wait for the floor until the topics are recovered. */
  #levelBeforeRaise: number | undefined;
  #closing: Promise<void> | undefined;

  /**
   * Opens the data directory, or makes it: locks it, recovers the journal, opens every topic
   * at its checkpoint and applies what the journal has beyond it. While the disk is full
   * that goes on in the background, and what is there can be read.
   *
   * A new node that is to join a cluster waits until it is a member and has the catalogue. The nodes of a new cluster
   * wait until it has the voters that they expect.
   *
   * @throws DATA_DIR_LOCKED, DATA_DIR_INVALID, JOURNAL_CORRUPT, STORE_CORRUPT, DISK_FULL, DISK_FAILED,
   *   SERVER_ID_TAKEN, SERVER_REMOVED, FEATURE_LEVEL_LOW; what `signal` was aborted with
   */
  static async open(options: NodeOptions): Promise<Node> {
    const settings = { ...DEFAULT_NODE_SETTINGS, ...options.settings };
    const failure = new NodeFailure(options);
    const dataDirectory = await openDataDirectory(options, settings, (error) =>
      failure.report(error),
    );
    const node = new Node(options, settings, dataDirectory, failure);
    try {
      await node.#start(options.signal ?? new AbortController().signal);
    } catch (error) {
      await node.#release(new ProglogError("DRAINING", "The server did not start"));
      throw error;
    }
    return node;
  }

  /**
   * Opens the data directory and gives `use` the parts of a node that does not start: no replica is open, and nothing
   * runs in the background. Releases the directory afterwards.
   */
  static async withoutStart<T>(
    options: NodeOptions,
    use: (node: LocalNode) => Promise<T>,
  ): Promise<T> {
    const settings = { ...DEFAULT_NODE_SETTINGS, ...options.settings };
    const failure = new NodeFailure(options);
    const dataDirectory = await openDataDirectory(options, settings, (error) =>
      failure.report(error),
    );
    const node = new Node(options, settings, dataDirectory, failure);
    try {
      const result = await use(node.work);
      if (failure.reason !== undefined) throw failure.error;
      return result;
    } finally {
      const reason = new ProglogError("DRAINING", "The data directory is closed");
      for (const { handle } of node.work.replicas.list()) handle.end(reason);
      await node.#release(reason);
    }
  }

  /** Creates all parts, each after those that it needs. Nothing runs yet. */
  private constructor(
    options: NodeOptions,
    settings: NodeSettings,
    dataDirectory: DataDirectory,
    failure: NodeFailure,
  ) {
    const {
      fs,
      clock,
      core,
      network = offlineNetwork(),
      buffers = poisoningPool(),
      tracer,
    } = options;
    const { server, journal, unsynced, reserve } = dataDirectory;
    const { peers, transport } = network;
    const state = new CatalogueState();
    const directory = new MemberDirectory(server, state, network);
    const logger = namingLogger(options.logger, state, directory);
    const containsBugs = options.onBrokenInvariant === "quarantine";
    const errors = new ErrorPolicy({ clock, logger, containsBugs, listener: this });
    const hasLevel = (level: number) => level <= LEVEL_FLOOR || state.featureLevel >= level;
    const topicOf = (partitionId: number) => {
      const name = state.byId(partitionId)?.name ?? "";
      return parsePartitionName(name)?.topic ?? name;
    };
    const flowControl = new FlowControl(
      {
        bytesMax: settings.inFlightBytesMax,
        partitionBytesMax: settings.topicInFlightBytesMax,
        waitingBytesMax: settings.waitingBytesMax,
        waitingCountMax: settings.waitingCountMax,
      },
      topicOf,
    );
    const space: DiskSpace = new DiskSpace({
      errors,
      fs,
      logger,
      journal,
      reserve,
      server,
      headroomBytesMax: settings.journalFileBytes,
      hasPeers: () => state.members().length > 1,
      isBlocked: () =>
        replicas.isDiskFull || this.work.retention.workers.lacksSpace || this.work.purge.lacksSpace,
      onLow: () => this.work.checkpoints.protectRecords(),
      onFailure: (error) => failure.report(error),
    });
    const fitness = new FitnessMonitor({
      space,
      clock,
      logger,
      journal,
      network,
      server,
      catalogue: state,
      dataDir: options.dataDir ?? ".",
      isJournalAtMax: () => this.#throttle.isJournalAtMax,
      isStale: () => this.#freshness.isStale,
      onCheck: () => this.#checkJournal(),
    });
    const raft = new RaftNode({
      core,
      journal,
      flowControl,
      buffers,
      transport,
      clock,
      logger,
      tracer,
      limits: {
        ...settings.raftLimits,
        cachesBytesMax: settings.unappliedBytesMax,
        copyBytesMax: settings.copyBytesMax,
      },
      members: directory,
      fitness,
      listener: this,
    });
    const clockWatch: ClockWatch = new ClockWatch({
      clock,
      logger,
      peerOffsetsUs: () => directory.clockOffsetsUs(),
      appendTimesUs: () =>
        replicas.list().map(({ machine }) => machine.state.lastAppendTimeUs ?? 0),
    });
    const context: NodeContext = {
      fs,
      clock,
      logger,
      settings,
      server,
      journal,
      unsynced,
      reserve,
      space,
      network,
      peers,
      directory,
      fitness,
      pins: new LeaderPins({ server, peers, logger, errors }),
      shareDeliveries: new ShareDeliveries(
        clock,
        (id) => this.work.replicas.get(id)?.machine.state.groups,
      ),
      raft,
      buffers,
      hasLevel,
      storedLevel: () => this.#levelBeforeRaise ?? state.featureLevel,
      clockWatch,
      random: options.random,
      openSegments: new OpenSegments(settings.openSegmentsMax),
      writeBuffer: new WriteBuffer(
        options.clock,
        settings.writeDelayMs,
        settings.writeBufferBytesMax,
      ),
      batchCache: new BatchCache(settings.decodedBytesMax, buffers),
      backlogMemory: new BacklogMemory(settings.readAheadBytesMax, options.clock),
      recentMemory: new RecentRecordsMemory(settings.recentBytesMax),
      keyMemory: new KeyMemory(settings.keyBytesMax, settings.keyBufferBytes),
      damage: { scrubbedBytes: 0, found: 0, repaired: 0 },
      usage: new PartitionUsage(),
      changes: new ChangeNotifier(),
      containsBugs,
      errors,
      listener: this,
    };
    this.#options = options;
    this.#lock = dataDirectory.lock;
    this.#failure = failure;
    const catalogue = new CatalogueClient(state, context);
    const stateMemory = new StateMemory({
      clock,
      logger,
      settings,
      replicas: () => replicas.list(),
    });
    const replicas: Reconciler = new Reconciler(context, catalogue, stateMemory);
    catalogue.beforeOverwrite = (cause, names) =>
      replicas.diverged.keepAccess(catalogue.replica.replicaId, cause, names);
    const replicaIndex = new ReplicaIndex(replicas);
    const kafkaLag = new KafkaLagSamples(() => replicaIndex.using("kafkaOffsets"));
    this.#runner = new TaskRunner(context);
    const { signal: stopping } = this.#runner;
    const hurry = () => this.#runner.hurry();
    const local: LocalNode = {
      ...context,
      catalogue,
      replicas,
      replicaIndex,
      stateMemory,
      kafkaLag,
      purge: new JournalPurge(context, { replicas, replicaIndex, hurry, stopping }),
    };
    this.#bootstrap = new Bootstrap(context, catalogue, (what) => options.onWaiting?.(what));
    this.#throttle = new Throttle({
      journal,
      flowControl,
      clock,
      logger,
      journalBytesMax: settings.journalBytesMax,
      topicOf,
      needsCheckpoint: (partitionId) => replicas.get(partitionId)?.checkpointer.isDirty === true,
    });
    const health = new ReplicaHealth(local);
    this.#health = health;
    const view = new NodeView(local, health);
    const archiver = new Archiver(local, view.transactions.cuts, options.archive);
    const retention = new Retention(local, archiver, stopping);
    const callCount = options.callCount ?? (() => 0);
    const claim = new AddressClaim({
      ...context,
      memberCount: () => state.members().length,
      onRefusal: (error) => options.onRefusal?.(error),
    });
    const survey = new Survey(local, view, health, archiver, retention.overdue, callCount, claim);
    view.keyErasureOf = (partitionId) => retention.keyErasure.statusOf(partitionId);
    const erasing = { node: local, planner: retention.keyErasure, archiver, stopping };
    view.eraseDeletedKeys = async (call) => await new ImmediateErasure(erasing, call).run();
    view.survey = () => survey.ask();
    view.histories = survey.histories;
    view.largestHold = () => survey.holder.largest;
    view.archiveStatusOf = (topicId) => archiver.verificationOf(topicId);
    this.#loop = new ControlLoop(local, view, health, stopping);
    const checkpoints = new Checkpoints(local);
    this.work = { ...local, survey, checkpoints, archiver, retention };
    this.#tasks = nodeTasks({ ...this.work, view, health, control: this.#loop }, stopping);
    this.cluster = view;
    this.#kafka = view.kafka;
    this.#freshness = view.freshness;
    this.#transactions = view.transactions;
    this.topics = new TopicRegistry(local, view, archiver, retention.trimHold);
    // No append is acknowledged any more.
    failure.onFirst = (reason) => {
      for (const replica of replicas.checkpointers()) replica.stop(reason);
      for (const { handle } of replicas.list()) handle.end(reason);
      context.changes.notify();
    };
    network.attach({
      host: new PeerRequestHandler(
        local,
        this.#bootstrap,
        survey,
        archiver,
        view.transactions,
        health,
      ),
      fitness,
      addressOf: (nodeId) => directory.addressOf(nodeId),
    });
  }

  async #start(signal: AbortSignal): Promise<void> {
    const { fs, raft, server, catalogue, replicas } = this.work;
    const { checkpoints, archiver, survey } = this.work;
    // A process that was killed may have created a journal file without syncing its name. A power cut must not remove
    // that file when it has entries.
    await syncDirectory(fs, JOURNAL_DIR);
    await replicas.loadDiverged();
    await this.#health.verdicts.load();
    raft.start();
    const firstTopicId = this.#options.firstTopicId ?? server.firstTopicId;
    await this.#bootstrap.openCatalogue(firstTopicId, signal);
    await catalogue.replica.raft.recover();
    if (catalogue.state.isRemoved(server.nodeId)) throw server.removedError();
    await this.#catalogueArrived(signal);
    if (isBelowFloor(catalogue.state)) await this.#raiseToFloor(signal);
    checkpoints.start();
    archiver.start();
    this.#runner.start(this.#tasks.fromRecovery);
    // At the same time, since the answer may take a while. Both end before the directory is released.
    const steps = [() => replicas.recover(), () => confirmMembership(this.work, catalogue, signal)];
    await forEachOf(steps, steps.length, (step) => step());
    this.#levelBeforeRaise = undefined;
    await this.#loop.start();
    this.#runner.start(this.#tasks.afterRecovery);
    this.#freshness.start();
    // An only voter was elected before the recovery of its topics, during which no member of a group could reach it.
    this.#kafka.controllerChanged();
    this.work.fitness.start();
    await this.work.reserve.fill();
    await this.work.space.check();
    await this.#clusterEstablished(signal);
    await survey.addressClaim.start();
    if (this.#failure.reason !== undefined) throw this.#failure.error;
    checkpoints.poke();
    survey.isReady = true;
  }

  /** Resolves when the catalogue is here: a new member waits for its leader to send it. */
  async #catalogueArrived(signal: AbortSignal): Promise<void> {
    const { state, replica } = this.work.catalogue;
    // The server that creates the cluster also creates the catalogue.
    if (replica.raft.conf.voters.includes(replica.replicaId)) return;
    this.#options.onWaiting?.("the cluster leader to send the list of topics");
    while (state.clusterId === "") await this.work.changes.changed(callerOf(signal));
    this.#options.onWaiting?.(undefined);
  }

  async #raiseToFloor(signal: AbortSignal): Promise<void> {
    this.#levelBeforeRaise = this.work.catalogue.state.featureLevel;
    await this.#loop.createCluster();
    // It renews the lease on the tokens, with which an operator removes a lost server.
    this.#freshness.start();
    await this.#options.onBelowFloor?.(this);
    await raiseToFloor(this.work, {
      signal,
      isOver: () => this.#failure.reason !== undefined,
      announce: () => this.#loop.announce(this.#runner.signal),
      onWaiting: this.#options.onWaiting,
    });
    if (this.#failure.reason !== undefined) throw this.#failure.error;
  }

  /** Resolves when a new cluster has its voters, or this node has failed. */
  async #clusterEstablished(signal: AbortSignal): Promise<void> {
    const isOver = () => this.#failure.reason !== undefined;
    await awaitFirstVoters(this.work, { signal, isOver, onWaiting: this.#options.onWaiting });
  }

  get identity(): NodeIdentity {
    return this.work.server.identity;
  }

  /** Stores the hash of this node's administrator token in the catalogue, if it is not there yet. */
  async announceAdministrator(hash: Uint8Array): Promise<void> {
    const { nodeId } = this.work.server;
    const { access } = this.work.catalogue.state;
    const known = access.administrators().get(nodeId);
    if (known !== undefined && bytesEqual(known, hash)) return;
    const change = { kind: "administrator", nodeId, hash } as const;
    await this.work.catalogue.submit({ kind: "access", change });
  }

  /** What the budgets of `NODE_BUDGETS` hold now. */
  get budgets(): BudgetUse[] {
    const { copies, options } = this.work.raft;
    const { inFlightBytes: bytes, limits } = options.flowControl;
    const proposals = { bytes, bytesMax: limits.bytesMax };
    return [...usesOf({ proposals, copies }), ...this.work.stateMemory.uses];
  }

  /** True while a write waits for disk space. */
  get isDiskFull(): boolean {
    return this.work.replicas.isDiskFull;
  }

  /** Call it before {@link handOver}, while calls are still served. See `ShareDeliveries.stop`. */
  stopShareDeliveries(): Promise<void> | undefined {
    const led = this.work.replicas.checkpointers().filter(({ raft }) => raft.role === "leader");
    return this.work.shareDeliveries.stop(led.map(({ partitionId }) => partitionId));
  }

  /**
   * Transfers all leaderships of this node to other voters at the same time. Call it before calls are refused. Partitions
   * whose transfer fails elect a leader. Before that, the servers upload their last changes to the archive.
   */
  async handOver(): Promise<void> {
    await this.work.archiver.lastUploads.beforeHandOver();
    this.#loop.leave();
    const led = this.work.replicas
      .checkpointers()
      .filter(({ raft }) => raft.role === "leader" && raft.conf.voters.length > 1);
    if (led.length === 0) return;
    const transfers = led.map(({ raft, partitionId }) =>
      raft.transferLeadership().catch(this.work.errors.tolerate(partitionId)),
    );
    await waitFor(this.work.clock, TRANSFER_MS, Promise.all(transfers));
  }

  /**
   * Stops the node and releases the directory. When it is well: refuses new writes, finishes what was begun, checkpoints
   * what a start would have to apply again, and says in the journal that this was a clean stop. When the disk
   * is full, or the node has failed, it leaves things as they are: the journal has them.
   */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    const isStuck = () => this.#failure.reason !== undefined || this.isDiskFull;
    const finished = isStuck() ? Promise.resolve() : this.#finish();
    await orDiskFull(finished, isStuck, this.work.clock).catch((error) => {
      this.#failure.report(error);
    });
    const draining = new ProglogError("DRAINING", "The server is stopping");
    const reason = this.#failure.reason ?? draining;
    for (const { handle } of this.work.replicas.list()) handle.end(reason);
    await this.#release(draining);
  }

  async #finish(): Promise<void> {
    const { archiver } = this.work;
    // Before proposals are refused, because it records how far the topics are archived.
    if (archiver.isArchived) await archiver.lastUploads.atStop();
    this.#throttle.close();
    const draining = this.work.replicas.checkpointers().map(({ raft }) => raft.drain());
    this.#runner.stop();
    for (const part of this.#background) await part.close();
    // With those that were made meanwhile.
    const all = this.work.replicas.checkpointers();
    await Promise.all([...draining, ...all.map(({ raft }) => raft.drain())]);
    await this.work.checkpoints.close();
    const unsaved = all.filter((replica) => replica.isWorthSaving);
    const { clock } = this.work;
    const endMs = clock.monotonicMs() + CHECKPOINTS_AT_STOP_MS;
    await forEachOf(unsaved, CHECKPOINTS_AT_STOP, async (replica) => {
      if (clock.monotonicMs() < endMs) await replica.checkpoint();
    });
  }

  /** What works by itself, in the order in which it ends. */
  get #background(): readonly { close(): Promise<void> }[] {
    const { archiver, replicas } = this.work;
    return [
      this.#freshness,
      this.work.survey.addressClaim,
      this.work.fitness,
      this.work.space,
      this.#loop,
      this.#transactions,
      archiver,
      // After the archiver, for which retention may be waiting.
      this.#runner,
      replicas,
    ];
  }

  async #release(reason: ProglogError): Promise<void> {
    const { logger, raft, network, journal, unsynced } = this.work;
    const replicas = this.work.replicas.checkpointers();
    for (const replica of replicas) replica.stop(reason);
    this.#throttle.close();
    raft.stop();
    const closing = [network, ...this.#background, this.work.checkpoints].map((part) =>
      part.close().catch(this.work.errors.tolerate("attempt")),
    );
    await journal.close();
    if (journal.isStoppedCleanly) {
      await unsynced.stopped().catch((error) => {
        logger.warn(
          "Failed to record a clean shutdown; the next start may treat it as a power failure",
          {},
          error,
        );
      });
    }
    // Thousands of them may still have records in the write buffer.
    await forEachOf(replicas, CHECKPOINTS_AT_STOP, async (replica) => {
      await replica.close().catch((error) => {
        if (hasReason(error, "DISK_FAILED") || this.work.errors.reportBug(error, "attempt")) return;
        logger.warn(
          "A log was closed before all records were written; they remain in the journal",
          {},
          error,
        );
      });
    });
    await Promise.all(closing);
    await this.#lock.release().catch((error) => {
      // All data is saved, and the next process takes over the lock of one that has ended.
      logger.warn("Failed to release the lock on the data directory", {}, error);
    });
  }

  partitionChanged(partitionId: number): void {
    this.#loop.partitionChanged(partitionId);
    this.#runner.changed();
    this.work.replicaIndex.changed(partitionId);
    this.#health.histories.partitionChanged(partitionId);
    if (partitionId === CATALOGUE_PARTITION_ID) this.#kafka.controllerChanged();
    this.work.replicas.get(partitionId)?.handle.leaderChanged();
    this.work.changes.notify();
  }

  catalogueChanged(partitionIds: readonly number[] | undefined): void {
    this.work.replicas.noteGrowth(partitionIds);
    this.#loop.catalogueChanged(partitionIds);
    this.#runner.changed();
    this.work.changes.notify();
  }

  checkpointWanted(replicaId: number): void {
    this.work.checkpoints.want(replicaId);
  }

  keysErased(delayMs?: number): void {
    this.#runner.keysErased(delayMs);
  }

  readByKey(partitionId: number): void {
    this.work.replicaIndex.changed(partitionId);
  }

  recordDiffers(partitionId: number, replicaId: number, offset: number): void {
    this.#health.histories.checkRecord(partitionId, replicaId, offset);
  }

  differsFrom(partitionId: number, otherId: number): boolean {
    return this.#health.verdicts.differsFrom(partitionId, otherId);
  }

  checkSnapshotSource(partitionId: number, source: OtherReplica, signal: AbortSignal) {
    return this.#health.checkSnapshotSource(partitionId, source, signal);
  }

  failed(error: unknown, partitionId?: number): void {
    if (partitionId === undefined || !this.contain(error, partitionId)) this.#failure.report(error);
  }

  attemptFailed(error: unknown): void {
    this.work.errors.reportBug(error, "attempt");
  }

  contain(error: unknown, partitionId: number): boolean {
    if (this.#options.onBrokenInvariant !== "quarantine") return false;
    if (partitionId === CATALOGUE_PARTITION_ID || !isContainable(error)) return false;
    this.work.replicas.quarantine(partitionId, error);
    return true;
  }

  entriesApplied(partitionId: number): void {
    this.work.replicaIndex.changed(partitionId);
    this.#checkJournal();
  }

  #checkJournal(): void {
    this.#throttle.poke();
    this.work.checkpoints.poke();
  }

  /** One partition alone has failed: its replica is opened again, or replaced when it is of no use any more. */
  replicaFailed(partitionId: number, error: unknown): void {
    const { logger, replicas } = this.work;
    if (error instanceof LogContradictedError) this.#diverged(partitionId, error);
    else if (!hasReason(error, "STORE_CORRUPT")) {
      logger.error(
        "Raft failed for a topic; reopening its replica",
        { topicId: partitionId },
        error,
      );
      if (!replicas.reopen(partitionId)) this.failed(error);
    } else {
      logger.error(
        `A replica is no longer usable: ${NEEDS_DAMAGED}`,
        { topicId: partitionId },
        error,
      );
      if (!replicas.giveUp(partitionId, NEEDS_DAMAGED, error)) this.failed(error);
    }
  }

  /** The catalogue fails only if the leader's has lost topics or servers. That one would make this node delete its topics. */
  #diverged(partitionId: number, error: LogContradictedError): void {
    const { logger, replicas } = this.work;
    logger.error(error.leader.outvoted ? OUTVOTED : CONTRADICTED, { topicId: partitionId }, error);
    if (partitionId !== CATALOGUE_PARTITION_ID) {
      if (!replicas.diverge(partitionId, error)) this.failed(error);
      return;
    }
    replicas.diverged.keepMetadata(error).then(
      () => this.#failure.report(metadataDiverged(error.message)),
      (cause) => this.#failure.report(cause),
    );
  }
}
