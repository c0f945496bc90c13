import type { Abortable } from "../base/abortable.ts";
import type { BufferPool } from "../base/buffer-pool.ts";
import { type ProglogError, withOutcome } from "../base/errors.ts";
import { pause } from "../base/pause.ts";
import { KIB } from "../base/units.ts";
import type { Admission } from "../service/admission/admission.ts";
import { type Channel, RequestContext, type ServerContext } from "../service/context.ts";
import { SMALL_HOLD_BYTES } from "../service/limits.ts";
import type { Operation } from "../service/operation.ts";
import type { Origin } from "../service/origin.ts";
import { silentError } from "../service/request-errors.ts";
import { type Forward, neverForward, type Service, type Span } from "../service/service.ts";
import type { CallStats } from "../service/stats.ts";
import { BorrowedBuffers } from "./borrowed-buffers.ts";
import { type ErrorCodes, type ErrorFields, errorFields } from "./errors.ts";
import type { FetchOrder } from "./fetch/order.ts";
import type { FetchSession } from "./fetch/session.ts";
import type { KnownLayouts } from "./known-layouts.ts";
import type { Codecs } from "./records/stored-batches.ts";
import type { ShareSession } from "./shares/share-session.ts";
import type { KafkaSocket } from "./socket.ts";
import type { MessageReader } from "./wire/decode.ts";

/** The objects that all Kafka requests of a server share. */
export interface KafkaContext {
  readonly server: ServerContext & { readonly buffers: BufferPool };
  readonly admission: Admission;
  readonly service: Service;
  readonly stats: CallStats;
}

/** The state of a connection that its requests read and change. */
export interface Session {
  readonly socket: KafkaSocket;
  /** A later connection to this server has a higher one. */
  readonly number: number;
  /** Has the credentials of the last successful authentication. */
  origin: Origin;
  /** Identifies the caller that SASL has authenticated. */
  authenticated: string | undefined;
  /** The SASL exchange that a handshake has begun. Version 0 continues with a frame that has no header. */
  sasl: { readonly mechanism: string; readonly isBare: boolean } | undefined;
  readonly fetchOrder: FetchOrder;
  readonly fetches: FetchSession;
  readonly layouts: KnownLayouts;
  shares: ShareSession | undefined;
  /** Counts the memory of this state again, and closes the connection if there is no room for it. */
  countMemory(): void;
  /** Those of the library that the client has named in ApiVersions; undefined before that request. */
  codecs: Codecs | undefined;
  /** Aborted when the connection is finishing or closed, so that no request waits for a limit any longer. */
  readonly ending: Abortable;
  /** Aborted when the client has closed its side of the connection. It may still read. */
  readonly clientEnded: Abortable;
  /** Logs the limit for which a request waits. */
  logDelay(error: ProglogError): void;
  /** Reads no more requests, and closes the connection `delayMs` after the responses to those in flight. */
  finish(delayMs?: number): void;
  /** Resets the connection at once. */
  destroy(): void;
}

/** For requests whose timeout is absent or not positive. */
const TIMEOUT_MS_DEFAULT = 30_000;
export const TIMEOUT_MS_MAX = 600_000;

/** Heartbeats and other small requests never wait behind large ones. */
export const UNPACED_BYTES_MAX = 2 * KIB;

/** After this many partitions, a request lets other work run. */
const TURN_ITEMS = 1_024;

/** The requests that precede a connection's credentials. */
const HANDSHAKES: ReadonlySet<string> = new Set([
  "ApiVersions",
  "SaslHandshake",
  "SaslAuthenticate",
]);

/** A request is only a part of its connection's bytes, so it is paused by not reading them. */
class CallChannel implements Channel {
  readonly #session: Session;
  #listeners: { onClosed(): void }[] | undefined = [];

  constructor(session: Session) {
    this.#session = session;
  }

