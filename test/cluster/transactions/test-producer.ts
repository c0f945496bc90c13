import { AbortSource } from "../../../src/base/abortable.ts";
import type { ServedNode } from "../../../src/service/node-source.ts";
import { texts } from "../../support/simulated/node.ts";

const caller = new AbortSource();

/** A transactional producer without Kafka's protocol. The node must lead the coordinator. */
export async function startProducer(
  node: ServedNode,
  name: string,
  owner = "token:etl",
  timeoutMs = 3_600_000,
) {
  const { kafka } = node.cluster.transactions;
  await kafka.find();
  const request = { name, owner, scope: "", timeoutMs, claimed: undefined };
  const producer = { name, ...(await kafka.init(request, () => {}, caller)) };
  const claim = { producer, owner, mode: "begin" } as const;
  const end = (isCommitted: boolean) =>
    kafka.end({ producer, isCommitted, raisesEpoch: false }, () => {}, caller);
  return {
    claim,
    append(topic: string, leader = node) {
      const handle = leader.topics.topic(topic);
      return leader.cluster.transactions.enlist(handle.info.id, claim, (transaction) =>
        handle.produce({ records: texts("x"), transaction }),
      );
    },
    stageOffset(topic: string) {
      const pending = { group: name, term: 1, sequence: 1, offset: 0, metadata: "" };
      return node.cluster.transactions.call(node.topics.topic(topic).info.id, "stageOffset", {
        claim,
        pending,
      });
    },
    /** Begins a transaction only at the coordinator. */
    begin: () =>
      kafka.add({ producer, owner, mayBegin: true, partitionIds: [], topics: [] }, caller),
    commit: () => end(true),
    abort: () => end(false),
  };
}
