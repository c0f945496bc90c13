import {
  create,
  type DescEnum,
  type DescField,
  type DescMessage,
  type DescMethod,
  type JsonValue,
  type Message,
  ScalarType,
  toBinary,
} from "@bufbuild/protobuf";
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
import { assert, ProglogError } from "../../base/errors.ts";
import { isBase64 } from "../../base/text.ts";
import { countAllocation } from "../../platform/allocations.ts";
import { fieldError } from "../../service/request-errors.ts";
import { type Call, callOf, toWireError } from "../calls/call.ts";
import { bytesOf } from "../calls/envelope.ts";
import type { ErrorMap } from "../calls/error-map.ts";
import { JSON_OPTIONS } from "../calls/protocol.ts";
import { unknownFieldError } from "../fields.ts";
import { toShownMessage } from "../log/json-records.ts";
import type { MessageSource, Messages, Route } from "../method.ts";
import type { MessageCheck } from "./message-check.ts";

/**
 * Makes our methods handlers of Connect's library, which reads and writes JSON, compressed messages and GET requests.
 * Methods get the bytes of messages, as on the direct path.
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
    const { desc, isPeer, jsonOptions: options, method } = route;
    const { input, output } = desc;
    // An unknown field could be a misspelt condition.
    const ignoresUnknown = !method.isWrite && !isPeer;
    const toThrown = (error: ProglogError) => this.#errors.encode(error);
    const jsonOptions = {
      ...options,
      ignoreUnknownFields: ignoresUnknown,
      textDecoder: jsonDecoder(input, ignoresUnknown, toThrown), // the library takes it from here
    };
    const codec: Codec = {
      copiedAs: "json",
      read: (message) => toBinary(input, message),
      write: (bytes) => toShownMessage(output, bytes),
    };
    return add(router, desc, this.#implement(route, codec), { jsonOptions });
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
          const call = callFor(context, codec);
          try {
            return codec.write(bytesOf(await method.serve(takeBytes(message, codec, call), call)));
          } catch (thrown) {
            throw toHandlerError(thrown, call);
          }
        };
      case "server_streaming":
        return (message: Message, context: HandlerContext) => {
          const call = callFor(context, codec);
          const open = () => method.serve(takeBytes(message, codec, call), call);
          return send(open, codec, call);
        };
      case "bidi_streaming": {
        const answer = (messages: AsyncIterable<Message>, context: HandlerContext) => {
          const call = callFor(context, codec);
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
      yield codec.write(bytesOf(message));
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
interface Codec {
  readonly copiedAs: "binary" | "json";
  readonly read: (message: Message) => Uint8Array;
  readonly write: (bytes: Uint8Array) => Message;
}

const RAW: Codec = {
  copiedAs: "binary",
  read: (message) => toBinary(EmptySchema, message as Message<"google.protobuf.Empty">),
  write(bytes) {
    // One unknown field that begins with the first tag and contains all following bytes.
    const message = create(EmptySchema);
    if (bytes.length === 0) return message;
    const reader = new BinaryReader(bytes);
    const [no, wireType] = reader.tag();
    message.$unknown = [{ no, wireType, data: bytes.subarray(reader.pos) }];
    return message;
  },
};

/** Decoding a request in JSON leaves about this many copies of it as garbage. */
const DECODED_COPIES = 6;

/** Encodes a request for its method, and empties the message, which the library keeps for the whole call. */
function takeBytes(message: Message, codec: Codec, call: Call): Uint8Array {
  const bytes = codec.read(message);
  for (const name of Object.keys(message)) Reflect.set(message, name, undefined);
  call.items.release();
  countAllocation(DECODED_COPIES * bytes.length);
  return bytes;
}

