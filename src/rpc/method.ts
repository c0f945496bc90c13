import type { DescService, JsonWriteOptions, Registry } from "@bufbuild/protobuf";
import type { PooledBuffer } from "../base/buffer-pool.ts";
import type { ProglogError } from "../base/errors.ts";
import type { LeaderPlace } from "../cluster/cluster-view.ts";
import { isPublic } from "../service/access/rules.ts";
import type { RequestLimits } from "../service/limits.ts";
import type { Operation } from "../service/operation.ts";
import type { Relayed, SpanningRequest } from "../service/service.ts";
import type { CallStats } from "../service/stats.ts";
import type { Call, CallRoute } from "./calls/call.ts";
import { JSON_OPTIONS } from "./calls/protocol.ts";
import type { RecordCounter } from "./record-count.ts";
import { forStreams, fullSize, sizeOf } from "./request-size.ts";

/**
 * An RPC method: an operation of the service layer, and the translation between its types and protobuf messages. It is
 * the same for all three protocols and both encodings. `MethodServer` runs it.
 */
export type Method =
  | UnaryMethod<Erased, Erased>
  | ServerStreamingMethod<Erased, Erased>
  | BidiStreamingMethod<Erased, Erased>;

// biome-ignore lint/suspicious/noExplicitAny: each method has its own request and result types, which only it looks at
type Erased = any;

export interface Translation<Request, Result, Response> {
  readonly operation: Operation<Request, Result>;
  encode(result: Result, request: Request): Response | Promise<Response>;
  /** Restates an error of the operation in the terms of the proto files. */
  explain?(thrown: unknown): unknown;
  /** Counts the records in a message that is relayed to or from another server without being decoded. */
  readonly countRelayed?: RecordCounter;
}

export interface SingleRequestMethod<Request, Result, Response>
  extends Translation<Request, Result, Response> {
  /**
   * @param body stays valid for as long as it is referenced, unless the method has `releasesBody`
   * @throws MESSAGE_INVALID, FIELD_INVALID, FIELD_UNKNOWN
   */
  decode(body: Uint8Array, call: Call): Request;
  /** The memory of a decoded request. By default every field of its message counts as an object. */
  decodedBytes?(request: Request): number;
}

export interface UnaryMethod<Request, Result>
  extends SingleRequestMethod<Request, Result, Encoded> {
  readonly kind: "unary";
  /** It may wait for a long time, and its response may be lost. A forwarded call ends when this server stops. */
  readonly isLongPoll?: boolean;
  /**
   * Nothing reads the request's bytes after the operation has succeeded on this server, so their buffer is reused then.
   * ADR 50 lists who reads them.
   */
  readonly releasesBody?: boolean;
  /** The memory that serving the request takes for a short time. The call waits until there is room for it. */
  workBytes?(request: Request): number;
  /** That memory includes the decoded request, so the call keeps it while it waits for a leader. */
  readonly isWorkDecoded?: true;
  /** The message for another server, which does not know `call`. By default it is the same bytes. */
  toForward?(body: Uint8Array, request: Request, call: Call): Uint8Array;
  /** Adds the leader to another server's response. */
  addLeader?(response: Uint8Array, leader: LeaderPlace): Encoded;
  /** Replaces the one call of `run` on the server that the client has called. Each call is authorized and routed by itself. */
  runWith?(
    run: (request: Request, body: Uint8Array) => Promise<Result | Relayed<Encoded>>,
    request: Request,
    body: Uint8Array,
  ): Promise<Result | Relayed<Encoded>>;
  /** Serves a request for all partitions of a partitioned topic, from their encoded responses. See `spanning.ts`. */
  readonly span?:
    | ((spanning: SpanningRequest<Request, Uint8Array>) => Promise<Encoded>)
    | undefined;
}

/** Returns the request that continues a stream after an error, and its protobuf encoding; undefined if the error ends it. */
export type Continuation<Request> = (
  thrown: unknown,
) => { readonly request: Request; readonly message: () => Uint8Array } | undefined;

/** One request, and a stream of responses. */
export interface ServerStreamingMethod<Request, Result>
  extends SingleRequestMethod<Request, Result, MessageSource> {
  readonly kind: "server_streaming";
  /** The stream carries the messages of other requests, which have already been metered. */
  readonly isMeteredInParts?: boolean;
  /** Returns what continues the stream after some errors; undefined if every error ends this one. */
  continuationOf?(request: Request): Continuation<Request> | undefined;
}

export interface BidiStreamingMethod<Request, Result>
  extends Translation<Request, Result, MessageSource> {
  readonly kind: "bidi_streaming";
  /**
   * Returns the topic of the whole stream, or undefined if these messages are empty. It is absent if the method is about
   * no topic.
   * @throws MESSAGE_INVALID, FIELD_UNKNOWN
   */
  topicIn?(requests: Messages): string | undefined;
  /**
   * Must not read `input` yet, because the stream may still be forwarded.
   * @param first the messages in which the topic was found, which `input` repeats
   */
  decode(input: AsyncIterable<Messages>, topic: string, call: Call, first: Messages): Request;
  /**
   * Returns a function that authorizes the messages of a stream before they are forwarded, because the leader trusts
   * them. Without it, the stream of a caller with a narrow action cannot be forwarded.
   */
  screenFor?(call: Call): (messages: Messages) => Screened;
}

/** The part of some messages that may be forwarded, and the error for what follows it. */
export interface Screened {
  readonly allowed: Messages;
  readonly refusal?: { readonly thrown: unknown } | undefined;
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
  /** False: it accepts binary requests with unknown fields. */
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
  /** The bytes of its large parts that the handler holds in a budget. By default, waiting parts count again. */
  readonly heldBytes?: number;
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
   * @param buffer the pooled buffer of the first message, which is released after this call
   */
  receive(messages: Messages, byteCount: number, buffer?: PooledBuffer): void;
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
  readonly method: ServedMethod | DuplexMethod;
  /** How its errors are written in JSON. */
  readonly jsonOptions: Partial<JsonWriteOptions>;
}

/** The methods of services by their paths. */
export function routesOf(
  services: readonly ServedService[],
  stats: CallStats,
  limits: RequestLimits,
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
      routes.set(`/${name}`, {
        ...served,
        size: isStreaming ? forStreams(size) : size,
        stats: stats.of(name),
      });
    }
  }
  return routes;
}
