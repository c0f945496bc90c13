import { KIB, MIB } from "../../base/units.ts";
import { MODULE_BASE64 } from "./wasm/module.ts";

/** The input and the output of one decoder together. Only the part that has been used takes memory. */
export const DECODER_BYTES = 10 * MIB;

const PAGE_BYTES = 64 * KIB;

/** Takes addresses and sizes. @returns the size of the output, or a negative number */
type Transform = (source: number, size: number, target: number, capacity: number) => number;

/** The exports of `wasm/codecs.c`. */
interface Exports {
  readonly memory: { readonly buffer: ArrayBuffer; grow(pages: number): number };
  readonly decodeLz4Block: Transform;
  readonly decodeSnappyBlock: Transform;
  readonly decodeZstdFrame: Transform;
  /** @returns 32 bits, signed */
  xxh32(source: number, size: number): number;
  _initialize(): void;
}

export interface CodecModule {
  readonly exports: Exports;
  /** All of the module's memory. It never grows, so its views stay attached. */
  readonly heap: Buffer;
  readonly decoderAt: number;
}

/**
 * Decodes `heap[start, end)` into at most `capacity` bytes that begin at `end`.
 * @returns the size of the output; a negative number if it does not fit, or if the input is not standard
 */
export type StrictDecoder = (
  module: CodecModule,
  start: number,
  end: number,
  capacity: number,
) => number;

export const REFUSED = -1;

let loaded: { readonly module?: CodecModule; readonly failure?: unknown } | undefined;

/**
 * Loads this thread's instance of liblz4, snappy and libzstd (ADR 69), once. It fails if the runtime has no WebAssembly,
 * no SIMD on this processor, or no address space for the module's memory.
 */
export function loadCodecs(): NonNullable<typeof loaded> {
  try {
    loaded ??= { module: instantiate() };
  } catch (failure) {
    loaded = { failure };
  }
  return loaded;
}

function instantiate(): CodecModule {
  const module = new WebAssembly.Module(Buffer.from(MODULE_BASE64, "base64"));
  const exports = new WebAssembly.Instance(module, {}).exports as Exports;
  exports._initialize();
  const decoderAt = PAGE_BYTES * exports.memory.grow(DECODER_BYTES / PAGE_BYTES);
  const heap = Buffer.from(exports.memory.buffer);
  return { exports, heap, decoderAt };
}
