import type { LogFields, Logger } from "../../base/environment.ts";
import { CATALOGUE_PARTITION_ID, type CatalogueState } from "../../metadata/catalogue-state.ts";
import { PreferredLeaders } from "../../metadata/preferred-leaders.ts";
import { CLUSTER_TOPIC_NAME } from "../../topics/definitions/names.ts";
import type { LeaderPlace } from "../cluster-view.ts";
import type { LocalServer } from "../local-server.ts";
import type { JoinAnswer, NodeNetwork } from "../peers/peers.ts";

/** A replica here, as far as it tells who leads its partition. */
interface LedReplica {
  readonly partitionId: number;
  readonly raft: { readonly leaderReplicaId: number | undefined; readonly term: number };
}

/**
 * The members of the cluster as this server knows them: where they are, which replica is on which, and who leads. As
 * the catalogue says; before that is here, as the member said that let this server join.
 */
export class MemberDirectory {
  readonly preferredLeaders: PreferredLeaders;
  readonly #server: LocalServer;
  readonly #catalogue: CatalogueState;
  readonly #network: Pick<NodeNetwork, "isUp" | "clockOffsetUs">;
  readonly #addresses = new Map<string, string>();
  readonly #clusterReplicas = new Map<number, string>();
  /** New addresses of members that the catalogue does not have yet, with the address that it had then. */
  readonly #moved = new Map<string, { readonly to: string; readonly from: string }>();

  constructor(server: LocalServer, catalogue: CatalogueState, network: NodeNetwork) {
    this.#server = server;
    this.#catalogue = catalogue;
    this.#network = network;
    this.preferredLeaders = new PreferredLeaders(catalogue);
  }

  learn({ members }: JoinAnswer): void {
    for (const { nodeId, address, clusterReplicaId } of members) {
      this.#addresses.set(nodeId, address);
      this.#clusterReplicas.set(clusterReplicaId, nodeId);
    }
  }

  /**
   * Notes the new address of a member. When most members have moved, they must find each other before the catalogue can be
   * changed.
   */
  moved(nodeId: string, to: string): void {
    const from = this.#catalogue.member(nodeId)?.address;
    if (from === undefined || to === "") return;
    if (from === to) this.#moved.delete(nodeId);
    else this.#moved.set(nodeId, { to, from });
  }

  /** `host:port`; undefined for one that is no member. */
  addressOf(nodeId: string): string | undefined {
    const known = this.#catalogue.member(nodeId)?.address;
    const moved = this.#moved.get(nodeId);
    // Until the catalogue has another address.
    if (moved !== undefined && moved.from === known) return moved.to;
    const address = known ?? this.#addresses.get(nodeId);
    return address === "" ? undefined : address;
  }

  otherAddresses(): readonly string[] {
    const others = this.#catalogue
      .members()
      .filter(({ nodeId, address }) => nodeId !== this.#server.nodeId && address !== "");
    return others.map(({ address }) => address);
  }

  /** Whether a member has been heard of lately, as this server itself always has; undefined: not known yet. */
  isUp(nodeId: string): boolean | undefined {
    return this.#network.isUp(nodeId);
  }

  /** What the clocks of other members are ahead of ours in microseconds, as far as it is known. */
  clockOffsetsUs(): readonly number[] {
    const offsets = this.#catalogue
      .members()
      .map(({ nodeId }) => this.#network.clockOffsetUs(nodeId));
    return offsets.filter((offsetUs) => offsetUs !== undefined);
  }

  nodeOf(partitionId: number, replicaId: number): string | undefined {
    const partition = this.#catalogue.partition(partitionId);
    const isIt = (place: { readonly replicaId: number }) => place.replicaId === replicaId;
    const place = partition?.replicas.find(isIt) ?? partition?.leaving.find(isIt);
    if (place !== undefined) return place.nodeId;
    return partitionId === CATALOGUE_PARTITION_ID
      ? this.#clusterReplicas.get(replicaId)
      : undefined;
  }

  /** True for a replica that belongs to its partition no more, or whose server was removed: neither comes back. */
  isGone(partitionId: number, replicaId: number): boolean {
    const state = this.#catalogue;
    if (state.partition(partitionId) === undefined || replicaId >= state.nextReplicaId)
      return false;
    const nodeId = this.nodeOf(partitionId, replicaId);
    return nodeId === undefined || state.isRemoved(nodeId);
  }

  /** The leader of a partition, as its replica here knows it. */
  leaderOf({ partitionId, raft }: LedReplica): LeaderPlace | undefined {
    const { leaderReplicaId, term } = raft;
    if (leaderReplicaId === undefined) return undefined;
    const nodeId = this.nodeOf(partitionId, leaderReplicaId);
    if (nodeId === undefined) return undefined;
    const isHere = nodeId === this.#server.nodeId;
    const address = isHere ? this.#server.address : this.addressOf(nodeId);
    return address === undefined ? undefined : { nodeId, address, term };
  }
}

/** Fields that name a replica of the topic in `topicId`, and how the log calls the server that has it. */
const REPLICA_FIELDS: Readonly<Record<string, string>> = {
  replicaId: "server",
  fromReplica: "fromServer",
  toReplica: "toServer",
};

/**
 * Puts the names of topics and servers in the place of the ids that the code below the catalogue knows. An id stays
 * where it has no name, as that of a topic that was deleted.
 */
export function namingLogger(
  logger: Logger,
  catalogue: CatalogueState,
  directory: MemberDirectory,
): Logger {
  const named = (fields: LogFields | undefined): LogFields | undefined => {
    const partitionId = fields?.["topicId"];
    if (fields === undefined || typeof partitionId !== "number") return fields;
    const topic =
      partitionId === CATALOGUE_PARTITION_ID
        ? CLUSTER_TOPIC_NAME
        : catalogue.byId(partitionId)?.name;
    const entries = Object.entries(fields).map(([key, value]) => {
      if (key === "topicId" && topic !== undefined) return ["topic", topic];
      const name = REPLICA_FIELDS[key];
      if (name === undefined || typeof value !== "number") return [key, value];
      const server = directory.nodeOf(partitionId, value);
      return server === undefined ? [key, value] : [name, server];
    });
    return Object.fromEntries(entries);
  };
  return {
    debug: (message, fields) => logger.debug(message, named(fields)),
    info: (message, fields) => logger.info(message, named(fields)),
    warn: (message, fields, cause) => logger.warn(message, named(fields), cause),
    error: (message, fields, cause) => logger.error(message, named(fields), cause),
  };
}
