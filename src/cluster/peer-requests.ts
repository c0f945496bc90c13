import type { Abortable } from "../base/abortable.ts";
import { MalformedBytesError } from "../base/bytes.ts";
import { hasReason, ProglogError } from "../base/errors.ts";
import {
  decodeCatalogueCommand,
  type ProposedCatalogueCommand,
} from "../metadata/catalogue-commands.ts";
import type { Member } from "../metadata/members.ts";
import type { RaftEnvelope } from "../raft/state-machine.ts";
import type { Archiver } from "./backup/archiver.ts";
import type { History, Rates, ServerReport } from "./cluster-view.ts";
import { serveCall } from "./kafka/peer-calls.ts";
import type { LocalNode } from "./local-node.ts";
import type { ReplicaHealth } from "./maintenance/replica-health.ts";
import type {
  ArchivedRange,
  CopyPiece,
  CopyRequest,
  FlushRequest,
  GenesisAnswer,
  GenesisRequest,
  InviteAnswer,
  InviteRequest,
  JoinAnswer,
  JoinRequest,
  LeaderPin,
  PeerHost,
  PeerSelf,
} from "./peers/peers.ts";
import { type AcceptedOutcome, foreignOutcome } from "./replicas/catalogue-replica.ts";
import { type Bootstrap, isRefusedInvitation } from "./startup/bootstrap.ts";
import { refuseWhileWaiting } from "./startup/level-floor.ts";
import type { Survey } from "./status/survey.ts";
import type { Transactions } from "./transactions/transactions.ts";

const NOTHING = new Uint8Array(0);

/** For the answer of a server that wants to join, at the address that it gives. */
const CALL_BACK_MS = 3_000;

/** Answers what other servers ask of this one. */
export class PeerRequestHandler implements PeerHost {
  readonly #node: LocalNode;
  readonly #bootstrap: Bootstrap;
  readonly #survey: Survey;
  readonly #archiver: Archiver;
  readonly #transactions: Transactions;
  readonly #health: ReplicaHealth;

  constructor(
    node: LocalNode,
    bootstrap: Bootstrap,
    survey: Survey,
    archiver: Archiver,
    transactions: Transactions,
    health: ReplicaHealth,
  ) {
    this.#health = health;
    this.#transactions = transactions;
    this.#archiver = archiver;
    this.#survey = survey;
    this.#node = node;
    this.#bootstrap = bootstrap;
  }

  self(): PeerSelf {
    return this.#node.server.identity;
  }

  admits(nodeId: string): boolean {
    return !this.#node.catalogue.state.isRemoved(nodeId);
  }

  addressClaimed(clusterId: string): void {
    this.#survey.addressClaim.renew(clusterId);
  }

  receive(fromNode: string, envelope: RaftEnvelope): boolean {
    return this.#node.raft.receive(fromNode, envelope);
  }

  unreachable(nodeId: string): void {
    this.#node.raft.unreachable(nodeId);
  }

