import { shortened } from "../../base/errors.ts";
import { fieldError } from "../../service/request-errors.ts";
import {
  isKafkaConfigName,
  type KafkaConfigName,
  type KafkaConfigs,
  kafkaConfigsOf,
} from "../../topics/definitions/kafka-configs.ts";

/* The field `kafka_configs` of TopicService: `name=value` for a config that is set, and `name` for one that is removed. */

export function toKafkaConfigsField(
  settings: KafkaConfigs,
  cleared: readonly string[] = [],
): string[] {
  const set = kafkaConfigsOf(settings).map(([name, value]) => `${name}=${value}`);
  return [...set, ...cleared.filter(isKafkaConfigName)];
}

/** @throws FIELD_INVALID for an unknown name */
export function readKafkaConfigs(items: readonly string[]) {
  const changes: Partial<Record<KafkaConfigName, string>> = {};
  const cleared = new Set<KafkaConfigName>();
  for (const item of items) {
    const [name = ""] = item.split("=", 1);
    if (!isKafkaConfigName(name))
      throw fieldError(
        "kafka_configs",
        `"${shortened(name, 100)}" is not a topic setting of Kafka`,
      );
    if (name === item) cleared.add(name);
    else changes[name] = item.slice(name.length + 1);
  }
  return { changes, cleared: [...cleared] };
}
