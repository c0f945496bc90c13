import { mkdir, writeFile } from "node:fs/promises";
import { resolve } from "node:path";
import { openStore } from "../archive/stores/target.ts";
import { onAbort } from "../base/abortable.ts";
import { type BudgetUse, usesOf } from "../base/budget-table.ts";
import { BufferPool } from "../base/buffer-pool.ts";
import type { Logger, MetricSource, MetricTable } from "../base/environment.ts";
import { ProglogError } from "../base/errors.ts";
import { printSeed } from "../base/setting-types.ts";
import { type HostPort, printHostPort } from "../base/text.ts";
import { KIB, MIB, printSize } from "../base/units.ts";
import { waitFor } from "../base/wait.ts";
import { Node } from "../cluster/node.ts";
import {
  type ArchiveOptions,
  DEFAULT_NODE_SETTINGS,
  type NodeSettings,
} from "../cluster/node-options.ts";
import {
  BUSIEST_TOPICS_MAX,
  NODE_METRICS,
  nodeMetrics,
  TOPIC_METRICS,
  TopicMetrics,
} from "../cluster/status/metrics.ts";
import { OWNER_METRICS, ownerMetrics } from "../cluster/status/transaction-metrics.ts";
import type { AllowedHosts } from "../frontend/browser-hosts.ts";
import { HTTP_LIMITS } from "../http/limits.ts";
import { openPort, type Port, type PortOptions } from "../http/port.ts";
import type { StreamHandler } from "../http/stream.ts";
import { type OtlpSender, openOtlpSender, prometheusPage } from "../observability/exporters.ts";
import { PROCESS_METRICS, ProcessMetrics } from "../observability/process-metrics.ts";
import { DESCRIPTORS_PER_FILE, diskFileSystem } from "../platform/disk-file-system.ts";
import { MemoryCeiling } from "../platform/memory-ceiling.ts";
import { availableMemoryBytes } from "../platform/memory-limit.ts";
import { relieveMemory } from "../platform/memory-relief.ts";
import { ListenError } from "../platform/platform-errors.ts";
import { isAlive, isUnderTestRunner, openFilesMax, processIdentity } from "../platform/process.ts";
import { QuotaFileSystem } from "../platform/quota-file-system.ts";
import { SystemClock, SystemRandom } from "../platform/runtime.ts";
import { QUOTAS } from "../platform/thread-pool.ts";
import { PeerNetwork } from "../rpc/peer/network.ts";
import type { ServedNode } from "../service/node-source.ts";
import { ServingState } from "../service/serving-state.ts";
import { CALL_METRICS, CallStats } from "../service/stats.ts";
import { tracingHook } from "../service/tracing.ts";
import { JOURNAL_DIR } from "../storage/layout.ts";
import { ApiServer, isFromServer } from "./api-server.ts";
import { BUDGET_METRICS, budgetMetrics } from "./budget-metrics.ts";
import { consoleUrlOf } from "./console-url.ts";
import {
  authoritiesInUse,
  certificateExpireMs,
  describeExpiring,
  EXPIRY_METRICS,
  expiryMetrics,
} from "./expiries.ts";
import { isGuarded, isLoopback } from "./load-settings.ts";
import { budgetMemory, type MemoryBudgets, memoryBytesMin } from "./memory-budgets.ts";
import { loadOptionalParts } from "./optional-parts.ts";
import { openRaftCore } from "./raft-core.ts";
import { fetchSchema } from "./schema-registry.ts";
import { ServerAccess } from "./server-access.ts";
import type { Settings } from "./settings.ts";
import { unlessDiskStalls } from "./stalled-stop.ts";
import { BUILD_METRICS, buildMetrics, versionInfo } from "./version.ts";

/** Time for sending the last responses after the disk has failed. */
const FAILED_CLOSE_MS = 250;

/** How long a stopping server keeps accepting calls while it transfers its leaderships. */
const EARLY_HAND_OVER_MS = 500;

