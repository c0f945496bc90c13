import { AbortSource } from "../base/abortable.ts";
import { isMalformed } from "../base/bytes.ts";
import type { Random } from "../base/environment.ts";
import { assert, ProglogError } from "../base/errors.ts";
import { waitFor } from "../base/wait.ts";
import { Wakeup } from "../base/wakeup.ts";
import type { CallerMeter } from "../service/access/caller-meter.ts";
import { KAFKA_SESSION_METHODS } from "../service/access/rules.ts";
import type { ConnectionHold } from "../service/admission/connection-hold.ts";
import { SMALL_HOLD_BYTES } from "../service/limits.ts";
import type { Origin } from "../service/origin.ts";
import { tooLargeError } from "../service/request-errors.ts";
import { type Api, SMALL_REQUEST_BYTES } from "./api.ts";
import { isServedWhileStale } from "./apis/coordinator.ts";
import { authenticate } from "./apis/sasl.ts";
import { UNSUPPORTED_VERSION_RESPONSE } from "./apis/versions.ts";
import { KafkaCall, type KafkaContext, type Session, UNPACED_BYTES_MAX } from "./call.ts";
import { isDenial, isUnauthenticated } from "./errors.ts";
import { FetchOrder } from "./fetch/order.ts";
import { FetchSession } from "./fetch/session.ts";
import { KnownLayouts } from "./known-layouts.ts";
import { KafkaOrigin } from "./origin.ts";
import { RequestBody } from "./request-body.ts";
import { type AcceptedSocket, SocketInput, writeParts } from "./socket.ts";
import { encodeResponse } from "./wire/encode.ts";
import { API_VERSIONS_KEY } from "./wire/schema.ts";

/** As Kafka's `connections.max.idle.ms`. It also limits how long a response may stay unread. */
export const IDLE_MS_MAX = 600_000;

/** How long a client has to read the last responses before the connection is reset. */
const LINGER_MS = 500;

/** The wait before a request is admitted again, if the refusal names none. */
const READMISSION_MS = 100;

/** The key and the version of the API, which begin every request. */
const API_BYTES = 4;

export interface ConnectionHost extends KafkaContext {
  readonly random: Random;
  readonly apis: ReadonlyMap<number, Api>;
  /** Logs why a connection is closed, since the protocol cannot tell the client. */
  logClosing(socket: AcceptedSocket, error: ProglogError): void;
  /** Logs the limit for which a request waits. */
  logDelay(socket: AcceptedSocket, error: ProglogError): void;
}

/**
 * Serves one connection. {@link #serveNext} takes each request through these steps:
 *
 * 1. Its size and API are read, and it waits for the earlier requests as far as it must.
 * 2. The service admits it. A caller that exceeds a rate limit waits here.
 * 3. Its API reads and decodes the body within the memory budgets (`api.ts`). A Produce is read batch by batch.
 * 4. The API in `apis/` serves it, by operations of `service/kafka/`. Consecutive Produce requests overlap, so that they
 *    share a sync.
 * 5. The response is sent after those of all earlier requests.
 *
 * A request that cannot be answered closes the connection, which is the only error that the protocol has for it.
 * docs/reference/kafka.md lists the causes under "Temporary refusals".
 */
