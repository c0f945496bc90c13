import {
  ACCESS_COMMAND,
  type AccessCommand,
  type AccessOutcome,
  AccessState,
} from "../access/access-state.ts";
import { ByteReader, ByteWriter, MalformedBytesError, NewerFormatError } from "../base/bytes.ts";
import {
  type Codec,
  FLAG,
  INTEGER,
  kindOfTag,
  listOf,
  type OfKind,
  struct,
  TEXT,
} from "../base/codec.ts";
import { assertShared, never } from "../base/errors.ts";
import { LEVELS } from "../base/features.ts";
import { TOPIC_SETTINGS } from "../base/setting-definitions.ts";
import { isServerTopic } from "../base/topic-names.ts";
import { type Refusal, refuse } from "../topics/errors.ts";
import { CLUSTER_TOPIC_NAME, DEFAULT_TOPIC_NAME } from "../topics/names.ts";
import type { PartitionedTopic } from "../topics/partitioning.ts";
import type { TopicFilter } from "../topics/topics.ts";
import { ArchiveState, SERVER_ARCHIVE } from "./archive-state.ts";
import { type CatalogueEntry, TOPIC_ENTRY, TopicTable } from "./catalogue-topics.ts";
import { KAFKA_GROUP_CHANGE, STORED_GROUP_LIMITS } from "./kafka-groups.ts";
import { KafkaState } from "./kafka-state.ts";
import { MEMBER_ADDRESS, MemberAddresses } from "./member-addresses.ts";
import {
  brokenField,
  changePartition,
  isPlacement,
  isSamePlacement,
  KNOWN_SERVER_COUNT_MAX,
  MEMBER_COUNT_MAX,
  MEMBER_STATE,
  type Member,
  type MemberState,
  newPartition,
  PARTITION,
  type PartitionPlacement,
  PLACES,
  placeOn,
  replaceReplica,
  SERVER,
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
  SERVER_RETENTION,
  type ServerRetention,
} from "./retention-defaults.ts";
import { readSkipped, type SkippedIds, withSkipped, writeSkipped } from "./skipped-ids.ts";
import {
  createPartitioned,
  createTopic,
  deleteTopic,
  growTopic,
  TOPIC_COMMANDS,
  type TopicHost,
  type TopicsOutcome,
} from "./topic-commands.ts";

const COMMAND_VERSION = 2;

const PLACE = struct({ partitionId: INTEGER, placementVersion: INTEGER, places: PLACES });

/**
 * What the Raft entries of `_cluster` hold. Each begins
 *
 *     [version u8 = 2][kind u8][leader's clock, us since 1970: varint]
 *
 * and continues with the fields of its kind, in this order.
 *
 * Decoding is as strict as that of topic commands, for the same reason.
 */
const COMMANDS = {
  /** Begins a cluster with its first member, once. */
  found: [1, struct({ clusterId: TEXT, server: SERVER })],
  /** Takes a server in; repeated by a member it says where the member is now. */
  addServer: [2, struct({ server: SERVER })],
  updateServer: [3, serverUpdate()],
  /** `force`: also when it holds replicas. */
  removeServer: [4, struct({ nodeId: TEXT, force: FLAG })],
  ...TOPIC_COMMANDS,
  /** A topic's own setting has changed: how many servers shall hold it. 0: the default. */
  target: [7, struct({ topicId: INTEGER, replicationFactor: INTEGER })],
  /**
   * Says where all replicas of a partition shall be. For `_cluster` too, which has one on every member.
   * `placementVersion` is that of the placement that was planned from.
   */
  place: [8, PLACE],
  /**
   * A replica that was leaving belongs to its partition no more. `placementVersion` is that of the placement that it
   * leaves by: had it been wanted again since, it would not have left.
   */
  left: [9, struct({ partitionId: INTEGER, placementVersion: INTEGER, replicaId: INTEGER })],
  /** A replica is lost: it leaves, and its node gets another one, which plays the same part. */
  replace: [10, struct({ partitionId: INTEGER, placementVersion: INTEGER, replicaId: INTEGER })],
  /** From now on all members may write what needs this feature level. Of level 2. */
  raise: [11, struct({ featureLevel: INTEGER })],
  /** Changes who may do what. Of level 3. */
  access: [12, struct({ change: ACCESS_COMMAND })],
  /**
   * Later topics get ids as if so many had been made: fencing tokens rise with them, also those of topics that are
   * restored from another cluster. Of level 5.
   */
  skip: [13, struct({ topicsBefore: INTEGER })],
  /** Sets the address at which Kafka's clients reach a member. Of level 10. */
  kafkaAddress: [15, MEMBER_ADDRESS],
  /** Changes the stored membership of one of Kafka's consumer groups. Of level 10. */
  kafkaGroup: [16, KAFKA_GROUP_CHANGE],
  /** As `access`, from a leader whose clock is in doubt. Expired tokens are forgotten by `earliestUs`. Of level 12. */
  accessInDoubt: [24, struct({ earliestUs: INTEGER, change: ACCESS_COMMAND })],
  /** Says which continuous archive a member has. Of level 12. */
  archive: [17, SERVER_ARCHIVE],
  /** Says which default retention a member has. Of level 16. */
  retention: [25, SERVER_RETENTION],
  /** As `place`, and the partition is pinned until a `place` changes it. Of level 17. */
  pin: [26, PLACE],
  /** Sets the advertised address of a member's external listener. Of level 19. */
  externalAddress: [27, MEMBER_ADDRESS],
} as const;

