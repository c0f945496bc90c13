import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { backUpTopic } from "../../../src/archive/upload.ts";
import { AbortSource } from "../../../src/base/abortable.ts";
import { DAY_MS } from "../../../src/base/units.ts";
import type { Node } from "../../../src/cluster/node.ts";
import { Log } from "../../../src/storage/log.ts";
import { Compactor } from "../../../src/topics/cleanup/compactor.ts";
import { KEY_INDEX_ON, type TopicSettings } from "../../../src/topics/definitions/settings.ts";
import { KeyEraser } from "../../../src/topics/erasure/key-eraser.ts";
import { OUTCOME_DEAD_LETTER, OUTCOME_FAILED } from "../../../src/topics/groups/commands.ts";
import { Tombstones } from "../../../src/topics/keys/tombstones.ts";
import { PartitionReader } from "../../../src/topics/reading/reader.ts";
import type { RecordSource } from "../../../src/topics/records/reads.ts";
import type { ProduceBatch } from "../../../src/topics/topics.ts";
import { restoreAll, sourceOf } from "../../archive/local-topics.ts";
import { MemoryStore } from "../../archive/memory-store.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { startNode } from "../../support/simulated/node.ts";
import { readToEnd } from "../../support/topic-reads.ts";
import { toBody, toText } from "../../topics/cleanup/mirror.ts";

// Goal: a tombstone removes the earlier records of its key from every replica, and nothing else.

const NAMES = ["a", "b", "c"];
const LAG_MS = 8_000;
const OPTIONS = { settings: { retentionIntervalMs: 1_000, keyFileRecords: 8 } };
const ERASING: TopicSettings = { eraseDeletedKeys: 1, compactionMaxLagMs: LAG_MS };
const LIMITS = { recordsMax: 3, bytesMax: 600 };

async function start(
  t: TestContext,
  settings: TopicSettings = ERASING,
  options = OPTIONS,
): Promise<Several> {
  const cluster = await Several.three(1, options);
  t.after(() => cluster.closeAll());
  await cluster.create("t", { eraseDeletedKeys: 0, ...settings });
  await cluster.until(() => cluster.isReplicated("t"));
  return cluster;
}

const leaderOf = async (cluster: Several) => (await cluster.leads("t")).node.topics.topic("t");

/** @param records `key=value`, or a key alone for a tombstone */
async function append(cluster: Several, records: string[], rest: Partial<ProduceBatch> = {}) {
  const bodies = records.map((one) =>
    toBody({ key: one.split("=")[0] ?? "", value: one.split("=")[1] }),
  );
  return await cluster.run((await leaderOf(cluster)).produce({ ...rest, records: bodies }));
}

async function textsOf(source: RecordSource): Promise<string[]> {
  const records = await readToEnd(source, source.status().firstOffset, LIMITS);
  return records.map(({ body }) => toText(body));
}

const read = (cluster: Several, name: string) =>
  cluster.run(textsOf(cluster.node(name).topics.topic("t")));

/** Whether any file of the topic has this text. */
function isStored(cluster: Several, name: string, text: string): boolean {
  const files = cluster.server(name).fs.dump();
  return cluster.files(name, "t").some((path) => Buffer.from(files.get(path) ?? []).includes(text));
}

async function statusOf(cluster: Several) {
  const { node } = await cluster.leads("t");
  return await cluster.run(node.cluster.keyErasureOf(cluster.topicId("t")));
}

const stores = (cluster: Several) =>
  cluster.files("a", "t").filter((path) => path.endsWith(".log"));

