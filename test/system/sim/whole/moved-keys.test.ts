// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { partitionOfKey } from "../../../../src/base/partitions.ts";
import { failureOf } from "../../../../src/cli/client/failure.ts";
import { Partitioning } from "../../../../src/gen/proglog/v1/topic_service_pb.ts";
import { failsWith, type PartitionedClients, simulated } from "../partitioned-clients.ts";

// Goal: when a topic grows, a lock keeps one holder, an ID is stored once, and the jobs of a key keep their order.

const bytes = (text: string) => Buffer.from(text);
const textOf = (value: Uint8Array | undefined) => value && Buffer.from(value).toString();

/** Their hashes select partition 0 of 2, and partition 4 of 8. */
const KEYS = Array.from({ length: 400 }, (_, at) => bytes(`lock-${at}`)).filter(
  (key) => partitionOfKey(key, 8) === 4,
);
const [KEY = bytes("")] = KEYS;

async function create({ rpc }: PartitionedClients, partitioning: Partitioning, partitions = 2) {
  await rpc.topics.createTopic({ topic: "locks", settings: { partitions, partitioning } });
}

function grow(
  { rpc }: PartitionedClients,
  partitions = 8,
  partitioning = Partitioning.UNSPECIFIED,
) {
  return rpc.topics.addPartitions({ topic: "locks", partitions, partitioning });
}

/** The ways to take a lock. Each throws unless it has got it. */
function claimsOf({ rpc }: PartitionedClients) {
  const unheld = async (topic: string, key: Uint8Array) => {
    const read = await rpc.log.getLatest({ topic, keys: [key], onePartition: true });
    assert.equal(read.results[0]?.record, undefined, "The lock is held");
    return read;
  };
  const recordsOf = (key: Uint8Array) => [{ key, value: bytes("held") }];
  let count = 0;
  return {
    async unchanged(topic: string, key: Uint8Array) {
      const { topicId, readOffset: unchangedSince } = await unheld(topic, key);
      const records = recordsOf(key);
      await rpc.log.produce({ topic, topicId, unchangedSince, unchangedKeys: [key], records });
    },
    async expected(topic: string, key: Uint8Array) {
      await rpc.log.produce({ topic, expectedKeys: [{ key }], records: recordsOf(key) });
    },
    async committed(topic: string, key: Uint8Array) {
      const { topicId, readOffset: unchangedSince } = await unheld(topic, key);
      count += 1;
      await rpc.transactions.commit({
        id: `claim-${count}`,
        conditions: [{ topic, topicId, unchangedSince, keys: [key] }],
        appends: [{ topic, records: recordsOf(key) }],
      });
    },
  };
}

test("a lock keeps its holder when its topic is split", () =>
  simulated(
    1,
    1,
    async (world) => {
      const { log } = world.rpc;
      const claims = claimsOf(world);
      await create(world, Partitioning.KEY);
      await claims.unchanged("locks~0", KEY);
      const keys = KEYS.slice(1, 3);
      const { topicId, readOffset: unchangedSince } = await log.getLatest({ topic: "locks", keys });
      await grow(world);
      await assert.rejects(claims.unchanged("locks~4", KEY), /The lock is held/);
      await failsWith(claims.expected("locks", KEY), "OFFSET_MISMATCH");
      await failsWith(claims.expected("locks~0", KEY), "WRONG_PARTITION");
      // A condition from before the split holds in the child, and notices what was appended there.
      const late = { topic: "locks", topicId, unchangedSince, unchangedKeys: keys };
      await log.produce({ ...late, records: keys.map((key) => ({ key })) });
      await failsWith(
        log.produce({ ...late, records: keys.map((key) => ({ key })) }),
        "KEY_CHANGED",
      );
    },
    1,
  ));

test("after a growth, a look-up or a condition in one partition is refused if another has the key", () =>
  simulated(2, 1, async (world) => {
    const { log } = world.rpc;
    const claims = claimsOf(world);
    await create(world, Partitioning.CLIENT);
    await claims.unchanged("locks~0", KEY);
    await grow(world);
    const refused = (call: Promise<unknown>) => failsWith(call, "WRONG_PARTITION", /"locks~0"/);
    const latestIn = async (topic: string) =>
      textOf((await log.getLatest({ topic, keys: [KEY] })).results[0]?.record?.record?.value);
    const historyIn = (topic: string) => log.consume({ topic, key: KEY, requireUncompacted: true });
    await refused(latestIn("locks~4"));
    await refused(historyIn("locks~4"));
    for (const claim of Object.values(claims)) await refused(claim("locks~4", KEY));
    const reading = world.log.topic("locks").transact([KEY], () => [], { partition: 4 });
    await assert.rejects(reading, { reason: "WRONG_PARTITION" });
    assert.deepEqual([await latestIn("locks~0"), await latestIn("locks")], ["held", "held"]);

    // A key that has moved is used in its new partition, but its history is in both.
    const records = [{ key: KEY, value: bytes("moved") }];
    const { firstOffset: lastOffset } = await log.produce({ topic: "locks~4", records });
    assert.equal(await latestIn("locks~4"), "moved");
    await log.produce({ topic: "locks~4", expectedKeys: [{ key: KEY, lastOffset }], records });
    await failsWith(latestIn("locks~0"), "WRONG_PARTITION", /"locks~4"/);
    await refused(historyIn("locks~4"));
    assert.equal((await historyIn("locks")).records.length, 3);
  }));

