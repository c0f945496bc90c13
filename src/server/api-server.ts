import type { DescService } from "@bufbuild/protobuf";
import type { AccessControl } from "../access/access-control.ts";
import type { BufferPool } from "../base/buffer-pool.ts";
import type { Clock, Logger, Random } from "../base/environment.ts";
import { restartBlockers } from "../cluster/status/restart-gate.ts";
import { type AllowedHosts, BrowserHosts } from "../frontend/browser-hosts.ts";
import { type BrowserRules, FORWARDED_HEADER } from "../frontend/http-origin.ts";
import { Health } from "../gen/health/v1/health_pb.ts";
import { Log } from "../gen/log/v1/log_pb.ts";
import { AccessService } from "../gen/proglog/v1/access_service_pb.ts";
import { BackupService } from "../gen/proglog/v1/backup_service_pb.ts";
import { ClusterService } from "../gen/proglog/v1/cluster_service_pb.ts";
import { FollowService } from "../gen/proglog/v1/follow_service_pb.ts";
import { GroupService } from "../gen/proglog/v1/group_service_pb.ts";
import { LogService } from "../gen/proglog/v1/log_service_pb.ts";
import { TopicService } from "../gen/proglog/v1/topic_service_pb.ts";
import { TransactionService } from "../gen/proglog/v1/transaction_service_pb.ts";
import { type ClientHooks, type ClientTls, type HttpCalls, HttpClient } from "../http/client.ts";
import type { HttpConnection, HttpStream } from "../http/stream.ts";
import type { KafkaServer } from "../kafka/kafka-server.ts";
import type { AcceptedSocket } from "../kafka/socket.ts";
import { CallServer } from "../rpc/call-server.ts";
import { ErrorMap } from "../rpc/calls/error-map.ts";
import { answerUnknownMethod, ORIGIN } from "../rpc/connect/connect-server.ts";
import { Cors } from "../rpc/cors.ts";
import { ForwardingClient } from "../rpc/forward/forwarding-client.ts";
import { grpcRemoteGroups } from "../rpc/forward/grpc-remote-groups.ts";
import { GrpcRemoteLog } from "../rpc/forward/grpc-remote-log.ts";
import { GrpcRemoteTopics } from "../rpc/forward/grpc-remote-topics.ts";
import { logService, proglogRsService } from "../rpc/log/log-service.ts";
import type { Method, ServedService } from "../rpc/method.ts";
import { MethodServer } from "../rpc/method-server.ts";
import { answerPage, type HoldPage, type PageContext, sharedPage } from "../rpc/pages.ts";
import type { PeerServer } from "../rpc/peer/server.ts";
import type { PeerIntroduction } from "../rpc/peer/trust.ts";
import { accessService } from "../rpc/services/access-service.ts";
import { backupService } from "../rpc/services/backup-service.ts";
import { clusterService, removalMethods } from "../rpc/services/cluster-service.ts";
import { followService } from "../rpc/services/follow-service.ts";
import { groupService } from "../rpc/services/group-service.ts";
import { getSchemaMethod } from "../rpc/services/schemas.ts";
import { healthService, reflectionServices } from "../rpc/services/standard-services.ts";
import { type ServerSelf, topicService } from "../rpc/services/topic-service.ts";
import { transactionService } from "../rpc/services/transaction-service.ts";
import { answerFile } from "../rpc/static-files.ts";
import { accessOperations } from "../service/access/administration.ts";
import { AccessGuard, type PeerTrust } from "../service/access/guard.ts";
import type { RequestMemory } from "../service/admission/request-memory.ts";
import type { RequestContext } from "../service/context.ts";
import { type RequestLimits, toLimits } from "../service/limits.ts";
import { NodeSource, type ServedNode } from "../service/node-source.ts";
import type { SchemaSource } from "../service/schemas.ts";
import { Service } from "../service/service.ts";
import type { ServingState } from "../service/serving-state.ts";
import { CallStats } from "../service/stats.ts";
import { StreamLog } from "../streams/stream-log.ts";
import { StreamServer } from "../streams/stream-server.ts";

/** Begins the paths of calls between servers. */
const INTERNAL_PATH = "/proglog.internal.";

