import { ProglogError } from "../../base/errors.ts";
import type { GatheredBytes, Gathering } from "../../base/gathered-bytes.ts";
import { BareMessage } from "../../frontend/bare-message.ts";
import type { BodyReader } from "../../http/stream.ts";
import { partOf } from "../../platform/copy-bytes.ts";
import { silentError } from "../../service/request-errors.ts";
import { unreadableError } from "../fields.ts";
import { type JsonCodec, jsonCodecOf } from "../json/json-codec.ts";
import type { Encoded, MessageSource, ServedServerStreaming, ServedUnary } from "../method.ts";
import type { ClaimedMessage } from "./call.ts";
import { decodingBytesOf } from "./decoding-bytes.ts";
import {
  bytesOf,
  ENVELOPE_HEADER_BYTES,
  type EnvelopeReader,
  encodedOf,
  readLength,
} from "./envelope.ts";
import { FastCall, StreamOutput, sendAll } from "./fast-call.ts";
import { LargeMessage } from "./large-message.ts";

/**
 * A call with one request message, and one response message or a stream of them. The announced length is checked
 * before the message is collected, so that no more is held than is allowed.
 */
export class SingleRequestCall
  extends FastCall<ServedUnary | ServedServerStreaming>
  implements BodyReader
{
  #isReading = false;
  /** The message, if it came in one piece, as nearly all do. */
  #whole: Uint8Array | undefined;
  /** Collects a message that came in several pieces. */
  #gathered: EnvelopedMessage | BareMessage | undefined;
  #large: LargeMessage | undefined;

  protected start(): void {
    if (!this.framing.hasEnvelopes) {
      const message = new BareMessage(this.headers, this.sizeLimit);
      const error = message.check();
      if (error !== undefined) {
        this.fail(error);
        return;
      }
      this.#gathered = message;
    }
    this.#isReading = true;
    this.awaitBody();
    this.stream.read(this);
    if (this.#gathered !== undefined) this.#reserve(this.#gathered);
  }

  get hasCopied(): boolean {
    return this.#gathered instanceof EnvelopedMessage && this.#gathered.hasCopied;
  }

  onData(bytes: Uint8Array): void {
    if (!this.#isReading) return;
    this.awaitBody();
    let error = this.received(bytes.length);
    if (error === undefined) {
      const length = bytes.length - ENVELOPE_HEADER_BYTES;
      const isFirst = this.#gathered === undefined && this.#whole === undefined;
      const isWhole = isFirst && bytes[0] === 0 && readLength(bytes, 0) === length;
      if (isWhole && length <= this.sizeLimit.bytesMax) {
        this.#whole = partOf(bytes, ENVELOPE_HEADER_BYTES, bytes.length);
        return;
      }
      const gathered = this.#gather();
      this.#large?.makeRoom(bytes.length);
      error = gathered.read(bytes);
      if (error === undefined) this.#reserve(gathered);
    }
    if (error !== undefined) this.#refuse(error);
  }

  onEnd(): void {
    if (!this.#isReading) return;
    const message = this.#whole ?? this.#gather().finish();
    if (message instanceof ProglogError) {
      this.#refuse(message);
      return;
    }
    this.#isReading = false;
    this.leaveBody();
    this.#large?.arrived();
    if (this.reason !== undefined) return;
    if (this.isJson) this.#receiveJson(message).catch((thrown) => this.fail(thrown));
    else this.#dispatch(message);
  }

  async #receiveJson(json: Uint8Array): Promise<void> {
    const waiting = this.items.reserve(decodingBytesOf(this, json));
    if (waiting !== undefined) await waiting;
    const message = jsonCodecOf(this.route).decode(json);
    this.items.release();
    this.#large?.claim(json)?.buffer.release();
    this.#dispatch(message);
  }

  #dispatch(message: Uint8Array): void {
    this.isServed = true;
    const method = this.route.method;
    if (method.kind === "unary") void this.#serve(method, message);
    else void this.#serveStream(method, message);
  }

  override claim(message: Uint8Array): ClaimedMessage | undefined {
    return this.#large?.claim(message) ?? super.claim(message);
  }

  #reserve(gathered: EnvelopedMessage | BareMessage): void {
    if (this.#large !== undefined) return;
    const reservation = this.reserveBody(gathered.announcedBytes);
    if (reservation === undefined) return;
    const large = new LargeMessage(this, reservation, gathered);
    this.#large = large;
    this.whenOver(() => large.release());
  }

  async #serve(method: ServedUnary, message: Uint8Array): Promise<void> {
    let response: Encoded;
    try {
      response = await method.serve(message, this);
      if (this.isJson) response = this.#toJson(response);
    } catch (thrown) {
      this.fail(thrown);
      return;
    }
    try {
      this.succeed(response);
    } catch (thrown) {
      this.giveUp(thrown);
    }
  }

  #toJson(response: Encoded): Encoded {
    const json = jsonCodecOf(this.route).encode(bytesOf(response));
    // It waits for the client in place of the binary response, for which the method has found room.
    this.holdResponse(json.length, true);
    return encodedOf(json);
  }

  async #serveStream(method: ServedServerStreaming, message: Uint8Array): Promise<void> {
    this.output = new StreamOutput(this);
    try {
      const source = await method.serve(message, this);
      await sendAll(this.output, this.isJson ? inJson(source, jsonCodecOf(this.route)) : source);
      this.conclude();
    } catch (thrown) {
      this.fail(thrown);
    }
  }

  protected override onSilence(): void {
    if (this.#isReading) this.#refuse(silentError(this.server.limits.bodyTimeoutMs));
  }

  #gather(): EnvelopedMessage | BareMessage {
    if (this.#gathered !== undefined) return this.#gathered;
    this.#gathered = new EnvelopedMessage(
      this.makeReader(this.sizeLimit),
      this.route.method.kind === "unary" ? "unary" : "server-streaming",
      this.#whole,
    );
    this.#whole = undefined;
    return this.#gathered;
  }

  /** The call ends in a later turn of the event loop, before which hundreds of others can be refused. */
  protected override onAborted(): void {
    if (this.#isReading) this.#dropBody();
    super.onAborted();
  }

  #refuse(error: ProglogError): void {
    this.#dropBody();
    this.fail(error);
  }

  /** Discards what has arrived of the body, and the rest of it. */
  #dropBody(): void {
    this.#isReading = false;
    this.leaveBody();
    this.stream.read(undefined);
    this.releaseBody();
    this.#large?.release();
    this.#gathered?.gathered.take();
  }
}

