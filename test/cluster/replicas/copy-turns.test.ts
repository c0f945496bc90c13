// @tiers ci

import assert from "node:assert/strict";
import { test } from "node:test";
import { KIB } from "../../../src/base/units.ts";
import { COPY_BYTES } from "../../../src/raft/copy-queue.ts";
import { DEFAULT_RAFT_LIMITS } from "../../../src/raft/raft-node.ts";
import { GOOD_LINK } from "../../../src/testing/sim-network.ts";
import type { TopicSettings } from "../../../src/topics/definitions/settings.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { readAll } from "../../support/simulated/node.ts";

// Goal: a returning server copies only as many partitions at a time as its budget allows, and none waits for ever.
// Method: server "c" misses more than the journals keep, and returns over slow links with room for one copy.

const SECOND_MS = 1_000;
/** After this time a leader sends an unanswered snapshot again. */
const RESEND_MS = DEFAULT_RAFT_LIMITS.snapshotTicksMax * DEFAULT_RAFT_LIMITS.tickMs;
const BATCH = Array.from({ length: 4 }, () => "x".repeat(KIB));
const BUDGETS = { "keeps the snapshots": COPY_BYTES, "has no room for snapshots": 1 };

/** @param batchCounts by topic, the batches that "c" lacks */
async function behind(
  batchCounts: Readonly<Record<string, number>>,
  settings: TopicSettings = {},
  prepare?: (cluster: Several) => Promise<void>,
): Promise<Several> {
  const cluster = await Several.three(1, { settings: { retentionIntervalMs: SECOND_MS } });
  for (const topic of Object.keys(batchCounts))
    await cluster.create(topic, { maxSegmentBytes: 4 * KIB, compression: 0, ...settings });
  await prepare?.(cluster);
  cluster.kill("c");
  await appendBeyondJournals(cluster, batchCounts);
  for (const from of ["a", "b"])
    cluster.network.setLink(from, "c", { ...GOOD_LINK, bytesPerMs: 16 });
  return cluster;
}

async function appendBeyondJournals(
  cluster: Several,
  batchCounts: Readonly<Record<string, number>>,
): Promise<void> {
  for (const [topic, count] of Object.entries({ ...batchCounts, default: 100 }))
    for (let batch = 0; batch < count; batch += 1) await cluster.append(topic, ...BATCH);
  const { node } = await cluster.leads("default");
  const { nextOffset } = node.work.replicas.find("default").machine.state;
  await cluster.run(node.topics.topic("default").trim(nextOffset));
  await cluster.clock.advance(5 * SECOND_MS);
}

function recordCountOn(cluster: Several, topic: string): number {
  const { replicas } = cluster.node("c").work;
  return replicas.get(cluster.topicId(topic))?.machine.state.nextOffset ?? 0;
}

for (const [how, copyBytesMax] of Object.entries(BUDGETS)) {
  test(`Partitions are copied one at a time, without a pause, by a server that ${how}`, async () => {
    const topics = ["t1", "t2", "t3", "t4", "t5", "t6"];
    const cluster = await behind(Object.fromEntries(topics.map((topic) => [topic, 4])));
    const { work } = await cluster.start("c", { settings: { copyBytesMax } });
    let [installingMax, bytesMax] = [0, 0];
    cluster.network.onCopied = () => {
      const installing = work.replicas.list().filter((one) => one.checkpointer.isInstalling);
      // The previous one may still be writing its mark.
      installingMax = Math.max(installingMax, installing.length);
      bytesMax = Math.max(bytesMax, work.raft.copies.bytes);
    };
    const hasAll = () => topics.every((topic) => recordCountOn(cluster, topic) === 16);
    await cluster.until(hasAll, RESEND_MS / 2);
    assert.ok(installingMax >= 1 && installingMax <= 2, `${installingMax} ran at once`);
    assert.ok(bytesMax <= COPY_BYTES + copyBytesMax / 4);
    assert.equal(bytesMax > COPY_BYTES, copyBytesMax > 1);
    for (const topic of topics)
      assert.equal((await cluster.run(readAll(cluster.node("c"), topic))).length, 16);
    await cluster.until(() => work.raft.copies.bytes === 0);
  });

  test(`Copies that waited finish under appends and retention on a server that ${how}`, async () => {
    const topics = ["t1", "t2", "t3"];
    const settings = { retentionBytes: 100 * KIB };
    const cluster = await behind({ t1: 30, t2: 30, t3: 30 }, settings);
    await cluster.start("c", { settings: { copyBytesMax } });
    const isDone = () => topics.every((topic) => recordCountOn(cluster, topic) > 120);
    for (let round = 0; !isDone(); round += 1) {
      assert.ok(round < 40, "the copies do not finish");
      for (const topic of topics) await cluster.append(topic, ...BATCH);
      await cluster.clock.advance(2 * SECOND_MS);
    }
    assert.deepEqual(cluster.server("c").failures, []);
  });
}

