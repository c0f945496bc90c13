import { SystemRandom } from "../../platform/runtime.ts";

/** Differs between processes, so that keys that collide cannot be chosen. No result depends on it. */
const SEED = new SystemRandom().safeInteger();
const SEED_HIGH = Math.floor(SEED / 2 ** 32) | 1;
const SEED_LOW = SEED | 1;

/** Selects the slot of a hash in a table in memory: by its low bits. */
export function spread(high: number, low: number): number {
  const mixed = Math.imul(low, SEED_LOW) + Math.imul(high, SEED_HIGH);
  return mixed ^ (mixed >>> 16);
}
