// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { createClient } from "@connectrpc/connect";
import { elementAt } from "../../../../src/base/errors.ts";
import { partitionOfKey } from "../../../../src/base/partitions.ts";
import { failureOf } from "../../../../src/cli/client/failure.ts";
import { LogService } from "../../../../src/gen/proglog/v1/log_service_pb.ts";
import { ReadConsistency } from "../../../../src/gen/proglog/v1/record_pb.ts";
import { Partitioning } from "../../../../src/gen/proglog/v1/topic_service_pb.ts";
import { TransactionService } from "../../../../src/gen/proglog/v1/transaction_service_pb.ts";
import type { Machine } from "../../../../src/testing/sim-machine.ts";
import { collect } from "../../../support/collect.ts";
import {
  COUNT,
  failsWith,
  keyIn,
  type PartitionedClients,
  simulated,
} from "../partitioned-clients.ts";

// Goal: Produce takes the keys of any partitions, expected keys hold however old they are, and tombstones reach every
// partition with their key. Each partition has one replica, so most are at other servers than the one that is called.

const bytes = (text: string) => Buffer.from(text);
const record = (key: string, value = "") => ({ key: bytes(key), value: bytes(value) });
const tombstone = (key: string) => ({ key: bytes(key), deletion: true });
const expect = (key: string, lastOffset?: bigint) => ({
  key: bytes(key),
  ...(lastOffset !== undefined && { lastOffset }),
});
const ids = (...values: string[]) => values.map((id, index) => ({ index, id }));
const hashOf = (key: string) => partitionOfKey(bytes(key), COUNT) ?? 0;
const PARTITIONS = Array.from({ length: COUNT }, (_, partition) => partition);

/** The reason and the metadata of a call that must fail. */
async function failure(call: Promise<unknown>): Promise<Record<string, string | undefined>> {
  const { reason, metadata } = await call.then(
    () => assert.fail("The call has succeeded"),
    failureOf,
  );
  return { reason, ...metadata };
}

/** The values of each partition, with "-" for a tombstone. */
async function contents({ rpc }: PartitionedClients, topic = "events", partitions = PARTITIONS) {
  const read = async (partition: number) => {
    const { records } = await rpc.log.consume({
      topic: `${topic}~${partition}`,
      consistency: ReadConsistency.LINEARIZABLE,
    });
    return records
      .map(({ record }) => (record?.deletion ? "-" : Buffer.from(record?.value ?? []).toString()))
      .join("");
  };
  return await Promise.all(partitions.map(read));
}

function clientsAt(
  { cluster }: PartitionedClients,
  address: string,
  token = cluster.administratorToken,
) {
  const { transport } = cluster
    .addHost(`host-${hostCount++}`)
    .connection(`http://${address}`, token);
  return {
    log: createClient(LogService, transport),
    transactions: createClient(TransactionService, transport),
  };
}
let hostCount = 0;

/** Creates the topic `users`, which is partitioned by client. */
async function createUsers({ rpc }: PartitionedClients, settings = {}) {
  const layout = { partitions: COUNT, partitioning: Partitioning.CLIENT, replicationFactor: 1 };
  await rpc.topics.createTopic({
    topic: "users",
    settings: { ...layout, eraseDeletedKeys: false, ...settings },
  });
}

async function* streamOf<T>(message: T) {
  yield message;
}

