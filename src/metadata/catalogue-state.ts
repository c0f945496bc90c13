import type { AccessCommand, AccessOutcome, AccessState } from "../access/access-state.ts";
import { assertShared, never } from "../base/errors.ts";
import { TOPIC_SETTINGS } from "../base/setting-definitions.ts";
import { isServerTopic } from "../base/topic-names.ts";
import { type Refusal, refuse } from "../topics/definitions/errors.ts";
import { CLUSTER_TOPIC_NAME, DEFAULT_TOPIC_NAME } from "../topics/definitions/names.ts";
import type { PartitionedTopic } from "../topics/records/partitioning.ts";
import type { TopicFilter } from "../topics/topics.ts";
import type { ArchiveState } from "./archive-state.ts";
import type { CatalogueCommand, CommandOf } from "./catalogue-commands.ts";
import {
  CatalogueData,
  decodeSnapshot,
  encodeSnapshot,
  snapshotBytes,
  sortedMembers,
} from "./catalogue-snapshot.ts";
import type { CatalogueEntry } from "./catalogue-topics.ts";
import { STORED_GROUP_LIMITS } from "./kafka-groups.ts";
import type { KafkaState } from "./kafka-state.ts";
import type { MemberAddresses } from "./member-addresses.ts";
import {
  brokenField,
  changePartition,
  isPlacement,
  isSamePlacement,
  KNOWN_SERVER_COUNT_MAX,
  MEMBER_COUNT_MAX,
  type Member,
  newPartition,
  type PartitionPlacement,
  placeOn,
  replaceReplica,
  SERVER_TEXTS,
  type ServerInfo,
  type WantedPlace,
  withoutNode,
  withoutReplica,
} from "./members.ts";
import {
  isSameRetention,
  NO_RETENTION,
  type RetentionLimits,
  type ServerRetention,
} from "./retention-defaults.ts";
import { withSkipped } from "./skipped-ids.ts";
import { STORED_LEVELS } from "./stored-levels.ts";
import {
  createPartitioned,
  createTopic,
  deleteTopic,
  growTopic,
  splitTopic,
  type TopicHost,
  type TopicsOutcome,
} from "./topic-commands.ts";

export type CatalogueOutcome =
  | { readonly kind: "founded"; readonly member: Member }
  /** `isNew` false: it was a member, and has said where it is now. */
  | { readonly kind: "serverAdded"; readonly member: Member; readonly isNew: boolean }
  | { readonly kind: "serverUpdated"; readonly member: Member }
  | { readonly kind: "serverRemoved" }
  | TopicsOutcome
  | { readonly kind: "targeted" }
  | { readonly kind: "placed"; readonly partition: PartitionPlacement }
  | { readonly kind: "left" }
  /** The level in force: perhaps a higher one than was asked for. */
  | { readonly kind: "raised"; readonly featureLevel: number }
  | { readonly kind: "skipped" }
  | { readonly kind: "kafkaChanged" }
  | { readonly kind: "addressAnnounced" }
  | { readonly kind: "archiveAnnounced" }
  | { readonly kind: "retentionAnnounced" }
  | AccessOutcome
  | Refusal;

/** The catalogue's own partition. */
export const CATALOGUE_PARTITION_ID = 0;

/** Raft id of the founder's replica of `_cluster`. */
export const CATALOGUE_REPLICA_ID = 1;

const FIRST_REPLICA_ID = CATALOGUE_REPLICA_ID + 1;
/** The highest replication factor that a topic can have. */
const REPLICA_COUNT_MAX = TOPIC_SETTINGS.replicationFactor.max;

/** No cluster makes so many topics, and ids remain for those of the next thousand years. */
const TOPICS_SKIPPED_MAX = 2 ** 40;

/** See {@link CatalogueState.topicsBefore}. */
const WRAPPED_COUNT_MIN = 2 ** 31;
const WRAPPED_COUNTS = 2 ** 30;

/**
 * The state machine of `_cluster`: which servers belong to the cluster, which topics there are, and
 * where their replicas shall be. Deterministic, as PartitionState is. Applying a command changes only
 * this; on each node a reconciler makes and removes replicas, and the leader of each partition brings its
 * membership to what is wanted. Ids are counted up and never given twice: one below the next that is
 * not listed was given, and is of no use any more.
 */
