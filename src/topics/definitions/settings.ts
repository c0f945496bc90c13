import { type ByteReader, type ByteWriter, NewerFormatError } from "../../base/bytes.ts";
import { ProglogError } from "../../base/errors.ts";
import {
  GROUP_SETTINGS,
  type SettingDefinition,
  TOPIC_SETTINGS,
} from "../../base/setting-definitions.ts";
import { HOUR_MS, printSetting } from "../../base/units.ts";
import {
  KAFKA_CONFIG_NAMES,
  type KafkaConfigName,
  type KafkaConfigs,
  kafkaConfigLengthMax,
} from "./kafka-configs.ts";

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
  readonly #rules: Readonly<Record<N | T, SettingDefinition | TextRule>>;
  readonly #owner: string;

  /** @param owner "topic" or "group", for errors */
  constructor(
    rules: Readonly<Record<N, SettingDefinition>>,
    owner: string,
    textRules: Readonly<Record<T, TextRule>>,
  ) {
    this.#rules = { ...rules, ...textRules };
    this.#owner = owner;
    const byTag = (one: N | T, other: N | T) => this.#rules[one].tag - this.#rules[other].tag;
    this.names = (Object.keys(this.#rules) as (N | T)[]).sort(byTag);
    const numeric = (Object.keys(rules) as N[]).sort(byTag);
    const fallbacks = numeric.map((name) => [name, rules[name].fallback]);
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
      const rule: SettingDefinition | TextRule = this.#rules[name];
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

function isAllowed(rule: SettingDefinition, value: number): boolean {
  if (!Number.isSafeInteger(value)) return false;
  if (value === 0 && rule.orZero === true) return true;
  return value >= rule.min && value <= rule.max;
}

function settingError(name: string, rule: SettingDefinition, value: number): ProglogError {
  const off = rule.orZero === true ? "0 or " : "";
  const [given, min, max] = [value, rule.min, rule.max].map((one) => printSetting(name, one));
  return new ProglogError(
    "SETTING_INVALID",
    `Cannot set ${name} to ${given}: must be ${off}${min} to ${max}`,
    { metadata: { field: name, value, min: rule.min, max: rule.max } },
  );
}

/** The hash of a key determines its partition; clients choose the partitions. */
export const PARTITIONED_BY_KEY = 0;
export const PARTITIONED_BY_CLIENT = 1;

/** Values of the setting `keyIndex`. With its default, the first read by key turns the index on. */
export const KEY_INDEX_ON = 1;
export const KEY_INDEX_OFF = 2;

/** Whether the settings make every replica keep the key index. A list by prefix needs it. */
export function needsKeyIndex({ keyIndex, prefixDelimiter = 0 }: TopicSettings): boolean {
  return keyIndex === KEY_INDEX_ON || (prefixDelimiter !== 0 && keyIndex !== KEY_INDEX_OFF);
}

export type TopicSettingName = keyof typeof TOPIC_SETTINGS;

/**
 * Present, with an empty value, if the topic has grown from one partition. Partition 0 then keeps the topic's name in its
 * idempotency keys. No request can set it. It is a setting so that it survives a restore, which generations do not.
 */
const GROWN_FROM_ONE = { tag: 999, lengthMax: 0 } as const;

/**
 * Present, with an empty value, if `tombstone-retention` applies without compaction too. From feature level 26 on, a topic gets it
 * when it is created or that setting is given.
 */
const REMOVES_TOMBSTONES = { tag: 23, lengthMax: 0 } as const;

type TextSettingName = KafkaConfigName | "grownFromOne" | "removesTombstones";

/** One of our settings, or a config that a Kafka client has given. */
export type StoredSettingName = TopicSettingName | TextSettingName;

/** Settings of one topic. Absent: the default applies. */
export type TopicSettings = Values<TopicSettingName, TextSettingName>;

/** Settings with all defaults filled in. */
export type EffectiveSettings = Readonly<Record<TopicSettingName, number>> & KafkaConfigs;

/** The tag of the first of {@link KAFKA_CONFIG_NAMES}. */
const FIRST_KAFKA_TAG = 1_000;

export const TOPIC_SETTING_TABLE = new SettingTable<TopicSettingName, TextSettingName>(
  TOPIC_SETTINGS,
  "topic",
  {
    grownFromOne: GROWN_FROM_ONE,
    removesTombstones: REMOVES_TOMBSTONES,
    ...(Object.fromEntries(
      KAFKA_CONFIG_NAMES.map((name, index) => [
        name,
        { tag: FIRST_KAFKA_TAG + index, lengthMax: kafkaConfigLengthMax(name) },
      ]),
    ) as Record<KafkaConfigName, TextRule>),
  },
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

/** Records with the same key in order; all records in order; no order. */
export const ORDER_PER_KEY = 0;
export const ORDER_TOTAL = 1;
export const ORDER_NONE = 2;

export type GroupSettingName = keyof typeof GROUP_SETTINGS;

/** Settings of one group. Absent: the default applies. */
export type GroupSettings = Values<GroupSettingName>;

/** Settings with all defaults filled in. */
export type EffectiveGroupSettings = Readonly<Record<GroupSettingName, number>>;

export const GROUP_SETTING_TABLE = new SettingTable<GroupSettingName>(GROUP_SETTINGS, "group", {});

export function effectiveGroupSettings(settings: GroupSettings): EffectiveGroupSettings {
  return {
    ...GROUP_SETTING_TABLE.fallbacks,
    deadLettersMax: OLD_DEAD_LETTERS_MAX.fallback,
    ...settings,
  };
}

/** The setting `deadLettersMax` below feature level 18. From that level on, `SharedLimits` replaces this default. */
export const OLD_DEAD_LETTERS_MAX = { fallback: 1_000, max: 10_000 } as const;

/** Such a period needs `GroupState.lastRunUs`. */
export function hasLongRatePeriod({ ratePeriodMs = 0 }: GroupSettings): boolean {
  return ratePeriodMs > HOUR_MS;
}

/** Whether a consumer group has a concurrency or rate limit. */
export function hasQuota({ concurrencyMax = 0, rateMax = 0 }: GroupSettings): boolean {
  return concurrencyMax > 0 || rateMax > 0;
}

/** Whether jobs run one at a time. Their results may then depend on their order, which must be that of the appends. */
export function isSerial({ concurrencyMax }: GroupSettings): boolean {
  return concurrencyMax === 1;
}
