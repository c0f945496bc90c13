import { ProglogError } from "../../base/errors.ts";
import { pause } from "../../base/pause.ts";
import { isServerTopic } from "../../base/topic-names.ts";
import type { CatalogueEntry } from "../../metadata/catalogue-topics.ts";
import type { GroupParts } from "../../metadata/kafka-groups.ts";
import type { Member } from "../../metadata/members.ts";
import { TRANSACTIONS_TOPIC_NAME } from "../../topics/definitions/names.ts";
import { hasQuota } from "../../topics/definitions/settings.ts";
import { firstIdOf, partitionOf } from "../../topics/records/partitioning.ts";
import type { LocalNode } from "../local-node.ts";
import type { CoordinatorMemory } from "../memory/coordinator-memory.ts";
import type { SendingProducer } from "../memory/producer-arrivals.ts";
import { PartitionLeaders } from "../partition-leaders.ts";
import { brokerIdOf, toBrokerId } from "./broker-id.ts";
import { isBrokerUp } from "./broker-state.ts";
import { CatalogueTerm, notCoordinator } from "./coordinator-term.ts";
import { configuredGroups, readGroupConfigs } from "./group-configs.ts";
import { readLagHistory, readLags, readProgress } from "./group-lag.ts";
import type {
  CoordinatorTerm,
  KafkaBroker,
  KafkaCluster,
  KafkaGroupLag,
  KafkaGroupLags,
  KafkaGroupProgress,
  KafkaPartition,
  KafkaReassignment,
  KafkaTopic,
  ReplicaSize,
} from "./kafka-cluster.ts";
import { MissingTopics } from "./missing-topics.ts";
import { PartitionOffsets } from "./partition-offsets.ts";
import { callServer } from "./peer-calls.ts";
import { ZoneReplicas } from "./read-replicas.ts";

/**
 * How long after a change of the groups' coordinator the servers that are down remain brokers, if transactions are in use.
 * librdkafka looks for the successor only while it tries to reconnect. If the broker disappears first, it waits indefinitely
 * to send a transaction's offsets (confluentinc/librdkafka#5511). Kafka lists a dead broker for about as long.
 */
const FAIL_OVER_MS = 10_000;

const ELECTION_MS_MAX = 4_000;
const ELECTION_POLL_MS = 50;

/** Answers from the catalogue and the replicas on this server. */
export class KafkaView implements KafkaCluster {
  readonly offsets: PartitionOffsets;
  readonly missingTopics: MissingTopics;
  readonly readReplicas: ZoneReplicas;
  readonly #node: LocalNode;
  readonly #leaders: PartitionLeaders;
  /** The time of the latest {@link controllerChanged}. */
  #controllerChangedMs = Number.NEGATIVE_INFINITY;

