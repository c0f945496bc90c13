/** The larger of two values. `Math.max` does not accept a bigint. */
export function maxBigInt(left: bigint, right: bigint): bigint {
  return left > right ? left : right;
}

export function minBigInt(left: bigint, right: bigint): bigint {
  return left < right ? left : right;
}
