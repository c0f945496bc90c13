// @tiers fast ci
// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { AbortSource } from "../../../src/base/abortable.ts";
import type { Node } from "../../../src/cluster/node.ts";
import { propose } from "../../../src/cluster/transactions/propose.ts";
import { TRANSACTIONS_TOPIC_NAME } from "../../../src/topics/definitions/names.ts";
import { PartitionState } from "../../../src/topics/state/partition-state.ts";
import { RANGE_BYTES } from "../../../src/topics/transactions/table.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { appendAborted, appendOpen } from "../../support/simulated/held-transactions.ts";
import { readAll, startNode, texts } from "../../support/simulated/node.ts";
import { startOn } from "../../support/simulated/stopped-node.ts";
import { fromTier } from "../../support/tier.ts";
import { readToEnd } from "../../support/topic-reads.ts";
import { toBody, toText } from "../../topics/cleanup/mirror.ts";
import { applyCommand } from "../../topics/state/apply-command.ts";

const ROUND_MS = 1_000;
const SETTINGS = { retentionIntervalMs: ROUND_MS };
/** Memory is short above one aborted range. */
const SHORT = { settings: { ...SETTINGS, clientStateBytesMax: 8 * RANGE_BYTES } };

/** `a=1` is a value, and `a` a tombstone. */
function bodies(...records: string[]): Uint8Array[] {
  return records.map((text) => text.split("=")).map(([key = "", value]) => toBody({ key, value }));
}

/** What the replica has, including open and aborted records. */
async function stored(node: Node): Promise<string[]> {
  const { uncommitted } = node.topics.topic("t");
  const records = await readToEnd(uncommitted, 0, { recordsMax: 100, bytesMax: 10_000 });
  return records.map(({ body }) => toText(body));
}

function rangeCountOf(node: Node): number {
  return node.work.replicas.find("t").machine.state.transactions.rangeCount;
}

const KEPT = ["k=0", "k=1", "k=2", "k=3"];

async function appendWithAborts(node: Node): Promise<void> {
  for (const kept of KEPT) {
    await appendAborted(node, "t", bodies(`x=${"aborted ".repeat(10)}`));
    await node.topics.topic("t").produce({ records: bodies(kept) });
  }
}

for (const [where, compactionKeyBytesMax] of [
  ["in memory", 1e6],
  ["on disk", 4],
] as const) {
  test(`compaction ${where} removes aborted records, and stops at an open transaction`, async (t) => {
    const { node, clock } = await startNode({ settings: { ...SETTINGS, compactionKeyBytesMax } });
    t.after(() => node.close());
    const compacted = { compaction: 1, compactionMaxLagMs: ROUND_MS, conflictWindowRecords: 1 };
    await node.topics.create("t", { ...compacted, maxSegmentRecords: 2 });
    const topic = node.topics.topic("t");
    await topic.produce({ records: bodies("a=1", "b=1", "c=0", "c=1") });
    await appendAborted(node, "t", bodies("a=aborted", "b", "=aborted"));
    const end = await appendOpen(node, "t", bodies("a=open"));
    await topic.produce({ records: bodies("c=2", "=last") });
    await clock.advance(5 * ROUND_MS);
    assert.deepEqual(await stored(node), ["a=1", "b=1", "c=1", "a=open", "c=2", "=last"]);
    assert.deepEqual([topic.compaction?.removedRecords, topic.compaction?.tombstoneCount], [4, 0]);
    const beyond = { endOffset: 8, cleanOffset: 0, removedTombstonesEnd: 0 };
    await assert.rejects(node.work.replicas.find("t").handle.compact(beyond), {
      reason: "OFFSET_OUT_OF_RANGE",
    });
    await end("commit");
    await clock.advance(5 * ROUND_MS);
    assert.deepEqual(await stored(node), ["b=1", "a=open", "c=2", "=last"]);
  });
}

test("retention and trims stop at an open transaction", async (t) => {
  const { node, clock } = await startNode({ settings: SETTINGS });
  t.after(() => node.close());
  await node.topics.create("t", { retentionAgeMs: ROUND_MS });
  const topic = node.topics.topic("t");
  await topic.produce({ records: texts("old") });
  const end = await appendOpen(node, "t", texts("open"));
  await clock.advance(4 * ROUND_MS);
  assert.equal(topic.status().firstOffset, 1);
  await assert.rejects(topic.trim(2), { reason: "OFFSET_OUT_OF_RANGE" });
  // On a full disk, a later trim is added to the last checkpoint. The refused one must be refused again after a crash.
  const replayed = PartitionState.decode(node.work.replicas.find("t").machine.state.encode());
  replayed.trimTo(2);
  assert.equal(
    applyCommand(replayed, { kind: "trim", clockUs: 0, beforeOffset: 2 }, 9).kind,
    "refused",
  );
  await end("abort");
  await clock.advance(2 * ROUND_MS);
  assert.deepEqual([topic.status().firstOffset, rangeCountOf(node)], [2, 0]);
});