/** A command before it has its entry, and with that the leader's clock. */
export type ProposedCatalogueCommand = OfKind<typeof COMMANDS>;
export type CatalogueCommand = ProposedCatalogueCommand & { readonly clockUs: number };
type CommandOf<K extends keyof typeof COMMANDS> = OfKind<typeof COMMANDS, K>;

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

export function encodeCatalogueCommand(command: CatalogueCommand): Uint8Array {
  const [tag, fields]: readonly [number, Codec<object>] = COMMANDS[command.kind];
  const writer = new ByteWriter().u8(COMMAND_VERSION).u8(tag).varint(command.clockUs);
  fields.write(writer, command);
  return writer.finish();
}

/** @throws MalformedBytesError when the payload is not exactly one known command */
export function decodeCatalogueCommand(payload: Uint8Array): CatalogueCommand {
  const reader = new ByteReader(payload);
  const version = reader.u8();
  if (version !== COMMAND_VERSION) {
    throw new NewerFormatError(`A cluster metadata command has the unknown version ${version}`);
  }
  const tag = reader.u8();
  const clockUs = reader.varint();
  const kind = kindOfTag(COMMANDS, tag, "A cluster metadata command");
  const fields = COMMANDS[kind][1].read(reader);
  if (reader.remaining > 0) {
    throw new MalformedBytesError(
      `A cluster metadata command has ${reader.remaining} trailing bytes`,
    );
  }
  return { kind, ...fields, clockUs } as CatalogueCommand;
}

interface ServerUpdate {
  readonly nodeId: string;
  readonly state?: MemberState | undefined;
  readonly zone?: string | undefined;
}

/** `[node id][fields u8][state, if bit 0][zone, if bit 1]`. */
function serverUpdate(): Codec<ServerUpdate> {
  const [hasState, hasZone] = [1, 2];
  return {
    write: (writer, { nodeId, state, zone }) => {
      writer.text(nodeId);
      writer.u8((state === undefined ? 0 : hasState) | (zone === undefined ? 0 : hasZone));
      if (state !== undefined) MEMBER_STATE.write(writer, state);
      if (zone !== undefined) writer.text(zone);
    },
    read: (reader) => {
      const nodeId = reader.text();
      const fields = reader.u8();
      if (fields > (hasState | hasZone)) {
        throw new NewerFormatError(`A server update has the unknown fields ${fields}`);
      }
      const state = (fields & hasState) === 0 ? undefined : MEMBER_STATE.read(reader);
      return { nodeId, state, zone: (fields & hasZone) === 0 ? undefined : reader.text() };
    },
  };
}

/** The catalogue's own partition. */
export const CATALOGUE_PARTITION_ID = 0;

/** Raft id of the founder's replica of `_cluster`. */
export const CATALOGUE_REPLICA_ID = 1;

/** Without the feature level, which is 1 then. */
const SNAPSHOT_VERSION_FIRST = 2;
const SNAPSHOT_VERSION_BEFORE_ACCESS = 3;
const SNAPSHOT_VERSION_BEFORE_TICKETS = 4;
const SNAPSHOT_VERSION_BEFORE_KAFKA = 5;
const SNAPSHOT_VERSION_BEFORE_ARCHIVE = 6;
const SNAPSHOT_VERSION_BEFORE_GROWTH = 7;
const SNAPSHOT_VERSION_BEFORE_RETENTION = 8;
const SNAPSHOT_VERSION_BEFORE_PINS = 9;
const SNAPSHOT_VERSION_BEFORE_EXTERNAL = 10;
const SNAPSHOT_VERSION = 11;
const PINNED_IDS = listOf(INTEGER);
const RETENTIONS = listOf(SERVER_RETENTION);
const FIRST_REPLICA_ID = CATALOGUE_REPLICA_ID + 1;
/** The highest replication factor that a topic can have. */
const REPLICA_COUNT_MAX = TOPIC_SETTINGS.replicationFactor.max;

