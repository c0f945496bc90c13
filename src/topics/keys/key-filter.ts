/*
 * The Bloom filter of one block of a key file. A block has up to about 520 keys, for which one test in 22 is a false positive.
 * A hash sets three bits of one 32-bit word.
 */

export const FILTER_BYTES = 496;

/** @param at where the filter begins in `view` */
export function addToFilter(view: DataView, at: number, hash: number): void {
  const wordAt = at + 4 * wordOf(hash);
  view.setInt32(wordAt, view.getInt32(wordAt, true) | bitsOf(hash), true);
}

export function filterMayHave(view: DataView, at: number, hash: number): boolean {
  const bits = bitsOf(hash);
  return (view.getInt32((at + 4 * wordOf(hash)) | 0, true) & bits) === bits;
}

/** The hashes of a block differ only in their lower bits. */
function wordOf(hash: number): number {
  return ((Math.imul(hash | 0, 0x9e3779b1) >>> 16) * (FILTER_BYTES / 4)) >>> 16;
}

function bitsOf(hash: number): number {
  const low = hash | 0;
  return (1 << (low & 31)) | (1 << ((low >>> 5) & 31)) | (1 << ((low >>> 10) & 31));
}
