import { type ConnectOptions, connect, type Log } from "proglog";
import { AccessControl } from "../../../../src/access/access-control.ts";
import { newSecret } from "../../../../src/access/access-state.ts";
import { TicketSigner } from "../../../../src/access/tickets.ts";
import type { Clock, LogFields, Logger } from "../../../../src/base/environment.ts";
import { ProglogError } from "../../../../src/base/errors.ts";
import { SERVER_ID_HEADER } from "../../../../src/base/routing-headers.ts";
import {
  type Connection,
  type ConnectionOptions,
  connect as connectCommand,
  type HttpPool,
} from "../../../../src/cli/client/connection.ts";
import { type ServerConnection, serverConnection } from "../../../../src/cli/server-connection.ts";
import type { Node } from "../../../../src/cluster/node.ts";
import { DEFAULT_NODE_SETTINGS } from "../../../../src/cluster/node-options.ts";
import type { RaftCore } from "../../../../src/raft/core.ts";
import type { PeerIntroduction } from "../../../../src/rpc/peer/trust.ts";
import type { Platform } from "../../../../src/sdk/transport/fetch-calls.ts";
import type { PeerTrust } from "../../../../src/service/access/guard.ts";
import { openSimulatedServer } from "../../../../src/testing/open-server.ts";
import { PassingCore } from "../../../../src/testing/passing-core.ts";
import { integerFrom, makeRandom, SeededRandom } from "../../../../src/testing/random.ts";
import { SimClock, SimLifeClock } from "../../../../src/testing/sim-clock.ts";
import { SimHttp, simFetch } from "../../../../src/testing/sim-http.ts";
import { Machine, type ServerParts } from "../../../../src/testing/sim-machine.ts";
import { SimNetwork } from "../../../../src/testing/sim-network.ts";
import { SimPort } from "../../../../src/testing/sim-port.ts";
import type { Draw } from "../draw.ts";
import { drawSizes } from "../sizes.ts";
import { ARCHIVE_DIR, Archives } from "./archives.ts";
import { grpcTransport } from "./grpc.ts";
import { SimSocket, type SocketFault } from "./kafka/socket.ts";
import { OUTDATED_VERSION, replace } from "./process.ts";
import type { OnStep } from "./transactions/steps.ts";

/** The record IDs that a topic keeps in memory if the caches are small. */
const SMALL_ID_TABLE = 4;

export const ARCHIVE_INTERVAL_MS = 3_000;
export const ARCHIVE_RETENTION_MS = 7 * 86_400_000;
export const RETENTION_INTERVAL_MS = 500;

/** The timeout of all clients. Some faults last longer, so that some outcomes are unknown. */
export const TIMEOUT_MS = 5_000;

/** A server whose links were cut hears of a new leader within this time after they are repaired. */
const REJOIN_MS = 1_000;

interface ClusterOptions {
  readonly serverCount: number;
  /** Few recent records stay in memory, so that their buffers are reused and readers use the files. */
  readonly hasSmallCache: boolean;
  /** Each server draws its sizes from it at each start. Without it, all have the same. */
  readonly sizes?: Draw | undefined;
  /** The servers begin with the version before Kafka's protocol. */
  readonly isOutdated?: boolean;
  /** Each server is in a zone of its own, which has its name. */
  readonly hasZones?: boolean;
  /** How often the servers read their archive back. Default: never. */
  readonly verifyIntervalMs?: number;
  readonly retentionIntervalMs?: number;
  /** The journals have the sizes of real servers, and there is no archive. */
  readonly isForBulk?: boolean;
  readonly random: () => number;
  readonly core: RaftCore;
  /** Called when a server fails without a cause. */
  readonly report: (text: string) => void;
  readonly trace: (line: string) => void;
  readonly logger: (machine: string) => Logger;
}

