/* Fetch sessions and share sessions number their requests alike. */

export const OPENING_EPOCH = 0;
export const CLOSING_EPOCH = -1;
const EPOCH_MAX = 2 ** 31 - 1;

export function nextEpoch(epoch: number): number {
  return (epoch % EPOCH_MAX) + 1;
}
