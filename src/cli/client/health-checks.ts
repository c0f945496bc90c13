/** Applies `client-core/address-health.ts` and `client-core/cluster-choice.ts` to the connections of a command. */
import type { DescMethod } from "@bufbuild/protobuf";
import { Code, ConnectError, createContextKey, type Transport } from "@connectrpc/connect";
import type { Clock } from "../../base/environment.ts";
import { CLUSTER_ID_HEADER } from "../../base/routing-headers.ts";
import { AddressHealth, isRepeatableMethod, quietMsOf } from "../../client-core/address-health.ts";
import { ClusterChoice } from "../../client-core/cluster-choice.ts";
import { isUnavailable } from "../../client-core/servers.ts";
import {
  Health,
  HealthCheckResponse_ServingStatus as Status,
} from "../../gen/health/v1/health_pb.ts";
import { failureOf, unsentError } from "./failure.ts";
import type { Connection } from "./transport.ts";

/**
 * In the context of a stream of requests that can be sent again: returns true while one of them waits for its response.
 * Other streams of requests are never given up.
 */
export const IS_WAITING = createContextKey<(() => boolean) | undefined>(undefined);

/** A proxy or a rate limit may refuse the probes of a healthy server with these codes. */
const REFUSALS: readonly Code[] = [
  Code.Unimplemented,
  Code.Unauthenticated,
  Code.PermissionDenied,
  Code.ResourceExhausted,
];

/** Such as `LogService/Produce`. */
export function nameOf({ parent, name }: DescMethod): string {
  return `${parent.name}/${name}`;
}

/** @param connectForProbe opens a connection without a token */
export function healthChecks(
  urls: readonly string[],
  connectForProbe: (url: string) => Connection,
  clock: Clock,
  warn: (message: string) => void = () => {},
) {
  /** On the connection of the calls, a probe could wait behind megabytes of records. */
  const probing = new Map<string, Connection>();
  const ask = async (url: string, signal: AbortSignal) => {
    const connection = probing.get(url) ?? connectForProbe(url);
    probing.set(url, connection);
    try {
      const { header, message } = await connection.transport.unary(
        Health.method.check,
        signal,
        undefined,
        undefined,
        {},
      );
      return {
        isServing: message.status === Status.SERVING,
        clusterId: header.get(CLUSTER_ID_HEADER),
      };
    } catch (thrown) {
      if (probing.get(url) === connection) probing.delete(url);
      connection.close();
      return { isServing: REFUSALS.includes(failureOf(thrown).code), clusterId: null };
    }
  };
  const probe = async (url: string, signal: AbortSignal) => (await ask(url, signal)).isServing;
  const identify = async (url: string, signal: AbortSignal) => {
    const { isServing, clusterId } = await ask(url, signal);
    return clusterId ?? (isServing ? "" : undefined);
  };
  const cluster: ClusterChoice = new ClusterChoice(urls, identify, clock, (message) => {
    // Otherwise, the command fails with the same message.
    if (!cluster.isUndecided) warn(message);
  });
  const health = new AddressHealth(urls, probe, clock);
  const closing = new AbortController();
  return {
    /** Makes the calls of a connection fail as soon as its address fails a check or leads to another cluster. */
    watched: (url: string, connection: Connection): Connection =>
      health.hasAlternative(url)
        ? watched(health, cluster, url, connection, closing.signal)
        : connection,
    close(): void {
      closing.abort();
      for (const connection of probing.values()) connection.close();
    },
  };
}

function watched(
  health: AddressHealth,
  cluster: ClusterChoice,
  url: string,
  connection: Connection,
  closing: AbortSignal,
): Connection {
  let waitingCount = 0;
  /** False once the connection has had a stream that cannot be repeated, which may still be open. */
  let mayClose = true;

  /** @returns the signal of a call, and a function through which it awaits each response */
  async function begin(method: DescMethod, own?: AbortSignal, isWaiting?: () => boolean) {
    const name = nameOf(method);
    const isRepeatable = isWaiting !== undefined || isRepeatableMethod(name);
    const ending = new AbortController();
    const signal = own ? AbortSignal.any([own, ending.signal]) : ending.signal;
    // Nothing would send such a stream to another server.
    const isFixed = !isRepeatable && !["unary", "server_streaming"].includes(method.methodKind);
    mayClose &&= isRepeatable || method.methodKind === "unary";
    const conflict = await cluster.check(url, signal);
    closing.throwIfAborted();
    // No retry helps until somebody has stopped one of the clusters.
    if (cluster.isUndecided) throw unsentError(`${conflict}`, Code.FailedPrecondition);
    if (conflict !== undefined) throw unsentError(conflict);
    if (!isFixed && health.needsCheck(url, isRepeatable)) {
      const fault = await health.check(url, AbortSignal.any([signal, closing]));
      closing.throwIfAborted();
      if (fault !== undefined) throw unsentError(fault);
    }
    const giveUp = (fault: string) => ending.abort(new ConnectError(fault, Code.Unavailable));
    async function waitFor<T>(work: Promise<T>): Promise<T> {
      const stop = isRepeatable ? health.watch(url, quietMsOf(name), giveUp, isWaiting) : undefined;
      waitingCount += 1;
      try {
        const result = await work;
        health.heard(url);
        cluster.heard();
        return result;
      } catch (thrown) {
        const failure = failureOf(thrown);
        if (!own?.aborted && isUnavailable(failure)) health.failed(failure);
        cluster.failed(url, failure);
        if (!ending.signal.aborted) throw thrown;
        // After lost packets, a connection stays stalled for longer than its server.
        if (mayClose && waitingCount === 1) connection.close();
        throw ending.signal.reason;
      } finally {
        waitingCount -= 1;
        stop?.();
      }
    }
    return { signal, waitFor };
  }

  function withCluster(header: ConstructorParameters<typeof Headers>[0]): Headers {
    const headers = new Headers(header);
    if (cluster.id !== undefined) headers.set(CLUSTER_ID_HEADER, cluster.id);
    return headers;
  }

  const transport: Transport = {
    async unary(method, own, timeoutMs, header, ...call) {
      const { signal, waitFor } = await begin(method, own);
      return await waitFor(
        connection.transport.unary(method, signal, timeoutMs, withCluster(header), ...call),
      );
    },
    async stream(method, own, timeoutMs, header, input, values) {
      const { signal, waitFor } = await begin(method, own, values?.get(IS_WAITING));
      const opening = connection.transport.stream(
        method,
        signal,
        timeoutMs,
        withCluster(header),
        input,
        values,
      );
      const response = await waitFor(opening);
      const messages = response.message[Symbol.asyncIterator]();
      const next = () => waitFor(messages.next());
      return { ...response, message: { [Symbol.asyncIterator]: () => ({ next }) } };
    },
  };
  return { transport, close: () => connection.close() };
}
