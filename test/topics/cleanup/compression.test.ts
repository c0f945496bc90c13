// @tiers ci
// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { KIB } from "../../../src/base/units.ts";
import type { Node } from "../../../src/cluster/node.ts";
import { SimCrash } from "../../../src/testing/sim-file-system.ts";
import { encodeRecords, valueOfRecord } from "../../../src/topics/records/record.ts";
import { utf8 } from "../../storage/fixture.ts";
import { makeRandom } from "../../support/prng.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { textOf } from "../../support/simulated/node.ts";
import { keptBatch } from "../../support/stored-batches.ts";
import { readToEnd, recordsOf } from "../../support/topic-reads.ts";
import { History, leftOf, Mirror } from "./mirror.ts";

const TOPIC = "events";
const SETTINGS = { compression: 1, maxSegmentBytes: 256 * KIB, maxSegmentRecords: 100 };
const NO_CACHES = { settings: { recentBytesMax: 0, decodedBytesMax: 0 } };
const LIMITS = { recordsMax: 1_000, bytesMax: 64 * KIB };
const BATCH_RECORDS = 20;
const VALUE_BYTES = 250;

/** The records for the offsets from `first` on, as a Kafka producer's batch or as a native one. */
function batchAt(first: number, isKept: boolean) {
  const records = Array.from({ length: BATCH_RECORDS }, (_, at) => ({
    key: `key ${at}`,
    value: `${first + at}`.padEnd(VALUE_BYTES),
  }));
  if (isKept) return keptBatch(records);
  return {
    records: encodeRecords(
      records.map(({ key, value }) => ({ key: utf8(key), value: utf8(value) })),
    ),
  };
}

async function append(cluster: Several, count: number, isKept: (at: number) => boolean) {
  const topic = (await cluster.leads(TOPIC)).node.topics.topic(TOPIC);
  for (let at = 0; at < count; at += 1)
    await cluster.run(topic.produce(batchAt(topic.status().nextOffset, isKept(at))));
  const { nextOffset } = topic.status();
  for (const { node } of cluster.running())
    await cluster.until(() => node.topics.topic(TOPIC).status().nextOffset === nextOffset);
  await cluster.clock.advance(100);
}

/** Checks that a replica has exactly the records [first, end). */
async function assertRecords(cluster: Several, node: Node, first: number, end: number) {
  const topic = node.topics.topic(TOPIC);
  const records = await cluster.run(readToEnd(topic, topic.status().firstOffset, LIMITS));
  assert.deepEqual(
    records.map(({ body, offset }) => [offset, Number(textOf(valueOfRecord(body)))]),
    Array.from({ length: end - first }, (_, at) => [first + at, first + at]),
  );
}

function isCompressed(node: Node): boolean {
  const { diskBytes, firstOffset, nextOffset } = node.topics.topic(TOPIC).status();
  return diskBytes < ((nextOffset - firstOffset) * VALUE_BYTES) / 3;
}

async function three(settings = SETTINGS): Promise<Several> {
  const cluster = await Several.three(1, NO_CACHES);
  await cluster.create(TOPIC, settings);
  return cluster;
}

function followerOf(cluster: Several): string {
  const leader = cluster.leader(TOPIC);
  return cluster.running().find((server) => server !== leader)?.name ?? assert.fail();
}

test("every replica compresses its closed segments while the setting is on, and only then", async () => {
  const cluster = await three({ ...SETTINGS, compression: 0 });
  const stores = () =>
    cluster.files(followerOf(cluster), TOPIC).filter((path) => path.endsWith(".log"));
  const isOrdinary = (path: string) => /\/\d{20}\.log$/.test(path);
  const update = async (compression: number) =>
    await cluster.run((await cluster.leads(TOPIC)).node.topics.update(TOPIC, { compression }, []));
  await append(cluster, 16, (at) => at % 2 === 0);
  await cluster.clock.advance(30_000);
  assert.deepEqual(stores().map(isOrdinary), [true, true, true, true]);

  await update(1);
  for (const { node } of cluster.running()) await cluster.until(() => isCompressed(node));
  await cluster.clock.advance(30_000);
  await update(0);
  await append(cluster, 5, () => true);
  await cluster.clock.advance(30_000);
  assert.deepEqual(stores().map(isOrdinary), [false, false, false, true, true]);
  for (const { node } of cluster.running()) await assertRecords(cluster, node, 0, 420);
});

