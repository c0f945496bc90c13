import { type Abortable, onAbort } from "../../base/abortable.ts";
import { ProglogError, withOutcome } from "../../base/errors.ts";
import {
  addresseeOf,
  SERVER_ID_HEADER,
  STREAM_RECORDS_HEADER,
} from "../../base/routing-headers.ts";
import { MIB } from "../../base/units.ts";
import {
  ANONYMOUS_HEADER,
  END_USER_HEADER,
  FORWARDED_HEADER,
  OWNER_HEADER,
  PAGE_HEADER,
  PARTITION_HEADER,
  WRITER_HEADER,
} from "../../frontend/http-origin.ts";
import type { HttpCalls } from "../../http/client.ts";
import { type Margin, marginOf } from "../../service/admission/deadlines.ts";
import type { RequestContext } from "../../service/context.ts";
import type { Attempt } from "../../service/operation.ts";
import { AttemptError, isLateBySilence, unansweredError } from "../../service/routing/errors.ts";
import type { Service } from "../../service/service.ts";
import { encodedOf } from "../calls/envelope.ts";
import type { BidiStreamingMethod, Encoded, MessageSource, Messages, Screened } from "../method.ts";
import { type GrpcStream, openGrpc } from "../peer/client.ts";

/** Largest message of a response: a record of the largest size that can be set, and what is around it. */
const MESSAGE_BYTES_MAX = 104 * MIB;

/** The other server gives up so much earlier, so that its reason arrives in time. */
const MARGIN: Margin = { msMax: 20, part: 0.1 };

/** The most that gRPC's eight digits can hold; longer times count as none. */
const TIMEOUT_MS_MAX = 99_999_999;

/** The server that gets a call. If its ID is given, any other server at the address refuses the call. */
interface Addressee {
  readonly address: string;
  readonly nodeId?: string;
  /** Of the partition that has been selected for the call. */
  readonly partitionId?: number;
  /** A server of an earlier version refuses the call. */
  readonly needsOwnVersion?: true;
}

/**
 * Forwards clients' calls to other servers, with the same bytes. All methods reject with an AttemptError, or with the
 * other server's error as a ForwardedError.
 */
export class ForwardingClient {
  readonly #client: HttpCalls;
  readonly #service: Pick<Service, "nodeId">;
  readonly #stats: { forwardedCount: number };

  constructor(client: HttpCalls, service: Pick<Service, "nodeId">, stats = { forwardedCount: 0 }) {
    this.#stats = stats;
    this.#client = client;
    this.#service = service;
  }

  /**
   * @param method such as `proglog.v1.LogService/Produce`
   * @param caller cancels the call
   */
  async unary(
    server: Addressee,
    context: RequestContext,
    method: string,
    request: Uint8Array,
    caller: Abortable = context,
  ): Promise<Uint8Array> {
    const stream = await this.#open(server, context, method, [request], caller);
    stream.end();
    const response = await stream.next();
    if (response === undefined) throw new AttemptError("The response has no message", true);
    // The status follows the message.
    if ((await stream.next()) === undefined) return response;
    stream.cancel();
    throw new AttemptError("The response has more than one message", true);
  }

  /** Resolves with the first message: until then the call may still be sent to another server. */
  async serverStream(
    attempt: Attempt,
    method: string,
    request: Uint8Array,
  ): Promise<MessageSource> {
    const stream = await this.#open(attempt.leader, attempt.context, method, [request]);
    stream.end();
    const response = new ForwardedStream(stream, await stream.next(), attempt);
    response.endWithDrain();
    return response;
  }

  /** The same for a stream of requests, whose later messages are forwarded, too. @param onSent gets those later messages */
  async bidiStream(
    attempt: Attempt,
    method: string,
    requests: RequestStream,
    onSent: (message: Uint8Array) => void,
  ): Promise<MessageSource> {
    const stream = await this.#open(attempt.leader, attempt.context, method, requests.first.flat());
    const response = new ForwardedStream(stream, await stream.next(), attempt);
    requests.first.length = 0;
    void response.feed(requests, onSent);
    return response;
  }

