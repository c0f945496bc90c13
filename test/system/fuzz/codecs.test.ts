// @tiers fast
// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { gunzipSync, gzipSync, zstdCompressSync, zstdDecompressSync } from "node:zlib";
import { type CodecName, decompressStandard } from "../../../src/platform/codecs/decompress.ts";
import { decodeLz4 } from "../../../src/platform/codecs/lenient/lz4.ts";
import { Lz77Output } from "../../../src/platform/codecs/lenient/lz77.ts";
import { decodeSnappy } from "../../../src/platform/codecs/lenient/snappy.ts";
import { join, lz4Frame, xerial } from "../../support/compressed.ts";
import fc from "../../support/fast-check.ts";
import { changes, mutate } from "./support/mutations.ts";
import { runs } from "./support/runs.ts";

const BYTES_MAX = 65_536;

const TEXT = Array.from({ length: 60 }, (_, at) => `{"id":${at ** 3}}`).join();
const LZ4 = join(0xf4, 5, TEXT.slice(0, 20), 9, 0, 0x1f, "a", 1, 0, 90, 0x03, 99, 0, 0x50, "vwxyz");
const SNAPPY = join(0xc2, 1, 0xf0, 119, TEXT.slice(0, 120), 0x11, 2, 0xfe, 70, 0, 7, 9, 0, 0, 0);

const INPUTS: Record<CodecName, readonly Uint8Array[]> = {
  gzip: [gzipSync(TEXT)],
  zstd: [zstdCompressSync(TEXT)],
  snappy: [SNAPPY, xerial([SNAPPY, SNAPPY])],
  lz4: [lz4Frame([LZ4, "raw", LZ4]), lz4Frame([LZ4], { flags: 0x70 })],
};

function decodeSimply(codec: CodecName, input: Uint8Array): Buffer {
  if (codec === "gzip") return gunzipSync(input);
  if (codec === "zstd") return zstdDecompressSync(input);
  const output = new Lz77Output(1_024, BYTES_MAX);
  (codec === "lz4" ? decodeLz4 : decodeSnappy)(input, output);
  return join(output.finish());
}

for (const codec of ["gzip", "snappy", "lz4", "zstd"] as const) {
  test(`damaged ${codec} is standard only if another decoder gives the same bytes`, () => {
    const property = fc.property(fc.constantFrom(...INPUTS[codec]), changes(2), (valid, all) => {
      const input = mutate(valid, all);
      const output = decompressStandard(codec, input, BYTES_MAX);
      if (output === undefined) assert.notEqual(all.length, 0);
      else assert.deepEqual(join(output.bytes), decodeSimply(codec, input));
    });
    fc.assert(property, runs(300));
  });
}

/** Reads a block by the rules of LZ4's block format, one byte at a time. @returns undefined if it breaks one */
function readLz4Block(block: Uint8Array): number[] | undefined {
  const [input, output] = [[...block], [] as number[]];
  const next = () => input.shift() ?? Number.NaN;
  const length = (part: number, max = 15): number =>
    part === max ? part + length(next(), 255) : part;
  for (let matchAt = 0; input.length > 0;) {
    const token = next();
    const count = length(token >> 4);
    if (!(count <= input.length)) return undefined;
    output.push(...input.splice(0, count));
    if (input.length === 0) {
      const endsWell = matchAt === 0 ? count > 0 : count >= 5 && output.length - matchAt >= 12;
      return endsWell && (token & 15) === 0 ? output : undefined;
    }
    const distance = next() + 256 * next();
    if (!(distance > 0 && distance <= output.length)) return undefined;
    matchAt = output.length;
    for (let left = 4 + length(token & 15); left > 0; left -= 1)
      output.push(output.at(-distance) ?? 0);
  }
  return undefined;
}

test("an LZ4 block is standard exactly if it follows the rules of the format", () => {
  const property = fc.property(changes(3), (all) => {
    const block = mutate(LZ4, all);
    const expected = readLz4Block(block);
    for (const bytesMax of [BYTES_MAX, expected?.length ?? 200]) {
      const output = decompressStandard("lz4", lz4Frame([block]), bytesMax);
      assert.deepEqual(output && [...output.bytes], expected);
    }
  });
  fc.assert(property, runs(500));
});
