import type { Abortable } from "../../base/abortable.ts";
import { ProglogError } from "../../base/errors.ts";
import type { Member, ServerInfo } from "../../metadata/members.ts";
import type { RaftReceiver, RaftTransport } from "../../raft/state-machine.ts";
import type { History, Rates, ServerReport } from "../cluster-view.ts";
import type { Vitals } from "./vitals.ts";

/** What a node that wants to be a member says of itself. */
export interface JoinRequest extends ServerInfo {
  /** Cluster whose data it has; empty for none. */
  readonly clusterId: string;
}

export interface JoinAnswer {
  readonly clusterId: string;
  /** Raft id of the new member's replica of `_cluster`. */
  readonly clusterReplicaId: number;
  /** All members, the new one too, as far as it must know them to begin. */
  readonly members: readonly Pick<Member, "nodeId" | "address" | "clusterReplicaId">[];
}

export interface GenesisRequest {
  /** Node that asks for a vote, to found the cluster; empty to ask only what is known. */
  readonly founderId: string;
  /** Cluster id that it will use. */
  readonly clusterId: string;
  /** The seeds, as named in its settings, sorted: all must name the same. */
  readonly seeds: readonly string[];
}

export interface GenesisAnswer {
  readonly nodeId: string;
  /** Node that it has voted for as the founder; empty: none. */
  readonly promisedNodeId: string;
  /** Cluster that it belongs to; empty: none. */
  readonly clusterId: string;
}

/** Asks a server that waits for its cluster to join this one. */
export interface InviteRequest {
  readonly clusterId: string;
  /** Members to ask, `host:port` each. */
  readonly addresses: readonly string[];
}

export interface InviteAnswer {
  /** Server that answers; it has not joined yet. */
  readonly nodeId: string;
}

/** Asks for the records of a topic's offsets in [firstOffset, endOffset). */
export interface CopyRequest {
  readonly partitionId: number;
  /** Replica that is behind. */
  readonly fromReplica: number;
  /** Replica that is asked. */
  readonly toReplica: number;
  readonly firstOffset: number;
  readonly endOffset: number;
  /** The snapshot to which the records belong. Repairs and comparisons name none. */
  readonly snapshotIndex?: number | undefined;
}

/** Some frames of a copy, from `firstOffset` on: see `StoredFrames`. */
export interface CopyPiece {
  readonly firstOffset: number;
  /** Envelope and record as docs/internals/formats.md has them, without the length. Views; not changed afterwards. */
  readonly frames: readonly Uint8Array[];
  readonly progress?: Uint8Array;
}

/** Asks a server to upload topics to the archive now. */
export interface FlushRequest {
  /** Empty selects all topics and the list of topics. A server uploads only those that it leads. */
  readonly topicIds: readonly number[];
  readonly timeoutMs: number;
}

/** Offsets of a topic, from `firstOffset` to before `endOffset`. */
export interface ArchivedRange {
  readonly topicId: number;
  readonly firstOffset: number;
  readonly endOffset: number;
}

/** A leadership that an operator has chosen. */
export interface LeaderPin {
  readonly partitionId: number;
  readonly term: number;
}

/** How a server names itself to peers. */
export interface PeerSelf {
  readonly nodeId: string;
  /** Empty as long as it belongs to no cluster. */
  readonly clusterId: string;
}

/**
 * What a node does for its peers, beside taking their messages. Errors are ProglogErrors, told to
 * the peer.
 */