  async #open(
    server: Addressee,
    context: RequestContext,
    method: string,
    requests: Messages,
    caller: Abortable = context,
  ): Promise<GrpcStream> {
    const stream = await openGrpc(this.#client, {
      address: server.address,
      method,
      fields: this.#fieldsFor(context, server),
      messageBytesMax: MESSAGE_BYTES_MAX,
      caller,
    });
    this.#stats.forwardedCount += 1;
    stream.send(requests);
    return stream;
  }

  #fieldsFor(context: RequestContext, server: Addressee): Record<string, string> {
    const { needsOwnVersion, nodeId, partitionId } = server;
    const fields: Record<string, string> = { [FORWARDED_HEADER]: this.#service.nodeId ?? "" };
    // A server of another cluster may have taken over the address.
    const addressee = needsOwnVersion ? addresseeOf(nodeId) : nodeId;
    if (addressee !== undefined) fields[SERVER_ID_HEADER] = addressee;
    if (partitionId !== undefined) fields[PARTITION_HEADER] = `${partitionId}`;
    // The other server needs only the caller and the trace. The other fields belong to the client or to a proxy.
    const { credentials, trace } = context.origin;
    const { authorization } = credentials.headers;
    for (const [name, value] of Object.entries({ authorization, ...trace })) {
      if (value !== undefined) fields[name] = value;
    }
    if (context.access.isAnonymous) fields[ANONYMOUS_HEADER] = "true";
    if (context.access.endUser !== undefined) fields[END_USER_HEADER] = "true";
    const { writer } = context;
    if (writer !== undefined) fields[WRITER_HEADER] = encodeURIComponent(writer.toWellFormed());
    if (context.access.producerOwner !== undefined) fields[OWNER_HEADER] = "true";
    fields[STREAM_RECORDS_HEADER] = `${context.usesStreamRecords}`;
    if (context.needsEarlyHeartbeats) fields[PAGE_HEADER] = "true";
    if (context.span !== undefined) fields["traceparent"] = context.span.traceparent;
    const leftMs = context.giveUpMs - context.server.clock.monotonicMs();
    const timeoutMs = Math.ceil(leftMs - marginOf(leftMs, MARGIN));
    if (timeoutMs <= TIMEOUT_MS_MAX) fields["grpc-timeout"] = `${Math.max(timeoutMs, 1)}m`;
    return fields;
  }
}

/** The response of another server. Its messages count in the memory budget for responses. */
class ForwardedStream implements MessageSource {
  readonly #stream: GrpcStream;
  readonly #attempt: Attempt;
  readonly #share: RequestContext["share"];
  #first: Uint8Array | undefined;
  /** The error with which it ends although the other server reports none. */
  #ending: unknown;
  #leave = () => {};

  constructor(stream: GrpcStream, first: Uint8Array | undefined, attempt: Attempt) {
    this.#stream = stream;
    this.#first = first;
    this.#attempt = attempt;
    this.#share = attempt.context.share;
  }

