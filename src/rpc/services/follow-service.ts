import { toBinary } from "@bufbuild/protobuf";
import { ProglogError } from "../../base/errors.ts";
import {
  type ChangeSubscriptionsRequest,
  ChangeSubscriptionsRequestSchema,
  FollowService,
  type Subscription,
} from "../../gen/proglog/v1/follow_service_pb.ts";
import { ConsumeStreamRequestSchema } from "../../gen/proglog/v1/log_service_pb.ts";
import { LOCATE_SERVER } from "../../service/cluster.ts";
import {
  ANONYMOUS_CALLS_PART,
  type RequestLimits,
  SUBSCRIPTIONS_MAX,
  SUBSCRIPTIONS_PER_STREAM_MAX,
} from "../../service/limits.ts";
import { neverForward } from "../../service/service.ts";
import type { CallStats } from "../../service/stats.ts";
import type { Call } from "../calls/call.ts";
import { toHeartbeatMs } from "../fields.ts";
import type { TailMethod } from "../log/tail-method.ts";
import { ownServerStream, ownUnary } from "../message-method.ts";
import type { Method } from "../method.ts";
import type { MethodServer } from "../method-server.ts";
import { toCallError } from "../peer/client.ts";
import type { OpenTail } from "./follow-stream.ts";
import { FollowStream } from "./follow-stream.ts";

/** `proglog.v1.FollowService`, by the local names of its methods. */
export function followService(
  methods: MethodServer,
  tail: TailMethod,
  stats: CallStats,
  limits: RequestLimits,
): Readonly<Record<string, Method>> {
  const { forwarding, service } = methods;
  // A subscription is authorized, limited and counted as a call of ConsumeStream is.
  const name = "proglog.v1.LogService/ConsumeStream";
  const entrance = {
    name,
    isStreaming: true,
    endsWithDrain: true,
    isPeer: false,
    stats: stats.of(name),
  };
  const subscriptionsMax = limits.streamsMax * SUBSCRIPTIONS_PER_STREAM_MAX;
  /** The open streams of this server. The id of each begins with that of the server, so that any server finds it. */
  const streams = new Map<string, FollowStream>();

  /** The open streams of each end user that has any. */
  const streamsOfUsers = new Map<string, Set<FollowStream>>();

  /** A refused subscription escapes its caller's limit on streams, but keeps its place until the client has read the error. */
  const checkUser = ({ call }: FollowStream, addedCount: number) => {
    const { caller, endUser } = call.access;
    if (caller === undefined || endUser === undefined) return;
    let count = addedCount;
    for (const own of streamsOfUsers.get(endUser) ?? []) count += own.subscriptions.size;
    const countMax = caller.limits.streams + SUBSCRIPTIONS_MAX;
    if (count > countMax) throw tooMany("this user", countMax);
  };

  const add = (stream: FollowStream, subscriptions: readonly Subscription[]) => {
    const added = subscriptions.filter(({ id }) => !stream.subscriptions.has(id));
    if (stream.subscriptions.size + added.length > SUBSCRIPTIONS_MAX) {
      throw tooMany("a stream", SUBSCRIPTIONS_MAX);
    }
    checkUser(stream, added.length);
    const countMax = Math.floor(
      subscriptionsMax * (stream.call.access.isAnonymous ? ANONYMOUS_CALLS_PART : 1),
    );
    if (entrance.stats.activeCount + added.length > countMax)
      throw tooMany("this server", countMax);
    stream.add(added);
  };

  /** Has another server change its stream. @throws FOLLOW_NOT_FOUND, SERVER_UNREACHABLE */
  const forward = async (request: ChangeSubscriptionsRequest, call: Call) => {
    const [serverId = ""] = request.streamId.split("/", 1);
    const address = await service.run(LOCATE_SERVER, { serverId }, call, neverForward);
    if (address === undefined || call.origin.isForwarded) {
      throw new ProglogError(
        "FOLLOW_NOT_FOUND",
        "Cannot change the subscriptions: their stream is closed; open a new one with Follow",
      );
    }
    const body = toBinary(ChangeSubscriptionsRequestSchema, request);
    try {
      await forwarding.unary({ address }, call, call.method, body);
    } catch (thrown) {
      throw call.reason ?? toCallError(thrown, address);
    }
  };

  const follow = ownServerStream(FollowService.method.follow, (request, call) => {
    const heartbeatMs = toHeartbeatMs(request.heartbeatInterval);
    // Whoever knows it can change the stream.
    const secret = crypto.randomUUID();
    const id = `${service.nodeId ?? ""}/${secret}`;
    const open: OpenTail = (read, context) =>
      methods.openStream(
        tail,
        tail.toRequest(read, call),
        () => toBinary(ConsumeStreamRequestSchema, read),
        context,
      );
    const { endUser } = call.access;
    const stream = new FollowStream(id, { entrance, open }, heartbeatMs, call, () => {
      streams.delete(id);
      if (endUser === undefined) return;
      const own = streamsOfUsers.get(endUser);
      if (own?.delete(stream) === true && own.size === 0) streamsOfUsers.delete(endUser);
    });
    try {
      add(stream, request.subscriptions);
    } catch (thrown) {
      stream.close();
      throw thrown;
    }
    streams.set(id, stream);
    if (endUser !== undefined)
      streamsOfUsers.set(endUser, (streamsOfUsers.get(endUser) ?? new Set()).add(stream));
    return stream;
  });

  const { changeSubscriptions } = FollowService.method;
  return {
    follow: { ...follow, isMeteredInParts: true },
    changeSubscriptions: ownUnary(changeSubscriptions, async (request, call) => {
      const stream = streams.get(request.streamId);
      if (stream === undefined) {
        await forward(request, call);
        return {};
      }
      for (const id of request.endedIds) stream.end(id);
      add(stream, request.added);
      return {};
    }),
  };
}

function tooMany(where: string, countMax: number): ProglogError {
  return new ProglogError(
    "RATE_LIMITED",
    `Cannot add the subscriptions: ${where} can have at most ${countMax} subscriptions`,
    { metadata: { subscriptionCountMax: countMax } },
  );
}
