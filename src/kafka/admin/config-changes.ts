import { shortened } from "../../base/errors.ts";
import { KafkaError } from "../../base/kafka-errors.ts";
import type { TopicEnvironment } from "../../service/kafka/topics.ts";
import {
  cleanupPolicyOf,
  isKafkaConfigName,
  KAFKA_CONFIG_NAMES,
  type KafkaConfigName,
} from "../../topics/definitions/kafka-configs.ts";
import {
  effectiveSettings,
  type StoredSettingName,
  TOPIC_SETTING_TABLE,
  type TopicSettingName,
  type TopicSettings,
} from "../../topics/definitions/settings.ts";
import { COMPRESSION_TYPE, changeOfCompression, compressionFor } from "./compression-type.ts";
import { ownValues } from "./config-descriptions.ts";
import { CLEANUP_POLICY, CONFIGS, itemsOf, RETENTION_LIMITS } from "./config-table.ts";
import { checkedValue, refusal, SHOWN_CHARACTERS_MAX } from "./config-values.ts";

/* Translates a request's configs into changes of our settings. Every function throws a KafkaError for a bad config. */

const [SET, DELETE, APPEND, SUBTRACT] = [0, 1, 2, 3];

export interface ConfigEntry {
  readonly name: string;
  readonly value: string | null;
  /** Default: {@link SET}. */
  readonly configOperation?: number;
}

export interface SettingChanges {
  readonly changes: TopicSettings;
  readonly cleared: readonly StoredSettingName[];
}

/** The values by the names of their configs. Null restores the default. */
type Values = ReadonlyMap<KafkaConfigName, string | null>;

/** @param given the settings that the request has beside its configs */
export function settingsOfNewTopic(
  entries: readonly ConfigEntry[],
  given: TopicSettings,
  environment: TopicEnvironment,
): TopicSettings {
  const { changes } = translate(valuesOf(entries, given, environment), given, environment);
  return { ...given, ...compressionFor(), ...changes };
}

/** @param isComplete the configs that are not among the entries return to their defaults, as with AlterConfigs */
export function changesOfTopic(
  entries: readonly ConfigEntry[],
  isComplete: boolean,
  present: TopicSettings,
  environment: TopicEnvironment,
): SettingChanges {
  const given = valuesOf(entries, present, environment);
  const defaults = isComplete ? KAFKA_CONFIG_NAMES.map((name) => [name, null] as const) : [];
  return translate(new Map([...defaults, ...given]), present, environment);
}

function translate(
  given: Values,
  present: TopicSettings,
  environment: TopicEnvironment,
): SettingChanges {
  const values = withCleanup(given, present, environment);
  const numbers: Partial<Record<TopicSettingName, number>> = {};
  const texts: Partial<Record<KafkaConfigName, string>> = {};
  const cleared = new Set<StoredSettingName>();
  for (const [name, value] of values) {
    const { setting } = CONFIGS[name];
    if (value === null) {
      if (setting !== undefined) cleared.add(setting.name);
      cleared.add(name);
    } else {
      if (setting !== undefined) numbers[setting.name] = setting.convert(value);
      texts[name] = value;
    }
  }

  // In Kafka, the retention limits apply only while the policy includes `delete`. Ours always apply, so they are
  // switched off, and the stored configs keep the values.
  const isPolicyGiven = values.has(CLEANUP_POLICY);
  const policy = isPolicyGiven
    ? (values.get(CLEANUP_POLICY) ?? "delete")
    : cleanupPolicyOf(effectiveSettings(present, environment.defaults));
  for (const [name, setting] of RETENTION_LIMITS) {
    if (itemsOf(policy).includes("delete") || !(isPolicyGiven || values.has(name))) continue;
    numbers[setting] = 0;
    cleared.delete(setting);
  }

  const compression = changeOfCompression(given.get(COMPRESSION_TYPE), present);
  const changes = { ...numbers, ...compression, ...texts };
  const changed = TOPIC_SETTING_TABLE.change(present, changes, [...cleared]);
  const scope = { settings: effectiveSettings(changed, environment.defaults), environment };
  for (const [name, value] of given) {
    const why = value === null ? undefined : CONFIGS[name].refuse?.(value, scope);
    if (why !== undefined) throw refusal(name, value ?? "", why);
  }
  return { changes, cleared: [...cleared] };
}

/**
 * Adds the present values of the policy and the retention limits where they must be written together: if the policy
 * changes, or if it was only inferred from a limit that changes.
 */
function withCleanup(given: Values, present: TopicSettings, environment: TopicEnvironment): Values {
  const limits = RETENTION_LIMITS.map(([name]) => name);
  const settings = effectiveSettings(present, environment.defaults);
  const isInferred =
    settings.compaction === 1 && cleanupPolicyOf(settings) !== present[CLEANUP_POLICY];
  if (!given.has(CLEANUP_POLICY) && !(isInferred && limits.some((name) => given.has(name))))
    return given;
  const own = ownValues({ settings: present, effectiveSettings: settings }, environment);
  const kept = [CLEANUP_POLICY, ...limits].map((name) => [name, own.get(name) ?? null] as const);
  return new Map([...kept, ...given]);
}

function valuesOf(
  entries: readonly ConfigEntry[],
  present: TopicSettings,
  environment: TopicEnvironment,
): Values {
  const values = new Map<KafkaConfigName, string | null>();
  for (const { configOperation: operation = SET, name, value } of entries) {
    if (!isKafkaConfigName(name)) {
      const message = `Unknown topic setting "${shortened(name, SHOWN_CHARACTERS_MAX)}"`;
      throw new KafkaError("INVALID_CONFIG", "SETTING_INVALID", message);
    }
    if (values.has(name)) throw badRequest(`The request has the setting ${name} more than once`);
    if (operation < SET || operation > SUBTRACT)
      throw badRequest(`Cannot change ${name}: the operation ${operation} is unknown`);
    if (operation === DELETE) {
      values.set(name, null);
      continue;
    }
    if (value === null) throw refusal(name, "null", "a value is required");
    const checked = checkedValue(name, value);
    if (operation === SET) {
      values.set(name, checked);
      continue;
    }
    if (CONFIGS[name].type !== "list")
      throw refusal(name, value, "only a list can be appended to or subtracted from");
    const list =
      name === CLEANUP_POLICY
        ? cleanupPolicyOf(effectiveSettings(present, environment.defaults))
        : present[name];
    const items = new Set(itemsOf(list ?? ""));
    for (const item of itemsOf(checked)) {
      if (operation === APPEND) items.add(item);
      else items.delete(item);
    }
    values.set(name, checkedValue(name, [...items].join(",")));
  }
  return values;
}

function badRequest(message: string): KafkaError {
  return new KafkaError("INVALID_REQUEST", "FIELD_INVALID", message);
}
