import type { DescService } from "@bufbuild/protobuf";
import type { AccessControl } from "../access/access-control.ts";
import type { Clock, Logger, Random } from "../base/environment.ts";
import { restartBlockers } from "../cluster/restart-gate.ts";
import { Health } from "../gen/health/v1/health_pb.ts";
import { Log } from "../gen/log/v1/log_pb.ts";
import { AccessService } from "../gen/proglog/v1/access_service_pb.ts";
import { BackupService } from "../gen/proglog/v1/backup_service_pb.ts";
import { ClusterService } from "../gen/proglog/v1/cluster_service_pb.ts";
import { FollowService } from "../gen/proglog/v1/follow_service_pb.ts";
import { GroupService } from "../gen/proglog/v1/group_service_pb.ts";
import { LogService } from "../gen/proglog/v1/log_service_pb.ts";
import { TopicService } from "../gen/proglog/v1/topic_service_pb.ts";
import { type ClientTls, type HttpCalls, HttpClient } from "../http/client.ts";
import type { HttpConnection, HttpStream } from "../http/stream.ts";
import { BrowserHosts } from "./access/browser-hosts.ts";
import { CallGuard, type PeerTrust } from "./access/call-guard.ts";
import type { Call } from "./calls/call.ts";
import { CallServer } from "./calls/call-server.ts";
import { CallStats } from "./calls/call-stats.ts";
import { ErrorMap } from "./calls/error-map.ts";
import { answerUnknownMethod, ORIGIN } from "./connect/connect-server.ts";
import { FORWARDED_HEADER } from "./forward/errors.ts";
import { ForwardingClient } from "./forward/forwarding-client.ts";
import { type RpcLimits, toLimits } from "./limits.ts";
import { logService, proglogRsService } from "./log/log-service.ts";
import type { Method, ServedService } from "./method.ts";
import { MethodServer } from "./method-server.ts";
import { answerConsole, answerPage, Cors, type PageContext } from "./pages.ts";
import type { PeerServer } from "./peer/server.ts";
import { accessService } from "./services/access-service.ts";
import { backupService } from "./services/backup-service.ts";
import { clusterService } from "./services/cluster-service.ts";
import { followService } from "./services/follow-service.ts";
import { groupService } from "./services/group-service.ts";
import { healthService, reflectionServices } from "./services/standard-services.ts";
import { type ServerSelf, topicService } from "./services/topic-service.ts";
import { StreamServer } from "./streams/stream-server.ts";
import { type ServedNode, type ServingState, TopicsSource } from "./topics-source.ts";

/** Begins the paths of calls between servers. */
const INTERNAL_PATH = "/proglog.internal.";

export interface RpcServerOptions {
  /** While it opens, calls wait for `limits.startWaitMs` at most. */
  readonly node: ServedNode | Promise<ServedNode>;
  /** Called at each dial. Absent, or returns undefined: other servers are called in plaintext. */
  readonly clientTls?: () => ClientTls | undefined;
  /** Forwards calls in place of HTTP/2: in simulations. */
  readonly forwarding?: HttpCalls;
  readonly state: ServingState;
  readonly version: string;
  /** This server, for clients; undefined until it is known. */
  readonly self: () => ServerSelf | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly limits?: Partial<RpcLimits>;
  /** Origins whose web pages may call; `*` for all. Default none. */
  readonly corsOrigins?: readonly string[];
  /** Host names that browsers may use while access is open, beside localhost and IP addresses. Absent: all. */
  readonly allowedHosts?: readonly string[] | undefined;
  /** Default true. */
  readonly reflection?: boolean;
  /** Whether hot calls take the direct path. Default true. */
  readonly direct?: boolean;
  /** The service for other servers of the cluster; absent: it is not served. */
  readonly peers?: PeerServer;
  /** Checks callers and their grants; absent: every caller may do everything. */
  readonly access?: {
    readonly control: AccessControl;
    readonly trust: PeerTrust;
    readonly random: Random;
  };
  /** Prints the page `/metrics`; absent: there is no such page. */
  readonly metrics?: () => Promise<string>;
  /** The same for the port for probes, whose callers have no credentials. */
  readonly probeMetrics?: () => Promise<string>;
  /** Counts the calls; absent: they are not counted. */
  readonly stats?: CallStats;
  /** Called for every call before its body is read. What it throws refuses the call. */
  readonly hook?: (call: Call) => void;
  /** Called for a broken invariant: the process must end. */
  readonly onFatal: (error: unknown) => void;
}