function callFor(context: HandlerContext, { copiedAs }: Codec): Call {
  const call = callOf(context);
  call.handledBy(context, copiedAs);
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

/*
 * People write JSON by hand, and protobuf-es misreads some mistakes: it skips invalid base64, drops unknown names of
 * enum values, reads `5sec` as five seconds, and accepts numbers that JSON has rounded. These are refused here, with
 * their place. The library reports all other mistakes itself.
 */

const DURATION = /^-?\d{1,12}(?:\.\d{1,9})?s$/;

/**
 * Replaces the library's text decoder for requests: every JSON message is decoded by it.
 *
 * @param ignoresUnknown unknown fields are allowed, as for methods that only read
 * @param toThrown converts an error to one that the library sends unchanged
 */
function jsonDecoder(
  desc: DescMessage,
  ignoresUnknown: boolean,
  toThrown: (error: ProglogError) => unknown,
): { decode(bytes?: Uint8Array): string } {
  const decoder = new TextDecoder("utf-8", { fatal: true });
  return {
    decode(bytes = new Uint8Array(0)) {
      const text = decoder.decode(bytes);
      let value: JsonValue;
      try {
        value = JSON.parse(text);
      } catch {
        return text; // the library reports the error
      }
      try {
        checkJson(desc, value, "", ignoresUnknown);
      } catch (thrown) {
        throw thrown instanceof ProglogError ? toThrown(thrown) : thrown;
      }
      return text;
    },
  };
}

/** Checks the message `value`, which is at `path`. @throws FIELD_INVALID, FIELD_UNKNOWN */
function checkJson(
  desc: DescMessage,
  value: JsonValue,
  path: string,
  ignoresUnknown: boolean,
): void {
  if (desc.typeName === "google.protobuf.Duration") {
    if (typeof value !== "string" || DURATION.test(value)) return;
    throw fieldError(path, `expected a duration in seconds such as "1.5s", got ${quote(value)}`);
  }
  const isPlain = typeof value === "object" && value !== null && !Array.isArray(value);
  if (!isPlain || desc.typeName.startsWith("google.protobuf.")) return;
  const fields = fieldsOf(desc);
  for (const [key, content] of Object.entries(value)) {
    const field = fields.get(key);
    const place = `${path}${path === "" ? "" : "."}${field?.name ?? key}`;
    if (field === undefined) {
      if (!ignoresUnknown) throw unknownFieldError(place);
    } else if (field.fieldKind !== "list") {
      checkValue(field, content, place, ignoresUnknown);
    } else if (Array.isArray(content)) {
      for (const [index, item] of content.entries()) {
        checkValue(field, item, `${place}[${index}]`, ignoresUnknown);
      }
    }
  }
}

function checkValue(
  { enum: values, fieldKind, message, scalar }: DescField,
  value: JsonValue,
  path: string,
  ignoresUnknown: boolean,
): void {
  // A field may be null, an item of a list may not.
  if (fieldKind === "map" || (value === null && fieldKind !== "list")) return;
  if (message !== undefined) checkJson(message, value, path, ignoresUnknown);
  else if (values !== undefined) checkEnum(values, value, path);
  else if (typeof value === "number" && INTEGERS_64.has(scalar) && isRounded(value)) {
    const why = "JSON numbers of 2^53 or more lose precision; send the value as a string";
    throw fieldError(path, why);
  } else if (typeof value === "string" && INTEGERS_64.has(scalar) && value.length > DIGITS_MAX) {
    throw fieldError(path, `a number of ${value.length} characters does not fit in 64 bits`);
  } else if (scalar === ScalarType.BYTES && !(typeof value === "string" && isBase64(value))) {
    throw fieldError(path, `expected base64 (the JSON encoding of bytes), got ${quote(value)}`);
  }
}

/** Converting a much longer number takes time that grows with the square of its length. */
const DIGITS_MAX = 64;

const INTEGERS_64: ReadonlySet<ScalarType | undefined> = new Set([
  ScalarType.INT64,
  ScalarType.UINT64,
  ScalarType.SINT64,
  ScalarType.FIXED64,
  ScalarType.SFIXED64,
]);

function isRounded(value: number): boolean {
  return Number.isInteger(value) && !Number.isSafeInteger(value);
}

function checkEnum({ values }: DescEnum, value: JsonValue, path: string): void {
  if (typeof value !== "string" || values.some(({ name }) => name === value)) return;
  const names = values.map(({ name }) => name).join(", ");
  throw fieldError(path, `expected one of ${names}, got ${quote(value)}`);
}

const QUOTED_CHARACTERS_MAX = 40;

function quote(value: JsonValue): string {
  if (typeof value !== "string") return `a ${Array.isArray(value) ? "list" : typeof value}`;
  const isLong = value.length > QUOTED_CHARACTERS_MAX;
  return JSON.stringify(isLong ? `${value.slice(0, QUOTED_CHARACTERS_MAX)}...` : value);
}

const knownFields = new WeakMap<DescMessage, ReadonlyMap<string, DescField>>();

/** By both names of a field in JSON. */
function fieldsOf(desc: DescMessage): ReadonlyMap<string, DescField> {
  let fields = knownFields.get(desc);
  if (fields === undefined) {
    fields = new Map(
      desc.fields.flatMap((field) => [
        [field.name, field],
        [field.jsonName, field],
      ]),
    );
    knownFields.set(desc, fields);
  }
  return fields;
}
