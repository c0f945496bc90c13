import { create, type DescMethod, type Message, toBinary } from "@bufbuild/protobuf";
import { BinaryReader } from "@bufbuild/protobuf/wire";
import { EmptySchema } from "@bufbuild/protobuf/wkt";
import {
  Code,
  ConnectError,
  type ConnectRouter,
  createConnectRouter,
  type HandlerContext,
} from "@connectrpc/connect";
import type { Compression, UniversalHandler } from "@connectrpc/connect/protocol";
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { assert, ProglogError } from "../../base/errors.ts";
import { countAllocation } from "../../platform/allocations.ts";
import { type Call, callOf, toWireError } from "../calls/call.ts";
import { bytesOf } from "../calls/envelope.ts";
import type { ErrorMap } from "../calls/error-map.ts";
import { JSON_OPTIONS } from "../calls/protocol.ts";
import { GARBAGE_COPIES, type JsonCodec, jsonCodecOf } from "../json/json-codec.ts";
import type { MessageSource, Messages, Route } from "../method.ts";
import type { MessageCheck } from "./message-check.ts";

/**
 * Makes our methods handlers of Connect's library, which serves every legal form of a call.
 * Methods get the bytes of messages, as on the fast path.
 */
export class ConnectHandlers {
  readonly #errors: ErrorMap;
  readonly #binary = new Map<Route, UniversalHandler>();
  readonly #json = new Map<Route, UniversalHandler>();

  constructor(errors: ErrorMap) {
    this.#errors = errors;
  }

  /**
   * The handler for a call. It is created at a method's first call in that encoding, since most methods never get one.
   * A compressed call has a handler of its own, because the library does not tell a decompressor which call it serves.
   */
  of(route: Route, check: MessageCheck, isCompressed: boolean): UniversalHandler {
    if (isCompressed) return this.#create(route, check, check.compressions);
    const handlers = check.isJson ? this.#json : this.#binary;
    let handler = handlers.get(route);
    if (handler === undefined) {
      handler = this.#create(route, check, []);
      handlers.set(route, handler);
    }
    return handler;
  }

  #create(route: Route, check: MessageCheck, compressions: Compression[]): UniversalHandler {
    const router = makeRouter(check.size.bytesMax, compressions, this.#errors);
    return check.isJson ? this.#addJson(router, route) : this.#addBinary(router, route);
  }

  /** For calls in JSON: the library decodes messages, and they are converted to binary for the method. */
  #addJson(router: ConnectRouter, route: Route): UniversalHandler {
    const codec = jsonCodecOf(route);
    const decode = (bytes = EMPTY_BYTES): string => {
      try {
        return codec.check(bytes).text;
      } catch (thrown) {
        // The library sends only its own errors unchanged.
        throw thrown instanceof ProglogError ? this.#errors.encode(thrown) : thrown;
      }
    };
    // The library takes the decoder for the text of each request from these options.
    const jsonOptions = { ...codec.options, textDecoder: { decode } };
    return add(router, route.desc, this.#implement(route, codec), { jsonOptions });
  }

  /** For binary calls: to a message without fields, all fields are unknown ones, which keep their bytes. */
  #addBinary(router: ConnectRouter, route: Route): UniversalHandler {
    const raw = { ...route.desc, input: EmptySchema, output: EmptySchema } as DescMethod;
    return add(router, raw, this.#implement(route, RAW), {});
  }

  #implement({ desc, isPeer, method }: Route, codec: Codec): Implementation {
    if (isPeer || method.kind === "duplex") return refuse;
    switch (method.kind) {
      case "unary":
        return async (message: Message, context: HandlerContext) => {
          const call = callFor(context);
          try {
            return codec.toResponse(
              bytesOf(await method.serve(takeBytes(message, codec, call), call)),
            );
          } catch (thrown) {
            throw toHandlerError(thrown, call);
          }
        };
      case "server_streaming":
        return (message: Message, context: HandlerContext) => {
          const call = callFor(context);
          const open = () => method.serve(takeBytes(message, codec, call), call);
          return send(open, codec, call);
        };
      case "bidi_streaming": {
        const answer = (messages: AsyncIterable<Message>, context: HandlerContext) => {
          const call = callFor(context);
          const open = () => method.serve(toBytes(messages, codec, call), call);
          return send(open, codec, call);
        };
        return desc.methodKind === "client_streaming" ? onlyOne(answer) : answer;
      }
    }
  }
}

