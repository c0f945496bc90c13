import assert from "node:assert/strict";
import { test } from "node:test";
import { Several } from "../../support/simulated/cluster.ts";
import { texts } from "../../support/simulated/node.ts";

/** No journal can get another file. Each server has the only replica of one topic. */
async function withoutSpace(): Promise<Several> {
  const cluster = await Several.three();
  for (const name of "abc") await cluster.create(name, { replicationFactor: 1 });
  await cluster.clock.advance(3_000);
  for (const { fs, node } of cluster.running()) {
    node.work.catalogue.state.access.isGuarded = true;
    fs.failNext({ op: "write", path: /\.free$/, times: 1e6 }, "ENOSPC");
  }
  return cluster;
}

for (const [cause, topics] of [
  ["their own topics", ["a", "b", "c"]],
  ["a replicated topic", ["default", "a", "b", "c"]],
] as const) {
  test(`servers whose journals were all filled by ${cause} keep their leaders and honor tokens`, async () => {
    const cluster = await withoutSpace();
    const records = texts("x".repeat(70_000));
    for (let round = 0; round < 3; round += 1) {
      for (const topic of topics) {
        const handle = cluster.leader(topic)?.node.topics.topic(topic);
        handle?.produce({ records }).catch(() => {});
      }
      await cluster.clock.advance(100);
    }
    await cluster.clock.advance(3_000);
    const nodes = cluster.running().map(({ node }) => node);
    const terms = () => nodes.map(({ work }) => work.catalogue.replica.raft.term);
    const before = terms();
    await cluster.clock.advance(30_000);
    for (const node of nodes) {
      assert.ok(node.work.journal.isDiskFull);
      assert.ok(node.cluster.access.isCurrent);
    }
    assert.deepEqual(terms(), before);
  });
}
