import type { Compression } from "@connectrpc/connect/protocol";
import { ProglogError } from "../../base/errors.ts";
import { countAllocation } from "../../platform/allocations.ts";
import {
  COMPRESSION_NAMES,
  type CompressionName,
  compress,
  decompress,
} from "../../platform/compression.ts";
import type { Pacer } from "../../service/admission/pacer.ts";
import {
  ANONYMOUS_GROWN_BYTES_MIN,
  ANONYMOUS_GROWTH_MAX,
  type SizeLimit,
} from "../../service/limits.ts";
import { tooLargeError } from "../../service/request-errors.ts";
import type { Call } from "../calls/call.ts";
import { decodingBytesOf, isCounted } from "../calls/decoding-bytes.ts";
import { COMPRESSED_FLAG, ENVELOPE_HEADER_BYTES, readLength } from "../calls/envelope.ts";
import { hasEnvelopes } from "../calls/protocol.ts";
import { unreadableError } from "../fields.ts";

/** Checks the messages of one call before Connect's library decodes them into objects, and reserves memory for those. */
export class MessageCheck {
  readonly isJson: boolean;
  readonly size: SizeLimit;
  readonly #call: Call;
  readonly #decompression: Pacer;

  constructor(call: Call, decompression: Pacer) {
    this.isJson = call.isJson;
    this.size = call.sizeLimit;
    this.#call = call;
    this.#decompression = decompression;
  }

  /** Compressions for the library that check each decompressed message, and charge it to the call's budget. */
  get compressions(): Compression[] {
    return COMPRESSION_NAMES.map((name) => ({
      name,
      compress: (bytes) => compress(name, bytes),
      decompress: (bytes) =>
        this.#encoding(async () => {
          const message = await this.#decompressInTurn(name, bytes);
          await this.#call.items.reserve(decodingBytesOf(this.#call, message));
          return message;
        }),
    }));
  }

  /** Passes on a body whose pieces are whole messages, and checks those that are not compressed. */
  async *uncompressed(pieces: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array, undefined> {
    for await (const piece of pieces) {
      if (isCounted(this.#call, piece))
        await this.#encoding(async () => this.#call.items.reserve(this.#checkPiece(piece)));
      yield piece;
    }
  }

  /** @returns the memory for decoding its largest message, because the library decodes one at a time */
  #checkPiece(piece: Uint8Array): number {
    const { stream } = this.#call;
    if (!hasEnvelopes(stream)) {
      const isPlain = (stream.headers["content-encoding"] ?? "identity") === "identity";
      return isPlain && piece.length <= this.size.bytesMax ? decodingBytesOf(this.#call, piece) : 0;
    }
    let bytes = 0;
    for (let at = 0; at + ENVELOPE_HEADER_BYTES <= piece.length;) {
      const start = at + ENVELOPE_HEADER_BYTES;
      const end = start + readLength(piece, at);
      // The library refuses a message that is too large or incomplete.
      if (end - start > this.size.bytesMax || end > piece.length) break;
      if (((piece[at] ?? 0) & COMPRESSED_FLAG) === 0)
        bytes = Math.max(bytes, decodingBytesOf(this.#call, piece.subarray(start, end)));
      at = end;
    }
    return bytes;
  }

  #decompressInTurn(name: CompressionName, bytes: Uint8Array): Promise<Uint8Array<ArrayBuffer>> {
    const grownBytesMax = this.#call.access.isAnonymous
      ? Math.max(ANONYMOUS_GROWN_BYTES_MIN, ANONYMOUS_GROWTH_MAX * bytes.length)
      : Number.POSITIVE_INFINITY;
    let cost = 0;
    const work = () => {
      if (this.#call.reason !== undefined) throw this.#call.reason;
      // A message that fails can have cost as much as one of the largest size.
      cost = Math.min(grownBytesMax, this.size.bytesMax);
      const message = this.#decompress(name, bytes, grownBytesMax);
      cost = message.length;
      return message;
    };
    return this.#decompression.run(() => cost, work, this.#call);
  }

  #decompress(
    name: CompressionName,
    bytes: Uint8Array,
    grownBytesMax: number,
  ): Uint8Array<ArrayBuffer> {
    let message: Uint8Array<ArrayBuffer> | undefined;
    try {
      message = decompress(name, bytes, Math.min(grownBytesMax, this.size.bytesMax));
    } catch {
      throw unreadableError("decompression failed");
    }
    if (message === undefined)
      throw tooLargeError(Math.min(grownBytesMax, this.size.statedBytesMax));
    countAllocation(message.length);
    this.#call.releaseBody(bytes.length);
    const overBudget = this.#call.received(message.length);
    if (overBudget !== undefined) throw overBudget;
    return message;
  }

  /** Runs `check`, and encodes its error: the library reports every other error as an internal one. */
  async #encoding<T>(check: () => Promise<T>): Promise<T> {
    try {
      return await check();
    } catch (thrown) {
      if (!(thrown instanceof ProglogError)) throw thrown;
      this.#call.failed(thrown);
      throw this.#call.server.errors.encode(thrown);
    }
  }
}
