// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds

import { seededHash } from "../cleanup/entries.ts";
import type { RecordKey } from "../records/key-hash.ts";

/** A Bloom filter with three bits of one word for each key. It only rules keys out. */
export class KeyFilter {
  readonly #words: Int32Array;
  readonly #seed: number;

  constructor(bytes: number, seed: number) {
    this.#words = new Int32Array(Math.ceil(bytes / Int32Array.BYTES_PER_ELEMENT));
    this.#seed = seed;
  }

  add(bytes: Uint8Array, key: RecordKey): void {
    const hash = seededHash(bytes, key, this.#seed);
    this.#words[(hash >>> 1) % this.#words.length]! |= bitsOf(hash);
  }

  mayHave(bytes: Uint8Array, key: RecordKey): boolean {
    const hash = seededHash(bytes, key, this.#seed);
    return (bitsOf(hash) & ~this.#words[(hash >>> 1) % this.#words.length]!) === 0;
  }
}

function bitsOf(hash: number): number {
  const mixed = Math.imul(hash, 0x9e3779b1);
  // A shift uses only the lowest five bits of its count.
  return (1 << (mixed >>> 27)) | (1 << (mixed >>> 22)) | (1 << (mixed >>> 17));
}
