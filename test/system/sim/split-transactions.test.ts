// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { ProglogError } from "../../../src/base/errors.ts";
import { partitionOfId, partitionOfKey } from "../../../src/base/partitions.ts";
import type { Transactions } from "../../../src/cluster/transactions/transactions.ts";
import { Partitioning } from "../../../src/gen/proglog/v1/topic_service_pb.ts";
import { COUNT, failsWith, type PartitionedClients, simulated } from "./partitioned-clients.ts";
import { collect } from "./product/collect.ts";

const bytes = (text: string) => Buffer.from(text);
const TEXTS = Array.from({ length: 200 }, (_, at) => `key-${at}`);
const keyIn = (partition: number, count: number) =>
  TEXTS.find((key) => partitionOfKey(bytes(key), count) === partition) ?? assert.fail();

/** Both are in partition 0 of `events`, and a split moves the second one. */
const [STAYS, MOVES] = [keyIn(0, 2 * COUNT), keyIn(COUNT, 2 * COUNT)];

const recordsOf = (value: string, ...keys: string[]) =>
  keys.map((key) => ({ key: bytes(key), value: bytes(value) }));

async function split({ rpc }: PartitionedClients, topic = "events", partitions = 2 * COUNT) {
  await rpc.topics.addPartitions({ topic, partitions });
}

async function valuesOf({ log }: PartitionedClients, key: string, topic = "events") {
  return (await collect(log.topic(topic).read({ key }))).map((record) => record.text());
}

test("a condition from before a split holds for the heir of its key", () =>
  simulated(
    1,
    1,
    async (world) => {
      const { rpc } = world;
      await rpc.topics.createTopic({ topic: "single" });
      for (const [topic, name, count] of [
        ["events", "events~0", 2 * COUNT],
        ["single", "single", 2],
      ] as const) {
        const [stays, moves] = [keyIn(0, count), keyIn(count / 2, count)];
        const keys = [stays, moves].map(bytes);
        await rpc.log.produce({ topic, records: recordsOf("old", stays, moves) });
        const { readOffset, topicId } = await rpc.log.getLatest({ topic: name, keys });
        const commit = (id: string, unchangedSince = readOffset) =>
          rpc.transactions.commit({
            id,
            conditions: [{ topic: name, topicId, keys, unchangedSince }],
            appends: [{ topic, records: recordsOf(id, moves) }],
          });
        await split(world, topic, count);
        await commit("first");
        await failsWith(commit("second"), "KEY_CHANGED");
        // The parent's later offsets say nothing about the child.
        await rpc.log.produce({ topic, records: recordsOf("new", stays) });
        await failsWith(commit("third", readOffset + 1n), "WRONG_PARTITION");
        assert.deepEqual(await valuesOf(world, moves, topic), ["old", "first"]);
      }
    },
    1,
  ));

test("the retry of a commit is recognized after both kinds of growth", () =>
  simulated(
    2,
    1,
    async (world) => {
      const { rpc } = world;
      for (const [topic, partitions, partitioning] of [
        ["by-key", 2, Partitioning.UNSPECIFIED],
        ["by-client", 2, Partitioning.CLIENT],
        ["single-by-key", 1, Partitioning.UNSPECIFIED],
        ["single-by-client", 1, Partitioning.CLIENT],
      ] as const) {
        await rpc.topics.createTopic({ topic, settings: { partitions, partitioning } });
        const topicId = (await rpc.topics.getTopic({ topic })).topic?.id ?? assert.fail();
        const id = TEXTS.find((one) => partitionOfId(one, 4) === 3) ?? assert.fail();
        const request = { id, appends: [{ topic, topicId, records: recordsOf("", keyIn(3, 4)) }] };
        assert.equal((await rpc.transactions.commit(request)).duplicate, false);
        await rpc.topics.addPartitions({ topic, partitions: 4, partitioning });
        assert.equal((await rpc.transactions.commit(request)).duplicate, true, topic);
      }
    },
    1,
  ));

test("a commit that a split overtakes is planned again, and one that it interrupts ends in the child", () =>
  simulated(
    3,
    1,
    async (world) => {
      const node = world.cluster.nodeOf(world.leaderOf(0)) ?? assert.fail();
      const { calls } = node.cluster.transactions as Transactions;
      const call = calls.call.bind(calls);
      const movedId = (count: number) =>
        TEXTS.find((id) => partitionOfId(id, count) === count / 2) ?? assert.fail();
      for (const [topic, step, key] of [
        ["before-append", "append", keyIn(1, 2)],
        ["before-append-by-id", "append", ""],
        ["before-end", "end", keyIn(1, 2)],
      ] as const) {
        await world.rpc.topics.createTopic({ topic });
        let isSplit = false;
        calls.call = async (partitionId, kind, ...rest) => {
          if (kind.startsWith(step) && !isSplit) {
            isSplit = true;
            await split(world, topic, 2);
            await world.sleep(2_000);
          }
          return await call(partitionId, kind, ...rest);
        };
        const recordOptions = [{ index: 0, id: movedId(2) }];
        const appends = [{ topic, records: recordsOf("once", key), recordOptions }];
        await world.rpc.transactions.commit({ id: "first", appends });
        const { records } = await world.rpc.log.consume({ topic: `${topic}~1` });
        assert.equal(records.length, 1, topic);
        const again = await world.rpc.transactions.commit({ id: "second", appends });
        assert.equal(again.records[0]?.duplicate, true);
      }
    },
    1,
  ));

