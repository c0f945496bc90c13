import { mayKnow } from "../../access/caller.ts";
import { KafkaError } from "../../base/kafka-errors.ts";
import { voterCountOf } from "../../metadata/placement.ts";
import { refusalError } from "../../topics/definitions/errors.ts";
import { cleanupPolicyOf } from "../../topics/definitions/kafka-configs.ts";
import { checkTopicName } from "../../topics/definitions/names.ts";
import type { EffectiveSettings } from "../../topics/definitions/settings.ts";
import { topicResource } from "../access/rules.ts";
import { resolvePosition } from "../log/positions.ts";
import type { NodeSource } from "../node-source.ts";
import {
  ANYWHERE,
  AT_LEADER_ONLY,
  type ConsistentRead,
  OF_END,
  operation,
  type TopicRequest,
} from "../operation.ts";
import { GET_TOPIC, TRIM_TOPIC } from "../topics.ts";

/* What Kafka's administration needs beside the operations of `../topics.ts`. */

/** What the settings of a topic depend on in this cluster. */
export interface TopicEnvironment {
  readonly defaults: EffectiveSettings;
  /** The voters that a partition with this replication factor gets now, and once there are enough servers. */
  voterCounts(replicationFactor: number): readonly [now: number, eventually: number];
}

const ABOUT_TOPIC_ANYWHERE = { ...ANYWHERE, resourceOf: topicResource };

function environmentOf({ view }: NodeSource): TopicEnvironment {
  const serverCount = Math.max(1, view.members().filter(({ state }) => state === "active").length);
  return {
    defaults: view.kafka.topicSettings.topicDefaults,
    voterCounts: (factor) => [voterCountOf(factor, serverCount), voterCountOf(factor, factor)],
  };
}

export const GET_ENVIRONMENT = operation(ANYWHERE, async (node, _request: unknown) =>
  environmentOf(node),
);

/** Authorizes the caller for a whole topic, which need not exist. @throws TOPIC_NAME_INVALID */
export const PREPARE_TOPIC = operation(
  ABOUT_TOPIC_ANYWHERE,
  async (node, { topic }: TopicRequest) => {
    checkTopicName(topic);
    return environmentOf(node);
  },
);

/** @throws TOPIC_EXISTS and TOPIC_LIMIT if `CREATE_TOPIC` would */
export const CHECK_CREATION = operation(
  ABOUT_TOPIC_ANYWHERE,
  async ({ view }, request: TopicRequest & { readonly partitionCount: number }, caller) => {
    const { partitionCount, topic } = request;
    await view.confirmCatalogue({ caller });
    if (view.kafka.topic(topic) !== undefined)
      throw refusalError({ kind: "refused", reason: "TOPIC_EXISTS", metadata: {} }, topic);
    const { topicCountMax } = view.kafka.topicSettings;
    if (view.status().partitions + partitionCount <= topicCountMax) return;
    const metadata = { topicCountMax: `${topicCountMax}` };
    throw refusalError({ kind: "refused", reason: "TOPIC_LIMIT", metadata }, topic);
  },
);

export const GET_TOPIC_INFO = operation(
  OF_END,
  async (node, request: ConsistentRead, context, need) =>
    (await GET_TOPIC.serve(node, request, context, need)).info,
);

/** Trims a partition that this server leads. */
export const DELETE_KAFKA_RECORDS = operation(
  { ...AT_LEADER_ONLY, isWrite: true },
  async (node, request: TopicRequest & { readonly before: number | "end" }, caller, need) => {
    const topic = node.topicOf(request);
    const { before } = request;
    if (cleanupPolicyOf(topic.info.effectiveSettings) === "compact") {
      const message = `Cannot delete records of topic "${request.topic}": its cleanup.policy is compact`;
      throw new KafkaError("POLICY_VIOLATION", "FIELD_INVALID", message);
    }
    if (before !== "end" && before < 0) {
      const message = `Cannot delete the records before offset ${before}: it is negative`;
      throw new KafkaError("OFFSET_OUT_OF_RANGE", "FIELD_INVALID", message);
    }
    const beforeOffset =
      before === "end" ? await resolvePosition(topic, { at: "last", count: 0 }, caller) : before;
    return await TRIM_TOPIC.serve(node, { ...request, beforeOffset }, caller, need);
  },
);

/** Lists the partitions whose replicas are being moved, of the topics that the caller may see. */
export const LIST_REASSIGNMENTS = operation(
  ANYWHERE,
  async ({ view }, _request: unknown, { access: { caller } }) =>
    view.kafka
      .topicNames((name) => caller === undefined || mayKnow(caller, name))
      .map((name) => ({ name, partitions: view.kafka.reassignments(name) }))
      .filter(({ partitions }) => partitions.length > 0),
);
