import { type Decoded, INTEGER, listOf, struct, TEXT, wordOf } from "../base/codec.ts";

/*
 * Limits are part of the state machine: they decide what is refused, so every node must have the same.
 * Another value needs another version of the commands.
 */

/** Members of a cluster at one time. */
export const MEMBER_COUNT_MAX = 1_000;
/** Members, and removed ones that are remembered so that their ids never come back. */
export const KNOWN_SERVER_COUNT_MAX = 100_000;

export const MEMBER_STATE = wordOf("state of a member", { active: 1, draining: 2 });
/** What is wanted of a member. One that drains gets no replicas, and loses those that it has. */
export type MemberState = Decoded<typeof MEMBER_STATE>;

export const SERVER = struct({
  /** 1 to 64 characters of `[a-zA-Z0-9._-]`. */
  nodeId: TEXT,
  /** Where others reach it, `host:port`; at most 300 characters. Empty: not known yet. */
  address: TEXT,
  /** Rack or zone: at most 64 characters of `[a-zA-Z0-9._-]`. Empty: none. */
  zone: TEXT,
  /** Of its program; at most 64 characters. */
  version: TEXT,
  /** Highest that it knows: below 2^32. See {@link FEATURE_LEVEL}. */
  featureLevel: INTEGER,
  /** Made with its data directory, at most 64 hex digits: tells it from another server with its id. */
  folderNonce: TEXT,
});
export type ServerInfo = Decoded<typeof SERVER>;

export interface Member extends ServerInfo {
  readonly state: MemberState;
  /** Raft id of its replica of `_cluster`. */
  readonly clusterReplicaId: number;
}

/** A server without a zone shares it with no other. */
export function zoneOf({ nodeId, zone }: Member): string {
  return zone || `\0${nodeId}`;
}

/** Servers whose advertised addresses differ only in the port are on the same machine. */
export function machineOf({ nodeId, address }: Member): string {
  return address.replace(/:\d+$/, "").toLowerCase() || `\0${nodeId}`;
}

/** Judged when a command is applied: a rule that changes here makes replicas differ. */
export const SERVER_TEXTS = {
  nodeId: /^[a-zA-Z0-9._-]{1,64}$/,
  address: /^[\x21-\x7e]{0,300}$/,
  zone: /^[a-zA-Z0-9._-]{0,64}$/,
  version: /^[\x21-\x7e]{0,64}$/,
  folderNonce: /^[0-9a-f]{0,64}$/,
} as const satisfies Partial<Record<keyof ServerInfo, RegExp>>;

const TEXTS = Object.keys(SERVER_TEXTS) as readonly (keyof typeof SERVER_TEXTS)[];
const FEATURE_LEVEL_END = 2 ** 32;

/** Name of the first field that breaks its rule; undefined when all is well. */
export function brokenField(server: ServerInfo): keyof ServerInfo | undefined {
  const broken = TEXTS.find((name) => !SERVER_TEXTS[name].test(server[name]));
  return broken ?? (server.featureLevel < FEATURE_LEVEL_END ? undefined : "featureLevel");
}

const ROLE = wordOf("role of a replica", { voter: 1, learner: 2 });
/** The part that a replica is wanted to play; which it plays now, its partition's leader knows. */
export type ReplicaRole = Decoded<typeof ROLE>;

const PLACE = struct({ nodeId: TEXT, role: ROLE });
export type WantedPlace = Decoded<typeof PLACE>;
export const PLACES = listOf(PLACE);

const REPLICA = struct({
  /** Raft id: unique in the cluster, never given twice. */
  replicaId: INTEGER,
  nodeId: TEXT,
  role: ROLE,
});
export type ReplicaPlace = Decoded<typeof REPLICA>;

/** Where the replicas of a partition are, and shall be. No node shall have two of them; one that was replaced is leaving. */
export const PLACEMENT = {
  /** From 1; one more whenever it is changed what is wanted. */
  placementVersion: INTEGER,
  /** The partition's membership at its virtual first entry: such replicas begin there, others empty. */
  initial: listOf(REPLICA),
  /** Those that are wanted, in node id order. */
  replicas: listOf(REPLICA),
  /** Those that are not any more, and may still belong to the partition. */
  leaving: listOf(REPLICA),
};
export const PARTITION = struct(PLACEMENT);
export type PartitionPlacement = Decoded<typeof PARTITION>;

