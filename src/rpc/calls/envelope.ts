import type { BufferPool, PooledBuffer } from "../../base/buffer-pool.ts";
import { concat } from "../../base/bytes.ts";
import type { ProglogError } from "../../base/errors.ts";
import { GatheredBytes, type Gathering } from "../../base/gathered-bytes.ts";
import { socketBytes } from "../../platform/runtime.ts";
import type { SizeLimit } from "../../service/limits.ts";
import { tooLargeError } from "../../service/request-errors.ts";
import { unreadableError } from "../fields.ts";
import type { Encoded } from "../method.ts";

/**
 * An envelope, as gRPC, gRPC-Web and Connect's streams have them around each message:
 *
 *     0       1            5             5+n
 *     +-------+------------+-------------+
 *     | flags | n: u32 big | n bytes     |
 *     +-------+------------+-------------+
 */
export const ENVELOPE_HEADER_BYTES = 5;

export const COMPRESSED_FLAG = 0x01;

/** Parts of this size are sent without a copy; smaller ones are copied together, so that fewer pieces are written. */
export const LARGE_PART_BYTES = 16 * 1024;

/** The length that stands at `at + 1` of an envelope that begins at `at`. */
export function readLength(bytes: Uint8Array, at: number): number {
  return (
    (bytes[at + 1] ?? 0) * 2 ** 24 +
    (((bytes[at + 2] ?? 0) << 16) | ((bytes[at + 3] ?? 0) << 8) | (bytes[at + 4] ?? 0))
  );
}

/** Writes the five bytes before a message of `length` bytes. */
export function writeHeader(target: Uint8Array, at: number, flags: number, length: number): void {
  target[at] = flags;
  target[at + 1] = length >>> 24;
  target[at + 2] = length >>> 16;
  target[at + 3] = length >>> 8;
  target[at + 4] = length;
}

export function envelopeOf(flags: number, message: Uint8Array): Uint8Array {
  const bytes = new Uint8Array(ENVELOPE_HEADER_BYTES + message.length);
  writeHeader(bytes, 0, flags, message.length);
  bytes.set(message, ENVELOPE_HEADER_BYTES);
  return bytes;
}

/** A message in one piece. */
export function encodedOf(message: Uint8Array): Encoded {
  return { parts: [message], byteLength: message.length };
}

/** A message that was encoded into its envelope (see {@link writeHeader}), in memory of its own. */
export class EnvelopedBytes implements Encoded {
  readonly enveloped: Uint8Array;
  readonly isCompact = true;

  constructor(enveloped: Uint8Array) {
    this.enveloped = enveloped;
  }

  get byteLength(): number {
    return this.enveloped.length - ENVELOPE_HEADER_BYTES;
  }

  get parts(): readonly Uint8Array[] {
    return [this.enveloped.subarray(ENVELOPE_HEADER_BYTES)];
  }
}

/** The bytes of a message without an envelope. */
export function bytesOf({ parts }: Encoded): Uint8Array {
  const [first] = parts;
  return parts.length === 1 && first !== undefined ? first : concat(parts);
}

/**
 * Puts messages into envelopes, in as few pieces as is worth it.
 *
 * @param byteLength bytes of all messages, without envelopes
 * @param tail is sent after them
 */
export function piecesOf(
  messages: readonly Encoded[],
  byteLength: number,
  tail?: Uint8Array,
): Uint8Array[] {
  const pieces: Uint8Array[] = [];
  const size = byteLength + messages.length * ENVELOPE_HEADER_BYTES;
  const isAlone = messages.length === 1 && tail === undefined;
  const copied = isAlone || size >= LARGE_PART_BYTES ? copiedBytes(messages, isAlone) : size;
  const piece = socketBytes(copied + (tail?.length ?? 0));
  let start = 0;
  let at = 0;
  for (const message of messages) {
    const whole = wholeOf(message, isAlone);
    if (whole !== undefined) {
      if (at > start) pieces.push(piece.subarray(start, at));
      pieces.push(whole);
      start = at;
      continue;
    }
    writeHeader(piece, at, 0, message.byteLength);
    at += ENVELOPE_HEADER_BYTES;
    for (const part of message.parts) {
      if (part.length < LARGE_PART_BYTES) {
        piece.set(part, at);
        at += part.length;
      } else {
        pieces.push(piece.subarray(start, at), part);
        start = at;
      }
    }
  }
  if (tail !== undefined) {
    piece.set(tail, at);
    at += tail.length;
  }
  if (at > start) pieces.push(start === 0 ? piece : piece.subarray(start, at));
  return pieces;
}

/** Bytes of the last message that its handler holds, and that {@link piecesOf} does not copy. */
export function wholeBytesOfLast(messages: readonly Encoded[]): number {
  const last = messages.at(-1);
  return (last && wholeOf(last, messages.length === 1)?.length) ?? last?.heldBytes ?? 0;
}

/** The message with its envelope, if it is sent without a copy: when it is large, or compact and alone. */
export function wholeOf(message: Encoded, isAlone: boolean): Uint8Array | undefined {
  const { enveloped } = message;
  if (enveloped === undefined || enveloped.length >= LARGE_PART_BYTES) return enveloped;
  return isAlone && message.isCompact === true ? enveloped : undefined;
}

/** Bytes of `messages` that are copied. */
function copiedBytes(messages: readonly Encoded[], isAlone: boolean): number {
  let copied = 0;
  for (const message of messages) {
    if (wholeOf(message, isAlone) !== undefined) continue;
    copied += ENVELOPE_HEADER_BYTES + message.byteLength;
    for (const part of message.parts) if (part.length >= LARGE_PART_BYTES) copied -= part.length;
  }
  return copied;
}

