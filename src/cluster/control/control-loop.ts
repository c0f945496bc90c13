/*
 * How a cluster changes. Each topic is a partition with replicas on some nodes. Partition 0, named `_cluster`, is the
 * catalogue: it lists the members, the topics and the intended places of their replicas. It has a replica on every node, and
 * up to seven of those are voters. ADRs 12 and 82 give the reasons.
 *
 * | step | file | what happens |
 * | --- | --- | --- |
 * | 1 | `placer.ts` | The leader of `_cluster` plans where a partition's replicas belong, and proposes the plan. |
 * | 2 | `metadata/catalogue-state.ts` | The command changes the catalogue and nothing else. |
 * | 3 | `../replicas/reconciler.ts` | Each node creates the replicas that it should have, and deletes the others. |
 * | 4 | `membership.ts` | Each partition's leader adds learners, promotes them when they have caught up, and removes old replicas. |
 *
 * `../tasks.ts` runs these steps every half second and soon after each change, for the partitions that have changed or are
 * incomplete. A step that fails is repeated. Only a change whose voters have died is withdrawn (`stranded-changes.ts`).
 *
 * New nodes. A node with an empty directory either creates a cluster, or asks the servers in `--join` until one of them adds
 * it. Servers that start a cluster together first elect the one that creates it (`../startup/bootstrap.ts`). A new member
 * receives the catalogue as a snapshot, and its replicas of topics by the steps above.
 *
 * Snapshots. A topic's snapshot is its state (offsets, settings, producers, consumer groups) without its records. A replica
 * that is too far behind first copies the missing records from the leader's files and syncs them
 * (`../replicas/checkpointer.ts`). Only then does its Raft core see the snapshot, so a replica never acknowledges data that it
 * has not stored. An interrupted copy continues after a restart.
 *
 * Forwarding. An operation names the partition of its request, and `ClusterView.routePartition` says which server can serve
 * it. The service forwards the request unchanged, and only once: a server that receives the header `proglog-forwarded-by`
 * and does not lead responds with NOT_LEADER. `service/routing/leader-search.ts` waits for a leader, and decides which
 * attempts may be repeated. If the connection breaks during a write, the write is not repeated and its outcome is `unknown`.
 */

import { SILENT_LOGGER } from "../../base/environment.ts";
import { hasReason } from "../../base/errors.ts";
import { countTopics } from "../../base/partitions.ts";
import { CATALOGUE_PARTITION_ID, CATALOGUE_REPLICA_ID } from "../../metadata/catalogue-state.ts";
import { planTopic } from "../../metadata/placement.ts";
import { isSameRetention } from "../../metadata/retention-defaults.ts";
import { STORED_LEVELS } from "../../metadata/stored-levels.ts";
import {
  INITIAL_TOPIC_SETTINGS,
  removingTombstones,
} from "../../topics/definitions/initial-settings.ts";
import { DEFAULT_TOPIC_NAME } from "../../topics/definitions/names.ts";
import type { LocalNode } from "../local-node.ts";
import type { ReplicaHealth } from "../maintenance/replica-health.ts";
import type { NodeView } from "../node-view.ts";
import type { PartitionCheckpointer } from "../replicas/open-partition.ts";
import { inspectDirectories } from "../replicas/replica-files.ts";
import { SplitProposer } from "../splits/proposer.ts";
import { joinCluster } from "../startup/bootstrap.ts";
import { hasExpectedVoters, isEstablished } from "../startup/first-voters.ts";
import { callerOf } from "../waiting.ts";
import { LeaderMover } from "./leader-mover.ts";
import { MembershipController } from "./membership.ts";
import { Placer } from "./placer.ts";
import { StrandedChanges } from "./stranded-changes.ts";

/**
 * Time from when a server learns that it was removed until it ends: earlier responses and messages can still be sent.
 */
const REMOVED_MS = 1_000;

/** After so long without a leader of `_cluster`, a server asks whether it is still a member. */
const LEADERLESS_MS = 10_000;

/** How long another process with this server's id is tolerated: it may be about to end. */
const DUPLICATE_MS = 10_000;

