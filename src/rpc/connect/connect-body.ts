import type { UniversalServerResponse } from "@connectrpc/connect/protocol";
import { ProglogError } from "../../base/errors.ts";
import { GatheredBytes } from "../../base/gathered-bytes.ts";
import type { BodyReader } from "../../http/stream.ts";
import { expectedBytes, type Reservation } from "../../service/admission/intake.ts";
import { silentError } from "../../service/request-errors.ts";
import type { Call } from "../calls/call.ts";
import { ENVELOPE_HEADER_BYTES, readLength } from "../calls/envelope.ts";
import { isWebText, wantsWebText } from "../calls/protocol.ts";

// gRPC-Web as text: its frames in base64, for scripts that cannot read bytes before a response has ended. Each piece
// is encoded by itself, with padding, so that it can be decoded when it arrives. The whole body is therefore not
// valid base64. https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-WEB.md, "Text-encoded streams"

const CONTENT_TYPE = "content-type";
/** Media types of the frames in binary and in text. */
const WEB_BINARY = "application/grpc-web+proto";
const WEB_TEXT = "application/grpc-web-text+proto";

/**
 * Decodes the body of a request if it is text, and changes the media type in `header` accordingly.
 * @param body counts the bytes as received by `call`
 */
export function decodeWebText(
  call: Call,
  header: Headers,
  body: AsyncIterable<Uint8Array>,
): AsyncIterable<Uint8Array> {
  if (!isWebText(call.headers)) return body;
  header.set(CONTENT_TYPE, WEB_BINARY);
  return bytesOfText(body, call);
}

/**
 * Returns the encoder for the pieces of `answer`, and sets its media type; undefined when the response is binary, or
 * a refusal by the HTTP status alone.
 */
export function encodeWebText(
  call: Call,
  answer: UniversalServerResponse,
): ((piece: Uint8Array) => Uint8Array) | undefined {
  if (answer.header?.has(CONTENT_TYPE) !== true || !wantsWebText(call.headers)) return undefined;
  answer.header.set(CONTENT_TYPE, WEB_TEXT);
  return toBase64;
}

/** The decoded bytes of a body in text. Fails with MESSAGE_INVALID for invalid base64. */
async function* bytesOfText(body: AsyncIterable<Uint8Array>, call: Call) {
  const invalid = (why: string): unknown => {
    const error = new ProglogError("MESSAGE_INVALID", `Cannot decode the request body: ${why}`);
    call.failed(error);
    return call.server.errors.encode(error);
  };
  const decoder = new Base64Decoder();
  for await (const text of body) {
    const bytes = decoder.decode(text);
    if (bytes === undefined) throw invalid("it is not valid base64");
    // Only the decoded bytes are held from here on.
    call.releaseBody(text.byteLength - bytes.byteLength);
    yield bytes;
  }
  if (decoder.isInGroup) throw invalid("the base64 data is truncated");
}

const ALPHABET = new TextEncoder().encode(
  "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/",
);
const PADDING = 0x3d; // "="
const NO_SEXTET = 0xff;
const SEXTETS = new Uint8Array(256).fill(NO_SEXTET);
for (const [sextet, character] of ALPHABET.entries()) SEXTETS[character] = sextet;

/** Decodes pieces of base64, cut anywhere; padding may end any group of four characters. */
class Base64Decoder {
  #bits = 0;
  /** Characters of the incomplete group, and how many of them are padding. */
  #count = 0;
  #padding = 0;

  get isInGroup(): boolean {
    return this.#count > 0;
  }

