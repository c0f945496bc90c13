import { type ByteReader, type ByteWriter, NewerFormatError } from "../base/bytes.ts";
import { ProglogError } from "../base/errors.ts";
import { PARTITION_COUNT_MAX } from "../base/partitions.ts";
import { DAY_MS, GIB, KIB, MIB, printSetting } from "../base/units.ts";
import {
  isKafkaConfigName,
  KAFKA_CONFIG_NAMES,
  type KafkaConfigName,
  type KafkaConfigs,
  kafkaConfigLengthMax,
} from "./kafka-configs.ts";

interface SettingRule {
  /** What stands for it in commands and states: never changed, never used again. */
  readonly tag: number;
  /** The range, both ends included. */
  readonly min: number;
  readonly max: number;
  /** 0 is allowed too, and means off. */
  readonly orZero?: true;
  readonly fallback: number;
  /** Feature level without which it cannot be set; default 1. */
  readonly level?: number;
}

/** A setting whose value is a text of printable ASCII characters. It has no default. */
interface TextRule {
  readonly tag: number;
  readonly lengthMax: number;
}

/** Numbers by the names `N`, and texts by the names `T`. Absent: the default applies. */
type Values<N extends string, T extends string = never> = Readonly<
  Partial<Record<N, number>> & Partial<Record<T, string>>
>;

/** The settings of topics, or those of groups: how they are checked, changed and stored. */
class SettingTable<N extends string, T extends string = never> {
  /** By rising tag. */
  readonly names: readonly (N | T)[];
  readonly fallbacks: Readonly<Record<N, number>>;
  readonly #rules: Readonly<Record<N | T, SettingRule | TextRule>>;
  readonly #owner: string;

