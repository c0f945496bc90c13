/** Starts the model with its counters just below a boundary. This directory must not import the modules that it edits. */
import { topicOfName } from "../../../../../src/base/partitions.ts";
import type { CatalogueEntry } from "../../../../../src/metadata/catalogue-topics.ts";
import { type Edit, editSources } from "../../../../support/edited-sources.ts";
import { countersAt } from "./counters.ts";

const OFFSETS_LEFT_MAX = 60;

let boundary: number | undefined;

/** The names of the topics that the model is creating. Others start at 0, as the target of a restore must. */
export const topicsBeingCreated = new Set<string>();

/** All replicas of all partitions of a topic must get the same, also after a restart. */
const firstOffsets = new Map<string, number>();

/** A new partition starts here, as if all earlier records had been trimmed. */
export function firstOffsetOf({ createTimeUs, name }: CatalogueEntry): number {
  if (boundary === undefined) return 0;
  const topic = topicOfName(name);
  const key = `${topic} ${createTimeUs}`;
  const high = boundary - 1 - (createTimeUs % OFFSETS_LEFT_MAX);
  const offset = firstOffsets.get(key) ?? (topicsBeingCreated.has(topic) ? high : 0);
  firstOffsets.set(key, offset);
  return offset;
}

/** The edits that move the counters below `boundary`, and count their crossings. */
export function editsBelow(boundary: number): Edit[] {
  return Object.entries(countersAt(boundary)).flatMap(([name, { start, crossing }]): Edit[] => {
    const [path, statement, condition] = crossing;
    return [[path, statement, `if (${condition}) countCrossing("${name}"); $&`], ...start];
  });
}

/**
 * Call it once, before the model is imported.
 * @returns how often each counter has crossed its boundary so far. Each replica counts, also when it replays its journal
 */
export function startBelow(bits: number, more: readonly Edit[] = []): ReadonlyMap<string, number> {
  boundary = 2 ** bits;
  const crossings = new Map(Object.keys(countersAt(boundary)).map((name) => [name, 0]));
  const countCrossing = (name: string) => crossings.set(name, (crossings.get(name) ?? 0) + 1);
  Object.assign(globalThis, { countCrossing, firstOffsetOf });
  editSources([...editsBelow(boundary), ...more]);
  return crossings;
}