export interface PeerHost extends RaftReceiver {
  self(): PeerSelf;
  /**
   * Whether messages of a node are accepted that names the same cluster. True also for nodes that are not known yet, unless
   * they were removed.
   */
  admits(nodeId: string): boolean;
  /** Reports that a server of another cluster has called this one as its peer, and was refused. */
  addressClaimed?(clusterId: string): void;
  /** @throws CLUSTER_NOT_FOUNDED, CLUSTER_FOREIGN, SERVER_ID_TAKEN, SERVER_REMOVED, NOT_LEADER, NO_QUORUM */
  join(request: JoinRequest, caller: Abortable): Promise<JoinAnswer>;
  /**
   * Takes a command for `_cluster` from a member that does not lead it: `metadata/catalogue-state.ts`
   * has the bytes of both (docs/internals/formats.md; the clock in the command is the proposer's and is replaced).
   *
   * @returns the outcome, encoded
   * @throws NOT_LEADER, NO_QUORUM (outcome none or unknown), FIELD_INVALID for what is no command
   */
  propose(fromNode: string, command: Uint8Array, caller: Abortable): Promise<Uint8Array>;
  report(): Promise<ServerReport>;
  /** The load on this server in the last minutes. @param topicId 0 selects all topics */
  reportHistory(topicId: number): Promise<History<Rates>>;
  /** `cluster/kafka/peer-messages.ts` has the bytes of both. @throws FIELD_INVALID, FEATURE_LEVEL_LOW */
  callKafka(request: Uint8Array): Promise<Uint8Array>;
  /** `cluster/transactions/messages.ts` has the bytes of both. @throws FIELD_INVALID */
  callTransactions(request: Uint8Array): Promise<Uint8Array>;
  /** `cluster/cuts/messages.ts` has the bytes of both. @throws FIELD_INVALID */
  callCuts(request: Uint8Array): Promise<Uint8Array>;
  /** `replica-calls.ts` has the bytes of both. @throws FIELD_INVALID */
  callReplicas(request: Uint8Array): Promise<Uint8Array>;
  /** Uploads topics that this server leads. @returns the IDs of those that are completely in the archive */
  flushArchive(request: FlushRequest): Promise<readonly number[]>;
  /** True if this server finds these records in the cluster's archive. */
  confirmArchived(range: ArchivedRange): Promise<boolean>;
  /** See `LeaderPins.set`. */
  pinLeader(pin: LeaderPin | undefined): Promise<void>;
  /** Its vote is synced before it answers. */
  promiseGenesis(request: GenesisRequest, caller: Abortable): Promise<GenesisAnswer>;
  /** @throws SERVER_EXISTS, CLUSTER_FOREIGN when it belongs to a cluster */
  invite(request: InviteRequest, caller: Abortable): Promise<InviteAnswer>;
  /**
   * Pieces in order, together the whole range. The next one is asked for when the peer has taken what it got;
   * `return()` is called when it gives up.
   * @throws OFFSET_OUT_OF_RANGE, STORE_CORRUPT
   */
  copyRange(fromNode: string, request: CopyRequest, caller: Abortable): AsyncIterable<CopyPiece>;
}

/** The same from the other side. Rejects with what the peer said, or NO_QUORUM when it cannot be reached. */
export interface PeerCalls {
  join(address: string, request: JoinRequest, options?: PeerCallOptions): Promise<JoinAnswer>;
  promiseGenesis(
    address: string,
    request: GenesisRequest,
    options?: PeerCallOptions,
  ): Promise<GenesisAnswer>;
  invite(address: string, request: InviteRequest, options?: PeerCallOptions): Promise<InviteAnswer>;
  /** See {@link PeerHost.propose}; to the node that leads `_cluster`. */
  propose(nodeId: string, command: Uint8Array, options?: PeerCallOptions): Promise<Uint8Array>;
  /** See {@link PeerHost.report}. @throws PROTOCOL_UNKNOWN or UNIMPLEMENTED when its version has no such call */
  report(nodeId: string, options?: PeerCallOptions): Promise<ServerReport>;
  /** See {@link PeerHost.reportHistory}. @throws as {@link report} */
  reportHistory(
    nodeId: string,
    topicId: number,
    options?: PeerCallOptions,
  ): Promise<History<Rates>>;
  /** See {@link PeerHost.callKafka}. */
  callKafka(nodeId: string, request: Uint8Array, options?: PeerCallOptions): Promise<Uint8Array>;
  /** See {@link PeerHost.callTransactions}. */
  callTransactions(
    nodeId: string,
    request: Uint8Array,
    options?: PeerCallOptions,
  ): Promise<Uint8Array>;
  /** See {@link PeerHost.callCuts}. */
  callCuts(nodeId: string, request: Uint8Array, options?: PeerCallOptions): Promise<Uint8Array>;
  /** See {@link PeerHost.callReplicas}. @throws as {@link report} */
  callReplicas(nodeId: string, request: Uint8Array, options?: PeerCallOptions): Promise<Uint8Array>;
  /** See {@link PeerHost.flushArchive}. @throws as {@link report} */
  flushArchive(
    nodeId: string,
    request: FlushRequest,
    options?: PeerCallOptions,
  ): Promise<readonly number[]>;
  /** See {@link PeerHost.confirmArchived}. */
  confirmArchived(
    nodeId: string,
    range: ArchivedRange,
    options?: PeerCallOptions,
  ): Promise<boolean>;
  /** See {@link PeerHost.pinLeader}. @throws as {@link report} */
  pinLeader(nodeId: string, pin: LeaderPin | undefined, options?: PeerCallOptions): Promise<void>;
  /**
   * Frames as they come: their checksums are the caller's to verify. Leaving the loop ends the call. The next
   * piece is asked for when the last one is dealt with.
   */
  copyRange(
    nodeId: string,
    request: CopyRequest,
    options?: PeerCallOptions,
  ): AsyncIterable<CopyPiece>;
}

