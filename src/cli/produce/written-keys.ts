import { elementAt } from "../../base/errors.ts";
import { hashOfKey } from "../../topics/records/key-hash.ts";

const BITS = 2 ** 26;

/**
 * The keys that an input with `--id` has written so far, in fixed memory. It may mistake another key for one of them.
 *
 * A deletion ends the IDs of its key, so a second run appends the key's earlier records again. The tombstone must then be appended
 * again too, and gets no ID.
 */
export class WrittenKeys {
  readonly #bits = new Uint8Array(BITS / 8);

  add(key: Uint8Array): void {
    const bit = bitOf(key);
    this.#bits[bit >>> 3] = elementAt(this.#bits, bit >>> 3) | (1 << (bit & 7));
  }

  mayHave(key: Uint8Array): boolean {
    const bit = bitOf(key);
    return (elementAt(this.#bits, bit >>> 3) & (1 << (bit & 7))) !== 0;
  }
}

function bitOf(key: Uint8Array): number {
  return hashOfKey(key).low & (BITS - 1);
}