const PROBE_CONNECTIONS_MAX = 64;

const DATA_DIR_MODE = 0o700;

/** Limit for copies to one peer: fast enough for a new server, and leaves the rest of the disk to clients. */
const COPY_BYTES_PER_SECOND = 160 * MIB;

/**
 * A server: the port that accepts connections, the API that answers their requests, the network to other servers, and
 * the node that has the topics.
 */
export class Server {
  readonly #settings: Settings;
  readonly #files: ReturnType<typeof budgetFiles>;
  readonly #fs: QuotaFileSystem;
  readonly #memory: MemoryBudgets;
  readonly #buffers: BufferPool;
  readonly #logger: Logger;
  readonly #onFailure: (error: unknown) => void;
  readonly #clock = new SystemClock();
  readonly #random = new SystemRandom();
  readonly #state = new ServingState();
  /** Aborted when the server stops, though its node may not be open yet. */
  readonly #stopping = new AbortController();
  readonly #stats = new CallStats();
  readonly #access: ServerAccess;
  readonly #process: ProcessMetrics;
  /** Undefined: nothing is sent to a collector. */
  readonly #telemetry: OtlpSender | undefined;
  readonly #metrics: readonly MetricSource[];
  readonly #network: PeerNetwork;
  readonly #api: ApiServer;
  readonly #opened = Promise.withResolvers<Node>();
  readonly #belowFloor = Promise.withResolvers<ServedNode>();
  #port: Port | undefined;
  #externalAddress: string | undefined;
  #probePort: Port | undefined;
  #node: Node | undefined;
  /** Ends the present reason for not being ready. */
  #ready = () => {};
  #endRelief = () => {};
  #endTrimming = () => {};

