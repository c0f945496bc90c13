import type { Logger } from "../base/environment.ts";
import { messageOf } from "../base/errors.ts";
import { loadCodecs } from "../platform/codecs/codec-module.ts";
import { loadCrcAddonOnce } from "../platform/crc32c.ts";

/**
 * Loads the parts that have a slower substitute, and reports those that are missing. A server does so before it serves
 * calls, because loading the addon blocks on the temporary directory and needs a free descriptor.
 */
export function loadOptionalParts(logger: Logger): void {
  const { module, failure } = loadCodecs();
  if (module === undefined) {
    logger.warn(
      "The fast decoders of lz4, snappy and zstd cannot be loaded, so slower ones are used. They need WebAssembly with SIMD, which may require a processor with AVX",
      { why: messageOf(failure) },
    );
  }
  if (loadCrcAddonOnce() === undefined)
    logger.debug("The addon for CRC-32C cannot be loaded, so a slower implementation is used");
}
