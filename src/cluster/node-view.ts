import type { AccessCommand, AccessOutcome } from "../access/access-state.ts";
import { bytesEqual } from "../base/bytes.ts";
import { elementAt, isContainable, ProglogError } from "../base/errors.ts";
import { forEachOf } from "../base/for-each.ts";
import { countTopics } from "../base/partitions.ts";
import { Serial } from "../base/serial.ts";
import { withDeadline } from "../base/wait.ts";
import { CATALOGUE_PARTITION_ID, type CatalogueState } from "../metadata/catalogue-state.ts";
import type { CatalogueEntry } from "../metadata/catalogue-topics.ts";
import { ClusterLayout, type KnownServers } from "../metadata/layout.ts";
import type { Member, MemberState, PartitionPlacement, ReplicaPlace } from "../metadata/members.ts";
import { misplacementTest } from "../metadata/misplacement.ts";
import { replicaCountOf, voterCountOf } from "../metadata/placement.ts";
import {
  checkRemoval,
  planLeaders,
  planMove,
  planRebalance,
  serverNotFound,
} from "../metadata/rebalance.ts";
import { refusalError, topicNotFound } from "../topics/definitions/errors.ts";
import { CLUSTER_TOPIC_NAME } from "../topics/definitions/names.ts";
import {
  ancestorsOf,
  type PartitionedTopic,
  partitionRequired,
} from "../topics/records/partitioning.ts";
import type { Waiting } from "../topics/records/reads.ts";
import type { SplitGate } from "../topics/replica/split-gate.ts";
import type {
  Ancestry,
  ClusterStatus,
  ClusterSurvey,
  ClusterView,
  Histories,
  LeaderPlace,
  MemberInfo,
  PartitionAddress,
  PartitionRoute,
  RebalancePlan,
  ReplicaFilter,
  ReplicaInfo,
  ReplicaMove,
  ReplicaRoleInfo,
  SplitStatus,
  TopicNeed,
} from "./cluster-view.ts";
import { hasLimitedGroup } from "./group-limits.ts";
import { KafkaView } from "./kafka/kafka-view.ts";
import { KnownAccess } from "./known-access.ts";
import type { LocalNode } from "./local-node.ts";
import type { ReplicaHealth } from "./maintenance/replica-health.ts";
import { holdersOf } from "./partition-leaders.ts";
import { type CatalogueCheckpointer, foreignOutcome } from "./replicas/catalogue-replica.ts";
import type { PartitionCheckpointer } from "./replicas/open-partition.ts";
import { ServerFreshness } from "./server-freshness.ts";
import { splitStatusOf } from "./splits/progress.ts";
import { isRefusedInvitation } from "./startup/bootstrap.ts";
import { summarize } from "./transactions/descriptions.ts";
import type { TransactionSummary } from "./transactions/messages.ts";
import { Transactions } from "./transactions/transactions.ts";

const INVITE_TIMEOUT_MS = 5_000;
/** Until a server that was asked to join is a member: it may wait for a seed that does not answer. */
const JOIN_MS_MAX = 30_000;

const NAMES_AT_ONCE = 100;
/** The changes of a rebalance that share a sync. */
const PROPOSALS_AT_ONCE = 64;

const HERE: PartitionRoute = { kind: "here" };
const UNKNOWN: PartitionRoute = { kind: "unknown" };
const MISSING: PartitionRoute = { kind: "missing" };

/** The cluster as this node sees it. */
export class NodeView implements ClusterView {
  readonly #node: LocalNode;
  readonly #health: ReplicaHealth;
  readonly #removals = new Serial();
  readonly access: KnownAccess;
  readonly freshness: ServerFreshness;
  readonly kafka: KafkaView;
  readonly transactions: Transactions;
  /** Concurrent calls share one proposal. */
  #announcing: Promise<void> | undefined;
  /** The node replaces it by one that asks all members. */
  survey = async (): Promise<ClusterSurvey> => {
    return { status: this.status(), problems: [], reports: new Map() };
  };
  /** The node replaces it by that of its retention. */
  keyErasureOf: ClusterView["keyErasureOf"] = async () => undefined;
  /** The node replaces it when its retention exists. */
  eraseDeletedKeys: ClusterView["eraseDeletedKeys"] = async () => {
    throw new ProglogError("STARTING", "The server is starting");
  };
  /** The node replaces them by those of its survey. */
  histories: Histories = { load: async () => [], lag: () => [] };
  /** The node replaces it by that of its survey. */
  largestHold: ClusterView["largestHold"] = () => undefined;
  /** The node replaces it by that of its archiver. */
  archiveStatusOf: ClusterView["archiveStatusOf"] = () => undefined;

