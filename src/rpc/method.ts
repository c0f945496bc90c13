import type { DescMethod, DescService, JsonWriteOptions, Registry } from "@bufbuild/protobuf";
import type { ProglogError } from "../base/errors.ts";
import type { LeaderPlace, TopicNeed } from "../cluster/cluster-view.ts";
import { isPublic, type Resource } from "./access/method-access.ts";
import type { Call, CallRoute } from "./calls/call.ts";
import type { CallStats } from "./calls/call-stats.ts";
import { JSON_OPTIONS } from "./calls/protocol.ts";
import type { RpcLimits } from "./limits.ts";
import { fullSize, sizeOf } from "./request-size.ts";

/**
 * Methods as the services implement them: once for all protocols and encodings, on the bytes of messages, and without
 * knowledge of other servers. `MethodServer` serves each call here, or forwards it.
 */
export type Method = UnaryMethod | ServerStreamingMethod | BidiStreamingMethod;

/** The topic of a request, and which server can serve it. */
export interface Target {
  readonly topic: string;
  readonly need: TopicNeed;
  /** Any server can serve it, and does if the leader cannot be reached. */
  readonly orHere?: true;
}

export interface SingleRequestMethod<Request, Response> {
  /** True when it changes something: a call is not repeated when its outcome is unknown. */
  readonly isWrite: boolean;
  /**
   * Reads the parts of a request that are needed to route and to serve it.
   * @param body valid as long as it is referred to
   * @throws MESSAGE_INVALID, FIELD_INVALID, FIELD_UNKNOWN
   */
  read(body: Uint8Array): Request;
  /** What the request reads or changes. The caller is authorized for it before the request is served or forwarded. */
  resourceOf(request: Request): Resource;
  /** Undefined: every server can serve it. */
  targetOf(request: Request): Target | undefined;
  /**
   * Serves the request on this server. The topics are open when the request has a target.
   * @param need "leader": a read first confirms that it sees everything that was acknowledged
   */
  serve(request: Request, call: Call, need: TopicNeed): Promise<Response>;
  /** The request for another server, which does not know `call`. Absent: the same bytes. */
  toForward?(body: Uint8Array, request: Request, call: Call): Uint8Array;
}

export interface UnaryMethod<Request = unknown> extends SingleRequestMethod<Request, Encoded> {
  readonly kind: "unary";
  /** It may wait for long, and its response may be lost: when this server stops, one that is forwarded ends. */
  readonly isLongPoll?: boolean;
  /** Adds the leader to the response of another server. Absent: responses do not name it. */
  addLeader?(response: Uint8Array, leader: LeaderPlace): Encoded;
}

/** One request, a stream of responses. After an error of `serve` the call may be forwarded. */
export interface ServerStreamingMethod<Request = unknown>
  extends SingleRequestMethod<Request, MessageSource> {
  readonly kind: "server_streaming";
}

export interface BidiStreamingMethod {
  readonly kind: "bidi_streaming";
  readonly isWrite: boolean;
  /**
   * The topic of all requests of the call: the caller is authorized for it, and its leader serves them. Undefined: these
   * requests are empty. Absent: the method is about no topic, and every server can serve it.
   * @throws MESSAGE_INVALID, FIELD_UNKNOWN
   */
  topicIn?(requests: Messages): string | undefined;
  /** @param input gives messages that arrived together as one item, which is processed when the next is requested */
  serve(input: AsyncIterable<Messages>, call: Call): MessageSource;
}

/** The messages of a response, made one at a time when they are requested. */
export interface MessageSource {
  /** Undefined at the end. A call means that the last message was sent. @throws the error that ends the response */
  next(): Encoded | undefined | Promise<Encoded | undefined>;
  /** The last message waits for the client. */
  pause?(): void;
  /** Releases everything. Call it once, also after the end. */
  close(): void;
}

/** A method for calls, which are served here or forwarded. Methods throw ProglogError or ConnectError. */
export type ServedMethod = ServedUnary | ServedServerStreaming | ServedBidiStreaming;

interface Served<Kind, Input, Output> {
  readonly kind: Kind;
  /** False: it accepts requests with unknown fields. */
  readonly isWrite: boolean;
  serve(input: Input, call: Call): Promise<Output>;
}

