import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { backUpTopic } from "../../../src/archive/upload.ts";
import { restartBlockers } from "../../../src/cluster/status/restart-gate.ts";
import {
  KEY_INDEX_OFF,
  KEY_INDEX_ON,
  type TopicSettings,
} from "../../../src/topics/definitions/settings.ts";
import { PartitionMachine } from "../../../src/topics/replica/partition-machine.ts";
import { restoreAll, sourceOf } from "../../archive/local-topics.ts";
import { MemoryStore } from "../../archive/memory-store.ts";
import { keyed } from "../../support/keyed-records.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { startNode } from "../../support/simulated/node.ts";

// Goal: once a topic is read by key, no replica needs a scan to serve a look-up. Method: key files of 10 records.

const NAMES = ["a", "b", "c"];
const OPTIONS = { settings: { keyFileRecords: 10 } };
const RECORDS = 105;
/** Two rounds of the balancer. */
const BALANCE_MS = 22_000;
const ONE = { recordsMax: 1, bytesMax: 1 };

async function start(t: TestContext, settings: TopicSettings = {}): Promise<Several> {
  const cluster = await Several.three(1, OPTIONS);
  t.after(() => cluster.closeAll());
  await cluster.create("t", settings);
  await cluster.until(() => cluster.isReplicated("t"));
  await append(cluster, "t", 0);
  return cluster;
}

/** The key of a record is its offset. */
async function append(cluster: Several, topic: string, first: number): Promise<void> {
  const { node } = await cluster.leads(topic);
  const records = Array.from({ length: RECORDS }, (_, at) => keyed(`${first + at}`, ""));
  await cluster.run(node.topics.topic(topic).produce({ records }));
  await cluster.clock.advance(300);
}

const machineOn = (cluster: Several, name: string) =>
  cluster.node(name).work.replicas.find("t").machine;

const keyFilesOn = (cluster: Several, name: string, topic = "t") =>
  cluster.files(name, topic).filter((path) => path.endsWith(".keys"));

const isIndexed = (cluster: Several, name: string) =>
  cluster.serves(name, "t") &&
  machineOn(cluster, name).state.isReadByKey &&
  !machineOn(cluster, name).keys.isBehind;

/** One read, which searches at most one file that it has to make. */
async function lookUp(cluster: Several, name: string, key: number): Promise<number | undefined> {
  const topic = cluster.node(name).topics.topic("t");
  const reading = topic.ofKey(Buffer.from(`${key}`)).readBack(topic.status().nextOffset, ONE);
  return (await cluster.run(reading)).offsets[0];
}

async function assertNoScan(t: TestContext, cluster: Several, name: string): Promise<void> {
  const { mock } = t.mock.method(machineOn(cluster, name).unfiltered, "readKept");
  assert.equal(await lookUp(cluster, name, 3), 3);
  assert.equal(mock.callCount(), 0, `${name} has read its log`);
  mock.restore();
}

test("one read by key on a follower makes every replica keep the index, also after a restart", async (t) => {
  const cluster = await start(t);
  await append(cluster, "default", 0);
  const leader = await cluster.leads("t");
  const [reader = "", other = ""] = NAMES.filter((name) => name !== leader.name);
  assert.equal(await lookUp(cluster, reader, 104), 104);
  await cluster.until(() => NAMES.every((name) => isIndexed(cluster, name)));
  await cluster.stop(other);
  await append(cluster, "t", RECORDS);
  await cluster.start(other, OPTIONS);
  await cluster.clock.advance(3_000);
  for (const name of NAMES) {
    await assertNoScan(t, cluster, name);
    assert.equal(keyFilesOn(cluster, name).length, 1 + 5);
    assert.deepEqual(keyFilesOn(cluster, name, "default"), []);
  }
});

