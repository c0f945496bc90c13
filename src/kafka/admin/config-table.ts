import { hasKafkaSchedule } from "../../base/kafka-schedule.ts";
import { TOPIC_SETTINGS } from "../../base/setting-definitions.ts";
import type { TopicEnvironment } from "../../service/kafka/topics.ts";
import {
  cleanupPolicyOf,
  DIRTY_RATIO_DEFAULT,
  type KafkaConfigName,
  SEGMENT_MS_DEFAULT,
} from "../../topics/definitions/kafka-configs.ts";
import type { EffectiveSettings, TopicSettingName } from "../../topics/definitions/settings.ts";

/* Kafka's topic settings ("configs"), and what each of them means here. docs/reference/kafka-settings.md explains it. */

export type ConfigType = "boolean" | "string" | "int" | "long" | "double" | "list";

/** The topic that a config belongs to. */
export interface ConfigScope {
  readonly settings: EffectiveSettings;
  readonly environment: TopicEnvironment;
}

export interface Config {
  readonly type: ConfigType;
  /** The lowest number that is valid. Default: 0. */
  readonly min?: number;
  /** The only words that are valid. */
  readonly words?: readonly string[];
  /** Our setting through which the value takes effect. */
  readonly setting?: { readonly name: TopicSettingName; convert(value: string): number };
  /** Says why a valid value cannot be honoured, or returns undefined if it can. */
  readonly refuse?: (value: string, scope: ConfigScope) => string | undefined;
  /** The value that applies unless the config was set. If this is absent, DescribeConfigs omits an unset config, as Kafka 4 does. */
  readonly show?: (scope: ConfigScope) => string;
  /** The broker's config that is the default of this one. */
  readonly brokerName?: string;
}

/** Kafka's way to say "no limit". */
const LONG_MAX = "9223372036854775807";

const { maxRecordBytes: RECORD_BYTES, retentionAgeMs: AGE } = TOPIC_SETTINGS;

export const CLEANUP_POLICY: KafkaConfigName = "cleanup.policy";

/** The configs that apply only while the policy includes `delete`, and our settings for them. */
export const RETENTION_LIMITS = [
  ["retention.ms", "retentionAgeMs"],
  ["retention.bytes", "retentionBytes"],
] as const;

/** The items of a config of the type `list`. */
export function itemsOf(value: string): string[] {
  return value.trim() === "" ? [] : value.split(",").map((item) => item.trim());
}

/** A number that is stored in one of our settings, which may have a smaller range. */
function clamped(type: ConfigType, as: TopicSettingName, brokerName: string): Config {
  const rule = TOPIC_SETTINGS[as];
  const convert = (text: string) => {
    const value = Number(text);
    return value === 0 && "orZero" in rule ? 0 : Math.min(Math.max(value, rule.min), rule.max);
  };
  return {
    type,
    brokerName,
    setting: { name: as, convert },
    show: ({ settings }) => `${settings[as]}`,
  };
}

/** A limit that our 0 switches off. So Kafka's 0 becomes the lowest limit that we have. @param off Kafka's value for none */
function limit(as: TopicSettingName, off: string, brokerName: string): Config {
  const { min, max } = TOPIC_SETTINGS[as];
  const convert = (text: string) => {
    const value = Number(text);
    return value < 0 || value > max ? 0 : Math.max(value, min, 1);
  };
  return {
    type: "long",
    min: off === LONG_MAX ? 1 : -1,
    brokerName,
    setting: { name: as, convert },
    show: ({ settings }) => (settings[as] === 0 ? off : `${settings[as]}`),
  };
}

/** A config of which only one value can be honoured. */
function fixed(type: ConfigType, only: string, why: string): Config {
  return { type, refuse: (value) => (value === only ? undefined : why), show: () => only };
}