  constructor(node: LocalNode, health: ReplicaHealth) {
    this.#node = node;
    this.#health = health;
    this.kafka = new KafkaView(node);
    this.transactions = new Transactions(node, () => this.layout());
    this.access = new KnownAccess(node.catalogue, node.clock);
    this.freshness = new ServerFreshness(node, this.access);
  }

  get nodeId(): string {
    return this.#node.server.nodeId;
  }

  get clusterId(): string {
    return this.#node.server.clusterId;
  }

  /** The cluster as plans see it: who leads what, and which servers are up, as far as it is known here. */
  layout(overrides?: Partial<KnownServers>): ClusterLayout {
    const { directory, replicas, settings, catalogue } = this.#node;
    const known: KnownServers = {
      isUp: (nodeId) => directory.isUp(nodeId) !== false,
      leaderOf: (partitionId) => {
        const leader = replicas.checkpointer(partitionId)?.raft.leaderReplicaId;
        return leader === undefined ? undefined : directory.nodeOf(partitionId, leader);
      },
      ...overrides,
    };
    const { replicationFactor } = settings.topicDefaults;
    return new ClusterLayout(catalogue.state, replicationFactor, known, directory.preferredLeaders);
  }

  partitioned(name: string): PartitionedTopic | undefined {
    return this.#node.catalogue.state.partitioned(name);
  }

