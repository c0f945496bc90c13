import type { ProglogError } from "../base/errors.ts";
import { BareMessage } from "../frontend/bare-message.ts";
import type { HttpServerContext } from "../frontend/http-origin.ts";
import { HttpOrigin } from "../frontend/http-origin.ts";
import type { HttpConnection, HttpHeaders, HttpStream } from "../http/stream.ts";
import { type BodyReader, FieldSection, type Fields, reply } from "../http/stream.ts";
import type { Reservation } from "../service/admission/intake.ts";
import type { Entrance } from "../service/context.ts";
import { RequestContext } from "../service/context.ts";
import { CALL_BYTES, withSlack } from "../service/limits.ts";
import { fieldError, silentError } from "../service/request-errors.ts";

/** A plain HTTP request. The service applies the same limits, deadline and access checks as to an RPC. */
export class HttpCall extends RequestContext implements BodyReader {
  readonly stream: HttpStream;
  /** Fields that every response has. */
  readonly addedFields: Fields;
  /** The header was sent, and a part of the body may have been. */
  hasBegun = false;
  #body: BareMessage | undefined;
  #reservation: Reservation | undefined;
  #whole: PromiseWithResolvers<Uint8Array> | undefined;

  constructor(
    entrance: Entrance,
    stream: HttpStream,
    server: HttpServerContext,
    added: Fields | undefined,
    ticket?: string,
  ) {
    const origin = new HttpOrigin(stream, "connect", server.browsers);
    origin.ticket = ticket;
    super(entrance, origin, stream, server);
    // The reader and the writer keep about as much again.
    this.ownBytes = 2 * CALL_BYTES;
    this.usesStreamRecords = true;
    this.stream = stream;
    // The official clients do not repeat such a request after status 429.
    if (this.isOfProducer) this.delayMsMax = server.limits.intakeWaitMs;
    this.addedFields = {
      ...added,
      "x-content-type-options": "nosniff",
      // Stored data may be a web page: it must not run with the rights of the user who opens it.
      "content-security-policy": "sandbox",
      "cross-origin-resource-policy": "same-origin",
      // A stored page must not pass its address on.
      ...(ticket !== undefined && { "referrer-policy": "no-referrer" }),
    };
  }

  get headers(): HttpHeaders {
    return this.stream.headers;
  }

  get isOfProducer(): boolean {
    return this.stream.method === "POST" && this.headers["producer-id"] !== undefined;
  }

  get connection(): HttpConnection {
    return this.stream.connection;
  }

  /** Resolves when the request may be served. @throws why it may not */
  async admitted(): Promise<void> {
    await this.admission;
    const refusal = this.refusal ?? this.reason;
    if (refusal !== undefined) throw refusal;
  }

  /** @throws FIELD_INVALID when it is compressed; REQUEST_TOO_LARGE, RATE_LIMITED; DEADLINE_EXCEEDED when nothing comes for too long */
  readBody(): Promise<Uint8Array> {
    const encoding = this.headers["content-encoding"] ?? "identity";
    if (encoding !== "identity") {
      throw fieldError("Content-Encoding", "send the body without compression");
    }
    const whole = Promise.withResolvers<Uint8Array>();
    this.#whole = whole;
    this.#body = new BareMessage(this.headers, withSlack(this.server.limits.requestBytesMax));
    const error = this.#body.check() ?? this.reason;
    if (error === undefined) {
      this.awaitBody();
      this.stream.read(this);
      this.#reservation = this.reserveBody(this.#body.announcedBytes);
    } else this.#refuse(error);
    return whole.promise;
  }

  onData(bytes: Uint8Array): void {
    if (this.#body === undefined) return;
    this.awaitBody();
    const error = this.received(bytes.length) ?? this.#body.read(bytes);
    if (error !== undefined) this.#refuse(error);
    else this.#reservation ??= this.reserveBody(this.#body.announcedBytes);
  }

  onEnd(): void {
    const body = this.#body?.finish();
    if (body instanceof Uint8Array) {
      this.#body = undefined;
      this.leaveBody();
      this.#reservation?.arrived();
      this.#whole?.resolve(body);
    } else if (body !== undefined) this.#refuse(body);
  }

  /** Sends a whole response. Without `body` it is a header only. */
  respond(status: number, fields: Fields, body?: Uint8Array): void {
    this.isAnswered = true;
    if (!this.stream.isOpen) return;
    const all = { ...this.addedFields, ...fields };
    if (body === undefined) this.stream.respondOnly(new FieldSection(status, all));
    else reply(this.stream, status, all, body);
  }

  beginBody(fields: Fields): void {
    this.hasBegun = true;
    this.stream.respond(new FieldSection(200, { ...this.addedFields, ...fields }));
  }

  endBody(): void {
    this.isAnswered = true;
    if (this.stream.isOpen) this.stream.end();
  }

  protected override onAborted(): void {
    if (this.reason !== undefined) this.#refuse(this.reason);
  }

  protected override onSilence(): void {
    this.#refuse(silentError(this.server.limits.bodyTimeoutMs));
  }

  /** Ends the wait for the body, and drops the rest of it. */
  #refuse(error: ProglogError): void {
    if (this.#whole === undefined) return;
    if (this.#body !== undefined) {
      this.#body = undefined;
      this.leaveBody();
      this.stream.read(undefined);
      this.releaseBody();
    }
    this.#whole.reject(error);
  }
}
