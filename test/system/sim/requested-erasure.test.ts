// @tiers ci
// @runtimes bun

// Goal: DeleteKeys begins the erasure of its own keys at once and of no others, and its deadline covers the records that no
// list shows. Method: three simulated servers.

import assert from "node:assert/strict";
import { test } from "node:test";
import { LEVEL_FLOOR } from "../../../src/base/features.ts";
import { DeletionCause } from "../../../src/gen/proglog/v1/record_pb.ts";
import { CatalogueState } from "../../../src/metadata/catalogue-state.ts";
import { PartitionHandle } from "../../../src/topics/partition-handle.ts";
import { failsWith, filesWith, type PartitionedClients, simulated } from "./partitioned-clients.ts";

type Rpc = PartitionedClients["rpc"];
type Settings = Parameters<Rpc["topics"]["createTopic"]>[0]["settings"];

const TOPIC = { topic: "chat" };

const text = (bytes: Uint8Array | undefined) => Buffer.from(bytes ?? []).toString();

/** @param texts `key=value`, or a key alone for a tombstone */
const recordsOf = (texts: string) =>
  texts.split(" ").map((one) => {
    const [key = "", value] = one.split("=");
    return { key: Buffer.from(key), value: Buffer.from(value ?? ""), deletion: !value };
  });

async function createChat(world: PartitionedClients, settings: Settings = {}) {
  const { log, topics } = world.rpc;
  await topics.createTopic({ ...TOPIC, settings: { replicationFactor: 3, ...settings } });
  const stored = async () =>
    (await log.consume({ ...TOPIC, start: { case: "offset", value: 0n } })).records;
  return {
    stored,
    append: (texts: string) => log.produce({ ...TOPIC, records: recordsOf(texts) }),
    delete: (key: string, erase = false) =>
      log.deleteKeys({ ...TOPIC, key: Buffer.from(key), erase }),
    status: async () => (await topics.getTopic(TOPIC)).status,
    /** Reads the whole topic, in the form of `append`. */
    read: async () =>
      (await stored())
        .map(({ record }) => [record?.key, record?.value].map(text).filter(Boolean).join("="))
        .join(" "),
  };
}

for (const eraseDeletedKeys of [undefined, true]) {
  test(`appended tombstones keep their deadline, with erasure ${eraseDeletedKeys ? "on" : "auto"}`, () =>
    simulated(1, 3, async (world) => {
      const chat = await createChat(world, {
        eraseDeletedKeys,
        compactionMaxLag: { seconds: 60n },
      });
      await chat.append("ann=ann-secret bob=bob-secret cid=cid-secret dan=kept bob");
      await chat.delete("ann");
      await world.sleep(3_000);
      assert.equal(await chat.read(), "bob=bob-secret cid=cid-secret dan=kept bob ann");

      await chat.delete("cid", true);
      assert.deepEqual([...filesWith(world, "ann-secret"), ...filesWith(world, "cid-secret")], []);
      assert.equal(await chat.read(), "bob=bob-secret dan=kept bob ann cid");
      assert.equal((await chat.status())?.keyErasure?.waitingTombstones, 1);

      await world.sleep(57_000);
      assert.deepEqual(filesWith(world, "bob-secret"), []);
      assert.equal(await chat.read(), "dan=kept bob ann cid");
    }));
}

test("a key that waits for its deadline is erased at once when DeleteKeys names it", () =>
  simulated(2, 3, async (world) => {
    const chat = await createChat(world);
    await chat.append("ann=ann-secret bob=kept ann bob");
    assert.equal((await chat.delete("ann", true)).keyCount, 1n);
    assert.deepEqual(filesWith(world, "ann-secret"), []);
    assert.equal((await chat.delete("ann")).keyCount, 0n);
    assert.equal(await chat.read(), "bob=kept bob ann");

    await world.rpc.topics.eraseDeletedKeys(TOPIC);
    assert.deepEqual(filesWith(world, "kept"), []);
  }));

test("a new leader begins the erasure", () =>
  simulated(3, 3, async (world) => {
    const chat = await createChat(world);
    await chat.append("ann=1 bob=1 bob");
    const { serverId } = (await chat.status())?.leader ?? {};
    const { cluster } = world;
    const leader = cluster.machines.find((one) => cluster.nodeOf(one)?.cluster.nodeId === serverId);
    await chat.delete("ann");
    assert.equal((await chat.status())?.keyErasure?.erasedOffset, 0n);
    (leader ?? assert.fail()).kill();
    await world.sleep(10_000);
    assert.equal(await chat.read(), "bob=1 bob ann");
  }));