test("an erasure reaches into compressed segments, and leaves the end of the conflict window", async (t) => {
  const { node, clock, fs } = await startNode({ settings: SETTINGS });
  await node.topics.create("t", { compression: 1, maxSegmentRecords: 4 });
  await appendWithAborts(node);
  await clock.advance(5 * ROUND_MS);
  assert.equal(rangeCountOf(node), 4, "memory is not short");
  await node.close();

  const next = await startNode({ ...SHORT, fs, clock, seed: 2 });
  t.after(() => next.node.close());
  await clock.advance(5 * ROUND_MS);
  assert.equal(rangeCountOf(next.node), 1);
  assert.deepEqual((await stored(next.node)).toSpliced(3, 1), KEPT);
  const topic = next.node.topics.topic("t");
  assert.equal(await topic.resolve({ at: "last", count: 3 }), 3);
  const appendIf = (since: number) =>
    topic.produce({ records: bodies("y=1"), unchanged: { since, keys: texts("y") } });
  await assert.rejects(appendIf(4), { reason: "CONDITION_EXPIRED" });
  await appendIf(5);
});

test(
  "ranges stay until every replica has erased their records, and no repair brings one back",
  fromTier("ci"),
  async (t) => {
    const cluster = await Several.three(1, SHORT);
    t.after(() => cluster.closeAll());
    await cluster.create("t", { conflictWindowRecords: 1 });
    const leader = await cluster.leads("t");
    const [slow = "", damaged = ""] = ["a", "b", "c"].filter((name) => name !== leader.name);
    await cluster.stop(slow);
    await cluster.start(slow, { settings: { retentionIntervalMs: 1e9 } });
    await cluster.run(appendWithAborts(leader.node));
    await cluster.clock.advance(5 * ROUND_MS);
    assert.deepEqual(await cluster.run(stored(leader.node)), KEPT);
    assert.equal((await cluster.run(stored(cluster.node(slow)))).length, 8);
    assert.equal(rangeCountOf(leader.node), 4);

    cluster.cutPower(leader.name);
    const path = cluster.files(damaged, "t").find((file) => file.endsWith("00.log"));
    await cluster.damage(damaged, path ?? assert.fail("no first segment"), 10);
    assert.deepEqual(await cluster.run(stored(cluster.node(damaged))), KEPT);

    await cluster.start(leader.name, SHORT);
    await cluster.stop(slow);
    await cluster.start(slow, SHORT);
    await cluster.until(() => cluster.running().every(({ node }) => rangeCountOf(node) === 0));
    for (const { node } of cluster.running())
      assert.deepEqual(await cluster.run(stored(node)), KEPT);

    // A replica without its checkpoint is replaced by a copy, which has no aborted record either.
    await cluster.stop(slow);
    await cluster.run(cluster.server(slow).fs.remove(`topics/${cluster.topicId("t")}/checkpoint`));
    await cluster.start(slow, SHORT);
    await cluster.until(() => cluster.serves(slow, "t") && cluster.isReplicated("t"));
    assert.deepEqual(await cluster.run(stored(cluster.node(slow))), KEPT);
  },
);

test(
  "the status reports an erasure that waits for a server that is down",
  fromTier("ci"),
  async (t) => {
    const cluster = await Several.three(1, SHORT);
    t.after(() => cluster.closeAll());
    await cluster.create("t", { conflictWindowRecords: 1 });
    const { name, node } = await cluster.leads("t");
    const dead = name === "a" ? "b" : "a";
    await cluster.stop(dead);
    await cluster.run(appendWithAborts(node));
    const afterChecks = async () => {
      await cluster.clock.advance(10 * ROUND_MS);
      const { node: leader } = await cluster.leads("t");
      // The server checks once a minute, and counts its checks instead of the time.
      for (let count = 0; count < 20; count += 1) leader.work.retention.checkOverdue();
      const { problems } = await cluster.run(leader.cluster.survey());
      return problems.map(({ message }) => message).filter((text) => text.includes("aborted"));
    };
    assert.match(
      `${await afterChecks()}`,
      /erasure of aborted records of "t" .* start or replace it/,
    );
    await cluster.start(dead, SHORT);
    await cluster.until(() => rangeCountOf(node) === 0);
    assert.deepEqual(await afterChecks(), []);
  },
);