/** `serve` gets the request message, which is valid as long as it is referred to. */
export type ServedUnary = Served<"unary", Uint8Array, Encoded>;
export type ServedServerStreaming = Served<"server_streaming", Uint8Array, MessageSource>;
/** Messages that have arrived together are one item, so that many small ones cost one step. */
export type ServedBidiStreaming = Served<"bidi_streaming", AsyncIterable<Messages>, MessageSource>;

/**
 * A message in its protobuf encoding, as parts that are sent one after the other. The bytes must not be changed
 * afterwards: many calls may send the same parts.
 */
export interface Encoded {
  readonly parts: readonly Uint8Array[];
  /** Bytes of all parts. */
  readonly byteLength: number;
  /** The message in one piece with its envelope, if that costs nothing: large messages. */
  readonly enveloped?: Uint8Array;
  /** True when that piece uses hardly more memory than its length. */
  readonly isCompact?: boolean;
  /** Called when the bytes have been sent and are not needed any more. */
  readonly onSent?: (() => void) | undefined;
}

/** Messages of a client's stream that have arrived together: complete and undecoded. */
export type Messages = readonly Uint8Array[];

/** Both sides send at any time. Received messages are passed on synchronously: many cost one step. */
export interface DuplexMethod {
  readonly kind: "duplex";
  readonly isWrite: boolean;
  readonly messageBytesMax: number;
  open(output: DuplexOutput, call: Call): DuplexReceiver;
}

/** Sends the messages of a response. */
export interface ResponseOutput {
  /**
   * Sends a message, or collects it with others of the same turn of the event loop.
   * @returns false when the client is slow: await {@link whenRoom} before the next one
   */
  write(message: Encoded): boolean;
  /** Resolves when there is room again, and when the call has ended. */
  whenRoom(): Promise<void>;
  /** True when the call has ended: later messages are dropped. */
  readonly isClosed: boolean;
}

export interface DuplexOutput extends ResponseOutput {
  /** Ends the call, with or without an error. Later messages are dropped. */
  finish(error?: ProglogError): void;
}

export interface DuplexReceiver {
  /** The other side is known to be a server of the cluster. */
  readonly isTrusted: boolean;
  /**
   * Processes a piece of the stream. An error that it throws ends the call.
   * @param messages those that the piece completes, undecoded; may be none
   * @param byteCount bytes of the piece, including envelopes
   */
  receive(messages: Messages, byteCount: number): void;
  /** Called once when the call has ended, on either side. */
  closed(): void;
}

export interface ServedService {
  readonly desc: DescService;
  /** The methods by their local names. A missing one is UNIMPLEMENTED, like unknown paths. */
  readonly methods: Readonly<Record<string, ServedMethod | DuplexMethod>>;
  /** Knows the types that JSON may hold in `google.protobuf.Any`. */
  readonly jsonRegistry?: Registry;
  /** Refused while the server drains. Health and reflection are not. */
  readonly endsWithDrain: boolean;
  /** Called by other servers of the cluster, with gRPC and without compression. Has its own limits. */
  readonly isPeer?: boolean;
  /** Its methods do not enforce field limits, so every request may be as large as the server's limit. */
  readonly hasNoFieldLimits?: boolean;
}

export interface Route extends CallRoute {
  readonly desc: DescMethod;
  readonly method: ServedMethod | DuplexMethod;
  /** How its errors are written in JSON. */
  readonly jsonOptions: Partial<JsonWriteOptions>;
}

/** The methods of services by their paths. */
export function routesOf(
  services: readonly ServedService[],
  stats: CallStats,
  limits: RpcLimits,
): ReadonlyMap<string, Route> {
  const routes = new Map<string, Route>();
  for (const { desc: service, hasNoFieldLimits, jsonRegistry, methods, ...kind } of services) {
    const { endsWithDrain, isPeer = false } = kind;
    const jsonOptions = { ...JSON_OPTIONS, ...(jsonRegistry && { registry: jsonRegistry }) };
    for (const desc of service.methods) {
      const method = methods[desc.localName];
      if (method === undefined) continue;
      const name = `${service.typeName}/${desc.name}`;
      const isStreaming = desc.methodKind !== "unary";
      const served = { name, desc, method, isStreaming, endsWithDrain, isPeer, jsonOptions };
      const size = hasNoFieldLimits ? fullSize(limits) : sizeOf(desc.input, limits, isPublic(name));
      routes.set(`/${name}`, { ...served, size, stats: stats.of(name) });
    }
  }
  return routes;
}
