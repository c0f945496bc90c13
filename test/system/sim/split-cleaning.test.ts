// @tiers ci
// @runtimes bun

// Goal: after a split, foreign records are hidden at once, leave all files, and do not outlast an erasure. Method: simulated
// servers, whose files are searched.

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { listKeys } from "proglog";
import { partitionName, partitionOfKey } from "../../../src/base/partitions.ts";
import { toPosition } from "../../../src/base/units.ts";
import { countAll } from "../../../src/client-core/removals.ts";
import { makeRandom } from "../../../src/testing/random.ts";
import { isRunning } from "../../../src/testing/sim-machine.ts";
import { Divider } from "../../../src/topics/cleanup/divider.ts";
import { Pass } from "../../../src/topics/cleanup/pass.ts";
import { KeyEraser } from "../../../src/topics/erasure/key-eraser.ts";
import { totalBytesOf } from "../../../src/topics/state/record-sizes.ts";
import { failsWith, filesWith, type PartitionedClients, simulated } from "./partitioned-clients.ts";
import { collect } from "./product/collect.ts";

type Settings = Parameters<PartitionedClients["rpc"]["topics"]["createTopic"]>[0]["settings"];

const TOPIC = { topic: "chat" };
const COUNT = 4;
const KEYS = Array.from({ length: 60 }, (_, at) => `user/${100 + at}/name-${100 + at}`);

const heirOf = (key: string) => partitionOfKey(Buffer.from(key), COUNT);
const keyIn = (partition: number) => KEYS.find((key) => heirOf(key) === partition) ?? "";
const secretOf = (key: string) => `secret-${key.slice(-3)};`;
/** A key file omits the prefix that a key shares with the previous one. */
const nameOf = (key: string) => key.slice(-8);

async function createChat(world: PartitionedClients, settings: Settings = {}, paddingBytes = 0) {
  const random = makeRandom(1);
  const padding = () => Buffer.from(Array.from({ length: paddingBytes }, () => random() * 256));
  const { cluster, rpc } = world;
  const replicationFactor = cluster.machines.length;
  await rpc.topics.createTopic({
    ...TOPIC,
    settings: { replicationFactor, maxSegmentRecords: 16, ...settings },
  });
  for (const key of KEYS) {
    const records = [
      { key: Buffer.from(key), value: Buffer.concat([Buffer.from(secretOf(key)), padding()]) },
    ];
    await rpc.log.produce({ ...TOPIC, records });
  }
  const topic = world.log.topic("chat");
  const replicas = () =>
    cluster.machines.flatMap((machine) =>
      (cluster.nodeOf(machine)?.work.replicas.list() ?? []).filter(({ entry }) =>
        entry.name.startsWith("chat"),
      ),
    );
  return {
    topic,
    replicas,
    split: () => rpc.topics.addPartitions({ ...TOPIC, partitions: COUNT }),
    delete: (key: string, erase = false) =>
      rpc.log.deleteKeys({ ...TOPIC, key: Buffer.from(key), erase }, { timeoutMs: 10_000 }),
    statusOf: async (partition: number) =>
      (await rpc.topics.getTopic({ topic: partitionName("chat", partition) })).status?.keyErasure,
    readKeys: async () =>
      (await collect(topic.read())).map(({ key }) => Buffer.from(key).toString()).sort(),
    whenDivided: () =>
      world.until(
        () =>
          replicas().filter(({ machine }) => machine.savedDividedCount === COUNT).length ===
          COUNT * replicationFactor,
      ),
  };
}

const divide = Divider.prototype.begin;

/** Keeps the cleaners from removing foreign records, until the result is called. */
function holdCleaning(t: TestContext): () => void {
  const { mock } = t.mock.method(Divider.prototype, "begin", async () => undefined);
  return () => mock.restore();
}

