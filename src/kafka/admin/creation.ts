import { KafkaError } from "../../base/kafka-errors.ts";
import { TOPIC_SETTINGS } from "../../base/setting-definitions.ts";
import { CHECK_CREATION, PREPARE_TOPIC } from "../../service/kafka/topics.ts";
import { CREATE_TOPIC } from "../../service/topics.ts";
import {
  effectiveSettings,
  PARTITIONED_BY_CLIENT,
  type TopicSettings,
} from "../../topics/definitions/settings.ts";
import { uuidOf } from "../addressing.ts";
import type { KafkaCall } from "../call.ts";
import type { CreateTopicsRequest } from "../gen/messages.ts";
import { NO_UUID } from "../wire/schema.ts";
import { settingsOfNewTopic } from "./config-changes.ts";
import { describeTopic } from "./config-descriptions.ts";
import { type AdminOptions, change } from "./items.ts";

type NewTopic = CreateTopicsRequest["topics"][number];

const DEFAULT = -1;

/** A topic for which only the name is given. */
export function withDefaults(name: string): NewTopic {
  return { name, numPartitions: DEFAULT, replicationFactor: DEFAULT, assignments: [], configs: [] };
}

/** Creates a topic for a caller that may manage it. @returns its fields in the response of CreateTopics */
export function createTopic(
  outer: KafkaCall,
  wanted: NewTopic,
  { autoCreatePartitions, remoteTopics }: AdminOptions,
  validateOnly = false,
) {
  return change(outer, "CreateTopics", async (call) => {
    const { name: topic } = wanted;
    const environment = await call.run(PREPARE_TOPIC, { topic });
    const layout = layoutOf(wanted, autoCreatePartitions || 1);
    const settings = settingsOfNewTopic(wanted.configs, layout, environment);
    const effective = effectiveSettings(settings, environment.defaults);
    const fields = {
      numPartitions: effective.partitions,
      replicationFactor: effective.replicationFactor,
      configs: describeTopic({ settings, effectiveSettings: effective }, environment),
    };
    if (validateOnly) {
      await call.run(CHECK_CREATION, { topic, partitionCount: effective.partitions });
      return { ...fields, topicId: NO_UUID };
    }
    const request = { topic, settings };
    const { id } = await call.run(CREATE_TOPIC, request, (to) => remoteTopics.create(to, request));
    return { ...fields, topicId: uuidOf(call.service.clusterId, id) };
  });
}

function layoutOf(wanted: NewTopic, defaultPartitions: number): TopicSettings {
  const { assignments, numPartitions, replicationFactor } = wanted;
  if (assignments.length > 0) {
    const message =
      "proglog places replicas itself; give the number of partitions and the replication factor instead";
    throw new KafkaError("INVALID_REPLICA_ASSIGNMENT", "FIELD_INVALID", message);
  }
  const partitions = numPartitions === DEFAULT ? defaultPartitions : numPartitions;
  const { max: partitionsMax } = TOPIC_SETTINGS.partitions;
  if (partitions < 1 || partitions > partitionsMax) {
    const message = `Cannot create a topic with ${partitions} partitions: must be 1 to ${partitionsMax}, or -1 for the default`;
    throw new KafkaError("INVALID_PARTITIONS", "SETTING_INVALID", message);
  }
  // The partitioner of the producers is unknown (ADR 57).
  const layout = { partitions, partitioning: PARTITIONED_BY_CLIENT };
  if (replicationFactor === DEFAULT) return layout;
  const { max } = TOPIC_SETTINGS.replicationFactor;
  if (replicationFactor >= 1 && replicationFactor <= max) return { ...layout, replicationFactor };
  const message = `Cannot create a topic with the replication factor ${replicationFactor}: must be 1 to ${max}, or -1 for the default`;
  throw new KafkaError("INVALID_REPLICATION_FACTOR", "SETTING_INVALID", message);
}
