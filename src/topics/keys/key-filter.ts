// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds
/** Key files have the highest bits of a hash only, which makes them a byte or two a key smaller. */
export const FILE_HASH_BITS = 42;

/**
 * A Bloom filter of the hashes in a key file: 8 to 16 bits a key, about 2 % false positives. A look-up reads one word.
 */
export class KeyFilter {
  readonly words: Int32Array;

  constructor(words: Int32Array) {
    this.words = words;
  }

  /** An empty one for `keys` hashes. The number of words is a power of two, so that it can be folded. */
  static for(keys: number): KeyFilter {
    return new KeyFilter(new Int32Array(2 ** Math.ceil(Math.log2(Math.max(1, keys / 4)))));
  }

  add(hash: number): void {
    const word = this.#wordOf(hash);
    this.words[word] = this.words[word]! | bitsOf(hash);
  }

  mayHave(hash: number): boolean {
    const bits = bitsOf(hash);
    return (this.words[this.#wordOf(hash)]! & bits) === bits;
  }

  /** The same filter in the size for `keys` hashes, if it was made for many more: neighbouring words are joined. */
  folded(keys: number): KeyFilter {
    let { words } = this;
    while (words.length > 1 && words.length * 2 >= keys) {
      const half = new Int32Array(words.length / 2);
      for (let at = 0; at < half.length; at += 1) {
        half[at] = words[2 * at]! | words[2 * at + 1]!;
      }
      words = half;
    }
    return new KeyFilter(words);
  }

  #wordOf(hash: number): number {
    return Math.floor((hash / 2 ** FILE_HASH_BITS) * this.words.length);
  }
}

/** Three of 32 bits, chosen by the lowest bits of the hash. The highest ones select the word. */
function bitsOf(hash: number): number {
  const low = hash | 0;
  return (1 << (low & 31)) | (1 << ((low >>> 5) & 31)) | (1 << ((low >>> 10) & 31));
}