test("a job from before a split is settled by one commit, and is not delivered again", () =>
  simulated(
    4,
    1,
    async (world) => {
      const { rpc } = world;
      const names = { topic: "events", group: "g" };
      await rpc.topics.createTopic({ topic: "out" });
      await rpc.groups.createGroup(names);
      await world.produce([MOVES], "first");
      const receive = () => rpc.groups.receive({ ...names, member: "m", wait: { seconds: 5n } });
      const { deliveryId, topicId } = await receive();
      await split(world);
      await world.produce([MOVES], "second");
      const commit = (id: string) =>
        rpc.transactions.commit({
          id,
          appends: [{ topic: "out", records: recordsOf(id, STAYS) }],
          settlement: { ...names, topicId, deliveries: [{ deliveryId, offsets: [0n] }] },
        });
      await commit("one");
      await failsWith(commit("other"), "LEASE_LOST");
      const { records } = await receive();
      assert.deepEqual(
        records.map(({ record }) => `${Buffer.from(record?.record?.value ?? [])}`),
        ["second"],
      );
      assert.deepEqual(await valuesOf(world, STAYS, "out"), ["one"]);
    },
    1,
  ));

const WAITING = { timeoutMs: 70_000 };

/** Runs `step` once, when a coordinator has the next response of this kind. */
function after({ cluster }: PartitionedClients, wanted: string, step: () => Promise<unknown>) {
  let isDue = true;
  for (const machine of cluster.machines) {
    const { calls } = (cluster.nodeOf(machine) ?? assert.fail()).cluster
      .transactions as Transactions;
    const call = calls.call.bind(calls);
    calls.call = async (partitionId, kind, ...rest) => {
      const response = await call(partitionId, kind, ...rest);
      if (kind === wanted && isDue) {
        isDue = false;
        await step();
      }
      return response;
    };
  }
}

test("the delay and the ID of a record that is open at a split take effect in its heir, if it commits", () =>
  simulated(
    5,
    1,
    async (world) => {
      const { rpc } = world;
      for (const isCommitted of [true, false]) {
        const topic = `staged-${isCommitted}`;
        const [names, key] = [{ topic, group: "g" }, keyIn(1, 2)];
        await rpc.topics.createTopic({ topic });
        await rpc.groups.createGroup(names);
        const due = { case: "delay", value: { seconds: 20n } } as const;
        const recordOptions = [{ index: 0, id: "once", due }];
        const append = (value: string) => ({
          topic,
          records: recordsOf(value, key),
          recordOptions,
        });
        const guard = { topic: "events~0", keys: [bytes(STAYS)] };
        const read = await rpc.log.getLatest(guard);
        after(world, "appendReporting", async () => {
          await split(world, topic, 2);
          await world.sleep(1_000);
          if (!isCommitted) await world.produce([STAYS]);
        });
        const conditions = [{ ...guard, topicId: read.topicId, unchangedSince: read.readOffset }];
        const commit = rpc.transactions.commit({
          id: topic,
          appends: [append("open")],
          conditions,
        });
        await (isCommitted ? commit : failsWith(commit, "KEY_CHANGED"));
        assert.equal((await rpc.topics.getTopic({ topic })).topic?.settings?.partitions, 2);
        await world.sleep(1_000);
        await rpc.log.produce(append("again"));
        const received: string[] = [];
        const receive = async (seconds: bigint) => {
          const { records } = await rpc.groups.receive(
            { ...names, member: "m", wait: { seconds } },
            WAITING,
          );
          for (const { record } of records)
            received.push(`${Buffer.from(record?.record?.value ?? [])}`);
        };
        await receive(5n);
        assert.equal(received.length, 0);
        for (const seconds of [20n, 5n]) await receive(seconds);
        assert.deepEqual(received, [isCommitted ? "open" : "again"]);
        assert.deepEqual(await valuesOf(world, key, topic), received);
      }
    },
    1,
  ));

test("a job that is held for a delegate at a split ends with its transaction", () =>
  simulated(6, 1, async (world) => {
    const { rpc } = world;
    await rpc.topics.createTopic({ topic: "out", settings: { replicationFactor: 3 } });
    for (const isCommitted of [true, false]) {
      const topic = `held-${isCommitted}`;
      const [names, key] = [{ topic, group: "g" }, keyIn(1, 2)];
      await rpc.topics.createTopic({ topic, settings: { replicationFactor: 1 } });
      await rpc.groups.createGroup({ ...names, settings: { lease: { seconds: 3n } } });
      await rpc.log.produce({ topic, records: recordsOf("first", key) });
      const receive = () =>
        rpc.groups.receive({ ...names, member: "m", wait: { seconds: 50n } }, WAITING);
      const { deliveryId, topicId } = await receive();
      const refuse = async () => {
        after(world, "hold", refuse);
        throw new ProglogError("FIELD_INVALID", "The test refuses every attempt");
      };
      after(world, "hold", async () => {
        await split(world, topic, 2);
        await rpc.log.produce({ topic, records: recordsOf("second", key) });
        if (!isCommitted) await refuse();
      });
      const commit = rpc.transactions.commit({
        id: topic,
        appends: [{ topic: "out", records: recordsOf(topic, key) }],
        settlement: { ...names, topicId, deliveries: [{ deliveryId, offsets: [0n] }] },
      });
      await (isCommitted ? commit : failsWith(commit, "FIELD_INVALID"));
      const value = (await receive()).records[0]?.record?.record?.value ?? [];
      assert.equal(`${Buffer.from(value)}`, isCommitted ? "second" : "first");
      assert.deepEqual(await valuesOf(world, key, "out"), ["held-true"]);
    }
  }));