test("foreign records are hidden at once, and then leave the segments, the key files and the journal", (t) =>
  simulated(
    1,
    3,
    async (world) => {
      const release = holdCleaning(t);
      const chat = await createChat(world, { compactionMaxLag: { seconds: 20n } }, 600);
      await chat.topic.latest([keyIn(0)]);
      await world.sleep(2_000);
      for (const { machine } of chat.replicas()) machine.keys.evict();
      await chat.split();
      const checkReads = async () => {
        assert.deepEqual(await chat.readKeys(), KEYS);
        assert.equal(countAll(await world.rpc.topics.getTopic(TOPIC)).count, BigInt(KEYS.length));
        for (const order of ["newest", "key"] as const) {
          const listed = await collect(await listKeys(chat.topic, { keyPrefix: "user/", order }));
          assert.deepEqual(listed.map(({ key }) => Buffer.from(key).toString()).sort(), KEYS);
        }
        const { records } = await world.rpc.log.consume({
          topic: "chat~1",
          start: { case: "lastRecords", value: 3n },
        });
        assert.deepEqual(
          records.map(({ record }) => Buffer.from(record?.key ?? []).toString()),
          KEYS.filter((key) => heirOf(key) === 1).slice(-3),
        );
      };
      await checkReads();
      assert.ok(filesWith(world, secretOf(keyIn(1))).length >= COUNT * 3);
      const indexed = filesWith(world, nameOf(keyIn(1))).filter((path) => path.endsWith(".keys"));
      assert.equal(indexed.length, COUNT * 3);

      release();
      await chat.whenDivided();
      await world.sleep(10_000);
      await checkReads();
      for (const key of KEYS) assert.equal(filesWith(world, secretOf(key)).length, 3, key);
      for (const { entry, machine } of chat.replicas()) {
        const own = machine.state.lineage?.partition;
        const paths = KEYS.filter((key) => heirOf(key) !== own).flatMap((key) =>
          filesWith(world, nameOf(key)),
        );
        assert.deepEqual(
          paths.filter((path) => path.includes(`topics/${entry.id}/`)),
          [],
        );
      }
    },
    3,
  ));

test("an erasure damages no shared file, and is pending until the relatives have removed the key", (t) =>
  simulated(2, 3, async (world) => {
    const release = holdCleaning(t);
    const chat = await createChat(world);
    await chat.split();
    const [ofParent, ofChild] = [keyIn(0), keyIn(2)];
    for (const key of [ofParent, ofChild]) {
      await failsWith(chat.delete(key, true), "ERASURE_PENDING", /files of servers \w+, \w+, \w+$/);
      // The three other partitions on each server still have it.
      const paths = filesWith(world, secretOf(key)).filter((path) => path.includes("topics/"));
      assert.equal(paths.length, (COUNT - 1) * 3);
    }
    assert.equal((await chat.statusOf(2))?.rewritingServers.length, 3);
    assert.deepEqual(await chat.readKeys(), KEYS);

    release();
    await chat.delete(ofChild, true);
    assert.deepEqual(filesWith(world, secretOf(ofChild)), []);
    assert.deepEqual((await chat.statusOf(2))?.rewritingServers, []);
    await world.rpc.topics.eraseDeletedKeys(TOPIC);
    assert.deepEqual(filesWith(world, secretOf(ofParent)), []);
  }));

test("a tombstone from before the split waits only in its heir, and keeps its deadline", () =>
  simulated(
    3,
    1,
    async (world) => {
      const chat = await createChat(world, { compactionMaxLag: { seconds: 30n } });
      const key = keyIn(3);
      await world.rpc.log.produce({
        ...TOPIC,
        records: [{ key: Buffer.from(key), deletion: true }],
      });
      await world.sleep(1_000);
      await chat.split();
      const waiting = [];
      for (let at = 0; at < COUNT; at += 1)
        waiting.push((await chat.statusOf(at))?.waitingTombstones);
      assert.deepEqual(waiting, [0, 0, 0, 1]);
      await world.sleep(29_000);
      assert.deepEqual(filesWith(world, secretOf(key)), []);
    },
    1,
  ));