/** Serves every request of the port: calls of all protocols, streams, pages, and the rest with 404. */
export class RpcServer {
  readonly #calls: CallServer;
  readonly #guard: CallGuard | undefined;
  readonly #errors: ErrorMap;
  readonly #cors: Cors;
  readonly #streams: StreamServer;
  readonly #pages: PageContext;
  readonly #probes: PageContext;
  /** For forwarded calls. */
  readonly #client: HttpClient;

  constructor(options: RpcServerOptions) {
    const { access, clientTls, clock, corsOrigins = [], logger, onFatal } = options;
    const limits = toLimits(options.limits ?? {});
    this.#errors = new ErrorMap(logger, clock.wallUs().toString(36), onFatal);
    this.#cors = new Cors(corsOrigins, clock, logger);
    this.#client = new HttpClient(
      clock,
      clientTls,
      {},
      access && ((connection) => access.trust.introduce(connection)),
    );
    const topics = new TopicsSource(options.node, clock, limits.startWaitMs);
    const { allowedHosts } = options;
    const hosts =
      allowedHosts && new BrowserHosts(allowedHosts, (origin) => this.#cors.allows(origin));
    const guard = access && new CallGuard({ ...access, clock, hosts, logger, topics });
    this.#guard = guard;
    this.#pages = { ...options, guard };
    this.#probes = {
      ...options,
      metrics: options.probeMetrics,
      restartBlockers: (address) => restartBlockers(topics.view, address),
    };
    const forwarding = new ForwardingClient(options.forwarding ?? this.#client, topics);
    const methods = new MethodServer(topics, forwarding);
    const stats = options.stats ?? new CallStats();
    const services = servicesOf(methods, limits, stats, options);
    this.#calls = new CallServer(services, {
      ...{ ...options, guard, limits, stats },
      errors: this.#errors,
    });
    this.#streams = new StreamServer(this.#calls, stats);
  }

  /** Several callers append at present. */
  readonly isShared = (): boolean => this.#guard?.isShared === true;

  /** Access control is enforced, and no call on the connection has had valid credentials. */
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
    if (answerUnknownMethod(stream, path, this.#errors, added)) return;
    if (answerConsole(stream, path)) return;
    answerPage(stream, path, this.#pages, added);
  };

  /** Serves a request of the port for probes, whose callers have no credentials. */
  readonly onProbe = (stream: HttpStream): void => {
    this.#calls.admission.enterOther(stream);
    answerPage(stream, pathOf(stream), this.#probes, undefined);
  };

  /** Resolves when no call of a client is under way. */
  whenIdle(): Promise<void> {
    return this.#calls.admission.whenIdle();
  }

  /** Closes the connections to other servers. Call it when the port is closed. */
  close(): void {
    this.#client.close();
  }
}

function servicesOf(
  server: MethodServer,
  limits: RpcLimits,
  stats: CallStats,
  { access, clock, peers, reflection = true, self, state }: RpcServerOptions,
): readonly ServedService[] {
  const { topics } = server;
  const { draining } = state;
  const log = server.all(logService(topics, limits));
  const serve = (
    desc: DescService,
    methods: Readonly<Record<string, Method>>,
    endsWithDrain = true,
  ): ServedService => ({ desc, methods: server.all(methods), endsWithDrain });
  const ofAccess = access
    ? accessService(topics, access.control, access.trust, clock, access.random)
    : {};
  const own = [
    { desc: LogService, methods: log, endsWithDrain: true },
    serve(FollowService, followService(server, log, stats, limits)),
    serve(TopicService, topicService(topics, self)),
    serve(GroupService, groupService(topics, draining)),
    serve(ClusterService, clusterService(topics)),
    serve(AccessService, ofAccess),
    serve(BackupService, backupService(topics)),
    serve(Log, proglogRsService(topics, limits)),
  ];
  const descs = own.map(({ desc }) => desc);
  const names = descs.map(({ typeName }) => typeName);
  const forReflection = reflection ? reflectionServices([...descs, Health]) : [];
  return [
    ...own,
    serve(Health, healthService(state, names), false),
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