  hasLimitedGroup(topic: PartitionedTopic): Promise<boolean> {
    return hasLimitedGroup(this.#node, topic);
  }

  ancestryOf(partitionId: number): Ancestry | undefined {
    const { state } = this.#node.catalogue;
    const entry = state.byId(partitionId);
    if (entry === undefined) return undefined;
    const ids = ancestorsOf(entry);
    return { ids, createTimeUs: (state.byId(elementAt(ids, 0)) ?? entry).createTimeUs };
  }

  openTransactionsOf(partitionId: number): TransactionSummary | undefined {
    const topic = this.#node.replicas.get(partitionId);
    const summary = topic && summarize(topic, this.#node.clock.wallUs());
    return summary?.count === 0 ? undefined : summary;
  }

  routePartition({ topic: name, isByKey }: PartitionAddress, need: TopicNeed): PartitionRoute {
    const { catalogue, replicas } = this.#node;
    const { state, replica } = catalogue;
    if (name === CLUSTER_TOPIC_NAME) return this.#routeReplica(replica, "leader");
    const entry = state.get(name);
    // Every server can refuse the name of a partitioned topic.
    if (entry === undefined)
      return state.members().length > 1 && !state.partitioned(name) ? MISSING : HERE;
    const local = replicas.get(entry.id);
    if (local !== undefined) {
      const partition = local.checkpointer;
      if (local.handle.splitGate.isClosed) return this.#routeSplitting(partition);
      const { erased, keys } = partition.machine;
      return this.#routeReplica(partition, need, (isByKey || erased.isActive) && keys.isBehind);
    }
    // What is wrong with it is told here, unless others have it too.
    if (replicas.damage(entry.id) !== undefined && entry.replicas.length < 2) return HERE;
    return this.#routeAway(entry);
  }

  splitGateOf({ topic }: PartitionAddress): SplitGate | undefined {
    const { catalogue, replicas } = this.#node;
    const entry = catalogue.state.get(topic);
    return entry && replicas.get(entry.id)?.handle.splitGate;
  }

  async splitStatusOf(partitionId: number): Promise<SplitStatus | undefined> {
    const replica = this.#node.replicas.get(partitionId);
    return replica && (await splitStatusOf(this.#node, replica));
  }

  contain(error: unknown, { topic }: PartitionAddress): boolean {
    if (topic === CLUSTER_TOPIC_NAME) return false;
    const entry = this.#node.catalogue.state.get(topic);
    // A topic that was deleted meanwhile has nothing left to protect.
    if (entry === undefined) return isContainable(error);
    return this.#node.listener.contain(error, entry.id);
  }

  changed({ caller }: Waiting): Promise<void> {
    return this.#node.changes.changed(caller);
  }

  confirmCatalogue({ caller }: Waiting): Promise<void> {
    return this.#node.catalogue.confirm(caller);
  }

  status(): ClusterStatus {
    const { state } = this.#node.catalogue;
    const members = this.members();
    const [leaderless, underReplicated] = [this.leaderless(), this.underReplicated()];
    return {
      clusterId: this.clusterId,
      nodeId: this.nodeId,
      leader: this.#node.directory.leaderOf(this.#node.catalogue.replica),
      featureLevel: state.featureLevel,
      members: members.length,
      membersDown: members.filter(({ isUp }) => isUp === false).length,
      topics: state.topicCount,
      topicsLeaderless: countTopics(leaderless),
      topicsUnderReplicated: countTopics(underReplicated),
      partitions: state.partitionCount,
      partitionsLeaderless: leaderless.length,
      partitionsUnderReplicated: underReplicated.length,
      topicsWantingServers: this.#countWantingServers(),
    };
  }

  /** Topics that take no writes, as far as is known here. */
  leaderless(): readonly CatalogueEntry[] {
    return this.#node.catalogue.state.entries().filter((entry) => this.#isLeaderless(entry));
  }

  leaderlessCount(): number {
    return countTopics(this.leaderless());
  }

  /** Topics that have fewer replicas than the servers could hold, as far as is known here. */
  underReplicated(): readonly CatalogueEntry[] {
    const { state } = this.#node.catalogue;
    const serverCount = this.#activeCount;
    const layout = this.layout();
    return state
      .entries()
      .filter((entry) => this.#isUnderReplicated(entry, layout.factorOf(entry), serverCount));
  }

  externalAddressOf(nodeId: string): string {
    const { catalogue, server } = this.#node;
    return nodeId === server.nodeId
      ? server.externalAddress
      : catalogue.state.externalAddressOf(nodeId);
  }

  isDown(nodeId: string): boolean {
    return this.#node.directory.isUp(nodeId) === false;
  }

  members(): readonly MemberInfo[] {
    return this.#node.catalogue.state.members().map((member) => this.#memberInfo(member));
  }

  replicas(filter: ReplicaFilter): readonly ReplicaInfo[] {
    const { topic, nodeId, after, limit = Number.POSITIVE_INFINITY } = filter;
    const { state } = this.#node.catalogue;
    const infos: ReplicaInfo[] = [];
    const names =
      topic === undefined
        ? partitionNames(state, after?.topic)
        : namesIn(state, topic, after?.topic);
    for (const name of names) {
      const partitionId =
        name === CLUSTER_TOPIC_NAME ? CATALOGUE_PARTITION_ID : state.get(name)?.id;
      const placement = partitionId === undefined ? undefined : state.partition(partitionId);
      if (partitionId === undefined || placement === undefined) continue;
      const replica = this.#node.replicas.checkpointer(partitionId);
      for (const info of replicasOf({ topic: name, topicId: partitionId }, placement, replica)) {
        const isBehind = name !== after?.topic || info.nodeId > after.nodeId;
        if (isBehind && (nodeId === undefined || info.nodeId === nodeId)) infos.push(info);
      }
      if (infos.length >= limit) return infos.slice(0, limit);
    }
    return infos;
  }

  async addServer(address: string, { caller }: Waiting): Promise<MemberInfo> {
    const { clock, server, directory, peers, changes } = this.#node;
    const others = directory.otherAddresses();
    const addresses = server.address === "" ? others : [server.address, ...others];
    const { nodeId } = await peers
      .invite(address, { clusterId: this.clusterId, addresses }, { timeoutMs: INVITE_TIMEOUT_MS })
      .catch((error) => {
        throw isRefusedInvitation(error) ? error : unreachable(address, "does not respond", error);
      });
    const late = () => unreachable(address, "was asked to join but has not joined yet");
    const find = () => this.#node.catalogue.state.member(nodeId);
    const member = await withDeadline(clock, { timeoutMs: JOIN_MS_MAX, late, caller }, (waiting) =>
      changes.until(find, waiting),
    );
    return this.#memberInfo(member);
  }

  async updateServer(
    nodeId: string,
    { state, zone }: { readonly state?: MemberState; readonly zone?: string },
    { caller }: Waiting,
  ): Promise<MemberInfo> {
    const command = { kind: "updateServer", nodeId, state, zone } as const;
    const outcome = await this.#node.catalogue.propose(command, { caller });
    if (outcome.kind !== "serverUpdated") throw foreignOutcome(outcome);
    return this.#memberInfo(outcome.member);
  }

  async removeServer(nodeId: string, force: boolean, { caller }: Waiting): Promise<void> {
    const votersNow = (partitionId: number) => this.#votersNow(partitionId);
    // One at a time: each is judged by what those before it have left.
    await this.#removals.run(async () => {
      if (caller?.reason !== undefined) throw caller.reason;
      checkRemoval(this.layout(), nodeId, force, votersNow);
      await this.#node.catalogue.propose({ kind: "removeServer", nodeId, force }, { caller });
    });
  }

  async changeAccess(change: AccessCommand, { caller }: Waiting): Promise<AccessOutcome> {
    const outcome = await this.#node.catalogue.propose({ kind: "access", change }, { caller });
    if (outcome.kind === "token" || outcome.kind === "named" || outcome.kind === "accessChanged") {
      return outcome;
    }
    throw foreignOutcome(outcome);
  }

  async announceTicketKey(key: Uint8Array): Promise<void> {
    const { nodeId } = this;
    const known = this.access.state.ticketKeys().get(nodeId);
    if (known !== undefined && bytesEqual(known, key)) return;
    this.#announcing ??= this.#node.catalogue
      .submit({ kind: "access", change: { kind: "ticketKey", nodeId, key } })
      .finally(() => {
        this.#announcing = undefined;
      });
    await this.#announcing;
  }

  async moveReplica(move: ReplicaMove, { caller }: Waiting): Promise<void> {
    const { topic, sourceNodeId, targetNodeId } = move;
    const partitioned = this.partitioned(topic);
    if (partitioned !== undefined)
      throw partitionRequired(partitioned, "each has its own replicas");
    const entry = this.#node.catalogue.state.get(topic);
    if (entry === undefined) throw topicNotFound(topic);
    const request = { partitionId: entry.id, sourceNodeId, targetNodeId };
    const layout = this.layout();
    const change = planMove(layout, request);
    const isPinned = misplacementTest(layout)(change.places);
    await this.#node.catalogue.propose({ kind: isPinned ? "pin" : "place", ...change }, { caller });
  }

  async rebalance(validateOnly: boolean, { caller }: Waiting): Promise<RebalancePlan> {
    const layout = this.layout();
    const { proposals, moves } = planRebalance(layout);
    const { fitness, pins } = this.#node;
    const transfers = planLeaders(layout, (nodeId) => fitness.isEligible(nodeId));
    if (!validateOnly) {
      await forEachOf(proposals, PROPOSALS_AT_ONCE, (change) =>
        this.#node.catalogue.propose({ kind: "place", ...change }, { caller }),
      );
      const up = layout.members.filter(({ nodeId }) => !this.isDown(nodeId));
      await Promise.all(up.map(({ nodeId }) => pins.setOn(nodeId, undefined)));
    }
    return { moves, transfers };
  }

  async raiseFeatureLevel(featureLevel: number, { caller }: Waiting): Promise<number> {
    const { catalogue, server } = this.#node;
    const { state } = catalogue;
    const info = server.info();
    const announced = state.member(info.nodeId);
    if (announced !== undefined && announced.featureLevel !== info.featureLevel) {
      await catalogue.propose({ kind: "addServer", server: info }, { caller });
    }
    const wanted = featureLevel === 0 ? state.featureLevelKnown : featureLevel;
    if (wanted <= state.featureLevel) return state.featureLevel;
    const refusal = state.refusalOfLevel(wanted);
    if (refusal !== undefined) throw refusalError(refusal, CLUSTER_TOPIC_NAME);
    const command = { kind: "raise", featureLevel: wanted } as const;
    const outcome = await catalogue.propose(command, { caller });
    if (outcome.kind !== "raised") throw foreignOutcome(outcome);
    return outcome.featureLevel;
  }

  async transferLeadership(topic: string, targetNodeId: string): Promise<LeaderPlace> {
    const { state } = this.#node.catalogue;
    const partitionId =
      topic === CLUSTER_TOPIC_NAME ? CATALOGUE_PARTITION_ID : state.get(topic)?.id;
    const partition =
      partitionId === undefined ? undefined : this.#node.replicas.checkpointer(partitionId);
    if (partition === undefined) throw topicNotFound(topic);
    const placement = state.partition(partition.partitionId);
    if (targetNodeId !== "" && state.member(targetNodeId) === undefined) {
      throw serverNotFound(targetNodeId);
    }
    const target =
      targetNodeId === ""
        ? partition.raft.successor
        : placement?.replicas.find(({ nodeId }) => nodeId === targetNodeId)?.replicaId;
    const { voters } = partition.raft.conf;
    const refusal = () => notAVoter(topic, targetNodeId, voters.length);
    if (target === undefined || !voters.includes(target)) throw refusal();
    const { directory, pins, shareDeliveries } = this.#node;
    const chosen = directory.nodeOf(partition.partitionId, target) ?? targetNodeId;
    const pin = (term: number) => pins.setOn(chosen, { partitionId: partition.partitionId, term });
    // The pin is sent ahead, so that the new leader's balancer cannot act before it arrives.
    const term = partition.raft.term + (target === partition.replicaId ? 0 : 1);
    const transfer = () => partition.raft.transferLeadership(target);
    await Promise.all([pin(term), shareDeliveries.pauseFor(partition.partitionId, transfer)]);
    if (partition.raft.term !== term) await pin(partition.raft.term);
    const leader = this.#node.directory.leaderOf(partition);
    if (leader === undefined) throw refusal();
    return leader;
  }

  #routeReplica(
    partition: CatalogueCheckpointer | PartitionCheckpointer,
    need: TopicNeed,
    lacksKeys = false,
  ): PartitionRoute {
    const { raft, replicaId } = partition;
    const { voters } = raft.conf;
    // One that is alone answers for itself, also when it cannot lead.
    if (voters.length === 1 && voters[0] === replicaId) return HERE;
    // A cut-off leader is about to step down. A write that it accepted would wait, and end with an unknown outcome.
    const isCutOff = raft.freshness.isStale && raft.isIsolated;
    if (raft.isLeaderReady && !isCutOff) return { kind: "here", term: raft.term };
    // After a start with many partitions, its election may not have begun yet.
    if (raft.leaderReplicaId === undefined) raft.wake();
    const isReadable = need === "replica" && raft.appliedIndex > 0;
    if (isReadable && !raft.freshness.isStale && !lacksKeys) return HERE;
    const leader = this.#node.directory.leaderOf(partition);
    // Without a leader, a stale replica still returns the records that it has.
    if (leader === undefined || leader.nodeId === this.nodeId) return isReadable ? HERE : UNKNOWN;
    return isReadable && this.isDown(leader.nodeId) ? HERE : { kind: "there", leader };
  }

  /** The replica here is between two layouts. If it leads, the request waits. */
  #routeSplitting(partition: PartitionCheckpointer): PartitionRoute {
    const leader = this.#node.directory.leaderOf(partition);
    if (leader === undefined) partition.raft.wake();
    const isOther = leader !== undefined && leader.nodeId !== this.nodeId;
    return isOther ? { kind: "there", leader } : UNKNOWN;
  }

  /** No replica is here: a voter that is up serves the call, or names the leader. The preferred leader is tried first. */
  #routeAway(entry: CatalogueEntry): PartitionRoute {
    const { directory } = this.#node;
    const preferred = directory.preferredLeaders.guess(entry);
    const voters = entry.replicas
      .filter(({ role }) => role === "voter")
      .sort(
        (left, right) => Number(right.nodeId === preferred) - Number(left.nodeId === preferred),
      );
    const isUp = ({ nodeId }: ReplicaPlace) => directory.isUp(nodeId) !== false;
    const candidates = voters.filter(isUp);
    // Those that are leaving serve the partition until the others have taken over.
    if (candidates.length === 0) candidates.push(...entry.leaving.filter(isUp));
    for (const { nodeId } of candidates.length > 0 ? candidates : voters) {
      const address = directory.addressOf(nodeId);
      if (address !== undefined && nodeId !== this.nodeId) {
        return { kind: "there", leader: { nodeId, address, term: 0 } };
      }
    }
    return UNKNOWN;
  }