test("a quiet topic erases the history of a deleted key on all replicas, and keeps the others", async (t) => {
  const cluster = await start(t);
  await append(cluster, ["ann=secret", "bob=1", "ann=secret", "bob=2", "ann", "ann=new"]);
  const ann = (await leaderOf(cluster)).select({ key: Buffer.from("ann") });
  assert.deepEqual(await cluster.run(textsOf(ann)), ["ann=deleted", "ann=new"]);
  const { offsets, resumeOffset } = await cluster.run(ann.readBack(6, LIMITS));
  assert.deepEqual([[...offsets], resumeOffset], [[5, 4], 0]);
  assert.equal((await cluster.run(ann.readBack(4, LIMITS))).count, 0);
  const waiting = await statusOf(cluster);
  assert.deepEqual([waiting?.waitingFor, waiting?.waitingCount], ["due-time", 1]);

  await cluster.clock.advance(LAG_MS);
  for (const name of NAMES) {
    assert.deepEqual(await read(cluster, name), ["bob=1", "bob=2", "ann=deleted", "ann=new"]);
    assert.deepEqual(
      [isStored(cluster, name, "secret"), isStored(cluster, name, "new")],
      [false, true],
    );
  }
  const done = await statusOf(cluster);
  assert.deepEqual([done?.waitingFor, done?.rewritingNodeIds], ["nothing", []]);

  // The conflict window is as wide as before.
  const since = (key: string) => ({ unchanged: { since: 0, keys: [Buffer.from(key)] } });
  await append(cluster, ["cy=1"], since("cy"));
  await assert.rejects(append(cluster, ["cy=2"], since("ann")), { reason: "KEY_CHANGED" });
});

test("an erasure reads neighbouring tombstones together", async (t) => {
  // Writing a key file reads a single record too.
  const settings = { ...OPTIONS.settings, keyFileRecords: 1_024 };
  const cluster = await start(t, ERASING, { settings });
  const keys = Array.from({ length: 60 }, (_, at) => `k${at}`);
  await append(
    cluster,
    keys.map((key) => `${key}=secret`),
  );
  await append(
    cluster,
    keys.flatMap((key, at) => (at % 20 === 0 ? [key, "other=kept"] : [key])),
  );
  const { readKept } = PartitionReader.prototype;
  t.after(() => {
    PartitionReader.prototype.readKept = readKept;
  });
  let singleCount = 0;
  PartitionReader.prototype.readKept = function (this: PartitionReader, offset, limits) {
    if (limits.recordsMax === 1) singleCount += 1;
    return readKept.call(this, offset, limits);
  };
  await cluster.clock.advance(LAG_MS);
  for (const name of NAMES) assert.equal(isStored(cluster, name, "secret"), false);
  assert.ok(singleCount < keys.length, `${singleCount} reads of one record`);
  assert.equal((await read(cluster, "a")).filter((text) => text === "other=kept").length, 3);
});

for (const [name, settings] of [
  ["a scan", {}],
  ["the key index", { keyIndex: KEY_INDEX_ON }],
] as const) {
  test(`the setting covers earlier tombstones, and only their segments change (${name})`, async (t) => {
    const cluster = await start(t, {
      ...settings,
      maxSegmentRecords: 2,
      compactionMaxLagMs: LAG_MS,
    });
    const large = `bob=${"x".repeat(20_000)}`;
    for (const first of [large, "ann=secret", large, "ann"]) await append(cluster, [first, large]);
    await cluster.clock.advance(LAG_MS);
    const before = stores(cluster);
    const contentOf = (path: string) => `${cluster.server("a").fs.dump().get(path)}`;
    const contents = before.map(contentOf);
    assert.ok(isStored(cluster, "a", "secret"));
    const { node } = await cluster.leads("t");
    await cluster.run(node.topics.update("t", { eraseDeletedKeys: 1 }, []));
    await cluster.clock.advance(LAG_MS);
    assert.equal(isStored(cluster, "a", "secret"), false);
    assert.deepEqual(
      before.filter((path, at) => contentOf(path) !== contents[at]),
      [before[1]],
    );
    assert.equal((await read(cluster, "a")).length, 7);
  });
}

test("a topic without tombstones gets no erasure and no new segment", async (t) => {
  const cluster = await start(t);
  await append(cluster, ["ann=1", "ann=2"]);
  await cluster.clock.advance(1_000);
  const before = stores(cluster);
  await cluster.clock.advance(3 * LAG_MS);
  assert.deepEqual([stores(cluster), (await leaderOf(cluster)).erasedKeysOffset], [before, 0]);
});