/** Servers that one line names. */
const NAMED_MAX = 10;

/**
 * Changes this node to what the catalogue wants, in the background. Each step compares the two again, so it may fail
 * at any point. `../tasks.ts` schedules the steps.
 */
export class ControlLoop {
  readonly #node: LocalNode;
  readonly #view: NodeView;
  readonly #membership: MembershipController;
  readonly leaders: LeaderMover;
  readonly placer: Placer;
  readonly splits: SplitProposer;
  readonly #stopping: AbortSignal;

  /** The catalogue is known to have been up to date since the start. */
  #isCatalogueCurrent = false;
  /** Topics that have changed in the catalogue since their replicas here were compared with it. */
  readonly #unreconciled = new Set<number>();
  /** Partitions whose members may not be what the catalogue wants. */
  readonly #unsettled = new Set<number>();
  /** Counts the changes of the catalogue and of the replicas here. Steps that look at all partitions wait for one. */
  #changeCount = 0;
  /** {@link #changeCount} when all topics had a leader. */
  #ledAt = -1;
  /** {@link #changeCount}, and which members were up and fit, when no leadership had to be transferred. */
  #balancedAt = "";
  /** The partitions that had no leader at the previous check. */
  #previouslyLeaderless = new Set<string>();
  #isLeaderlessLogged = false;
  #isLeaving = false;
  #savedLevel: number = STORED_LEVELS.initial;
  /** The highest level of which the log has said that it can be enabled. */
  #loggedLevel = 0;
  /** Time at which the catalogue here last had a known leader, or at which other servers were last asked. */
  #ledMs: number;
  /** Time at which no peer reported another process with this server's id. */
  #uniqueMs: number;
  /** Cancels the end of a server that was removed. */
  #cancelEnd: (() => void) | undefined;

  constructor(node: LocalNode, view: NodeView, health: ReplicaHealth, stopping: AbortSignal) {
    this.#node = node;
    this.#view = view;
    this.splits = new SplitProposer(node);
    this.placer = new Placer(node, view);
    this.#membership = new MembershipController(
      node,
      new StrandedChanges(node, health.verdicts, stopping),
    );
    const nowMs = node.clock.monotonicMs();
    this.#ledMs = nowMs;
    this.#uniqueMs = nowMs;
    this.#stopping = stopping;
    this.leaders = new LeaderMover(node, () => this.#isLeaving || stopping.aborted);
  }

  get isCatalogueCurrent(): boolean {
    return this.#isCatalogueCurrent;
  }

  /** Runs the steps that need no other server. */
  async start(): Promise<void> {
    await this.createCluster();
    this.#addChanged(this.#allPartitions());
    const isAlone = this.#node.catalogue.replica.raft.conf.voters.length === 1;
    if (isAlone && this.#node.catalogue.isLedHere) {
      await this.#catalogueIsCurrent();
      await this.#reconcileReplicas();
      await this.#createDefaultTopic();
    }
  }

  /** See `NodeListener`. The cost does not depend on the number of topics, unless all may have changed. */
  catalogueChanged(partitionIds: readonly number[] | undefined): void {
    // The start checks everything.
    if (!this.#node.catalogue.isOpen) return;
    if (partitionIds === undefined) this.#endIfRemoved();
    this.#addChanged(partitionIds ?? this.#allPartitions());
    this.#changeCount += 1;
  }

  /** The leader or the members of a partition have changed. */
  partitionChanged(partitionId: number): void {
    this.splits.changed(partitionId);
    this.placer.changed(partitionId);
    this.#unsettled.add(partitionId);
    this.#changeCount += 1;
  }

  /** The server is about to stop: leaderships that it still gets are transferred. */
  leave(): void {
    this.#isLeaving = true;
  }

  async close(): Promise<void> {
    this.#cancelEnd?.();
  }

  #addChanged(partitionIds: Iterable<number>): void {
    for (const partitionId of partitionIds) {
      this.#unreconciled.add(partitionId);
      this.splits.changed(partitionId);
      this.placer.changed(partitionId);
      this.#unsettled.add(partitionId);
      const partition = this.#node.replicas.get(partitionId)?.checkpointer;
      if (partition !== undefined) this.#wakeLeaderless(partition);
    }
  }