test("a replica that builds its index is shown, and leaves reads by key and the leadership to others", async (t) => {
  const cluster = await start(t);
  await cluster.clock.advance(BALANCE_MS);
  const preferred = await cluster.leads("t");
  await lookUp(cluster, preferred.name, 104);
  await cluster.until(() => NAMES.every((name) => isIndexed(cluster, name)));
  const paths = keyFilesOn(cluster, preferred.name);
  const { name } = preferred;
  await cluster.stop(name);
  for (const path of paths) await preferred.fs.remove(path);
  const release = preferred.fs.hold({ op: "write", path: /\.keys\.tmp$/ });
  const node = await cluster.start(name, OPTIONS);
  await cluster.clock.advance(BALANCE_MS);

  const buildsOf = async () => (await cluster.run(node.work.survey.report())).keyIndexBuilds;
  assert.deepEqual(await buildsOf(), [{ topic: "t", remainingRecords: 100 }]);
  const routeOf = (isByKey: boolean) =>
    node.cluster.routePartition({ topic: "t", isByKey }, "replica").kind;
  assert.deepEqual([routeOf(false), routeOf(true)], ["here", "there"]);
  const { term } = node.work.replicas.find("t").raft;
  await cluster.clock.advance(BALANCE_MS);
  assert.equal(node.work.replicas.find("t").raft.term, term, "the balancer has moved the leader");
  // An election does not ask.
  await cluster.lead("t", name);
  await cluster.until(() => ![name, undefined].includes(cluster.leader("t")?.name));

  release();
  await cluster.until(() => cluster.leader("t")?.name === name);
  assert.deepEqual([await buildsOf(), routeOf(true)], [undefined, "here"]);
  await assertNoScan(t, cluster, name);
});

test("no other server may be restarted from a replica's start until it has its index", async (t) => {
  const cluster = await start(t, { keyIndex: KEY_INDEX_ON });
  await cluster.until(() => NAMES.every((name) => isIndexed(cluster, name)));
  const blockersOf = async (name?: string) => {
    await cluster.clock.advance(3_000);
    const view = cluster.node("a").cluster;
    const member = view.members().find(({ nodeId }) => name && nodeId === cluster.server(name).id);
    return await cluster.run(restartBlockers(view, member?.address));
  };
  assert.deepEqual(await blockersOf(), []);
  const paths = keyFilesOn(cluster, "c");
  await cluster.stop("c");
  const { fs } = cluster.server("c");
  for (const path of paths.slice(1)) await fs.remove(path);
  const releaseWrite = fs.hold({ op: "write", path: /\.keys\.tmp$/ });
  const releaseRead = fs.hold({ op: "read", path: /\.keys$/ });
  await cluster.start("c", OPTIONS);
  for (const release of [releaseRead, releaseWrite]) {
    const blockers = [await blockersOf(), await blockersOf("b"), await blockersOf("c")];
    assert.deepEqual(blockers, [["keyIndexMissing"], ["keyIndexMissing"], []]);
    release();
  }
  assert.deepEqual(await blockersOf(), []);
});

test("a new replica builds the index without a read", async (t) => {
  const cluster = await start(t);
  await lookUp(cluster, "a", 104);
  await cluster.until(() => NAMES.every((name) => isIndexed(cluster, name)));
  for (const { node } of cluster.running()) {
    const { checkpointer, raft } = node.work.replicas.find("t");
    await cluster.run(checkpointer.checkpoint());
    node.work.journal.setCheckpoint(raft.replicaId, raft.appliedIndex, raft.appliedTerm);
  }
  await cluster.start("d", OPTIONS);
  const [sourceNodeId, targetNodeId] = [cluster.server("c").id, cluster.server("d").id];
  const { node } = await cluster.leads("_cluster");
  await cluster.run(node.cluster.moveReplica({ topic: "t", sourceNodeId, targetNodeId }, {}));
  await cluster.until(() => isIndexed(cluster, "d"));
  await assertNoScan(t, cluster, "d");
});

test("a restored topic builds the index without a read", async (t) => {
  const cluster = await start(t);
  await lookUp(cluster, "a", 104);
  await cluster.until(() => NAMES.every((name) => isIndexed(cluster, name)));
  const store = new MemoryStore();
  await cluster.run(backUpTopic(store, sourceOf((await cluster.leads("t")).node, "t"), 0));
  const { node, fs, clock } = await startNode(OPTIONS);
  t.after(() => node.close());
  await restoreAll(store, node);
  await clock.advance(2_000);
  assert.equal([...fs.sizes().keys()].filter((path) => path.endsWith(".keys")).length, 10);
});

async function update(cluster: Several, settings: TopicSettings): Promise<void> {
  const { node } = await cluster.leads("t");
  await cluster.run(node.topics.update("t", settings, []));
  await cluster.clock.advance(3_000);
}

const fileCounts = (cluster: Several) => NAMES.map((name) => keyFilesOn(cluster, name).length);

