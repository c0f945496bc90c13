/** The example requests of the OpenAPI description. `test/rpc/openapi-examples.test.ts` sends them in this order. */
import { encodeText } from "../../src/base/bytes.ts";
import { partitionName, partitionOfKey } from "../../src/base/partitions.ts";

const PARTITION_COUNT = 3;
const KEY = "order-1";

const topic = "example";
const key = btoa(KEY);
const records = [{ key, value: btoa("hello") }];
const inGroup = { topic, group: "workers" };

/** A request that works for every topic, or one for each kind of topic. */
type Example = { readonly any: object } | { readonly plain: object; readonly partitioned: object };

/** For a method that needs one partition. The example names that of the key. */
function inOnePartition(request: object): Example {
  const partition = partitionOfKey(encodeText(KEY), PARTITION_COUNT) ?? 0;
  return { plain: request, partitioned: { ...request, topic: partitionName(topic, partition) } };
}

/**
 * A method has no example if it needs a value from an earlier response, such as Settle, or changes the cluster or its
 * access rules, which no one should do by trying an example.
 */
export const EXAMPLES: Readonly<Record<string, Example>> = {
  "TopicService/CreateTopic": {
    plain: { topic },
    partitioned: { topic, settings: { partitions: PARTITION_COUNT } },
  },
  "LogService/Produce": { any: { topic, records, recordOptions: [{ index: 0, id: "payment-1" }] } },
  "GroupService/CreateGroup": { any: inGroup },

  "LogService/Consume": { any: { topic, key, wait: "3s" } },
  "LogService/GetLatest": { any: { topic, keys: [key] } },
  "LogService/ListKeys": { any: { topic, keyPrefix: key } },
  "LogService/OpenProducer": inOnePartition({ topic, producerId: "billing-1" }),
  "TransactionService/Commit": { any: { id: "transfer-1", appends: [{ topic, records }] } },
  "TransactionService/ListTransactions": { any: { topic } },
  "TransactionService/ListClusterTransactions": { any: {} },

  "TopicService/GetTopic": { any: { topic } },
  "TopicService/ListTopics": { any: {} },
  "TopicService/FindOffset": inOnePartition({ topic, lastRecords: "1" }),
  "TopicService/UpdateTopic": {
    any: { topic, settings: { retentionAge: "86400s" }, updateMask: "retentionAge,compaction" },
  },

  "GroupService/GetGroup": { any: inGroup },
  "GroupService/ListGroups": { any: { topic } },
  "GroupService/UpdateGroup": { any: { ...inGroup, settings: { lease: "60s" } } },
  "GroupService/FindReadyPartitions": { any: { ...inGroup, wait: "3s" } },
  "GroupService/RescheduleJob": inOnePartition({ ...inGroup, offset: "0", delay: "0s" }),
  "GroupService/Receive": { any: { ...inGroup, member: "worker-1", maxRecords: 1 } },
  "GroupService/GetJob": inOnePartition({ ...inGroup, offset: "0" }),
  "GroupService/CancelJob": inOnePartition({ ...inGroup, offset: "0", includeRunning: true }),
  "GroupService/ListQueued": { any: inGroup },
  "GroupService/ListRunning": { any: inGroup },
  "GroupService/ListRetrying": { any: inGroup },
  "GroupService/ListBlocking": { any: inGroup },
  "GroupService/ListAside": { any: inGroup },
  "GroupService/RetryAside": { any: inGroup },
  "GroupService/SkipAside": inOnePartition({ ...inGroup, offsets: ["0"] }),
  "GroupService/ListDelayed": { any: { topic } },
  "GroupService/CancelDelayed": inOnePartition({ topic, offsets: ["0"] }),
  "GroupService/ListSchedules": { any: { topic } },
  "GroupService/ListKafkaGroups": { any: { topic } },
  "GroupService/MoveGroup": { any: { ...inGroup, lastRecords: "0" } },

  "AccessService/WhoAmI": { any: {} },
  "AccessService/ListTokens": { any: {} },
  "AccessService/ListAccess": { any: {} },
  "ClusterService/GetStatus": { any: {} },
  "ClusterService/ListServers": { any: {} },
  "ClusterService/ListReplicas": { any: { topic } },
  "ClusterService/GetLoadHistory": { any: { topic } },
  "ClusterService/Rebalance": { any: { validateOnly: true } },

  "GroupService/DeleteGroup": { any: inGroup },
  "LogService/DeleteKeys": { any: { topic, keyPrefix: key } },
  "TopicService/EraseDeletedKeys": { any: { topic } },
  "TopicService/TrimTopic": inOnePartition({ topic, beforeOffset: "1" }),
  "TopicService/DeleteTopic": { any: { topic } },
};

/** Returns the fields of OpenAPI's media type object with the examples of a method. */
export function examplesOf(path: string): object {
  const example = EXAMPLES[path.replace("/proglog.v1.", "")];
  if (example === undefined) return {};
  if ("any" in example) return { example: example.any };
  return {
    examples: {
      plain: { summary: "A topic with one partition", value: example.plain },
      partitioned: { summary: "A partitioned topic", value: example.partitioned },
    },
  };
}
