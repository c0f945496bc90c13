import { Backoff, NO_JITTER } from "../../base/backoff.ts";
import type { Clock, Logger } from "../../base/environment.ts";
import { hasReason, messageOf, ProglogError } from "../../base/errors.ts";
import { Serial } from "../../base/serial.ts";
import { waitFor } from "../../base/wait.ts";
import { CATALOGUE_REPLICA_ID } from "../../metadata/catalogue-state.ts";
import type { FileSystem } from "../../platform/file-system.ts";
import { readJson, writeJson } from "../../storage/atomic-file.ts";
import type { NodeContext } from "../context.ts";
import type { LocalServer } from "../local-server.ts";
import type {
  GenesisAnswer,
  GenesisRequest,
  InviteAnswer,
  InviteRequest,
  JoinAnswer,
  JoinRequest,
  PeerCalls,
} from "../peers/peers.ts";
import type { CatalogueClient } from "../replicas/catalogue-replica.ts";
import { catalogueReplica, makeTopicsDir, refuseLostJournal } from "../replicas/replica-files.ts";
import { refuseOldCluster } from "./level-floor.ts";
import { WaitLog } from "./wait-log.ts";

const WAITING = "Waiting for the servers that bootstrap the cluster";

/** Time between two rounds over the seeds. */
const ROUND_MS = 500;
const ASK_TIMEOUT_MS = 2_000;

/** Addresses of an invitation that are kept: enough to find a cluster. */
const ADDRESSES_MAX = 32;

/** Founds a cluster at the first start, alone or with other servers, or joins one. */
export class Bootstrap {
  readonly #context: NodeContext;
  readonly #catalogue: CatalogueClient;
  readonly #onWaiting: (what: string | undefined) => void;
  readonly vote: BootstrapVote;
  /** Members that have asked this server to join their cluster, `host:port` each: asked before its own seeds. */
  #invitedBy: readonly string[] = [];

  /** @param onWaiting see `NodeOptions` */
  constructor(
    context: NodeContext,
    catalogue: CatalogueClient,
    onWaiting: (what: string | undefined) => void,
  ) {
    this.#onWaiting = onWaiting;
    this.#context = context;
    this.#catalogue = catalogue;
    this.vote = new BootstrapVote(context.fs, context.server);
  }

  /** @throws SERVER_EXISTS, CLUSTER_FOREIGN when this server belongs to a cluster */
  invite(invitation: InviteRequest): InviteAnswer {
    const { nodeId, clusterId } = this.#context.server;
    if (clusterId === "") {
      this.#invitedBy = invitation.addresses.slice(0, ADDRESSES_MAX);
      return { nodeId };
    }
    if (clusterId === invitation.clusterId) {
      const message = `Cannot add server "${nodeId}": it already belongs to this cluster`;
      throw new ProglogError("SERVER_EXISTS", message, { metadata: { serverId: nodeId } });
    }
    throw new ProglogError(
      "CLUSTER_FOREIGN",
      `Cannot add server "${nodeId}": it belongs to another cluster, ${clusterId}. Only a new server that was started with --join can be added`,
      { metadata: { clusterId } },
    );
  }