test("of two claimants in the old and the new partition, only one gets a lock", () =>
  simulated(3, 1, async (world) => {
    await create(world, Partitioning.CLIENT);
    await grow(world);
    const claims = Object.entries(claimsOf(world));
    const keys = KEYS.values();
    for (const [oldName, inOld] of claims) {
      for (const [newName, inNew] of claims) {
        for (const delayMs of [0, 2, 5]) {
          const key = keys.next().value ?? assert.fail();
          const results = await Promise.allSettled([
            inOld("locks~0", key),
            world.sleep(delayMs).then(() => inNew("locks~4", key)),
          ]);
          const count = results.filter(({ status }) => status === "fulfilled").length;
          // Two writes can refuse each other, unless the server can repeat one of them.
          const least = [oldName, newName].includes("committed") ? 0 : 1;
          assert.ok(count >= least && count <= 1, `${oldName} and ${newName}: ${count} holders`);
        }
      }
    }
  }));

test("an ID from before a growth is stored once until its window ends", () =>
  simulated(4, 1, async (world) => {
    const { log, topics, transactions } = world.rpc;
    await create(world, Partitioning.CLIENT);
    const keys = ["a", "b", "c", "d", "e", "f", "g", "h"];
    const batch = {
      topic: "locks",
      records: [...keys.map((key) => ({ key: bytes(key) })), { key: KEY }, {}, {}],
      recordOptions: [...keys, "lock", "x", "y"].map((id, index) => ({ id, index })),
    };
    const count = async () => (await log.consume({ topic: "locks" })).records.length;
    const first = await log.produce(batch);
    await grow(world);
    const again = await log.produce(batch);
    assert.deepEqual([again.duplicate, again.records], [true, first.records]);
    await transactions.commit({ id: "t", appends: [batch] });
    const topic = world.log.topic("locks");
    await Promise.all(keys.map((key) => topic.append({ key, value: "", id: key })));
    assert.equal(await count(), batch.records.length);

    // The library's producers continue after batches that have appended nothing.
    await Promise.all(keys.map((key) => topic.append({ key, value: "", id: "new" })));
    const one = { topic: "locks", records: [{ key: KEY }], recordOptions: [{ id: "lock" }] };
    const { duplicate, partition } = await log.produce(one);
    assert.deepEqual([duplicate, partition], [true, 0]);
    await topics.updateTopic({
      topic: "locks",
      settings: { deduplicationWindow: { seconds: 60n } },
    });
    await world.sleep(61_000);
    assert.equal((await log.produce(one)).duplicate, false);
    assert.equal(await count(), batch.records.length + keys.length + 1);
  }));

test("a writer that names its partitions may use an ID once in each, also after a growth", () =>
  simulated(
    6,
    1,
    async (world) => {
      const { log, transactions } = world.rpc;
      await create(world, Partitioning.CLIENT);
      const batchOf = (topic: string, id: string) => ({
        topic,
        records: [{ key: KEY }],
        recordOptions: [{ id }],
      });
      for (const id of ["a", "b"]) await log.produce(batchOf("locks~0", id));
      await grow(world);
      assert.equal(
        (await log.produce({ ...batchOf("locks~4", "a"), coversTopic: true })).duplicate,
        true,
      );
      await log.produce(batchOf("locks~4", "a"));
      await transactions.commit({ id: "t", appends: [batchOf("locks~4", "b")] });
      assert.equal((await log.consume({ topic: "locks~4" })).records.length, 2);
    },
    1,
  ));

test("a topic does not grow by client while a group that orders by key has a backlog", () =>
  simulated(5, 1, async (world) => {
    const { groups, log } = world.rpc;
    await create(world, Partitioning.CLIENT);
    await groups.createGroup({ topic: "locks", group: "billing" });
    await log.produce({ topic: "locks~1", records: [{ key: KEY }] });
    const refused = () =>
      assert.rejects(grow(world), (thrown) => {
        const { message, metadata, reason } = failureOf(thrown);
        assert.deepEqual([reason, metadata["group"]], ["SETTING_INVALID", "billing"]);
        return message.includes('"locks~1"');
      });
    await refused();
    const stop = new AbortController();
    const ended = Promise.withResolvers<void>();
    const group = world.log.topic("locks").group("billing");
    const working = group.run(() => ended.promise, { signal: stop.signal });
    await world.sleep(2_000);
    await refused();
    ended.resolve();
    await world.sleep(2_000);
    await grow(world);
    stop.abort();
    await working;
    const delayed = { topic: "locks~1", records: [{ key: KEY }] };
    await log.produce({
      ...delayed,
      recordOptions: [{ due: { case: "delay", value: { seconds: 600n } } }],
    });
    await failsWith(grow(world, 9), "SETTING_INVALID", /"billing"/);
  }));