test("a replica that has not rewritten its files hides the records, and is reported", async (t) => {
  const cluster = await start(t);
  const stalled = t.mock.method(KeyEraser.prototype, "begin", async () => undefined);
  await append(cluster, ["ann=secret", "bob=1", "ann"]);
  await cluster.clock.advance(LAG_MS);
  cluster.kill("b");
  await cluster.start("b", OPTIONS);
  await cluster.until(() => cluster.serves("b", "t"));
  await cluster.clock.advance(3_000);
  for (const name of NAMES) {
    assert.deepEqual(await read(cluster, name), ["bob=1", "ann=deleted"]);
    assert.ok(isStored(cluster, name, "secret"));
  }
  assert.equal((await statusOf(cluster))?.rewritingNodeIds.length, 3);
  stalled.mock.restore();
  await cluster.clock.advance(3_000);
  assert.deepEqual((await statusOf(cluster))?.rewritingNodeIds, []);
  assert.ok(NAMES.every((name) => !isStored(cluster, name, "secret")));
});

test("while the records are being removed, reads search the index only for later tombstones", async (t) => {
  const cluster = await start(t);
  const { promise: gate, resolve: open } = Promise.withResolvers<void>();
  const { overwrite } = Log.prototype;
  const stalled: typeof overwrite = async function (this: Log, ...given) {
    await gate;
    return await overwrite.apply(this, given);
  };
  t.mock.method(Log.prototype, "overwrite", stalled);
  try {
    await append(cluster, ["ann=secret", "bob=secret", "ann", "ann=new"]);
    await cluster.clock.advance(LAG_MS);
    const searches = t.mock.method(Tombstones.prototype, "follow");
    assert.deepEqual(await read(cluster, "a"), ["bob=secret", "ann=deleted", "ann=new"]);
    assert.ok(searches.mock.calls.every(({ arguments: [keys] }) => keys.count === 0));
    await append(cluster, ["bob"]);
    await cluster.clock.advance(LAG_MS);
    assert.deepEqual(await read(cluster, "a"), ["ann=deleted", "ann=new", "bob=deleted"]);
    assert.ok(isStored(cluster, "a", "secret"));
  } finally {
    open();
  }
});

test("a read does not return erased records if a trim removes their tombstone meanwhile", async (t) => {
  const cluster = await start(t);
  t.mock.method(KeyEraser.prototype, "begin", async () => undefined);
  await append(cluster, ["ann=secret", "ann", "bob=1"]);
  await cluster.clock.advance(LAG_MS);
  const topic = await leaderOf(cluster);
  const { follow } = Tombstones.prototype;
  const afterTrim: typeof follow = async function (this: Tombstones, ...given) {
    await topic.trim(2);
    return await follow.apply(this, given);
  };
  t.mock.method(Tombstones.prototype, "follow", afterTrim);
  await assert.rejects(cluster.run(topic.readRun(0, LIMITS)), { reason: "OFFSET_OUT_OF_RANGE" });
});

test("delayed records of a deleted key are canceled, and the copies of released ones are erased", async (t) => {
  const cluster = await start(t);
  const after = (delayMs: number) => ({ options: [{ index: 0, delayMs }] });
  await append(cluster, ["ann=secret"], after(1));
  await cluster.clock.advance(1_000);
  await append(cluster, ["ann=secret"], after(1_000));
  await append(cluster, ["ann=secret"], after(1_000_000));
  await append(cluster, ["bob=kept"], after(1_000_000));
  await assert.rejects(append(cluster, ["bob"], after(1_000_000)), /a tombstone cannot be delayed/);
  await append(cluster, ["ann"]);
  await cluster.clock.advance(LAG_MS);
  assert.ok(NAMES.every((name) => !isStored(cluster, name, "secret")));
  const waiting = (await leaderOf(cluster)).delays.list(0, 10);
  assert.deepEqual(
    waiting.map(({ offset }) => offset),
    [4],
  );
});

test("compaction removes a tombstone only after its key is erased", async (t) => {
  const schedule = { "segment.ms": "500", "min.cleanable.dirty.ratio": "0" };
  const eager = { compaction: 1, deletionRetentionMs: 0, ...schedule };
  const cluster = await start(t, { ...ERASING, ...eager, compactionMaxLagMs: 4 * LAG_MS });
  await append(cluster, ["ann=secret"], { options: [{ index: 0, delayMs: 1 }] });
  await cluster.clock.advance(1_000);
  await append(cluster, ["ann"]);
  await cluster.clock.advance(1_000);
  await append(cluster, ["bob=kept"]);
  await cluster.clock.advance(1.5 * LAG_MS);
  assert.equal((await read(cluster, "a")).length, 2);
  await cluster.clock.advance(2 * LAG_MS);
  assert.ok(NAMES.every((name) => !isStored(cluster, name, "secret")));
  assert.deepEqual(await read(cluster, "a"), ["bob=kept"]);
});

