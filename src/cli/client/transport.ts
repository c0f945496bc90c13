/** The library's calls, with their failover, health checks and leader routing, as a `Transport` for generated clients. */
import {
  create,
  type DescMessage,
  type DescMethod,
  fromBinary,
  type MessageInitShape,
  toBinary,
} from "@bufbuild/protobuf";
import { MethodOptions_IdempotencyLevel as Idempotency } from "@bufbuild/protobuf/wkt";
import { Code, ConnectError, createContextKey, type Transport } from "@connectrpc/connect";
import { onAbort } from "../../base/abortable.ts";
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { FORWARDED_TO_HEADER } from "../../base/routing-headers.ts";
import { isRepeatableMethod } from "../../client-core/address-health.ts";
import type { Leader } from "../../client-core/leaders.ts";
import { envelope, messagesIn } from "../../sdk/transport/envelopes.ts";
import { type CallExtras, toLogError } from "../../sdk/transport/fetch-calls.ts";
import { LeaderCalls } from "../../sdk/transport/leader-calls.ts";
import { toConnectError } from "./failure.ts";

/** In the context of a stream of requests that can be sent again: returns true while one of them waits for its response. */
export const IS_WAITING = createContextKey<(() => boolean) | undefined>(undefined);

/** The route of a stream of appends to one topic. */
export interface WriteRoute {
  readonly transport: Transport;
  /** The server to which a new stream would go; undefined: the usual one. */
  readonly leader?: () => Leader | undefined;
}

const STREAM = "connect+proto";

export class CommandCalls extends LeaderCalls {
  /** The address of the leader at which the last call has failed; undefined if it did not fail at a leader. */
  lostAt: string | undefined;

  toWrite(topic: string): WriteRoute {
    return { transport: this.transport(topic), leader: () => this.leaders.leaderOf(topic) };
  }

  endProbes(): void {
    this.leaders.endProbes();
  }