/** A config of which every value can be honoured, because it changes nothing that a client can see. */
function inert(type: ConfigType, fallback: string, brokerName?: string, min = 0): Config {
  return { type, min, show: () => fallback, ...(brokerName !== undefined && { brokerName }) };
}

/** The maximum lag does not apply to a conflict window that compaction skips, and the minimum lag takes precedence. */
const MAX_LAG: Config = {
  ...limit("compactionMaxLagMs", LONG_MAX, "log.cleaner.max.compaction.lag.ms"),
  refuse: (_value, { settings: { compactionMaxLagMs: maxMs, compactionMinLagMs: minMs } }) =>
    maxMs > 0 && maxMs < minMs
      ? `it must not be below min.compaction.lag.ms, which is ${minMs}`
      : undefined,
  show({ settings }) {
    const { compaction, compactionMaxLagMs, compactionMinLagMs, conflictWindowRecords } = settings;
    const isSpared = compaction === 1 && conflictWindowRecords > 1 && !hasKafkaSchedule(settings);
    if (isSpared || compactionMaxLagMs === 0) return LONG_MAX;
    return `${Math.max(compactionMaxLagMs, compactionMinLagMs)}`;
  },
};

const ANY_TIMESTAMP: Config = {
  type: "long",
  refuse: (value) => (Number(value) > AGE.max ? undefined : "proglog does not limit timestamps"),
};

function majorityOf(voterCount: number): number {
  return Math.floor(voterCount / 2) + 1;
}

const MIN_IN_SYNC: Config = {
  type: "int",
  min: 1,
  brokerName: "min.insync.replicas",
  refuse(value, { environment, settings: { replicationFactor } }) {
    const [now, eventually] = environment.voterCounts(replicationFactor);
    // As in Kafka, a value above the number of replicas means all of them.
    const demands = [
      { voters: now, copies: Math.min(Number(value), now) },
      { voters: eventually, copies: Math.min(Number(value), replicationFactor) },
    ];
    const unmet = demands.find(({ copies, voters }) => copies > majorityOf(voters));
    if (unmet === undefined) return undefined;
    return `a write is acknowledged when a majority of the voting replicas has synced it, which is ${majorityOf(unmet.voters)} of ${unmet.voters}`;
  },
  show: ({ environment, settings }) =>
    `${majorityOf(environment.voterCounts(settings.replicationFactor)[0])}`,
};