/** Queues a proposal behind one that never finishes. @returns a function that withdraws it */
function keepAppendWaiting(node: Node): () => void {
  const { flowControl } = node.work.raft.options;
  const importer = flowControl.forPartition(999);
  const proposal = { bytes: flowControl.limits.partitionBytesMax, start() {} };
  assert.deepEqual([importer.request(proposal), importer.request(proposal)], [true, false]);
  importer.stall();
  return () => importer.withdraw(proposal);
}

function countOrdinarySegments(cluster: Several, server: string, topic: string): number {
  return cluster.files(server, topic).filter((path) => /\/\d{20}\.log$/.test(path)).length;
}

test("while appends wait, the topics still take turns at compression", async () => {
  const cluster = await three();
  await cluster.create("other", SETTINGS);
  const { name, node } = await cluster.leads(TOPIC);
  keepAppendWaiting(node);
  const topics = [TOPIC, "other"];
  for (const topic of topics)
    for (let left = 8; left > 0; left -= 1)
      await cluster.append(topic, ...Array<string>(100).fill("a".repeat(VALUE_BYTES)));
  await cluster.clock.advance(4 * node.work.settings.retentionIntervalMs);
  const counts = topics.map((topic) => countOrdinarySegments(cluster, name, topic));
  assert.ok(Math.max(...counts) < 8 && Math.min(...counts) > 1, `${counts}`);
});

test("while appends wait, a round compresses only one segment, and the others follow afterwards", async () => {
  const cluster = await three();
  const { name, node } = await cluster.leads(TOPIC);
  const ordinaryCount = () => countOrdinarySegments(cluster, name, TOPIC);
  const withdraw = keepAppendWaiting(node);
  await append(cluster, 51, () => false);
  const before = ordinaryCount();
  await cluster.until(() => ordinaryCount() < before);
  await cluster.clock.advance(node.work.settings.retentionIntervalMs / 2);
  assert.equal(ordinaryCount(), before - 1);
  withdraw();
  await cluster.clock.advance(2 * node.work.settings.retentionIntervalMs);
  assert.equal(ordinaryCount(), 1);
});

test("conditions, reads by key and their waiters see the keys of stored batches in the same entry", async () => {
  const cluster = await three();
  await append(cluster, 1, () => true);
  const keyed = cluster.running().map(({ node }) => node.topics.topic(TOPIC).ofKey(utf8("key 3")));
  let wokenCount = 0;
  for (const records of keyed) {
    await cluster.run(records.readRun(0, LIMITS));
    records.whenAppended(20, { wake: () => (wokenCount += 1), fail: assert.fail });
  }
  assert.equal(wokenCount, 0);
  const topic = (await cluster.leads(TOPIC)).node.topics.topic(TOPIC);
  const unless = (since: number, key: string) => ({
    ...batchAt(40, false),
    unchanged: { since, keys: [utf8(key)] },
  });
  const batches = [
    batchAt(20, true),
    unless(20, "key 3"),
    unless(20, "other"),
    batchAt(60, true),
    batchAt(80, false),
  ];
  const results = await cluster.run(
    Promise.allSettled(batches.map((batch) => topic.produce(batch))),
  );
  assert.deepEqual(
    results.map((result) =>
      result.status === "fulfilled" ? result.value.firstOffset : result.reason.reason,
    ),
    [20, "KEY_CHANGED", 40, 60, 80],
  );
  await append(cluster, 0, () => true);
  assert.equal(wokenCount, 3);
  for (const records of keyed) {
    const run = await cluster.run(records.readRun(20, LIMITS));
    assert.deepEqual(
      recordsOf(run).map(({ offset }) => offset),
      [23, 43, 63, 83],
    );
  }
  for (const { node } of cluster.running()) await assertRecords(cluster, node, 0, 100);
});

