import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import { CutChoice } from "../../../src/archive/cuts/cut-choice.ts";
import { CutWriter } from "../../../src/archive/cuts/cut-writer.ts";
import { restoreTopic } from "../../../src/archive/restore.ts";
import { backUpTopic } from "../../../src/archive/upload.ts";
import { DAY_MS } from "../../../src/base/units.ts";
import { sourceOf, targetOf, topicsIn } from "../../archive/local-topics.ts";
import { MemoryStore } from "../../archive/memory-store.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { readAll, startNode } from "../../support/simulated/node.ts";
import { commit } from "../transactions/native-commit.ts";

export const TOPICS = ["left", "right"] as const;

/** Three servers. `a` leads `left` and takes the cuts, `b` leads `right`, and both topics have the transaction "first". */
export async function begin(t: TestContext, intervalMs?: number) {
  const store = new MemoryStore();
  const archive =
    intervalMs === undefined
      ? undefined
      : { name: "memory", open: async () => store, intervalMs, retentionMs: DAY_MS };
  const cluster = await Several.three(1, { archive });
  t.after(() => cluster.closeAll());
  for (const topic of TOPICS) await cluster.create(topic);
  await cluster.clock.advance(3_000);
  await cluster.lead("left", "a");
  await cluster.lead("right", "b");
  await commit(cluster, "first", { topics: TOPICS });
  const { cuts } = cluster.node("a").cluster.transactions;
  const { clusterId } = cluster.node("a").work.catalogue.state;
  const take = async () => (await cluster.run(cuts.take())) ?? assert.fail("There is no cut");
  return {
    cluster,
    clusterId,
    cuts,
    store,
    take,
    machineOf: (server: string, topic: string) =>
      cluster.node(server).work.replicas.find(topic).machine,
    async saveCut() {
      const cut = await cluster.run(new CutWriter(store, cuts).write(await take()));
      await cluster.clock.advance(500);
      return cut;
    },
    async backUp(names: readonly string[] = TOPICS) {
      for (const name of names) {
        const { node } = await cluster.leads(name);
        await cluster.run(backUpTopic(store, sourceOf(node, name), DAY_MS));
      }
      await cluster.clock.advance(10);
    },
    /** The number of the cut that a restore uses, followed by the records of each topic. */
    async restore(names: readonly string[] = TOPICS, untilUs?: number) {
      const partitions = (await topicsIn(store)).filter(({ name }) => names.includes(name));
      const cut = await new CutChoice(store, clusterId).findLatest({ partitions, untilUs });
      const { node } = await startNode({ seed: 2 });
      t.after(() => node.close());
      const records: string[] = [];
      for (const topic of partitions) {
        const { notes } = await restoreTopic(store, topic, targetOf(node), { cut, untilUs });
        records.push([...(await readAll(node, topic.name)), ...notes].join(" "));
      }
      return [cut?.number, ...records];
    },
  };
}
