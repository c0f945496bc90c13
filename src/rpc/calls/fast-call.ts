import type { ConnectError } from "@connectrpc/connect";
import { mergeNonProtocolHeaders } from "@connectrpc/connect/protocol";
import {
  codeToHttpStatus,
  endStreamFlag,
  endStreamToJson,
  errorToJsonBytes,
} from "@connectrpc/connect/protocol-connect";
import { trailerFlag, trailerSerialize } from "@connectrpc/connect/protocol-grpc-web";
import { type ProglogError, withOutcome } from "../../base/errors.ts";
import {
  type DrainListener,
  FieldSection,
  type Fields,
  type HttpStream,
  WAITING_BYTES_MAX,
} from "../../http/stream.ts";
import { atEndOfTurn } from "../../platform/runtime.ts";
import type { SizeLimit } from "../../service/limits.ts";
import type { DuplexOutput, Encoded, MessageSource, ResponseOutput, Route } from "../method.ts";
import { Call, type CallContext, compressedError, toWireError } from "./call.ts";
import {
  bytesOf,
  EnvelopeReader,
  envelopeOf,
  piecesOf,
  wholeBytesOfLast,
  wholeOf,
} from "./envelope.ts";
import { type Framing, putFields, type SentFields, setStatus } from "./protocol.ts";

/** Time between an abort and the end of the call, in which the handler can still report the outcome. */
const ABORT_GRACE_MS = 5;

const encoder = new TextEncoder();
const GRPC_OK = new FieldSection(undefined, { "grpc-status": "0" });
const WEB_OK = envelopeOf(trailerFlag, encoder.encode("grpc-status: 0\r\n"));
const CONNECT_OK = envelopeOf(endStreamFlag, encoder.encode("{}"));

/**
 * A call on the fast path: from the connection to the method, without objects that the call does not need. It reads
 * its request as it arrives, and writes the response: header, messages and end, each once. The subclasses differ in
 * how they read the request and call the method. docs/adr/0004-one-port.md has the reasons.
 */
export abstract class FastCall<M extends Route["method"] = Route["method"]> extends Call {
  declare readonly route: Route & { readonly method: M };
  readonly framing: Framing;
  /** Where a stream's messages go; undefined for unary calls. */
  output: StreamOutput | undefined;
  #isAdmitted = false;
  /** Its handler was called. */
  protected isServed = false;
  #hasBegun = false;
  #hasEnded = false;

  constructor(
    route: Route,
    framing: Framing,
    stream: HttpStream,
    context: CallContext,
    addedFields: Fields | undefined,
  ) {
    super(route, framing.protocol, stream, context, addedFields);
    this.framing = framing;
    this.isJson = framing.isJson;
  }

  /** Splits the request into messages. */
  protected makeReader(limit: SizeLimit): EnvelopeReader {
    return new EnvelopeReader(this.framing.endFlag, limit, () => compressedError(this));
  }

  /** Reads the request and serves it. */
  protected abstract start(): void;

  get hasEnded(): boolean {
    return this.#hasEnded || this.isOver || !this.stream.isOpen;
  }

  /** Serves the call when it is admitted. Call this once. */
  begin(): void {
    const { admission } = this;
    if (admission !== undefined) {
      this.admission = undefined;
      void admission.then(() => this.begin());
      return;
    }
    const refusal = this.refusal ?? this.reason;
    if (refusal !== undefined) {
      this.fail(refusal);
      return;
    }
    this.#isAdmitted = true;
    this.start();
  }