  /**
   * The partitions in the catalogue, and those that still have a replica here. `_cluster` comes first, since it is placed
   * first.
   */
  #allPartitions(): ReadonlySet<number> {
    const wanted = this.#node.catalogue.state.entries().map(({ id }) => id);
    return new Set([CATALOGUE_PARTITION_ID, ...wanted, ...this.#node.replicas.partitionIds()]);
  }

  /**
   * Wakes a partition whose leader was removed from the cluster. A quiesced partition does not notice it: connections to such
   * a server are not checked.
   */
  #wakeLeaderless(partition: PartitionCheckpointer): void {
    const { leaderReplicaId } = partition.raft;
    if (leaderReplicaId === undefined) return;
    const nodeId = this.#node.directory.nodeOf(partition.partitionId, leaderReplicaId);
    const isMember =
      nodeId !== undefined && this.#node.catalogue.state.member(nodeId) !== undefined;
    if (!isMember) partition.raft.wake();
  }

  /** Keeps a connection to every member, and ends this server if the others report another process with its id. */
  async checkConnections(): Promise<void> {
    const { clock, network, server, listener } = this.#node;
    for (const { nodeId } of this.#node.catalogue.state.members()) network.isUp(nodeId);
    const nowMs = clock.monotonicMs();
    if (!network.hasDuplicateId()) this.#uniqueMs = nowMs;
    if (nowMs - this.#uniqueMs >= DUPLICATE_MS) listener.failed(server.duplicateError());
  }

  /** Logs when topics have lost their majority, once for all of them, and when all have a leader again. */
  async checkLeaders(): Promise<void> {
    const { logger } = this.#node;
    const isDamaged = this.#node.replicas.damagedReplicas().length > 0;
    if (this.#ledAt === this.#changeCount && !isDamaged) return;
    const leaderless = this.#view.leaderless();
    const topics = countTopics(leaderless);
    this.#ledAt = topics === 0 ? this.#changeCount : -1;
    if (topics === 0 && this.#isLeaderlessLogged) {
      logger.info("All topics with a replica on this server have a leader again");
      this.#isLeaderlessLogged = false;
    }
    // A partition that has no leader at only one check is probably electing one.
    const isLasting = leaderless.some(({ name }) => this.#previouslyLeaderless.has(name));
    if (isLasting && !this.#isLeaderlessLogged) {
      this.#isLeaderlessLogged = true;
      const down = this.#view.members().filter(({ isUp }) => isUp === false);
      const names = down.map(({ nodeId, address }) => `${nodeId} at ${address}`);
      const rest = names.splice(NAMED_MAX).length;
      if (rest > 0) names.push(`${rest} more`);
      logger.warn(
        "Some topics have no leader and reject writes until a majority of their servers is up",
        { topics, serversDown: names.join(", ") || "none" },
      );
    }
    this.#previouslyLeaderless = new Set(leaderless.map(({ name }) => name));
  }

  /** Proposes the first command of a new cluster. Repeated if a crash came before it. */
  async createCluster(): Promise<void> {
    const { server } = this.#node;
    const { state, replica, isLedHere } = this.#node.catalogue;
    if (state.clusterId === "") {
      if (replica.replicaId !== CATALOGUE_REPLICA_ID || !isLedHere) return;
      const found = { clusterId: server.newClusterId, server: server.info() };
      await this.#node.catalogue.propose({ kind: "found", ...found });
    }
    await server.noteCluster(state.clusterId);
  }

  async reconcile(): Promise<void> {
    if (!this.#isCatalogueCurrent) {
      if (this.#node.catalogue.state.clusterId === "") return;
      await this.#node.catalogue.replica.raft.readIndex(callerOf(this.#stopping));
      await this.#catalogueIsCurrent();
    }
    // Not awaited: a slow topic does not delay the others.
    void this.#reconcileReplicas();
  }

  /** Called when the catalogue is known to be up to date. An older one must not cause deletions. */
  async #catalogueIsCurrent(): Promise<void> {
    const { catalogue, replicas } = this.#node;
    await inspectDirectories(this.#node, catalogue.state, (partitionId) =>
      replicas.isHere(partitionId),
    );
    this.#isCatalogueCurrent = true;
  }

  /** Creates and deletes replicas here. Resolves when that is done, or is not possible now. */
  async #reconcileReplicas(): Promise<void> {
    const partitionIds = [...this.#unreconciled];
    this.#unreconciled.clear();
    await this.#node.replicas.reconcile(partitionIds);
  }

  async settleMembers(): Promise<void> {
    const due = [...this.#unsettled];
    // Later changes are added again.
    this.#unsettled.clear();
    for (const partitionId of due) {
      const partition = this.#node.replicas.checkpointer(partitionId);
      // When this server becomes its leader, {@link partitionChanged} is called.
      if (partition === undefined || !partition.raft.isLeaderReady) continue;
      if (this.#isLeaving && partition.raft.conf.voters.length > 1) {
        this.#unsettled.add(partitionId);
        // Other servers may not know yet that this one must not lead.
        void this.leaders.transfer(partition);
        continue;
      }
      void this.#membership.reconcile(partition).then((isSettled) => {
        if (!isSettled) this.#unsettled.add(partitionId);
      });
    }
  }

  /** The leader of `_cluster` plans the placement of replicas, a few changes in each round. */
  async place(): Promise<void> {
    if (!this.#node.catalogue.isLedHere || this.#node.catalogue.state.clusterId === "") return;
    await this.#createDefaultTopic();
    await this.placer.place();
  }

  /** A text that changes when a member goes down or comes up. */
  #membersUp(): string {
    const { directory, catalogue } = this.#node;
    return `${catalogue.state.members().map(({ nodeId }) => directory.isUp(nodeId) !== false)}`;
  }

  /** The first topic, for which servers wait at their start: see `../startup/first-voters.ts`. */
  async #createDefaultTopic(): Promise<void> {
    const { state } = this.#node.catalogue;
    if (state.clusterId === "" || isEstablished(this.#node)) return;
    const layout = this.#view.layout();
    if (!hasExpectedVoters(this.#node, layout)) return;
    const { replicationFactor } = this.#node.settings.topicDefaults;
    const places = planTopic(layout, replicationFactor);
    const topicCountMax = Number.MAX_SAFE_INTEGER;
    const settings = removingTombstones(INITIAL_TOPIC_SETTINGS, this.#node.hasLevel);
    const topic = { name: DEFAULT_TOPIC_NAME, topicCountMax, settings, places };
    try {
      const outcome = await this.#node.catalogue.propose({ kind: "create", ...topic });
      if (outcome.kind === "created") await this.#node.replicas.settle(outcome.entry.id);
    } catch (error) {
      if (!hasReason(error, "TOPIC_EXISTS")) throw error;
    }
  }

  async balanceLeaders(): Promise<void> {
    const { catalogue, fitness } = this.#node;
    const members = catalogue.state.members();
    if (!this.#isCatalogueCurrent || this.#isLeaving || members.length < 2) return;
    const fitnesses = members.map(({ nodeId }) => fitness.isEligible(nodeId));
    const now = `${this.#changeCount} ${this.#membersUp()} ${fitnesses}`;
    if (now === this.#balancedAt) return;
    if (await this.leaders.balance(this.#view.layout())) this.#balancedAt = now;
  }

  /**
   * Logs once that the feature level can be raised. Saves a raised one in a checkpoint, so that older programs refuse
   * the directory with a clear error.
   */
  async checkLevel(): Promise<void> {
    const { featureLevel, featureLevelKnown } = this.#node.catalogue.state;
    if (featureLevelKnown > Math.max(featureLevel, this.#loggedLevel)) {
      this.#loggedLevel = featureLevelKnown;
      this.#node.logger.info(
        "All servers support a higher feature level; to enable it, run: proglog cluster upgrade",
        {
          featureLevel,
          featureLevelKnown,
        },
      );
    }
    if (featureLevel === this.#savedLevel) return;
    if (await this.#node.catalogue.replica.checkpoint()) this.#savedLevel = featureLevel;
  }

  /** Tells the members this server's address and version if these have changed. */
  async announce(signal: AbortSignal): Promise<void> {
    const { server, directory, listener } = this.#node;
    const known = this.#node.catalogue.state.member(server.nodeId);
    if (server.clusterId === "" || known === undefined) return;
    const isLost = this.#isLost();
    const info = server.info();
    // A zone that an operator has set stays, unless this server is configured with another one.
    const zone = info.zone === "" ? known.zone : info.zone;
    const isKnown =
      known.address === info.address &&
      known.version === info.version &&
      known.zone === zone &&
      known.featureLevel === info.featureLevel;
    if (isKnown && !isLost) return;
    if (this.#node.catalogue.isLedHere) {
      await this.#node.catalogue.propose({ kind: "addServer", server: info });
      return;
    }
    const addresses = () =>
      [...directory.otherAddresses(), ...server.seeds].filter(
        (address) => address !== server.address,
      );
    const { clock, peers } = this.#node;
    // {@link checkLeaders} logs that it is alone.
    const context = { clock, peers, logger: SILENT_LOGGER };
    try {
      const { members } = await joinCluster(context, server.joinRequest(), addresses, signal);
      // If the leader has moved while this server was down, its entries could not be acknowledged.
      for (const { nodeId, address } of members)
        if (address !== this.#node.catalogue.state.member(nodeId)?.address)
          directory.moved(nodeId, address);
    } catch (error) {
      if (!hasReason(error, "SERVER_REMOVED")) throw error;
      listener.failed(server.removedError(error));
    }
  }

  async announceKafkaAddress(): Promise<void> {
    const { catalogue, server } = this.#node;
    const { nodeId, kafkaAddress: address } = server;
    if (catalogue.state.kafka.addresses.of(nodeId) === address) return;
    if (catalogue.replica.raft.leaderReplicaId === undefined) return;
    await catalogue.submit({ kind: "kafkaAddress", nodeId, address });
  }

  async announceExternalAddress(): Promise<void> {
    const { catalogue, server } = this.#node;
    const { nodeId, externalAddress: address } = server;
    const isKnown = catalogue.state.externalAddressOf(nodeId) === address;
    if (isKnown) return;
    if (catalogue.replica.raft.leaderReplicaId === undefined) return;
    await catalogue.submit({ kind: "externalAddress", nodeId, address });
  }

  async announceRetention(): Promise<void> {
    const { catalogue, server, settings } = this.#node;
    const { retentionAgeMs, retentionBytes } = settings.topicDefaults;
    const own = { nodeId: server.nodeId, retentionAgeMs, retentionBytes };
    if (isSameRetention(catalogue.state.retentionOf(own.nodeId), own)) return;
    if (catalogue.replica.raft.leaderReplicaId === undefined) return;
    await catalogue.submit({ kind: "retention", ...own });
  }

  /** True when the leader of the catalogue has been silent for long: this server may have been removed. */
  #isLost(): boolean {
    const { clock, directory } = this.#node;
    const { raft, replicaId } = this.#node.catalogue.replica;
    const nowMs = clock.monotonicMs();
    const { leaderReplicaId: leader } = raft;
    // A learner keeps the last leader that it knew.
    const nodeId =
      leader === undefined ? undefined : directory.nodeOf(CATALOGUE_PARTITION_ID, leader);
    const isHeard = nodeId !== undefined && directory.isUp(nodeId) !== false;
    if (leader === replicaId || isHeard) this.#ledMs = nowMs;
    if (nowMs - this.#ledMs < LEADERLESS_MS) return false;
    this.#ledMs = nowMs;
    return true;
  }

  #endIfRemoved(): void {
    const { clock, server, listener, catalogue } = this.#node;
    if (this.#cancelEnd !== undefined || !catalogue.state.isRemoved(server.nodeId)) return;
    const end = () => listener.failed(server.removedError());
    this.#cancelEnd = clock.schedule(REMOVED_MS, () => {
      // The next start reads it from the checkpoint.
      void catalogue.replica.checkpoint().then(end, end);
    });
  }
}
