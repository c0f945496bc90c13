// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { AbortSource } from "../../../src/base/abortable.ts";
import { ERASE_AUTO } from "../../../src/base/setting-definitions.ts";
import { nodeMetrics } from "../../../src/cluster/status/metrics.ts";
import { GET_STATUS } from "../../../src/service/cluster.ts";
import type { RequestContext } from "../../../src/service/context.ts";
import type { NodeSource } from "../../../src/service/node-source.ts";
import { TRANSACTIONS_TOPIC_NAME } from "../../../src/topics/definitions/names.ts";
import { PartitionState } from "../../../src/topics/state/partition-state.ts";
import { textOf } from "../../../src/topics/transactions/table.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { startProducer } from "./test-producer.ts";

const caller = new AbortSource();

test("an old transaction is in the problems and metrics until it is aborted, and a committed one cannot be", async (t) => {
  const several = new Several();
  t.after(() => several.closeAll());
  const node = await several.start("a");
  const { administration, call } = node.cluster.transactions;
  const metrics = (...names: string[]) => {
    const readings = nodeMetrics(() => node).read();
    return names.map(
      (name) => readings.find((one) => one.name === `proglog_transactions_${name}`)?.value,
    );
  };
  const problems = async (isUntrusted = false) => {
    await several.clock.advance(1_000);
    const source = { get: async () => node, view: node.cluster } as unknown as NodeSource;
    const context = { access: {}, isUntrusted } as RequestContext;
    const status = await several.run(GET_STATUS.serve(source, {}, context, "leader"));
    return status.problems.map(({ message }) => message);
  };
  const stuck = await several.run(startProducer(node, "stuck\n\u202e"));
  const busy = await several.run(startProducer(node, "busy"));
  for (const producer of [stuck, busy]) await several.run(producer.append("default"));
  const [first, second] = (await several.run(administration.list("default", 9, caller)))
    .transactions;
  assert(first !== undefined && second !== undefined);
  await several.run(busy.commit());
  const { coordinatorId } = first.key;
  await assert.rejects(
    several.run(call(coordinatorId, "abort", { name: "busy", ...second.key })),
    /was committed/,
  );
  assert.deepEqual(await problems(), []);

  (several.server("a").life ?? assert.fail()).wall.offsetUs += 360e6;
  assert.deepEqual(await problems(), [
    'A transaction of "token:etl" (transactional ID "stuck\\n\\u202e") has been open in topic default for 6 minutes, and holds back the records from offset 0 on',
  ]);
  assert.deepEqual(await problems(true), ["A transaction has been open for several minutes"]);
  assert(Number(metrics("oldest_open_age_seconds")[0]) > 360);
  const names = ["open", "held_back_records", "aborted_ranges", "committed_total", "aborted_total"];
  assert.deepEqual(metrics(...names), [1, 2, 0, 1, 0]);

  await several.run(administration.abort("default", textOf(first.key), caller));
  // A call between servers is repeated if its response is lost.
  await several.run(call(coordinatorId, "abort", { ...stuck.claim.producer, ...first.key }));
  await assert.rejects(several.run(stuck.commit()), { reason: "TRANSACTION_FENCED" });
  assert.deepEqual(await problems(), []);
  assert.deepEqual(metrics(...names), [0, 0, 1, 1, 1]);
});

test("a topic that forbids transactions lets only those continue that have records in it", async (t) => {
  const several = new Several();
  t.after(() => several.closeAll());
  const node = await several.start("a");
  const early = await several.run(startProducer(node, "early"));
  const late = await several.run(startProducer(node, "late"));
  await several.run(early.append("default"));
  const { id } = await several.run(node.topics.update("default", { transactions: 0 }, []));
  await several.run(early.append("default"));
  await assert.rejects(several.run(late.append("default")), { reason: "TRANSACTIONS_DISABLED" });
  const pending = { group: "g", term: 1, sequence: 1, offset: 0, metadata: "" };
  assert.equal(
    await several.run(
      node.cluster.transactions.call(id, "stageOffset", { claim: late.claim, pending }),
    ),
    "done",
  );
  await assert.rejects(several.run(late.append("default")), { reason: "TRANSACTIONS_DISABLED" });
  for (const producer of [early, late]) await several.run(producer.commit());

  const { state } = await several.run(node.topics.backups.capture("default", id, {}));
  assert.deepEqual(PartitionState.decode(state).settings, {
    transactions: 0,
    eraseDeletedKeys: ERASE_AUTO,
    removesTombstones: "",
  });
});

test("a list covers all servers within its limit, and names the partitions that it cannot reach", async (t) => {
  const several = await Several.three();
  t.after(() => several.closeAll());
  await several.create("events", { partitions: 3, replicationFactor: 1 });
  const { administration, kafka } = several.node("a").cluster.transactions;
  await several.run(kafka.find());
  const partitions = ["events~0", "events~1", "events~2"];
  for (const name of ["first", "second"]) {
    const producer = await several.run(
      startProducer((await several.leads(TRANSACTIONS_TOPIC_NAME)).node, name),
    );
    for (const topic of partitions)
      await several.run(producer.append(topic, (await several.leads(topic)).node));
  }
  const list = async (topic: string | undefined, limit: number) => {
    const { omittedCount, transactions, unknown } = await several.run(
      administration.list(topic, limit, caller),
    );
    return [
      transactions
        .map(({ transactionalId }) => transactionalId)
        .sort()
        .join(),
      omittedCount,
      unknown,
    ];
  };
  assert.deepEqual(await list(undefined, 4), ["first,first,first,second", 2, []]);
  assert.deepEqual(await list("events", 2), ["first,first", 4, []]);
  assert.deepEqual(await list("events~1", 9), ["first,second", 0, []]);

  const elsewhere = partitions.filter((topic) => several.leader(topic)?.name !== "a");
  for (const name of ["b", "c"]) several.kill(name);
  await several.until(() => several.node("a").cluster.status().membersDown === 2);
  assert.deepEqual(await list(undefined, 9), ["first,second", 0, ["default", ...elsewhere]]);
});