/**
 * Splits a stream into messages, wherever the network has cut it. Holds at most one incomplete message, whose length
 * is checked first.
 */
export class EnvelopeReader implements Gathering {
  /** The peer is a server of the cluster: memory for a message is allocated before it has arrived. */
  isTrusted = false;
  /** Provides that memory. With a pool, every message is a copy; call {@link takeBuffer} after each {@link read}. */
  pool: BufferPool | undefined;
  /** No message of the last {@link read} is a view of its chunk. */
  hasCopied = true;
  /** The pooled buffers of the incomplete message, and of the last one that was completed. */
  #restBuffer: PooledBuffer | undefined;
  #completeBuffer: PooledBuffer | undefined;
  readonly #endFlag: number;
  readonly #limit: SizeLimit;
  readonly #compressed: () => ProglogError;
  /** The beginning of an incomplete envelope. */
  readonly #rest = new GatheredBytes();
  /** Bytes that are needed next: the header of an envelope, then all of it. */
  #wantedBytes = ENVELOPE_HEADER_BYTES;

  /**
   * @param endFlag marks the envelope that ends a response, which no request may have; 0: there are none
   * @param compressed makes the error for a compressed message
   */
  constructor(endFlag: number, limit: SizeLimit, compressed: () => ProglogError) {
    this.#endFlag = endFlag;
    this.#limit = limit;
    this.#compressed = compressed;
  }

  /** Bytes of an incomplete envelope. Unless they are 0, the stream must not end here. */
  get restBytes(): number {
    return this.#rest.length;
  }

  /**
   * Adds the messages that `chunk` completes to `messages`: views of `chunk` if they are complete in it.
   * @returns an error when the stream cannot be read any further
   */
  read(chunk: Uint8Array, messages: Uint8Array[]): ProglogError | undefined {
    this.hasCopied = true;
    let at = 0;
    while (this.#rest.length > 0 && at < chunk.length) {
      const end = Math.min(at + this.#wantedBytes - this.#rest.length, chunk.length);
      this.#gather(chunk.subarray(at, end));
      at = end;
      const error = this.#look(messages);
      if (error !== undefined) return error;
    }
    return this.#split(chunk, at, messages);
  }

  /** Passes the pooled buffer of the first message of the last {@link read} to the caller. No other message has one. */
  takeBuffer(): PooledBuffer | undefined {
    const buffer = this.#completeBuffer;
    this.#completeBuffer = undefined;
    return buffer;
  }

  #gather(piece: Uint8Array): void {
    if (this.isTrusted && this.#restBuffer === undefined) {
      this.#restBuffer = this.pool?.take(this.wholeBytes);
      if (this.#restBuffer !== undefined) this.#rest.moveTo(this.#restBuffer.bytes);
    }
    this.#rest.add(piece, this.#wantedBytes, this.isTrusted);
  }

  /** The announced size of the incomplete message; 0 when there is none, or its size is not known yet. */
  get announcedBytes(): number {
    return this.#wantedBytes - ENVELOPE_HEADER_BYTES;
  }

  get gathered(): GatheredBytes {
    return this.#rest;
  }

  get wholeBytes(): number {
    return this.announcedBytes === 0 ? 0 : this.#wantedBytes;
  }

  /** Drops an incomplete message. */
  drop(): void {
    this.#rest.take();
    this.#restBuffer = undefined;
    this.#wantedBytes = ENVELOPE_HEADER_BYTES;
  }

  /** Handles the incomplete envelope, if the needed bytes have arrived. */
  #look(messages: Uint8Array[]): ProglogError | undefined {
    const { bytes } = this.#rest;
    if (bytes.length < this.#wantedBytes) return undefined;
    const flags = bytes[0] ?? 0;
    if (this.#wantedBytes === ENVELOPE_HEADER_BYTES) {
      const byteLength = readLength(bytes, 0);
      const error = this.#check(flags, byteLength);
      if (error !== undefined) return error;
      this.#wantedBytes += byteLength;
      if (byteLength > 0) return undefined;
    }
    messages.push(bytes.subarray(ENVELOPE_HEADER_BYTES));
    this.#completeBuffer = this.#restBuffer;
    this.drop();
    return undefined;
  }

  /** Splits `bytes` from `from` on, where an envelope begins. */
  #split(bytes: Uint8Array, from: number, messages: Uint8Array[]): ProglogError | undefined {
    const { length } = bytes;
    let at = from;
    while (length - at >= ENVELOPE_HEADER_BYTES) {
      const flags = bytes[at] ?? 0;
      const byteLength = readLength(bytes, at);
      const error = this.#check(flags, byteLength);
      if (error !== undefined) return error;
      const start = at + ENVELOPE_HEADER_BYTES;
      if (length - start < byteLength) {
        this.#wantedBytes = ENVELOPE_HEADER_BYTES + byteLength;
        break;
      }
      at = start + byteLength;
      const message = bytes.subarray(start, at);
      this.hasCopied = this.pool !== undefined;
      messages.push(this.hasCopied ? new Uint8Array(message) : message);
    }
    if (at < length) this.#gather(bytes.subarray(at));
    return undefined;
  }

  #check(flags: number, byteLength: number): ProglogError | undefined {
    const { bytesMax, statedBytesMax, advice } = this.#limit;
    if (byteLength > bytesMax) return tooLargeError(statedBytesMax, advice);
    if ((flags & COMPRESSED_FLAG) !== 0) return this.#compressed();
    return (flags & this.#endFlag) === 0 ? undefined : unreadableError("unexpected end flag");
  }
}