/** No cluster makes so many topics, and ids remain for those of the next thousand years. */
const TOPICS_SKIPPED_MAX = 2 ** 40;

/** See {@link CatalogueState.topicsBefore}. */
const WRAPPED_COUNT_MIN = 2 ** 31;
const WRAPPED_COUNTS = 2 ** 30;

const NOWHERE: PartitionPlacement = { initial: [], replicas: [], leaving: [], placementVersion: 0 };

/**
 * The state machine of `_cluster`: which servers belong to the cluster, which topics there are, and
 * where their replicas shall be. Deterministic, as PartitionState is. Applying a command changes only
 * this; on each node a reconciler makes and removes replicas, and the leader of each partition brings its
 * membership to what is wanted. Ids are counted up and never given twice: one below the next that is
 * not listed was given, and is of no use any more.
 */
export class CatalogueState {
  #clusterId = "";
  #featureLevel = LEVELS.initial;
  #members = new Map<string, Member>();
  /** {@link #members} in id order; undefined after a change. */
  #membersInOrder: readonly Member[] | undefined;
  /** Ids of members that were removed: they never come back. */
  #removed = new Set<string>();
  #cluster = NOWHERE;
  #topics = new TopicTable();
  /** Who may do what. Empty below {@link LEVELS.access}. */
  readonly access = new AccessState();
  #kafka = new KafkaState();
  #externalAddresses = new MemberAddresses();
  #archive = new ArchiveState();
  /** By node ID, of the members that have a default limit. */
  #retentions = new Map<string, ServerRetention>();
  #nextTopicId: number;
  #skippedIds: SkippedIds = [];
  #nextReplicaId = FIRST_REPLICA_ID;
  #lastTimeUs = 0;
  /** Changes whenever the state may have changed, for caches. It is not replicated. */
  revision = 0;

  /** @param firstTopicId where ids of topics begin; a state that is read, or comes from a leader, has its own */
  constructor(firstTopicId = 1) {
    this.#nextTopicId = firstTopicId;
  }

  /** Empty before the cluster is founded. */
  get clusterId(): string {
    return this.#clusterId;
  }

  /** The level in force: every member knows it, and it never falls. See `members.ts`. */
  get featureLevel(): number {
    return this.#featureLevel;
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
    return this.#kafka;
  }

  get archive(): ArchiveState {
    return this.#archive;
  }

  /** Empty if the member has announced no external listener. */
  externalAddressOf(nodeId: string): string {
    return this.#externalAddresses.of(nodeId);
  }

  /** A member's default retention. It has no limits until the member has announced them. */
  retentionOf(nodeId: string): RetentionLimits {
    return this.#retentions.get(nodeId) ?? NO_RETENTION;
  }

