/** Applies `client-core/address-health.ts` to the connections of a command. */
import type { DescMethod } from "@bufbuild/protobuf";
import {
  Code,
  ConnectError,
  createClient,
  createContextKey,
  type Transport,
} from "@connectrpc/connect";
import type { Clock } from "../../base/environment.ts";
import { AddressHealth, isRepeatableMethod, quietMsOf } from "../../client-core/address-health.ts";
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
) {
  /** On the connection of the calls, a probe could wait behind megabytes of records. */
  const probing = new Map<string, Connection>();
  const probe = async (url: string, signal: AbortSignal) => {
    const connection = probing.get(url) ?? connectForProbe(url);
    probing.set(url, connection);
    try {
      const { status } = await createClient(Health, connection.transport).check({}, { signal });
      return status === Status.SERVING;
    } catch (thrown) {
      if (probing.get(url) === connection) probing.delete(url);
      connection.close();
      return REFUSALS.includes(failureOf(thrown).code);
    }
  };
  const health = new AddressHealth(urls, probe, clock);
  const closing = new AbortController();
  return {
    /** Makes the calls of a connection fail as soon as its address fails a check. */
    watched: (url: string, connection: Connection): Connection =>
      health.hasAlternative(url) ? watched(health, url, connection, closing.signal) : connection,
    close(): void {
      closing.abort();
      for (const connection of probing.values()) connection.close();
    },
  };
}

function watched(
  health: AddressHealth,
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
        return result;
      } catch (thrown) {
        const failure = failureOf(thrown);
        if (!own?.aborted && isUnavailable(failure)) health.failed(failure);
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

  const transport: Transport = {
    async unary(method, own, ...call) {
      const { signal, waitFor } = await begin(method, own);
      return await waitFor(connection.transport.unary(method, signal, ...call));
    },
    async stream(method, own, timeoutMs, header, input, values) {
      const { signal, waitFor } = await begin(method, own, values?.get(IS_WAITING));
      const opening = connection.transport.stream(method, signal, timeoutMs, header, input, values);
      const response = await waitFor(opening);
      const messages = response.message[Symbol.asyncIterator]();
      const next = () => waitFor(messages.next());
      return { ...response, message: { [Symbol.asyncIterator]: () => ({ next }) } };
    },
  };
  return { transport, close: () => connection.close() };
}
