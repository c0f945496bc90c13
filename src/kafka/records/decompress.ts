import { messageOf } from "../../base/errors.ts";
import { KafkaError } from "../../base/kafka-errors.ts";
import { Serial } from "../../base/serial.ts";
import { KIB } from "../../base/units.ts";
import { decompress } from "../../platform/codecs/decompress.ts";
import { type InflateFormat, inflate } from "../../platform/codecs/inflate.ts";

/** By their numbers in the attributes of a batch. */
const CODECS = [undefined, "gzip", "snappy", "lz4", "zstd"] as const;

/** gzip and zstd run on the main thread only while input and output are this small. */
const INLINE_INPUT_BYTES_MAX = 32 * KIB;
const INLINE_OUTPUT_BYTES_MAX = 256 * KIB;

/** Decompresses the batches of all connections. Its output is bounded, and large work leaves the main thread if it can. */
export class Decompressor {
  /** No budget counts the output before it is complete, so only one batch at a time is on the thread pool. */
  readonly #pool = new Serial();

  /** @returns undefined if the result would exceed `bytesMax` @throws KafkaError */
  async decompress(codec: number, bytes: Uint8Array, bytesMax: number) {
    const name = CODECS[codec];
    if (name === undefined) {
      const message = `Cannot append the batch: it has the unknown compression type ${codec}`;
      throw new KafkaError("UNSUPPORTED_COMPRESSION_TYPE", "RECORD_INVALID", message);
    }
    try {
      if (name === "gzip" || name === "zstd") return await this.#inflate(name, bytes, bytesMax);
      return decompress(name, bytes, { bytesMax })?.bytes;
    } catch (thrown) {
      // The checksum was right, so a retry, which CORRUPT_MESSAGE would cause, cannot help.
      const message = `Cannot decompress the batch with ${name}. ${messageOf(thrown)}`;
      throw new KafkaError("INVALID_RECORD", "RECORD_INVALID", message);
    }
  }

  async #inflate(format: InflateFormat, bytes: Uint8Array, bytesMax: number) {
    if (bytes.length <= INLINE_INPUT_BYTES_MAX) {
      const small = await inflate(format, bytes, Math.min(bytesMax, INLINE_OUTPUT_BYTES_MAX), true);
      if (small !== undefined || bytesMax <= INLINE_OUTPUT_BYTES_MAX) return small;
    }
    return await this.#pool.run(() => inflate(format, bytes, bytesMax, false));
  }
}
