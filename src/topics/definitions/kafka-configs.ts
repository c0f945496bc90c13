import { DAY_MS } from "../../base/units.ts";

/*
 * The settings that Kafka's clients have given for a topic ("configs"), as text among the topic's settings. Most of them
 * take effect through one of our own settings, which changes in the same command. Our own API changes only that setting,
 * so a text counts only while it agrees with it. `kafka/admin/config-table.ts` defines the valid values.
 */

/** In the order of their tags, so a name is never removed, and a new one goes to the end. */
export const KAFKA_CONFIG_NAMES = [
  "cleanup.policy",
  "retention.ms",
  "retention.bytes",
  "min.compaction.lag.ms",
  "max.compaction.lag.ms",
  "delete.retention.ms",
  "segment.bytes",
  "max.message.bytes",
  "segment.ms",
  "min.cleanable.dirty.ratio",
  "min.insync.replicas",
  "unclean.leader.election.enable",
  "message.timestamp.type",
  "message.timestamp.before.max.ms",
  "message.timestamp.after.max.ms",
  "message.timestamp.difference.max.ms",
  "max.decompressed.message.bytes",
  "remote.storage.enable",
  "errors.deadletterqueue.group.enable",
  "compression.type",
  "compression.gzip.level",
  "compression.lz4.level",
  "compression.zstd.level",
  "file.delete.delay.ms",
  "flush.messages",
  "flush.ms",
  "follower.replication.throttled.replicas",
  "index.interval.bytes",
  "leader.replication.throttled.replicas",
  "local.retention.bytes",
  "local.retention.ms",
  "message.downconversion.enable",
  "message.format.version",
  "preallocate",
  "remote.copy.lag.bytes",
  "remote.copy.lag.ms",
  "remote.log.copy.disable",
  "remote.log.delete.on.disable",
  "segment.index.bytes",
  "segment.jitter.ms",
] as const;

export type KafkaConfigName = (typeof KAFKA_CONFIG_NAMES)[number];

export type KafkaConfigs = Readonly<Partial<Record<KafkaConfigName, string>>>;

/** The longest value of a config, in ASCII characters. */
const KAFKA_CONFIG_LENGTH_MAX = 32;
/** The same for the two lists of throttled replicas. */
const KAFKA_REPLICA_LIST_LENGTH_MAX = 960;

/** Kafka's defaults of `segment.ms` and `min.cleanable.dirty.ratio`. */
export const SEGMENT_MS_DEFAULT = 7 * DAY_MS;
export const DIRTY_RATIO_DEFAULT = 0.5;

const NAMES: ReadonlySet<string> = new Set(KAFKA_CONFIG_NAMES);

export function isKafkaConfigName(name: string): name is KafkaConfigName {
  return NAMES.has(name);
}

export function kafkaConfigLengthMax(name: KafkaConfigName): number {
  return name.endsWith(".replicas") ? KAFKA_REPLICA_LIST_LENGTH_MAX : KAFKA_CONFIG_LENGTH_MAX;
}

/** The names and values of the configs among a topic's settings. */
export function kafkaConfigsOf(settings: KafkaConfigs): [KafkaConfigName, string][] {
  return KAFKA_CONFIG_NAMES.flatMap((name): [KafkaConfigName, string][] => {
    const value = settings[name];
    return value === undefined ? [] : [[name, value]];
  });
}

/** Our settings that Kafka's `cleanup.policy` stands for. */
interface Cleanup extends KafkaConfigs {
  readonly compaction: number;
  readonly retentionAgeMs: number;
  readonly retentionBytes: number;
}

/** The `cleanup.policy` that describes what the topic does: the one that was given, unless that is out of date. */
export function cleanupPolicyOf(settings: Cleanup): string {
  const { compaction, retentionAgeMs, retentionBytes, "cleanup.policy": given } = settings;
  const hasLimit = retentionAgeMs > 0 || retentionBytes > 0;
  const isCurrent =
    given !== undefined &&
    given.includes("compact") === (compaction === 1) &&
    (given.includes("delete") || !hasLimit);
  if (isCurrent) return given;
  if (compaction === 0) return "delete";
  return hasLimit ? "compact,delete" : "compact";
}

export function segmentMsOf(settings: KafkaConfigs): number {
  const value = Number(settings["segment.ms"]);
  return value >= 1 ? value : SEGMENT_MS_DEFAULT;
}

export function dirtyRatioOf(settings: KafkaConfigs): number {
  const value = Number(settings["min.cleanable.dirty.ratio"]);
  return value >= 0 && value <= 1 ? value : DIRTY_RATIO_DEFAULT;
}

/** Whether Kafka's clients see append times as the timestamps of records. The stored records are the same either way. */
export function showsAppendTime(settings: KafkaConfigs): boolean {
  return settings["message.timestamp.type"] === "LogAppendTime";
}
