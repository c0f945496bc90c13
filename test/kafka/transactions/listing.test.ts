import assert from "node:assert/strict";
import { test } from "node:test";
import type { RequestContext } from "../../../src/service/context.ts";
import { LIST_TRANSACTIONAL_IDS } from "../../../src/service/kafka/transactions/administration.ts";
import type { NodeSource } from "../../../src/service/node-source.ts";
import { SimClock } from "../../../src/testing/sim-clock.ts";
import { initOf, Machine } from "../../topics/transactions/machine.ts";

/** @param reason why the caller has given up */
async function listStates({ state }: Machine, reason?: Error): Promise<string[]> {
  const clock = new SimClock();
  const node = {
    view: { transactions: { kafka: { readForList: async () => state } } },
  } as unknown as NodeSource;
  const context = { server: { clock }, access: {}, reason } as unknown as RequestContext;
  const request = {
    states: new Set<string>(),
    producerIds: new Set<number>(),
    openMsMin: -1,
    pattern: "",
  };
  const [listed] = await Promise.all([
    LIST_TRANSACTIONAL_IDS.serve(node, request, context, "leader"),
    clock.advance(1),
  ]);
  return listed.map((one) => one.state);
}

for (const protocol of [1, 2])
  for (const outcome of ["Commit", "Abort"])
    test(`a transaction of version ${protocol} is Prepare${outcome} until all partitions have ended it`, async () => {
      const machine = new Machine();
      const init = initOf("app");
      const producer = { name: "app", producerId: 1, epoch: 0 };
      machine.run(init);
      machine.run({
        ...init,
        kind: "add-partitions",
        producer,
        mayBegin: true,
        partitionIds: [3],
        topics: [],
      });
      const [number = 0] = machine.state.transactionalIds.open.keys();
      const decision = { isCommitted: outcome === "Commit", raisesEpoch: protocol === 2 };
      machine.run({
        kind: "decide",
        producer,
        number,
        revision: 1,
        spareProducerId: 2,
        ...decision,
      });
      assert.deepEqual(await listStates(machine), [`Prepare${outcome}`]);
      machine.run({ kind: "complete", number });
      assert.deepEqual(await listStates(machine), [`Complete${outcome}`]);
    });

test("a long list stops when its caller has given up", async () => {
  const machine = new Machine(false);
  for (let at = 0; at < 3_000; at += 1) machine.run(initOf(`${at}`));
  const reason = new Error("The connection was closed");
  await assert.rejects(listStates(machine, reason), reason);
});