export interface ApiServerOptions {
  /** While it opens, calls wait for `limits.startWaitMs` at most. */
  readonly node: ServedNode | Promise<ServedNode>;
  /** Resolves if the node waits for its level to be raised. From then on, it serves the calls of `cluster remove`. */
  readonly belowFloor?: Promise<ServedNode>;
  /** Returns the current files. Absent, or returns undefined: other servers are called in plaintext. */
  readonly clientTls?: () => ClientTls | undefined;
  readonly isRenewalPending?: ClientHooks["isRenewalPending"];
  /** The pool for large request messages. Default: a poisoning pool. */
  readonly buffers?: BufferPool;
  /** Forwards calls in place of HTTP/2: in simulations. */
  readonly forwarding?: HttpCalls;
  readonly state: ServingState;
  readonly version: string;
  /** This server, for clients; undefined until it is known. */
  readonly self: () => ServerSelf | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly limits?: Partial<RequestLimits>;
  /** Origins whose web pages may call; `*` for all. Default none. */
  readonly corsOrigins?: readonly string[];
  /** Host names that browsers may use while access is open, beside localhost and IP addresses. Absent: all. */
  readonly allowedHosts?: AllowedHosts | undefined;
  /** Default true. */
  readonly reflection?: boolean;
  /** Whether hot calls take the fast path. Default true. */
  readonly fast?: boolean;
  /** The service for other servers of the cluster; absent: it is not served. */
  readonly peers?: PeerServer;
  /** Checks callers and their grants; absent: every caller may do everything. */
  readonly access?: {
    readonly control: AccessControl;
    readonly trust: PeerTrust & PeerIntroduction;
    readonly random: Random;
  };
  /** For Kafka's protocol; absent: it is not served. */
  readonly kafka?:
    | {
        readonly random: Random;
        readonly autoCreatePartitions?: number;
        readonly initialRebalanceDelayMs?: number;
      }
    | undefined;
  /** Absent if there is no schema registry. */
  readonly schemas?: SchemaSource;
  /** Prints the page `/metrics`; absent: there is no such page. */
  readonly metrics?: () => Promise<string>;
  /** See `PageContext.trustedMetrics`. */
  readonly trustedMetrics?: () => Promise<string>;
  /** The same for the port for probes, whose callers have no credentials. */
  readonly probeMetrics?: () => Promise<string>;
  /** Counts the calls; absent: they are not counted. */
  readonly stats?: CallStats;
  /** Called for every call before its body is read. What it throws refuses the call. */
  readonly hook?: (context: RequestContext) => void;
  /** Called for a broken invariant that cannot be contained in one partition. The process must exit. */
  readonly onFatal: (error: unknown) => void;
}

/** Composes the service and its front ends, and passes each request of the port to one of them. */
export class ApiServer {
  readonly #calls: CallServer;
  readonly #guard: AccessGuard | undefined;
  readonly #errors: ErrorMap;
  readonly #cors: Cors;
  readonly #streams: StreamServer;
  readonly #pages: PageContext;
  readonly #probes: PageContext;
  readonly #adviceFor = (path: string): string => this.#calls.adviceFor(path);
  /** For forwarded calls. */
  readonly #client: HttpClient;
  /** Takes over a paused connection that speaks Kafka's protocol; undefined if that is not served. */
  readonly onKafka: ((socket: AcceptedSocket) => void) | undefined;