  /**
   * Opens a server. Its port is open before recovery has ended: probes are answered, health says
   * NOT_SERVING, and calls wait a while.
   *
   * @param stopping aborted when the server is to stop: it may not be open yet, but wait for others
   * @param onFailure called once when the server cannot go on: the disk failed, or a defect was met.
   *   Nothing is acknowledged any more; the process must end
   * @throws {SettingError} for files that say who may call; {@link ListenError}; what `Node.open` throws
   */
  static async open(
    settings: Settings,
    logger: Logger,
    stopping: AbortSignal,
    onFailure: (error: unknown) => void,
  ): Promise<Server> {
    const telemetry = await openOtlpSender({
      endpoint: settings["otlp-endpoint"],
      traceRatio: settings["trace-ratio"],
      version: versionInfo().version,
      instanceId: printHostPort(settings.advertise ?? settings.listen),
      logger,
    });
    const server = new Server(settings, logger, onFailure, telemetry);
    onAbort(stopping, () => server.#cancelWaiting());
    await server.#open();
    return server;
  }

  private constructor(
    settings: Settings,
    logger: Logger,
    onFailure: (error: unknown) => void,
    telemetry: OtlpSender | undefined,
  ) {
    this.#telemetry = telemetry;
    this.#settings = settings;
    this.#logger = logger;
    this.#onFailure = onFailure;
    const connectionsMax = settings["connections-max"];
    this.#files = budgetFiles(openFilesMax(), toNodeSettings(settings), connectionsMax);
    this.#memory = budgetMemory(memoryLimitOf(settings, logger), settings["request-bytes-max"]);
    this.#buffers = new BufferPool(this.#memory.poolBytesMax, isUnderTestRunner());
    const node = () => this.#node;
    this.#state.fault = () => {
      const count = this.#node?.cluster.leaderlessCount() ?? 0;
      return count === 0 ? undefined : `topics without a leader: ${count}`;
    };
    this.#access = new ServerAccess(settings, this.#clock, this.#random, logger, node);
    const clientTls = () => this.#access.clientTls;
    this.#network = new PeerNetwork({
      clock: this.#clock,
      random: this.#random,
      logger,
      clientTls,
      trust: this.#access.trust,
      limits: { ...this.#memory.peer, copyBytesPerSecond: COPY_BYTES_PER_SECOND },
    });
    const disk = diskFileSystem(resolve(settings["data-dir"]), { mmap: settings.mmap });
    this.#fs = new QuotaFileSystem(disk, QUOTAS, JOURNAL_DIR);
    this.#process = new ProcessMetrics(this.#clock, this.#fs);
    const common = [
      buildMetrics(),
      this.#stats,
      budgetMetrics(() => [...this.budgets, ...(node()?.budgets ?? [])]),
      nodeMetrics(node),
      expiryMetrics(() => ({
        nowMs: this.#clock.wallUs() / 1_000,
        tls: this.#access.tls,
        authorities: this.#authoritiesInUse(),
        tokens: node()?.cluster.access.state.tokens(),
      })),
      portMetrics(() => this.#port),
      this.#process,
    ];
    const named = settings["metrics-topics"];
    const topics = new TopicMetrics(node, named, BUSIEST_TOPICS_MAX, this.#clock);
    this.#metrics = [...common, topics, ownerMetrics(() => node()?.work)];
    // The port for probes knows no callers, so its metrics only name the topics that `--metrics-topics` allows.
    const probeMetrics = [...common, new TopicMetrics(node, named, 0, this.#clock)];
    this.#api = new ApiServer({
      node: this.#opened.promise,
      belowFloor: this.#belowFloor.promise,
      clientTls,
      isRenewalPending: (address) => this.#network.renewal.isPending(address),
      access: { control: this.#access.control, trust: this.#access.trust, random: this.#random },
      peers: this.#network.server,
      kafka: settings.kafka
        ? {
            random: this.#random,
            autoCreatePartitions: settings["kafka-auto-create-partitions"],
            initialRebalanceDelayMs: settings["kafka-initial-rebalance-delay"],
          }
        : undefined,
      buffers: this.#buffers,
      state: this.#state,
      version: versionInfo().version,
      self: () =>
        this.#node && { serverId: this.#node.identity.nodeId, address: this.#advertisedAddress },
      clock: this.#clock,
      logger,
      limits: {
        ...this.#memory.rpc,
        requestBytesMax: settings["request-bytes-max"],
        batchRecordsMax: settings["batch-records-max"],
        batchBytesMax: settings["batch-bytes-max"],
        streamsMax: settings["streams-max"],
      },
      stats: this.#stats,
      ...(telemetry?.tracer && { hook: tracingHook(telemetry.tracer) }),
      metrics: prometheusPage([...common, topics]),
      trustedMetrics: prometheusPage(this.#metrics),
      ...(settings["probe-metrics"] && { probeMetrics: prometheusPage(probeMetrics) }),
      ...(settings["schema-registry"] !== "" && {
        schemas: (id: number) =>
          fetchSchema(
            { url: settings["schema-registry"], authFile: settings["schema-registry-auth-file"] },
            id,
          ),
      }),
      corsOrigins: settings["cors-origins"],
      allowedHosts: allowedHostsOf(settings),
      reflection: settings.reflection,
      fast: settings["lean-path"],
      onFatal: onFailure,
    });
  }

  /** Where it listens, `HOST:PORT`, with the port that was bound. */
  get address(): string {
    const { host, port } = this.#settings.listen;
    return printHostPort({ host, port: this.#port?.port ?? port });
  }

  /** The same for the external listener; undefined if there is none. */
  get externalAddress(): string | undefined {
    return this.#externalAddress;
  }

  /** The URL of the web console, for a browser on this machine. */
  get consoleUrl(): string {
    const { listen, advertise } = this.#settings;
    const bound = { ...listen, port: this.#port?.port ?? listen.port };
    return consoleUrlOf(bound, advertise, this.#access.tls?.cert.toString());
  }

  /** What the memory budgets for requests and responses hold now. */
  get budgets(): readonly BudgetUse[] {
    return usesOf(this.#api.memory);
  }

  async #open(): Promise<void> {
    await this.#access.read();
    this.#waitFor("recovery");
    const { listen, "probe-listen": probeListen } = this.#settings;
    const { connectionsMax, serverConnectionsMax } = this.#files;
    const { tls } = this.#access;
    this.#warnOfFewFiles();
    loadOptionalParts(this.#logger);
    this.#port = await this.#listen("listen", listen, this.#api.onStream, {
      isFromServer,
      isAnonymous: this.#api.isAnonymous,
      onKafka: this.#api.onKafka,
      ...(tls && { tls }),
      limits: { ...this.#memory.http, connectionsMax, serverConnectionsMax },
    });
    this.#endRelief = relieveMemory(
      this.#clock,
      undefined,
      this.#memory.limitBytes,
      new MemoryCeiling(this.#api.memory.shared, availableMemoryBytes(), this.#clock, this.#logger),
    );
    this.#endTrimming = this.#buffers.trimWhenIdle(this.#clock);
    this.#process.start();
    try {
      await this.#listenExternally(this.#port);
      if (probeListen !== undefined) {
        // Without client certificates.
        const limits = { connectionsMax: PROBE_CONNECTIONS_MAX };
        this.#probePort = await this.#listen("probe-listen", probeListen, this.#api.onProbe, {
          limits,
        });
      }
      const node = await this.#openNode();
      await this.#access.start(this.address, () => this.reloadFiles());
      await this.#process.measureDisk();
      this.#node = node;
    } catch (error) {
      // Nothing was acknowledged yet.
      await this.#port.close(0);
      await this.#probePort?.close(0);
      this.#release();
      throw error;
    }
    this.#opened.resolve(this.#node);
    await this.#telemetry?.sendMetrics(this.#metrics);
    this.#ready();
    if (this.#state.refusal !== undefined) return;
    const { version, runtime } = versionInfo();
    this.#logger.info("The server is ready", {
      address: this.address,
      externalAddress: this.#externalAddress,
      dataDir: resolve(this.#settings["data-dir"]),
      nodeId: this.#node.identity.nodeId,
      sync: this.#settings.sync,
      tls: tls !== undefined,
      probePort: this.#probePort?.port,
      version,
      runtime,
    });
  }

  async #listen(
    setting: keyof Settings,
    address: HostPort,
    onStream: StreamHandler,
    options: Partial<PortOptions>,
  ): Promise<Port> {
    const [clock, logger] = [this.#clock, this.#logger];
    try {
      return await openPort({ ...options, ...address, onStream, clock, logger });
    } catch (cause) {
      throw new ListenError(setting, address, cause);
    }
  }

  async #listenExternally(port: Port): Promise<void> {
    const address = this.#settings["external-listen"];
    if (address === undefined) return;
    try {
      this.#externalAddress = printHostPort({ ...address, port: await port.openExternal(address) });
    } catch (cause) {
      throw new ListenError("external-listen", address, cause);
    }
  }

  /** Replaces the reason for not being ready. */
  #waitFor(what: string): void {
    if (this.#state.waitingFor.includes(what)) return;
    const endLast = this.#ready;
    // Begun before the last one ends: it is not ready in between.
    this.#ready = this.#state.waitFor(what);
    endLast();
  }

  /** After the port was opened: a server that cannot listen leaves no directory behind. */
  async #openNode(): Promise<Node> {
    const settings = this.#settings;
    const dataDir = resolve(settings["data-dir"]);
    const openCore = () =>
      openRaftCore(this.#logger, this.#onFailure, settings["log-level"] === "debug");
    // A server that cannot replicate must fail before it becomes a member. A single server does not need the core.
    const core = settings.join.length > 0 ? await openCore() : openCore;
    const created = await mkdir(dataDir, { recursive: true, mode: DATA_DIR_MODE });
    // The default directory is often in a repository, and holds the administrator's token.
    if (created !== undefined)
      await writeFile(resolve(dataDir, ".gitignore"), "*\n", { mode: 0o600 });
    return await Node.open({
      dataDir,
      fs: this.#fs,
      clock: this.#clock,
      random: this.#random,
      logger: this.#logger,
      core,
      network: this.#network,
      cluster: {
        // As `http/client.ts` reads them.
        join: settings.join.map((seed) => (seed.kind === "srv" ? seed.name : printSeed(seed))),
        bootstrapExpect: settings["bootstrap-expect"],
        address: () => this.#advertisedAddress,
        externalAddress: settings["external-advertise"]
          ? printHostPort(settings["external-advertise"])
          : this.#externalAddress,
        kafkaAddress: settings["kafka-advertise"] && printHostPort(settings["kafka-advertise"]),
        certificateExpireMs: () => certificateExpireMs(this.#access.tls),
        expiringAuthorities: () =>
          describeExpiring(this.#authoritiesInUse(), this.#clock.wallUs() / 1_000),
        renewalProblems: () => this.#network.renewal.problems(),
        zone: settings.zone,
        version: versionInfo().version,
      },
      signal: this.#stopping.signal,
      buffers: this.#buffers,
      onBrokenInvariant: "quarantine",
      callCount: () => clientCallCount(this.#stats),
      onWaiting: (what) => this.#waitFor(what ?? "recovery"),
      onRefusal: (error) => this.#state.drain(error),
      onBelowFloor: async (node) => {
        await this.#access.startEarly(this.address, node.cluster);
        this.#belowFloor.resolve(node);
      },
      settings: {
        ...toNodeSettings(settings),
        ...this.#memory.node,
        openSegmentsMax: this.#files.openSegmentsMax,
      },
      archive: archiveOf(settings),
      tracer: this.#telemetry?.tracer,
      identity: processIdentity(),
      isAlive,
      onFailure: this.#onFailure,
    });
  }

  #authoritiesInUse() {
    return authoritiesInUse(this.#access.tls, this.#port?.trust.issuersInUse);
  }

  /**
   * Reads certificates and other access files again; new connections use them.
   * @throws {SettingError} when some cannot be used: what was read from those before stays in force
   */
  async reloadFiles(): Promise<void> {
    try {
      await this.#access.read();
    } finally {
      const { tls } = this.#access;
      if (tls !== undefined) this.#port?.reloadTls(tls);
      this.#network.renewal.update();
      await this.#access.renewKeys();
    }
  }

  /**
   * Stops cleanly: health says NOT_SERVING, streams end with DRAINING, calls in flight
   * finish within the drain time-out, everything is checkpointed.
   * @throws DISK_FAILED if the disk has stalled
   */
  stop(): Promise<void> {
    const inFlight = () => [this.#fs.oldestWrite, this.#node?.work.journal.meter.pendingFlush];
    return unlessDiskStalls(this.#stop(), this.#clock, inFlight);
  }

  async #stop(): Promise<void> {
    await this.#handOverAndDrain();
    const closed = this.#port?.close(this.#settings["drain-timeout"]);
    // Calls in progress may need the other servers, which would never end their streams to this one.
    await Promise.race([closed, this.#api.whenIdle()]);
    this.#network.server.close();
    await closed;
    await this.#telemetry?.stop();
    await this.#node?.close();
    await this.#probePort?.close(0);
    this.#release();
  }

  /**
   * Clients that are refused while this server still leads are sent back here, and back off. So the transfers begin first,
   * unless they must wait for the last upload to the archive, which has to include every append.
   */
  async #handOverAndDrain(): Promise<void> {
    const node = this.#node;
    const acknowledged = node?.stopShareDeliveries();
    if (acknowledged !== undefined) await acknowledged;
    const early = node?.work.archiver.isArchived === false ? node.handOver() : undefined;
    if (early !== undefined) await waitFor(this.#clock, EARLY_HAND_OVER_MS, early);
    this.#state.drain();
    this.#cancelWaiting();
    await (early ?? node?.handOver());
  }

  /** After a failure: sends the last responses, and saves nothing. */
  async abandon(): Promise<void> {
    this.#state.drain();
    await Promise.all([this.#port?.close(FAILED_CLOSE_MS), this.#probePort?.close(0)]);
    await this.#network.close();
    this.#release();
  }

  #release(): void {
    this.#api.close();
    this.#endRelief();
    this.#endTrimming();
    this.#process.stop();
  }

  #cancelWaiting(): void {
    this.#access.stop();
    this.#stopping.abort(new ProglogError("DRAINING", "The server is stopping"));
  }

  #warnOfFewFiles(): void {
    const { connectionsMax } = this.#files;
    const wantedConnectionsMax = this.#settings["connections-max"];
    if (connectionsMax >= wantedConnectionsMax) return;
    this.#logger.warn(
      "The open file limit is low, so the server accepts fewer connections than --connections-max. Raise the limit (ulimit -n, or LimitNOFILE= in a systemd unit)",
      { openFilesMax: openFilesMax(), connectionsMax, wantedConnectionsMax },
    );
  }

  /** False: every caller may do everything. */
  get isGuarded(): boolean {
    return isGuarded(this.#settings) || this.#access.control.isGuarded;
  }

  /** The address at which other servers reach this one. */
  get #advertisedAddress(): string {
    const { advertise } = this.#settings;
    return advertise === undefined ? this.address : printHostPort(advertise);
  }
}

/** The setting, or else the memory that the system gives this process. Warns when that is too little. */
function memoryLimitOf(settings: Settings, logger: Logger): number {
  if (settings["memory-limit"] > 0) return settings["memory-limit"];
  const bytes = availableMemoryBytes();
  const neededBytes = memoryBytesMin(settings);
  if (bytes < neededBytes) {
    logger.warn(
      "The process has less memory than a server needs under load, and may be killed. The server is using its smallest memory budgets. Give it more memory",
      { memory: printSize(bytes), needed: printSize(neededBytes) },
    );
  }
  return bytes;
}

/** DNS rebinding is no concern if TLS checks the name. */
function allowedHostsOf(settings: Settings): AllowedHosts | undefined {
  if (settings["tls-cert"] !== "") return undefined;
  const { advertise, listen } = settings;
  const external = [settings["external-listen"], settings["external-advertise"]].flatMap(
    (address) => address?.host ?? [],
  );
  return {
    names: [...settings["allowed-hosts"], listen.host, (advertise ?? listen).host, ...external],
    isMainShared: !isLoopback(listen.host),
    // A container listens on all interfaces even if its port is published only on the host's loopback address.
    isExternalShared: !external.some(isLoopback),
  };
}

function archiveOf(settings: Settings): ArchiveOptions | "off" | undefined {
  if (!settings.archiving) return "off";
  const name = settings.archive;
  if (name === "") return undefined;
  const open = (signal: AbortSignal) => openStore(name, signal);
  const [intervalMs, retentionMs] = [settings["archive-interval"], settings["archive-retention"]];
  return {
    name,
    open,
    intervalMs,
    retentionMs,
    verifyIntervalMs: settings["archive-verify-interval"],
  };
}

/** Calls that have ended, without those that only servers make. */
function clientCallCount(stats: CallStats): number {
  return stats
    .methods()
    .filter(({ method }) => !method.startsWith("proglog.internal."))
    .reduce((count, { durations }) => count + durations.count, 0);
}

/** The journal's files are made of blocks. */
const JOURNAL_BLOCK_BYTES = 4 * KIB;

/** Checkpoints' worth of journal after which a laggard is copied forward. */
const CHECKPOINTS_IN_JOURNAL_MAX = 4;

export function toNodeSettings(settings: Settings): NodeSettings {
  const checkpointBytes = settings["checkpoint-bytes"];
  const blocks = Math.ceil(settings["journal-file-bytes"] / JOURNAL_BLOCK_BYTES);
  const journalFileBytes = blocks * JOURNAL_BLOCK_BYTES;
  return {
    ...DEFAULT_NODE_SETTINGS,
    sync: settings.sync,
    topicCountMax: settings["topics-max"],
    retentionIntervalMs: settings["retention-interval"],
    journalFileBytes,
    checkpointBytes,
    // The current file cannot be freed, so it alone must not reach the limit.
    journalBytesMax: Math.max(checkpointBytes * CHECKPOINTS_IN_JOURNAL_MAX, 2 * journalFileBytes),
    topicDefaults: {
      ...DEFAULT_NODE_SETTINGS.topicDefaults,
      replicationFactor: settings["topic-replication-factor"],
      maxRecordBytes: settings["topic-max-record-bytes"],
      maxSegmentBytes: settings["topic-max-segment-bytes"],
      maxSegmentRecords: settings["topic-max-segment-records"],
      retentionAgeMs: settings["topic-retention-age"],
      retentionBytes: settings["topic-retention-bytes"],
    },
  };
}

/** The runtime's own, the lock, checkpoints that are being written, the log, connections that are just refused. */
const RESERVED_FILES = 64;

/** More open segments than this make nothing faster. */
const OPEN_SEGMENTS_MAX = 2_048;
const OPEN_SEGMENTS_MIN = 8;

/** A store and its index. */
const FILES_PER_SEGMENT = 2;

/**
 * Shares out what the system allows: first the journal and a reserve, without which nothing works; of the rest a
 * quarter to segments, which are closed and opened as they are used, a sixteenth each to connections to and
 * from other servers, and what is left to those that come in.
 *
 * @param filesMax what the system allows, see `openFilesMax`
 */
export function budgetFiles(
  filesMax: number,
  journal: Pick<NodeSettings, "journalBytesMax" | "journalFileBytes">,
  connectionsWanted: number,
) {
  // At twice that length nothing new comes in.
  const journalFiles = Math.ceil((2 * journal.journalBytesMax) / journal.journalFileBytes);
  const rest = Math.max(0, filesMax - RESERVED_FILES - DESCRIPTORS_PER_FILE * journalFiles);
  const openSegments = Math.floor(rest / 4 / FILES_PER_SEGMENT / DESCRIPTORS_PER_FILE);
  const connections = Math.floor((rest * 5) / 8);
  const serverConnections = Math.floor(rest / 16);
  return {
    connectionsMax: Math.max(1, Math.min(connectionsWanted, connections)),
    /** Beyond those, for other servers of the cluster. */
    serverConnectionsMax: Math.min(HTTP_LIMITS.serverConnectionsMax, serverConnections),
    openSegmentsMax: Math.max(OPEN_SEGMENTS_MIN, Math.min(OPEN_SEGMENTS_MAX, openSegments)),
  };
}

const PORT_METRICS = {
  proglog_connections: {
    kind: "gauge",
    help: "Number of open connections from clients and other servers.",
  },
  proglog_connections_refused_total: {
    kind: "counter",
    help: "Number of connections that were refused because the connection limit was reached.",
  },
} as const satisfies MetricTable;

/** @param port undefined as long as it is not open */
export function portMetrics(port: () => Port | undefined): MetricSource {
  return {
    table: PORT_METRICS,
    read() {
      const open = port();
      if (open === undefined) return [];
      return [
        { name: "proglog_connections", value: open.connectionCount },
        { name: "proglog_connections_refused_total", value: open.refusalCount },
      ];
    },
  };
}

/** All metrics of a server, as docs/reference/metrics.md lists them. */
export const METRIC_TABLES: readonly MetricTable[] = [
  BUILD_METRICS,
  CALL_METRICS,
  BUDGET_METRICS,
  NODE_METRICS,
  OWNER_METRICS,
  TOPIC_METRICS,
  EXPIRY_METRICS,
  PORT_METRICS,
  PROCESS_METRICS,
];