async function scanFor(cluster: Several, name: string, key: string): Promise<number | undefined> {
  const topic = cluster.node(name).topics.topic("t");
  for (let before = topic.status().nextOffset; before > 0;) {
    const run = await cluster.run(topic.ofKey(Buffer.from(key)).readBack(before, ONE));
    if (run.count > 0) return run.offsets[0];
    before = run.resumeOffset;
  }
  return undefined;
}

test("key-index on indexes an empty topic and the partitions that are added later, without a read", async (t) => {
  const cluster = await start(t, { keyIndex: KEY_INDEX_ON });
  await update(cluster, { maxRecordBytes: 2_048 });
  for (const name of NAMES) await assertNoScan(t, cluster, name);
  const { node } = await cluster.leads("t");
  const growth = { partitionCount: 2, isByClient: true, validateOnly: false };
  await cluster.run(node.topics.grow("t", growth, {}));
  await append(cluster, "t~1", 0);
  await cluster.clock.advance(3_000);
  for (const name of NAMES) {
    const { keys } = cluster.node(name).work.replicas.find("t~1").machine;
    assert.equal(keys.missingCount, 0);
  }
});

test("key-index off frees every replica's index, reads scan instead, and auto starts afresh", async (t) => {
  const cluster = await start(t);
  await lookUp(cluster, "b", 104);
  await cluster.until(() => NAMES.every((name) => isIndexed(cluster, name)));
  await update(cluster, { keyIndex: KEY_INDEX_OFF });
  assert.deepEqual(fileCounts(cluster), [0, 0, 0]);

  for (const first of [RECORDS, 2 * RECORDS]) {
    const keys = ["3", `${first - 1}`, "none"];
    for (const name of NAMES) {
      const found = [];
      for (const key of keys) found.push(await scanFor(cluster, name, key));
      assert.deepEqual(found, [3, first - 1, undefined]);
    }
    await append(cluster, "t", first);
  }
  // A replica may have announced its read before it applied the setting.
  await cluster.run((await cluster.leads("t")).node.work.replicas.find("t").handle.indexKeys());
  await cluster.clock.advance(3_000);
  assert.deepEqual(fileCounts(cluster), [0, 0, 0]);

  await update(cluster, { keyIndex: 0 });
  assert.ok(NAMES.every((name) => !machineOn(cluster, name).keys.isWanted));
  await lookUp(cluster, "b", 314);
  await cluster.clock.advance(5_000);
  // Sixteen of the 31 files are merged.
  assert.deepEqual(fileCounts(cluster), [16, 16, 16]);
});

test("key files that a crash has left are deleted at the start if the index is off", async (t) => {
  const cluster = await start(t, { keyIndex: KEY_INDEX_ON });
  await cluster.clock.advance(3_000);
  const { fs } = cluster.server("a");
  const remove = fs.remove.bind(fs);
  const { mock } = t.mock.method(fs, "remove", async (path: string) => {
    if (!path.endsWith(".keys")) await remove(path);
  });
  await update(cluster, { keyIndex: KEY_INDEX_OFF });
  await cluster.stop("a");
  mock.restore();
  assert.deepEqual(fileCounts(cluster), [10, 0, 0]);
  await cluster.start("a", OPTIONS);
  await cluster.clock.advance(3_000);
  assert.deepEqual(fileCounts(cluster), [0, 0, 0]);
});

test("a replica that has missed off and auto frees its index when it gets a snapshot", async (t) => {
  const cluster = await start(t);
  await update(cluster, { keyIndex: KEY_INDEX_ON });
  assert.deepEqual(fileCounts(cluster), [10, 10, 10]);
  await cluster.stop("c");
  await update(cluster, { keyIndex: KEY_INDEX_OFF });
  await update(cluster, { keyIndex: 0 });
  for (const { node } of cluster.running()) {
    const { checkpointer, raft } = node.work.replicas.find("t");
    await cluster.run(checkpointer.checkpoint());
    node.work.journal.setCheckpoint(raft.replicaId, raft.appliedIndex, raft.appliedTerm);
  }
  const { mock } = t.mock.method(PartitionMachine.prototype, "adopt");
  await cluster.start("c", OPTIONS);
  await cluster.clock.advance(5_000);
  assert.deepEqual([mock.callCount(), fileCounts(cluster)], [1, [0, 0, 0]]);
});
