// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { KIB } from "../../src/base/units.ts";
import { keyed } from "../support/keyed-records.ts";
import { Several, type StartOptions } from "../support/simulated/cluster.ts";

// Goal: a split that cannot finish changes nothing, and one that has begun reports what it waits for.

const ALWAYS = Number.POSITIVE_INFINITY;
const REWRITTEN = /\.\d+\.log$/;

async function withTopic(options: StartOptions = {}): Promise<Several> {
  const cluster = await Several.three(1, options);
  await cluster.create("t", { maxSegmentBytes: 1_024 * KIB });
  await cluster.lead("t", "a");
  const records = Array.from({ length: 40 }, (_, at) => keyed(`k${at}`, "x".repeat(KIB)));
  await cluster.run(cluster.node("a").topics.topic("t").produce({ records }));
  return cluster;
}

function grow(cluster: Several, partitionCount: number, name = "t", validateOnly = false) {
  const growth = { partitionCount, isByClient: false, validateOnly };
  return cluster.run(cluster.node("a").topics.grow(name, growth, {}));
}

async function assertBlocked(cluster: Several, message: RegExp, count = 2): Promise<void> {
  for (const validateOnly of [true, false]) {
    const refusal = { reason: "SPLIT_BLOCKED", message };
    await assert.rejects(grow(cluster, count, "t", validateOnly), refusal);
  }
  assert.equal(cluster.node("a").cluster.partitioned("t"), undefined);
}

test("a split is refused without every server, its hard links and its disk space", async (t) => {
  const cluster = await withTopic();
  t.after(() => cluster.closeAll());
  const { fs, id } = cluster.server("c");
  fs.failNext({ op: "link", times: ALWAYS }, "EPERM");
  await assertBlocked(cluster, new RegExp(`${id}.* without hard links`));
  fs.clearFaults();

  const { space } = fs;
  fs.space = async () => ({ freeBytes: 20 * KIB, totalBytes: 0 });
  await assertBlocked(cluster, /needs .* of disk space to rewrite the records, and has 20/);
  fs.space = space;

  cluster.kill("c");
  await assertBlocked(cluster, new RegExp(`${id}.* (is down|has not answered)`));
  await cluster.start("c");
  await cluster.until(() => cluster.serves("c", "t"));
  assert.equal(await grow(cluster, 2), 1);
});

test("a split is refused on a server without the memory for its children", async (t) => {
  const cluster = await withTopic({ settings: { replicaBytesMax: 500 * KIB } });
  t.after(() => cluster.closeAll());
  await assertBlocked(cluster, /of memory for the new partitions/, 16);
  assert.equal(await grow(cluster, 4), 1);
});

test("a split is unfinished until every replica has rewritten its files", async (t) => {
  const cluster = await withTopic();
  t.after(() => cluster.closeAll());
  const { fs, id: nodeId } = cluster.server("c");
  const topicId = cluster.topicId("t");
  const status = () => cluster.run(cluster.node("a").cluster.splitStatusOf(topicId));
  const parent = () => cluster.node("a").work.replicas.get(topicId)?.machine;
  fs.failNext({ op: "open", path: REWRITTEN, times: ALWAYS }, "EMFILE");
  await grow(cluster, 2);
  await cluster.until(
    () => parent()?.state.lineage?.isPruned === true && !parent()?.divider.isPending,
  );
  const pending = (await status())?.replicas.find((one) => one.nodeId === nodeId);
  assert.ok((pending?.pendingBytes ?? 0) > 40 * KIB);
  await assert.rejects(grow(cluster, 4, "t~0"), /has not finished the previous split/);

  cluster.kill("c");
  assert.deepEqual((await status())?.replicas, [{ nodeId, pendingBytes: undefined }]);
  fs.clearFaults();
  await cluster.start("c");
  await cluster.until(() => parent()?.state.isSplitUnfinished === false);
  cluster.kill("c");
  assert.equal(await status(), undefined);
});
