/**
 * The first number from `start` on for which `isBefore` is false; `end` when it is true for all below `end`. A binary
 * search: numbers for which it is true must come before all others.
 */
export function firstNotBefore(
  start: number,
  end: number,
  isBefore: (at: number) => boolean,
): number {
  let low = start;
  let high = end;
  while (low < high) {
    const middle = low + Math.floor((high - low) / 2);
    if (isBefore(middle)) low = middle + 1;
    else high = middle;
  }
  return low;
}