  constructor(options: ApiServerOptions) {
    const { access, clientTls, clock, corsOrigins = [], logger, onFatal } = options;
    const limits = toLimits(options.limits ?? {});
    this.#errors = new ErrorMap(logger, clock.wallUs().toString(36), (error, partition) => {
      if (partition === undefined || node.cluster?.contain(error, partition) !== true)
        onFatal(error);
    });
    this.#cors = new Cors(corsOrigins, clock, logger);
    this.#client = new HttpClient(
      clock,
      clientTls,
      {},
      {
        introduce: access && ((connection) => access.trust.introduce(connection)),
        isRenewalPending: options.isRenewalPending,
      },
    );
    const node = new NodeSource(options.node, clock, limits.startWaitMs);
    node.whenOpen(({ freshness }) => options.state.follow(freshness));
    const { allowedHosts, belowFloor } = options;
    const early = belowFloor
      ? new NodeSource(Promise.race([options.node, belowFloor]), clock, limits.startWaitMs)
      : node;
    const browsers: BrowserRules = {
      hosts: allowedHosts && new BrowserHosts(allowedHosts, (origin) => this.#cors.allows(origin)),
      allowsCredentials: (origin) => this.#cors.allowsCredentials(origin),
    };
    const guard = access && new AccessGuard({ ...access, clock, logger, node: early });
    this.#guard = guard;
    const hold: HoldPage = (stream, bytes) => this.#calls.admission.enterOther(stream, bytes);
    const metrics = options.metrics && sharedPage(options.metrics, clock);
    const trustedMetrics = options.trustedMetrics && sharedPage(options.trustedMetrics, clock);
    this.#pages = {
      ...options,
      adviceFor: this.#adviceFor,
      guard,
      hold,
      browsers,
      metrics,
      trustedMetrics,
    };
    this.#probes = {
      ...options,
      hold,
      metrics: options.probeMetrics && sharedPage(options.probeMetrics, clock),
      trustedMetrics: undefined,
      restartBlockers: (address) => restartBlockers(node.view, address),
    };
    const stats = options.stats ?? new CallStats();
    const earlyService = new Service(early);
    const forwarding = new ForwardingClient(
      options.forwarding ?? this.#client,
      earlyService,
      stats,
    );
    const remoteLog = new GrpcRemoteLog(forwarding);
    const service = new Service(node, remoteLog);
    const methods = new MethodServer(service, forwarding);
    const earlyMethods = new MethodServer(earlyService, forwarding);
    const services = servicesOf(methods, earlyMethods, limits, stats, options);
    this.#calls = new CallServer(services, {
      ...options,
      guard,
      browsers,
      limits,
      stats,
      errors: this.#errors,
      serverId: () => earlyService.nodeId,
      clusterId: () => service.clusterId,
      largestHold: () => node.cluster?.largestHold(),
      externalAddresses: (nodeId) => node.cluster?.externalAddressOf(nodeId) ?? "",
    });
    this.#streams = new StreamServer(
      new StreamLog(service, remoteLog),
      this.#calls.context,
      this.#calls.admission,
      stats,
    );
    const { kafka } = options;
    if (kafka === undefined) return;
    const { admission, context: server } = this.#calls;
    const remote = {
      remoteTopics: new GrpcRemoteTopics(forwarding),
      remoteGroups: grpcRemoteGroups(forwarding),
    };
    // Servers that no Kafka client connects to never load the front end.
    let loaded: Promise<KafkaServer> | undefined;
    this.onKafka = (socket) => {
      loaded ??= import("../kafka/kafka-server.ts").then(
        ({ KafkaServer }) =>
          new KafkaServer({ ...kafka, ...remote, admission, server, service, stats }),
      );
      loaded
        .then((frontEnd) => frontEnd.serve(socket))
        .catch((error: unknown) => {
          logger.error("Failed to serve a Kafka connection", {}, error);
          socket.destroy();
        });
    };
  }

  /** Access control is enforced, and the connection has no valid credentials. */
  readonly isAnonymous = (connection: HttpConnection): boolean =>
    this.#guard?.isAnonymous(connection) === true;

  /** Serves a request of the port. */
  readonly onStream = (stream: HttpStream): void => {
    const { admission } = this.#calls;
    if (stream.method === "OPTIONS" && this.#cors.answerPreflight(stream)) {
      admission.enterOther(stream);
      return;
    }
    const added = this.#cors.fieldsFor(stream.headers);
    // Nearly all requests have the path of a method, and nothing else.
    if (this.#calls.handle(stream, stream.target, added)) return;
    const path = pathOf(stream);
    if (path !== stream.target && this.#calls.handle(stream, path, added)) return;
    if (this.#streams.handle(stream, path, added)) return;
    admission.enterOther(stream);
    if (answerUnknownMethod(stream, path, this.#adviceFor, this.#errors, added)) return;
    if (answerFile(stream, path, this.#pages.hold, added)) return;
    answerPage(stream, path, this.#pages, added);
  };

  /** Serves a request of the port for probes, whose callers have no credentials. */
  readonly onProbe = (stream: HttpStream): void => {
    this.#calls.admission.enterOther(stream);
    answerPage(stream, pathOf(stream), this.#probes, undefined);
  };

  get memory(): RequestMemory {
    return this.#calls.admission.memory;
  }

  /** Resolves when no call of a client is under way. */
  whenIdle(): Promise<void> {
    return this.#calls.admission.whenIdle();
  }

  /** Closes the connections to other servers. Call it when the port is closed. */
  close(): void {
    this.#client.close();
  }
}

/** @param early also serves a node that waits for its level to be raised */
function servicesOf(
  server: MethodServer,
  early: MethodServer,
  limits: RequestLimits,
  stats: CallStats,
  { access, clock, peers, reflection = true, schemas, self, state }: ApiServerOptions,
): readonly ServedService[] {
  const log = logService(limits);
  const serve = (
    desc: DescService,
    methods: Readonly<Record<string, Method>>,
    endsWithDrain = true,
  ): ServedService => ({ desc, methods: server.all(methods), endsWithDrain });
  const ofAccess = access
    ? accessService(accessOperations(access.control, access.trust, clock, access.random))
    : {};
  const own = [
    serve(LogService, log),
    serve(FollowService, followService(server, log.consumeStream, stats, limits)),
    serve(TopicService, {
      ...topicService(self),
      getSchema: getSchemaMethod(schemas),
    }),
    serve(GroupService, groupService(server.forwarding)),
    serve(TransactionService, transactionService(limits)),
    {
      desc: ClusterService,
      methods: { ...server.all(clusterService()), ...early.all(removalMethods()) },
      endsWithDrain: true,
    },
    serve(AccessService, ofAccess),
    serve(BackupService, backupService()),
    serve(Log, proglogRsService()),
  ];
  const descs = own.map(({ desc }) => desc);
  const names = descs.map(({ typeName }) => typeName);
  const forReflection = reflection ? reflectionServices([...descs, Health]) : [];
  return [
    ...own,
    serve(Health, healthService(state, names, server.service), false),
    ...forReflection.map(([desc, methods]) => serve(desc, methods, false)),
    ...(peers === undefined ? [] : [peers.service]),
  ];
}

/** True for requests that only other servers make: their own, and those that they forward. */
export function isFromServer({ target, headers }: Pick<HttpStream, "target" | "headers">): boolean {
  return target.startsWith(INTERNAL_PATH) || headers[FORWARDED_HEADER] !== undefined;
}

/** The path of a request, without its query. */
function pathOf({ target }: HttpStream): string {
  const end = target.indexOf("?");
  const path = end < 0 ? target : target.slice(0, end);
  if (path.startsWith("/")) return path;
  return path.replace(ORIGIN, "") || "/";
}
