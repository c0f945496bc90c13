import { createClient, type Transport } from "@connectrpc/connect";
import type { Clock } from "../../base/environment.ts";
import { FORWARDED_TO_HEADER, SERVER_ID_HEADER } from "../../base/routing-headers.ts";
import { type Attempt, type Leader, Leaders, needsLeader } from "../../client-core/leaders.ts";
import { WEB_RANDOM } from "../../client-core/random.ts";
import {
  Health,
  HealthCheckResponse_ServingStatus as Status,
} from "../../gen/health/v1/health_pb.ts";
import { SystemClock } from "../../platform/runtime.ts";
import { failureOf } from "./failure.ts";
import { nameOf } from "./health-checks.ts";
import type { Connection } from "./transport.ts";

type HeaderInit = ConstructorParameters<typeof Headers>[0];

/** How a command may reach leaders. */
export interface LeaderAccess {
  /** The listed servers. */
  readonly urls: readonly string[];
  /** While it returns false, no leader is sought, not even among the listed servers. */
  readonly isAllowed?: () => boolean;
  /** Whether the credentials may go to an advertised address. */
  readonly trusts: (url: string) => boolean;
  /** Opens a connection to a listed or trusted server. */
  readonly connect: (url: string) => Connection;
  /** The same for a probe, which carries no token. */
  readonly connectForProbe: (url: string) => Connection;
}

/** The route of a stream of appends to one topic. */
export interface WriteRoute {
  readonly transport: Transport;
  /** The server to which a new stream would go; undefined: the usual one. */
  readonly leader?: () => Leader | undefined;
}

/**
 * Sends the calls that only a leader serves straight to it, by the rule of `client-core/leaders.ts`.
 * @param usual takes all other calls
 * @param usualUrl the server that `usual` calls at the moment
 */
export function leaderRouting(
  usual: Transport,
  usualUrl: () => string,
  access: LeaderAccess,
  clock: Clock = new SystemClock(),
) {
  const leaders = new Leaders({
    urls: access.urls,
    trusts: access.trusts,
    failureOf,
    clock,
    random: WEB_RANDOM,
    // On the connection of the calls, a probe could wait behind megabytes of records.
    async identify(url, signal) {
      if (access.isAllowed?.() === false) return undefined;
      const connection = access.connectForProbe(url);
      signal.addEventListener("abort", () => connection.close());
      let id: string | undefined;
      const onHeader = (header: Headers) => {
        id = header.get(SERVER_ID_HEADER) ?? undefined;
      };
      const health = createClient(Health, connection.transport);
      return (await health.check({}, { signal, onHeader })).status === Status.SERVING
        ? id
        : undefined;
    },
  });
  const connections = new Map<string, Connection>();
  let lostAt: string | undefined;

  /** The transport and the header of an attempt. */
  function routeOf({ leader }: Attempt, header?: HeaderInit) {
    lostAt = undefined;
    if (leader === undefined) return { transport: usual, header };
    const connection = connections.get(leader.url) ?? access.connect(leader.url);
    connections.set(leader.url, connection);
    const named = new Headers(header);
    named.set(SERVER_ID_HEADER, leader.id);
    return { transport: connection.transport, header: named };
  }

  function answered(attempt: Attempt, header: Headers): void {
    attempt.answered(attempt.leader?.url ?? usualUrl(), header.get(FORWARDED_TO_HEADER));
  }

  function noteLoss({ leader }: Attempt): void {
    lostAt = leader && new URL(leader.url).host;
  }

  const transport: Transport = {
    unary(method, signal, timeoutMs, ownHeader, input, values) {
      if (!needsLeader(nameOf(method)))
        return usual.unary(method, signal, timeoutMs, ownHeader, input, values);
      const { topic = "" } = input as { readonly topic?: string };
      return leaders.call(topic, async (attempt) => {
        const { transport, header } = routeOf(attempt, ownHeader);
        try {
          const response = await transport.unary(method, signal, timeoutMs, header, input, values);
          answered(attempt, response.header);
          return response;
        } catch (thrown) {
          noteLoss(attempt);
          throw thrown;
        }
      });
    },
    stream: (method, ...call) => usual.stream(method, ...call),
  };

  function toWrite(topic: string): WriteRoute {
    const leader = () => leaders.leaderOf(topic);
    const stream: Transport["stream"] = async (method, signal, timeoutMs, own, input, values) => {
      const attempt = leaders.begin(topic, leader());
      const fail = (thrown: unknown) => {
        noteLoss(attempt);
        attempt.failed(thrown);
        return thrown;
      };
      async function* watched<T>(messages: AsyncIterable<T>, header: Headers): AsyncGenerator<T> {
        try {
          for await (const message of messages) {
            answered(attempt, header);
            yield message;
          }
        } catch (thrown) {
          throw fail(thrown);
        } finally {
          attempt.end();
        }
      }
      try {
        const { transport, header } = routeOf(attempt, own);
        const response = await transport.stream(method, signal, timeoutMs, header, input, values);
        return { ...response, message: watched(response.message, response.header) };
      } catch (thrown) {
        attempt.end();
        throw fail(thrown);
      }
    };
    return { transport: { ...transport, stream }, leader };
  }

  return {
    transport,
    toWrite,
    /** The address of the leader at which the last call has failed; undefined if it did not fail at a leader. */
    get lostAt(): string | undefined {
      return lostAt;
    },
    close(): void {
      leaders.endProbes();
      for (const connection of connections.values()) connection.close();
    },
  };
}
