import { messageOf } from "../../base/errors.ts";
import { KafkaError } from "../../base/kafka-errors.ts";
import { Serial } from "../../base/serial.ts";
import { KIB } from "../../base/units.ts";
import {
  type CodecName,
  type Decompressed,
  decompress,
  decompressInBackground,
  decompressStandard,
} from "../../platform/codecs/decompress.ts";
import { CODECS } from "../../storage/batches/kafka-format.ts";

/** gzip runs on the main thread only while input and output are this small. */
const INLINE_INPUT_BYTES_MAX = 32 * KIB;
const INLINE_OUTPUT_BYTES_MAX = 256 * KIB;

/** Decompresses the batches of all connections, with bounded output. */
export class Decompressor {
  /** No budget counts the output before it is complete, so only one batch at a time is on the thread pool. */
  readonly #pool = new Serial();

  /**
   * @param use gets the output, which is valid only until it returns
   * @returns the result of `use`; undefined if the output would exceed `bytesMax`
   * @throws KafkaError; as `use`
   */
  async decompress<T>(
    codec: number,
    bytes: Uint8Array,
    bytesMax: number,
    use: (output: Decompressed) => T,
  ): Promise<T | undefined> {
    const name = CODECS[codec];
    if (name === undefined) {
      const message = `Cannot append the batch: it has the unknown compression type ${codec}`;
      throw new KafkaError("UNSUPPORTED_COMPRESSION_TYPE", "RECORD_INVALID", message);
    }
    let output: Decompressed | undefined;
    try {
      const started = this.#start(name, bytes, bytesMax);
      // During a wait, another batch could overwrite an output that is in reused memory.
      output = started instanceof Promise ? await started : started;
    } catch (thrown) {
      // The checksum was right, so a retry, which CORRUPT_MESSAGE would cause, cannot help.
      const message = `Cannot decompress the batch with ${name}. ${messageOf(thrown)}`;
      throw new KafkaError("INVALID_RECORD", "RECORD_INVALID", message);
    }
    return output && use(output);
  }

  #start(name: CodecName, bytes: Uint8Array, bytesMax: number) {
    if (name === "snappy" || name === "lz4") return decompress(name, bytes, { bytesMax });
    let output: Decompressed | undefined;
    if (name === "zstd") output = decompressStandard(name, bytes, bytesMax);
    else if (bytes.length <= INLINE_INPUT_BYTES_MAX)
      output = decompressStandard(name, bytes, Math.min(bytesMax, INLINE_OUTPUT_BYTES_MAX));
    return output ?? this.#pool.run(() => decompressInBackground(name, bytes, bytesMax));
  }
}
