import { MethodOptions_IdempotencyLevel as Idempotency } from "@bufbuild/protobuf/wkt";
import type { Transport } from "@connectrpc/connect";
import { isRepeatableMethod } from "../../client-core/address-health.ts";
import { Servers } from "../../client-core/servers.ts";
import { failureOf } from "./failure.ts";
import { nameOf } from "./health-checks.ts";
import type { Connection } from "./transport.ts";
import { each } from "./transport.ts";

/** One server of several that can be called. */
export interface Place {
  /** As the user wrote it. */
  readonly name: string;
  readonly connection: Connection;
  /** Opens another connection to it. */
  readonly connect?: () => Connection;
}

/**
 * Calls one of several servers: the next one in turn when one cannot be reached or stops. A call is
 * made again by itself only when nothing can have come of it, or when that does no harm; a stream
 * that breaks is its user's to begin again.
 *
 * @param places one at least
 */
export function failover(places: readonly Place[]) {
  const servers = new Servers(places, failureOf);
  async function* watched<T>(
    messages: AsyncIterable<T>,
    place: Place,
    signal?: AbortSignal,
  ): AsyncGenerator<T> {
    try {
      yield* messages;
    } catch (thrown) {
      servers.leave(place, failureOf(thrown), signal);
      throw thrown;
    }
  }
  const transport: Transport = {
    unary(method, signal, timeoutMs, ...call) {
      const isIdempotent = method.idempotency !== Idempotency.IDEMPOTENCY_UNKNOWN;
      const isRepeatable = isIdempotent || isRepeatableMethod(nameOf(method));
      // One that does not answer must leave time for the others.
      const tryMs = isIdempotent ? timeoutMs && Math.ceil(timeoutMs / places.length) : timeoutMs;
      return servers.inTurn(signal, isRepeatable, ({ connection }) =>
        connection.transport.unary(method, signal, tryMs, ...call),
      );
    },
    async stream(method, signal, timeoutMs, header, input, contextValues) {
      const open = async (place: Place, messages: typeof input) => {
        const options = [header, messages, contextValues] as const;
        const opened = await place.connection.transport.stream(
          method,
          signal,
          timeoutMs,
          ...options,
        );
        return { ...opened, message: watched(opened.message, place, signal) };
      };
      if (method.methodKind !== "server_streaming") {
        const place = servers.current;
        try {
          return await open(place, input);
        } catch (thrown) {
          servers.leave(place, failureOf(thrown));
          throw thrown;
        }
      }
      const messages: (typeof input extends AsyncIterable<infer T> ? T : never)[] = [];
      for await (const message of input) messages.push(message);
      return await servers.inTurn(signal, true, (place) => open(place, each(messages)));
    },
  };
  return {
    ...transport,
    /** That of the server which is called now. */
    get name(): string {
      return servers.current.name;
    },
    close(): void {
      for (const { connection } of places) connection.close();
    },
  };
}