test("a batch goes to the partitions of its keys, and its results are in the order of the request", () =>
  simulated(1, 1, async (world) => {
    const { log } = world.rpc;
    const topic = "events";
    const records = [
      record(keyIn(4), "a"),
      record(keyIn(0), "b"),
      { value: bytes("c") },
      record(keyIn(4), "d"),
    ];
    const headers = { "idempotency-key": "once" };
    const first = await log.produce({ topic, records }, { headers });
    const places = ({ records }: typeof first) =>
      records.map((one) => `${one.partition}:${one.offset}`);
    assert.deepEqual(places(first), ["4:0", "0:0", "4:1", "4:2"]);
    assert.deepEqual([first.partition, first.duplicate], [undefined, false]);
    const again = await log.produce({ topic, records }, { headers });
    assert.deepEqual([places(again), again.duplicate], [places(first), true]);

    const recordOptions = [{ index: 2, id: "once 1" }];
    const some = await log.produce({
      topic,
      records: [record(keyIn(4), "e"), record(keyIn(0), "f"), record(keyIn(0), "x")],
      recordOptions,
    });
    assert.deepEqual(places(some), ["4:3", "0:1", "0:0"]);
    assert.deepEqual(
      [some.duplicate, some.duplicateRecords.map(({ index }) => index)],
      [false, [2]],
    );

    const two = [record(keyIn(1), "x"), record(keyIn(2), "x")];
    const large = await failure(
      log.produce({ topic, records: [...two, record(keyIn(3), "x".repeat(2 ** 20))] }),
    );
    assert.deepEqual([large["reason"], large["recordNumber"]], ["RECORD_TOO_LARGE", "2"]);
    const delay = { case: "delay", value: { seconds: 10n ** 10n } } as const;
    await assert.rejects(
      log.produce({ topic, records: two, recordOptions: [{ index: 1, due: delay }] }),
    );
    await failsWith(
      log.produce({ topic, records: [...two, record("$stream/a")] }),
      "RECORD_INVALID",
      /record 2/,
    );
    await failsWith(log.produce({ topic, records: two, fencingToken: 1n }), "PARTITION_REQUIRED");
    await failsWith(
      log.produce({ topic, records: two, producer: { id: "p", epoch: 1n } }),
      "PARTITION_REQUIRED",
    );
    assert.deepEqual(await contents(world), ["bf", "", "", "", "acde", ""]);
  }));

test("a batch of which only a part was appended fails with an unknown outcome", () =>
  simulated(2, 1, async (world) => {
    await world.produce(PARTITIONS.map(keyIn));
    const up = world.leaderOf(0);
    const lost = PARTITIONS.find((partition) => world.leaderOf(partition) !== up) ?? 0;
    const { log } = clientsAt(world, up.address);
    world.leaderOf(lost).kill();
    await world.sleep(10_000);
    const records = [record(keyIn(0), "a"), record(keyIn(lost), "b")];
    const { outcome, partition } = await failure(log.produce({ topic: "events", records }));
    assert.deepEqual([outcome, partition], ["unknown", `${lost}`]);
    const atomic = await failure(
      log.produce({ topic: "events", records, expectedKeys: [expect(keyIn(0), 1n)] }),
    );
    assert.equal(atomic["reason"], "TRANSACTION_PENDING");
    const { records: stored } = await log.consume({ topic: "events~0" });
    assert.equal(stored.length, 2);
  }));

test("an expected key holds beyond the conflict window, and a repeated command is a duplicate", () =>
  simulated(3, 3, async (world) => {
    const { log, topics } = world.rpc;
    const topic = "names";
    await topics.createTopic({ topic, settings: { conflictWindowRecords: 1_024 } });
    const send = (id: string, version?: bigint) =>
      log.produce({
        topic,
        records: [record("ann")],
        recordOptions: ids(id),
        expectedKeys: [expect("bob"), expect("ann", version)],
      });
    assert.equal((await send("claim")).firstOffset, 0n);
    await log.produce({ topic, records: Array.from({ length: 2_000 }, () => record("other")) });
    assert.equal((await send("claim")).duplicate, true);
    assert.deepEqual(await failure(send("rival")), {
      reason: "OFFSET_MISMATCH",
      topic,
      keyNumber: "1",
      lastOffset: "0",
    });
    const racing = await Promise.allSettled(["a", "b", "c", "d"].map((id) => send(id, 0n)));
    const results = racing.map((one) =>
      one.status === "fulfilled" ? "done" : failureOf(one.reason).reason,
    );
    assert.deepEqual(results.sort(), [...Array(3).fill("OFFSET_MISMATCH"), "done"]);
    await log.produce({ topic, records: [tombstone("ann")] });
    assert.equal((await send("anew")).firstOffset, 2_003n);

    const { topicId, readOffset: unchangedSince } = await log.getLatest({
      topic,
      keys: [bytes("cy")],
    });
    const both = {
      topic,
      topicId,
      records: [record("cy")],
      expectedKeys: [expect("bob")],
      unchangedKeys: [bytes("cy")],
      unchangedSince,
    };
    await log.produce(both);
    await failsWith(log.produce(both), "KEY_CHANGED", /key 0 /);
    await failsWith(
      log.produce({ topic, records: [{}], expectedKeys: [expect("")] }),
      "FIELD_INVALID",
      /expected_keys\[0\]/,
    );
  }));