  /** The handler knows of the abort. If it reports no outcome in time, or has not been called, the call ends without it. */
  protected override onAborted(): void {
    if (!this.#isAdmitted || this.hasEnded) return;
    this.server.clock.schedule(ABORT_GRACE_MS, () => {
      if (this.hasEnded) return;
      // The handler of a write may still continue.
      const { reason } = this;
      const isOpen = this.isServed && this.route.method.isWrite;
      this.fail(reason !== undefined && isOpen ? withOutcome(reason, "unknown") : reason);
    });
  }

  /** The response ends: the rest of the request is not needed. */
  protected onEnding(): void {}

  /** Ends the call with an error; does nothing when it has ended. */
  fail(thrown: unknown): void {
    this.conclude(toWireError(thrown, this));
  }

  /** Ends the response, with or without an error; does nothing when it has ended. */
  conclude(error?: ConnectError): void {
    try {
      this.end(error);
    } catch (thrown) {
      this.giveUp(thrown);
    }
  }

  /** The response cannot be written, for example because a header cannot contain its fields. */
  protected giveUp(thrown: unknown): void {
    const { method } = this;
    this.server.logger.warn("Cannot write a response", { method }, thrown);
    if (this.stream.isOpen) this.stream.reset();
  }

  /** The whole response of a unary call. May throw. */
  protected succeed(message: Encoded): void {
    if (this.hasEnded) return;
    this.#hasEnded = true;
    this.isAnswered = true;
    const { framing, stream } = this;
    const { hasEnvelopes, protocol } = framing;
    const enveloped = hasEnvelopes ? wholeOf(message, true) : undefined;
    const { headerOfMethod, trailerOfMethod } = this;
    const isPlain = headerOfMethod === undefined && trailerOfMethod === undefined;
    if (
      isPlain &&
      this.addedFields === undefined &&
      protocol === "grpc" &&
      enveloped !== undefined
    ) {
      stream.respondWhole(framing.header, enveloped, GRPC_OK); // as nearly all are answered
    } else if (hasEnvelopes) {
      const isGrpc = protocol === "grpc";
      const ending = isGrpc ? undefined : this.#ending(undefined);
      const pieces = piecesOf([message], message.byteLength, ending);
      this.beginResponse();
      const last = pieces.pop();
      for (const piece of pieces) stream.write(piece);
      stream.end(last, isGrpc ? this.#trailer(undefined) : undefined);
    } else {
      const bytes = bytesOf(message);
      const fields = this.#headerFields();
      putFields(fields, this.trailerOfMethod, "trailer-");
      fields["content-length"] = bytes.length;
      const compressing = this.server.compression.compress(this, fields, bytes);
      if (compressing === undefined) this.#sendBare(fields, bytes);
      else
        compressing
          .then((body) => this.#sendBare(fields, body))
          .catch((thrown) => this.giveUp(thrown));
    }
  }

  /** Sends a successful response whose body is the message. May throw. */
  #sendBare(fields: SentFields, body: Uint8Array): void {
    if (!this.stream.isOpen) return;
    this.stream.respond(new FieldSection(200, fields));
    this.stream.end(body);
  }

  /** Sends the header of the response, if that was not sent yet. */
  beginResponse(): void {
    if (this.#hasBegun) return;
    this.#hasBegun = true;
    const isPlain = this.addedFields === undefined && this.headerOfMethod === undefined;
    const { header } = this.framing;
    this.stream.respond(isPlain ? header : new FieldSection(200, this.#headerFields()));
  }

  /** Writes the end of the response, except that of {@link succeed}. May throw. */
  protected end(error: ConnectError | undefined): void {
    this.onEnding();
    this.output?.flush();
    if (!this.hasEnded) this.#writeEnd(error);
    this.output?.onClosed();
  }

  #writeEnd(error: ConnectError | undefined): void {
    this.#hasEnded = true;
    this.isAnswered = true;
    const { framing, stream } = this;
    if (error !== undefined && !framing.hasEnvelopes) {
      this.#failUnary(error);
    } else if (framing.protocol !== "grpc") {
      const ending = this.#ending(error);
      this.beginResponse();
      stream.end(ending);
    } else if (error !== undefined && !this.#hasBegun && this.headerOfMethod === undefined) {
      const { fields } = this.#trailer(error);
      stream.respondOnly(new FieldSection(200, { ...this.#headerFields(), ...fields }));
    } else {
      const trailer = this.#trailer(error);
      this.beginResponse();
      stream.end(undefined, trailer);
    }
  }

  #headerFields(): SentFields {
    const fields: SentFields = { "content-type": this.framing.contentType, ...this.addedFields };
    putFields(fields, this.headerOfMethod, "");
    return fields;
  }

  /** In the Connect protocol, the error of a unary call is an HTTP status and JSON. */
  #failUnary(error: ConnectError): void {
    const bytes = errorToJsonBytes(error, this.route.jsonOptions);
    const header = new Headers(this.headerOfMethod);
    mergeNonProtocolHeaders(header, error.metadata);
    const fields: SentFields = { ...this.addedFields };
    putFields(fields, header, "");
    putFields(fields, this.trailerOfMethod, "trailer-");
    fields["content-type"] = "application/json";
    fields["content-length"] = bytes.length;
    this.stream.respond(new FieldSection(codeToHttpStatus(error.code), fields));
    this.stream.end(bytes);
  }

  #trailer(error: ConnectError | undefined): FieldSection {
    if (error === undefined && this.trailerOfMethod === undefined) return GRPC_OK;
    const fields: SentFields = {};
    putFields(fields, this.#status(error), "");
    return new FieldSection(undefined, fields);
  }

  /** The last envelope of protocols that end a response in its body. */
  #ending(error: ConnectError | undefined): Uint8Array {
    const isPlain = error === undefined && this.trailerOfMethod === undefined;
    if (this.framing.protocol === "grpc-web") {
      return isPlain ? WEB_OK : envelopeOf(trailerFlag, trailerSerialize(this.#status(error)));
    }
    if (isPlain) return CONNECT_OK;
    const { jsonOptions } = this.route;
    const end = endStreamToJson(new Headers(this.trailerOfMethod), error, jsonOptions);
    return envelopeOf(endStreamFlag, encoder.encode(JSON.stringify(end)));
  }

  #status(error: ConnectError | undefined): Headers {
    const trailer = new Headers({ "grpc-status": "0" });
    this.trailerOfMethod?.forEach((value, name) => {
      trailer.append(name, value);
    });
    return error === undefined ? trailer : setStatus(trailer, error);
  }
}

/**
 * Sends the messages of a stream's response.
 *
 * When 16 KiB or a larger message wait for the client, the handler waits until the client has read all. Waiting data
 * counts in the budget for responses: the last message as its handler holds it, and only once for all streams that
 * send the same; everything else by its bytes.
 */
export class StreamOutput implements DuplexOutput, DrainListener {
  readonly #call: FastCall;
  #messages: Encoded[] = [];
  #bytes = 0;
  #isScheduled = false;
  /** True from when the connection is full until it has drained. */
  #isFull = false;
  #wake: () => void = () => {};

  constructor(call: FastCall) {
    this.#call = call;
    call.stream.whenDrained(this);
    call.whenOver(() => this.onClosed());
  }

  /** Everything that was written has been sent. */
  onDrained(): void {
    this.#isFull = false;
    this.#call.share?.pend(0);
    this.#wake();
  }

  /** The call or its response has ended. */
  onClosed(): void {
    this.#wake();
  }

  get isClosed(): boolean {
    return this.#call.hasEnded;
  }

  write(message: Encoded): boolean {
    if (this.isClosed) return false;
    this.#messages.push(message);
    this.#bytes += message.byteLength;
    // Includes data that waits already, so that the handler learns at once that its client is slow.
    if (this.#bytes + this.#call.stream.pendingBytes >= WAITING_BYTES_MAX) this.flush();
    else if (!this.#isScheduled) {
      this.#isScheduled = true;
      atEndOfTurn(this.#onTurn);
    }
    return !this.#isFull;
  }

  async whenRoom(): Promise<void> {
    this.flush();
    if (this.isClosed || !this.#isFull) return;
    const { share } = this.#call;
    share?.wait();
    await new Promise<void>((resolve) => {
      this.#wake = resolve;
    });
    share?.giveBack();
  }

  finish(error?: ProglogError): void {
    if (error === undefined) this.#call.conclude();
    else this.#call.fail(error);
  }

  readonly #onTurn = (): void => {
    this.#isScheduled = false;
    this.flush();
  };

  /** Writes the collected messages. */
  flush(): void {
    if (this.#messages.length === 0) return;
    const messages = this.#messages;
    const bytes = this.#bytes;
    this.#messages = [];
    this.#bytes = 0;
    if (this.isClosed) return;
    const { share, stream } = this.#call;
    this.#call.beginResponse();
    const sent = sentOf(messages);
    for (const piece of piecesOf(messages, bytes)) {
      if (!stream.write(piece, sent?.get(piece))) this.#isFull = true;
    }
    if (!this.#isFull) return;
    share?.pend(Math.max(0, stream.pendingBytes - wholeBytesOfLast(messages)));
  }
}

/**
 * Sends all messages of `source`, as fast as the client reads them. @throws the error with which the response ends
 */
export async function sendAll(output: ResponseOutput, source: MessageSource): Promise<void> {
  try {
    for (;;) {
      let message = source.next();
      if (message instanceof Promise) message = await message;
      if (message === undefined || output.isClosed) return;
      const hasRoom = output.write(message);
      // A suspended function keeps its variables, and the next message may be a minute away.
      message = undefined;
      if (hasRoom) continue;
      source.pause?.();
      await output.whenRoom();
    }
  } finally {
    source.close();
  }
}

/** The `onSent` callbacks of messages that are sent in one piece. */
function sentOf(messages: readonly Encoded[]): Map<Uint8Array, () => void> | undefined {
  let sent: Map<Uint8Array, () => void> | undefined;
  for (const { enveloped, onSent } of messages) {
    if (enveloped === undefined || onSent === undefined) continue;
    sent ??= new Map();
    sent.set(enveloped, onSent);
  }
  return sent;
}
