// @tiers ci

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { hasReason } from "../../../src/base/errors.ts";
import { KafkaError } from "../../../src/base/kafka-errors.ts";
import { KIB, MIB } from "../../../src/base/units.ts";
import { DEADLOCK_MS, ReserveQueues } from "../../../src/cluster/memory/reserve-queues.ts";
import { exceeded } from "../../../src/topics/transactions/errors.ts";
import {
  OPEN_TRANSACTIONS_MAX,
  PARTITION_RANGE_BYTES_MAX,
  TRANSACTION_RANGES_MAX,
  type TransactionTable,
} from "../../../src/topics/transactions/table.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { enlistment } from "../../topics/transactions/machine.ts";
import { startProducer } from "./test-producer.ts";

type Producer = Awaited<ReturnType<typeof startProducer>>;

const RETRY_MS = 1_000;

/** By default, the server has memory for 21 pairs of a transaction and a partition. */
async function begin(t: TestContext, producerCount: number, bytesMax = 32 * KIB) {
  const cluster = new Several();
  t.after(() => cluster.closeAll());
  const node = await cluster.start("a", { settings: { clientStateBytesMax: 2 * bytesMax } });
  await cluster.run(node.topics.create("t", { partitions: 4 }));
  await cluster.create("other");
  const producers: Producer[] = [];
  for (let at = 0; at < producerCount; at += 1)
    producers.push(await cluster.run(startProducer(node, `${at}`, `${at}`)));
  const tables = [0, 1, 2, 3].map(
    (at) => node.work.replicas.find(`t~${at}`).machine.state.transactions,
  );

  const send = async (producer: Producer | undefined, topic: string) => {
    try {
      await cluster.run((producer ?? assert.fail()).append(topic));
      assert.ok(tables.reduce((sum, one) => sum + one.memoryBytes, 0) <= bytesMax);
      return "ok";
    } catch (error) {
      if (!hasReason(error, "TRANSACTION_LIMIT")) throw error;
      assert.match(error.message, /--memory-limit|the limit of \d+/);
      return error instanceof KafkaError ? "abort" : "wait";
    }
  };

  /** The producers take turns to send a batch to each of the partitions, and retry. @returns how each has finished */
  const flush = async (partitions: readonly number[], commits: boolean) => {
    const all = producers.map((producer) => ({ producer, sentCount: 0, result: "" }));
    for (let waitedMs = 0; all.some(({ result }) => result === "");) {
      const verdicts = [];
      for (const one of all.filter(({ result }) => result === "")) {
        const verdict = await send(one.producer, `t~${partitions[one.sentCount]}`);
        verdicts.push(verdict);
        if (verdict === "ok") one.sentCount += 1;
        if (verdict === "abort" || one.sentCount === partitions.length) one.result = verdict;
        if (one.result === "abort") await cluster.run(one.producer.abort());
        if (one.result === "ok" && commits) await cluster.run(one.producer.commit());
      }
      if (verdicts.includes("ok")) continue;
      await cluster.clock.advance(RETRY_MS);
      waitedMs += RETRY_MS;
      assert.ok(waitedMs < 2 * producerCount * DEADLOCK_MS, "the producers wait for each other");
    }
    return all.map(({ result }) => result);
  };
  return { cluster, flush, node, producers, send, table: tables[0] ?? assert.fail() };
}

test("transactions that together need twice the memory for their partitions all commit", async (t) => {
  const { flush } = await begin(t, 10);
  assert.deepEqual(await flush([0, 1, 2, 3], true), Array(10).fill("ok"));
});

test("transactions whose ranges fill the memory all commit", async (t) => {
  const { flush } = await begin(t, 2, 6.1 * KIB);
  assert.deepEqual(await flush(Array(500).fill(0), true), ["ok", "ok"]);
});

test("if transactions can only commit together, the youngest are aborted, and never a prepared one", async (t) => {
  const { cluster, flush, producers } = await begin(t, 6);
  assert.deepEqual(await flush([0, 1, 2, 3], false), ["ok", "ok", "ok", "ok", "abort", "abort"]);
  for (const producer of producers.slice(0, 4)) await cluster.run(producer.commit());
});