test("the batches of a stream keep their order, and a producer's retry passes its old expectation", () =>
  simulated(4, 3, async (world) => {
    const { log } = world.rpc;
    const [topic, key] = ["events~1", keyIn(1)];
    const { epoch } = await log.openProducer({ topic, producerId: "p" });
    const versions = [undefined, 0n, "any", 2n, "any"] as const;
    const batches = versions.map((version, at) => ({
      topic,
      records: [record(key, `${at}`)],
      producer: { id: "p", epoch, sequence: BigInt(at) },
      expectedKeys: version === "any" ? [] : [expect(key, version)],
    }));
    for (const duplicate of [false, true]) {
      const responses = await collect(log.produceStream(streamOf({ batches })));
      assert.deepEqual(
        responses
          .flatMap((one) => one.acknowledgements)
          .map((one) => [one.firstOffset, one.duplicate]),
        versions.map((_, at) => [BigInt(at), duplicate]),
      );
    }
  }));

test("expected keys of several partitions are atomic, and aborted records do not count", () =>
  simulated(5, 1, async (world) => {
    const topic = "events";
    const [a, b] = [keyIn(1), keyIn(2)];
    const servers = world.cluster.machines.map(({ address }) => clientsAt(world, address));
    const send = (at: number) => {
      const keys = at % 2 ? [a, b] : [b, a];
      const request = {
        topic,
        records: keys.map((key) => record(key, `${at}`)),
        recordOptions: ids(`${at}`, `${at}`),
        expectedKeys: keys.map((key) => expect(key)),
      };
      return elementAt(servers, at % servers.length).log.produce(request);
    };
    const racing = await Promise.allSettled([0, 1, 2, 3].map(send));
    const results = racing.map((one) =>
      one.status === "fulfilled" ? "done" : failureOf(one.reason).reason,
    );
    const winner = results.indexOf("done");
    assert.deepEqual(results.sort(), [...Array(3).fill("OFFSET_MISMATCH"), "done"]);
    assert.deepEqual(await contents(world, topic, [1, 2]), [`${winner}`, `${winner}`]);
    const again = await send(winner);
    assert.ok(again.duplicate && again.appendTimeUnixUs > 0n && again.records.length === 2);
    const version = again.records.find(({ partition }) => partition === 1)?.offset;

    // The second record is refused after the first was appended, which leaves an aborted record of `a`.
    const { transactions } = elementAt(servers, 0);
    const aborted = [record(a, "x"), record(b, "x".repeat(2 ** 20))];
    await failsWith(
      transactions.commit({ id: "1", appends: [{ topic, records: aborted }] }),
      "RECORD_TOO_LARGE",
    );
    const next = await world.rpc.log.produce({
      topic,
      records: [record(a, "n")],
      expectedKeys: [expect(a, version)],
    });
    assert.ok(next.firstOffset > (version ?? 0n) + 1n);
  }));

