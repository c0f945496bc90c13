import type { Node } from "../../../src/cluster/node.ts";
import { propose } from "../../../src/cluster/transactions/propose.ts";
import type { TransactionSettlement } from "../../../src/topics/groups/commands.ts";
import type { RecordOptions } from "../../../src/topics/records/appends.ts";
import type { Enlistment } from "../../../src/topics/transactions/commands.ts";

/** No partition has this ID, so nothing but the test ends these transactions. */
const COORDINATOR_ID = 2 ** 40;

const OPENING = { owner: "", producer: undefined, seenEndedCount: 0 };

let lastNumber = 0;

/** Appends records in a new transaction at the topic's leader. @returns a function that ends it */
export function appendOpen(
  node: Node,
  topic: string,
  records: readonly Uint8Array[],
  options?: readonly RecordOptions[],
) {
  return open(node, topic, (transaction) =>
    node.topics.topic(topic).produce({ records, options, transaction }),
  );
}

/** As {@link appendOpen}, for the transaction of a Kafka producer. */
export function appendOpenOfKafka(node: Node, topic: string, records: readonly Uint8Array[]) {
  const opening = { ...OPENING, producer: { name: "kafka", producerId: 1, epoch: 0 } };
  return open(node, topic, ({ key }) =>
    node.topics.topic(topic).produce({ records, transaction: { key, opening } }),
  );
}

/** As {@link appendOpen}, for a transaction that holds delivered records. */
export function holdOpen(node: Node, topic: string, settlement: TransactionSettlement) {
  return open(node, topic, (enlistment) =>
    propose(node.work.replicas.find(topic), { kind: "hold", enlistment, settlement }, "done"),
  );
}

async function open(node: Node, topic: string, use: (enlistment: Enlistment) => Promise<unknown>) {
  lastNumber += 1;
  const key = { coordinatorId: COORDINATOR_ID, number: lastNumber };
  await use({ key, opening: OPENING });
  return async (outcome: "commit" | "abort") => {
    const command = { kind: "end", key, isCommitted: outcome === "commit" } as const;
    await propose(node.work.replicas.find(topic), command, "done");
  };
}

export async function appendAborted(node: Node, topic: string, records: readonly Uint8Array[]) {
  await (await appendOpen(node, topic, records))("abort");
}

export async function appendCommitted(node: Node, topic: string, records: readonly Uint8Array[]) {
  await (await appendOpen(node, topic, records))("commit");
}
