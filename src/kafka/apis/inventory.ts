/* The APIs with which consoles and exporters list what a server stores. */
import { KafkaError } from "../../base/kafka-errors.ts";
import {
  CONFIGURED_GROUPS_MAX,
  LIST_CONFIGURED,
  MEASURE_REPLICAS,
} from "../../service/kafka/inventory.ts";
import { RESOURCE_TYPES } from "../admin/config-descriptions.ts";
import { type Api, api } from "../api.ts";
import type { KafkaCall } from "../call.ts";
import { CLUSTER_CODES } from "../errors.ts";
import {
  DESCRIBE_LOG_DIRS,
  type DescribeLogDirsRequest,
  LIST_CONFIG_RESOURCES,
  type ListConfigResourcesRequest,
} from "../gen/messages.ts";

/** Stands for the data directory, whose path callers need not know. */
const LOG_DIR = "data";

export function inventoryApis(): Api[] {
  return [
    api(DESCRIBE_LOG_DIRS, describeLogDirs, {
      describedItems: (_request, { service }) => service.kafka.partitionCount,
    }),
    api(LIST_CONFIG_RESOURCES, listConfigResources, {
      describedItems: (_request, { service }) =>
        service.kafka.partitionCount + CONFIGURED_GROUPS_MAX,
    }),
  ];
}

async function describeLogDirs({ topics }: DescribeLogDirsRequest, call: KafkaCall) {
  const wanted = Map.groupBy(topics ?? [], ({ topic }) => topic);
  try {
    const names = topics === null ? undefined : [...wanted.keys()];
    const { space, topics: found } = await call.run(MEASURE_REPLICAS, { names });
    const selected = found.flatMap(({ name, partitions: all }) => {
      const indexes = new Set(wanted.get(name)?.flatMap(({ partitions }) => partitions));
      const partitions = all.filter((one) => topics === null || indexes.has(one.partitionIndex));
      return partitions.length === 0 ? [] : { name, partitions };
    });
    const sizes = { totalBytes: space?.totalBytes ?? -1, usableBytes: space?.freeBytes ?? -1 };
    return { results: [{ logDir: LOG_DIR, topics: selected, ...sizes }] };
  } catch (thrown) {
    return call.report(thrown, CLUSTER_CODES);
  }
}

async function listConfigResources({ resourceTypes }: ListConfigResourcesRequest, call: KafkaCall) {
  try {
    const { brokers, groups, topics } = await call.run(LIST_CONFIGURED, undefined);
    // Version 0 lists only subscriptions to client metrics.
    if (call.version === 0) return {};
    const byType = new Map<number, readonly string[]>([
      [RESOURCE_TYPES.topic, topics],
      [RESOURCE_TYPES.broker, brokers],
      [RESOURCE_TYPES.brokerLogger, []],
      [RESOURCE_TYPES.clientMetrics, []],
      [RESOURCE_TYPES.group, groups],
    ]);
    const types = new Set(resourceTypes.length > 0 ? resourceTypes : byType.keys());
    const configResources = [...types].flatMap((resourceType) => {
      const names = byType.get(resourceType);
      if (names !== undefined) return names.map((resourceName) => ({ resourceName, resourceType }));
      const message = `The resource type ${resourceType} is unknown`;
      throw new KafkaError("UNSUPPORTED_VERSION", "FIELD_INVALID", message);
    });
    return { configResources };
  } catch (thrown) {
    return call.report(thrown, CLUSTER_CODES);
  }
}
