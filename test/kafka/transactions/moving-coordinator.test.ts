// @tiers ci
// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { AbortSource } from "../../../src/base/abortable.ts";
import { pause } from "../../../src/base/pause.ts";
import { SWEEP_MS } from "../../../src/cluster/transactions/sweeper.ts";
import type { RequestContext } from "../../../src/service/context.ts";
import { LIST_TRANSACTIONAL_IDS } from "../../../src/service/kafka/transactions/administration.ts";
import type { NodeSource } from "../../../src/service/node-source.ts";
import { TRANSACTIONS_TOPIC_NAME as NAME } from "../../../src/topics/definitions/names.ts";
import { startProducer } from "../../cluster/transactions/test-producer.ts";
import { Several } from "../../support/simulated/cluster.ts";

const ALL = {
  states: new Set<string>(),
  producerIds: new Set<number>(),
  openMsMin: -1,
  pattern: "",
};

test("an open transaction is listed and can commit while its coordinator moves, restarts and is drained", async (t) => {
  const several = await Several.three();
  t.after(() => several.closeAll());
  const listAt = async (name: string) => {
    const { cluster: view, work: server } = several.node(name);
    const context = Object.assign(new AbortSource(), {
      server,
      access: {},
    }) as unknown as RequestContext;
    const node = { view } as unknown as NodeSource;
    const listed = await several.run(LIST_TRANSACTIONAL_IDS.serve(node, ALL, context, "leader"));
    return listed.map(({ name, state }) => `${name} ${state}`).join();
  };
  const moveTo = async (name: string) => {
    const { cluster } = (await several.leads(NAME)).node;
    await several.run(cluster.transferLeadership(NAME, several.server(name).id, {}));
    await several.until(() => several.leader(NAME) === several.server(name));
  };
  await several.run(several.node("a").cluster.transactions.kafka.find());
  const first = await several.leads(NAME);
  const { append, claim } = await several.run(startProducer(first.node, "etl"));
  await several.run(append("default", (await several.leads("default")).node));
  const next = first.name === "b" ? "c" : "b";

  // A client asks each server once.
  assert.equal(await listAt(next), "");
  await several.run(pause(several.clock, SWEEP_MS));
  await moveTo(next);
  assert.equal(await listAt(first.name), "etl Ongoing");
  several.kill(next);
  await several.leads(NAME);
  await several.start(next);
  await several.start("d");
  assert.equal(await listAt(next), "etl Ongoing");

  await moveTo(next);
  assert.equal(await listAt(next), "etl Ongoing");
  const { cluster } = (await several.leads("_cluster")).node;
  await several.run(cluster.updateServer(several.server(next).id, { state: "draining" }, {}));
  await several.until(() => several.node(next).work.replicas.list().length === 0);
  await assert.rejects(listAt(next), { reason: "NOT_LEADER" });
  const { kafka } = (await several.leads(NAME)).node.cluster.transactions;
  const commit = { producer: claim.producer, isCommitted: true, raisesEpoch: true };
  await several.run(kafka.end(commit, () => {}, new AbortSource()));
  const { state } = (await several.leads("default")).node.work.replicas.find("default").machine;
  assert.equal(state.transactions.countCommitted(0, state.nextOffset), 1);
});