/** The replica that the node holds or shall hold, also one that is leaving. */
export function placeOn(partition: PartitionPlacement, nodeId: string): ReplicaPlace | undefined {
  const isThere = (place: ReplicaPlace) => place.nodeId === nodeId;
  return partition.replicas.find(isThere) ?? partition.leaving.find(isThere);
}

/** True when there is a voter, and no node is named twice. */
export function isPlacement(places: readonly WantedPlace[]): boolean {
  const nodes = new Set(places.map(({ nodeId }) => nodeId));
  return nodes.size === places.length && places.some(({ role }) => role === "voter");
}

/** A partition that did not exist before. */
export function newPartition(
  places: readonly WantedPlace[],
  giveId: () => number,
): PartitionPlacement {
  const replicas = inNodeOrder(places).map(({ nodeId, role }) => {
    return { replicaId: giveId(), nodeId, role };
  });
  return { initial: replicas, replicas, leaving: [], placementVersion: 1 };
}

/**
 * The partition when `places` is all that is wanted. Nodes that stay keep their replica's id, and so does one
 * whose replica was leaving and has not left: it holds its log still. Others get a new id.
 */
export function changePartition<G extends PartitionPlacement>(
  partition: G,
  places: readonly WantedPlace[],
  giveId: () => number,
): G {
  // What was replaced on its node comes first, so that the one that took its place counts.
  const here = [...partition.leaving, ...partition.replicas];
  const ids = new Map(here.map(({ nodeId, replicaId }) => [nodeId, replicaId]));
  const replicas = inNodeOrder(places).map(({ nodeId, role }) => {
    return { replicaId: ids.get(nodeId) ?? giveId(), nodeId, role };
  });
  return wanting(partition, replicas);
}

/** The partition when a replica that is lost leaves, and its node gets another one for it. */
export function replaceReplica<G extends PartitionPlacement>(
  partition: G,
  replicaId: number,
  newId: number,
): G {
  const replicas = partition.replicas.map((place) =>
    place.replicaId === replicaId ? { ...place, replicaId: newId } : place,
  );
  return wanting(partition, replicas);
}

/** The partition without the node: what it holds is leaving. The same partition when it holds nothing. */
export function withoutNode<G extends PartitionPlacement>(partition: G, nodeId: string): G {
  const rest = partition.replicas.filter((place) => place.nodeId !== nodeId);
  if (rest.length === partition.replicas.length) return partition;
  return wanting(partition, rest);
}

/** The partition when the replica belongs to it no more. */
export function withoutReplica<G extends PartitionPlacement>(partition: G, replicaId: number): G {
  const leaving = partition.leaving.filter((place) => place.replicaId !== replicaId);
  return { ...partition, leaving };
}

/** True when both name the same nodes in the same roles. */
export function isSamePlacement(
  left: readonly WantedPlace[],
  right: readonly WantedPlace[],
): boolean {
  const roles = new Map(right.map(({ nodeId, role }) => [nodeId, role]));
  return left.length === right.length && left.every((at) => roles.get(at.nodeId) === at.role);
}

function wanting<G extends PartitionPlacement>(partition: G, replicas: readonly ReplicaPlace[]): G {
  const wantedIds = new Set(replicas.map(({ replicaId }) => replicaId));
  const leaving = [...partition.leaving, ...partition.replicas].filter(
    ({ replicaId }) => !wantedIds.has(replicaId),
  );
  return { ...partition, replicas, leaving, placementVersion: partition.placementVersion + 1 };
}

function inNodeOrder(places: readonly WantedPlace[]): WantedPlace[] {
  const plain = places.map(({ nodeId, role }) => ({ nodeId, role }));
  return plain.sort((left, right) => (left.nodeId < right.nodeId ? -1 : 1));
}