test("a new replica gets the batches compressed, also after a trim inside one", async () => {
  const cluster = new Several(1);
  const slow = { settings: { retentionIntervalMs: 3_600_000 } };
  const first = await cluster.start("a", slow);
  await cluster.create(TOPIC, { ...SETTINGS, replicationFactor: 3 });
  await append(cluster, 12, () => true);
  await cluster.run(first.topics.topic(TOPIC).trim(107));
  await cluster.stop("a");
  await cluster.start("a", slow);
  for (const name of ["b", "c"]) await cluster.start(name, slow);
  await cluster.until(() => cluster.isReplicated(TOPIC));
  await append(cluster, 1, () => true);
  for (const { node } of cluster.running()) {
    await assertRecords(cluster, node, 107, 260);
    assert.ok(isCompressed(node));
  }
});

for (const [what, suffix, number] of [
  ["a producer's batch in the open segment", ".log", 2],
  ["a producer's batch in a closed segment", ".log", 1],
  ["a batch that the server has built", ".log", 0],
  ["the index", ".idx", 2],
] as const) {
  test(`damage in ${what} is repaired`, async () => {
    const cluster = await three();
    await append(cluster, 14, (at) => at >= 5);
    const name = followerOf(cluster);
    await cluster.clock.advance(30_000);
    const path =
      cluster.files(name, TOPIC).filter((one) => one.endsWith(suffix))[number] ?? assert.fail();
    assert.match(path, /\.1\./);
    await cluster.damage(name, path, suffix === ".log" ? 400 : 16, 12);
    // Only the scrubber reads the closed segments.
    if (number < 2) await cluster.clock.advance(11 * 60_000);
    else await assertRecords(cluster, cluster.node(name), 0, 280);
    await append(cluster, 1, () => true);
    for (const server of cluster.running()) if (server.name !== name) cluster.kill(server.name);
    await assertRecords(cluster, cluster.node(name), 0, 300);
    assert.ok(isCompressed(cluster.node(name)));
  });
}

test("a compressed topic that has lost its checkpoint keeps every record, and takes more", async () => {
  const cluster = new Several(1);
  await cluster.start("a");
  await cluster.create(TOPIC, SETTINGS);
  await append(cluster, 12, (at) => at >= 5);
  await cluster.clock.advance(30_000);
  await cluster.stop("a");
  await cluster.start("a");
  await append(cluster, 2, (at) => at === 0);
  const checkpoint = cluster.files("a", TOPIC).find((path) => path.endsWith("/checkpoint"));
  await cluster.damage("a", checkpoint ?? assert.fail(), 20);
  cluster.kill("a");
  for (const end of [300, 320]) {
    const node = await cluster.start("a");
    await append(cluster, 1, () => true);
    await cluster.clock.advance(60_000);
    await assertRecords(cluster, node, 0, end);
    assert.equal(node.topics.topic(TOPIC).tombstoneBounds.removedTombstonesEnd, 0);
    await cluster.stop("a");
  }
});

test("a crash at any step of appending, compressing and compacting batches loses nothing", async () => {
  const history = new History();
  history.add({ kind: "settings", changes: { compression: 1 }, cleared: [] });
  for (let entry = 0; entry < 9; entry += 1) {
    const records = Array.from({ length: 3 + (entry % 2) }, (_, at) => ({
      key: `${at * entry}`,
      value: `${entry}`.repeat(80),
    }));
    history.append(records, entry % 3 > 0);
  }
  history.add({ kind: "compact", endOffset: 15, cleanOffset: 0, removedTombstonesEnd: 0 });
  const live = async (mirror: Mirror) => {
    do {
      mirror.apply(history, 3);
      await mirror.compact();
      await mirror.checkpoint();
    } while (mirror.appliedIndex < history.lastIndex);
  };
  let step = 0;
  for (let hasCrashed = true; hasCrashed; step += 1) {
    const mirror = new Mirror(
      makeRandom(step),
      { segmentBytesMax: 64 * KIB, segmentRecordsMax: 10 },
      64 * KIB,
    );
    await mirror.open();
    const end = mirror.fs.steps + 1 + step;
    mirror.fs.onStep((at) => {
      if (at === end) throw new SimCrash();
    });
    await live(mirror).catch((error) => assert.ok(mirror.fs.isStopped, error));
    hasCrashed = mirror.fs.isStopped;
    await mirror.restart(step % 4 > 0);
    await live(mirror);
    assert.deepEqual(
      await mirror.read(),
      leftOf(history.written, history.state.compaction),
      `step ${step}`,
    );
  }
  assert.ok(step > 100);
});