test("an erasure of the whole topic that a split interrupts covers the children", (t) =>
  simulated(
    4,
    1,
    async (world) => {
      const chat = await createChat(world, { partitions: 2 });
      const key = keyIn(3);
      await world.rpc.log.produce({
        ...TOPIC,
        records: [{ key: Buffer.from(key), deletion: true }],
      });
      const { begin } = KeyEraser.prototype;
      const { mock } = t.mock.method(KeyEraser.prototype, "begin", async () => undefined);
      const erasing = world.rpc.topics.eraseDeletedKeys(TOPIC, { timeoutMs: 30_000 });
      await world.sleep(1_000);
      await chat.split();
      await world.sleep(1_000);
      for (const { machine } of chat.replicas())
        if (machine.state.lineage?.partition !== 3) machine.keyEraser.begin = begin;
      await world.sleep(5_000);
      assert.equal(await Promise.race([erasing, "pending"]), "pending");
      mock.restore();
      await erasing;
      assert.deepEqual(filesWith(world, secretOf(key)), []);
    },
    1,
  ));

test("a replica that has cleaned stays clean after a power cut, and after a repair from peers that have not", (t) =>
  simulated(5, 3, async (world) => {
    const { cluster } = world;
    const [first = assert.fail()] = cluster.machines;
    const release = holdCleaning(t);
    const chat = await createChat(world);
    await chat.split();
    await world.until(() => chat.replicas().length === COUNT * 3);
    const own = () =>
      chat
        .replicas()
        .filter((one) => cluster.nodeOf(first)?.work.replicas.get(one.entry.id) === one);
    for (const { machine } of own()) machine.divider.begin = divide;
    await world.until(() => own().every(({ machine }) => machine.savedDividedCount === COUNT));
    first.crash();
    first.start();
    await world.until(() => isRunning(first) && own().length === COUNT);
    assert.ok(own().every(({ machine }) => !machine.divider.isPending));

    const { entry, machine } = own().find((one) => one.entry.name === "chat~1") ?? assert.fail();
    const secret = secretOf(keyIn(1));
    const inReplica = (text: string) =>
      [...first.disk.dump()].filter(
        ([path, bytes]) =>
          path.startsWith(`topics/${entry.id}/`) && Buffer.from(bytes).includes(text),
      );
    const [[path, bytes] = assert.fail()] = inReplica(secret);
    const file = await first.disk.open(path, { mode: "write" });
    await file.write([Buffer.from("damage")], toPosition(Buffer.from(bytes).indexOf(secret)));
    await file.close();
    assert.ok(await machine.repair(KEYS.indexOf(keyIn(1))));
    await world.sleep(3_000);
    assert.deepEqual(
      KEYS.filter((key) => inReplica(secretOf(key)).length > 0),
      KEYS.filter((key) => heirOf(key) === 1),
    );
    release();
  }));

test("a replica that is behind a split is not repaired with the gaps of its peers", (t) =>
  simulated(8, 3, async (world) => {
    const { cluster } = world;
    // A gap where no compaction can have left one would make the replica catch up in any case.
    const settings = { compaction: true, compactionMaxLag: { seconds: 1n } };
    const chat = await createChat(world, { ...settings, conflictWindowRecords: 1 });
    const late = chat.replicas().find(({ raft }) => !raft.isLeaderReady) ?? assert.fail();
    const server =
      cluster.machines.find((one) => cluster.nodeOf(one)?.work.replicas.list().includes(late)) ??
      assert.fail();
    await world.until(() => late.machine.state.gapEnd >= KEYS.length - 1);
    await world.sleep(1_000);
    await late.checkpointer.checkpoint();
    const { promise, resolve } = Promise.withResolvers<void>();
    const isUnsplit = () => chat.replicas().every(({ machine }) => !machine.state.lineage);
    const { mock } = t.mock.method(late.machine, "isReadyFor", isUnsplit);
    t.mock.method(late.machine, "whenReadyFor", () => promise, { times: 1 });
    await chat.split();
    const divided = () => chat.replicas().filter(({ machine }) => machine.savedDividedCount > 0);
    await world.until(() => divided().length === 2 * COUNT);
    assert.equal(late.machine.state.lineage, undefined);

    const secret = secretOf(keyIn(1));
    const [path, bytes] =
      [...server.disk.dump()].find(
        ([path, bytes]) => path.startsWith("topics/") && Buffer.from(bytes).includes(secret),
      ) ?? assert.fail();
    const file = await server.disk.open(path, { mode: "write" });
    await file.write([Buffer.from("damage")], toPosition(Buffer.from(bytes).indexOf(secret)));
    await file.close();
    const repairing = late.machine.repair(KEYS.indexOf(keyIn(1)));
    await world.sleep(2_000);
    mock.restore();
    resolve();
    await repairing;
    await chat.whenDivided();
    for (const key of KEYS) {
      const paths = filesWith(world, secretOf(key)).filter((one) => one.includes("topics/"));
      assert.equal(paths.length, 3, key);
    }
  }));

