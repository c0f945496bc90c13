import { EmptySchema } from "@bufbuild/protobuf/wkt";
import type { Compression } from "@connectrpc/connect/protocol";
import { ProglogError } from "../../base/errors.ts";
import { KIB } from "../../base/units.ts";
import { LogService } from "../../gen/proglog/v1/log_service_pb.ts";
import { TransactionService } from "../../gen/proglog/v1/transaction_service_pb.ts";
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
  OBJECT_BYTES,
  type SizeLimit,
  VALUES_PER_RECORD,
} from "../../service/limits.ts";
import { tooLargeError } from "../../service/request-errors.ts";
import type { Call } from "../calls/call.ts";
import { COMPRESSED_FLAG, ENVELOPE_HEADER_BYTES, readLength } from "../calls/envelope.ts";
import { hasEnvelopes, isJson } from "../calls/protocol.ts";
import { unreadableError } from "../fields.ts";
import type { Route } from "../method.ts";
import { fieldCountOf, jsonValueCountOf, tooManyValues } from "../value-count.ts";

/** A smaller message is neither counted nor reserved for, unless its method allows fewer values than it has bytes. */
const COUNTED_BYTES_MIN = 2 * KIB;

/** While the library decodes a message, each value and each byte is in memory this many times. */
const DECODING_COPIES = 2;

/** Checks the messages of one call before Connect's library decodes them into objects, and reserves memory for those. */
export class MessageCheck {
  readonly isJson: boolean;
  readonly size: SizeLimit;
  readonly #call: Call;
  readonly #decompression: Pacer;
  readonly #hasRecords: boolean;
  readonly #valuesMax: number;

  constructor(call: Call, { desc, size }: Route, decompression: Pacer) {
    const { produce, produceStream } = LogService.method;
    this.isJson = isJson(call.stream);
    this.size = this.isJson ? size.json : size.binary;
    this.#call = call;
    this.#decompression = decompression;
    this.#hasRecords =
      desc === produce || desc === produceStream || desc === TransactionService.method.commit;
    const perRecord = this.isJson ? VALUES_PER_RECORD : 1;
    const { batchRecordsMax } = call.server.limits;
    this.#valuesMax = size.valuesMax + (this.#hasRecords ? perRecord * batchRecordsMax : 0);
  }

  /** Compressions for the library that check each decompressed message, and charge it to the call's budget. */
  get compressions(): Compression[] {
    return COMPRESSION_NAMES.map((name) => ({
      name,
      compress: (bytes) => compress(name, bytes),
      decompress: (bytes) =>
        this.#encoding(async () => {
          const message = await this.#decompressInTurn(name, bytes);
          await this.#call.items.reserve(this.#check(message));
          return message;
        }),
    }));
  }

  /** Passes on a body whose pieces are whole messages, and checks those that are not compressed. */
  async *uncompressed(pieces: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array, undefined> {
    for await (const piece of pieces) {
      if (piece.length > Math.min(this.#valuesMax, COUNTED_BYTES_MIN))
        await this.#encoding(async () => this.#call.items.reserve(this.#checkPiece(piece)));
      yield piece;
    }
  }

  /** @returns the memory for decoding its largest message, because the library decodes one at a time */
  #checkPiece(piece: Uint8Array): number {
    const { stream } = this.#call;
    if (!hasEnvelopes(stream)) {
      const isPlain = (stream.headers["content-encoding"] ?? "identity") === "identity";
      return isPlain && piece.length <= this.size.bytesMax ? this.#check(piece) : 0;
    }
    let bytes = 0;
    for (let at = 0; at + ENVELOPE_HEADER_BYTES <= piece.length; ) {
      const start = at + ENVELOPE_HEADER_BYTES;
      const end = start + readLength(piece, at);
      // The library refuses a message that is too large or incomplete.
      if (end - start > this.size.bytesMax || end > piece.length) break;
      if (((piece[at] ?? 0) & COMPRESSED_FLAG) === 0)
        bytes = Math.max(bytes, this.#check(piece.subarray(start, end)));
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

  /**
   * In a binary message the library decodes only the outermost fields. The method counts the others.
   * @returns the memory for decoding the message
   */
  #check(message: Uint8Array): number {
    const { batchRecordsMax } = this.#call.server.limits;
    const valuesMax = this.#valuesMax;
    if (message.length <= Math.min(valuesMax, COUNTED_BYTES_MIN)) return 0;
    const count = this.isJson
      ? jsonValueCountOf(message, valuesMax)
      : fieldCountOf(EmptySchema, message, valuesMax);
    if (count <= valuesMax) return DECODING_COPIES * (count * OBJECT_BYTES + message.length);
    if (!this.#hasRecords) throw tooManyValues(valuesMax);
    throw new ProglogError(
      "BATCH_TOO_LARGE",
      `Cannot append a batch with more than ${valuesMax} fields and list items: at most ${batchRecordsMax} records are allowed`,
      { metadata: { recordCountMax: batchRecordsMax, valueCountMax: valuesMax } },
    );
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