  async join(request: JoinRequest, caller: Abortable): Promise<JoinAnswer> {
    const { server, directory, changes } = this.#node;
    const { clusterId } = server;
    const { state } = this.#node.catalogue;
    if (!this.#node.catalogue.isOpen || clusterId === "") {
      throw new ProglogError(
        "CLUSTER_NOT_FOUNDED",
        "Cannot add the server: the contacted server does not belong to a cluster yet",
        { metadata: { nodeId: server.nodeId } },
      );
    }
    if (request.clusterId !== "" && request.clusterId !== clusterId) {
      throw new ProglogError(
        "CLUSTER_FOREIGN",
        `Cannot add server ${request.nodeId} to cluster ${clusterId}: its data belongs to cluster ${request.clusterId}`,
        { metadata: { clusterId } },
      );
    }
    if (this.#survey.addressClaim.isRefusing) {
      throw new ProglogError(
        "CLUSTER_FOREIGN",
        `Cannot add server ${request.nodeId}: the contacted server has created a new cluster at the address of another cluster's member. List the other members in --join`,
        { metadata: { clusterId } },
      );
    }
    const { nodeId, address } = request;
    // Checked first: otherwise two servers that have exchanged their addresses would both be refused for ever.
    const known = state.member(nodeId);
    if (known?.folderNonce === request.folderNonce) {
      directory.moved(nodeId, address);
      changes.notify();
    }
    this.#refuseTaken(nodeId, address);
    if (known === undefined) refuseWhileWaiting(state, "add the server");
    const isNew = known === undefined && request.clusterId === "";
    if (isNew && this.#node.catalogue.replica.raft.role === "leader") await this.#callBack(request);
    const outcome = await this.#propose({ kind: "addServer", server: request }, caller);
    if (outcome.kind !== "serverAdded") throw foreignOutcome(outcome);
    const { clusterReplicaId } = outcome.member;
    return { clusterId, clusterReplicaId, members: state.members() };
  }

  async propose(fromNode: string, bytes: Uint8Array, caller: Abortable): Promise<Uint8Array> {
    refuseWhileWaiting(this.#node.catalogue.state, "change the cluster");
    const command = commandOf(bytes);
    // All else about access is changed by callers, who are asked whether they may.
    const isForeign =
      command.kind === "accessInDoubt" ||
      (command.kind === "access" &&
        (!("nodeId" in command.change) || command.change.nodeId !== fromNode));
    if (isForeign) {
      const message = "Cannot propose the command: a peer is not allowed to change access control";
      throw new ProglogError("FIELD_INVALID", message, { metadata: { field: "command" } });
    }
    await this.#propose(command, caller);
    return NOTHING;
  }

  async report(): Promise<ServerReport> {
    this.#requireCatalogue();
    return await this.#survey.report();
  }

  async reportHistory(topicId: number): Promise<History<Rates>> {
    this.#requireCatalogue();
    return this.#survey.loadHistory.here(topicId);
  }

  async callTransactions(request: Uint8Array): Promise<Uint8Array> {
    this.#requireCatalogue();
    return await this.#transactions.calls.serve(request);
  }

  async callCuts(request: Uint8Array): Promise<Uint8Array> {
    this.#requireCatalogue();
    return this.#transactions.cuts.serve(request);
  }

  async callReplicas(request: Uint8Array): Promise<Uint8Array> {
    this.#requireCatalogue();
    return await this.#health.serve(request);
  }

  async callKafka(request: Uint8Array): Promise<Uint8Array> {
    this.#requireCatalogue();
    return await serveCall(this.#node, request);
  }

  async flushArchive(request: FlushRequest): Promise<readonly number[]> {
    this.#requireCatalogue();
    return await this.#archiver.lastUploads.flush(request);
  }

  async confirmArchived(range: ArchivedRange): Promise<boolean> {
    this.#requireCatalogue();
    return await this.#archiver.offsets.confirmForPeer(range);
  }

  async pinLeader(pin: LeaderPin | undefined): Promise<void> {
    this.#requireCatalogue();
    const { pins, replicas } = this.#node;
    if (pin === undefined || replicas.isHere(pin.partitionId)) pins.set(pin);
  }

  promiseGenesis(request: GenesisRequest): Promise<GenesisAnswer> {
    return this.#bootstrap.vote.ask(request);
  }

  async invite(request: InviteRequest): Promise<InviteAnswer> {
    return this.#bootstrap.invite(request);
  }

  async *copyRange(_fromNode: string, request: CopyRequest): AsyncGenerator<CopyPiece> {
    const { partitionId, fromReplica, toReplica } = request;
    const replica = this.#node.replicas.get(partitionId);
    if (replica === undefined || replica.checkpointer.replicaId !== toReplica) {
      throw new ProglogError(
        "REPLICA_MISSING",
        `Cannot copy topic ${partitionId}: replica ${toReplica} is not on this server`,
        { metadata: { topicId: partitionId } },
      );
    }
    // The other replica lacks something: a quiesced partition would not notice that too few of its replicas are left.
    replica.raft.wake();
    let isWhole = false;
    const stored = replica.machine.copies.serve(request, replica.machine.stored(request));
    try {
      if (request.snapshotIndex !== undefined) await this.#health.checkSource(replica);
      for await (const piece of stored) {
        replica.raft.sentSnapshots.progressed(fromReplica);
        yield piece;
      }
      isWhole = true;
    } finally {
      if (!isWhole) replica.raft.sentSnapshots.interrupted(fromReplica);
    }
  }

  /** Peers can call as soon as the node exists, because a new cluster is formed by such calls. @throws STARTING */
  #requireCatalogue(): void {
    if (this.#node.catalogue.isOpen) return;
    throw new ProglogError("STARTING", "Cannot serve the call yet: the server is starting");
  }

  async #propose(command: ProposedCatalogueCommand, caller: Abortable): Promise<AcceptedOutcome> {
    if (!this.#node.catalogue.isOpen) throw this.#notLeader();
    try {
      return await this.#node.catalogue.propose(command, { caller });
    } catch (error) {
      throw hasReason(error, "NOT_LEADER") ? this.#notLeader(error) : error;
    }
  }

  /** A member that cannot be reached would become a voter that never votes. */
  async #callBack({ nodeId, address }: JoinRequest): Promise<void> {
    const { peers, server } = this.#node;
    const addresses = this.#node.catalogue.state.members().map((member) => member.address);
    const said = await peers
      .invite(address, { clusterId: server.clusterId, addresses }, { timeoutMs: CALL_BACK_MS })
      .catch((cause: unknown) => {
        if (isRefusedInvitation(cause)) return { nodeId: "" };
        throw new ProglogError(
          "SERVER_UNREACHABLE",
          `Cannot add server ${nodeId}: it is unreachable at ${address}. Set --advertise to an address that the other servers can reach`,
          { metadata: { address }, cause },
        );
      });
    if (said.nodeId === nodeId) return;
    throw new ProglogError(
      "FIELD_INVALID",
      `Cannot add server ${nodeId}: a different server responds at ${address}. Set --advertise to the new server's own address`,
      { metadata: { field: "address" } },
    );
  }

  #refuseTaken(nodeId: string, address: string): void {
    const { directory } = this.#node;
    const isTaken = (member: Member) =>
      member.nodeId !== nodeId &&
      directory.addressOf(member.nodeId) === address &&
      directory.isUp(member.nodeId) === true;
    const holder = this.#node.catalogue.state.members().find(isTaken);
    if (holder === undefined) return;
    throw new ProglogError(
      "FIELD_INVALID",
      `Cannot add server ${nodeId} at ${address}: server ${holder.nodeId} is running at that address. Set --advertise to the new server's own address`,
      { metadata: { field: "address" } },
    );
  }

  /** The error names the leader, so that the caller can call it. */
  #notLeader(cause?: unknown): ProglogError {
    const leader = this.#node.catalogue.isOpen
      ? this.#node.directory.leaderOf(this.#node.catalogue.replica)
      : undefined;
    const { nodeId: leaderId, address: leaderAddress, term: leaderTerm } = leader ?? {};
    const metadata = { leaderId, leaderAddress, leaderTerm, outcome: "none" };
    const message = "Cannot change the cluster: this server is not the cluster leader";
    return new ProglogError("NOT_LEADER", message, { metadata, cause });
  }
}

function commandOf(bytes: Uint8Array): ProposedCatalogueCommand {
  try {
    return decodeCatalogueCommand(bytes);
  } catch (cause) {
    if (!(cause instanceof MalformedBytesError)) throw cause;
    throw new ProglogError("FIELD_INVALID", `Cannot accept the command: ${cause.message}`, {
      metadata: { field: "command" },
      cause,
    });
  }
}
