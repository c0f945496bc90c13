import type { Abortable } from "../../base/abortable.ts";
import type { Random } from "../../base/environment.ts";
import type { Generations } from "../../base/generations.ts";
import type { GroupParts, KafkaGroupChange } from "../../metadata/kafka-groups.ts";
import type { FileSystem } from "../../platform/file-system.ts";
import type { EffectiveSettings } from "../../topics/definitions/settings.ts";
import type { PartitionState } from "../../topics/state/partition-state.ts";
import type { CoordinatorMemory } from "../memory/coordinator-memory.ts";
import type { SendingProducer } from "../memory/producer-arrivals.ts";
import type { CommittedOffset, CommittedOffsets } from "./committed-offsets.ts";
import type { MissingTopics } from "./missing-topics.ts";
import type { ShareDeliveries } from "./share-deliveries.ts";

export interface KafkaBroker {
  /** The Raft ID of the server's replica of the catalogue. It is small, never changes, and is never given twice. */
  readonly id: number;
  readonly nodeId: string;
  /** Where Kafka's clients reach the server, as `host:port`. */
  readonly address: string;
  /** Empty if it has none. */
  readonly zone: string;
}

/** A whole topic, whether it is partitioned or not. */
export interface KafkaTopic {
  readonly name: string;
  /** The ID with which the topic was created, so that its UUID does not change when it grows. */
  readonly id: number;
  readonly generations?: Generations;
  readonly partitionCount: number;
}

/** The servers of a partition, by their broker IDs. */
export interface KafkaPartition {
  /** Undefined if no server that is up is known to lead it. */
  readonly leaderId: number | undefined;
  readonly replicas: readonly number[];
  /** The voters that are up. */
  readonly inSync: readonly number[];
  readonly offline: readonly number[];
}

/** A partition whose replicas are being moved, by broker IDs. */
export interface KafkaReassignment {
  readonly partitionIndex: number;
  /** Includes those that are added and removed. */
  readonly replicas: readonly number[];
  /** Those that do not vote yet. Only a server that has a replica knows them. */
  readonly addingReplicas: readonly number[];
  readonly removingReplicas: readonly number[];
}

export interface ReplicaSize {
  readonly partitionIndex: number;
  /** The bytes of its files. */
  readonly partitionSize: number;
}

/** A consumer group's progress in one topic, by its committed offsets. */
export interface KafkaGroupLag {
  readonly name: string;
  readonly lagRecords: number;
  /** The lag is a lower bound: a partition is unknown, or has records but no offset of the group. */
  readonly isIncomplete: boolean;
  /** The partitions in which it has an offset. */
  readonly partitionCount: number;
  /** The time of its latest commit. */
  readonly commitTimeUs: number;
}

export interface KafkaGroupLags {
  readonly groups: readonly KafkaGroupLag[];
  readonly unknownPartitions: readonly number[];
}

/** A partition, and one group's offset in it. */
export interface KafkaPartitionStatus {
  readonly firstOffset: number;
  readonly nextOffset: number;
  readonly committed: CommittedOffset | undefined;
  /** Undefined if it has records, but nothing is committed. */
  readonly lagRecords: number | undefined;
}

export interface KafkaGroupProgress {
  readonly total: KafkaGroupLag;
  /** The status of a partition that could not be read is undefined. */
  readonly partitions: readonly {
    readonly partition: number;
    readonly status: KafkaPartitionStatus | undefined;
  }[];
}