  whenClosed(listener: { onClosed(): void }): void {
    if (this.#listeners === undefined) listener.onClosed();
    else this.#listeners.push(listener);
  }

  whenClientEnds(listener: { onClientEnded(): void }): void {
    const onClosed = this.#session.clientEnded.whenAborted(() => listener.onClientEnded());
    this.whenClosed({ onClosed });
  }

  read(): void {}

  pause(): void {}

  resume(): void {}

  reset(): void {
    this.#session.destroy();
  }

  close(): void {
    const listeners = this.#listeners ?? [];
    this.#listeners = undefined;
    for (const listener of listeners) listener.onClosed();
  }
}

/** One Kafka request. The service applies the same limits, budgets and access checks to it as to an RPC. */
export class KafkaCall extends RequestContext {
  readonly session: Session;
  /** The version of the API, the ID of the request, and the name that the client gives itself, from the request's header. */
  version = 0;
  correlationId = 0;
  clientId = "";
  /** Is called if the response is replaced by an error, or was not sent as a whole. */
  onUnsent: (() => void) | undefined;
  /** The bytes that the request holds in the budget for requests. */
  heldBytes = 0;
  /** The request has passed its records to their topics, so that a later one cannot overtake it. */
  onOrdered = (): void => {};
  /** Some of the request's batches have been passed on, so the rest must be read for the client to learn their outcome. */
  hasEffects = false;
  /** How long the caller's rate limit has kept the request from being read. */
  delayedMs = 0;
  /** The response is not sent before this time has passed. */
  responseDelayMs = 0;
  /** Released when the response has been sent. */
  responseBuffers: BorrowedBuffers | undefined;
  readonly #shared: KafkaContext;
  readonly #channel: CallChannel;
  #isAwaitingClient = false;
  /** What every operation of a refused call returns. An error for each of thousands of items would be expensive. */
  #refused: Promise<never> | undefined;
  #itemCount = 0;
  #nextTurn: Promise<void> | undefined;

  /** @param name of the API. `kafka/NAME` selects the access rule, and labels the metrics */
  constructor(name: string, session: Session, shared: KafkaContext, origin = session.origin) {
    const method = `kafka/${name}`;
    // A Fetch waits and returns much, so it counts as a stream, and gets a share of the memory for responses.
    const isStreaming = name === "Fetch" || name === "ShareFetch";
    const stats = shared.stats.of(method);
    const channel = new CallChannel(session);
    const isHandshake = HANDSHAKES.has(name);
    const entrance = {
      name: method,
      isStreaming,
      endsWithDrain: true,
      isPeer: false,
      isHandshake,
      reservesOnce: true,
      stats,
    };
    super(entrance, origin, channel, shared.server);
    this.session = session;
    this.#shared = shared;
    this.#channel = channel;
  }

  get service(): Service {
    return this.#shared.service;
  }

  /** Like `access.isAnonymous`, but also valid for a refused call, for which the guard does not set that. */
  get lacksCredentials(): boolean {
    const { caller, isAnonymous } = this.access;
    return this.refusal === undefined ? isAnonymous : caller?.kind === "anonymous";
  }

  get buffers(): BufferPool {
    return this.#shared.server.buffers;
  }

  borrowBuffers(): BorrowedBuffers {
    return new BorrowedBuffers(this.buffers);
  }

  /** Resolves when the admission has decided. A call that it has not admitted has a `refusal`. */
  async enter(): Promise<void> {
    this.#shared.admission.enter(this);
    if (this.admission !== undefined) await this.admission;
  }

  /** Reads what follows the API's key and version. @throws MalformedBytesError */
  readHeader(reader: MessageReader, isFlexible: boolean): void {
    this.correlationId = reader.int32();
    this.clientId = reader.clientId();
    if (isFlexible) reader.skipTaggedFields();
  }

  /** Waits for more of the request. The client must not fall silent, and the wait does not count toward the time limit. */
  async awaitClient<T>(wait: () => Promise<T>): Promise<T> {
    const { clock, deadlines } = this.server;
    const leftMs = this.giveUpMs - clock.monotonicMs();
    this.giveUpMs = Number.POSITIVE_INFINITY;
    this.#isAwaitingClient = true;
    this.awaitBody();
    const result = await wait();
    this.#isAwaitingClient = false;
    this.giveUpMs = clock.monotonicMs() + leftMs;
    this.leaveBody();
    if (this.deadlineMs !== undefined && !this.isOver) deadlines.watch(this);
    return result;
  }