test("an erasure covers a new replica that has copied foreign records", (t) =>
  simulated(9, 1, async (world) => {
    const { cluster } = world;
    const release = holdCleaning(t);
    const chat = await createChat(world, { replicationFactor: 1 });
    await chat.split();
    const nodes = cluster.machines.map((one) => cluster.nodeOf(one)?.work ?? assert.fail());
    const has = (node: (typeof nodes)[number]) =>
      node.replicas.list().some(({ entry }) => entry.name === "chat~1");
    await world.until(() => nodes.some(has));
    const [source, target] = [nodes.find(has), nodes.find((one) => !has(one))];
    await world.rpc.cluster.moveReplica({
      topic: "chat~1",
      sourceServerId: source?.server.nodeId ?? "",
      targetServerId: target?.server.nodeId ?? "",
    });
    await world.until(() => nodes.every((one) => has(one) === (one === target)));
    const key = keyIn(2);
    const servers = filesWith(world, secretOf(key)).map((path) => path.split(":")[0]);
    assert.equal(new Set(servers).size, 2);
    release();
    await chat.delete(key, true);
    assert.deepEqual(filesWith(world, secretOf(key)), []);
    assert.deepEqual(await chat.readKeys(), KEYS);
  }));

test("a split is cleaned with less free space than the topic takes, also if it is compressed", (t) =>
  simulated(
    7,
    1,
    async (world) => {
      const [machine = assert.fail()] = world.cluster.machines;
      const release = holdCleaning(t);
      const chat = await createChat(world, { compression: true, maxSegmentRecords: 2 }, 20_000);
      await world.sleep(3_000);
      await chat.split();
      await world.sleep(1_000);
      machine.setRoom(0);
      release();
      await world.sleep(3_000);
      assert.ok(chat.replicas().every(({ machine }) => machine.divider.remainingBytes > 0));
      // A new file of the journal takes 320 KiB of this.
      machine.setRoom(800_000);
      await chat.whenDivided();
      assert.deepEqual(await chat.readKeys(), KEYS);
    },
    1,
  ));

test("the rewrite itself finds the foreign records, also in compressed batches", (t) =>
  simulated(
    10,
    1,
    async (world) => {
      const chat = await createChat(world, { compression: true });
      const [{ machine } = assert.fail()] = chat.replicas();
      await world.until(() => machine.status.decodedBytes > 1.5 * machine.status.diskBytes);
      const { mock } = t.mock.method(Pass.prototype, "pieces");
      await chat.split();
      await chat.whenDivided();
      assert.equal(mock.callCount(), 0);
      assert.deepEqual(await chat.readKeys(), KEYS);
    },
    1,
  ));

test("retention by size does not count foreign records", (t) =>
  simulated(
    6,
    1,
    async (world) => {
      const release = holdCleaning(t);
      const chat = await createChat(world, { retentionBytes: 3_000_000n }, 40_000);
      await chat.split();
      // With its foreign records, each partition would now exceed the limit.
      const value = Buffer.from("y".repeat(500_000));
      for (let left = 3; left > 0; left -= 1)
        for (let at = 0; at < COUNT; at += 1)
          await world.rpc.log.produce({
            ...TOPIC,
            records: [{ key: Buffer.from(keyIn(at)), value }],
          });
      await world.sleep(3_000);
      release();
      await chat.whenDivided();
      await world.sleep(3_000);
      assert.deepEqual([...new Set(await chat.readKeys())], KEYS);
      for (const { machine } of chat.replicas())
        assert.ok(totalBytesOf(machine.state.sizes) < 2_600_000);
    },
    1,
  ));
