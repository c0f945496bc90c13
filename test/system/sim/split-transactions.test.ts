// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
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