  /**
   * Opens this server's replica of the catalogue, or makes it: as the founder of a cluster, or as a member of one
   * that others have founded. A directory that belongs to a cluster never founds another one.
   *
   * @param firstTopicId where ids of topics begin in a cluster that this server founds
   * @param signal aborted when the server is to stop before it has begun
   * @throws JOURNAL_CORRUPT when the journal was lost; SERVER_ID_TAKEN, SERVER_REMOVED, FEATURE_LEVEL_LOW
   */
  async openCatalogue(firstTopicId: number, signal: AbortSignal): Promise<void> {
    const { fs, journal, server } = this.#context;
    const catalogue = this.#catalogue;
    const known = catalogueReplica(journal);
    if (known !== undefined) {
      await catalogue.open(known, firstTopicId);
      // It joined, but stopped before it had the catalogue: only the answer to a join request lists the other members.
      if (catalogue.state.clusterId !== "" || known === CATALOGUE_REPLICA_ID) return;
      const { clusterId } = await this.#join(signal);
      if (server.clusterId === "") await server.noteCluster(clusterId);
      return;
    }
    await refuseLostJournal(this.#context, server);
    await makeTopicsDir(fs);
    if (await this.#isFounder(signal)) {
      await catalogue.create(CATALOGUE_REPLICA_ID, firstTopicId);
      return;
    }
    const { clusterId, clusterReplicaId } = await this.#join(signal);
    await catalogue.create(clusterReplicaId);
    await server.noteCluster(clusterId);
  }

  async #isFounder(signal: AbortSignal): Promise<boolean> {
    const { server } = this.#context;
    if (server.founders.length === 0) return server.seeds.length === 0;
    const isInvited = () => this.#invitedBy.length > 0;
    const context = { ...this.#context, onWaiting: this.#onWaiting };
    const isFounder = (await awaitFounder(context, isInvited, signal)) === "found";
    this.#onWaiting(undefined);
    return isFounder;
  }

  async #join(signal: AbortSignal): Promise<JoinAnswer> {
    const { server, directory } = this.#context;
    const addresses = () => [...this.#invitedBy, ...server.seeds];
    this.#onWaiting("a member of the cluster to admit this server");
    const join = (request: JoinRequest) => joinCluster(this.#context, request, addresses, signal);
    if (!this.#catalogue.isOpen) await refuseOldCluster(server.joinRequest(), join);
    const answer = await join(server.joinRequest());
    this.#onWaiting(undefined);
    directory.learn(answer);
    return answer;
  }
}

/** True when the invited server itself has refused, since it belongs to a cluster; false when it was not reached. */
export function isRefusedInvitation(error: unknown): boolean {
  return hasReason(error, "SERVER_EXISTS") || hasReason(error, "CLUSTER_FOREIGN");
}

// --- The election of the founder ---

const GENESIS_FILE_NAME = "genesis.json";

/** The server that this one has voted for, as `genesis.json` holds it. */
type Vote = GenesisRequest;

type Voter = Pick<LocalServer, "nodeId" | "clusterId" | "founders">;

/**
 * The vote of this server for the founder of the cluster. It is synced before it is sent, and never changes. So of the
 * servers that start together only one founds the cluster, also if messages are lost or servers restart meanwhile.
 */
export class BootstrapVote {
  readonly #fs: FileSystem;
  readonly #server: Voter;
  readonly #turns = new Serial();
  /** Undefined before it was read. */
  #vote: Vote | "none" | undefined;

  constructor(fs: FileSystem, server: Voter) {
    this.#fs = fs;
    this.#server = server;
  }

  /**
   * Votes for the server that asks, unless this one has voted.
   * @returns the server that has the vote
   * @throws CLUSTER_NOT_FOUNDED when the founder names other seeds; DISK_FULL, DISK_FAILED,
   *   DATA_DIR_INVALID
   */
  ask(request: GenesisRequest): Promise<GenesisAnswer> {
    return this.#turns.run(async () => {
      this.#vote ??= await this.#read();
      const isAsked = request.founderId !== "" && this.#server.clusterId === "";
      if (isAsked && this.#vote === "none") {
        const { founders: seeds } = this.#server;
        refuseOtherSeeds(request.seeds, seeds);
        const vote = { founderId: request.founderId, clusterId: request.clusterId, seeds };
        await writeJson(this.#fs, GENESIS_FILE_NAME, vote);
        this.#vote = vote;
      }
      const promisedNodeId = this.#vote === "none" ? "" : this.#vote.founderId;
      const { nodeId, clusterId } = this.#server;
      return { nodeId, promisedNodeId, clusterId };
    });
  }

  async #read(): Promise<Vote | "none"> {
    const fields = await readJson(this.#fs, GENESIS_FILE_NAME);
    if (fields === undefined) return "none";
    if (fields !== "invalid") {
      const { founderId, clusterId, seeds } = fields;
      const isFounder = typeof founderId === "string" && founderId !== "";
      if (isFounder && typeof clusterId === "string" && Array.isArray(seeds)) {
        return { founderId, clusterId, seeds: seeds.filter((seed) => typeof seed === "string") };
      }
    }
    throw new ProglogError(
      "DATA_DIR_INVALID",
      `Cannot read "${GENESIS_FILE_NAME}": the file is invalid. If all other servers in --join log "${WAITING}", there is no cluster yet: move the file out of the data directory`,
      { metadata: { file: GENESIS_FILE_NAME } },
    );
  }
}

function refuseOtherSeeds(theirs: readonly string[], ours: readonly string[]): void {
  if (theirs.length === ours.length && theirs.every((seed, at) => seed === ours[at])) return;
  throw new ProglogError(
    "CLUSTER_NOT_FOUNDED",
    `Cannot let another server bootstrap the cluster: it lists ${theirs.length} seeds, which differ from those of this server: ` +
      `${ours.length === 0 ? "none" : ours.join(", ")}. Use the same --join and --bootstrap-expect on all servers`,
  );
}

interface FounderContext {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly peers: Pick<PeerCalls, "promiseGenesis">;
  readonly server: Pick<LocalServer, "nodeId" | "newClusterId" | "founders">;
  readonly onWaiting?: (what: string) => void;
}

/**
 * Waits until the servers that the seeds name have elected the founder of the cluster: the one with the lowest id, with the
 * votes of all of them. Also ends when some of them already belong to a cluster, unless they belong to different ones.
 *
 * @param isInvited true when a member has asked this server to join its cluster
 * @returns whether this server founds the cluster, or joins one
 * @throws what `signal` was aborted with
 */
export async function awaitFounder(
  context: FounderContext,
  isInvited: () => boolean,
  signal: AbortSignal,
): Promise<"found" | "join"> {
  const { clock, server } = context;
  const log = new WaitLog(context, WAITING);
  for (;;) {
    signal.throwIfAborted();
    if (isInvited()) return "join";
    const { answers, silent, problems } = await askFounders(context, "", signal);
    const clusterIds = new Set(answers.map(({ clusterId }) => clusterId).filter((id) => id !== ""));
    if (clusterIds.size === 1) return "join";
    if (clusterIds.size > 1)
      problems.push("The servers in --join belong to different clusters. Stop the wrong one");
    const why =
      problems.length > 0 ? problems.join("; ") : await campaign(context, answers, signal);
    if (why === undefined) return "found";
    const missing = silent.length === 0 ? "" : `, ${silent.length} of which did not respond`;
    context.onWaiting?.(
      `the ${server.founders.length} servers that bootstrap the cluster${missing}`,
    );
    log.report({ seeds: server.founders.join(","), silent: silent.join(","), why });
    await waitFor(clock, ROUND_MS, signal);
  }
}

/**
 * Asks for the votes of all servers, if this is the one to create the cluster.
 * @returns why it was not elected; undefined if it was
 */
async function campaign(
  context: FounderContext,
  answers: readonly GenesisAnswer[],
  signal: AbortSignal,
): Promise<string | undefined> {
  const { nodeId, founders } = context.server;
  const ids = new Set(answers.map((answer) => answer.nodeId));
  if (ids.size < founders.length) return "Two addresses in --join lead to the same server";
  if (!ids.has(nodeId))
    return "No address in --join leads to this server, and the listed servers have no cluster yet";
  const votedFor = answers.find(({ promisedNodeId }) => promisedNodeId !== "")?.promisedNodeId;
  const candidate = votedFor ?? [...ids].sort()[0];
  if (candidate !== nodeId)
    return `Server ${candidate} has not created the cluster yet. See the other servers' logs`;
  const { answers: votes, problems } = await askFounders(context, nodeId, signal);
  if (problems.length > 0) return problems.join("; ");
  const isElected = votes.every(
    ({ promisedNodeId, clusterId }) => promisedNodeId === nodeId && clusterId === "",
  );
  return isElected
    ? undefined
    : "The servers have voted for different ones. Use the same --join on all of them. If all of them keep logging this wait, none has created a cluster: stop them, move their data directories aside, and start them again";
}

/** @param founderId asks for votes for this server; empty: asks only what is known */
async function askFounders(
  { peers, server }: FounderContext,
  founderId: string,
  signal: AbortSignal,
) {
  const answers: GenesisAnswer[] = [];
  const silent: string[] = [];
  const problems: string[] = [];
  const { founders: seeds, newClusterId: clusterId } = server;
  const options = { timeoutMs: ASK_TIMEOUT_MS, signal };
  await Promise.all(
    seeds.map(async (seed) => {
      try {
        answers.push(await peers.promiseGenesis(seed, { founderId, clusterId, seeds }, options));
      } catch (error) {
        silent.push(seed);
        problems.push(problemOf(seed, error));
      }
    }),
  );
  return { answers, silent, problems };
}

function problemOf(address: string, error: unknown): string {
  const advice = hasReason(error, "DEADLINE_EXCEEDED")
    ? ". Check the firewall, and this address in --join"
    : "";
  return `${address}: ${messageOf(error)}${advice}`;
}

// --- Joining ---

const PAUSE_MS_MIN = 200;
const PAUSE_MS_MAX = 2_000;
const JOIN_TIMEOUT_MS = 10_000;

/** These refusals are final. CLUSTER_FOREIGN is not, because another cluster may have taken the address of one member. */
const REFUSALS = ["SERVER_ID_TAKEN", "SERVER_REMOVED", "SERVER_TOO_OLD"];

/**
 * Asks members, again and again, until one lets this server join; repeating it later says where the server
 * is now. Seeds that cannot be reached or have no leader are tried again for ever: they may be starting.
 *
 * @param addresses servers to ask, one after the other; called at each round, since members move
 * @throws SERVER_ID_TAKEN, SERVER_REMOVED, SERVER_TOO_OLD: no other answer will come; what
 *   `signal` was aborted with
 */
export async function joinCluster(
  context: {
    readonly clock: Clock;
    readonly logger: Logger;
    readonly peers: Pick<PeerCalls, "join">;
  },
  request: JoinRequest,
  addresses: () => readonly string[],
  signal: AbortSignal,
): Promise<JoinAnswer> {
  const { peers, clock } = context;
  const log = new WaitLog(context, "Waiting to join the cluster");
  const backoff = new Backoff(NO_JITTER, PAUSE_MS_MIN, PAUSE_MS_MAX);
  for (;;) {
    const problems: string[] = [];
    let why = "no address is known";
    const queue = [...addresses()];
    const asked = new Set<string>();
    for (let address = queue.shift(); address !== undefined; address = queue.shift()) {
      if (asked.has(address)) continue;
      asked.add(address);
      signal.throwIfAborted();
      try {
        return await peers.join(address, request, { timeoutMs: JOIN_TIMEOUT_MS, signal });
      } catch (error) {
        const reason = error instanceof ProglogError ? error.reason : "";
        if (REFUSALS.includes(reason)) throw error;
        const { nodeId, leaderAddress } = error instanceof ProglogError ? error.metadata : {};
        // Seeds may name all servers, this one too: then another one's answer says more.
        if (reason === "CLUSTER_NOT_FOUNDED" && nodeId === request.nodeId) {
          why = `${address} is this server's own address; name another server in --join`;
          continue;
        }
        problems.push(problemOf(address, error));
        // Only the leader can let a server join.
        if (reason === "NOT_LEADER" && leaderAddress !== undefined) queue.unshift(leaderAddress);
      }
    }
    signal.throwIfAborted();
    log.report({ why: problems.join("; ") || why });
    await waitFor(clock, backoff.nextDelayMs(), signal);
  }
}

/**
 * The longest time to ask while the others cannot answer, as when all servers start together. An election takes less. A
 * removed server that starts all the same is ended by the control loop.
 */
const CONFIRM_MS_MAX = 3_000;

/**
 * Asks the others whether this server is still a member. It may have been removed while it was down, and removed servers do
 * not get the catalogue. When no other server answers, it starts, and serves what needs no other server.
 *
 * @throws SERVER_REMOVED
 */
export async function confirmMembership(
  context: NodeContext,
  catalogue: CatalogueClient,
  signal: AbortSignal,
): Promise<void> {
  const { server, directory, clock } = context;
  if (catalogue.state.member(server.nodeId) === undefined) return;
  const endMs = clock.monotonicMs() + CONFIRM_MS_MAX;
  const { raft } = catalogue.replica;
  // A leader sends nothing to a server that was removed, and nobody elects it.
  while (raft.leaderReplicaId === undefined && !signal.aborted) {
    const timeoutMs = Math.min(ASK_TIMEOUT_MS, endMs - clock.monotonicMs());
    if (timeoutMs <= 0) return;
    const addresses = new Set([...directory.otherAddresses(), ...server.seeds]);
    addresses.delete(server.address);
    const asked = [...addresses].map((address) => ask(context, address, timeoutMs, signal));
    // Known as soon as one answer says so; otherwise when all have answered.
    const member = Promise.withResolvers<readonly Answer[]>();
    const look = (answer: Answer) => answer === "member" && member.resolve([answer]);
    for (const one of asked) one.then(look, () => {});
    const answers = await Promise.race([Promise.all(asked), member.promise]);
    if (answers.includes("member") || !answers.includes("unsure")) return;
    await waitFor(clock, PAUSE_MS_MIN, signal);
  }
}

type Answer = "member" | "unsure" | "silent";

async function ask(
  { server, peers, errors }: NodeContext,
  address: string,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<Answer> {
  try {
    // Without a zone the one stays that the others know: what is known here may be old.
    await peers.join(address, server.joinRequest(), { timeoutMs, signal });
    return "member";
  } catch (error) {
    if (hasReason(error, "SERVER_REMOVED")) throw server.removedError(error);
    errors.reportBug(error, "attempt");
    const isSilent =
      hasReason(error, "SERVER_UNREACHABLE") ||
      hasReason(error, "CLUSTER_FOREIGN") ||
      hasReason(error, "DEADLINE_EXCEEDED") ||
      hasReason(error, "NO_QUORUM");
    return isSilent ? "silent" : "unsure";
  }
}