test("Large copies take turns with a small one, and the status shows the bytes that remain", async () => {
  const cluster = await behind({ large1: 100, large2: 100, small: 1 });
  let copiedCount = 0;
  cluster.network.onCopied = (machine, { frames }) => {
    if (machine === "c") copiedCount += frames.length;
  };
  const releaseSmall = holdMessages(cluster, "small");
  await cluster.start("c", { settings: { copyBytesMax: COPY_BYTES } });
  await cluster.until(() => copiedCount > 20);
  releaseSmall();
  await cluster.until(() => recordCountOn(cluster, "small") === 4);
  assert.deepEqual([recordCountOn(cluster, "large1"), recordCountOn(cluster, "large2")], [0, 0]);

  const remainingKib = async () => {
    const { problems } = await cluster.run(cluster.node("a").cluster.survey());
    const { message = "" } = problems.find(({ kind }) => kind === "replicasBehind") ?? {};
    return Number(/with about (\d+)KiB of records left/.exec(message)?.[1] ?? assert.fail(message));
  };
  const before = await remainingKib();
  await cluster.clock.advance(15 * SECOND_MS);
  const after = await remainingKib();
  assert.ok(before < 850 && before - after > 120 && after > 0, `${before}, then ${after}`);

  await cluster.until(
    () => recordCountOn(cluster, "large1") + recordCountOn(cluster, "large2") === 800,
  );
  // Each turn continues the previous one.
  assert.ok(copiedCount < 880, `${copiedCount} records were copied`);
});

test("A partition that has no majority without its copy goes first", async () => {
  const cluster = await behind({ other: 60, urgent: 20 }, {}, async (cluster) => {
    await cluster.start("d");
    const [sourceNodeId, targetNodeId] = [cluster.server("b").id, cluster.server("d").id];
    const { node } = await cluster.leads("_cluster");
    await cluster.run(
      node.cluster.moveReplica({ topic: "urgent", sourceNodeId, targetNodeId }, {}),
    );
    await cluster.until(() => !cluster.serves("b", "urgent") && cluster.isReplicated("urgent"));
    await cluster.lead("urgent", "a");
  });
  const releaseUrgent = holdMessages(cluster, "urgent");
  const raftLimits = { copyTurnTicks: Number.POSITIVE_INFINITY };
  const { work } = await cluster.start("c", { settings: { copyBytesMax: COPY_BYTES, raftLimits } });
  await cluster.until(() => work.replicas.find("other").checkpointer.isInstalling);
  releaseUrgent();
  await cluster.until(() => work.raft.copies.bytes > COPY_BYTES);
  cluster.kill("d");
  await cluster.until(() => recordCountOn(cluster, "urgent") === 80);
  assert.equal(recordCountOn(cluster, "other"), 0);
});