test("a new transaction waits without failing, while one that has begun elsewhere continues", async (t) => {
  const { cluster, producers, send } = await begin(t, 13);
  const [remote, local, late, ...holders] = producers;
  await cluster.run((remote ?? assert.fail()).begin());
  for (const holder of holders) assert.equal(await send(holder, "t~0"), "ok");
  assert.equal(await send(local, "other"), "ok");
  for (let waitedMs = 0; waitedMs < 2 * DEADLOCK_MS; waitedMs += RETRY_MS) {
    await cluster.clock.advance(RETRY_MS);
    assert.equal(await send(late, "t~1"), "wait");
  }
  assert.deepEqual([await send(remote, "t~1"), await send(local, "t~1")], ["ok", "ok"]);
});

const PARTITION_LIMITS: Record<string, (table: TransactionTable) => void> = {
  ranges: (table) => Object.defineProperty(table, "rangeCount", { value: TRANSACTION_RANGES_MAX }),
  "open transactions": (table) => {
    for (let at = 0; at < OPEN_TRANSACTIONS_MAX; at += 1)
      table.appended(enlistment(at), at, at + 1, 1);
  },
};

for (const [name, fill] of Object.entries(PARTITION_LIMITS)) {
  test(`a partition with the most ${name} refuses only new transactions`, async (t) => {
    const { cluster, producers, send, table } = await begin(t, 2, 64 * MIB);
    const [begun = assert.fail(), late] = producers;
    await send(begun, "t~1");
    fill(table);
    assert.deepEqual([await send(late, "t~0"), await send(begun, "t~0")], ["wait", "ok"]);
    await cluster.run(begun.commit());
  });
}

test("a transaction is aborted before the ranges of a partition outgrow a snapshot", async (t) => {
  const { flush, table } = await begin(t, 1, 64 * MIB);
  await flush([0], false);
  Object.defineProperty(table, "rangeCount", { value: TRANSACTION_RANGES_MAX });
  Object.defineProperty(table.aborted, "memoryBytes", { value: PARTITION_RANGE_BYTES_MAX });
  assert.deepEqual(await flush([0], true), ["abort"]);
});

test("an offset for which no transaction makes room fails in the end", async (t) => {
  const { cluster, producers, table } = await begin(t, 1, 64 * MIB);
  const stage = () => cluster.run((producers[0] ?? assert.fail()).stageOffset("t~0"));
  table.limitOfOffset = () => exceeded("bytes of pending offsets", 0);
  for (let waitedMs = 0; waitedMs < DEADLOCK_MS - RETRY_MS; waitedMs += RETRY_MS) {
    await assert.rejects(stage(), /bytes of pending offsets/);
    await cluster.clock.advance(RETRY_MS);
  }
  await cluster.clock.advance(2 * RETRY_MS);
  assert.equal(await stage(), "full");
});

test("a transaction keeps the reserve until it has ended, or has had time to retry its refused batches", async () => {
  const { clock } = new Several();
  const open = new Set([1, 2, 3]);
  const queues = new ReserveQueues(clock, (number) => open.has(number));
  const admitted = async (...numbers: number[]) => {
    await clock.advance(600);
    return numbers.filter((number) => queues.ask("t", number, () => true) === "admitted");
  };
  assert.deepEqual(await admitted(3, 2, 1, 3), [3, 3]);
  assert.deepEqual(await admitted(2, 1), [1]);
  assert.deepEqual(await admitted(2), []);
  open.delete(1);
  assert.deepEqual(await admitted(2), [2]);
});

test("a first batch counts while it is being replicated, and no longer if that fails", async (t) => {
  const { cluster, node, producers, send } = await begin(t, 11);
  const late = producers.pop();
  const { promise: replicated, resolve } = Promise.withResolvers<void>();
  const stalled = [...producers, ...producers].map(({ claim }) =>
    node.cluster.transactions.enlist(node.topics.topic("t~0").info.id, claim, () => replicated),
  );
  await cluster.clock.advance(RETRY_MS);
  assert.equal(await send(late, "t~1"), "wait");
  resolve();
  await Promise.all(stalled);
  await cluster.clock.advance(RETRY_MS);
  assert.equal(await send(late, "t~1"), "ok");
});
