import { shortened } from "../../base/errors.ts";
import { KafkaError } from "../../base/kafka-errors.ts";
import type { TopicEnvironment } from "../../service/kafka/topics.ts";
import {
  effectiveSettings,
  TOPIC_SETTING_TABLE,
  type TopicSettingName,
  type TopicSettings,
} from "../../topics/settings.ts";
import { CLEANUP_POLICY, CONFIGS, type Config, cleanupPolicyOf, itemsOf } from "./config-table.ts";

/* Translates a request's configs into changes of our settings. Every function throws a KafkaError for a bad config. */

const [SET, DELETE, APPEND, SUBTRACT] = [0, 1, 2, 3];

const SHOWN_CHARACTERS_MAX = 100;

export interface ConfigEntry {
  readonly name: string;
  readonly value: string | null;
  /** Default: {@link SET}. */
  readonly configOperation?: number;
}

export interface SettingChanges {
  readonly changes: TopicSettings;
  readonly cleared: readonly TopicSettingName[];
}

/** The values by the names of their configs. Null restores the default. */
type Values = ReadonlyMap<string, string | null>;

/** @param given the settings that the request has beside its configs */
export function settingsOfNewTopic(
  entries: readonly ConfigEntry[],
  given: TopicSettings,
  environment: TopicEnvironment,
): TopicSettings {
  const { changes } = translate(valuesOf(entries, "delete"), given, environment);
  // Compaction spares the records in the conflict window, however old they are.
  return { ...given, ...changes, ...(changes.compactionMaxLagMs && { conflictWindowRecords: 1 }) };
}

/** @param isComplete the configs that are not among the entries return to their defaults, as with AlterConfigs */
export function changesOfTopic(
  entries: readonly ConfigEntry[],
  isComplete: boolean,
  present: TopicSettings,
  environment: TopicEnvironment,
): SettingChanges {
  const settings = effectiveSettings(present, environment.defaults);
  const given = valuesOf(entries, cleanupPolicyOf(settings));
  const defaults = isComplete ? [...CONFIGS.keys()].map((name) => [name, null] as const) : [];
  const result = translate(new Map([...defaults, ...given]), present, environment);
  const { compactionMaxLagMs: lagMs } = result.changes;
  if (lagMs && lagMs !== settings.compactionMaxLagMs && settings.conflictWindowRecords > 1) {
    const why = `compaction spares the last ${settings.conflictWindowRecords} records of this topic; run "proglog topic update TOPIC --conflict-window-records 1" first`;
    throw refusal("max.compaction.lag.ms", `${lagMs}`, why);
  }
  return result;
}

function translate(
  values: Values,
  present: TopicSettings,
  environment: TopicEnvironment,
): SettingChanges {
  const changes: Partial<Record<TopicSettingName, number>> = {};
  const cleared = new Set<TopicSettingName>();
  for (const [name, value] of values) {
    const { stored } = configOf(name);
    if (stored === undefined) continue;
    if (value === null) cleared.add(stored.as);
    else changes[stored.as] = stored.convert(value);
  }

  // In Kafka, the retention limits apply only while the policy includes `delete`. Ours always apply.
  const presentPolicy = cleanupPolicyOf(effectiveSettings(present, environment.defaults));
  const isPolicyGiven = values.has(CLEANUP_POLICY);
  const policy = isPolicyGiven ? (values.get(CLEANUP_POLICY) ?? "delete") : presentPolicy;
  for (const [name, setting] of RETENTION_LIMITS) {
    if (itemsOf(policy).includes("delete") || !(isPolicyGiven || values.has(name))) continue;
    if (!isPolicyGiven && changes[setting]) {
      const why = `the topic's cleanup.policy is compact; set cleanup.policy=compact,delete in the same request`;
      throw refusal(name, values.get(name) ?? "", why);
    }
    changes[setting] = 0;
    cleared.delete(setting);
  }

  const changed = TOPIC_SETTING_TABLE.change(present, changes, [...cleared]);
  const scope = { settings: effectiveSettings(changed, environment.defaults), environment };
  for (const [name, value] of values) {
    const why = value === null ? undefined : configOf(name).refuse?.(value, scope);
    if (why !== undefined) throw refusal(name, value ?? "", why);
  }
  return { changes, cleared: [...cleared] };
}

const RETENTION_LIMITS = [
  ["retention.ms", "retentionAgeMs"],
  ["retention.bytes", "retentionBytes"],
] as const;

function valuesOf(entries: readonly ConfigEntry[], presentPolicy: string): Values {
  const values = new Map<string, string | null>();
  for (const { configOperation: operation = SET, name, value } of entries) {
    const config = configOf(name);
    if (values.has(name)) throw badRequest(`The request has the setting ${name} more than once`);
    if (operation < SET || operation > SUBTRACT)
      throw badRequest(`Cannot change ${name}: the operation ${operation} is unknown`);
    if (operation === DELETE) {
      values.set(name, null);
      continue;
    }
    if (value === null) throw refusal(name, "null", "a value is required");
    const checked = checkedValue(name, config, value);
    if (operation === SET) {
      values.set(name, checked);
      continue;
    }
    if (config.type !== "list")
      throw refusal(name, value, "only a list can be appended to or subtracted from");
    const items = new Set(name === CLEANUP_POLICY ? itemsOf(presentPolicy) : []);
    for (const item of itemsOf(checked)) {
      if (operation === APPEND) items.add(item);
      else items.delete(item);
    }
    values.set(name, [...items].join(","));
  }
  return values;
}

function configOf(name: string): Config {
  const config = CONFIGS.get(name);
  if (config !== undefined) return config;
  const message = `Unknown topic setting "${shortened(name, SHOWN_CHARACTERS_MAX)}"`;
  throw new KafkaError("INVALID_CONFIG", "SETTING_INVALID", message);
}

/** Returns the value without surrounding spaces, and a boolean in lower case. */
function checkedValue(name: string, { min = 0, type, words }: Config, given: string): string {
  const value = type === "boolean" ? given.trim().toLowerCase() : given.trim();
  const allowed = type === "boolean" ? ["true", "false"] : words;
  const items = type === "list" ? itemsOf(value) : [value];
  if (allowed !== undefined && !items.every((item) => allowed.includes(item)))
    throw refusal(name, given, `expected one of ${allowed.join(", ")}`);
  if (type === "double" && !(value !== "" && Number(value) >= 0 && Number(value) <= 1))
    throw refusal(name, given, "expected a number from 0 to 1");
  if (type !== "int" && type !== "long") return value;
  const max = 2n ** (type === "int" ? 31n : 63n) - 1n;
  if (/^[+-]?\d{1,19}$/.test(value) && BigInt(value) >= min && BigInt(value) <= max) return value;
  throw refusal(name, given, `expected an integer from ${min} to ${max}`);
}

function refusal(name: string, value: string, why: string): KafkaError {
  const message = `Cannot set ${name} to "${shortened(value, SHOWN_CHARACTERS_MAX)}": ${why}`;
  return new KafkaError("INVALID_CONFIG", "SETTING_INVALID", message);
}

function badRequest(message: string): KafkaError {
  return new KafkaError("INVALID_REQUEST", "FIELD_INVALID", message);
}