/** Whole servers with access control and a continuous archive, and the machines of their clients. */
export class Cluster {
  readonly clock = new SimClock();
  readonly network: SimNetwork;
  readonly archives: Archives;
  readonly machines: readonly Machine[];
  readonly hosts: Host[] = [];
  /** Includes those that were killed. */
  readonly #allHosts: Host[] = [];
  /** The names of the machines that start {@link OUTDATED_VERSION}. */
  readonly outdated: Set<string>;
  readonly hasZones: boolean;
  readonly hasSmallCache: boolean;
  /** The `--archive` of the machines that start with another one than {@link ARCHIVE_DIR}; undefined: without the flag. */
  readonly otherArchives = new Map<string, string | undefined>();
  readonly core: RaftCore;
  /** Decides the fate of each write to a Kafka connection. */
  socketFault: SocketFault = () => undefined;
  /** Called at each step that a server takes in a transaction. */
  onStep: OnStep = () => undefined;
  /** Called when a server sends a call for a consistent cut to another one. The call is held until the result resolves. */
  onCutCall = (_tag: number | undefined, _nodeId: string): Promise<void> | undefined => undefined;
  /** Called when a server logs a warning. */
  onWarning: ((message: string, fields?: LogFields) => void) | undefined;
  readonly #kafkaListeners = new WeakMap<object, (socket: SimSocket) => void>();
  /** The times for which servers were cut off from their peers. */
  readonly #isolations: { readonly address: string; untilUs: number }[] = [];
  readonly #administrator: ReturnType<typeof newSecret>;
  readonly #nodes = new WeakMap<object, Node>();
  readonly #random: () => number;
  readonly #verifyIntervalMs: number;
  readonly #serverConnections = new WeakSet<object>();
  /** As with a cluster secret, servers recognize each other. The handshake itself is not simulated. */
  readonly #trust: PeerTrust & PeerIntroduction = {
    isConfigured: true,
    isProven: (connection) => this.#serverConnections.has(connection),
    refusalOf: (connection) =>
      this.#trust.isProven(connection)
        ? undefined
        : new ProglogError("SERVER_UNPROVEN", "The caller is not a server"),
    introduce: async () => {},
  };

  constructor({
    serverCount,
    hasSmallCache,
    sizes,
    isOutdated,
    isForBulk,
    hasZones = false,
    verifyIntervalMs = 0,
    retentionIntervalMs = RETENTION_INTERVAL_MS,
    random,
    core,
    ...observers
  }: ClusterOptions) {
    const { clock } = this;
    const seed = () => integerFrom(random, 1, 2 ** 31);
    this.#random = random;
    this.hasSmallCache = hasSmallCache;
    this.core = core;
    this.#verifyIntervalMs = verifyIntervalMs;
    this.network = new SimNetwork({ clock, random: makeRandom(seed()) });
    this.archives = new Archives(clock, makeRandom(seed()));
    this.#administrator = newSecret(new SeededRandom(seed()));
    const names = Array.from({ length: serverCount }, (_, at) => `server-${at + 1}`);
    this.outdated = new Set(isOutdated ? names : []);
    this.hasZones = hasZones;
    if (isForBulk) for (const name of names) this.otherArchives.set(name, undefined);
    const { journalFileBytes, checkpointBytes, journalBytesMax } = DEFAULT_NODE_SETTINGS;
    const join = serverCount === 1 ? [] : names.map((name) => `${name}:7420`);
    this.machines = names.map((name) => {
      return new Machine({
        name,
        seed: seed(),
        clock,
        network: this.network,
        ...observers,
        logger: () => this.#observed(observers.logger(name)),
        join,
        bootstrapExpect: join.length,
        makeCore: () => new PassingCore(core),
        openServer: (parts) =>
          this.#open({ ...parts, settings: { ...parts.settings, ...(sizes && drawSizes(sizes)) } }),
        networkOf: (port) => port,
        settings: {
          retentionIntervalMs,
          ...(isForBulk && { journalFileBytes, checkpointBytes, journalBytesMax }),
          ...(hasSmallCache && { topicRecentBytesMax: 1_000, idTableSize: SMALL_ID_TABLE }),
        },
      });
    });
  }

  get administratorToken(): string {
    return this.#administrator.secret;
  }

  /** True once the clock of a server has been wrong. */
  get hasHadWrongClock(): boolean {
    return this.machines.some(({ wall }) => wall.wasWrong);
  }

  /** Undefined while the machine is down or its server starts. */
  nodeOf({ server }: Machine): Node | undefined {
    return server && this.#nodes.get(server);
  }

  /** Adds a machine for clients. They try the servers in turn, starting at the index `first`. */
  addHost(
    name: string,
    first = integerFrom(this.#random, 0, this.machines.length - 1),
    clock: Clock = this.clock,
  ): Host {
    const port = new SimPort(this.network, { name, address: name, clock });
    const urls = this.machines.map(({ address }) => `http://${address}`);
    urls.push(...urls.splice(0, first));
    const host = new Host(port, urls);
    this.hosts.push(host);
    this.#allHosts.push(host);
    return host;
  }

  /** Adds a host with one process. Once that is killed, its connections break and its timers no longer fire. */
  addProcess(name: string): { host: Host; kill: () => void } {
    const clock = new SimLifeClock(this.clock, { offsetUs: 0 });
    const host = this.addHost(name, undefined, clock);
    const kill = () => {
      if (host.port.isOver) return;
      clock.end();
      this.network.disconnect(host.port);
      this.hosts.splice(this.hosts.indexOf(host), 1);
    };
    return { host, kill };
  }

  closeClients(): void {
    for (const host of this.#allHosts) host.closeClients();
  }

  /** Opens a connection for Kafka's protocol. @returns undefined if no server listens */
  dialKafka(host: Host, address: string): SimSocket | undefined {
    const port = this.network.at(address);
    const accept = port && this.#kafkaListeners.get(port);
    if (!(port instanceof SimPort) || accept === undefined) return undefined;
    const [near, far] = SimSocket.pair(host.port, port, () => this.socketFault());
    accept(far);
    return near;
  }

  /** The server that believes that it leads a partition, or the catalogue. */
  leaderOf(topic: string): Machine | undefined {
    return this.machines.find(
      (machine) => machine.server?.cluster.routePartition({ topic }, "leader").kind === "here",
    );
  }

  /**
   * Cuts a server off from its peers, but not from clients.
   * @param isHeard its own messages still arrive, so its peers store entries of which it learns nothing
   * @returns what repairs all links
   */
  isolate({ name, address }: Machine, isHeard = false): () => void {
    const others = this.machines.map((machine) => machine.name).filter((other) => other !== name);
    if (isHeard) for (const other of others) this.network.cut(other, name);
    else this.network.partition([[name], others]);
    const endIsolation = this.recordIsolation(address);
    return () => {
      this.network.heal();
      endIsolation();
    };
  }

  /** Records for {@link wasIsolated} that a server does not hear its peers. @returns what records the end of that */
  recordIsolation(address: string): () => void {
    const isolation = { address, untilUs: Number.POSITIVE_INFINITY };
    if (this.machines.length > 1) this.#isolations.push(isolation);
    return () => {
      isolation.untilUs = this.clock.wallUs() + REJOIN_MS * 1_000;
    };
  }

  /** Whether the server may have been a leader that did not know of its successor, at some time since `sinceUs`. */
  wasIsolated(address: string, sinceUs: number): boolean {
    return this.#isolations.some((one) => one.address === address && one.untilUs >= sinceUs);
  }

  /** The access control of a server that accepts the administrator's token. */
  accessOf({ clock, port, random }: ServerParts, node: () => Node | undefined, isClosed = true) {
    const signer = new TicketSigner(`the secret of ${port.address}`);
    const control = new AccessControl({
      clock,
      cluster: () => node()?.cluster.access,
      administrator: () => this.#administrator.hash,
      ticketSigner: () => signer,
      isClosed: () => isClosed,
    });
    return { control, trust: this.#trust, random };
  }

  #observed(logger: Logger): Logger {
    return {
      debug: (...line) => logger.debug(...line),
      info: (...line) => logger.info(...line),
      warn: (message, fields, cause) => {
        this.onWarning?.(message, fields);
        logger.warn(message, fields, cause);
      },
      error: (...line) => logger.error(...line),
    };
  }

  /** Connects the parts as `Server` does, without its files. */
  async #open(parts: ServerParts) {
    const { clock, port } = parts;
    this.#serverConnections.add(port.connection);
    const version = this.outdated.has(port.name) ? OUTDATED_VERSION : parts.cluster.version;
    const zone = this.hasZones ? port.name : parts.cluster.zone;
    const versioned = { ...parts, cluster: { ...parts.cluster, version, zone } };
    const dir = this.otherArchives.has(port.name) ? this.otherArchives.get(port.name) : ARCHIVE_DIR;
    const server = await openSimulatedServer(versioned, {
      ...(dir !== undefined && {
        archive: {
          name: dir,
          open: async () => this.archives.open(dir, clock, port.name),
          intervalMs: ARCHIVE_INTERVAL_MS,
          retentionMs: ARCHIVE_RETENTION_MS,
          verifyIntervalMs: this.#verifyIntervalMs,
        },
      }),
      kafka: (accept) => this.#kafkaListeners.set(port, accept),
      access: (node) => this.accessOf(parts, node),
    });
    const { peers } = server.node.work;
    const callCuts = peers.callCuts.bind(peers);
    replace(peers, {
      callCuts: async (...[nodeId, request, options]: Parameters<typeof callCuts>) => {
        await this.onCutCall(request[0], nodeId);
        return await callCuts(nodeId, request, options);
      },
    });
    const stopping = { ...server, close: () => server.node.handOver().then(server.close) };
    this.#nodes.set(stopping, server.node);
    return stopping;
  }
}