export class CatalogueState {
  #data: CatalogueData;
  /** The members in ID order; undefined after a change. */
  #membersInOrder: readonly Member[] | undefined;
  /** Changes whenever the state may have changed, for caches. It is not replicated. */
  revision = 0;

  /** @param firstTopicId where ids of topics begin; a state that is read, or comes from a leader, has its own */
  constructor(firstTopicId = 1) {
    this.#data = new CatalogueData(firstTopicId, FIRST_REPLICA_ID);
  }

  /** Tokens and grants. It stays the same object when a snapshot replaces the state. */
  get access(): AccessState {
    return this.#data.access;
  }

  /** Empty before the cluster is founded. */
  get clusterId(): string {
    return this.#data.clusterId;
  }

  /** The level in force: every member knows it, and it never falls. */
  get featureLevel(): number {
    return this.#data.featureLevel;
  }

  /** Highest level that every member knows: what the one in force can be raised to. 0 without members. */
  get featureLevelKnown(): number {
    const levels = this.members().map(({ featureLevel }) => featureLevel);
    return levels.length === 0 ? 0 : Math.min(...levels);
  }

  /** Why the one in force cannot be raised to `featureLevel`; undefined when every member knows it. */
  refusalOfLevel(featureLevel: number): Refusal | undefined {
    const older = this.members().find((member) => isTooOld(member, featureLevel));
    return older === undefined ? undefined : tooOld(older, featureLevel);
  }

  get kafka(): KafkaState {
    return this.#data.kafka;
  }

  get archive(): ArchiveState {
    return this.#data.archive;
  }

  /** Empty if the member has announced no external listener. */
  externalAddressOf(nodeId: string): string {
    return this.#data.externalAddresses.of(nodeId);
  }

  /** A member's default retention. It has no limits until the member has announced them. */
  retentionOf(nodeId: string): RetentionLimits {
    return this.#data.retentions.get(nodeId) ?? NO_RETENTION;
  }

  /** In id order. */
  members(): readonly Member[] {
    this.#membersInOrder ??= sortedMembers(this.#data);
    return this.#membersInOrder;
  }

  member(nodeId: string): Member | undefined {
    return this.#data.members.get(nodeId);
  }

  /** True for the id of a removed member, which never comes back. */
  isRemoved(nodeId: string): boolean {
    return this.#data.removed.has(nodeId);
  }

  /** In the order in which they were removed. */
  get removedNodeIds(): readonly string[] {
    return [...this.#data.removed];
  }

  /**
   * True for an id that a topic has or had. Ids begin anywhere, and the default topic is made first.
   */
  wasGiven(topicId: number): boolean {
    return topicId >= this.firstTopicId && topicId < this.#data.nextTopicId;
  }

  /**
   * True when this catalogue has created the topic and has deleted it. A catalogue from an old data directory does not
   * know the later topics of its cluster: their ids are above its own, or among those that a restore has skipped.
   */
  wasDeleted(topicId: number): boolean {
    const isSkipped = this.#data.skippedIds.some(
      ([first, end]) => topicId >= first && topicId < end,
    );
    const exists = (this.partitionedById(topicId) ?? this.byId(topicId)) !== undefined;
    return this.wasGiven(topicId) && !isSkipped && !exists;
  }

  /** Id of the topic that is always there. */
  get firstTopicId(): number {
    return this.#data.topics.get(DEFAULT_TOPIC_NAME)?.id ?? this.#data.nextTopicId;
  }

