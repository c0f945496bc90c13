import { create, type DescMessage, fromBinary, type Message, toBinary } from "@bufbuild/protobuf";
import type { GenMessage } from "@bufbuild/protobuf/codegenv2";
import { Code, ConnectError } from "@connectrpc/connect";
import type { HttpHeaders } from "../../../src/http/stream.ts";
import type { Call } from "../../../src/rpc/calls/call.ts";
import { encodedOf } from "../../../src/rpc/calls/envelope.ts";
import { generated } from "../../../src/rpc/message-method.ts";
import type { Messages, ServedMethod } from "../../../src/rpc/method.ts";
import type { Protos, Response } from "./messages.ts";
import type { ConformanceCall, ConformanceHandlers } from "./service.ts";

/** Calls that reached a method, by the path they came. */
export interface PathCounts {
  library: number;
  fast: number;
}

/** The suite's service on bytes, as ours are. The method that must not be there is not. */
export class ConformanceMethods {
  readonly #handlers: ConformanceHandlers;
  readonly #protos: Protos;
  readonly #queryOf: (headers: HttpHeaders) => URLSearchParams | undefined;
  readonly #counts: PathCounts;

  /** @param queryOf gives the query of a GET, by the fields of its header */
  constructor(
    handlers: ConformanceHandlers,
    protos: Protos,
    queryOf: (headers: HttpHeaders) => URLSearchParams | undefined,
    counts: PathCounts,
  ) {
    this.#handlers = handlers;
    this.#protos = protos;
    this.#queryOf = queryOf;
    this.#counts = counts;
  }

  all(): Readonly<Record<string, ServedMethod>> {
    const handlers = this.#handlers;
    const protos = this.#protos;
    const response = (name: string) => protos.message<Response>(name);
    return {
      unary: {
        kind: "unary",
        isWrite: true,
        serve: async (body, served) => {
          const request = decode(protos.unaryRequest, body);
          const answer = await handlers.unary(request, this.#begin(served));
          const desc = response("UnaryResponse");
          return encodedOf(toBinary(desc, create(desc, answer)));
        },
      },
      idempotentUnary: {
        kind: "unary",
        isWrite: false,
        serve: async (body, served) => {
          const request = decode(protos.idempotentUnaryRequest, body);
          const answer = await handlers.idempotentUnary(request, this.#begin(served));
          const desc = response("IdempotentUnaryResponse");
          return encodedOf(toBinary(desc, create(desc, answer)));
        },
      },
      serverStream: {
        kind: "server_streaming",
        isWrite: true,
        serve: async (body, served) => {
          const request = decode(protos.serverStreamRequest, body);
          const answers = handlers.serverStream(request, this.#begin(served));
          return generated(response("ServerStreamResponse"), answers);
        },
      },
      clientStream: {
        kind: "bidi_streaming",
        isWrite: true,
        serve: async (input, served) => {
          const requests = decodeAll(protos.clientStreamRequest, input);
          const call = this.#begin(served);
          async function* answer() {
            yield await handlers.clientStream(requests, call);
          }
          return generated(response("ClientStreamResponse"), answer());
        },
      },
      bidiStream: {
        kind: "bidi_streaming",
        isWrite: true,
        serve: async (input, served) => {
          const requests = decodeAll(protos.bidiStreamRequest, input);
          const answers = handlers.bidiStream(requests, this.#begin(served));
          return generated(response("BidiStreamResponse"), answers);
        },
      },
    };
  }

  /** Asks for nothing before a method does: what nobody asks for takes a shorter way out. */
  #begin(served: Call): ConformanceCall {
    this.#counts[served.isOfLibrary ? "library" : "fast"] += 1;
    const { deadlineMs, headers } = served;
    return {
      get requestHeader() {
        return served.requestHeader;
      },
      get responseHeader() {
        return served.responseHeader;
      },
      get responseTrailer() {
        return served.responseTrailer;
      },
      deadlineMs,
      query: this.#queryOf(headers),
      get signal() {
        return served.signal;
      },
    };
  }
}

function decode<M extends Message>(desc: GenMessage<M>, body: Uint8Array): M {
  try {
    return fromBinary<DescMessage>(desc, body) as M;
  } catch (cause) {
    throw new ConnectError(`parse binary: ${cause}`, Code.InvalidArgument);
  }
}

async function* decodeAll<M extends Message>(
  desc: GenMessage<M>,
  input: AsyncIterable<Messages>,
): AsyncGenerator<M> {
  for await (const bodies of input) for (const body of bodies) yield decode(desc, body);
}
