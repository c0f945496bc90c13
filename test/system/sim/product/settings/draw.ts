/* The values that the model draws for each setting. The types require an entry for every setting of the product's tables. */
import {
  GROUP_SETTINGS,
  type SettingDefinitions,
  TOPIC_SETTINGS,
} from "../../../../../src/base/setting-definitions.ts";
import { DAY_MS, KIB, MIB } from "../../../../../src/base/units.ts";
import {
  KAFKA_CONFIG_NAMES,
  type KafkaConfigName,
} from "../../../../../src/topics/definitions/kafka-configs.ts";
import {
  type GroupSettingName,
  ORDER_PER_KEY,
  ORDER_TOTAL,
  type TopicSettingName,
} from "../../../../../src/topics/definitions/settings.ts";
import type { ActorContext } from "../actor-context.ts";
import { DELIMITERS } from "../keys/names.ts";

/** A value that is repeated is drawn more often. A single value takes no draw. */
type Choices<Name extends string> = Readonly<Record<Name, readonly [number, ...number[]]>>;

export type TopicChoices = Choices<TopicSettingName>;
export type TopicValues = Readonly<Record<TopicSettingName, number>>;
export type GroupValues = Readonly<Record<GroupSettingName, number>>;

/** The limits are so low that a run reaches them. */
export const TOPIC_CHOICES: TopicChoices = {
  partitions: [1, 1, 2],
  partitioning: [0, 1],
  maxRecordBytes: [KIB, MIB],
  maxSegmentBytes: [KIB, 2 * KIB, 4 * KIB, 64 * MIB],
  maxSegmentRecords: [8, 64, 1_048_576],
  retentionAgeMs: [0, 0, 0, 90_000, DAY_MS],
  retentionBytes: [0, 2 * KIB, 4 * KIB, 8 * KIB, 16 * KIB],
  replicationFactor: [1, 2, 3, 3, 5],
  conflictWindowRecords: [1, 1, 4, 20, 32_768],
  compaction: [0, 1, 1, 1],
  compactionMinLagMs: [0, 0, 0, 3_000, 3_000, DAY_MS],
  compactionMaxLagMs: [0, 1_000, 1_000, 3_000, 3_000],
  deletionRetentionMs: [0, 1_000, DAY_MS],
  keyTtlMs: [0, 0, 2_000, DAY_MS],
  maxDelayMs: [0, 1_000, DAY_MS],
  deduplicationWindowMs: [1_000, DAY_MS],
  stampWriter: [0, 1],
  compression: [0, 1],
  transactions: [0, 1],
  keyIndex: [0, 1, 2],
  prefixDelimiter: [0, ...DELIMITERS.map((one) => one.charCodeAt(0))],
  eraseDeletedKeys: [0, 1, 2],
};

/** Half of the runs draw from these, because compaction and a size limit seldom both take effect otherwise. */
export const COMPACTED_CHOICES: TopicChoices = {
  ...TOPIC_CHOICES,
  maxSegmentBytes: [KIB, 2 * KIB],
  retentionAgeMs: [0, DAY_MS],
  retentionBytes: [4 * KIB, 8 * KIB],
  conflictWindowRecords: [1, 4],
  compaction: [1, 1],
  compactionMinLagMs: [0, 1_000],
  compactionMaxLagMs: [1_000, 3_000],
};

/** Replaces the choices for prefixes, erasure and expiry in the runs without them. */
export const WITHOUT_KEY_FEATURES = {
  prefixDelimiter: [0],
  eraseDeletedKeys: [0],
  keyTtlMs: [0],
} as const;

const GROUP_CHOICES: Choices<GroupSettingName> = {
  order: [0, 1, 2],
  leaseMs: [1_000, 10_000],
  attemptsMax: [1, 2, 100],
  retryDelayMs: [0, 200],
  openMax: [2, 20, 1_000],
  deadLettersMax: [1, 1_000],
  keysBehindMax: [1, 10_000],
  continuesPastDeadLetters: [0, 1],
  holdsRetention: [0, 1],
  // These runs wait for the group to finish. Those of `actors/queues.ts` pause it.
  paused: [0, 0],
  expiriesMax: [1, 100],
  decodeGraceMs: [0, 1_000],
  deadLetterHoldMs: [0, 86_400_000],
  concurrencyMax: [0, 0, 2, 20],
  rateMax: [0, 0, 50],
  ratePeriodMs: [1_000, 2_000, DAY_MS],
  skipsTombstones: [0, 1],
};

/** The other configs are only stored, or take effect through a setting above. */
const KAFKA_VALUES: Partial<Record<KafkaConfigName, string>> = {
  "cleanup.policy": "compact,delete",
  "segment.ms": "2000",
  "min.cleanable.dirty.ratio": "0.1",
  "message.timestamp.type": "LogAppendTime",
};

const CHANGE_PROBABILITY = 0.3;

/** Draws every setting, or changes some of `old`. */
function draw<Name extends string>(
  world: ActorContext,
  table: SettingDefinitions<Name>,
  choices: Choices<Name>,
  old?: Readonly<Record<Name, number>>,
): Record<Name, number> {
  const entries = (Object.keys(table) as Name[]).map((name) => {
    if (choices[name].length === 1) return [name, choices[name][0]];
    const isKept = old && (table[name].isFixed || !world.chance(CHANGE_PROBABILITY));
    return [name, isKept ? old[name] : world.pick(choices[name])];
  });
  return Object.fromEntries(entries);
}

export function drawTopic(
  world: ActorContext,
  choices: TopicChoices,
  old?: TopicValues,
): TopicValues {
  const values = draw(world, TOPIC_SETTINGS, choices, old);
  return values.partitions === 1 ? { ...values, partitioning: 0 } : values;
}

export function drawGroup(world: ActorContext, topic: TopicValues, old?: GroupValues): GroupValues {
  const values = draw(world, GROUP_SETTINGS, GROUP_CHOICES, old);
  // A run lasts only for minutes.
  if (values.ratePeriodMs === DAY_MS && values.rateMax > 0) values.rateMax = DAY_MS / 20;
  const isRefused = topic.partitions > 1 && values.order === ORDER_TOTAL;
  return isRefused ? { ...values, order: ORDER_PER_KEY } : values;
}

export function drawKafkaConfigs(world: ActorContext): string[] {
  return KAFKA_CONFIG_NAMES.filter(() => world.chance(0.1)).map(
    (name) => `${name}=${KAFKA_VALUES[name] ?? 1}`,
  );
}

/** The values of `next` that differ from `old`. */
export function changesOf<Values extends TopicValues | GroupValues>(
  old: Values,
  next: Values,
): Partial<Values> {
  const changed = Object.entries(next).filter(
    ([name, value]) => old[name as keyof Values] !== value,
  );
  return Object.fromEntries(changed) as Partial<Values>;
}