/** `connect` with its undocumented parameters: a network and a clock. */
const connectBy = connect as (
  urls: readonly string[],
  options: ConnectOptions,
  ...platform: Platform
) => Log;

/** A machine on which clients run. */
export class Host {
  readonly port: SimPort;
  readonly http: SimHttp;
  readonly urls: readonly string[];
  /** The calls that its clients have sent straight to a leader. */
  readonly directCounts = { library: 0, command: 0 };
  readonly #logs: Log[] = [];

  constructor(port: SimPort, urls: readonly string[]) {
    this.port = port;
    this.http = new SimHttp(port);
    this.urls = urls;
  }

  /** The TypeScript client. */
  connect(token: string, more: ConnectOptions = {}): Log {
    const options = { token, timeoutMs: TIMEOUT_MS, ...more };
    const log = connectBy(
      this.urls,
      options,
      (url, init) => {
        if (namesServer(new Headers(init.headers))) this.directCounts.library += 1;
        return simFetch(this.http, url, init);
      },
      this.port.clock,
    );
    this.#logs.push(log);
    return log;
  }

  /** An open call would keep the whole run in memory. Time has stopped, so nothing can wait for a client to close. */
  closeClients(): void {
    for (const log of this.#logs) void log.close();
  }

  /** The generated clients of the command line, with its fail-over. */
  services(token: string): ServerConnection {
    const { urls, port } = this;
    const connection = this.commandConnection({
      urls,
      clock: port.clock,
      tokenFor: async () => token,
    });
    const limits = { timeoutMs: TIMEOUT_MS, signal: new AbortController().signal };
    return serverConnection(connection, urls, limits, "");
  }

  commandConnection(options: ConnectionOptions): Connection {
    const open: HttpPool["open"] = (address, fields) => {
      if (`${fields[SERVER_ID_HEADER] ?? "*"}`[0] !== "*") this.directCounts.command += 1;
      return this.http.open(address, fields);
    };
    return connectCommand({ ...options, openPool: () => ({ open }) });
  }

  /** A gRPC client of one server. */
  connection(url: string, token: string) {
    return { transport: grpcTransport(this.http, url, token) };
  }

  /** A plain HTTP request, without credentials if `token` is empty. @returns undefined when no complete response arrives in time */
  async request(
    url: string,
    token: string,
    { method = "GET", headers = {}, body, timeout }: PlainRequest = {},
  ): Promise<PlainResponse | undefined> {
    const late = new AbortController();
    const abort = () => late.abort();
    const cancel = timeout?.(abort) ?? this.port.clock.schedule(TIMEOUT_MS, abort);
    try {
      const response = await simFetch(this.http, url, {
        method,
        signal: late.signal,
        body: body === undefined ? null : Buffer.from(body),
        headers: token === "" ? headers : { ...headers, authorization: `Bearer ${token}` },
      });
      return { status: response.status, headers: response.headers, text: await response.text() };
    } catch (thrown) {
      if (late.signal.aborted || (thrown as Error).message === "fetch failed") return undefined;
      throw thrown;
    } finally {
      cancel();
    }
  }
}

export interface PlainRequest {
  readonly method?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string;
  /** Replaces the timer of {@link TIMEOUT_MS}. @returns what cancels it */
  readonly timeout?: (abort: () => void) => () => void;
}

export interface PlainResponse {
  readonly status: number;
  readonly headers: Headers;
  readonly text: string;
}

function namesServer(headers: Headers): boolean {
  return headers.get(SERVER_ID_HEADER)?.startsWith("*") === false;
}
