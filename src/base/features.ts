/*
 * Feature levels determine what the servers of a cluster may write, so that the older ones can read it (ADR 14).
 *
 * Only the features above the floor have a gate. `Replica.propose` refuses a command above the level in force, and a restore
 * refuses such a state (`topics/state/levels.ts`). Other code asks for the level only to keep the previous release's behavior,
 * or to refuse a request before it has any effect.
 */

import { ProglogError } from "./errors.ts";

/** The highest level that this version supports. A released level never gets another feature. */
export const FEATURE_LEVEL = 26;

/** The level of the previous release. Older data is raised to it before any partition runs: see `cluster/startup/level-floor.ts`. */
export const LEVEL_FLOOR = 25;

/** The level of each feature above the floor, and its description in `docs/operations/upgrades.md`. */
export const FEATURES = {
  heldErasure: [26, "An unfinished job postpones the erasure of its own key only."],
  keptLetters: [26, "A dead letter keeps its own record instead of its partition."],
  groupTombstones: [26, "New queues do not deliver tombstones."],
  keptTimes: [26, "Moving a consumer group back keeps the new times of its jobs."],
  endedIds: [26, "A deletion ends the record IDs of its key."],
  hiddenJobs: [26, "Readers do not get the delayed records that were canceled."],
  deleteAction: [26, "Erasing needs the action `delete`."],
  keptTombstones: [26, "A Kafka producer's batch with null values stays compressed."],
  wholeTopics: [26, "A request that names a partitioned topic covers all of its partitions."],
  removedTombstones: [26, "In new topics, a tombstone leaves after it has erased its key."],
  keyExpiry: [26, "A key can expire."],
  deletionCause: [26, "`DeleteKeys` begins the erasure of its keys at once."],
  overwriting: [26, "An erasure overwrites records in place."],
  splits: [26, "A topic that is partitioned by key can grow."],
} as const;

type Feature = keyof typeof FEATURES;

export const LEVELS = Object.fromEntries(
  Object.entries(FEATURES).map(([name, [level]]) => [name, level]),
) as Readonly<Record<Feature, number>>;

/**
 * Whether `level` is in force. On a server that starts or lags, it may become true late, but never early. Applying an
 * entry must therefore not depend on it.
 */
export type HasLevel = (level: number) => boolean;

/**
 * Returns FEATURE_LEVEL_LOW if the level in force is below `level`.
 * @param what the end of the sentence that begins with "Cannot"
 */
export function levelRefusal(
  inForce: HasLevel | number,
  level: number,
  what: string,
): ProglogError | undefined {
  if (typeof inForce === "number" ? inForce >= level : inForce(level)) return undefined;
  let featureLevel = typeof inForce === "number" ? inForce : LEVEL_FLOOR;
  if (typeof inForce !== "number") while (inForce(featureLevel + 1)) featureLevel += 1;
  return new ProglogError(
    "FEATURE_LEVEL_LOW",
    `Cannot ${what}: this requires feature level ${level}, but the cluster is at level ${featureLevel}; ` +
      "when all servers run this version, run: proglog cluster upgrade",
    { metadata: { featureLevel, featureLevelMin: level } },
  );
}

/** Throws the result of {@link levelRefusal}, if there is one. */
export function needLevel(inForce: HasLevel | number, level: number, what: string): void {
  const refusal = levelRefusal(inForce, level, what);
  if (refusal !== undefined) throw refusal;
}