  constructor(node: LocalNode) {
    this.#node = node;
    this.#leaders = new PartitionLeaders(node);
    this.offsets = new PartitionOffsets(node, this.#leaders);
    this.readReplicas = new ZoneReplicas(node);
    const exists = (name: string) => this.topic(name) !== undefined;
    this.missingTopics = new MissingTopics(node.clock, node.logger, exists);
  }

  get self(): KafkaBroker {
    const { catalogue, server } = this.#node;
    const zone = catalogue.state.member(server.nodeId)?.zone ?? "";
    return {
      id: toBrokerId(catalogue.replica.replicaId),
      nodeId: server.nodeId,
      address: server.kafkaAddress || server.address,
      zone,
    };
  }

  get shareDeliveries(): KafkaCluster["shareDeliveries"] {
    return this.#node.shareDeliveries;
  }

  get controllerId(): number | undefined {
    const { catalogue, directory } = this.#node;
    return this.#idIfUp(directory.leaderOf(catalogue.replica)?.nodeId);
  }

  beginCoordinating(): CoordinatorTerm {
    if (!this.#node.catalogue.isLedHere) throw notCoordinator();
    return new CatalogueTerm(this.#node, this.#controllerChangedMs);
  }

  storedGroup(group: string): GroupParts | undefined {
    return this.storedGroups().get(group);
  }

  storedGroups(): ReadonlyMap<string, GroupParts> {
    return this.#node.catalogue.state.kafka.groups.all;
  }

  groupConfigs(group: string): ReadonlyMap<string, string> {
    return readGroupConfigs(this.#node, group);
  }

  configuredGroups(): readonly string[] {
    return configuredGroups(this.#node.catalogue);
  }

  async configureGroup(group: string, changes: ReadonlyMap<string, string>): Promise<void> {
    const { catalogue, directory, server } = this.#node;
    const leader = directory.leaderOf(catalogue.replica)?.nodeId ?? server.nodeId;
    const configs = Array.from(changes, ([name, value]) => ({ name, value }));
    const result = await callServer(this.#node, leader, "configure", { group, configs });
    if (result instanceof ProglogError) throw result;
  }

  backlogProgress(topic: string, group: string, member: string): number {
    let sum = 0;
    for (const { id } of this.#node.catalogue.state.partitionsOf(topic)) {
      const state = this.#node.replicas.get(id)?.machine.state.groups.get(group)?.state;
      if (state?.members.latest !== member) continue;
      if (state.behind > 0 || hasQuota(state.settings)) sum += state.revision;
    }
    return sum;
  }

  /** The role, the term or the leader of the catalogue's replica has changed. */
  controllerChanged(): void {
    this.#controllerChangedMs = this.#node.clock.monotonicMs();
  }

  async awaitController(): Promise<void> {
    const { clock } = this.#node;
    const endMs = clock.monotonicMs() + ELECTION_MS_MAX;
    while (this.#usesTransactions && this.controllerId === undefined && clock.monotonicMs() < endMs)
      await pause(clock, ELECTION_POLL_MS);
  }

  brokers(): readonly KafkaBroker[] {
    const { catalogue, clock } = this.#node;
    const isFailingOver =
      this.#usesTransactions &&
      (this.controllerId === undefined ||
        clock.monotonicMs() < this.#controllerChangedMs + FAIL_OVER_MS);
    // Clients forget the brokers that are not listed. If this server is cut off, those are the ones that they need.
    const listsAll = isFailingOver || catalogue.replica.raft.isIsolated;
    const members = catalogue.state
      .members()
      .filter(({ nodeId }) => listsAll || this.#isUp(nodeId));
    return members.map((one) => this.#brokerOf(one));
  }

  topic(key: string | number): KafkaTopic | undefined {
    const { state } = this.#node.catalogue;
    const isName = typeof key === "string";
    const topic = isName ? state.partitioned(key) : state.partitionedById(key);
    if (topic === undefined) return unpartitioned(isName ? state.get(key) : state.byId(key));
    if (topic.generations === undefined) return topic;
    const id = firstIdOf(topic);
    return isName || id === key ? { ...topic, id } : undefined;
  }

  get partitionCount(): number {
    return this.#node.catalogue.state.partitionCount;
  }

  topicNames(isShown: (name: string) => boolean): readonly string[] {
    return this.#node.catalogue.state.topicNames({ isShown, limit: Number.POSITIVE_INFINITY });
  }

  async partitions(topic: string): Promise<readonly KafkaPartition[]> {
    const entries = this.#node.catalogue.state.partitionsOf(topic);
    await this.#leaders.refresh(entries);
    await this.#leaders.awaitNew(entries);
    return entries.map((entry) => this.#describe(entry));
  }

  get topicSettings(): KafkaCluster["topicSettings"] {
    return this.#node.settings;
  }

  coordinatorMemory({ ended }: CoordinatorTerm): CoordinatorMemory {
    return this.#node.stateMemory.beginCoordinating(ended);
  }

  admitProducer<T>(
    partitionId: number,
    producer: SendingProducer,
    append: () => Promise<T>,
  ): Promise<T> {
    const replica = this.#node.replicas.get(partitionId);
    return replica === undefined
      ? append()
      : this.#node.stateMemory.producers.admit(replica, producer, append);
  }

  producerState(partitionId: number): ReturnType<KafkaCluster["producerState"]> {
    return this.#node.replicas.get(partitionId)?.machine.state;
  }

  reassignments(topic: string): readonly KafkaReassignment[] {
    const entries = this.#node.catalogue.state.partitionsOf(topic);
    return entries.flatMap(({ id, leaving, replicas }, partitionIndex) => {
      const raft = this.#node.replicas.get(id)?.raft;
      const voters = raft !== undefined && raft.appliedIndex > 0 ? raft.conf.voters : undefined;
      const adding = replicas.filter(
        ({ replicaId, role }) => role === "voter" && voters?.includes(replicaId) === false,
      );
      if (adding.length + leaving.length === 0) return [];
      return {
        partitionIndex,
        replicas: [...new Set(this.#idsOf([...replicas, ...leaving]))],
        addingReplicas: this.#idsOf(adding),
        removingReplicas: this.#idsOf(leaving),
      };
    });
  }

  replicaSizes(topic: string): readonly ReplicaSize[] {
    return this.#node.catalogue.state.partitionsOf(topic).flatMap(({ id }, partitionIndex) => {
      const status = this.#node.replicas.get(id)?.machine.status;
      return status === undefined ? [] : { partitionIndex, partitionSize: status.diskBytes };
    });
  }

  diskSpace(): ReturnType<KafkaCluster["diskSpace"]> {
    return this.#node.fs.space();
  }

  #idsOf(places: CatalogueEntry["replicas"]): number[] {
    const { state } = this.#node.catalogue;
    return places.flatMap(({ nodeId }) => brokerIdOf(state.member(nodeId)) ?? []);
  }

  async lags(name: string): Promise<KafkaGroupLags | undefined> {
    const entries = this.#node.catalogue.state.partitionsOf(name);
    return entries.length === 0 ? undefined : await readLags(this.#node, entries);
  }

  progress(name: string, group: string): Promise<KafkaGroupProgress> {
    return readProgress(this.#node, this.#node.catalogue.state.partitionsOf(name), group);
  }

  lagHistory(topic: KafkaTopic, total: KafkaGroupLag): Promise<readonly (number | undefined)[]> {
    return readLagHistory(this.#node, topic, total);
  }

  #describe(entry: CatalogueEntry): KafkaPartition {
    const leader = this.#leaders.of(entry);
    // Clients expect the leader among the replicas, also while it is being replaced.
    const places = [...entry.replicas, ...entry.leaving.filter(({ nodeId }) => nodeId === leader)];
    const up = places.filter(({ nodeId }) => this.#isUp(nodeId));
    return {
      leaderId: this.#idIfUp(leader),
      replicas: [...new Set(this.#idsOf(places))],
      inSync: [...new Set(this.#idsOf(up.filter(({ role }) => role === "voter")))],
      offline: this.#idsOf(places.filter((place) => !up.includes(place))),
    };
  }

  #brokerOf({ address, clusterReplicaId, nodeId, zone }: Member): KafkaBroker {
    const { catalogue, server } = this.#node;
    if (nodeId === server.nodeId) return this.self;
    const id = toBrokerId(clusterReplicaId);
    return { id, nodeId, address: catalogue.state.kafka.addresses.of(nodeId) || address, zone };
  }

  #idIfUp(nodeId: string | undefined): number | undefined {
    if (nodeId === undefined || !this.#isUp(nodeId)) return undefined;
    return brokerIdOf(this.#node.catalogue.state.member(nodeId));
  }

  get #usesTransactions(): boolean {
    return this.#node.catalogue.state.get(TRANSACTIONS_TOPIC_NAME) !== undefined;
  }

  #isUp(nodeId: string): boolean {
    return isBrokerUp(this.#node, nodeId);
  }
}

function unpartitioned(entry: CatalogueEntry | undefined): KafkaTopic | undefined {
  if (entry === undefined || isServerTopic(entry.name) || partitionOf(entry) !== undefined)
    return undefined;
  return { name: entry.name, id: entry.id, partitionCount: 1 };
}