  /** @returns the bytes of the groups that `text` completes; undefined when it is not base64 */
  decode(text: Uint8Array): Uint8Array | undefined {
    const bytes = new Uint8Array(3 * Math.floor((this.#count + text.length) / 4));
    let length = 0;
    for (const character of text) {
      const sextet = SEXTETS[character] ?? NO_SEXTET;
      if (character === PADDING && this.#count >= 2) this.#padding += 1;
      else if (sextet === NO_SEXTET || this.#padding > 0) return undefined;
      this.#bits = (this.#bits << 6) | (sextet & 0x3f);
      this.#count += 1;
      if (this.#count < 4) continue;
      bytes[length] = this.#bits >>> 16;
      bytes[length + 1] = this.#bits >>> 8;
      bytes[length + 2] = this.#bits;
      length += 3 - this.#padding;
      this.#bits = 0;
      this.#count = 0;
      this.#padding = 0;
    }
    return bytes.subarray(0, length);
  }
}

/** `bytes` as base64, padded, in ASCII. */
function toBase64(bytes: Uint8Array): Uint8Array {
  const text = new Uint8Array(4 * Math.ceil(bytes.length / 3));
  let at = 0;
  for (let from = 0; from < bytes.length; from += 3) {
    const bits =
      ((bytes[from] ?? 0) << 16) | ((bytes[from + 1] ?? 0) << 8) | (bytes[from + 2] ?? 0);
    text[at] = ALPHABET[bits >>> 18] ?? PADDING;
    text[at + 1] = ALPHABET[(bits >>> 12) & 0x3f] ?? PADDING;
    text[at + 2] = ALPHABET[(bits >>> 6) & 0x3f] ?? PADDING;
    text[at + 3] = ALPHABET[bits & 0x3f] ?? PADDING;
    at += 4;
  }
  const paddingCount = (3 - (bytes.length % 3)) % 3;
  text.fill(PADDING, text.length - paddingCount);
  return text;
}

/** The body of a request, piece by piece. The connection is paused until the next piece is requested. */
export class BodySource implements AsyncIterable<Uint8Array>, BodyReader {
  /** True when the client may be silent, as between the messages of a stream. */
  mayBeSilent = false;
  readonly #call: Call;
  readonly #chunks: Uint8Array[] = [];
  /** The body has one message, for which room is reserved. A stream is limited by the budget for requests alone. */
  readonly #isSingle: boolean;
  #receivedBytes = 0;
  #reservation: Reservation | undefined;
  #isEnded = false;
  #error: ProglogError | undefined;
  #wake: () => void = () => {};

  constructor(call: Call, isSingle: boolean) {
    this.#call = call;
    this.#isSingle = isSingle;
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Uint8Array, undefined> {
    const call = this.#call;
    call.stream.read(this);
    call.whenOver(() => {
      this.#end(
        new ProglogError("CANCELED", "The request was closed before its body was complete"),
      );
    });
    const leave = call.whenAborted(() => this.#end(call.reason));
    try {
      for (;;) {
        await this.#whenRoom();
        const chunk = this.#chunks.shift();
        if (chunk !== undefined) this.#error ??= call.received(chunk.byteLength);
        if (this.#error !== undefined) {
          call.failed(this.#error);
          throw call.server.errors.encode(this.#error); // Connect takes other errors for defects
        }
        if (chunk !== undefined) yield chunk;
        else if (this.#isEnded) return undefined;
        else await this.#more();
      }
    } finally {
      leave();
      this.#reservation?.arrived();
      this.#end(undefined);
      this.#chunks.length = 0;
    }
  }

  /** Waits for the intake when the body turns out to be large. */
  async #whenRoom(): Promise<void> {
    if (!this.#isSingle || this.#reservation !== undefined) return;
    const call = this.#call;
    const announced = Number(call.headers["content-length"]);
    const bytes = expectedBytes(announced >= 0 ? announced : undefined, this.#receivedBytes);
    const granted = Promise.withResolvers<void>();
    const reservation = call.reserveMessage(
      Math.min(bytes, call.route.size.json.bytesMax),
      granted.resolve,
    );
    if (reservation === undefined) return;
    this.#reservation = reservation;
    call.whenOver(() => reservation.release());
    if (reservation.isGranted) return;
    const leave = call.whenAborted(granted.resolve);
    await granted.promise;
    leave();
  }

  async #more(): Promise<void> {
    const { clock, limits } = this.#call.server;
    const giveUp = () => this.#end(silentError(limits.bodyTimeoutMs));
    const cancel = this.mayBeSilent ? () => {} : clock.schedule(limits.bodyTimeoutMs, giveUp);
    await new Promise<void>((resolve) => {
      this.#wake = resolve;
      // It may deliver at once what has already arrived.
      this.#call.stream.resume();
    });
    cancel();
  }

  onData(chunk: Uint8Array): void {
    this.#chunks.push(chunk);
    this.#receivedBytes += chunk.byteLength;
    this.#call.stream.pause();
    this.#wake();
  }

  onEnd(): void {
    this.#end(undefined);
  }

  /** @param error why the body is not complete; undefined: it is */
  #end(error: ProglogError | undefined): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    this.#error ??= error;
    this.#call.stream.read(undefined);
    this.#wake();
  }
}

/**
 * Joins the pieces of a body to complete messages. The library keeps the pieces of a message as they arrive, and adds
 * up their lengths with each of them: a body of single bytes would cost a hundred times its size in memory, and time
 * by the square.
 *
 * @param hasEnvelopes false: the body is one message
 * @param bytesMax of the largest message. Larger ones are passed on as they arrive, to be refused
 * @param onAsk called when the next piece is requested, with true if a message is incomplete
 */
export async function* joined(
  pieces: AsyncIterable<Uint8Array>,
  hasEnvelopes: boolean,
  bytesMax: number,
  onAsk: (isBegun: boolean) => void,
): AsyncGenerator<Uint8Array, undefined> {
  const gathered = new GatheredBytes();
  /** Bytes that are needed before something can be passed on. */
  let wantedBytes = hasEnvelopes ? ENVELOPE_HEADER_BYTES : bytesMax + 1;
  onAsk(false);
  for await (const piece of pieces) {
    const isWhole = gathered.length === 0 && piece.length >= wantedBytes;
    if (!isWhole) gathered.add(piece, wantedBytes);
    if (isWhole || gathered.length >= wantedBytes) {
      const bytes = isWhole ? piece : gathered.take();
      const end = hasEnvelopes ? endOfEnvelopes(bytes, bytesMax) : bytes.length;
      const rest = bytes.subarray(end);
      if (hasEnvelopes) {
        const restBytes = rest.length < ENVELOPE_HEADER_BYTES ? 0 : readLength(rest, 0);
        wantedBytes = ENVELOPE_HEADER_BYTES + restBytes;
      }
      if (rest.length > 0) gathered.add(rest, wantedBytes);
      if (end > 0) yield bytes.subarray(0, end);
    }
    onAsk(gathered.length > 0);
  }
  if (gathered.length > 0) yield gathered.take();
}

/** The end of the complete envelopes in `bytes`; the end of all when one is too large. */
function endOfEnvelopes(bytes: Uint8Array, bytesMax: number): number {
  let at = 0;
  while (bytes.length - at >= ENVELOPE_HEADER_BYTES) {
    const byteLength = readLength(bytes, at);
    if (byteLength > bytesMax) return bytes.length;
    const end = at + ENVELOPE_HEADER_BYTES + byteLength;
    if (end > bytes.length) break;
    at = end;
  }
  return at;
}
