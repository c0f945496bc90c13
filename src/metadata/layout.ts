import { parsePartitionName } from "../base/partitions.ts";
import { CLUSTER_TOPIC_NAME, TRANSACTIONS_TOPIC_NAME } from "../topics/definitions/names.ts";
import { CATALOGUE_PARTITION_ID, type CatalogueState } from "./catalogue-state.ts";
import type { CatalogueEntry } from "./catalogue-topics.ts";
import type { Member, PartitionPlacement } from "./members.ts";
import { systemVoterCount } from "./system-voters.ts";

export interface PlannedPartition extends Omit<PartitionPlacement, "initial"> {
  readonly partitionId: number;
  readonly name: string;
  /** The name of its partitioned topic, if it belongs to one. */
  readonly topic: string | undefined;
  /** How many servers shall hold it, if there are so many. Of `_cluster`, which all hold: how many shall vote. */
  readonly replicationFactor: number;
  /** See `CatalogueEntry.isPinned`. */
  readonly isPinned: boolean;
}

/** See `PreferredLeaders`. */
interface LeaderPreference {
  of(partitionId: number): string | undefined;
}

export interface KnownServers {
  readonly isUp: (nodeId: string) => boolean;
  /** The servers that have been down for longer than a restart takes. Only the catalogue's leader tracks them. */
  readonly dead?: ReadonlySet<string> | undefined;
  /** Node that leads the partition; undefined: not known. */
  readonly leaderOf: (partitionId: number) => string | undefined;
}

/** The cluster as plans see it. What it costs to make does not depend on how many topics there are. */
export class ClusterLayout {
  readonly #state: CatalogueState;
  readonly #replicationFactor: number;
  readonly known: KnownServers;
  readonly preferred: LeaderPreference;

  /** @param replicationFactor of topics that have none of their own */
  constructor(
    state: CatalogueState,
    replicationFactor: number,
    known: KnownServers,
    preferred: LeaderPreference,
  ) {
    this.#state = state;
    this.#replicationFactor = replicationFactor;
    this.known = known;
    this.preferred = preferred;
  }

  get members(): readonly Member[] {
    return this.#state.members();
  }

  /** How many voters a system partition shall have, if there are so many servers. See `system-voters.ts`. */
  get systemFactor(): number {
    const factors = this.#state.replicationFactors().map((own) => own || this.#replicationFactor);
    return systemVoterCount(this.members, Math.max(0, ...factors));
  }

  /** How many servers shall hold a partition, if there are so many. */
  factorOf({
    name,
    replicationFactor,
  }: Pick<CatalogueEntry, "name" | "replicationFactor">): number {
    if (name === TRANSACTIONS_TOPIC_NAME) return this.systemFactor;
    return replicationFactor || this.#replicationFactor;
  }

  /** Replicas of topics that a member holds, or shall hold. */
  replicaCount(nodeId: string): number {
    return this.#state.replicaCount(nodeId);
  }

  /** The replicas of a partitioned topic, by member. */
  sharesOf(topic: string): Map<string, number> {
    const shares = new Map<string, number>();
    for (const { replicas } of this.#state.partitionsOf(topic)) {
      for (const { nodeId } of replicas) shares.set(nodeId, (shares.get(nodeId) ?? 0) + 1);
    }
    return shares;
  }

  /** The ID that the next topic gets. */
  get nextTopicId(): number {
    return this.#state.nextTopicId;
  }

  /** All partitions, `_cluster` first. */
  partitions(): PlannedPartition[] {
    return [this.#cluster, ...this.topics()];
  }

  topics(): PlannedPartition[] {
    return this.#state.entries().map((entry) => this.#topic(entry));
  }

  /** A topic, or `_cluster`. Undefined when there is none with that id. */
  partition(partitionId: number): PlannedPartition | undefined {
    if (partitionId === CATALOGUE_PARTITION_ID) return this.#cluster;
    const entry = this.#state.byId(partitionId);
    return entry && this.#topic(entry);
  }

  #topic(entry: CatalogueEntry): PlannedPartition {
    const { id: partitionId, name, placementVersion, replicas, leaving, isPinned = false } = entry;
    const topic = parsePartitionName(name)?.topic;
    const replicationFactor = this.factorOf(entry);
    return {
      partitionId,
      name,
      topic,
      placementVersion,
      replicas,
      leaving,
      replicationFactor,
      isPinned,
    };
  }

  get #cluster(): PlannedPartition {
    const placement = this.#state.cluster;
    const [partitionId, name] = [CATALOGUE_PARTITION_ID, CLUSTER_TOPIC_NAME];
    return {
      ...placement,
      partitionId,
      name,
      topic: undefined,
      replicationFactor: this.systemFactor,
      isPinned: false,
    };
  }
}