test("a refusal within a transaction names the record of the request, and why a batch needs one", () =>
  simulated(5, 1, async (world) => {
    const { log, transactions } = clientsAt(world, elementAt(world.cluster.machines, 0).address);
    const topic = "events";
    const small = [record(keyIn(1)), record(keyIn(2)), record(keyIn(1))];
    const records = [...small, record(keyIn(2), "x".repeat(2 ** 20))];
    const expectedKeys = [expect(keyIn(3))];
    const appends = [small, records].map((records) => ({ topic, records }));
    for (const call of [
      () => log.produce({ topic, records, expectedKeys }),
      () => transactions.commit({ id: "1", appends }),
      () => transactions.commit({ id: "2", appends: appends.slice(1) }),
    ]) {
      const { reason, recordNumber } = await failure(call());
      assert.deepEqual([reason, recordNumber], ["RECORD_TOO_LARGE", "3"]);
    }
    await createUsers(world, { transactions: false });
    await failsWith(
      log.produce({ topic: "users", records: small, expectedKeys }),
      "TRANSACTIONS_DISABLED",
      /expected_keys/,
    );
  }));

test("a commit checks its expectations, unless it is a retry or a repeated command", () =>
  simulated(6, 1, async (world) => {
    await createUsers(world);
    const { log } = world.rpc;
    const { transactions } = clientsAt(world, world.leaderOf(0).address);
    const topic = "users";
    const home = (hashOf("ann") + 1) % COUNT;
    await log.produce({ topic: `users~${home}`, records: [record("ann", "a")] });
    const expecting = (version?: bigint) => [
      { topic, keys: [expect("bob"), expect("ann", version)] },
    ];
    const commit = (id: string, command: string, version?: bigint) =>
      transactions.commit({
        id,
        appends: [{ topic, records: [record("ann", "b")], recordOptions: ids(command) }],
        expectations: expecting(version),
      });
    const places = ({ records }: Awaited<ReturnType<typeof commit>>) =>
      records.map((one) => [one.partition, one.offset, one.duplicate]);
    assert.deepEqual(places(await commit("1", "rename", 0n)), [[home, 1n, false]]);
    assert.equal((await commit("1", "rename", 0n)).duplicate, true);
    assert.deepEqual(places(await commit("2", "rename", 0n)), [[home, 1n, true]]);
    assert.deepEqual(await failure(commit("3", "other", 0n)), {
      reason: "OFFSET_MISMATCH",
      topic,
      keyNumber: "1",
      lastOffset: "1",
      outcome: "none",
    });

    await transactions.commit({ id: "4", expectations: expecting(1n) });
    await failsWith(transactions.commit({ id: "5", expectations: expecting() }), "OFFSET_MISMATCH");
    const { topicId } = await log.getLatest({ topic: `users~${home}`, keys: [bytes("ann")] });
    const conditions = [
      { topic: `users~${home}`, topicId, keys: [bytes("ann")], unchangedSince: 1n },
    ];
    await failsWith(
      transactions.commit({ id: "6", conditions, expectations: expecting(0n) }),
      "KEY_CHANGED",
    );

    const produced = await log.produce({
      topic,
      records: [record("ann", "c")],
      expectedKeys: [expect("ann", 1n)],
    });
    assert.deepEqual([produced.partition, produced.firstOffset, produced.records], [home, 2n, []]);
    await log.produce({ topic, records: [record("ann", "d")] });
    await failsWith(commit("7", "split", 2n), "KEYS_SPAN_PARTITIONS");
  }));

test("a tombstone reaches the partitions that have its key, unless its batch is refused or repeated", () =>
  simulated(7, 1, async (world) => {
    await createUsers(world);
    const { log } = world.rpc;
    const own = hashOf("ann");
    const [one = 0, two = 0, empty = 0] = PARTITIONS.filter((partition) => partition !== own);
    const put = (partition: number, value: string) =>
      log.produce({ topic: `users~${partition}`, records: [record("ann", value)] });
    const stored = () => contents(world, "users", [own, one, two, empty]);
    await Promise.all([put(one, "a"), put(two, "b")]);
    await log.produce({ topic: "users", records: [tombstone("ann"), record("ann", "c")] });
    assert.deepEqual(await stored(), ["-c", "a-", "b-", ""]);

    const topic = `users~${one}`;
    const { epoch } = await log.openProducer({ topic, producerId: "p" });
    const batch = { topic, records: [tombstone("ann")], coversTopic: true };
    await failsWith(log.produce({ ...batch, expectedNextOffset: 0n }), "OFFSET_MISMATCH");
    await failsWith(
      log.produce({ ...batch, expectedKeys: [expect("ann", 0n)] }),
      "OFFSET_MISMATCH",
    );
    const batches = [batch, { topic, records: [record("ann", "d")] }].map((fields, at) => ({
      ...fields,
      producer: { id: "p", epoch, sequence: BigInt(at) },
    }));
    await collect(log.produceStream(streamOf({ batches })));
    await put(two, "e");
    assert.equal((await log.produce(elementAt(batches, 0))).duplicate, true);
    await log.produce({ ...batch, coversTopic: false });
    assert.deepEqual(await stored(), ["-c-", "a--d-", "b--e", ""]);
  }));