async function* send(
  open: () => Promise<MessageSource>,
  codec: Codec,
  call: Call,
): AsyncGenerator<Message, undefined> {
  let source: MessageSource | undefined;
  try {
    source = await open();
    for (;;) {
      const message = await source.next();
      if (message === undefined) return undefined;
      yield codec.toResponse(bytesOf(message));
    }
  } catch (thrown) {
    if (READ_ERRORS.has(thrown as WeakKey)) throw thrown;
    throw toHandlerError(thrown, call);
  } finally {
    source?.close();
  }
}

/** The error of a handler, which the library sends unchanged. */
function toHandlerError(thrown: unknown, call: Call): ConnectError {
  call.hasEncodedError = true;
  return toWireError(thrown, call);
}

function makeRouter(
  readMaxBytes: number,
  acceptCompression: Compression[],
  errors: ErrorMap,
): ConnectRouter {
  return createConnectRouter({
    acceptCompression,
    readMaxBytes,
    jsonOptions: JSON_OPTIONS,
    // Runs before the body is read. The error is sent in the call's own protocol.
    requestGate(context) {
      const { reason, refusal = reason } = callOf(context);
      if (refusal !== undefined) throw errors.encode(refusal);
    },
  });
}

/** Serves calls of one method, in the form that the library needs for its kind. */
type Implementation = (request: never, context: HandlerContext) => unknown;

function add(
  router: ConnectRouter,
  desc: DescMethod,
  implementation: Implementation,
  options: object,
): UniversalHandler {
  // Only the descriptor determines the form of an implementation.
  (router.rpc as (desc: DescMethod, answer: Implementation, options: object) => unknown)(
    desc,
    implementation,
    options,
  );
  const handler = router.handlers.at(-1);
  assert(handler !== undefined, `No handler for ${desc.name}`);
  return handler;
}

function refuse(): never {
  throw new ConnectError(
    "This method is internal to the cluster, and requires gRPC without compression",
    Code.Unimplemented,
  );
}

/** For methods with many requests and one response. */
function onlyOne(
  answer: (messages: AsyncIterable<Message>, context: HandlerContext) => AsyncIterable<Message>,
): Implementation {
  return async (messages: AsyncIterable<Message>, context: HandlerContext) => {
    for await (const message of answer(messages, context)) return message;
    return undefined;
  };
}

/** Converts between messages of the library and their bytes. */
type Codec = Pick<JsonCodec, "toRequest" | "toResponse">;

const RAW: Codec = {
  toRequest: (message) => toBinary(EmptySchema, message as Message<"google.protobuf.Empty">),
  toResponse(bytes) {
    // One unknown field that begins with the first tag and contains all following bytes.
    const message = create(EmptySchema);
    if (bytes.length === 0) return message;
    const reader = new BinaryReader(bytes);
    const [no, wireType] = reader.tag();
    message.$unknown = [{ no, wireType, data: bytes.subarray(reader.pos) }];
    return message;
  },
};

/** Encodes a request for its method, and empties the message, which the library keeps for the whole call. */
function takeBytes(message: Message, codec: Codec, call: Call): Uint8Array {
  const bytes = codec.toRequest(message);
  for (const name of Object.keys(message)) Reflect.set(message, name, undefined);
  call.items.release();
  countAllocation(GARBAGE_COPIES * bytes.length);
  return bytes;
}

function callFor(context: HandlerContext): Call {
  const call = callOf(context);
  call.handledBy(context);
  return call;
}

/** The library's own errors about streams that it could not read: `connect-server.ts` completes them. */
const READ_ERRORS = new WeakSet<WeakKey>();

/** The messages of a client's stream, one by one. */
async function* toBytes(
  messages: AsyncIterable<Message>,
  codec: Codec,
  call: Call,
): AsyncGenerator<Messages, undefined> {
  try {
    for await (const message of messages) {
      yield [takeBytes(message, codec, call)];
      call.releaseBody(); // it has been processed
    }
  } catch (thrown) {
    READ_ERRORS.add(thrown as WeakKey);
    throw thrown;
  }
}