test("a replica erases a key whose tombstone was compacted away before the replica copied it", async (t) => {
  const eager = { "segment.ms": "500", "min.cleanable.dirty.ratio": "0", conflictWindowRecords: 1 };
  const cluster = await start(t, { ...eager, compaction: 1, compactionMaxLagMs: LAG_MS });
  await cluster.lead("t", "a");
  await append(cluster, ["ann=secret", "bob=1"]);
  await cluster.clock.advance(1_000);
  await cluster.stop("c");
  for (const record of ["ann", "ann=new", "cy", "bob=2"]) await append(cluster, [record]);
  await cluster.clock.advance(2 * LAG_MS);
  const kept = ["bob=1", "ann=new", "cy=deleted", "bob=2"];
  assert.deepEqual(await read(cluster, "a"), kept);
  await cluster.run(cluster.node("a").topics.update("t", { eraseDeletedKeys: 1 }, []));
  await cluster.clock.advance(LAG_MS);
  // After a restart, they have no entries to send.
  for (const name of ["a", "b"]) await cluster.stop(name);
  t.mock.method(Compactor.prototype, "begin", async () => undefined);
  const stalled = t.mock.method(KeyEraser.prototype, "begin", async () => undefined);
  await Promise.all(NAMES.map((name) => cluster.begin(name, OPTIONS)).map((up) => cluster.run(up)));
  await cluster.clock.advance(LAG_MS);

  const topic = cluster.node("c").topics.topic("t");
  assert.deepEqual([topic.erasedKeysOffset, isStored(cluster, "c", "secret")], [6, true]);
  assert.deepEqual(await read(cluster, "c"), kept);
  for (const isPrefix of [false, true]) {
    const ann = topic.select({ key: Buffer.from("ann"), isPrefix });
    assert.deepEqual(await cluster.run(textsOf(ann)), ["ann=new"]);
    assert.equal((await cluster.run(ann.readBack(2, LIMITS))).count, 0);
  }
  const listed = topic.select({ key: Buffer.from("a"), isPrefix: true, latestBefore: 2 });
  assert.equal((await cluster.run(listed.readBack(2, LIMITS))).count, 0);

  stalled.mock.restore();
  await cluster.clock.advance(3_000);
  assert.deepEqual((await statusOf(cluster))?.rewritingNodeIds, []);
  assert.deepEqual([await read(cluster, "c"), isStored(cluster, "c", "secret")], [kept, false]);
});

test("erased jobs that have failed, or fail later, do not block their keys", async (t) => {
  const cluster = await start(t);
  const groups = async () => (await leaderOf(cluster)).groups;
  await append(cluster, ["ann=secret", "bob=1"]);
  const receive = async (group: string, member: string) => {
    const call = { group, member, sequence: 0, settlements: [], waitMs: 100 };
    const limits = { recordsMax: 10, bytesMax: 1_000 };
    const { signal } = new AbortController();
    const { received } = await cluster.run(
      (await groups()).receive({ ...call, ...limits }, new AbortSource(), signal),
    );
    const { deliveryId = 0, offsets = [] } = received.delivered ?? {};
    const fail = async (outcome: number) => {
      const settlements = [{ deliveryId, offsets, outcome, delayMs: 3_600_000, reason: "" }];
      return await cluster.run((await groups()).settle({ ...call, settlements }));
    };
    return { offsets: [...offsets], fail };
  };
  const names = ["dead", "retrying", "leased"];
  for (const name of names) await cluster.run((await groups()).create(name, 0, {}));
  await (await receive("dead", "m")).fail(OUTCOME_DEAD_LETTER);
  await (await receive("retrying", "m")).fail(OUTCOME_FAILED);
  const leased = await receive("leased", "m");
  await append(cluster, ["ann", "ann=new", "bob=2"]);
  await cluster.clock.advance(LAG_MS);
  await leased.fail(OUTCOME_DEAD_LETTER);
  await cluster.clock.advance(2_000);
  // The failed job of the other key still blocks that one.
  for (const name of names) assert.deepEqual((await receive(name, "n")).offsets, [2, 3], name);
});

