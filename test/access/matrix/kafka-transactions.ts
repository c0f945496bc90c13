import assert from "node:assert/strict";
import * as APIS from "../../../src/kafka/gen/messages.ts";
import { WireProducer } from "../../kafka/support/transactions.ts";
import type { WireClient } from "../../kafka/support/wire-client.ts";
import { eventually } from "../../support/eventually.ts";
import { newGroupId } from "./kafka-groups.ts";
import { KEY, PARTITION } from "./requests.ts";

/** An open transaction that includes the partition, and may have a record in it. */
export type TransactionKind = "empty" | "with a record";

export type TransactionSubject = Readonly<WireProducer["identity"]>;

export const NO_TRANSACTION: TransactionSubject = {
  transactionalId: "",
  producerId: -1,
  producerEpoch: -1,
};

/**
 * @param clients of the owner, one for each server
 * @returns the transaction, and the number of the server that coordinates it
 */
export async function beginTransaction(
  clients: readonly WireClient[],
  kind: TransactionKind,
  topic: string,
) {
  const producer = new WireProducer(clients[0] ?? assert.fail(), newGroupId());
  let server = 0;
  const atSomeServer = (send: () => Promise<string>) =>
    eventually("a server to accept the request", async () => {
      for ([server, producer.client] of clients.entries())
        if ((await send()) === "NONE") return true;
      return false;
    });
  await atSomeServer(() => producer.findCoordinator().then(() => producer.init()));
  if (kind === "with a record")
    await atSomeServer(() => producer.copy().produce(topic, [{ key: KEY }], PARTITION));
  await atSomeServer(() => producer.addPartitions(topic, [PARTITION]));
  return { identity: producer.identity, coordinator: server };
}

/** What one server knows of a transaction, its records and its offsets, as text. */
export async function stateOfTransaction(
  admin: WireClient,
  { groupId, name, transactionalId }: Record<"groupId" | "name" | "transactionalId", string>,
): Promise<string> {
  const topics = [{ name, partitionIndexes: [PARTITION] }];
  return JSON.stringify([
    await admin.call(APIS.DESCRIBE_TRANSACTIONS, { transactionalIds: [transactionalId] }),
    (await admin.call(APIS.DESCRIBE_PRODUCERS, { topics })).topics[0]?.partitions[0]
      ?.activeProducers,
    await admin.call(APIS.OFFSET_FETCH, { groupId, topics, requireStable: true }, 7),
  ]);
}