for (const compression of [0, 1]) {
  test(`damage after a trim inside a batch is repaired from replicas that begin at the trim (compression ${compression})`, async () => {
    const cluster = new Several(1);
    const first = await cluster.start("a", NO_CACHES);
    await cluster.create(TOPIC, { ...SETTINGS, compression, replicationFactor: 3 });
    await append(cluster, 12, () => true);
    await cluster.run(first.topics.topic(TOPIC).trim(107));
    await cluster.stop("a");
    for (const name of ["a", "b", "c"]) await cluster.start(name, NO_CACHES);
    await cluster.until(() => cluster.isReplicated(TOPIC));
    await assertRecords(cluster, cluster.node("a"), 107, 240);
    const path = cluster.files("a", TOPIC).find((one) => /0100(\.1)?\.log$/.test(one));
    await cluster.damage("a", path ?? assert.fail(), compression ? 150 : 3_000, 4);
    await assertRecords(cluster, cluster.node("a"), 107, 240);
  });
}

test("two damaged batches at the ends of a segment with 75 MB of records are repaired", async () => {
  const batchCount = 75;
  const cluster = await three({
    compression: 1,
    maxSegmentBytes: 65_536 * KIB,
    maxSegmentRecords: 1e6,
  });
  const topic = (await cluster.leads(TOPIC)).node.topics.topic(TOPIC);
  const batch = keptBatch(Array.from({ length: 10 }, () => "x".repeat(100_000)));
  for (let left = batchCount; left > 0; left -= 1) await cluster.run(topic.produce(batch));
  await append(cluster, 0, () => true);
  await cluster.clock.advance(2_000);
  const name = followerOf(cluster);
  const replica = cluster.node(name).topics.topic(TOPIC);
  const path = cluster.files(name, TOPIC).find((one) => one.endsWith(".log")) ?? assert.fail();
  for (const at of [100, replica.status().diskBytes - 16 * batchCount - 20])
    await cluster.damage(name, path, at, 1);
  assert.equal((await cluster.run(replica.readRun(0, LIMITS))).count, 1);
});

test("a segment is not rewritten by a repair while a copy is unfinished", async () => {
  const history = new History();
  for (let entry = 0; entry < 12; entry += 1)
    history.append(
      [0, 1].map((at) => ({ key: `${entry}.${at}`, value: "value" })),
      true,
    );
  const mirrorWith = async (entryCount: number) => {
    const mirror = new Mirror(
      makeRandom(1),
      { segmentBytesMax: 64 * KIB, segmentRecordsMax: 10 },
      64 * KIB,
    );
    await mirror.open();
    mirror.apply(history, entryCount);
    await mirror.checkpoint();
    return mirror;
  };
  const [leader, follower] = [await mirrorWith(12), await mirrorWith(3)];
  const interrupted = follower.replica.prepare(leader.replica.state.encode(), {
    signal: new AbortController().signal,
    snapshotIndex: leader.appliedIndex,
    copy: (firstOffset) => leader.replica.stored({ firstOffset, endOffset: 16 }),
    isSaveDue: () => false,
    save: async () => {},
  });
  await assert.rejects(interrupted, { reason: "OFFSET_OUT_OF_RANGE" });
  await follower.damage(0);
  await assert.rejects(follower.repairFrom(leader, 0), { reason: "DRAINING" });
  await follower.copyFrom(leader);
  await follower.repairFrom(leader, 0);
  assert.deepEqual(await follower.read(), await leader.read());
});