export interface PeerCallOptions {
  /** Default 5 s; for `copyRange` the longest silence, default 30 s. */
  readonly timeoutMs?: number;
  readonly signal?: AbortSignal;
}

export interface NetworkedNode {
  /** Takes Raft's messages, and answers what other nodes ask. */
  readonly host: PeerHost;
  /** Provides and receives the vitals that pings carry. Absent: they carry none. */
  readonly fitness?: { readonly vitals: Vitals; received(fromNode: string, vitals: Vitals): void };
  /** Where a member can be reached, `host:port`; asked at every dial. Undefined: not a member. */
  addressOf(nodeId: string): string | undefined;
}

/** All traffic between this node and others: implemented by `rpc/peer/`, and by a simulated network in tests. */
export interface NodeNetwork {
  readonly transport: RaftTransport;
  readonly peers: PeerCalls;
  /** Accepts messages and calls for the node from now on. Called once. */
  attach(node: NetworkedNode): void;
  /** Whether the node has been heard of lately, as this one itself always has; undefined: not known yet. */
  isUp(nodeId: string): boolean | undefined;
  /** Some peer says that another process is this server, and none takes this one's messages. */
  hasDuplicateId(): boolean;
  /** True if the last attempt to connect to the node has reached a server of another cluster. */
  isAddressTaken(nodeId: string): boolean;
  /** What the peer's clock is ahead of ours, in microseconds; undefined: not known. */
  clockOffsetUs(nodeId: string): number | undefined;
  /** The time of the fastest recent ping, which does not wait behind entries; undefined: not known. */
  roundTripMs(nodeId: string): number | undefined;
  close(): Promise<void>;
}

/** The network of a node that has none: nobody can be reached. For a directory that is opened without a server. */
export function offlineNetwork(): NodeNetwork {
  return {
    transport: { send: () => false },
    peers: {
      join: (address) => unreachable(address),
      promiseGenesis: (address) => unreachable(address),
      invite: (address) => unreachable(address),
      propose: (nodeId) => unreachable(nodeId),
      report: (nodeId) => unreachable(nodeId),
      reportHistory: (nodeId) => unreachable(nodeId),
      callKafka: (nodeId) => unreachable(nodeId),
      callTransactions: (nodeId) => unreachable(nodeId),
      callCuts: (nodeId) => unreachable(nodeId),
      callReplicas: (nodeId) => unreachable(nodeId),
      flushArchive: (nodeId) => unreachable(nodeId),
      confirmArchived: (nodeId) => unreachable(nodeId),
      pinLeader: (nodeId) => unreachable(nodeId),
      async *copyRange(nodeId) {
        yield await unreachable(nodeId);
      },
    },
    attach() {},
    isUp: () => undefined,
    hasDuplicateId: () => false,
    isAddressTaken: () => false,
    clockOffsetUs: () => undefined,
    roundTripMs: () => undefined,
    async close() {},
  };
}

async function unreachable(whom: string): Promise<never> {
  throw new ProglogError(
    "SERVER_UNREACHABLE",
    `Cannot reach ${whom}: this server has no peer network`,
  );
}