test("A leader whose copies do not advance leaves a turn for the other leaders", async () => {
  const topics = { slow1: 4, slow2: 4, slow3: 4, fast: 4 };
  const cluster = await behind(topics);
  for (const topic of Object.keys(topics)) await cluster.lead(topic, topic === "fast" ? "b" : "a");
  const releaseFast = holdMessages(cluster, "fast");
  for (const topic of ["slow1", "slow2", "slow3"]) {
    const { machine } = cluster.node("a").work.replicas.find(topic);
    machine.stored = async function* () {
      yield await new Promise<never>(() => {});
    };
  }
  const { work } = await cluster.start("c", { settings: { copyBytesMax: 4 * COPY_BYTES } });
  await cluster.until(() => work.raft.copies.bytes > 2 * COPY_BYTES, RESEND_MS / 2);
  await cluster.clock.advance(SECOND_MS);
  releaseFast();
  await cluster.until(() => recordCountOn(cluster, "fast") === 16, RESEND_MS / 2);
});

test("A copy that has given way continues although its leader has noticed nothing", async () => {
  const cluster = await behind({ t1: 20, t2: 20 });
  for (const topic of ["t1", "t2"]) {
    const { raft } = (await cluster.leads(topic)).node.work.replicas.find(topic);
    raft.sentSnapshots.interrupted = () => {};
  }
  const settings = { copyBytesMax: COPY_BYTES, raftLimits: { copyTurnTicks: 20 } };
  await cluster.start("c", { settings });
  const hasAll = () => recordCountOn(cluster, "t1") + recordCountOn(cluster, "t2") === 160;
  await cluster.until(hasAll, RESEND_MS - 5 * SECOND_MS);
});

test("A snapshot that failed on a full disk is installed as soon as the disk has space", async () => {
  const cluster = await behind({ t1: 4 });
  const release = holdMessages(cluster, "t1");
  await cluster.start("c");
  const { fs, lines } = cluster.server("c");
  await cluster.clock.advance(5 * SECOND_MS);
  fs.setCapacity(fs.usedBytes);
  await cluster.clock.advance(2 * SECOND_MS);
  release();
  const failureCount = () => lines.filter((line) => line.includes("Failed to install")).length;
  await cluster.until(() => failureCount() > 0);
  await cluster.clock.advance(5 * SECOND_MS);
  assert.equal(failureCount(), 1);
  fs.setCapacity(Number.POSITIVE_INFINITY);
  await cluster.until(() => recordCountOn(cluster, "t1") === 16, RESEND_MS / 3);
});

test("A replica that was too busy for a newer snapshot asks for it when it has installed its own", async () => {
  const cluster = await behind({ t1: 4 });
  for (const from of ["a", "b"]) cluster.network.setLink(from, "c", GOOD_LINK);
  const releaseMessages = holdMessages(cluster, "t1");
  const { work } = await cluster.start("c");
  await cluster.clock.advance(5 * SECOND_MS);
  const { checkpointer } = work.replicas.find("t1");
  const path = new RegExp(`${cluster.topicId("t1")}/`);
  const releaseDisk = cluster.server("c").fs.hold({ op: "sync", path });
  releaseMessages();
  await cluster.until(() => checkpointer.isInstalling);
  await appendBeyondJournals(cluster, { t1: 4 });
  await cluster.clock.advance(RESEND_MS);
  releaseDisk();
  await cluster.until(() => recordCountOn(cluster, "t1") === 32, RESEND_MS / 3);
});

/** The leader of the topic sends nothing to "c" until the result is called. */
function holdMessages(cluster: Several, topic: string): () => void {
  const { work } = (cluster.leader(topic) ?? assert.fail(topic)).node;
  const { raft } = work.replicas.find(topic);
  const send = raft.send.bind(raft);
  raft.send = (to, ...rest) =>
    work.directory.nodeOf(raft.partitionId, to) !== cluster.server("c").id && send(to, ...rest);
  return () => Reflect.deleteProperty(raft, "send");
}