  /** Ends the stream when this server stops. */
  endWithDrain(): void {
    const { draining } = this.#attempt.context.server;
    this.#leave = onAbort(draining, () => {
      this.#ending = draining.reason;
      this.#stream.cancel();
    });
  }

  /**
   * Forwards the client's further messages until this server stops. Messages that were sent are still answered then,
   * and when the client's side ends with an error. Never rejects.
   */
  async feed(input: AsyncIterable<Messages>, onSent: (message: Uint8Array) => void): Promise<void> {
    const stream = this.#stream;
    const { draining } = this.#attempt.context.server;
    this.#leave = onAbort(draining, () => {
      this.#ending ??= draining.reason;
      stream.end();
    });
    try {
      for await (const messages of input) {
        if (stream.isOver || draining.aborted) return;
        for (const message of messages) onSent(message);
        if (!stream.send(messages)) await stream.whenRoom();
      }
    } catch (thrown) {
      this.#ending ??= thrown;
    }
    stream.end();
  }

  async next(): Promise<Encoded | undefined> {
    this.#share?.giveBack();
    const message = this.#first ?? this.#stream.take() ?? (await this.#receive());
    this.#first = undefined;
    if (message === undefined) return undefined;
    // Until the client has read the message, the other server continues to send as far as its window allows.
    const bytes = message.length + this.#stream.windowBytes;
    if (this.#share?.tryHold(bytes) === false) await this.#share.take(bytes);
    return encodedOf(message);
  }

  close(): void {
    this.#leave();
    this.#share?.giveBack();
    this.#stream.cancel();
  }

  /** @throws the error for the client */
  async #receive(): Promise<Uint8Array | undefined> {
    let message: Uint8Array | undefined;
    try {
      message = await this.#stream.next();
    } catch (thrown) {
      throw this.#toClientError(thrown);
    }
    if (message === undefined && this.#ending !== undefined) throw this.#ending;
    return message;
  }

  #toClientError(thrown: unknown): unknown {
    const { context, isWrite } = this.#attempt;
    if (!(thrown instanceof AttemptError)) return thrown;
    const known = context.reason ?? this.#ending;
    if (known === undefined) return unansweredError(this.#attempt, thrown);
    if (!(known instanceof ProglogError)) return known;
    if (isLateBySilence(thrown, known)) return unansweredError(this.#attempt, thrown);
    return isWrite ? withOutcome(known, "unknown", thrown) : known;
  }
}

/** A client's stream, whose first messages are read to find its topic, and then once more. */
export class RequestStream implements AsyncIterableIterator<Messages> {
  /** What was read to find the topic, and not again. */
  readonly first: Messages[] = [];
  readonly #rest: AsyncIterator<Messages>;
  #screen: ((messages: Messages) => Screened) | undefined;
  /** The error that follows the messages that were allowed. */
  #refusal: Screened["refusal"];

  constructor(input: AsyncIterable<Messages>) {
    this.#rest = input[Symbol.asyncIterator]();
  }

  /**
   * @param topicIn as {@link BidiStreamingMethod} has it
   * @returns undefined when the stream has ended with empty requests only
   * @throws the error of the stream, or of `topicIn`
   */
  async findTopic(
    topicIn: (messages: Messages) => string | undefined,
  ): Promise<string | undefined> {
    for (;;) {
      const next = await this.#rest.next();
      if (next.done === true) return undefined;
      const topic = topicIn(next.value);
      // Empty requests are dropped: no budget would count them any more.
      if (topic === undefined) continue;
      this.first.push(next.value);
      return topic;
    }
  }

  /**
   * From now on, also for {@link first}, passes on only what `screen` allows, and then fails with its refusal.
   * @throws the refusal, if it is for the beginning of the stream
   */
  screenWith(screen: (messages: Messages) => Screened): void {
    if (this.#screen !== undefined) return;
    this.#screen = screen;
    this.first.push(this.#allowed(this.first.splice(0).flat(), screen));
  }

  #allowed(messages: Messages, screen: (messages: Messages) => Screened): Messages {
    const { allowed, refusal } = screen(messages);
    this.#refusal = refusal;
    if (refusal !== undefined && allowed.length === 0) throw refusal.thrown;
    return allowed;
  }

  async #nextScreened(screen: (messages: Messages) => Screened): Promise<IteratorResult<Messages>> {
    if (this.#refusal !== undefined) throw this.#refusal.thrown;
    const next = await this.#rest.next();
    return next.done === true ? next : { done: false, value: this.#allowed(next.value, screen) };
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  next(): Promise<IteratorResult<Messages>> {
    const value = this.first.shift();
    if (value !== undefined) return Promise.resolve({ done: false, value });
    return this.#screen === undefined ? this.#rest.next() : this.#nextScreened(this.#screen);
  }

  async return(): Promise<IteratorResult<Messages>> {
    await this.#rest.return?.();
    return { done: true, value: undefined };
  }
}
