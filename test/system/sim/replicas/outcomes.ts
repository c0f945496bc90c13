import { crc32 } from "../../../../src/platform/crc32.ts";
import type { CommandOutcome } from "../../../../src/topics/state/partition-state.ts";

/** Equal outcomes have the same text. */
export function printOutcomes(outcomes: readonly CommandOutcome[]): string {
  return JSON.stringify(outcomes, comparable);
}

/** The state is compared by itself, a block is a part of its entry, and the order of fields means nothing. */
function comparable(name: string, value: unknown): unknown {
  if (name === "state" || name === "block") return undefined;
  if (value instanceof Uint8Array) return crc32(value);
  if (value?.constructor !== Object) return value;
  return Object.fromEntries(Object.entries(value).sort(([one], [other]) => (one < other ? -1 : 1)));
}