  #memberInfo(member: Member): MemberInfo {
    const { nodeId, address, zone, state } = member;
    const { catalogue, server } = this.#node;
    // An upgraded server is ready before it has announced its version. A leader announces it when it raises the level.
    const isThisLeader = nodeId === server.nodeId && catalogue.isLedHere;
    const { version, featureLevel } = isThisLeader ? server.info() : member;
    const isUp = this.#node.directory.isUp(nodeId);
    return { nodeId, address, zone, state, isUp, version, featureLevel };
  }

  /** Servers whose replicas vote in a partition that is held here; undefined of others. */
  #votersNow(partitionId: number): string[] | undefined {
    const { directory } = this.#node;
    const partition = this.#node.replicas.checkpointer(partitionId);
    if (partition === undefined || partition.raft.appliedIndex === 0) return undefined;
    const { voters, votersOutgoing } = partition.raft.conf;
    const ids = [...new Set([...voters, ...votersOutgoing])];
    return ids.map((replicaId) => directory.nodeOf(partitionId, replicaId) ?? "");
  }

  /** As far as this node can know: of topics that it has no replica of others know. */
  #isLeaderless(entry: CatalogueEntry): boolean {
    const { catalogue, directory } = this.#node;
    const { id, replicas, leaving } = entry;
    const partition = this.#node.replicas.get(id)?.checkpointer;
    if (partition !== undefined) {
      const { leaderReplicaId } = partition.raft;
      if (leaderReplicaId === undefined) return true;
      // A replica that has been removed holds no election, and so keeps the last leader that it knew.
      const isLeaving = leaving.some(({ replicaId }) => replicaId === partition.replicaId);
      const leader = isLeaving ? directory.nodeOf(id, leaderReplicaId) : undefined;
      return leader !== undefined && this.isDown(leader);
    }
    if (this.#node.replicas.damage(id) === undefined) {
      // If all replicas are down, no other server can report the partition.
      const isGone = (nodeId: string) => catalogue.state.isRemoved(nodeId) || this.isDown(nodeId);
      return holdersOf(entry).every(isGone);
    }
    const isOther = ({ nodeId, role }: ReplicaPlace) => role === "voter" && nodeId !== this.nodeId;
    return !replicas.some(isOther) || this.#health.unserved.has(id);
  }

  get #activeCount(): number {
    return this.#node.catalogue.state.members().filter(({ state }) => state === "active").length;
  }

  #countWantingServers(): number {
    const serverCount = this.#activeCount;
    // A single server is enough, unless a topic has a replication factor of its own.
    const isAlone = this.#node.catalogue.state.members().length < 2;
    const fallback = isAlone ? 1 : this.#node.settings.topicDefaults.replicationFactor;
    const entries = this.#node.catalogue.state.clientEntries();
    return countTopics(entries.filter((one) => (one.replicationFactor || fallback) > serverCount));
  }

  /** @param serverCount those that hold replicas: that there are too few of them is no reason to wait */
  #isUnderReplicated(entry: CatalogueEntry, factor: number, serverCount: number): boolean {
    const { directory } = this.#node;
    const { id, replicas, leaving } = entry;
    if (this.#health.stuck.has(id) || this.#node.replicas.damage(id) !== undefined) return true;
    const isDown = ({ nodeId }: ReplicaPlace) => directory.isUp(nodeId) === false;
    if (leaving.length > 0 || replicas.some(isDown)) return true;
    if (replicas.length < replicaCountOf(factor, serverCount)) return true;
    // Those that shall vote may be copying still. Of a topic that has no replica here others know.
    const voters =
      this.#node.replicas.get(id)?.raft.conf.voters ??
      replicas.filter(({ role }) => role === "voter");
    return voters.length < voterCountOf(factor, serverCount);
  }
}