  /** Its responses have no header fields. @param topic streams of requests go to its leader */
  transport(topic = ""): Transport {
    return {
      unary: async (method, signal, timeoutMs, header, input) => {
        const extras = extrasOf(method, header);
        const bytes = await this.#unary(
          method,
          encode(method.input, input),
          signal,
          timeoutMs,
          extras,
        );
        const message = fromBinary(method.output, bytes);
        return { ...responseOf(method), stream: false, method, message };
      },
      stream: async (method, signal, timeoutMs, header, input, values) => {
        const isWaiting = values?.get(IS_WAITING);
        const extras = {
          ...extrasOf(method, header),
          ...(isWaiting && { isWaiting, isRepeatable: true }),
        };
        const parts = (async function* () {
          for await (const message of input) yield envelope(encode(method.input, message));
        })();
        const call = this.#begin(signal, timeoutMs);
        const messages =
          method.methodKind === "server_streaming"
            ? this.#read(nameOf(method), parts, call.signal, timeoutMs, extras)
            : this.#exchange(nameOf(method), topic, call.signal, timeoutMs, {
                ...extras,
                laterParts: parts,
              });
        const message = this.#decoded(method.output, messages, signal, call.end);
        return { ...responseOf(method), stream: true, method, message };
      },
    };
  }

  /** The call is made again at the next server only when nothing can have come of it, or when that does no harm. */
  async #unary(
    method: DescMethod,
    body: Uint8Array,
    signal: AbortSignal | undefined,
    timeoutMs: number | undefined,
    extras: CallExtras,
  ): Promise<Uint8Array> {
    const isIdempotent = method.idempotency !== Idempotency.IDEMPOTENCY_UNKNOWN;
    // One server that does not answer must leave time for the others.
    const tryMs = isIdempotent ? timeoutMs && Math.ceil(timeoutMs / this.urls.length) : timeoutMs;
    const attempt = async (server: string) => {
      const call = this.#begin(signal, tryMs);
      const answering = this.post(
        server,
        nameOf(method),
        "proto",
        body,
        call.signal,
        tryMs,
        extras,
      );
      return new Uint8Array(await (await answering.finally(call.end)).arrayBuffer());
    };
    try {
      return await this.servers.inTurn(
        signal,
        isIdempotent || extras.isRepeatable === true,
        attempt,
      );
    } catch (thrown) {
      throw this.#errorOf(thrown, signal);
    }
  }

  /** Each server is tried until one sends a message. A stream that breaks later is its user's to begin again. */
  async *#read(
    method: string,
    parts: AsyncIterable<Uint8Array>,
    signal: AbortSignal,
    timeoutMs: number | undefined,
    extras: CallExtras,
  ): AsyncGenerator<Uint8Array> {
    let body: Uint8Array = EMPTY_BYTES;
    for await (const part of parts) body = part;
    const { server, messages, first } = await this.servers.inTurn(signal, true, async (server) => {
      const answer = await this.post(server, method, STREAM, body, signal, timeoutMs, extras);
      const messages = messagesIn(answer.body, server);
      return { server, messages, first: await messages.next() };
    });
    try {
      if (!first.done) yield first.value;
      yield* messages;
    } catch (thrown) {
      this.servers.leave(server, toLogError(thrown), signal);
      throw thrown;
    }
  }

  /** A stream in both directions is sent to one server only. */
  async *#exchange(
    method: string,
    topic: string,
    signal: AbortSignal,
    timeoutMs: number | undefined,
    extras: CallExtras,
  ): AsyncGenerator<Uint8Array> {
    const attempt = this.leaders.begin(topic, this.leaders.leaderOf(topic));
    const usual = this.servers.current;
    const url = attempt.leader?.url ?? usual;
    try {
      const answer = await this.postTo(
        attempt.leader,
        usual,
        method,
        STREAM,
        EMPTY_BYTES,
        signal,
        timeoutMs,
        extras,
      );
      for await (const message of messagesIn(answer.body, url)) {
        attempt.answered(url, answer.headers.get(FORWARDED_TO_HEADER));
        yield message;
      }
    } catch (thrown) {
      const error = toLogError(thrown, url);
      if (url !== usual) this.servers.directFailures.set(error, url);
      attempt.failed(error);
      this.servers.leave(usual, error, signal);
      throw error;
    } finally {
      attempt.end();
    }
  }

  async *#decoded<Output extends DescMessage>(
    output: Output,
    messages: AsyncIterable<Uint8Array>,
    signal: AbortSignal | undefined,
    end: () => void,
  ) {
    try {
      for await (const message of messages) yield fromBinary(output, message);
    } catch (thrown) {
      throw this.#errorOf(thrown, signal);
    } finally {
      end();
    }
  }

  /** @param timeoutMs 0 or undefined: no limit @returns a signal for the caller's and the time limit */
  #begin(signal: AbortSignal | undefined, timeoutMs: number | undefined) {
    this.lostAt = undefined;
    const ending = new AbortController();
    const late = () => ending.abort(this.timeoutError("the request timed out"));
    const cancel = timeoutMs ? this.clock.schedule(timeoutMs, late) : undefined;
    // The copy avoids Node.js's warning about many listeners on the caller's signal.
    const stop = signal && onAbort(AbortSignal.any([signal]), () => ending.abort(signal.reason));
    return {
      signal: ending.signal,
      end() {
        cancel?.();
        stop?.();
      },
    };
  }

  #errorOf(thrown: unknown, signal: AbortSignal | undefined): ConnectError {
    if (signal?.aborted) return ConnectError.from(signal.reason, Code.Canceled);
    const error = toLogError(thrown);
    const leader = this.servers.directFailures.get(error);
    this.lostAt = leader && new URL(leader).host;
    return toConnectError(error);
  }
}

/** Such as `LogService/Produce`. */
function nameOf({ parent, name }: DescMethod): string {
  return `${parent.name}/${name}`;
}

function extrasOf(
  method: DescMethod,
  header: ConstructorParameters<typeof Headers>[0],
): CallExtras {
  const headers = header === undefined ? {} : Object.fromEntries(new Headers(header));
  return { headers, isRepeatable: isRepeatableMethod(nameOf(method)) };
}

function responseOf({ parent }: DescMethod) {
  return { service: parent, header: new Headers(), trailer: new Headers() };
}

function encode<Input extends DescMessage>(
  desc: Input,
  message: MessageInitShape<Input>,
): Uint8Array {
  return toBinary(desc, create(desc, message));
}

/** The items as a stream. */
export async function* each<T>(items: readonly T[]): AsyncGenerator<T> {
  yield* items;
}