  /**
   * @param rules by rising tag
   * @param owner "topic" or "group", for errors
   * @param textRules by rising tag, after those of `rules`
   */
  constructor(
    rules: Readonly<Record<N, SettingRule>>,
    owner: string,
    textRules: Readonly<Record<T, TextRule>>,
  ) {
    this.#rules = { ...rules, ...textRules };
    this.#owner = owner;
    this.names = Object.keys(this.#rules) as (N | T)[];
    const fallbacks = (Object.keys(rules) as N[]).map((name) => [name, rules[name].fallback]);
    this.fallbacks = Object.fromEntries(fallbacks) as Record<N, number>;
  }

  /** `settings` with `changes` made and the names in `cleared` gone; a name in both is cleared. */
  change(settings: Values<N, T>, changes: Values<N, T>, cleared: readonly (N | T)[]): Values<N, T> {
    const result: Partial<Record<N | T, unknown>> = { ...settings, ...changes };
    for (const name of cleared) delete result[name];
    return result as Values<N, T>;
  }

  /**
   * Checks every value that is set, and drops names that are there but undefined.
   * @throws SETTING_INVALID with the name in the metadata
   */
  check(settings: Values<N, T>): Values<N, T> {
    const result: Partial<Record<N | T, unknown>> = {};
    for (const name of this.names) {
      const value: unknown = settings[name];
      if (value === undefined) continue;
      const rule: SettingRule | TextRule = this.#rules[name];
      if ("lengthMax" in rule) checkText(name, rule, value as string);
      else if (!isAllowed(rule, value as number)) throw settingError(name, rule, value as number);
      result[name] = value;
    }
    return result as Values<N, T>;
  }

  /** Bytes: `[count varint]` then per setting, by rising tag, `[tag varint][value: varint or text]`. */
  write(writer: ByteWriter, settings: Values<N, T>): void {
    const set = this.names.filter((name) => settings[name] !== undefined);
    writer.varint(set.length);
    for (const name of set) {
      const value: unknown = settings[name];
      writer.varint(this.#rules[name].tag);
      if (typeof value === "string") writer.text(value);
      else writer.varint(value as number);
    }
  }

  /** Reads what {@link write} wrote. @throws NewerFormatError also for an unknown tag */
  read(reader: ByteReader): Values<N, T> {
    const result: Partial<Record<N | T, unknown>> = {};
    for (let left = reader.varint(); left > 0; left -= 1) {
      const name = this.#readName(reader);
      result[name] = "lengthMax" in this.#rules[name] ? reader.text() : reader.varint();
    }
    return result as Values<N, T>;
  }

  /** Bytes: `[count varint]` then the tags. */
  writeNames(writer: ByteWriter, names: readonly (N | T)[]): void {
    writer.varint(names.length);
    for (const name of names) writer.varint(this.#rules[name].tag);
  }

  readNames(reader: ByteReader): (N | T)[] {
    const names: (N | T)[] = [];
    for (let left = reader.varint(); left > 0; left -= 1) names.push(this.#readName(reader));
    return names;
  }

  #readName(reader: ByteReader): N | T {
    const tag = reader.varint();
    const name = this.names.find((candidate) => this.#rules[candidate].tag === tag);
    if (name !== undefined) return name;
    throw new NewerFormatError(`A ${this.#owner} setting has the unknown tag ${tag}`);
  }
}

function checkText(name: string, { lengthMax }: TextRule, value: string): void {
  if (value.length <= lengthMax && /^[ -~]*$/.test(value)) return;
  const message = `Cannot set ${name}: its value must have at most ${lengthMax} ASCII characters`;
  throw new ProglogError("SETTING_INVALID", message, { metadata: { field: name } });
}

function isAllowed(rule: SettingRule, value: number): boolean {
  if (!Number.isSafeInteger(value)) return false;
  if (value === 0 && rule.orZero === true) return true;
  return value >= rule.min && value <= rule.max;
}

function settingError(name: string, rule: SettingRule, value: number): ProglogError {
  const off = rule.orZero === true ? "0 or " : "";
  const [given, min, max] = [value, rule.min, rule.max].map((one) => printSetting(name, one));
  return new ProglogError(
    "SETTING_INVALID",
    `Cannot set ${name} to ${given}: must be ${off}${min} to ${max}`,
    { metadata: { field: name, value, min: rule.min, max: rule.max } },
  );
}

/** 100,000 days: no sum of a time and an age leaves the safe integers. */
const AGE = { min: 1_000, max: 100_000 * DAY_MS, orZero: true } as const;

/** The hash of a key determines its partition; clients choose the partitions. */
export const PARTITIONED_BY_KEY = 0;
export const PARTITIONED_BY_CLIENT = 1;

/**
 * Every setting of a topic, its range (both ends included) and the default unless configured. The
 * server's settings for topics that do not say take the same ranges from here.
 */
export const TOPIC_SETTINGS = {
  /** Largest record in bytes, with what the server adds to it (ENVELOPE_BYTES_MAX). */
  maxRecordBytes: { tag: 1, min: KIB, max: 100 * MIB, fallback: MIB },
  /** A segment is closed when its store reaches so many bytes, or when it has so many records. */
  maxSegmentBytes: { tag: 2, min: KIB, max: GIB, fallback: 64 * MIB },
  maxSegmentRecords: { tag: 3, min: 1, max: 16_777_216, fallback: 1_048_576 },
  /** Records may be removed so many milliseconds after they were appended; 0: never by age. */
  retentionAgeMs: { tag: 4, ...AGE, fallback: 0 },
  /** The oldest records may be removed when the topic is larger on disk; 0: never by size. */
  retentionBytes: { tag: 5, min: 0, max: Number.MAX_SAFE_INTEGER, fallback: 0 },
  /** Servers that hold the topic: a target. */
  replicationFactor: { tag: 6, min: 1, max: 7, fallback: 3 },
  /**
   * Conditions over keys can look back on so many of the last records. Outcomes depend on it, so the fallback never
   * changes, and no server can be configured to another one.
   */
  conflictWindowRecords: { tag: 7, min: 1, max: 1_048_576, fallback: 32_768, level: 4 },
  /** 1: of each key only the latest record is kept; 0: all are. */
  compaction: { tag: 8, min: 0, max: 1, fallback: 0, level: 4 },
  /** Records that are younger, in milliseconds, are not compacted. */
  compactionMinLagMs: { tag: 9, ...AGE, fallback: 0, level: 4 },
  /** Compaction begins when a record has waited for it so long, in milliseconds; 0: only when it is worth while. */
  compactionMaxLagMs: { tag: 10, ...AGE, fallback: 7 * DAY_MS, level: 4 },
  /** How long a deletion mark stays for readers, in milliseconds, after what it deletes is gone. */
  deletionRetentionMs: { tag: 11, ...AGE, fallback: DAY_MS, level: 4 },
  /** How long record IDs are remembered, in milliseconds. Outcomes depend on it, so the fallback never changes. */
  deduplicationWindowMs: { tag: 12, min: AGE.min, max: AGE.max, fallback: DAY_MS, level: 9 },
  /** 1: every record gets a header that names its writer. Outcomes depend on it, so the fallback never changes. */
  stampWriter: { tag: 13, min: 0, max: 1, fallback: 0, level: 9 },
  /** The longest delay of a record, in milliseconds; 0: delayed records are refused. */
  maxDelayMs: { tag: 14, ...AGE, fallback: 30 * DAY_MS, level: 9 },
  /** It never changes. Only the partitions of a partitioned topic have this setting and the next. */
  partitions: { tag: 15, min: 1, max: PARTITION_COUNT_MAX, fallback: 1, level: 9 },
  /** {@link PARTITIONED_BY_KEY} or {@link PARTITIONED_BY_CLIENT}. It never changes. */
  partitioning: { tag: 16, min: 0, max: 1, fallback: PARTITIONED_BY_KEY, level: 9 },
} as const satisfies Record<string, SettingRule>;

export type TopicSettingName = keyof typeof TOPIC_SETTINGS;

/** One of our settings, or a config that a Kafka client has given. */
export type StoredSettingName = TopicSettingName | KafkaConfigName;

/** Settings of one topic. Absent: the default applies. */
export type TopicSettings = Values<TopicSettingName, KafkaConfigName>;

/** Settings with all defaults filled in. */
export type EffectiveSettings = Readonly<Record<TopicSettingName, number>> & KafkaConfigs;

/** The tag of the first of {@link KAFKA_CONFIG_NAMES}, and the feature level that all of them need. */
const KAFKA_CONFIGS = { firstTag: 1_000, level: 11 } as const;

export const TOPIC_SETTING_TABLE = new SettingTable<TopicSettingName, KafkaConfigName>(
  TOPIC_SETTINGS,
  "topic",
  Object.fromEntries(
    KAFKA_CONFIG_NAMES.map((name, index) => [
      name,
      { tag: KAFKA_CONFIGS.firstTag + index, lengthMax: kafkaConfigLengthMax(name) },
    ]),
  ) as Record<KafkaConfigName, TextRule>,
);

/** What applies where neither the topic nor the server's configuration says otherwise. */
export const DEFAULT_TOPIC_SETTINGS: EffectiveSettings = TOPIC_SETTING_TABLE.fallbacks;

/** Fills what `settings` leaves open from `defaults`. */
export function effectiveSettings(
  settings: TopicSettings,
  defaults: EffectiveSettings,
): EffectiveSettings {
  return { ...defaults, ...settings };
}

/** The feature level without which the setting cannot be set. */
export function levelOfSetting(name: StoredSettingName): number {
  if (isKafkaConfigName(name)) return KAFKA_CONFIGS.level;
  const rule: SettingRule = TOPIC_SETTINGS[name];
  return rule.level ?? 1;
}

/** Records with the same key in order; all records in order; no order. */
export const ORDER_PER_KEY = 0;
export const ORDER_TOTAL = 1;
export const ORDER_NONE = 2;

/** Every setting of a group, its range (both ends included) and its default. Switches are 0 or 1. */
export const GROUP_SETTINGS = {
  /** {@link ORDER_PER_KEY} and so on. Never changes. */
  order: { tag: 1, min: 0, max: 2, fallback: ORDER_PER_KEY },
  leaseMs: { tag: 2, min: 1_000, max: 12 * 3_600_000, fallback: 30_000 },
  /** Failed attempts after which a record is set aside. */
  attemptsMax: { tag: 3, min: 1, max: 100, fallback: 5 },
  /** Delay after the first failed attempt. */
  retryDelayMs: { tag: 4, min: 0, max: 600_000, fallback: 1_000 },
  /** Records in flight or waiting to be delivered again. */
  openMax: { tag: 5, min: 1, max: 10_000, fallback: 1_000 },
  /** With so many records set aside, nothing is delivered. */
  asideMax: { tag: 6, min: 1, max: 10_000, fallback: 1_000 },
  /** Keys of which records behind the position were not delivered yet. */
  keysBehindMax: { tag: 7, min: 1, max: 100_000, fallback: 10_000 },
  /** A record that is set aside lets its key go on. */
  continuesPastAside: { tag: 8, min: 0, max: 1, fallback: 0 },
  /** Retention waits for the group. */
  holdsRetention: { tag: 9, min: 0, max: 1, fallback: 0 },
} as const satisfies Record<string, SettingRule>;

export type GroupSettingName = keyof typeof GROUP_SETTINGS;

/** Settings of one group. Absent: the default applies. */
export type GroupSettings = Values<GroupSettingName>;

/** Settings with all defaults filled in. */
export type EffectiveGroupSettings = Readonly<Record<GroupSettingName, number>>;

export const GROUP_SETTING_TABLE = new SettingTable<GroupSettingName>(GROUP_SETTINGS, "group", {});

export function effectiveGroupSettings(settings: GroupSettings): EffectiveGroupSettings {
  return { ...GROUP_SETTING_TABLE.fallbacks, ...settings };
}