test("the restore of a later incremental backup does not bring the records back", async (t) => {
  const cluster = await start(t);
  const store = new MemoryStore();
  const backUp = async () =>
    cluster.run(backUpTopic(store, sourceOf((await cluster.leads("t")).node, "t"), 0));
  await append(cluster, ["ann=secret", "bob=1"]);
  await backUp();
  await append(cluster, ["ann"]);
  await cluster.clock.advance(LAG_MS);
  await backUp();
  const { node, fs, clock } = await startNode(OPTIONS);
  t.after(() => node.close());
  await restoreAll(store, node);
  const restored = (one: Node) => textsOf(one.topics.topic("t"));
  assert.deepEqual(await restored(node), ["bob=1", "ann=deleted"]);
  await clock.advance(3_000);
  const files = [...fs.dump()].filter(([path]) => path.startsWith("topics/"));
  assert.ok(files.every(([, bytes]) => !Buffer.from(bytes).includes("secret")));
});

test("a restore does not bring back the erased copy of a delayed record whose tombstone was trimmed", async (t) => {
  const cluster = await start(t, { compactionMaxLagMs: LAG_MS });
  const store = new MemoryStore();
  store.nowMs = cluster.clock.wallUs() / 1_000;
  const backUp = async () =>
    cluster.run(backUpTopic(store, sourceOf((await cluster.leads("t")).node, "t"), 30 * DAY_MS));
  await append(cluster, ["ann=secret"], { options: [{ index: 0, delayMs: 1_000 }] });
  await append(cluster, ["ann"]);
  await cluster.clock.advance(2_000);
  assert.equal((await append(cluster, ["bob=kept"])).firstOffset, 3);
  await backUp();
  await cluster.run((await cluster.leads("t")).node.topics.update("t", ERASING, []));
  await cluster.clock.advance(LAG_MS);
  await cluster.run((await leaderOf(cluster)).trim(2));
  await backUp();
  const { node, fs, clock } = await startNode(OPTIONS);
  t.after(() => node.close());
  await restoreAll(store, node);
  await clock.advance(3_000);
  const files = [...fs.dump()].filter(([path]) => path.startsWith("topics/"));
  const has = (text: string) => files.some(([, bytes]) => Buffer.from(bytes).includes(text));
  assert.deepEqual([has("secret"), has("kept")], [false, true]);
});

test("a trim waits until the replicas have erased the copy that follows a tombstone", async (t) => {
  const cluster = await start(t, { compactionMaxLagMs: LAG_MS });
  await append(cluster, ["ann=secret"], { options: [{ index: 0, delayMs: 1_000 }] });
  await append(cluster, ["ann"]);
  await cluster.clock.advance(2_000);
  await append(cluster, ["bob=kept"]);
  const isDue = t.mock.getter(KeyEraser.prototype, "isDue", () => false);
  await cluster.run((await cluster.leads("t")).node.topics.update("t", ERASING, []));
  await cluster.clock.advance(3 * LAG_MS);
  const { topics } = (await cluster.leads("t")).node;
  const trimming = topics.beforeTrim("t", 2, 60_000).then(() => topics.topic("t").trim(2));
  await cluster.clock.advance(5_000);
  isDue.mock.restore();
  await cluster.run(trimming);
  await cluster.clock.advance(LAG_MS);
  assert.ok(NAMES.every((name) => !isStored(cluster, name, "secret")));
});