test(
  "a replica erases what it has copied before an erasure interrupted its snapshot",
  fromTier("ci"),
  async (t) => {
    const cluster = await Several.three(1, { settings: SETTINGS });
    t.after(() => cluster.closeAll());
    await cluster.create("t", { conflictWindowRecords: 1, maxSegmentRecords: 2 });
    const { name, node } = await cluster.leads("t");
    const copier = name === "c" ? "b" : "c";
    await cluster.run(appendWithAborts(node));
    await cluster.stop(copier);
    await cluster.run(
      cluster.server(copier).fs.remove(`topics/${cluster.topicId("t")}/checkpoint`),
    );
    let pieceCount = 0;
    cluster.network.onCopied = () => {
      pieceCount += 1;
      if (pieceCount === 2)
        cluster.network.partition([[copier], ["a", "b", "c"].filter((one) => one !== copier)]);
    };
    await cluster.start(copier, { settings: SETTINGS });
    await cluster.until(() => pieceCount >= 2);
    const led = (await cluster.leads("t")).node.work.replicas.find("t");
    await cluster.run(propose(led, { kind: "erase-aborted", endOffset: 7 }, "done"));
    await cluster.until(() => led.machine.abortedEraser.savedEnd === 7);
    await cluster.clock.advance(3 * ROUND_MS);
    const { history, state } = cluster.node(copier).work.replicas.find("t").machine;
    assert.ok(history.nextOffset > state.nextOffset, "the copy is unfinished");
    assert.equal(rangeCountOf(node), 4);

    cluster.network.heal();
    await cluster.until(
      () =>
        cluster.isReplicated("t") && cluster.running().every((one) => rangeCountOf(one.node) === 0),
    );
    for (const one of cluster.running())
      assert.deepEqual(await cluster.run(stored(one.node)), KEPT);
  },
);

/** Starts a server on these files, less the checkpoint of `t`. @returns its records, or the error */
async function readWithoutCheckpoint(files: Map<string, Uint8Array>): Promise<string> {
  assert.ok(files.delete("topics/2/checkpoint"));
  const { node } = await startOn(files);
  return `${await readAll(node, "t")
    .catch(String)
    .finally(() => node.close())}`;
}

test("a single server does not rebuild the outcomes of transactions from records", async () => {
  const { node, fs } = await startNode();
  await node.topics.create("t", {});
  await appendWithAborts(node);
  await node.close();
  assert.match(await readWithoutCheckpoint(fs.dump()), /held the outcomes of transactions/);
});

test("a complete journal restores the outcomes, unless it would bring erased records back", async (t) => {
  const { node, fs, clock } = await startNode(SHORT);
  t.after(() => node.close());
  // As if a crash had lost the marks of all checkpoints.
  node.work.journal.setCheckpoint = () => {};
  await node.topics.create("t", {});
  await appendWithAborts(node);
  assert.equal(await readWithoutCheckpoint(fs.dump()), `${await readAll(node, "t")}`);
  await clock.advance(5 * ROUND_MS);
  assert.match(await readWithoutCheckpoint(fs.dump()), /held the outcomes of transactions/);
});

test("Kafka's coordinator is not opened without its checkpoint, and can then be replaced", async (t) => {
  const cluster = new Several();
  t.after(() => cluster.closeAll());
  const coordinator = () => cluster.node("a").cluster.transactions.kafka;
  await cluster.start("a");
  await cluster.run(coordinator().find());
  const id = cluster.node("a").work.catalogue.state.get(TRANSACTIONS_TOPIC_NAME)?.id ?? 0;
  await cluster.run(
    propose(cluster.node("a").work.replicas.get(id) ?? assert.fail(), { kind: "barrier" }, "done"),
  );
  await cluster.stop("a");
  await cluster.run(cluster.server("a").fs.remove(`topics/${id}/checkpoint`));
  const { work } = await cluster.start("a");
  assert.match(`${work.replicas.damage(id)}`, /held the outcomes of transactions/);
  await cluster.run(coordinator().deleteLost(new AbortSource()));
  assert.notEqual(await cluster.run(coordinator().find()), undefined);
});
