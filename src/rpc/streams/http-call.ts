import { ConnectError } from "@connectrpc/connect";
import type { ProglogError } from "../../base/errors.ts";
import { type BodyReader, FieldSection, type Fields, reply } from "../../http/stream.ts";
import { Call, type CallContext, type CallRoute } from "../calls/call.ts";
import type { Reservation } from "../calls/intake.ts";
import { BareMessage } from "../calls/single-request-call.ts";
import { fieldError, silentError } from "../fields.ts";
import { toOutcome } from "../forward/errors.ts";

/** A request of plain HTTP, with the same limits, deadline and access checks as a call. */
export class HttpCall extends Call implements BodyReader {
  /** The header was sent, and a part of the body may have been. */
  hasBegun = false;
  #body: BareMessage | undefined;
  #reservation: Reservation | undefined;
  #whole: PromiseWithResolvers<Uint8Array> | undefined;

  constructor(
    route: CallRoute,
    stream: Call["stream"],
    context: CallContext,
    added: Fields | undefined,
  ) {
    super(route, "connect", stream, context, {
      ...added,
      "x-content-type-options": "nosniff",
      // Stored data may be a web page: it must not run with the rights of the user who opens it.
      "content-security-policy": "sandbox",
      "cross-origin-resource-policy": "same-origin",
    });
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
    this.#body = new BareMessage(this.headers, this.route.size.binary);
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
    this.#refuse(silentError(this.context.limits.bodyTimeoutMs));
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

/** A call of a method on behalf of an {@link HttpCall}: it ends with it, and has the same caller. */
export class PartCall extends Call {
  readonly #whole: Call;
  readonly done: () => void;

  /** @param isMetered it counts for the limits of the caller */
  constructor(route: CallRoute, whole: Call, isMetered: boolean) {
    super(route, whole.protocol, whole.stream, whole.context);
    this.#whole = whole;
    this.startMs = whole.startMs;
    this.deadlineMs = whole.deadlineMs;
    this.giveUpMs = whole.giveUpMs;
    this.share = whole.share;
    this.caller = whole.caller;
    this.needs = whole.needs;
    this.isAnonymous = whole.isAnonymous;
    this.span = whole.span;
    if (isMetered) this.meter = whole.meter;
    this.done = whole.whenAborted(() => {
      if (whole.reason !== undefined) this.abort(whole.reason);
    });
  }

  /** Its response is not sent. That of the whole call is counted. */
  override holdResponse(): void {}

  override whenOver(ending: () => void): void {
    this.#whole.whenOver(ending);
  }
}

/** The error of a call as one of our table, also when it is another server's. */
export function errorOf(thrown: unknown, call: Call): ProglogError {
  if (thrown instanceof ConnectError) return toOutcome(thrown);
  return call.context.errors.toProglogError(thrown, call.method, call.reason);
}
