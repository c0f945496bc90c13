import type { Node } from "../../../src/cluster/node.ts";
import { propose } from "../../../src/cluster/transactions/propose.ts";

/** No partition has this ID, so nothing but the test ends these transactions. */
const COORDINATOR_ID = 2 ** 40;

const OPENING = { owner: "", producer: undefined, seenEndedCount: 0 };

let lastNumber = 0;

/** Appends records in a new transaction at the topic's leader. @returns a function that ends it */
export async function appendOpen(node: Node, topic: string, records: readonly Uint8Array[]) {
  lastNumber += 1;
  const key = { coordinatorId: COORDINATOR_ID, number: lastNumber };
  await node.topics.topic(topic).produce({ records, transaction: { key, opening: OPENING } });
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