test("continuous calls share erasures", (t) =>
  simulated(4, 3, async (world) => {
    const erasures = t.mock.method(PartitionHandle.prototype, "eraseKeys");
    const chat = await createChat(world);
    const keys = Array.from({ length: 100 }, (_, at) => `user-${at}`);
    await chat.append(keys.map((key) => `${key}=1`).join(" "));
    const startMs = world.cluster.clock.monotonicMs();
    for (const key of keys) await chat.delete(key);
    await world.sleep(2_000);
    assert.equal(await chat.read(), keys.join(" "));
    const seconds = (world.cluster.clock.monotonicMs() - startMs) / 1_000;
    assert.ok(erasures.mock.callCount() <= Math.min(seconds, keys.length / 4));
  }));

test("before the upgrade is finalized, tombstones have no cause, and erase hurries all", (t) => {
  t.mock.getter(CatalogueState.prototype, "featureLevel", () => LEVEL_FLOOR);
  return simulated(9, 3, async (world) => {
    const chat = await createChat(world);
    await chat.append("ann=secret bob=secret");
    await chat.delete("ann");
    await world.sleep(3_000);
    assert.equal(await chat.read(), "ann=secret bob=secret ann");
    await chat.delete("bob", true);
    assert.deepEqual(filesWith(world, "secret"), []);
    assert.ok((await chat.stored()).every(({ record }) => record?.deletionCause === undefined));
  });
});

test("a topic that keeps histories erases nothing", () =>
  simulated(5, 3, async (world) => {
    const chat = await createChat(world, { eraseDeletedKeys: false });
    await chat.append("ann=1");
    await chat.delete("ann");
    await world.sleep(15_000);
    assert.equal(await chat.read(), "ann=1 ann");
  }));

test("a client cannot set the cause of a tombstone, nor delay one", () =>
  simulated(6, 3, async (world) => {
    const { log, transactions } = world.rpc;
    const chat = await createChat(world);
    await chat.append("ann=1 bob=1 cid=1");
    const deletionCause = DeletionCause.DELETE_KEYS;
    const forged = (key: string) => recordsOf(key).map((one) => ({ ...one, deletionCause }));
    await log.produce({ ...TOPIC, records: forged("ann") });
    await transactions.commit({ id: "t", appends: [{ ...TOPIC, records: forged("bob") }] });
    await chat.delete("cid");
    await world.sleep(3_000);
    assert.equal(await chat.read(), "ann=1 bob=1 ann bob cid");
    const causes = (await chat.stored()).map(({ record }) => record?.deletionCause);
    assert.deepEqual(causes, [undefined, undefined, undefined, undefined, deletionCause]);

    await world.rpc.topics.createTopic({ topic: "off", settings: { eraseDeletedKeys: false } });
    const recordOptions = [{ due: { case: "delay", value: { seconds: 60n } } }] as const;
    for (const topic of ["chat", "events", "off"]) {
      const batch = { topic, records: recordsOf("dan"), recordOptions: [...recordOptions] };
      await failsWith(log.produce(batch), "FIELD_INVALID", /ttl/);
      await failsWith(transactions.commit({ id: topic, appends: [batch] }), "FIELD_INVALID", /ttl/);
    }
  }));

const SHORT_LAG = { compactionMaxLag: { seconds: 60n } };

test("the deadline covers keys that have only trimmed or aborted records", () =>
  simulated(7, 3, async (world) => {
    const { log, topics, transactions } = world.rpc;
    const chat = await createChat(world, SHORT_LAG);
    await chat.append("user/ann=secret-trimmed bob=kept");
    await topics.trimTopic({ ...TOPIC, beforeOffset: 1n });
    const changed = { topic: "other", keys: [Buffer.from("k")] };
    await topics.createTopic({ topic: "other" });
    await log.produce({ topic: "other", records: recordsOf("k=1") });
    const { topicId } = await log.getLatest(changed);
    const refused = transactions.commit({
      id: "t",
      appends: [{ ...TOPIC, records: recordsOf("user/eve=secret-aborted") }],
      conditions: [{ ...changed, topicId, unchangedSince: 0n }],
    });
    await failsWith(refused, "KEY_CHANGED");
    await world.sleep(60_000);
    for (const secret of ["secret-trimmed", "secret-aborted"])
      assert.notDeepEqual(filesWith(world, secret), []);

    const { keyCount } = await log.deleteKeys({ ...TOPIC, keyPrefix: Buffer.from("user/") });
    assert.equal(keyCount, 0n);
    await world.sleep(60_000);
    assert.deepEqual(filesWith(world, "secret"), []);
    assert.notDeepEqual(filesWith(world, "kept"), []);
  }));

test("the deadline covers a key whose tombstone is trimmed before its erasure", () =>
  simulated(8, 3, async (world) => {
    const chat = await createChat(world, SHORT_LAG);
    await chat.append("ann=secret ann bob=kept");
    await world.rpc.topics.trimTopic({ ...TOPIC, beforeOffset: 2n });
    await world.sleep(60_000);
    assert.deepEqual(filesWith(world, "secret"), []);
  }));
