import { type ByteReader, type ByteWriter, NewerFormatError } from "../base/bytes.ts";
import { ProglogError } from "../base/errors.ts";
import { PARTITION_COUNT_MAX } from "../base/partitions.ts";
import { DAY_MS, GIB, KIB, MIB, printSetting } from "../base/units.ts";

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

/** Absent: the default applies. */
type Values<N extends string> = Readonly<Partial<Record<N, number>>>;

/** The settings of topics, or those of groups: how they are checked, changed and stored. */
class SettingTable<N extends string> {
  readonly names: readonly N[];
  readonly fallbacks: Readonly<Record<N, number>>;
  readonly #rules: Readonly<Record<N, SettingRule>>;
  readonly #owner: string;

  /**
   * @param rules by rising tag
   * @param owner "topic" or "group", for errors
   */
  constructor(rules: Readonly<Record<N, SettingRule>>, owner: string) {
    this.#rules = rules;
    this.#owner = owner;
    this.names = Object.keys(rules) as N[];
    const fallbacks = this.names.map((name) => [name, rules[name].fallback]);
    this.fallbacks = Object.fromEntries(fallbacks) as Record<N, number>;
  }

  /** `settings` with `changes` made and the names in `cleared` gone; a name in both is cleared. */
  change(settings: Values<N>, changes: Values<N>, cleared: readonly N[]): Values<N> {
    const result: Partial<Record<N, number>> = { ...settings, ...changes };
    for (const name of cleared) delete result[name];
    return result;
  }

  /**
   * Checks every value that is set, and drops names that are there but undefined.
   * @throws SETTING_INVALID with the name in the metadata
   */
  check(settings: Values<N>): Values<N> {
    const result: Partial<Record<N, number>> = {};
    for (const name of this.names) {
      const value = settings[name];
      if (value === undefined) continue;
      const rule = this.#rules[name];
      if (!isAllowed(rule, value)) throw settingError(name, rule, value);
      result[name] = value;
    }
    return result;
  }

  /** Bytes: `[count varint]` then per setting, by rising tag, `[tag varint][value varint]`. */
  write(writer: ByteWriter, settings: Values<N>): void {
    const set = this.names.filter((name) => settings[name] !== undefined);
    writer.varint(set.length);
    for (const name of set) writer.varint(this.#rules[name].tag).varint(settings[name] ?? 0);
  }

  /** Reads what {@link write} wrote. @throws NewerFormatError also for an unknown tag */
  read(reader: ByteReader): Values<N> {
    const result: Partial<Record<N, number>> = {};
    for (let left = reader.varint(); left > 0; left -= 1) {
      const name = this.#readName(reader);
      result[name] = reader.varint();
    }
    return result;
  }

  /** Bytes: `[count varint]` then the tags. */
  writeNames(writer: ByteWriter, names: readonly N[]): void {
    writer.varint(names.length);
    for (const name of names) writer.varint(this.#rules[name].tag);
  }

  readNames(reader: ByteReader): N[] {
    const names: N[] = [];
    for (let left = reader.varint(); left > 0; left -= 1) names.push(this.#readName(reader));
    return names;
  }

  #readName(reader: ByteReader): N {
    const tag = reader.varint();
    const name = this.names.find((candidate) => this.#rules[candidate].tag === tag);
    if (name !== undefined) return name;
    throw new NewerFormatError(`A ${this.#owner} setting has the unknown tag ${tag}`);
  }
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

/** Settings of one topic. Absent: the default applies. */
export type TopicSettings = Values<TopicSettingName>;

/** Settings with all defaults filled in. */
export type EffectiveSettings = Readonly<Record<TopicSettingName, number>>;

export const TOPIC_SETTING_TABLE = new SettingTable<TopicSettingName>(TOPIC_SETTINGS, "topic");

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
export function levelOfSetting(name: TopicSettingName): number {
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

export const GROUP_SETTING_TABLE = new SettingTable<GroupSettingName>(GROUP_SETTINGS, "group");

export function effectiveGroupSettings(settings: GroupSettings): EffectiveGroupSettings {
  return { ...GROUP_SETTING_TABLE.fallbacks, ...settings };
}
