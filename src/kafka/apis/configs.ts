import { KafkaError } from "../../base/kafka-errors.ts";
import { GET_ENVIRONMENT, GET_TOPIC_INFO, PREPARE_TOPIC } from "../../service/kafka/topics.ts";
import type { ConsistentRead } from "../../service/operation.ts";
import { requireAll } from "../../service/routing/all-partitions.ts";
import { UPDATE_TOPIC } from "../../service/topics.ts";
import type { TopicInfo } from "../../topics/topics.ts";
import { type ConfigEntry, changesOfTopic } from "../admin/config-changes.ts";
import {
  describeBroker,
  describeTopic,
  RESOURCE_TYPES,
  SETTINGS_ITEMS,
} from "../admin/config-descriptions.ts";
import {
  ADMIN_CODES,
  type AdminOptions,
  change,
  distinct,
  refuseRepeated,
  serveItems,
} from "../admin/items.ts";
import { type Api, api } from "../api.ts";
import type { KafkaCall } from "../call.ts";
import {
  ALTER_CONFIGS,
  DESCRIBE_CONFIGS,
  type DescribeConfigsRequest,
  INCREMENTAL_ALTER_CONFIGS,
} from "../gen/messages.ts";
import { spannedItems, spannedItemsOfGroups } from "../shares/backing-groups.ts";
import { alterGroupConfigs, describeGroupConfigs } from "../shares/group-configs.ts";

const { topic: TOPIC, broker: BROKER, group: GROUP } = RESOURCE_TYPES;

interface Resource {
  readonly resourceType: number;
  readonly resourceName: string;
}

interface AlterRequest {
  readonly resources: readonly (Resource & { readonly configs: readonly ConfigEntry[] })[];
  readonly validateOnly: boolean;
}

export function configApis(options: AdminOptions): Api[] {
  return [
    api(DESCRIBE_CONFIGS, (request, call) => describeConfigs(request, call, options), {
      describedItems: ({ resources }, call) =>
        SETTINGS_ITEMS * resources.length + spannedItemsOfGroups(call, namesOf(resources, GROUP)),
    }),
    ...[ALTER_CONFIGS, INCREMENTAL_ALTER_CONFIGS].map((spec) =>
      api<AlterRequest, object>(
        spec,
        (request, call) => alterConfigs(spec.name, request, call, options),
        { describedItems: changedItemsOf },
      ),
    ),
  ];
}

/** A change goes to every partition of its topic, or of its group's topics. */
function changedItemsOf({ resources }: AlterRequest, call: KafkaCall): number {
  return (
    spannedItems(call, namesOf(resources, TOPIC)) +
    spannedItemsOfGroups(call, namesOf(resources, GROUP))
  );
}

function namesOf(resources: readonly Resource[], type: number): string[] {
  return resources
    .filter(({ resourceType }) => resourceType === type)
    .map(({ resourceName }) => resourceName);
}

function keyOf({ resourceName, resourceType }: Resource): string {
  return `${resourceType} ${resourceName}`;
}

async function describeConfigs(
  { includeSynonyms, resources }: DescribeConfigsRequest,
  call: KafkaCall,
  options: AdminOptions,
) {
  call.limitTime();
  const results = await serveItems(call, distinct(resources, keyOf), ADMIN_CODES, async (item) => {
    const keys = new Set(item.configurationKeys);
    const configs = (await describe(item, call, options))
      .filter(({ name }) => keys.size === 0 || keys.has(name))
      .map((config) => ({
        ...config,
        synonyms: includeSynonyms ? config.synonyms : [],
        documentation: null,
      }));
    return { configs };
  });
  return { results };
}

async function describe(resource: Resource, call: KafkaCall, options: AdminOptions) {
  const { resourceName: name, resourceType } = resource;
  if (resourceType === TOPIC) {
    const environment = await call.run(PREPARE_TOPIC, { topic: name });
    // Any replica answers, as in Kafka, so that tools can describe a topic that has no leader.
    const info = await getInfo({ topic: name, consistency: "replica" }, call, options);
    return describeTopic(info, environment);
  }
  if (resourceType === GROUP) return await describeGroupConfigs(name, call, options.remoteGroups);
  if (resourceType !== BROKER) throw unsupported("Only topics, groups and brokers have settings");
  // The empty name selects the defaults that have been set for all brokers through this protocol.
  if (name === "") return [];
  const environment = await call.nested("DescribeBrokerConfigs", (nested) =>
    nested.run(GET_ENVIRONMENT, undefined),
  );
  const { id } = call.service.kafka.broker;
  if (name === `${id}`) return describeBroker(id, options.autoCreatePartitions, environment);
  throw unsupported(`Cannot describe another broker: this is broker ${id}`);
}

/** The first partition stands for its topic. */
function getInfo(request: ConsistentRead, call: KafkaCall, { remoteTopics }: AdminOptions) {
  return call.run(
    GET_TOPIC_INFO,
    request,
    (to) => remoteTopics.get(to, request),
    async ({ serve }) => requireAll([await serve(0)])[0] as TopicInfo,
  );
}

async function alterConfigs(
  apiName: string,
  { resources, validateOnly }: AlterRequest,
  outer: KafkaCall,
  options: AdminOptions,
) {
  outer.limitTime();
  const isComplete = apiName === ALTER_CONFIGS.name;
  const responses = await serveItems(outer, distinct(resources, keyOf), ADMIN_CODES, (item) => {
    if (item.resourceType !== TOPIC && item.resourceType !== GROUP)
      throw unsupported(
        "Only the settings of topics and groups can be changed; a server reads its own when it starts",
      );
    refuseRepeated(item);
    return change(outer, apiName, async (call) => {
      const { configs, resourceName: topic } = item;
      if (item.resourceType === GROUP) {
        await alterGroupConfigs(
          { group: item.resourceName, configs, isComplete, validateOnly },
          call,
          options.remoteGroups,
        );
        return {};
      }
      const environment = await call.run(PREPARE_TOPIC, { topic });
      const { settings } = await getInfo({ topic, consistency: undefined }, call, options);
      const request = { topic, ...changesOfTopic(configs, isComplete, settings, environment) };
      if (validateOnly) return {};
      await call.run(
        UPDATE_TOPIC,
        request,
        (to) => options.remoteTopics.update(to, request),
        async ({ serveAll }) => requireAll(await serveAll())[0] as TopicInfo,
      );
      return {};
    });
  });
  return { responses };
}

function unsupported(message: string): KafkaError {
  return new KafkaError("INVALID_REQUEST", "FIELD_INVALID", message);
}