/** The names of one topic's partitions by their numbers, from `first` on. */
function namesIn(state: CatalogueState, topic: string, first = ""): readonly string[] {
  if (state.partitioned(topic) === undefined) return [topic];
  const names = state.partitionsOf(topic).map(({ name }) => name);
  return names.slice(Math.max(0, names.indexOf(first)));
}

/** Names of all partitions in order, from `first` on; only as many are looked at as are asked for. */
function* partitionNames(state: CatalogueState, first = ""): Generator<string> {
  if (first !== "") yield first;
  let isClusterNext = first < CLUSTER_TOPIC_NAME;
  for (let after = first; ;) {
    const topics = state.list({ after, limit: NAMES_AT_ONCE });
    for (const { name } of topics) {
      if (isClusterNext && name > CLUSTER_TOPIC_NAME) {
        yield CLUSTER_TOPIC_NAME;
        isClusterNext = false;
      }
      yield name;
      after = name;
    }
    if (topics.length < NAMES_AT_ONCE) break;
  }
  if (isClusterNext) yield CLUSTER_TOPIC_NAME;
}

function unreachable(address: string, state: string, cause?: unknown): ProglogError {
  return new ProglogError(
    "SERVER_UNREACHABLE",
    `Cannot add the server at ${address}: it ${state}. Check that it is running and was started with --join`,
    { metadata: { address }, cause },
  );
}

