/** Single requests with which the checks prepare and observe proglog and Kafka. */
import assert from "node:assert/strict";
import {
  CREATE_TOPICS,
  FIND_COORDINATOR,
  INIT_PRODUCER_ID,
  METADATA,
  OFFSET_FETCH,
  PRODUCE,
} from "../../../../../src/kafka/gen/messages.ts";
import type { ApiSpec, Init } from "../../../../../src/kafka/wire/schema.ts";
import { batchOf } from "../../../../kafka/support/batches.ts";
import { WireClient } from "../../../../kafka/support/wire-client.ts";
import { eventually } from "../../../../support/eventually.ts";

export const GROUP_COORDINATOR = 0;
export const TRANSACTION_COORDINATOR = 1;
/** An attribute of a batch. */
export const TRANSACTIONAL = 16;

const REQUEST_MS_MAX = 30_000;

/** Sends one request on a new connection. */
export async function request<Request, Response>(
  address: string,
  spec: ApiSpec<Request, Response>,
  fields: NoInfer<Init<Request>>,
  version: number,
): Promise<Response> {
  const client = await WireClient.connect(address);
  const timer = setTimeout(() => client.close(), REQUEST_MS_MAX);
  try {
    return await client.call(spec, fields, version);
  } finally {
    clearTimeout(timer);
    client.close();
  }
}

/** Creates a topic with the default replication factor, at the controller. */
export async function createTopic(
  bootstrap: string,
  name: string,
  numPartitions: number,
  settings: Readonly<Record<string, string>> = {},
): Promise<void> {
  const [address = ""] = bootstrap.split(",");
  const configs = Object.entries(settings).map(([name, value]) => ({ name, value }));
  const topics = [{ name, numPartitions, replicationFactor: -1, configs }];
  const { controller = address } = await findLeaders(address, []);
  const response = await request(
    controller,
    CREATE_TOPICS,
    { topics, timeoutMs: REQUEST_MS_MAX },
    7,
  );
  assert.equal(
    response.topics[0]?.errorCode,
    0,
    `Cannot create ${name}: ${response.topics[0]?.errorMessage}`,
  );
}

/** @returns the addresses of the controller and of the leaders of the topics' partitions, where they are known */
export async function findLeaders(
  address: string,
  names: readonly string[],
): Promise<{ controller: string | undefined; partitions: (string | undefined)[] }> {
  const fields = { topics: names.map((name) => ({ name })), allowAutoTopicCreation: false };
  const { brokers, controllerId, topics } = await request(address, METADATA, fields, 9);
  const addresses = new Map(brokers.map(({ nodeId, host, port }) => [nodeId, `${host}:${port}`]));
  const partitions = topics.flatMap((topic) => topic.partitions);
  return {
    controller: addresses.get(controllerId),
    partitions: partitions.map(({ leaderId }) => addresses.get(leaderId)),
  };
}

/** @returns the committed offset of each partition, or -1 where there is none. @throws on any error code */
export async function committedOffsets(
  address: string,
  groupId: string,
  topic: string,
  partitionCount: number,
): Promise<number[]> {
  const { errorCode, host, port } = await request(address, FIND_COORDINATOR, { key: groupId }, 3);
  assert.equal(errorCode, 0, "FindCoordinator failed");
  const partitionIndexes = Array.from({ length: partitionCount }, (_, index) => index);
  const topics = [{ name: topic, partitionIndexes }];
  const response = await request(`${host}:${port}`, OFFSET_FETCH, { groupId, topics }, 7);
  assert.equal(response.errorCode, 0, "OffsetFetch failed");
  return partitionIndexes.map((index) => {
    const found = response.topics[0]?.partitions.find((one) => one.partitionIndex === index);
    assert.ok(found?.errorCode === 0, `OffsetFetch failed for partition ${index}`);
    return found.committedOffset;
  });
}

/** Leaves a transaction open, with one record in partition 0. @returns the producer ID */
export async function openTransaction(
  bootstrap: string,
  transactionalId: string,
  name: string,
): Promise<number> {
  const [address = ""] = bootstrap.split(",");
  const { producerId: id, producerEpoch: epoch } = await eventually("a producer ID", async () => {
    const key = { key: transactionalId, keyType: TRANSACTION_COORDINATOR };
    const { errorCode, host, port } = await request(address, FIND_COORDINATOR, key, 3);
    if (errorCode !== 0) return false;
    const fields = { transactionalId, transactionTimeoutMs: 600_000 };
    const response = await request(`${host}:${port}`, INIT_PRODUCER_ID, fields, 4);
    return response.errorCode === 0 && response;
  });
  const records = batchOf(["open"], {
    attributes: TRANSACTIONAL,
    producer: { id, epoch, sequence: 0 },
  });
  const topicData = [{ name, partitionData: [{ index: 0, records }] }];
  const produce = async () => {
    const [leader = address] = (await findLeaders(address, [name])).partitions;
    const fields = { transactionalId, acks: -1, timeoutMs: REQUEST_MS_MAX, topicData };
    return (await request(leader, PRODUCE, fields, 12)).responses[0]?.partitionResponses[0]
      ?.errorCode;
  };
  await eventually("the transaction's record", produce, { is: 0 });
  return id;
}