  /** How many IDs topics and partitions have taken, or restores have skipped, so far. */
  get topicsMade(): number {
    return this.topicsBefore(this.#data.nextTopicId);
  }

  /**
   * How many topics were created, or skipped, before the one with this id. Fencing tokens are derived from it. Version
   * 0.2.0 let a restore skip more topics than there are tokens for: such a count wraps around within a range that has them.
   */
  topicsBefore(topicId: number): number {
    const count = topicId - this.firstTopicId;
    return count < WRAPPED_COUNT_MIN ? count : WRAPPED_COUNT_MIN + (count % WRAPPED_COUNTS);
  }

  get nextTopicId(): number {
    return this.#data.nextTopicId;
  }

  get nextReplicaId(): number {
    return this.#data.nextReplicaId;
  }

  /** The placement of `_cluster`, of which every member holds a replica. */
  get cluster(): PartitionPlacement {
    return this.#data.cluster;
  }

  /** Also of `_cluster`. Undefined when there is no such topic. */
  partition(partitionId: number): PartitionPlacement | undefined {
    return partitionId === CATALOGUE_PARTITION_ID
      ? this.#data.cluster
      : this.#data.topics.byId(partitionId);
  }

  /** A topic with one partition, or a partition by its name. Undefined for the name of a partitioned topic. */
  get(name: string): CatalogueEntry | undefined {
    return this.#data.topics.get(name);
  }

  byId(topicId: number): CatalogueEntry | undefined {
    return this.#data.topics.byId(topicId);
  }

  partitioned(name: string): PartitionedTopic | undefined {
    return this.#data.topics.partitioned(name);
  }

  /** See {@link TopicTable.partitionedById}. */
  partitionedById(topicId: number): PartitionedTopic | undefined {
    return this.#data.topics.partitionedById(topicId);
  }

  /** See {@link TopicTable.partitionsOf}. It is empty for the server's own topics. */
  partitionsOf(name: string): readonly CatalogueEntry[] {
    return isServerTopic(name) ? [] : this.#data.topics.partitionsOf(name);
  }

  /** A partitioned topic counts once. */
  get topicCount(): number {
    return this.#data.topics.topicCount;
  }

  /** The partitions of the clients' topics. */
  get partitionCount(): number {
    return this.#data.topics.partitionCount;
  }

  /** As {@link list}, but with one name for a partitioned topic, and without the server's own topics. */
  topicNames(options: TopicFilter): string[] {
    return this.#data.topics.topicNames(options);
  }

  /** Replicas of topics that a node holds, or shall hold. */
  replicaCount(nodeId: string): number {
    return this.#data.topics.replicaCount(nodeId);
  }

  /** See {@link TopicTable.replicationFactors}. */
  replicationFactors(): number[] {
    return this.#data.topics.replicationFactors();
  }

  /** The partitions of all topics, in name order (by UTF-16 units, which for names is byte order). */
  entries(): readonly CatalogueEntry[] {
    return this.#data.topics.all();
  }

  /** As {@link entries}, without the server's own topics. */
  clientEntries(): readonly CatalogueEntry[] {
    return this.entries().filter(({ name }) => !isServerTopic(name));
  }

  /** Entries whose names begin with `prefix` and come after `after`, at most `limit`. */
  list(options: TopicFilter): CatalogueEntry[] {
    return this.#data.topics.list(options);
  }

  /** Applies a command. Commands come in order, each once. */
  apply(command: CatalogueCommand): CatalogueOutcome {
    const { featureLevel, nextTopicId, nextReplicaId, clusterId } = this;
    this.revision += 1;
    const outcome = this.#apply(command);
    assertShared(this.#data.featureLevel >= featureLevel, "The cluster's feature level fell");
    assertShared(this.#data.nextTopicId >= nextTopicId, "A topic ID would be assigned twice");
    assertShared(this.#data.nextReplicaId >= nextReplicaId, "A replica ID would be assigned twice");
    assertShared(
      clusterId === "" || this.#data.clusterId === clusterId,
      "The cluster's ID changed",
    );
    return outcome;
  }

  #apply(command: CatalogueCommand): CatalogueOutcome {
    switch (command.kind) {
      case "found":
        return this.#found(command);
      case "addServer":
        return this.#addServer(command.server);
      case "updateServer":
        return this.#updateServer(command);
      case "removeServer":
        return this.#removeServer(command);
      case "create":
        return createTopic(this.#topicHost(command.clockUs), command);
      case "createPartitioned":
        return createPartitioned(this.#topicHost(command.clockUs), command);
      case "grow":
        return growTopic(this.#topicHost(command.clockUs), command);
      case "split":
        return splitTopic(this.#topicHost(command.clockUs), command);
      case "delete":
        return deleteTopic(this.#data.topics, command);
      case "target":
        return this.#target(command);
      case "place":
      case "pin":
        return this.#place(command);
      case "left":
        return this.#left(command);
      case "replace":
        return this.#replace(command);
      case "raise":
        return this.#raise(command);
      case "access":
        return this.#changeAccess(command.change, command.clockUs);
      case "accessInDoubt":
        return this.#changeAccess(command.change, command.clockUs, command.earliestUs);
      case "skip":
        return this.#skip(command);
      case "kafkaAddress":
        return this.#setAddress(this.#data.kafka.addresses, command) ?? { kind: "kafkaChanged" };
      case "externalAddress":
        return (
          this.#setAddress(this.#data.externalAddresses, command) ?? { kind: "addressAnnounced" }
        );
      case "kafkaGroup":
        return this.#changeKafkaGroup(command);
      case "archive":
        return this.#announceArchive(command);
      case "retention":
        return this.#announceRetention(command);
      default:
        return never(command);
    }
  }

  #found({ clusterId, server }: CommandOf<"found">): CatalogueOutcome {
    if (this.#data.clusterId !== "")
      return refuse("CLUSTER_FOUNDED", { clusterId: this.#data.clusterId });
    const field = SERVER_TEXTS.nodeId.test(clusterId) ? brokenField(server) : "clusterId";
    if (field !== undefined) return refuse("FIELD_INVALID", { field });
    this.#data.clusterId = clusterId;
    const place = { nodeId: server.nodeId, role: "voter" } as const;
    this.#data.cluster = newPartition([place], () => CATALOGUE_REPLICA_ID);
    const member = newMember(server, CATALOGUE_REPLICA_ID);
    this.#setMember(member);
    this.#reachLevel(server.featureLevel);
    return { kind: "founded", member };
  }

  #addServer(server: ServerInfo): CatalogueOutcome {
    const { nodeId } = server;
    if (this.#data.clusterId === "") return refuse("CLUSTER_NOT_FOUNDED", {});
    const field = brokenField(server);
    if (field !== undefined) return refuse("FIELD_INVALID", { field });
    if (this.#data.removed.has(nodeId)) return refuse("SERVER_REMOVED", { serverId: nodeId });
    if (isTooOld(server, this.#data.featureLevel)) return tooOld(server, this.#data.featureLevel);
    const known = this.#data.members.get(nodeId);
    if (known !== undefined) return this.#moveServer(known, server);
    if (this.#data.members.size >= MEMBER_COUNT_MAX) {
      return refuse("SERVER_LIMIT", { serverCountMax: MEMBER_COUNT_MAX });
    }
    // The removed ones count too, so that a member can always be removed.
    if (this.#data.members.size + this.#data.removed.size >= KNOWN_SERVER_COUNT_MAX) {
      return refuse("SERVER_LIMIT", { serverCountMax: KNOWN_SERVER_COUNT_MAX });
    }
    const clusterReplicaId = this.#giveReplicaId();
    const learner = { nodeId, role: "learner" } as const;
    const places = [...this.#data.cluster.replicas, learner];
    this.#data.cluster = changePartition(this.#data.cluster, places, () => clusterReplicaId);
    const member = newMember(server, clusterReplicaId);
    this.#setMember(member);
    return { kind: "serverAdded", member, isNew: true };
  }

  #updateServer({ nodeId, state, zone }: CommandOf<"updateServer">): CatalogueOutcome {
    const known = this.#data.members.get(nodeId);
    if (known === undefined) return refuse("SERVER_NOT_FOUND", { serverId: nodeId });
    if (!SERVER_TEXTS.zone.test(zone ?? "")) return refuse("FIELD_INVALID", { field: "zone" });
    const member = { ...known, state: state ?? known.state, zone: zone ?? known.zone };
    this.#setMember(member);
    return { kind: "serverUpdated", member };
  }

  /** A member says where it is now. What it does not say stays as it was. */
  #moveServer(known: Member, server: ServerInfo): CatalogueOutcome {
    if (known.folderNonce !== server.folderNonce) {
      return refuse("SERVER_ID_TAKEN", { serverId: known.nodeId });
    }
    const address = server.address === "" ? known.address : server.address;
    const zone = server.zone === "" ? known.zone : server.zone;
    const { version, featureLevel } = server;
    const member = { ...known, address, zone, version, featureLevel };
    this.#setMember(member);
    return { kind: "serverAdded", member, isNew: false };
  }

  #removeServer({ nodeId, force }: CommandOf<"removeServer">): CatalogueOutcome {
    const serverId = nodeId;
    if (!this.#data.members.has(nodeId)) return refuse("SERVER_NOT_FOUND", { serverId });
    const held = this.entries().filter((entry) => placeOn(entry, nodeId) !== undefined);
    if (held.length > 0 && !force) {
      return refuse("SERVER_HAS_REPLICAS", { serverId, replicaCount: held.length });
    }
    const rest = withoutNode(this.#data.cluster, nodeId);
    // What has no voter left is lost: not even force does that.
    if (!isPlacement(rest.replicas)) {
      return refuse("QUORUM_AT_RISK", { serverId, topic: CLUSTER_TOPIC_NAME });
    }
    const changed = held.map((entry) => withoutNode(entry, nodeId));
    const lost = changed.find(({ replicas }) => !isPlacement(replicas));
    if (lost !== undefined) return refuse("QUORUM_AT_RISK", { serverId, topic: lost.name });
    for (const entry of changed) this.#data.topics.set(entry);
    this.#data.cluster = rest;
    this.#data.members.delete(nodeId);
    this.access.forgetServer(nodeId);
    this.#data.retentions.delete(nodeId);
    this.#data.kafka.addresses.set(nodeId, "");
    this.#data.externalAddresses.set(nodeId, "");
    this.#data.archive.forgetServer(nodeId, this.#data.members.size);
    this.#membersInOrder = undefined;
    this.#data.removed.add(nodeId);
    return { kind: "serverRemoved" };
  }

  #topicHost(clockUs: number): TopicHost {
    return {
      topics: this.#data.topics,
      canHold: (places) => this.#canHold(places),
      giveReplicaId: () => this.#giveReplicaId(),
      topicsBefore: (topicId) => this.topicsBefore(topicId),
      giveIds: (count) => {
        this.#data.lastTimeUs = Math.max(clockUs, this.#data.lastTimeUs);
        this.#data.nextTopicId += count;
        return { id: this.#data.nextTopicId - count, createTimeUs: this.#data.lastTimeUs };
      },
    };
  }

  #target({ topicId, replicationFactor }: CommandOf<"target">): CatalogueOutcome {
    const entry = this.#data.topics.byId(topicId);
    if (entry === undefined) return refuse("PLACEMENT_STALE", { topicId });
    if (replicationFactor > REPLICA_COUNT_MAX) {
      return refuse("FIELD_INVALID", { field: "replicationFactor" });
    }
    this.#data.topics.set({ ...entry, replicationFactor });
    return { kind: "targeted" };
  }

  #place(command: CommandOf<"place" | "pin">): CatalogueOutcome {
    const { kind, partitionId, placementVersion, places } = command;
    const { featureLevel } = this;
    if (kind === "pin" && featureLevel < STORED_LEVELS.pinnedPlacement)
      return refuse("FEATURE_LEVEL_LOW", {
        featureLevel,
        featureLevelMin: STORED_LEVELS.pinnedPlacement,
      });
    const partition = this.partition(partitionId);
    if (partition?.placementVersion !== placementVersion || !this.#canHold(places, partitionId)) {
      return refuse("PLACEMENT_STALE", { topicId: partitionId });
    }
    if (isSamePlacement(partition.replicas, places)) return { kind: "placed", partition };
    const changed = changePartition(partition, places, () => this.#giveReplicaId());
    this.#setPartition(partitionId, changed);
    this.#data.topics.setPinned(partitionId, kind === "pin");
    return { kind: "placed", partition: changed };
  }

  #left({ partitionId, placementVersion, replicaId }: CommandOf<"left">): CatalogueOutcome {
    const partition = this.partition(partitionId);
    const isLeaving = partition?.leaving.some((place) => place.replicaId === replicaId) ?? false;
    // Said before, or its topic was deleted.
    if (partition === undefined || !isLeaving) return { kind: "left" };
    if (partition.placementVersion !== placementVersion)
      return refuse("PLACEMENT_STALE", { topicId: partitionId });
    this.#setPartition(partitionId, withoutReplica(partition, replicaId));
    return { kind: "left" };
  }

  /**
   * Whether the change that is in progress, if any, allows a replacement. It cannot finish if its new replica is corrupt.
   * The limit ends the replacements on a server that corrupts every copy.
   */
  allowsReplacement({ leaving }: PartitionPlacement): boolean {
    if (this.featureLevel < STORED_LEVELS.repeatedReplacement) return leaving.length === 0;
    return leaving.length <= REPLICA_COUNT_MAX;
  }

  /** The others decide without it, so they must be a majority. */
  #replace({ partitionId, placementVersion, replicaId }: CommandOf<"replace">): CatalogueOutcome {
    const entry = this.#data.topics.byId(partitionId);
    const lost = entry?.replicas.find((place) => place.replicaId === replicaId);
    if (entry?.placementVersion !== placementVersion || lost === undefined) {
      return refuse("PLACEMENT_STALE", { topicId: partitionId });
    }
    const voters = entry.replicas.filter(({ role }) => role === "voter");
    const others = voters.filter((place) => place !== lost);
    if (!this.allowsReplacement(entry) || others.length <= voters.length / 2) {
      return refuse("QUORUM_AT_RISK", { serverId: lost.nodeId, topic: entry.name });
    }
    const partition = replaceReplica(entry, replicaId, this.#giveReplicaId());
    this.#setPartition(partitionId, partition);
    return { kind: "placed", partition };
  }

  #raise({ featureLevel }: CommandOf<"raise">): CatalogueOutcome {
    const refusal = this.refusalOfLevel(featureLevel);
    if (refusal !== undefined) return refusal;
    this.#reachLevel(featureLevel);
    return { kind: "raised", featureLevel: this.#data.featureLevel };
  }

  #reachLevel(featureLevel: number): void {
    this.#data.featureLevel = Math.max(this.#data.featureLevel, featureLevel);
    if (featureLevel >= STORED_LEVELS.deleteAction) this.access.separateDelete();
  }

  #changeAccess(change: AccessCommand, clockUs: number, earliestUs = clockUs): CatalogueOutcome {
    const { featureLevel } = this;
    const featureLevelMin =
      change.kind === "ticketKey" ? STORED_LEVELS.tickets : STORED_LEVELS.access;
    if (featureLevel >= featureLevelMin) return this.access.apply(change, clockUs, earliestUs);
    return refuse("FEATURE_LEVEL_LOW", { featureLevel, featureLevelMin });
  }

  #skip({ topicsBefore }: CommandOf<"skip">): CatalogueOutcome {
    if (topicsBefore > TOPICS_SKIPPED_MAX) {
      return refuse("FIELD_INVALID", { field: "topicsBefore" });
    }
    const nextTopicId = Math.max(this.#data.nextTopicId, this.firstTopicId + topicsBefore);
    if (this.featureLevel >= STORED_LEVELS.skippedIds) {
      this.#data.skippedIds = withSkipped(
        this.#data.skippedIds,
        this.#data.nextTopicId,
        nextTopicId,
      );
    }
    this.#data.nextTopicId = nextTopicId;
    return { kind: "skipped" };
  }

  #setAddress(
    addresses: MemberAddresses,
    { nodeId, address }: CommandOf<"kafkaAddress" | "externalAddress">,
  ): Refusal | undefined {
    if (!this.#data.members.has(nodeId)) return refuse("SERVER_NOT_FOUND", { serverId: nodeId });
    if (!SERVER_TEXTS.address.test(address)) return refuse("FIELD_INVALID", { field: "address" });
    addresses.set(nodeId, address);
    return undefined;
  }

  #changeKafkaGroup(change: CommandOf<"kafkaGroup">): CatalogueOutcome {
    const limit = this.#data.kafka.groups.change(change);
    if (limit === undefined) return { kind: "kafkaChanged" };
    return refuse("GROUP_LIMIT", { limit: `kafka ${limit}`, limitMax: STORED_GROUP_LIMITS[limit] });
  }

  #announceArchive(server: CommandOf<"archive">): CatalogueOutcome {
    const { featureLevel } = this;
    if (featureLevel < STORED_LEVELS.archiveState)
      return refuse("FEATURE_LEVEL_LOW", {
        featureLevel,
        featureLevelMin: STORED_LEVELS.archiveState,
      });
    if (!this.#data.members.has(server.nodeId))
      return refuse("SERVER_NOT_FOUND", { serverId: server.nodeId });
    this.#data.archive.announce(server, this.#data.members.size);
    return { kind: "archiveAnnounced" };
  }

  #announceRetention({
    nodeId,
    retentionAgeMs,
    retentionBytes,
  }: ServerRetention): CatalogueOutcome {
    const { featureLevel } = this;
    if (featureLevel < STORED_LEVELS.retention)
      return refuse("FEATURE_LEVEL_LOW", {
        featureLevel,
        featureLevelMin: STORED_LEVELS.retention,
      });
    if (!this.#data.members.has(nodeId)) return refuse("SERVER_NOT_FOUND", { serverId: nodeId });
    const announced = { nodeId, retentionAgeMs, retentionBytes };
    if (isSameRetention(announced, NO_RETENTION)) this.#data.retentions.delete(nodeId);
    else this.#data.retentions.set(nodeId, announced);
    return { kind: "retentionAnnounced" };
  }

  /** True when a topic can be at these places; `_cluster` is on every member. */
  #canHold(places: readonly WantedPlace[], partitionId?: number): boolean {
    const isCluster = partitionId === CATALOGUE_PARTITION_ID;
    const countMax = isCluster ? this.#data.members.size : REPLICA_COUNT_MAX;
    if (places.length > countMax || (isCluster && places.length < countMax)) return false;
    return isPlacement(places) && places.every(({ nodeId }) => this.#data.members.has(nodeId));
  }

  #setPartition(partitionId: number, partition: PartitionPlacement): void {
    const entry = this.#data.topics.byId(partitionId);
    const isKnown = entry !== undefined || partitionId === CATALOGUE_PARTITION_ID;
    assertShared(isKnown, "Partition %s was placed, but does not exist", partitionId);
    if (entry === undefined) this.#data.cluster = partition;
    else this.#data.topics.set({ ...entry, ...partition });
  }

  #setMember(member: Member): void {
    this.#data.members.set(member.nodeId, member);
    this.#membersInOrder = undefined;
  }

  #giveReplicaId(): number {
    this.#data.nextReplicaId += 1;
    return this.#data.nextReplicaId - 1;
  }

  /** Becomes what `other` is, which is not used afterwards: a leader's snapshot takes the place of what was applied here. */
  become(other: CatalogueState): void {
    this.revision += 1;
    this.access.become(other.access);
    this.#data = { ...other.#data, access: this.access };
    this.#membersInOrder = undefined;
  }

  /** The state as a checkpoint holds it. */
  encode(): Uint8Array {
    return encodeSnapshot(this.#data);
  }

  /** The length of the result of {@link encode}. */
  get encodedBytes(): number {
    return snapshotBytes(this.#data);
  }

  /** Reads what {@link encode} wrote. @throws MalformedBytesError; NewerFormatError for an unknown version */
  static decode(bytes: Uint8Array): CatalogueState {
    const state = new CatalogueState();
    state.#data = decodeSnapshot(bytes);
    return state;
  }
}

/** Only what is known of a server: the command may have come from an object with more. */
function newMember(server: ServerInfo, clusterReplicaId: number): Member {
  const { nodeId, address, zone, version, featureLevel, folderNonce } = server;
  const info = { nodeId, address, zone, version, featureLevel, folderNonce };
  return { ...info, state: "active", clusterReplicaId };
}

function isTooOld(server: ServerInfo, featureLevel: number): boolean {
  return featureLevel >= STORED_LEVELS.versionGuard && server.featureLevel < featureLevel;
}

function tooOld({ nodeId, featureLevel }: ServerInfo, wanted: number): Refusal {
  const levels = { featureLevel, featureLevelMin: wanted };
  return refuse("SERVER_TOO_OLD", { serverId: nodeId, ...levels });
}