  /** In id order. */
  members(): readonly Member[] {
    this.#membersInOrder ??= [...this.#members.values()].sort((left, right) =>
      left.nodeId < right.nodeId ? -1 : 1,
    );
    return this.#membersInOrder;
  }

  member(nodeId: string): Member | undefined {
    return this.#members.get(nodeId);
  }

  /** True for the id of a removed member, which never comes back. */
  isRemoved(nodeId: string): boolean {
    return this.#removed.has(nodeId);
  }

  /** In the order in which they were removed. */
  get removedNodeIds(): readonly string[] {
    return [...this.#removed];
  }

  /**
   * True for an id that a topic has or had. Ids begin anywhere, and the default topic is made first.
   */
  wasGiven(topicId: number): boolean {
    return topicId >= this.firstTopicId && topicId < this.#nextTopicId;
  }

  /**
   * True when this catalogue has created the topic and has deleted it. A catalogue from an old data directory does not
   * know the later topics of its cluster: their ids are above its own, or among those that a restore has skipped.
   */
  wasDeleted(topicId: number): boolean {
    const isSkipped = this.#skippedIds.some(([first, end]) => topicId >= first && topicId < end);
    const exists = (this.partitionedById(topicId) ?? this.byId(topicId)) !== undefined;
    return this.wasGiven(topicId) && !isSkipped && !exists;
  }

  /** Id of the topic that is always there. */
  get firstTopicId(): number {
    return this.#topics.get(DEFAULT_TOPIC_NAME)?.id ?? this.#nextTopicId;
  }

  /** How many IDs topics and partitions have taken, or restores have skipped, so far. */
  get topicsMade(): number {
    return this.topicsBefore(this.#nextTopicId);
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
    return this.#nextTopicId;
  }

  get nextReplicaId(): number {
    return this.#nextReplicaId;
  }

  /** The placement of `_cluster`, of which every member holds a replica. */
  get cluster(): PartitionPlacement {
    return this.#cluster;
  }

  /** Also of `_cluster`. Undefined when there is no such topic. */
  partition(partitionId: number): PartitionPlacement | undefined {
    return partitionId === CATALOGUE_PARTITION_ID ? this.#cluster : this.#topics.byId(partitionId);
  }

  /** A topic with one partition, or a partition by its name. Undefined for the name of a partitioned topic. */
  get(name: string): CatalogueEntry | undefined {
    return this.#topics.get(name);
  }

  byId(topicId: number): CatalogueEntry | undefined {
    return this.#topics.byId(topicId);
  }

  partitioned(name: string): PartitionedTopic | undefined {
    return this.#topics.partitioned(name);
  }

  /** See {@link TopicTable.partitionedById}. */
  partitionedById(topicId: number): PartitionedTopic | undefined {
    return this.#topics.partitionedById(topicId);
  }

  /** See {@link TopicTable.partitionsOf}. It is empty for the server's own topics. */
  partitionsOf(name: string): readonly CatalogueEntry[] {
    return isServerTopic(name) ? [] : this.#topics.partitionsOf(name);
  }

  /** A partitioned topic counts once. */
  get topicCount(): number {
    return this.#topics.topicCount;
  }

  /** The partitions of the clients' topics. */
  get partitionCount(): number {
    return this.#topics.partitionCount;
  }

  /** As {@link list}, but with one name for a partitioned topic, and without the server's own topics. */
  topicNames(options: TopicFilter): string[] {
    return this.#topics.topicNames(options);
  }

  /** Replicas of topics that a node holds, or shall hold. */
  replicaCount(nodeId: string): number {
    return this.#topics.replicaCount(nodeId);
  }

  /** See {@link TopicTable.replicationFactors}. */
  replicationFactors(): number[] {
    return this.#topics.replicationFactors();
  }

  /** The partitions of all topics, in name order (by UTF-16 units, which for names is byte order). */
  entries(): readonly CatalogueEntry[] {
    return this.#topics.all();
  }

  /** As {@link entries}, without the server's own topics. */
  clientEntries(): readonly CatalogueEntry[] {
    return this.entries().filter(({ name }) => !isServerTopic(name));
  }

  /** Entries whose names begin with `prefix` and come after `after`, at most `limit`. */
  list(options: TopicFilter): CatalogueEntry[] {
    return this.#topics.list(options);
  }

  /** Applies a command. Commands come in order, each once. */
  apply(command: CatalogueCommand): CatalogueOutcome {
    const { featureLevel, nextTopicId, nextReplicaId, clusterId } = this;
    this.revision += 1;
    const outcome = this.#apply(command);
    assertShared(this.#featureLevel >= featureLevel, "The cluster's feature level fell");
    assertShared(this.#nextTopicId >= nextTopicId, "A topic ID would be assigned twice");
    assertShared(this.#nextReplicaId >= nextReplicaId, "A replica ID would be assigned twice");
    assertShared(clusterId === "" || this.#clusterId === clusterId, "The cluster's ID changed");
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
      case "delete":
        return deleteTopic(this.#topics, command);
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
        return this.#setAddress(this.#kafka.addresses, command) ?? { kind: "kafkaChanged" };
      case "externalAddress":
        return this.#setAddress(this.#externalAddresses, command) ?? { kind: "addressAnnounced" };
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
    if (this.#clusterId !== "") return refuse("CLUSTER_FOUNDED", { clusterId: this.#clusterId });
    const field = SERVER_TEXTS.nodeId.test(clusterId) ? brokenField(server) : "clusterId";
    if (field !== undefined) return refuse("FIELD_INVALID", { field });
    this.#clusterId = clusterId;
    const place = { nodeId: server.nodeId, role: "voter" } as const;
    this.#cluster = newPartition([place], () => CATALOGUE_REPLICA_ID);
    const member = newMember(server, CATALOGUE_REPLICA_ID);
    this.#setMember(member);
    this.#featureLevel = Math.max(this.#featureLevel, server.featureLevel);
    return { kind: "founded", member };
  }

  #addServer(server: ServerInfo): CatalogueOutcome {
    const { nodeId } = server;
    if (this.#clusterId === "") return refuse("CLUSTER_NOT_FOUNDED", {});
    const field = brokenField(server);
    if (field !== undefined) return refuse("FIELD_INVALID", { field });
    if (this.#removed.has(nodeId)) return refuse("SERVER_REMOVED", { serverId: nodeId });
    if (isTooOld(server, this.#featureLevel)) return tooOld(server, this.#featureLevel);
    const known = this.#members.get(nodeId);
    if (known !== undefined) return this.#moveServer(known, server);
    if (this.#members.size >= MEMBER_COUNT_MAX) {
      return refuse("SERVER_LIMIT", { serverCountMax: MEMBER_COUNT_MAX });
    }
    // The removed ones count too, so that a member can always be removed.
    if (this.#members.size + this.#removed.size >= KNOWN_SERVER_COUNT_MAX) {
      return refuse("SERVER_LIMIT", { serverCountMax: KNOWN_SERVER_COUNT_MAX });
    }
    const clusterReplicaId = this.#giveReplicaId();
    const learner = { nodeId, role: "learner" } as const;
    const places = [...this.#cluster.replicas, learner];
    this.#cluster = changePartition(this.#cluster, places, () => clusterReplicaId);
    const member = newMember(server, clusterReplicaId);
    this.#setMember(member);
    return { kind: "serverAdded", member, isNew: true };
  }

  #updateServer({ nodeId, state, zone }: CommandOf<"updateServer">): CatalogueOutcome {
    const known = this.#members.get(nodeId);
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
    if (!this.#members.has(nodeId)) return refuse("SERVER_NOT_FOUND", { serverId });
    const held = this.entries().filter((entry) => placeOn(entry, nodeId) !== undefined);
    if (held.length > 0 && !force) {
      return refuse("SERVER_HAS_REPLICAS", { serverId, replicaCount: held.length });
    }
    const rest = withoutNode(this.#cluster, nodeId);
    // What has no voter left is lost: not even force does that.
    if (!isPlacement(rest.replicas)) {
      return refuse("QUORUM_AT_RISK", { serverId, topic: CLUSTER_TOPIC_NAME });
    }
    const changed = held.map((entry) => withoutNode(entry, nodeId));
    const lost = changed.find(({ replicas }) => !isPlacement(replicas));
    if (lost !== undefined) return refuse("QUORUM_AT_RISK", { serverId, topic: lost.name });
    for (const entry of changed) this.#topics.set(entry);
    this.#cluster = rest;
    this.#members.delete(nodeId);
    this.access.forgetServer(nodeId);
    this.#retentions.delete(nodeId);
    this.#kafka.addresses.set(nodeId, "");
    this.#externalAddresses.set(nodeId, "");
    this.#archive.forgetServer(nodeId, this.#members.size);
    this.#membersInOrder = undefined;
    this.#removed.add(nodeId);
    return { kind: "serverRemoved" };
  }

  #topicHost(clockUs: number): TopicHost {
    return {
      topics: this.#topics,
      canHold: (places) => this.#canHold(places),
      giveReplicaId: () => this.#giveReplicaId(),
      topicsBefore: (topicId) => this.topicsBefore(topicId),
      giveIds: (count) => {
        this.#lastTimeUs = Math.max(clockUs, this.#lastTimeUs);
        this.#nextTopicId += count;
        return { id: this.#nextTopicId - count, createTimeUs: this.#lastTimeUs };
      },
    };
  }

  #target({ topicId, replicationFactor }: CommandOf<"target">): CatalogueOutcome {
    const entry = this.#topics.byId(topicId);
    if (entry === undefined) return refuse("PLACEMENT_STALE", { topicId });
    if (replicationFactor > REPLICA_COUNT_MAX) {
      return refuse("FIELD_INVALID", { field: "replicationFactor" });
    }
    this.#topics.set({ ...entry, replicationFactor });
    return { kind: "targeted" };
  }

  #place(command: CommandOf<"place" | "pin">): CatalogueOutcome {
    const { kind, partitionId, placementVersion, places } = command;
    const { featureLevel } = this;
    if (kind === "pin" && featureLevel < LEVELS.pinnedPlacement)
      return refuse("FEATURE_LEVEL_LOW", { featureLevel, featureLevelMin: LEVELS.pinnedPlacement });
    const partition = this.partition(partitionId);
    if (partition?.placementVersion !== placementVersion || !this.#canHold(places, partitionId)) {
      return refuse("PLACEMENT_STALE", { topicId: partitionId });
    }
    if (isSamePlacement(partition.replicas, places)) return { kind: "placed", partition };
    const changed = changePartition(partition, places, () => this.#giveReplicaId());
    this.#setPartition(partitionId, changed);
    this.#topics.setPinned(partitionId, kind === "pin");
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

  /** The others decide without it, so they must be a majority, and no change may be in progress. */
  #replace({ partitionId, placementVersion, replicaId }: CommandOf<"replace">): CatalogueOutcome {
    const entry = this.#topics.byId(partitionId);
    const lost = entry?.replicas.find((place) => place.replicaId === replicaId);
    if (entry?.placementVersion !== placementVersion || lost === undefined) {
      return refuse("PLACEMENT_STALE", { topicId: partitionId });
    }
    const voters = entry.replicas.filter(({ role }) => role === "voter");
    const others = voters.filter((place) => place !== lost);
    if (entry.leaving.length > 0 || others.length <= voters.length / 2) {
      return refuse("QUORUM_AT_RISK", { serverId: lost.nodeId, topic: entry.name });
    }
    const partition = replaceReplica(entry, replicaId, this.#giveReplicaId());
    this.#setPartition(partitionId, partition);
    return { kind: "placed", partition };
  }

  #raise({ featureLevel }: CommandOf<"raise">): CatalogueOutcome {
    const refusal = this.refusalOfLevel(featureLevel);
    if (refusal !== undefined) return refusal;
    this.#featureLevel = Math.max(this.#featureLevel, featureLevel);
    return { kind: "raised", featureLevel: this.#featureLevel };
  }

  #changeAccess(change: AccessCommand, clockUs: number, earliestUs = clockUs): CatalogueOutcome {
    const { featureLevel } = this;
    const featureLevelMin = change.kind === "ticketKey" ? LEVELS.tickets : LEVELS.access;
    if (featureLevel >= featureLevelMin) return this.access.apply(change, clockUs, earliestUs);
    return refuse("FEATURE_LEVEL_LOW", { featureLevel, featureLevelMin });
  }

  #skip({ topicsBefore }: CommandOf<"skip">): CatalogueOutcome {
    if (topicsBefore > TOPICS_SKIPPED_MAX) {
      return refuse("FIELD_INVALID", { field: "topicsBefore" });
    }
    const nextTopicId = Math.max(this.#nextTopicId, this.firstTopicId + topicsBefore);
    if (this.featureLevel >= LEVELS.skippedIds) {
      this.#skippedIds = withSkipped(this.#skippedIds, this.#nextTopicId, nextTopicId);
    }
    this.#nextTopicId = nextTopicId;
    return { kind: "skipped" };
  }

  #setAddress(
    addresses: MemberAddresses,
    { nodeId, address }: CommandOf<"kafkaAddress" | "externalAddress">,
  ): Refusal | undefined {
    if (!this.#members.has(nodeId)) return refuse("SERVER_NOT_FOUND", { serverId: nodeId });
    if (!SERVER_TEXTS.address.test(address)) return refuse("FIELD_INVALID", { field: "address" });
    addresses.set(nodeId, address);
    return undefined;
  }

  #changeKafkaGroup(change: CommandOf<"kafkaGroup">): CatalogueOutcome {
    const limit = this.#kafka.groups.change(change);
    if (limit === undefined) return { kind: "kafkaChanged" };
    return refuse("GROUP_LIMIT", { limit: `kafka ${limit}`, limitMax: STORED_GROUP_LIMITS[limit] });
  }

  #announceArchive(server: CommandOf<"archive">): CatalogueOutcome {
    const { featureLevel } = this;
    if (featureLevel < LEVELS.archiveState)
      return refuse("FEATURE_LEVEL_LOW", { featureLevel, featureLevelMin: LEVELS.archiveState });
    if (!this.#members.has(server.nodeId))
      return refuse("SERVER_NOT_FOUND", { serverId: server.nodeId });
    this.#archive.announce(server, this.#members.size);
    return { kind: "archiveAnnounced" };
  }

  #announceRetention({
    nodeId,
    retentionAgeMs,
    retentionBytes,
  }: ServerRetention): CatalogueOutcome {
    const { featureLevel } = this;
    if (featureLevel < LEVELS.retention)
      return refuse("FEATURE_LEVEL_LOW", { featureLevel, featureLevelMin: LEVELS.retention });
    if (!this.#members.has(nodeId)) return refuse("SERVER_NOT_FOUND", { serverId: nodeId });
    const announced = { nodeId, retentionAgeMs, retentionBytes };
    if (isSameRetention(announced, NO_RETENTION)) this.#retentions.delete(nodeId);
    else this.#retentions.set(nodeId, announced);
    return { kind: "retentionAnnounced" };
  }

  /** True when a topic can be at these places; `_cluster` is on every member. */
  #canHold(places: readonly WantedPlace[], partitionId?: number): boolean {
    const isCluster = partitionId === CATALOGUE_PARTITION_ID;
    const countMax = isCluster ? this.#members.size : REPLICA_COUNT_MAX;
    if (places.length > countMax || (isCluster && places.length < countMax)) return false;
    return isPlacement(places) && places.every(({ nodeId }) => this.#members.has(nodeId));
  }

  #setPartition(partitionId: number, partition: PartitionPlacement): void {
    const entry = this.#topics.byId(partitionId);
    const isKnown = entry !== undefined || partitionId === CATALOGUE_PARTITION_ID;
    assertShared(isKnown, "Partition %s was placed, but does not exist", partitionId);
    if (entry === undefined) this.#cluster = partition;
    else this.#topics.set({ ...entry, ...partition });
  }

  #setMember(member: Member): void {
    this.#members.set(member.nodeId, member);
    this.#membersInOrder = undefined;
  }

  #giveReplicaId(): number {
    this.#nextReplicaId += 1;
    return this.#nextReplicaId - 1;
  }

  /** Becomes what `other` is, which is not used afterwards: a leader's snapshot takes the place of what was applied here. */
  become(other: CatalogueState): void {
    this.revision += 1;
    this.#clusterId = other.#clusterId;
    this.#featureLevel = other.#featureLevel;
    this.#members = other.#members;
    this.#membersInOrder = undefined;
    this.#removed = other.#removed;
    this.#cluster = other.#cluster;
    this.#topics = other.#topics;
    this.access.become(other.access);
    this.#kafka = other.#kafka;
    this.#externalAddresses = other.#externalAddresses;
    this.#archive = other.#archive;
    this.#retentions = other.#retentions;
    this.#nextTopicId = other.#nextTopicId;
    this.#skippedIds = other.#skippedIds;
    this.#nextReplicaId = other.#nextReplicaId;
    this.#lastTimeUs = other.#lastTimeUs;
  }

  /**
   * The state as a checkpoint holds it:
   *
   *     [version u8 = 11][feature level varint][next topic id varint][next replica id varint]
   *     [last time varint]
   *     [cluster id: length varint, UTF-8][placement of _cluster: see PARTITION]
   *     [member count varint] and per member, by id: [server: see SERVER][state u8]
   *     [count varint] and the removed ids
   *     [access: see AccessState.write]
   *     [keys for tickets: see AccessState.writeTicketKeys]
   *     [Kafka's state: see KafkaState.write]
   *     [the continuous archive: see ArchiveState.write]
   *     [count varint] and the default retention of members: see SERVER_RETENTION
   *     [count varint] and the IDs of the pinned partitions
   *     [the external addresses: see MemberAddresses.write]
   *     [the topics that have grown: see TopicTable.writeGenerations]
   *     [topic count varint] and the topics by name: see TOPIC_ENTRY
   *     [skipped topic ids, from feature level 8 on: see writeSkipped]
   *
   * If no member has an external address, those are left out and the version is 10.
   * If no partition is pinned either, that list is left out and the version is 9. If no member has a default retention either,
   * that list is left out too and the version is 8, or 7 if no topic has grown.
   * At feature levels 10 and 11 the version is 6, and the archive is left out.
   * At level 9 the version is 5, and Kafka's state is left out too. At levels 3 to 8 the version is 4, and the keys
   * for tickets are left out too. At level 2 the version is 3, and access is left out too.
   * At level 1 the version is 2, and the level is left out as well.
   */
  encode(): Uint8Array {
    const writer = this.#writeHead(new ByteWriter());
    for (const entry of this.entries()) TOPIC_ENTRY.write(writer, entry);
    return writeSkipped(writer, this.#skippedIds).finish();
  }

  /** Length of what {@link encode} gives, known without looking at every topic. */
  get encodedBytes(): number {
    const others = writeSkipped(this.#writeHead(new ByteWriter()), this.#skippedIds);
    return others.bytes.length + this.#topics.encodedBytes;
  }

  #writeHead(writer: ByteWriter): ByteWriter {
    const { featureLevel } = this;
    const olderVersion = this.#topics.hasGenerations
      ? SNAPSHOT_VERSION_BEFORE_RETENTION
      : versionOf(featureLevel);
    const unpinnedVersion = this.#retentions.size > 0 ? SNAPSHOT_VERSION_BEFORE_PINS : olderVersion;
    const pinnedIds = this.#topics.pinnedIds();
    const internalVersion =
      pinnedIds.length > 0 ? SNAPSHOT_VERSION_BEFORE_EXTERNAL : unpinnedVersion;
    const version = this.#externalAddresses.size > 0 ? SNAPSHOT_VERSION : internalVersion;
    writer.u8(version);
    if (featureLevel >= LEVELS.versionGuard) writer.varint(featureLevel);
    writer.varint(this.#nextTopicId).varint(this.#nextReplicaId).varint(this.#lastTimeUs);
    PARTITION.write(writer.text(this.#clusterId), this.#cluster);
    writer.varint(this.#members.size);
    for (const member of this.members()) {
      SERVER.write(writer, member);
      MEMBER_STATE.write(writer, member.state);
    }
    writer.varint(this.#removed.size);
    for (const nodeId of this.#removed) writer.text(nodeId);
    if (featureLevel >= LEVELS.access) this.access.write(writer);
    if (featureLevel >= LEVELS.tickets) this.access.writeTicketKeys(writer);
    if (featureLevel >= LEVELS.kafka) this.#kafka.write(writer);
    if (featureLevel >= LEVELS.archiveState) this.#archive.write(writer);
    if (version > SNAPSHOT_VERSION_BEFORE_RETENTION)
      RETENTIONS.write(writer, [...this.#retentions.values()]);
    if (version > SNAPSHOT_VERSION_BEFORE_PINS) PINNED_IDS.write(writer, pinnedIds);
    if (version > SNAPSHOT_VERSION_BEFORE_EXTERNAL) this.#externalAddresses.write(writer);
    if (version > SNAPSHOT_VERSION_BEFORE_GROWTH) this.#topics.writeGenerations(writer);
    return writer.varint(this.#topics.size);
  }

  /** Reads what {@link encode} wrote. @throws MalformedBytesError; NewerFormatError for an unknown version */
  static decode(bytes: Uint8Array): CatalogueState {
    const reader = new ByteReader(bytes);
    const version = reader.u8();
    if (version < SNAPSHOT_VERSION_FIRST || version > SNAPSHOT_VERSION) {
      throw new NewerFormatError(`The cluster metadata has the unknown version ${version}`);
    }
    const state = new CatalogueState();
    if (version > SNAPSHOT_VERSION_FIRST) state.#featureLevel = reader.varint();
    state.#nextTopicId = reader.varint();
    state.#nextReplicaId = reader.varint();
    state.#lastTimeUs = reader.varint();
    state.#readServers(reader);
    if (version > SNAPSHOT_VERSION_BEFORE_ACCESS) state.access.become(AccessState.read(reader));
    if (version > SNAPSHOT_VERSION_BEFORE_TICKETS) state.access.readTicketKeys(reader);
    if (version > SNAPSHOT_VERSION_BEFORE_KAFKA) state.#kafka = KafkaState.read(reader);
    if (version > SNAPSHOT_VERSION_BEFORE_ARCHIVE) state.#archive = ArchiveState.read(reader);
    if (version > SNAPSHOT_VERSION_BEFORE_RETENTION)
      state.#retentions = new Map(RETENTIONS.read(reader).map((one) => [one.nodeId, one]));
    const pinnedIds = version > SNAPSHOT_VERSION_BEFORE_PINS ? PINNED_IDS.read(reader) : [];
    if (version > SNAPSHOT_VERSION_BEFORE_EXTERNAL) state.#externalAddresses.read(reader);
    state.#topics.read(reader, version > SNAPSHOT_VERSION_BEFORE_GROWTH);
    for (const id of pinnedIds) state.#topics.setPinned(id, true);
    if (state.featureLevel >= LEVELS.skippedIds) state.#skippedIds = readSkipped(reader);
    if (reader.remaining > 0) {
      throw new MalformedBytesError(`The cluster metadata has ${reader.remaining} trailing bytes`);
    }
    return state;
  }

  #readServers(reader: ByteReader): void {
    this.#clusterId = reader.text();
    this.#cluster = PARTITION.read(reader);
    for (let left = reader.varint(); left > 0; left -= 1) {
      const server = SERVER.read(reader);
      const place = placeOn(this.#cluster, server.nodeId);
      if (place === undefined) {
        throw new MalformedBytesError(
          `Member ${server.nodeId} has no replica of the cluster metadata`,
        );
      }
      const state = MEMBER_STATE.read(reader);
      this.#setMember({ ...server, state, clusterReplicaId: place.replicaId });
    }
    for (let left = reader.varint(); left > 0; left -= 1) this.#removed.add(reader.text());
  }
}

/** Only what is known of a server: the command may have come from an object with more. */
function newMember(server: ServerInfo, clusterReplicaId: number): Member {
  const { nodeId, address, zone, version, featureLevel, folderNonce } = server;
  const info = { nodeId, address, zone, version, featureLevel, folderNonce };
  return { ...info, state: "active", clusterReplicaId };
}

function isTooOld(server: ServerInfo, featureLevel: number): boolean {
  return featureLevel >= LEVELS.versionGuard && server.featureLevel < featureLevel;
}

function tooOld({ nodeId, featureLevel }: ServerInfo, wanted: number): Refusal {
  const levels = { featureLevel, featureLevelMin: wanted };
  return refuse("SERVER_TOO_OLD", { serverId: nodeId, ...levels });
}

function versionOf(featureLevel: number): number {
  if (featureLevel < LEVELS.versionGuard) return SNAPSHOT_VERSION_FIRST;
  if (featureLevel < LEVELS.access) return SNAPSHOT_VERSION_BEFORE_ACCESS;
  if (featureLevel < LEVELS.tickets) return SNAPSHOT_VERSION_BEFORE_TICKETS;
  if (featureLevel < LEVELS.kafka) return SNAPSHOT_VERSION_BEFORE_KAFKA;
  return featureLevel < LEVELS.archiveState
    ? SNAPSHOT_VERSION_BEFORE_ARCHIVE
    : SNAPSHOT_VERSION_BEFORE_GROWTH;
}