function notAVoter(topic: string, serverId: string, voterCount: number): ProglogError {
  const noSuccessor = voterCount > 1 ? "no other voter is up" : "it has no other voter";
  return new ProglogError(
    "NOT_A_VOTER",
    `Cannot transfer the leadership of topic "${topic}": ${serverId === "" ? noSuccessor : `server ${serverId} is not one of its voters`}`,
    { metadata: { topic, serverId } },
  );
}

/**
 * What is known here of a partition's replicas, in node id order: where they shall be from the catalogue, what
 * they are from Raft, if there is a replica here.
 */
function replicasOf(
  named: { readonly topic: string; readonly topicId: number },
  { replicas, leaving }: PartitionPlacement,
  partition: CatalogueCheckpointer | PartitionCheckpointer | undefined,
): ReplicaInfo[] {
  const status = partition?.raft.isLeaderReady === true ? partition.raft.status() : undefined;
  const leader = partition?.raft.leaderReplicaId;
  const roleOf = (replicaId: number, wanted: ReplicaRoleInfo): ReplicaRoleInfo => {
    if (replicaId === leader) return "leader";
    if (partition === undefined || partition.raft.appliedIndex === 0) return wanted;
    return partition.raft.conf.voters.includes(replicaId) ? "voter" : "learner";
  };
  const infos = [...replicas, ...leaving].map(({ replicaId, nodeId, role }) => {
    const match = status?.progress.find((progress) => progress.replicaId === replicaId)?.match;
    const lagEntries =
      status === undefined || match === undefined
        ? undefined
        : Math.max(0, status.hardState.commit - match);
    return { ...named, nodeId, role: roleOf(replicaId, role), lagEntries };
  });
  return infos.sort((left, right) => (left.nodeId < right.nodeId ? -1 : 1));
}
