/*
 * Feature levels determine what the servers of a cluster may write, so that the older ones can read it (ADR 14).
 *
 * Each replicated command and each section of a snapshot declares its level beside its tag. `Replica.propose` refuses a
 * command above the level in force, and `topics/state/levels.ts` does the same for restored data. Other code asks for the
 * level only to choose an older format, or to refuse a request before it has any effect.
 */

import type { Codec } from "./codec.ts";
import { ProglogError } from "./errors.ts";

/** The highest level that this version supports. A released level never gets another feature. */
export const FEATURE_LEVEL = 25;

/** The level of the previous release. Older data is raised to it before any partition runs: see `cluster/startup/level-floor.ts`. */
export const LEVEL_FLOOR = 24;

/** The level of each feature, and its description. `docs/operations/upgrades.md` lists those from the floor on. */
export const FEATURES = {
  initial: [
    1,
    "Topics, replication and idempotent producers. Reading by key also works at this level, on 0.2.0 or later.",
  ],
  versionGuard: [2, "Servers that do not support the cluster's level are refused."],
  timeResets: [2, "Append times are reset after a wrong clock."],
  largeClusters: [2, "More than 64 servers, and snapshots larger than one message."],
  journalRecovery: [2, "Faster topic creation, and detection of a journal that has lost its end."],
  access: [3, "Tokens and grants."],
  keys: [
    4,
    "Consumer groups, conditional appends on keys, scopes for fencing tokens, and compaction.",
  ],
  restore: [5, "Restoring topics from an archive."],
  statePieces: [6, "Restoring a topic whose state is larger than one request."],
  partLists: [6, "Archive format 2."],
  leaveBehind: [
    7,
    "Records that are blocked behind a dead letter do not count toward `max_open_records`.",
  ],
  idBase: [8, "Producer epochs and delivery IDs differ between topics with the same name."],
  skippedIds: [8, "The cluster metadata records the topic IDs that restores skip."],
  partitions: [9, "Partitioned topics, and topic names as wide as Kafka's."],
  narrowGrants: [
    9,
    "The actions `read`, `append` and `work`, and grants on keys and on consumer groups.",
  ],
  namedIssuers: [9, "Named JWT issuers."],
  tickets: [9, "Tickets."],
  recordOptions: [9, "Delayed records, record IDs, and the setting `stamp-writer`."],
  manyGroups: [9, "More than 100 consumer groups on a topic."],
  kafka: [
    10,
    "Kafka's protocol, and restoring a topic that has Kafka's producers or committed offsets.",
  ],
  kafkaSettings: [11, "Kafka's topic settings are stored as they were given."],
  kafkaIdleProducers: [11, "Kafka's producers have a memory budget."],
  stateObjects: [
    12,
    "An upload to the archive contains only the changed part of a large topic state.",
  ],
  exactRestore: [
    12,
    "A restored topic gets the first offset and the compaction point of its original.",
  ],
  doubtedClock: [12, "A wrong clock does not expire record IDs or remove tokens."],
  archiveState: [
    12,
    "The cluster knows its continuous archive, and how far each topic is archived.",
  ],
  erasure: [12, "Compaction erases the copies of delayed records."],
  compression: [13, "The topic setting `compression`."],
  jobs: [
    14,
    "Consumer groups store the details of failures, and allow more than 100 attempts. Delayed records and records that await a retry can be canceled.",
  ],
  shareGroups: [
    14,
    "Kafka's share groups, and names of consumer groups with capitals or more than 64 characters.",
  ],
  appendTime: [14, "Kafka's `LogAppendTime`."],
  growth: [14, "Adding partitions."],
  transactions: [15, "Transactions, and the topic setting `transactions`."],
  retention: [16, "Retention uses replicated sizes and defaults."],
  sparseCopy: [16, "Copies and restores keep removed records as runs."],
  numberedVisits: [16, "Each start of a server is recorded in a new object of the archive."],
  keptFences: [16, "A fenced Kafka producer stays fenced when its transactional ID is evicted."],
  keptCommitIds: [16, "The ID of a retried native transaction is not evicted."],
  pinnedPlacement: [17, "Replicas that share a zone or a machine are moved apart automatically."],
  delegation: [
    17,
    "A native transaction without deliveries is decided by its most replicated partition.",
  ],
  systemVoters: [
    17,
    "The system partitions have up to seven voters, as soon as all servers support this level.",
  ],
  queues: [
    18,
    "Consumer groups isolate records that crash their workers, hold more dead letters, and can be paused. Single jobs can be inspected, awaited, canceled or rescheduled. Stored schedules, and the settings `max-expiries`, `decode-grace` and `dead-letter-hold`.",
  ],
  cuts: [19, "Backups have consistent cuts across partitions."],
  stagedEffects: [
    19,
    "Transactions can have delays and record IDs, and the most replicated output decides those of workers.",
  ],
  packedProducers: [19, "Finished transactions need less memory."],
  budgets: [
    19,
    "A transaction that has begun can exceed the limits of a partition, and changes of jobs have a memory budget.",
  ],
  externalAddress: [19, "Servers know each other's external addresses."],
  groupQuotas: [20, "The group settings `max-concurrency`, `max-rate` and `rate-period`."],
  permanentFailures: [20, "A permanent failure counts among the attempts of its dead letter."],
  runningCancellation: [21, "Running jobs can be canceled."],
  longRatePeriod: [21, "`rate-period` can exceed an hour."],
  repeatedReplacement: [
    22,
    "A corrupt replica is also replaced while its topic's replicas change.",
  ],
  keyIndex: [22, "All replicas of a topic that is read by key keep its index."],
  batchRenewal: [
    22,
    "A lease is renewed while one of its jobs is being canceled, if it has others.",
  ],
  lossCounts: [23, "Blocked records count as lost to retention."],
  keyIndexSetting: [23, "The topic setting `key-index`."],
  shortenedLeases: [23, "A renewal shortens a running lease if `lease` was lowered."],
  prefixes: [24, "Reads by key prefix, lists of keys, and the topic setting `prefix-delimiter`."],
  keyErasure: [24, "The topic setting `erase-deleted-keys`."],
  keptJobs: [25, "Moving a consumer group back keeps its unfinished jobs."],
} as const;

type Feature = keyof typeof FEATURES;

export const LEVELS = Object.fromEntries(
  Object.entries(FEATURES).map(([name, [level]]) => [name, level]),
) as Readonly<Record<Feature, number>>;

/** The declaration of a replicated command. */
export type CommandFormat = readonly [tag: number, fields: Codec<object>, level: number];

export type CommandFormats = Readonly<Record<string, CommandFormat>>;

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
  let featureLevel = LEVELS.initial;
  if (typeof inForce === "number") featureLevel = Math.max(featureLevel, inForce);
  else while (inForce(featureLevel + 1)) featureLevel += 1;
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