export const CONFIGS: Readonly<Record<KafkaConfigName, Config>> = {
  // These take effect through our settings. `config-changes.ts` has the rules that involve several of them, and
  // `compression-type.ts` those for compression.
  "cleanup.policy": {
    type: "list",
    words: ["compact", "delete"],
    brokerName: "log.cleanup.policy",
    setting: { name: "compaction", convert: (value) => Number(itemsOf(value).includes("compact")) },
    show: ({ settings }) => cleanupPolicyOf(settings),
  },
  "retention.ms": limit("retentionAgeMs", "-1", "log.retention.ms"),
  "retention.bytes": limit("retentionBytes", "-1", "log.retention.bytes"),
  "min.compaction.lag.ms": clamped(
    "long",
    "compactionMinLagMs",
    "log.cleaner.min.compaction.lag.ms",
  ),
  "max.compaction.lag.ms": MAX_LAG,
  "delete.retention.ms": clamped("long", "deletionRetentionMs", "log.cleaner.delete.retention.ms"),
  "segment.bytes": { ...clamped("int", "maxSegmentBytes", "log.segment.bytes"), min: 1 },
  "max.message.bytes": {
    ...clamped("int", "maxRecordBytes", "message.max.bytes"),
    refuse: (value) =>
      Number(value) >= RECORD_BYTES.min && Number(value) <= RECORD_BYTES.max
        ? undefined
        : `must be ${RECORD_BYTES.min} to ${RECORD_BYTES.max}`,
  },
  "compression.type": {
    type: "string",
    words: ["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"],
    brokerName: "compression.type",
    show: ({ settings }) => (settings.compression === 1 ? "producer" : "uncompressed"),
  },

  // Compaction and retention read these themselves.
  "segment.ms": {
    type: "long",
    min: 1,
    brokerName: "log.roll.ms",
    show: ({ settings }) =>
      settings.compaction === 1 && !hasKafkaSchedule(settings) ? LONG_MAX : `${SEGMENT_MS_DEFAULT}`,
  },
  "min.cleanable.dirty.ratio": {
    type: "double",
    brokerName: "log.cleaner.min.cleanable.ratio",
    show: () => `${DIRTY_RATIO_DEFAULT}`,
  },

  // The APIs that return timestamps read this themselves.
  "message.timestamp.type": {
    type: "string",
    words: ["CreateTime", "LogAppendTime"],
    brokerName: "log.message.timestamp.type",
    show: () => "CreateTime",
  },

  // Accepted only with the values that describe what the server does anyway.
  "min.insync.replicas": MIN_IN_SYNC,
  "unclean.leader.election.enable": {
    ...fixed(
      "boolean",
      "false",
      "a replica that lacks acknowledged records never becomes the leader",
    ),
    brokerName: "unclean.leader.election.enable",
  },
  "message.timestamp.before.max.ms": {
    ...ANY_TIMESTAMP,
    brokerName: "log.message.timestamp.before.max.ms",
    show: () => LONG_MAX,
  },
  "message.timestamp.after.max.ms": {
    ...ANY_TIMESTAMP,
    brokerName: "log.message.timestamp.after.max.ms",
    show: () => LONG_MAX,
  },
  "message.timestamp.difference.max.ms": ANY_TIMESTAMP,
  "max.decompressed.message.bytes": {
    ...inert("int", "2147483639", "max.decompressed.message.bytes"),
    refuse: (value, { settings }) =>
      Number(value) >= settings.maxRecordBytes
        ? undefined
        : "set max.message.bytes instead, which limits each record after decompression",
  },
  "remote.storage.enable": fixed("boolean", "false", "proglog has no tiered storage"),
  "errors.deadletterqueue.group.enable": fixed(
    "boolean",
    "false",
    "a group keeps its dead letters itself, and does not copy them to a topic",
  ),

  // These tune Kafka's files, or features that are refused above. No value changes what is kept or guaranteed.
  "compression.gzip.level": inert("int", "-1", "compression.gzip.level", -1),
  "compression.lz4.level": inert("int", "9", "compression.lz4.level"),
  "compression.zstd.level": inert("int", "3", "compression.zstd.level", -131_072),
  "file.delete.delay.ms": inert("long", "60000", "log.segment.delete.delay.ms"),
  "flush.messages": inert("long", LONG_MAX, "log.flush.interval.messages"),
  "flush.ms": inert("long", LONG_MAX, "log.flush.interval.ms"),
  "follower.replication.throttled.replicas": inert("list", ""),
  "index.interval.bytes": inert("int", "4096", "log.index.interval.bytes"),
  "leader.replication.throttled.replicas": inert("list", ""),
  "local.retention.bytes": inert("long", "-2", "log.local.retention.bytes", -2),
  "local.retention.ms": inert("long", "-2", "log.local.retention.ms", -2),
  "message.downconversion.enable": { type: "boolean" },
  "message.format.version": { type: "string" },
  preallocate: inert("boolean", "false", "log.preallocate"),
  "remote.copy.lag.bytes": inert("long", "-1", "log.remote.copy.lag.bytes", -1),
  "remote.copy.lag.ms": inert("long", "0", "log.remote.copy.lag.ms", -1),
  "remote.log.copy.disable": inert("boolean", "false"),
  "remote.log.delete.on.disable": inert("boolean", "false"),
  "segment.index.bytes": inert("int", "10485760", "log.index.size.max.bytes"),
  "segment.jitter.ms": inert("long", "0", "log.roll.jitter.ms"),
};