test("retention waits for that erasure too, and then continues", async (t) => {
  const cluster = await start(t, { compactionMaxLagMs: LAG_MS, maxSegmentRecords: 2 });
  await append(cluster, ["ann=secret"], { options: [{ index: 0, delayMs: 1_000 }] });
  await append(cluster, ["ann"]);
  await cluster.clock.advance(2_000);
  await append(cluster, [`bob=${"-".repeat(1_000)}`]);
  const isDue = t.mock.getter(KeyEraser.prototype, "isDue", () => false);
  await cluster.run((await cluster.leads("t")).node.topics.update("t", ERASING, []));
  await cluster.clock.advance(3 * LAG_MS);
  const { topics } = (await cluster.leads("t")).node;
  await cluster.run(topics.update("t", { retentionBytes: 1_000 }, []));
  await cluster.clock.advance(LAG_MS);
  assert.equal(topics.topic("t").status().firstOffset, 0);
  isDue.mock.restore();
  await cluster.clock.advance(LAG_MS);
  assert.ok(NAMES.every((name) => !isStored(cluster, name, "secret")));
  assert.equal(topics.topic("t").status().firstOffset, 2);
});

/** Stops a follower that has the copy of "ann" at offset 2, after its tombstone, and lets the others erase it. */
async function eraseWithoutFollower(t: TestContext) {
  const cluster = await start(t, { compactionMaxLagMs: LAG_MS, maxSegmentRecords: 2 });
  await append(cluster, ["ann=secret"], { options: [{ index: 0, delayMs: 1_000 }] });
  await append(cluster, ["ann"]);
  await cluster.clock.advance(2_000);
  await append(cluster, [`bob=${"-".repeat(1_000)}`]);
  await cluster.lead("t", "a");
  await cluster.stop("c");
  const { topics } = cluster.node("a");
  await cluster.run(topics.update("t", ERASING, []));
  await cluster.clock.advance(3 * LAG_MS);
  const trim = (offset: number) =>
    cluster.run(topics.beforeTrim("t", offset, 1_000).then(() => topics.topic("t").trim(offset)));
  return { cluster, topics, trim };
}

test("a trim waits for a server that is down and may have such a copy", async (t) => {
  const { cluster, topics, trim } = await eraseWithoutFollower(t);
  await cluster.run(topics.update("t", { retentionBytes: 1_000 }, []));
  await cluster.clock.advance(LAG_MS);
  const refusal = await trim(2).catch((error) => error.reason);
  await cluster.start("c", OPTIONS);
  await cluster.clock.advance(2 * LAG_MS);
  assert.deepEqual(
    [isStored(cluster, "c", "secret"), refusal, topics.topic("t").status().firstOffset],
    [false, "ERASURE_PENDING", 2],
  );
});

test("a trim does not wait for that server if it removes all that the server has", async (t) => {
  const { cluster, trim } = await eraseWithoutFollower(t);
  await append(cluster, ["cy=later"], { options: [{ index: 0, delayMs: 1_000 }] });
  await cluster.clock.advance(2_000);
  await append(cluster, ["dan"]);
  await cluster.clock.advance(2 * LAG_MS);
  assert.equal((await trim(5)).firstOffset, 5);
});

for (const [name, compactionKeyBytesMax] of [
  ["in memory", 1_000_000],
  ["on disk", 1],
] as const) {
  test(`compaction ${name} keeps the tombstone of a key that is used again, which a restore needs`, async (t) => {
    const cluster = await Several.three(1, {
      settings: { ...OPTIONS.settings, compactionKeyBytesMax },
    });
    t.after(() => cluster.closeAll());
    await cluster.create("t", {
      ...ERASING,
      compaction: 1,
      conflictWindowRecords: 1,
      maxSegmentRecords: 2,
    });
    const store = new MemoryStore();
    const backUp = async () =>
      cluster.run(backUpTopic(store, sourceOf((await cluster.leads("t")).node, "t"), 0));
    await append(cluster, ["ann=secret", "bob=1"]);
    await backUp();
    for (const record of ["ann", "ann=new", "bob=2", "cy=1"]) await append(cluster, [record]);
    await cluster.clock.advance(2 * LAG_MS);
    assert.deepEqual(await read(cluster, "a"), ["ann=deleted", "ann=new", "bob=2", "cy=1"]);
    assert.equal((await leaderOf(cluster)).compaction?.tombstoneCount, 1);
    await backUp();
    const { node } = await startNode(OPTIONS);
    t.after(() => node.close());
    await restoreAll(store, node);
    assert.ok(!(await textsOf(node.topics.topic("t"))).includes("ann=secret"));
  });
}
