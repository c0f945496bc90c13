import type { TopicEnvironment } from "../../service/kafka/topics.ts";
import {
  cleanupPolicyOf,
  KAFKA_CONFIG_NAMES,
  type KafkaConfigName,
} from "../../topics/definitions/kafka-configs.ts";
import {
  DEFAULT_TOPIC_SETTINGS,
  type EffectiveSettings,
} from "../../topics/definitions/settings.ts";
import type { TopicInfo } from "../../topics/topics.ts";
import { COMPRESSION_TYPE, compressionFor, ownCompressionType } from "./compression-type.ts";
import {
  CLEANUP_POLICY,
  CONFIGS,
  type ConfigScope,
  type ConfigType,
  itemsOf,
  RETENTION_LIMITS,
} from "./config-table.ts";
import { parseValue } from "./config-values.ts";

/** The description of one topic takes as much memory as this many items of a request. */
export const SETTINGS_ITEMS = 32;

/** Kafka's numbers for where a value comes from. Tools copy and list only the values of a topic's own. */
export const SOURCES = { topic: 1, broker: 4, default: 5, group: 8 } as const;

/** Kafka's numbers for what can have configs. */
export const RESOURCE_TYPES = {
  topic: 2,
  broker: 4,
  brokerLogger: 8,
  clientMetrics: 16,
  group: 32,
} as const;

export const TYPES = { boolean: 1, string: 2, int: 3, long: 5, double: 6, list: 7 } as const;

interface Synonym {
  readonly name: string;
  readonly value: string;
  readonly source: number;
}

/** The fields of a config in the responses of DescribeConfigs and CreateTopics. */
export interface ConfigDescription {
  readonly name: string;
  readonly value: string;
  readonly readOnly: boolean;
  readonly configSource: number;
  readonly configType: number;
  /** The values that the config has at each level, beginning with the one that applies. */
  readonly synonyms: readonly Synonym[];
}

type Described = Pick<TopicInfo, "settings" | "effectiveSettings">;

/**
 * The values that were set for the topic, by either API. A stored config counts only while it is true: our own API may
 * have changed the setting behind it, or the number of replicas.
 */
export function ownValues(
  { effectiveSettings, settings }: Described,
  environment: TopicEnvironment,
): ReadonlyMap<KafkaConfigName, string> {
  const scope = { settings: effectiveSettings, environment };
  const policy = cleanupPolicyOf(effectiveSettings);
  const values = new Map<KafkaConfigName, string>();
  for (const name of KAFKA_CONFIG_NAMES) {
    const { setting, show } = CONFIGS[name];
    const given = name === CLEANUP_POLICY ? undefined : acceptedValue(name, scope);
    let value = name === COMPRESSION_TYPE ? ownCompressionType(given, settings) : given;
    if (setting !== undefined && !isSuspended(name, scope)) {
      const ours = settings[setting.name];
      if (ours === undefined) value = undefined;
      else if (name === CLEANUP_POLICY) value = policy;
      else if (given === undefined || setting.convert(given) !== ours) value = show?.(scope);
    }
    if (value !== undefined) values.set(name, value);
  }
  return values;
}

function acceptedValue(name: KafkaConfigName, scope: ConfigScope): string | undefined {
  const stored = scope.settings[name];
  const parsed = stored === undefined ? undefined : parseValue(name, stored);
  if (parsed === undefined || "why" in parsed) return undefined;
  return CONFIGS[name].refuse?.(parsed.value, scope) === undefined ? parsed.value : undefined;
}

/** Whether it is a retention limit that is switched off only because a Kafka client has set a policy without `delete`. */
function isSuspended(name: KafkaConfigName, { settings }: ConfigScope): boolean {
  if (!RETENTION_LIMITS.some(([limit]) => limit === name)) return false;
  const policy = cleanupPolicyOf(settings);
  return policy === settings[CLEANUP_POLICY] && !itemsOf(policy).includes("delete");
}

/** The settings of a topic that a Kafka client creates without configs. */
function brokerDefaults(environment: TopicEnvironment): EffectiveSettings {
  return { ...environment.defaults, ...compressionFor() };
}

export function describeTopic(
  topic: Described,
  environment: TopicEnvironment,
): ConfigDescription[] {
  const scope = { settings: topic.effectiveSettings, environment };
  const defaults = { settings: brokerDefaults(environment), environment };
  const own = ownValues(topic, environment);
  return KAFKA_CONFIG_NAMES.flatMap((name) => {
    const { brokerName, setting, show, type } = CONFIGS[name];
    const isConfigured =
      setting !== undefined &&
      environment.defaults[setting.name] !== DEFAULT_TOPIC_SETTINGS[setting.name];
    const source = isConfigured ? SOURCES.broker : SOURCES.default;
    const ownValue = own.get(name);
    const inherited = show?.(ownValue !== undefined || isSuspended(name, scope) ? defaults : scope);
    const value = ownValue ?? inherited;
    if (value === undefined) return [];
    const synonyms: Synonym[] = [];
    if (ownValue !== undefined) synonyms.push({ name, value, source: SOURCES.topic });
    if (brokerName !== undefined && inherited !== undefined)
      synonyms.push({ name: brokerName, value: inherited, source });
    const configSource = ownValue === undefined ? source : SOURCES.topic;
    return { name, value, readOnly: false, configSource, configType: TYPES[type], synonyms };
  });
}

/** @param autoCreatePartitions 0 if topics are not created on first use */
export function describeBroker(
  brokerId: number,
  autoCreatePartitions: number,
  environment: TopicEnvironment,
): ConfigDescription[] {
  const describe = (name: string, type: ConfigType, value: string | number | boolean) => ({
    name,
    value: `${value}`,
    readOnly: true,
    configSource: SOURCES.broker,
    configType: TYPES[type],
    synonyms: [{ name, value: `${value}`, source: SOURCES.broker }],
  });
  const settings = brokerDefaults(environment);
  return [
    describe("broker.id", "int", brokerId),
    describe("node.id", "int", brokerId),
    describe("auto.create.topics.enable", "boolean", autoCreatePartitions > 0),
    describe("delete.topic.enable", "boolean", true),
    describe("num.partitions", "int", autoCreatePartitions || 1),
    describe("default.replication.factor", "int", settings.replicationFactor),
    ...Object.values(CONFIGS).flatMap(({ brokerName, show, type }) =>
      brokerName && show ? describe(brokerName, type, show({ settings, environment })) : [],
    ),
  ];
}
