// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { partitionOfKey } from "../../../../src/base/partitions.ts";
import { Partitioning } from "../../../../src/gen/proglog/v1/topic_service_pb.ts";
import { COUNT, failsWith, keyIn, simulated } from "../partitioned-clients.ts";

// Goal: GetLatest takes the keys of any partitions, through a server that has only some of them.

const bytes = (text: string) => Buffer.from(text);
const textOf = (value: Uint8Array | undefined) => value && Buffer.from(value).toString();

test("a look-up returns each key's record with its partition, and the snapshots", () =>
  simulated(1, 1, async (world) => {
    const { log, topics } = world.rpc;
    const names = [keyIn(4), keyIn(0), keyIn(2), keyIn(4), keyIn(5)];
    for (const name of [keyIn(4), keyIn(0), keyIn(5), keyIn(4)]) await world.produce([name], name);
    const request = { topic: "events", keys: names.map(bytes) };
    const { results, snapshots, topicId, readOffset } = await log.getLatest(request);
    assert.deepEqual(
      results.map(({ record }) => record && [record.partition, record.offset]),
      [[4, 1n], [0, 0n], undefined, [4, 1n], [5, 0n]],
    );
    assert.equal(textOf(results[1]?.record?.record?.value), keyIn(0));
    assert.equal(topicId, (await topics.getTopic({ topic: "events" })).topic?.id);
    assert.equal(readOffset, 0n);
    assert.deepEqual(
      snapshots.map((one) => [
        one.partition,
        one.topicId - topicId,
        one.readOffset,
        one.keyNumbers,
      ]),
      [
        [0, 1n, 1n, [1]],
        [2, 3n, 0n, [2]],
        [4, 5n, 2n, [0, 3]],
        [5, 6n, 1n, [4]],
      ],
    );
    await failsWith(log.getLatest({ ...request, readOffset: 1n }), "KEYS_SPAN_PARTITIONS");
    // The rest of the keys may have one partition, in which the offset 0 would select no records.
    const rest = { topic: "events", keys: [bytes(keyIn(4))], readOffset };
    for (const id of [0n, topicId])
      await failsWith(log.getLatest({ ...rest, topicId: id }), "KEYS_SPAN_PARTITIONS");
    const empty = { ...rest, keys: [bytes(keyIn(2))], topicId: snapshots[1]?.topicId ?? 0n };
    assert.equal((await log.getLatest(empty)).partition, 2);
    await failsWith(log.getLatest({ ...request, onePartition: true }), "KEYS_SPAN_PARTITIONS");
    await failsWith(log.getLatest({ ...request, topicId: topicId + 99n }), "TOPIC_REPLACED");
    const withEmpty = { ...request, keys: [...request.keys, bytes("")] };
    await failsWith(log.getLatest(withEmpty), "FIELD_INVALID", /keys\[5\]/);
  }));

test("a look-up returns exactly the first keys that fit, also if one partition has most of them", () =>
  simulated(2, 1, async (world) => {
    const names = Array.from({ length: 40 }, (_, at) => `k${at}`);
    const isLarge = (name: string) => partitionOfKey(bytes(name), COUNT) === 3;
    for (const name of names) await world.produce([name], "v".repeat(isLarge(name) ? 50_000 : 1));
    const large = names.flatMap((name, at) => (isLarge(name) ? [at] : []));
    for (const fitting of [0, 1, 3, large.length]) {
      const maxBytes = 50_000 * fitting + 10_000;
      const request = { topic: "events", keys: names.map(bytes), maxBytes };
      const { results, snapshots } = await world.rpc.log.getLatest(request);
      const expected = names.slice(0, Math.max(1, large[fitting] ?? names.length));
      assert.deepEqual(
        results.map(({ record }) => textOf(record?.record?.key)),
        expected,
      );
      assert.equal(snapshots.flatMap(({ keyNumbers }) => keyNumbers).length, expected.length);
    }
  }));

test("the newest record of any partition wins, and a partition that is down fails the look-up", () =>
  simulated(3, 1, async (world) => {
    const { log, topics } = world.rpc;
    const settings = { partitions: COUNT, replicationFactor: 1, partitioning: Partitioning.CLIENT };
    await topics.deleteTopic({ topic: "events" });
    await topics.createTopic({ topic: "events", settings });
    for (const [partition, key, deletion] of [
      [5, "moved", false],
      [1, "moved", false],
      [4, "deleted", false],
      [2, "deleted", true],
    ] as const) {
      await log.produce({ topic: `events~${partition}`, records: [{ key: bytes(key), deletion }] });
      await world.sleep(10);
    }
    const request = { topic: "events", keys: ["moved", "deleted", "none"].map(bytes) };
    const { results, snapshots } = await log.getLatest(request);
    assert.deepEqual(
      results.map(({ record }) => record && [record.partition, record.record?.deletion]),
      [[1, false], [2, true], undefined],
    );
    assert.deepEqual(
      snapshots.map(({ partition, keyNumbers }) => [partition, keyNumbers.length]),
      Array.from({ length: COUNT }, (_, partition) => [partition, 0]),
    );
    await failsWith(log.getLatest({ ...request, readOffset: 1n }), "PARTITION_REQUIRED");
    world.leaderOf(3).kill();
    await failsWith(log.getLatest(request, { timeoutMs: 10_000 }), "NO_QUORUM");
  }));

test("the expiry of a key in one partition does not hide its newer record in another", () =>
  simulated(4, 1, async (world) => {
    const { log, topics } = world.rpc;
    const settings = { partitions: 2, replicationFactor: 1, partitioning: Partitioning.CLIENT };
    await topics.createTopic({ topic: "moved", settings });
    const key = bytes("k");
    for (const [partition, seconds] of [1n, 5n].entries())
      await log.produce({ topic: `moved~${partition}`, records: [{ key, ttl: { seconds } }] });
    for (const isDeleted of [false, true]) {
      await world.sleep(3_000);
      const [found] = (await log.getLatest({ topic: "moved", keys: [key] })).results;
      assert.deepEqual([found?.record?.partition, found?.record?.record?.deletion], [1, isDeleted]);
    }
  }));
