/** Requests that administer one topic. */
import assert from "node:assert/strict";
import {
  ALTER_CONFIGS,
  CREATE_TOPICS,
  type CreateTopicsRequest,
  DELETE_RECORDS,
  DESCRIBE_CONFIGS,
  INCREMENTAL_ALTER_CONFIGS,
} from "../../../src/kafka/gen/messages.ts";
import type { Init } from "../../../src/kafka/wire/schema.ts";
import type { WireClient } from "./wire-client.ts";

export const TOPIC_RESOURCE = 2;
export const BROKER_RESOURCE = 4;

/** A text sets a value, and null deletes it. */
export type Configs = Readonly<
  Record<string, string | null | { operation: number; value: string }>
>;

export function entriesOf(configs: Configs) {
  return Object.entries(configs).map(([name, value]) =>
    typeof value === "object" && value !== null
      ? { name, value: value.value, configOperation: value.operation }
      : { name, value, configOperation: value === null ? 1 : 0 },
  );
}

export async function createTopic(
  client: WireClient,
  name: string,
  fields: Init<CreateTopicsRequest["topics"][number]> = {},
  validateOnly = false,
) {
  const topic = { name, numPartitions: -1, replicationFactor: -1, ...fields };
  const { topics } = await client.call(CREATE_TOPICS, { topics: [topic], validateOnly });
  return topics[0] ?? assert.fail("The response has no topic");
}

export async function alter(
  client: WireClient,
  resourceName: string,
  configs: Configs,
  { isComplete = false, validateOnly = false, resourceType = TOPIC_RESOURCE } = {},
) {
  const resources = [{ resourceType, resourceName, configs: entriesOf(configs) }];
  const spec = isComplete ? ALTER_CONFIGS : INCREMENTAL_ALTER_CONFIGS;
  const { responses } = await client.call(spec, { resources, validateOnly });
  return responses[0] ?? assert.fail("The response has no resource");
}

/** `all` has every value by its name, and `own` those that were set for the topic. */
export async function describe(
  client: WireClient,
  resourceName: string,
  resourceType = TOPIC_RESOURCE,
  configurationKeys: readonly string[] | null = null,
) {
  const resources = [{ resourceType, resourceName, configurationKeys }];
  const { results } = await client.call(DESCRIBE_CONFIGS, { resources });
  const { configs, errorCode } = results[0] ?? assert.fail("The response has no resource");
  const valuesOf = (some: typeof configs) =>
    Object.fromEntries(some.map(({ name, value }) => [name, value]));
  const own = valuesOf(configs.filter(({ configSource }) => configSource === 1));
  return { errorCode, all: valuesOf(configs), own };
}

/** @returns the error code and the first offset */
export async function deleteRecords(
  client: WireClient,
  name: string,
  offset: number,
  partitionIndex = 0,
) {
  const request = { topics: [{ name, partitions: [{ partitionIndex, offset }] }] };
  const found = (await client.call(DELETE_RECORDS, request)).topics[0]?.partitions[0];
  return [found?.errorCode, found?.lowWatermark];
}