test("the tombstone of an expected key reaches only the partitions that have the key", () =>
  simulated(9, 1, async (world) => {
    await createUsers(world);
    const { log } = world.rpc;
    const topic = "users";
    const [own, other] = [hashOf("lock"), (hashOf("lock") + 1) % COUNT];
    const holding = (values: Record<number, string>) => PARTITIONS.map((at) => values[at] ?? "");
    const lock = () =>
      log.produce({ topic, records: [record("lock", "a")], expectedKeys: [expect("lock")] });
    const unlock = (offset: bigint, id: string) =>
      log.produce({
        topic,
        records: [tombstone("lock")],
        recordOptions: ids(id),
        expectedKeys: [expect("lock", offset)],
      });
    const { firstOffset } = await lock();
    await unlock(firstOffset, "first");
    assert.equal((await unlock(firstOffset, "first")).duplicate, true);
    // The key stays in the partition of its hash, where an append without a condition would put it.
    const second = await lock();
    assert.deepEqual(await contents(world, topic), holding({ [own]: "a-a" }));
    await log.produce({
      topic: `users~${other}`,
      records: [record("lock", "b"), tombstone("lock")],
    });
    await unlock(second.firstOffset, "second");
    assert.equal((await unlock(second.firstOffset, "second")).duplicate, true);
    assert.deepEqual(await contents(world, topic), holding({ [own]: "a-a-", [other]: "b--" }));
  }));

test("a deletion that fails says whether it has deleted the key anywhere", () =>
  simulated(8, 1, async (world) => {
    await createUsers(world);
    const { log } = world.rpc;
    for (const partition of PARTITIONS)
      await log.produce({ topic: `users~${partition}`, records: [record("ann", "a")] });
    const { cluster } = world;
    const leads = (machine: Machine, partition: number) =>
      cluster.nodeOf(machine)?.cluster.routePartition({ topic: `users~${partition}` }, "leader")
        .kind === "here";
    const [up, down] = [true, false].map((isOwn) =>
      cluster.machines.find((machine) => leads(machine, hashOf("ann")) === isOwn),
    );
    assert.ok(up && down);
    const led = PARTITIONS.filter((partition) => leads(up, partition));
    const near = clientsAt(world, up.address).log;
    for (const partition of PARTITIONS)
      await log.produce({ topic: `users~${partition}`, records: [record("bob")] });
    // This server still finds the key, but cannot append its copies.
    const release = down.disk.hold({ op: "write" });
    const partial = {
      topic: `users~${hashOf("ann")}`,
      records: [tombstone("bob")],
      coversTopic: true,
    };
    await assert.rejects(near.produce(partial), (thrown) => {
      const { message, metadata } = failureOf(thrown);
      return metadata["outcome"] === "unknown" && /deleted in some partitions/.test(message);
    });
    down.kill();
    release();
    await world.sleep(10_000);
    const { outcome, reason } = await failure(
      near.produce({ topic: "users", records: [tombstone("ann")] }),
    );
    assert.deepEqual([reason, outcome], ["NO_QUORUM", "none"]);
    for (const partition of led)
      assert.equal(
        (await near.consume({ topic: `users~${partition}`, key: bytes("ann") })).records.length,
        1,
      );
  }));
