import { AbortSource } from "../../../src/base/abortable.ts";
import type { Several } from "../../support/simulated/cluster.ts";
import { texts } from "../../support/simulated/node.ts";

interface Options {
  readonly topics?: readonly [string, ...string[]];
  readonly firstAttemptMs?: number;
  readonly caller?: AbortSource;
}

/** Runs a native transaction that appends its ID to the topics. The first of them coordinates it. */
export async function commit(
  cluster: Several,
  id: string,
  { topics = ["t"], firstAttemptMs, caller = new AbortSource() }: Options = {},
) {
  const { node } = await cluster.leads(topics[0]);
  const plan = async () =>
    topics.map((topic) => ({
      partitionId: cluster.topicId(topic),
      records: texts(id),
      conditions: [],
      readOnly: [],
    }));
  const transaction = { id, firstAttemptMs, writer: undefined, settlement: undefined, plan };
  return await cluster.run(
    node.cluster.transactions.commit(cluster.topicId(topics[0]), transaction, caller),
  );
}