export class KafkaConnection implements Session {
  readonly socket: AcceptedSocket;
  readonly number: number;
  origin: Origin;
  authenticated: string | undefined;
  sasl: Session["sasl"];
  readonly fetchOrder = new FetchOrder();
  readonly fetches: FetchSession;
  readonly layouts = new KnownLayouts();
  shares: Session["shares"];
  codecs: Session["codecs"];
  readonly ending = new AbortSource();
  readonly clientEnded = new AbortSource();
  readonly #host: ConnectionHost;
  readonly #input: SocketInput;
  /** Aborted when no more responses can be sent. */
  readonly #closed = new AbortSource();
  /** Counts what has arrived for later requests, the order of fetched partitions, and the share session. */
  readonly #hold: ConnectionHold;
  /** The requests that have been read and not answered, oldest first. A `Set` would keep finished ones in memory: see `IndexedSet`. */
  readonly #inFlight: KafkaCall[] = [];
  /** Woken when a request in flight has ended. */
  readonly #progress = new Wakeup();
  /** Woken when a response has been sent. */
  readonly #sent = new Wakeup();
  /** The request that is being read or ordered. */
  #current: KafkaCall | undefined;
  /** Resolves when the last request has been answered. It never rejects. */
  #answered: Promise<void> = Promise.resolve();
  /** The meters of the last requests. An EndTxn must not wait for the quota that the records before it have used. */
  readonly #meters: Record<"session" | "records", CallerMeter | undefined> = {
    session: undefined,
    records: undefined,
  };
  #queuedBytes = 0;
  #isFinishing = false;
  /** A request other than ApiVersions has got its response. */
  #hasServed = false;
  #closingDelayMs = 0;
  /** Requests whose API has not returned yet. */
  #servingCount = 0;
  #activeMs: number;
  #cancelTimer = (): void => {};

  constructor(socket: AcceptedSocket, host: ConnectionHost, number: number) {
    this.number = number;
    this.fetches = new FetchSession(host.random);
    this.socket = socket;
    this.origin = new KafkaOrigin(socket);
    this.#host = host;
    this.#hold = host.admission.holdFor(socket);
    this.#input = new SocketInput(socket, (queuedBytes) => this.countMemory(queuedBytes));
    this.#activeMs = host.server.clock.monotonicMs();
    socket.on("end", () => this.#onClientEnded());
    socket.on("close", () => this.#onClosed());
    if (socket.destroyed) this.#onClosed();
  }

  /** Resolves when the connection has ended. It never rejects. */
  async run(): Promise<void> {
    const { server, service } = this.#host;
    this.#closeWhenIdle();
    try {
      await service.kafka.whenServed(this.ending);
      this.#closeWhenStale();
      while (!this.#isFinishing && (await this.#serveNext())) {}
    } catch (thrown) {
      this.#host.logClosing(this.socket, server.errors.toProglogError(thrown, "kafka"));
    }
    this.#input.end(true);
    await this.#answered;
    this.fetches.close();
    this.shares?.abandon(server);
    this.#hold.close();
    this.#cancelTimer();
    if (this.#closingDelayMs > 0) await waitFor(server.clock, this.#closingDelayMs, this.#closed);
    this.#endOutput();
    await waitFor(server.clock, LINGER_MS, this.#closed);
    this.socket.destroy();
  }

  finish(delayMs = 0): void {
    this.#closingDelayMs = delayMs;
    this.#isFinishing = true;
    this.ending.abort(new ProglogError("CANCELED", "The server is closing the connection"));
    if (this.#current?.hasEffects !== true) this.#input.end(true);
  }

  /** Makes the client read the metadata again. A share session would lose its records, and its group assigns new partitions itself. */
  finishIfSplit(): void {
    const { kafka } = this.#host.service;
    if (this.shares === undefined && this.layouts.hasSplitTopic(kafka)) this.finish();
  }

  logDelay(error: ProglogError): void {
    this.#host.logDelay(this.socket, error);
  }

  destroy(): void {
    this.finish();
    this.#input.end(true);
    this.socket.reset();
    this.#onClosed();
  }

  /** @returns false when the input has ended */
  async #serveNext(): Promise<boolean> {
    const size = (await this.#input.read(4))?.readInt32BE(0);
    if (size === undefined) return false;
    if (this.sasl?.isBare === true) return await this.#authenticateBare(size);
    const head = size < API_BYTES ? undefined : await this.#input.read(API_BYTES);
    if (head === undefined) return false;
    const version = head.readInt16BE(2);
    const api = this.#apiOf(head.readInt16BE(0), version);
    if (this.#host.service.kafka.freshness.isStale && !isServedWhileStale(api)) {
      this.destroy();
      return false;
    }
    if (size > api.bytesMax) throw tooLargeError(api.bytesMax);
    while (!this.#hasRoomFor(api, size)) await this.#progress.wait();
    if (!api.outlivesClient && this.#closed.reason !== undefined) return false;

    const call = await this.#admit(api.spec.name, size, api);
    call.version = version;
    // A large request waits for several turns, which clients that time out and reconnect would otherwise use up.
    if (size > UNPACED_BYTES_MAX && !api.outlivesClient) call.cancelIfClientEnds();
    const ordered = Promise.withResolvers<void>();
    call.onOrdered = ordered.resolve;
    this.#current = call;
    const response = this.#serve(api, call, new RequestBody(this.#input, call, size - API_BYTES));
    this.#inFlight.push(call);
    this.#answered = this.#answered.then(async () => this.#answer(call, await response));
    await (api.isPipelined ? ordered.promise : this.#answered);
    this.#current = undefined;
    return true;
  }

  /** @throws UNIMPLEMENTED */
  #apiOf(key: number, version: number): Api {
    const api = this.#host.apis.get(key);
    const isKnown = api !== undefined && version >= api.spec.first && version <= api.spec.last;
    if (api !== undefined && (isKnown || key === API_VERSIONS_KEY)) return api;
    throw new ProglogError(
      "UNIMPLEMENTED",
      `Cannot serve version ${version} of the Kafka API ${api?.spec.name ?? key}: it is not supported`,
    );
  }

  /** A request that exceeded a budget would close the connection, so it waits for earlier ones while memory is short. */
  #hasRoomFor({ isPipelined }: Api, size: number): boolean {
    if (this.#inFlight.length === 0) return true;
    const { pipelineBatchesMax, pipelineBytesMax } = this.#host.server.limits;
    if (!isPipelined || this.#inFlight.length >= pipelineBatchesMax) return false;
    let bytes = size;
    for (const { budgets, heldBytes, refusal } of this.#inFlight) {
      if (refusal !== undefined || budgets.body?.hasSpareRoom(size) !== true) return false;
      bytes += heldBytes;
    }
    return bytes <= pipelineBytesMax;
  }

  /**
   * Returns a call whose body may be read. If it has a refusal, that is a denial of access, which its API reports.
   * @throws the refusals that close the connection
   */
  async #admit(
    name: string,
    size: number,
    traits: Pick<Api, "outlivesClient" | "isReadInPieces"> = {},
  ): Promise<KafkaCall> {
    const call = await this.#enter(name, traits.outlivesClient === true);
    this.#closeIfRefused(this.#hold.noteCall(call));
    if (size <= SMALL_REQUEST_BYTES || traits.isReadInPieces || !call.lacksCredentials) return call;
    call.close();
    throw call.refusal ?? tooLargeError(SMALL_REQUEST_BYTES);
  }

  /** Kafka's clients expect a quota to delay their requests, and not to refuse them. */
  async #enter(name: string, outlivesClient: boolean): Promise<KafkaCall> {
    const { clock } = this.#host.server;
    const arrivedMs = clock.monotonicMs();
    const quota = KAFKA_SESSION_METHODS.has(`kafka/${name}`) ? "session" : "records";
    for (let isRetry = false; ; isRetry = true) {
      const throttled = this.#meters[quota]?.whenFree(this.ending);
      if (throttled !== undefined) await throttled;
      const call = new KafkaCall(name, this, this.#host);
      if (isRetry || throttled !== undefined) call.delayedMs = clock.monotonicMs() - arrivedMs;
      call.waitsForLimits = this.ending.reason === undefined;
      const entering = call.enter();
      if (!outlivesClient)
        call.whenOver(
          this.#closed.whenAborted(() => call.cancel(this.#closed.reason as ProglogError)),
        );
      await entering;
      this.#meters[quota] = call.meter ?? this.#meters[quota];
      const refusal = call.refusal ?? call.reason;
      if (refusal === undefined || isDenial(refusal)) return call;
      call.close();
      if (refusal.reason !== "RATE_LIMITED" || !call.waitsForLimits) throw refusal;
      this.logDelay(refusal);
      const delayMs = Number(refusal.metadata["retryDelayMs"] ?? READMISSION_MS);
      await waitFor(clock, delayMs, this.ending);
    }
  }

  /** Returns the frame of the response, which is empty if there is none. It never rejects. */
  async #serve(api: Api, call: KafkaCall, body: RequestBody): Promise<Uint8Array[] | undefined> {
    const { spec } = api;
    const { version } = call;
    this.#servingCount += 1;
    try {
      if (version < spec.first || version > spec.last) {
        const correlationId = await body.decode((reader) => reader.int32());
        await body.skip(body.bytesLeft);
        return encodeResponse(spec, 0, correlationId, UNSUPPORTED_VERSION_RESPONSE);
      }
      const response = await api.serve(body, call);
      call.endTimeLimit();
      if (call.reason !== undefined && isUnauthenticated(call.reason)) throw call.reason;
      if (response === undefined) return [];
      const throttleTimeMs = Math.ceil(call.meter?.waitMs ?? 0);
      const frame = encodeResponse(spec, version, call.correlationId, {
        ...response,
        throttleTimeMs,
      });
      call.meter?.use("bytes", sizeOf(frame));
      return frame;
    } catch (thrown) {
      const error = isMalformed(thrown) ? undecodable(spec.name, thrown) : call.toError(thrown);
      call.failed(error);
      this.#host.logClosing(this.socket, error);
      this.finish();
      return undefined;
    } finally {
      this.#servingCount -= 1;
      call.items.release();
      call.onOrdered();
    }
  }

  /** @param frame undefined if the request has failed, after which the client would mistake every later response */
  async #answer(call: KafkaCall, frame: readonly Uint8Array[] | undefined): Promise<void> {
    assert(this.#inFlight[0] === call, "A response would overtake that of an earlier request");
    let isSent = false;
    if (frame === undefined) this.#endResponses();
    else {
      if (call.responseDelayMs > 0 && call.hold(sizeOf(frame)) === undefined)
        await waitFor(this.#host.server.clock, call.responseDelayMs, this.ending);
      if (this.#closed.reason === undefined) isSent = await this.#send(call, frame);
    }
    if (!isSent) call.onUnsent?.();
    else if (call.method !== "kafka/ApiVersions") this.#hasServed = true;
    call.close();
    this.#inFlight.shift();
    this.#progress.wake();
  }

  /**
   * Resolves when little of the response is left in memory. Until then it counts among the unread ones.
   * @returns false if the connection was closed before that
   */
  async #send(call: KafkaCall, frame: readonly Uint8Array[]): Promise<boolean> {
    const { admission, server } = this.#host;
    let isSent = frame.length === 0;
    const onSent = (error?: Error | null) => {
      // After an error, the event `close` follows. A write that `destroy` has canceled may report none.
      isSent = !error && !this.socket.destroyed;
      call.responseBuffers?.release();
      this.#sent.wake();
    };
    writeParts(this.socket, frame, onSent);
    this.#activeMs = server.clock.monotonicMs();
    if (isSent || this.socket.writableLength <= SMALL_HOLD_BYTES) return true;
    const error = admission.holdUnread(call, sizeOf(frame));
    if (error !== undefined) call.disconnect(error);
    while (!isSent && this.#closed.reason === undefined) await this.#sent.wait();
    if (!isSent && call.outcome?.reason === "RATE_LIMITED")
      this.#host.logClosing(this.socket, call.outcome);
    return isSent;
  }

  countMemory(queuedBytes = this.#queuedBytes): void {
    this.#queuedBytes = queuedBytes;
    const { fetchOrder, layouts, shares } = this;
    const stateBytes = fetchOrder.byteCount + layouts.byteCount + (shares?.byteCount ?? 0);
    this.#closeIfRefused(this.#hold.set(queuedBytes + stateBytes));
  }

  /** @param error that of a budget which has no room for the connection's memory */
  #closeIfRefused(error: ProglogError | undefined): void {
    if (error === undefined) return;
    this.#host.logClosing(this.socket, error);
    this.destroy();
  }

  /** After SaslHandshake version 0, the credentials come in a bare frame, and an empty frame accepts them. */
  async #authenticateBare(size: number): Promise<boolean> {
    if (size < 0 || size > SMALL_REQUEST_BYTES) throw tooLargeError(SMALL_REQUEST_BYTES);
    const call = await this.#admit("SaslAuthenticate", size);
    try {
      await authenticate(await new RequestBody(this.#input, call, size).readAll(), call);
      this.socket.write(new Uint8Array(4));
      return true;
    } finally {
      call.close();
    }
  }

  /**
   * An orderly close lets the client read its last responses. Before the first one, franz-go takes it for missing TLS or
   * SASL settings and fails its records, whereas it retries after a reset.
   */
  #endOutput(): void {
    if (this.#closed.reason !== undefined) return;
    if (this.#hasServed) this.socket.end();
    else this.socket.reset();
  }

  #endResponses(): void {
    this.#endOutput();
    this.#onClosed();
  }

  /** The requests that have arrived whole are still answered, but none of them waits. */
  #onClientEnded(): void {
    const reason = new ProglogError("CANCELED", "The client closed its side of the connection");
    this.clientEnded.abort(reason);
    this.ending.abort(reason);
    this.#input.end(false);
  }

  /** The Produce requests that have arrived whole are still served, because with `acks=0` a client does not wait. */
  #onClosed(): void {
    const reason = new ProglogError("CANCELED", "The client closed the connection");
    this.#closed.abort(reason);
    this.ending.abort(reason);
    this.#input.end(false);
    this.#sent.wake();
  }

  /**
   * A client asks a broker to which it is connected for metadata, and believes the response. Only the end of the
   * connection makes it ask another one. Requests in flight may never complete here, so they are not awaited.
   */
  #closeWhenStale(): void {
    const { freshness } = this.#host.service.kafka;
    if (this.#closed.reason === undefined)
      this.#closed.whenAborted(freshness.subscribe(() => this.destroy()));
  }

  #closeWhenIdle(): void {
    const { clock } = this.#host.server;
    if (this.#servingCount > 0) this.#activeMs = clock.monotonicMs();
    const leftMs = this.#activeMs + IDLE_MS_MAX - clock.monotonicMs();
    if (leftMs > 0) this.#cancelTimer = clock.schedule(leftMs, () => this.#closeWhenIdle());
    else {
      // Clients expect idle connections to be closed, but log a reset as an error.
      this.#endOutput();
      this.destroy();
    }
  }
}

function sizeOf(frame: readonly Uint8Array[]): number {
  return frame.reduce((sum, { length }) => sum + length, 0);
}

function undecodable(apiName: string, { message }: Error): ProglogError {
  return new ProglogError(
    "MESSAGE_INVALID",
    `Cannot decode a Kafka ${apiName} request. ${message}`,
  );
}
