import type { TopicEnvironment } from "../../service/kafka/topics.ts";
import type { TopicInfo } from "../../topics/topics.ts";
import { CONFIGS, type ConfigType } from "./config-table.ts";

/** Kafka's numbers for where a value comes from. Tools copy and list only the values of a topic's own. */
const SOURCES = { topic: 1, broker: 4, default: 5 } as const;

const TYPES = { boolean: 1, string: 2, int: 3, long: 5, double: 6, list: 7 } as const;

/** The fields of a config in the responses of DescribeConfigs and CreateTopics. */
export interface ConfigDescription {
  readonly name: string;
  readonly value: string;
  readonly readOnly: boolean;
  readonly configSource: number;
  readonly configType: number;
}

export function describeTopic(
  { effectiveSettings, settings }: Pick<TopicInfo, "settings" | "effectiveSettings">,
  environment: TopicEnvironment,
): ConfigDescription[] {
  return [...CONFIGS].flatMap(([name, { show, stored, type }]) => {
    if (show === undefined) return [];
    const isOwn = stored !== undefined && settings[stored.as] !== undefined;
    return {
      name,
      value: show({ settings: effectiveSettings, environment }),
      readOnly: false,
      configSource: isOwn ? SOURCES.topic : SOURCES.default,
      configType: TYPES[type],
    };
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
  });
  const { defaults: settings } = environment;
  return [
    describe("broker.id", "int", brokerId),
    describe("node.id", "int", brokerId),
    describe("auto.create.topics.enable", "boolean", autoCreatePartitions > 0),
    describe("delete.topic.enable", "boolean", true),
    describe("num.partitions", "int", autoCreatePartitions || 1),
    describe("default.replication.factor", "int", settings.replicationFactor),
    ...[...CONFIGS.values()].flatMap(({ brokerName, show, type }) =>
      brokerName && show ? describe(brokerName, type, show({ settings, environment })) : [],
    ),
  ];
}