/** The cluster in the terms of Kafka's protocol, as this server knows it. `kafka-view.ts` implements it. */
export interface KafkaCluster {
  readonly self: KafkaBroker;
  readonly offsets: CommittedOffsets;
  readonly missingTopics: MissingTopics;
  readonly readReplicas: ReadReplicas;
  readonly shareDeliveries: ShareDeliveries;
  /** The broker that leads the catalogue; undefined if none that is up is known to. */
  readonly controllerId: number | undefined;
  readonly topicSettings: {
    readonly topicDefaults: EffectiveSettings;
    readonly topicCountMax: number;
  };
  /** Calls `append` in the same turn. @throws RATE_LIMITED if the producer is new to the partition, which has no room */
  admitProducer<T>(
    partitionId: number,
    producer: SendingProducer,
    append: () => Promise<T>,
  ): Promise<T>;
  /** The producers and transactions of the replica on this server. They may be outdated. */
  producerState(
    partitionId: number,
  ): Pick<PartitionState, "kafkaProducers" | "transactions" | "transactionalIds"> | undefined;
  /** Begins to coordinate groups in the catalogue's current term. @throws NOT_LEADER */
  beginCoordinating(): CoordinatorTerm;
  /** Creates the budgets for that term. */
  coordinatorMemory(term: CoordinatorTerm): CoordinatorMemory;
  /** A group as this server's catalogue has it. */
  storedGroup(group: string): GroupParts | undefined;
  storedGroups(): ReadonlyMap<string, GroupParts>;
  /** The share groups that have configs. */
  configuredGroups(): readonly string[];
  /** The configs that were set for a share group, as this server's catalogue has them. */
  groupConfigs(group: string): ReadonlyMap<string, string>;
  /** Changes them through the leader of the catalogue. An empty value deletes a config. */
  configureGroup(group: string, changes: ReadonlyMap<string, string>): Promise<void>;
  /**
   * Changes when a member of a consumer group gets records of a partition in which others wait for their keys, or may
   * wait for a quota. It covers the replicas on this server, also those that it does not lead.
   */
  backlogProgress(topic: string, group: string, member: string): number;
  /**
   * Waits a few seconds for the election of a controller, if transactions are in use. To send a transaction's offsets,
   * librdkafka asks only three times for the group's coordinator, within 300 ms, and then waits indefinitely.
   */
  awaitController(): Promise<void>;
  /** The servers that are not known to be down. During a fail-over of the controller, it may include the others. */
  brokers(): readonly KafkaBroker[];
  /** Finds a topic by its name or its ID, but not by those of a partition. */
  topic(key: string | number): KafkaTopic | undefined;
  /** The partitions of all topics together. */
  readonly partitionCount: number;
  topicNames(isShown: (name: string) => boolean): readonly string[];
  /** The partitions of a topic, in order. It waits briefly for the leaders of new ones. */
  partitions(topic: string): Promise<readonly KafkaPartition[]>;
  /** The groups with offsets in a topic, or in the partition with this name. Undefined if it does not exist. */
  lags(name: string): Promise<KafkaGroupLags | undefined>;
  /** The offsets of one group in a topic, or in the partition with this name. It does not wait for elections. */
  progress(name: string, group: string): Promise<KafkaGroupProgress>;
  /** A group's recent lag, oldest first. A sample is unknown unless it covers as many partitions as `total`. */
  lagHistory(topic: KafkaTopic, total: KafkaGroupLag): Promise<readonly (number | undefined)[]>;
  reassignments(topic: string): readonly KafkaReassignment[];
  /** The replicas of a topic that are open on this server. */
  replicaSizes(topic: string): readonly ReplicaSize[];
  diskSpace(): ReturnType<FileSystem["space"]>;
}

/** One term in which this server leads the catalogue, and therefore coordinates Kafka's groups. */
export interface CoordinatorTerm {
  readonly term: number;
  /** When this server was elected, in monotonic time. */
  readonly startMs: number;
  readonly random: Random;
  /** Aborted with NOT_LEADER when the term has ended, or {@link end} was called. */
  readonly ended: Abortable;
  /** Includes every change that any earlier term has stored. */
  groups(): ReadonlyMap<string, GroupParts>;
  /** A change is applied in this term or never. @throws NOT_LEADER, GROUP_LIMIT, and the errors of any proposal */
  save(change: KafkaGroupChange): Promise<void>;
  /** Resolves if a majority has confirmed, after the call, that the term lasts. @throws NOT_LEADER, NO_QUORUM */
  confirm(): Promise<void>;
  /** Handles an error of work that no request waits for, by the node's policy: a failed assertion stops the server. */
  tolerate(error: unknown): void;
  end(): void;
}

/** Which replica serves a consumer in a zone. The zone must not be empty. */
export interface ReadReplicas {
  /** On a follower: whether it serves the consumer. */
  servesHere(partitionId: number, zone: string): boolean;
  /** On the leader: the broker to which it sends the consumer, if any. */
  choose(partitionId: number, zone: string): Promise<number | undefined>;
  /** The broker ID of a server; undefined if it is down or not a member. */
  brokerIdOf(nodeId: string): number | undefined;
}