  /** More of the request has arrived. */
  noteProgress(): void {
    if (this.#isAwaitingClient) this.awaitBody();
  }

  /** Aborts the request with this error as its outcome. Its memory is counted until {@link close}. */
  cancel(error: ProglogError): void {
    this.failed(error);
    this.abort(error);
  }

  /** Ends the request and its connection at once. */
  disconnect(error: ProglogError): void {
    this.cancel(error);
    this.session.destroy();
  }

  /** Counts memory of the request, or releases it if `bytes` is negative. @returns RATE_LIMITED if it is too much */
  hold(bytes: number): ProglogError | undefined {
    this.heldBytes += bytes;
    if (bytes <= 0) return void this.releaseBody(-bytes);
    const error = this.received(bytes);
    return this.heldBytes > SMALL_HOLD_BYTES ? error : undefined;
  }

  /** The next request waits until a quota has covered this response, and its client must not time out meanwhile. */
  override responseBytesMax(bytesMax: number): number {
    return super.responseBytesMax(this.meter?.portionOf("bytes", bytesMax) ?? bytesMax);
  }

  /** Aborts the call after the timeout that its request states. */
  limitTime(timeoutMs = 0): void {
    const { clock, deadlines } = this.server;
    this.deadlineMs = timeoutMs > 0 ? Math.min(timeoutMs, TIMEOUT_MS_MAX) : TIMEOUT_MS_DEFAULT;
    this.giveUpMs = clock.monotonicMs() + this.deadlineMs;
    this.dueMs = this.giveUpMs;
    if (!this.isOver) deadlines.watch(this);
  }

  /** An abort would release the memory of a response in the budget, although its client has not read it yet. */
  endTimeLimit(): void {
    this.server.deadlines.delete(this);
  }

  /** Await this before a body of this size is decoded. It rejects if the call is aborted while it waits. */
  paceDecoding(byteCount: number): Promise<void> | undefined {
    if (byteCount <= UNPACED_BYTES_MAX) return undefined;
    return this.#shared.admission.pacer.take(byteCount, this);
  }

  get decompression(): Admission["decompression"] {
    return this.#shared.admission.decompression;
  }

  /** Await this before each partition. Most need no I/O, so thousands of them would stall the event loop. */
  pace(): Promise<void> | undefined {
    this.#itemCount += 1;
    if (this.#itemCount % TURN_ITEMS === 0) this.#nextTurn = pause(this.server.clock, 0);
    return this.#nextTurn;
  }

  /** As `Service.run`. A call that was refused or aborted gets that error for every operation. */
  run<Request, Result>(
    operation: Operation<Request, Result>,
    request: NoInfer<Request>,
    forward: Forward<NoInfer<Result>> = neverForward,
    span?: Span<NoInfer<Request>, NoInfer<Result>, NoInfer<Result>>,
  ): Promise<Result> {
    const refusal = this.refusal ?? this.reason;
    if (refusal === undefined) return this.service.run(operation, request, this, forward, span);
    this.#refused ??= Promise.reject(withOutcome(refusal, "none"));
    return this.#refused;
  }

  /**
   * Runs a part of this request as a call of its own, with the access rule of `name` and its own line in the audit log.
   * It has the same deadline, and is aborted with this call.
   */
  async nested<T>(
    name: string,
    work: (call: KafkaCall) => Promise<T>,
    origin = this.origin,
  ): Promise<T> {
    const call = new KafkaCall(name, this.session, this.#shared, origin);
    const leave = this.whenAborted(() => call.abort(this.reason as ProglogError));
    try {
      await call.enter();
      if (this.deadlineMs !== undefined)
        call.limitTime(Math.max(1, this.giveUpMs - this.server.clock.monotonicMs()));
      return await work(call);
    } catch (thrown) {
      const error = call.toError(thrown);
      call.failed(error);
      throw error;
    } finally {
      leave();
      call.close();
    }
  }

  /** Notes the error of the request or of one of its items, and returns it as fields of a response. */
  report(thrown: unknown, codes: ErrorCodes): ErrorFields {
    const error = this.toError(thrown);
    this.failed(error);
    return errorFields(error, codes);
  }

  /** Releases everything that the call holds. Its API must have returned, because until then the memory is in use. */
  close(): void {
    this.isAnswered = true;
    this.#channel.close();
  }

  /** A client that sends slowly could otherwise keep a request whose credentials have been revoked. */
  protected override onAborted(): void {
    if (this.#isAwaitingClient) this.disconnect(this.reason as ProglogError);
  }

  protected override onSilence(): void {
    this.disconnect(silentError(this.server.limits.bodyTimeoutMs));
  }
}