function inJson(source: MessageSource, codec: JsonCodec): MessageSource {
  const toJson = (message: Encoded | undefined) =>
    message && encodedOf(codec.encodeShared(bytesOf(message)));
  return {
    next() {
      const found = source.next();
      return found instanceof Promise ? found.then(toJson) : toJson(found);
    },
    pause: () => source.pause?.(),
    close: () => source.close(),
  };
}

/** A message in an envelope. As in the library, envelopes that only end the stream are passed over. */
export class EnvelopedMessage implements Gathering {
  readonly #reader: EnvelopeReader;
  /** In the words of the library's errors. */
  readonly #kind: string;
  readonly #messages: Uint8Array[] = [];

  /** @param first a message that has come already */
  constructor(reader: EnvelopeReader, kind: string, first?: Uint8Array) {
    this.#reader = reader;
    this.#kind = kind;
    if (first !== undefined) this.#messages.push(first);
  }

  /** The size of the message while it is incomplete; 0: not known. */
  get announcedBytes(): number {
    return this.#reader.announcedBytes;
  }

  get hasCopied(): boolean {
    return this.#reader.hasCopied;
  }

  get gathered(): GatheredBytes {
    return this.#reader.gathered;
  }

  get wholeBytes(): number {
    return this.#reader.wholeBytes;
  }

  /** Takes a piece of the body. @returns why it cannot be read any further */
  read(chunk: Uint8Array): ProglogError | undefined {
    const error = this.#reader.read(chunk, this.#messages);
    if (error !== undefined) return error;
    return this.#messages.length > 1 ? this.#misshapen("received extra") : undefined;
  }

  /** Call once, when the body has ended. @returns the message, or why there is none */
  finish(): Uint8Array | ProglogError {
    if (this.#reader.restBytes > 0) return unreadableError("protocol error: incomplete envelope");
    return this.#messages[0] ?? this.#misshapen("missing");
  }

  #misshapen(what: "missing" | "received extra"): ProglogError {
    const message = `protocol error: ${what} input message for ${this.#kind} method`;
    return new ProglogError("UNIMPLEMENTED", message);
  }
}
