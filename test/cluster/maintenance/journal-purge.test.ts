import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { AbortSource } from "../../../src/base/abortable.ts";
import { ERASE_AUTO } from "../../../src/base/setting-definitions.ts";
import { MIB } from "../../../src/base/units.ts";
import { OVERDUE_CHECK_MS } from "../../../src/cluster/maintenance/overdue.ts";
import type { Node } from "../../../src/cluster/node.ts";
import { Journal } from "../../../src/journal/journal.ts";
import { CHECKPOINT_NAME } from "../../../src/storage/layout.ts";
import type { TopicSettings } from "../../../src/topics/definitions/settings.ts";
import { OUTCOME_DEAD_LETTER } from "../../../src/topics/groups/commands.ts";
import { wholeStep } from "../../../src/topics/state/erasure-point.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { appendAborted, appendOpen } from "../../support/simulated/held-transactions.ts";
import { readToEnd } from "../../support/topic-reads.ts";
import { toBody, toText } from "../../topics/cleanup/mirror.ts";

// Goal: erased records, and those of deleted topics and removed replicas, leave every file of an idle server.

const LAG_MS = 8_000;
const ROUND_MS = 1_000;
const OPTIONS = { settings: { retentionIntervalMs: ROUND_MS } };
const ERASING: TopicSettings = { eraseDeletedKeys: 1, compactionMaxLagMs: LAG_MS };

async function start(t: TestContext, serverCount: 1 | 3, settings = ERASING): Promise<Several> {
  const cluster = serverCount === 3 ? await Several.three(1, OPTIONS) : new Several();
  t.after(() => cluster.closeAll());
  if (serverCount === 1) await cluster.start("a", OPTIONS);
  await cluster.create("t", settings);
  await cluster.until(() => cluster.isReplicated("t", serverCount));
  await cluster.lead("t", "a");
  await append(cluster, "ann", "secret");
  return cluster;
}

const topicOf = (cluster: Several) => cluster.node("a").topics.topic("t");

const append = (cluster: Several, key: string, value?: string) =>
  cluster.run(topicOf(cluster).produce({ records: [toBody({ key, value })] }));

function filesWith(cluster: Several, name: string, text = "secret"): string[] {
  const files = [...cluster.server(name).fs.dump()];
  return files.filter(([, bytes]) => Buffer.from(bytes).includes(text)).map(([path]) => path);
}

async function rewritingIds(cluster: Several) {
  const { node } = await cluster.leads("t");
  const status = await cluster.run(node.cluster.keyErasureOf(cluster.topicId("t")));
  return status?.waitingFor === "nothing" ? status.rewritingNodeIds : undefined;
}

test("an erased key leaves every file by the deadline, and the status says so no earlier", async (t) => {
  const cluster = await start(t, 3);
  const { groups } = topicOf(cluster);
  await cluster.run(groups.create("g", 0, {}));
  const call = { group: "g", member: "m", sequence: 0, settlements: [], waitMs: 100 };
  const request = { ...call, recordsMax: 1, bytesMax: 1_000 };
  const { signal } = new AbortController();
  const { received } = await cluster.run(groups.receive(request, new AbortSource(), signal));
  const { deliveryId = 0, offsets = [] } = received.delivered ?? {};
  const failure = { outcome: OUTCOME_DEAD_LETTER, delayMs: 0, reason: "cannot parse secret" };
  await cluster.run(groups.settle({ ...call, settlements: [{ deliveryId, offsets, ...failure }] }));
  await cluster.append("default", "kept");
  await append(cluster, "ann");
  const endMs = cluster.clock.monotonicMs() + LAG_MS;
  while ((await rewritingIds(cluster))?.length !== 0) {
    assert.ok(cluster.clock.monotonicMs() < endMs, "The erasure has missed its deadline");
    await cluster.clock.advance(50);
  }
  for (const name of ["a", "b", "c"]) {
    assert.deepEqual(filesWith(cluster, name), []);
    cluster.cutPower(name);
    assert.deepEqual(filesWith(cluster, name), []);
    assert.notDeepEqual(filesWith(cluster, name, "kept"), []);
  }
});

test("a stopped replica keeps no erased record in its leader's journal, and erases when it returns", async (t) => {
  const cluster = await start(t, 3);
  const { id } = cluster.server("c");
  await cluster.stop("c");
  await append(cluster, "ann", "secret");
  await append(cluster, "ann");
  await cluster.clock.advance(LAG_MS);
  assert.deepEqual([filesWith(cluster, "a"), await rewritingIds(cluster)], [[], [id]]);
  await assert.rejects(eraseAtOnce(cluster), { message: new RegExp(`server ${id} \\(down\\)$`) });
  await cluster.start("c", OPTIONS);
  await cluster.clock.advance(LAG_MS);
  assert.deepEqual([filesWith(cluster, "c"), await rewritingIds(cluster)], [[], []]);
});

for (const isInterrupted of [false, true]) {
  const when = isInterrupted ? "after a power cut" : "on an idle server";
  test(`a deleted topic leaves the journal ${when}`, async (t) => {
    const cluster = await start(t, 1, {});
    await cluster.run(cluster.node("a").topics.delete("t"));
    assert.notDeepEqual(filesWith(cluster, "a"), []);
    if (isInterrupted) {
      cluster.cutPower("a");
      await cluster.start("a", OPTIONS);
    }
    await cluster.clock.advance(2 * ROUND_MS);
    assert.deepEqual(filesWith(cluster, "a"), []);
  });
}

test("a removed replica leaves the journal of its server", async (t) => {
  const cluster = await start(t, 3, {});
  await cluster.run(cluster.node("a").topics.update("t", { replicationFactor: 1 }, []));
  const holders = () => ["a", "b", "c"].filter((name) => filesWith(cluster, name).length > 0);
  await cluster.until(() => holders().length === 1);
});

test("a key leaves the journal if a trim removes its tombstone before the erasure", async (t) => {
  const cluster = await start(t, 1);
  await append(cluster, "ann");
  await cluster.run(topicOf(cluster).trim(2));
  await cluster.clock.advance(LAG_MS);
  assert.deepEqual(filesWith(cluster, "a"), []);
});

test("a purge that a power cut has interrupted is repeated", async (t) => {
  const cluster = await start(t, 1);
  cluster.server("a").fs.hold({ op: "rename", path: /^journal\// });
  await append(cluster, "ann");
  await cluster.clock.advance(LAG_MS);
  assert.equal((await rewritingIds(cluster))?.length, 1);
  cluster.cutPower("a");
  await cluster.start("a", OPTIONS);
  assert.equal((await rewritingIds(cluster))?.length, 1);
  await cluster.clock.advance(2 * ROUND_MS);
  assert.deepEqual([filesWith(cluster, "a"), await rewritingIds(cluster)], [[], []]);
});

test("only deletions cause a purge, and a finished one is never overdue", async (t) => {
  const cluster = await start(t, 1);
  const { purge, retention } = cluster.node("a").work;
  await cluster.clock.advance(LAG_MS);
  assert.equal(purge.count, 0);
  await append(cluster, "ann");
  await cluster.clock.advance(17 * OVERDUE_CHECK_MS);
  assert.deepEqual([purge.count, retention.overdue.describe()], [1, []]);
});

/** A busy server with the topic `t`, whose deadline is far away. @param fileBytes decides how soon its journal reuses files */
async function startBusy(t: TestContext, fileBytes: number) {
  const cluster = new Several();
  t.after(() => cluster.closeAll());
  const sizes = {
    journalFileBytes: fileBytes,
    checkpointBytes: fileBytes,
    journalBytesMax: 4 * fileBytes,
  };
  const node = await cluster.start("a", { settings: { ...OPTIONS.settings, ...sizes } });
  await cluster.create("t", { eraseDeletedKeys: 1, compactionMaxLagMs: 10 * LAG_MS });
  await cluster.create("load", { maxSegmentBytes: MIB, retentionBytes: MIB });
  const records = [toBody({ key: "k", value: "x".repeat(MIB / 8) })];
  const work = async (rounds = 1) => {
    for (let count = 0; count < 9; count += 1)
      await cluster.run(node.topics.topic("load").produce({ records }));
    await cluster.clock.advance(rounds * ROUND_MS);
  };
  await work(2);
  await append(cluster, "ann", "secret");
  return { cluster, node, work, replacing: t.mock.method(Journal.prototype, "retireFiles").mock };
}

for (const what of ["an erased key", "a deleted topic"])
  test(`${what} leaves a busy journal without a replacement of its files`, async (t) => {
    const { cluster, node, work, replacing } = await startBusy(t, MIB / 4);
    if (what === "a deleted topic") await cluster.run(node.topics.delete("t"));
    else {
      await append(cluster, "ann");
      await cluster.clock.advance(5 * LAG_MS - 2 * ROUND_MS);
    }
    for (let round = 0; node.work.purge.count === 0; round += 1) {
      assert.ok(round < 12, "The purge has not ended");
      await work();
    }
    cluster.cutPower("a");
    assert.deepEqual([filesWith(cluster, "a"), replacing.callCount()], [[], 0]);
  });

test("a busy journal that reuses no file is replaced once by the deadline of its deletions", async (t) => {
  const { cluster, node, work, replacing } = await startBusy(t, 16 * MIB);
  await cluster.run(node.topics.delete("t"));
  for (let round = 0; round < 60; round += 5) {
    assert.equal(replacing.callCount(), 0);
    await cluster.create("other", {});
    await cluster.run(node.topics.delete("other"));
    await work(5);
  }
  assert.deepEqual([filesWith(cluster, "a"), replacing.callCount()], [[], 1]);
});

test("a caller that waits has the files of a busy journal replaced", async (t) => {
  const { cluster, replacing } = await startBusy(t, 4 * MIB);
  await append(cluster, "ann");
  await eraseAtOnce(cluster);
  assert.deepEqual([filesWith(cluster, "a"), replacing.callCount()], [[], 1]);
});

test("a replacement needs only the space of a new file, and a caller learns that this is lacking", async (t) => {
  const cluster = new Several();
  t.after(() => cluster.closeAll());
  await cluster.start("a", { settings: { ...OPTIONS.settings, journalFileBytes: 64 * MIB } });
  await cluster.create("t", ERASING);
  await append(cluster, "ann", "secret");
  await append(cluster, "ann");
  const { fs } = cluster.server("a");
  fs.setCapacity(fs.usedBytes + 5 * MIB);
  await assert.rejects(eraseAtOnce(cluster), { message: /\(too little free disk space\)$/ });
  fs.setCapacity(fs.usedBytes + 10 * MIB);
  await eraseAtOnce(cluster);
  assert.deepEqual(filesWith(cluster, "a"), []);
});

test("the erasures of an idle server share a purge", async (t) => {
  const lagMs = 20 * LAG_MS;
  const cluster = await start(t, 1, { eraseDeletedKeys: 1, compactionMaxLagMs: lagMs });
  const { purge, replicas } = cluster.node("a").work;
  const { handle, machine } = replicas.find("t");
  for (let round = 0; round < 5; round += 1) {
    await append(cluster, "ann", "secret");
    await append(cluster, "ann");
    await cluster.run(handle.eraseKeys(wholeStep(machine.state.nextOffset, true)));
    await cluster.clock.advance(2 * ROUND_MS);
  }
  assert.equal(purge.count, 1);
  await cluster.clock.advance(lagMs / 8);
  assert.deepEqual([filesWith(cluster, "a"), purge.count], [[], 2]);
});

test("an erasure at once reports an open transaction, and finishes after it", async (t) => {
  const cluster = await start(t, 1, { eraseDeletedKeys: 1 });
  const node = cluster.node("a");
  const end = await cluster.run(appendOpen(node, "t", [toBody({ key: "bob", value: "1" })]));
  await append(cluster, "ann");
  const erase = () => {
    const call = { topic: "t", topicId: 0, caller: new AbortSource() };
    const endMs = cluster.clock.monotonicMs() + 500;
    return cluster.run(node.cluster.eraseDeletedKeys({ ...call, endMs }));
  };
  await assert.rejects(erase(), { reason: "ERASURE_PENDING", message: /open transaction/ });
  await cluster.run(end("commit"));
  await erase();
  assert.deepEqual(filesWith(cluster, "a"), []);
});

function beginErasure({ clock }: Several, node: Node): Promise<unknown> {
  const call = { topic: "t", topicId: 0, caller: new AbortSource() };
  return node.cluster.eraseDeletedKeys({ ...call, endMs: clock.monotonicMs() + LAG_MS });
}

/** @returns the number of purges on the leader */
async function eraseAtOnce(cluster: Several): Promise<number> {
  const { node } = await cluster.leads("t");
  await cluster.run(beginErasure(cluster, node));
  return node.work.purge.count;
}

/** Each removes "secret" for readers, and leaves no tombstone that waits. */
const REMOVALS: Record<string, (cluster: Several) => Promise<unknown>> = {
  "a trim": async (cluster) => await cluster.run(topicOf(cluster).trim(1)),
  async "a trim within a segment"(cluster) {
    await append(cluster, "bob", "kept");
    await cluster.run(topicOf(cluster).trim(1));
  },
  async "a trim after an erasure"(cluster) {
    await append(cluster, "bob", "other");
    await append(cluster, "bob");
    await cluster.clock.advance(LAG_MS);
    await cluster.run(topicOf(cluster).trim(1));
  },
  async compaction(cluster) {
    const settings = { compaction: 1, conflictWindowRecords: 1, compactionMaxLagMs: ROUND_MS };
    await cluster.run(cluster.node("a").topics.update("t", settings, []));
    for (const key of ["ann", "bob", "cat"]) await append(cluster, key, "other");
    await cluster.clock.advance(LAG_MS);
  },
  async "an abort"(cluster) {
    await append(cluster, "ann");
    const records = [toBody({ key: "ann/new", value: "secret" })];
    await cluster.run(appendAborted(cluster.node("a"), "t", records));
    await append(cluster, "bob", "other");
  },
};

for (const [cause, remove] of Object.entries(REMOVALS))
  test(`an erasure at once covers the records that ${cause} has removed`, async (t) => {
    const cluster = await start(t, 3, { ...ERASING, eraseDeletedKeys: ERASE_AUTO });
    await remove(cluster);
    await append(cluster, "dan", "kept");
    const purgeCount = await eraseAtOnce(cluster);
    assert.equal(await eraseAtOnce(cluster), purgeCount);
    for (const name of ["a", "b", "c"]) {
      cluster.cutPower(name);
      assert.deepEqual(filesWith(cluster, name), []);
      assert.notDeepEqual(filesWith(cluster, name, "kept"), []);
    }
  });

test("an erasure at once covers an aborted record that is the last of its partition", async (t) => {
  const cluster = await start(t, 3, { eraseDeletedKeys: ERASE_AUTO });
  await append(cluster, "bob", "1");
  const records = [toBody({ key: "cat", value: "aborted" })];
  await cluster.run(appendAborted(cluster.node("a"), "t", records));
  await eraseAtOnce(cluster);
  for (const name of ["a", "b", "c"]) {
    cluster.cutPower(name);
    assert.deepEqual(filesWith(cluster, name, "aborted"), []);
  }
  await cluster.run(Promise.all(["a", "b", "c"].map((name) => cluster.begin(name, OPTIONS))));
  await cluster.lead("t", "a");
  await append(cluster, "bob", "2");
  await cluster.clock.advance(LAG_MS);
  assert.equal(await keptOf(cluster), "bob=1 bob=2");
  assert.ok(cluster.isReplicated("t"));
});

test("an erasure at once waits for an open transaction that precedes an aborted record", async (t) => {
  const cluster = await start(t, 1);
  const node = cluster.node("a");
  const end = await cluster.run(appendOpen(node, "t", [toBody({ key: "bob", value: "open" })]));
  await cluster.run(appendAborted(node, "t", [toBody({ key: "cat", value: "aborted" })]));
  await assert.rejects(eraseAtOnce(cluster), { reason: "ERASURE_PENDING" });
  await cluster.run(end("commit"));
  await eraseAtOnce(cluster);
  assert.deepEqual(filesWith(cluster, "a", "aborted"), []);
});

/** A single server whose only segment has "secret" before its first offset, and two records of one key after it. */
async function startTrimmed(t: TestContext): Promise<Several> {
  const cluster = await start(t, 1, { eraseDeletedKeys: ERASE_AUTO });
  for (const value of ["1", "2"]) await append(cluster, "bob", value);
  await cluster.run(topicOf(cluster).trim(1));
  return cluster;
}

async function keptOf(cluster: Several): Promise<string> {
  await cluster.leads("t");
  const reading = readToEnd(topicOf(cluster), 1, { recordsMax: 9, bytesMax: 999 });
  return (await cluster.run(reading)).map(({ body }) => toText(body)).join(" ");
}

test("an erasure of trimmed records keeps the others, wherever the power is cut", async (t) => {
  for (let change = 1, isDone = false; !isDone; change += 1) {
    const cluster = await startTrimmed(t);
    const { fs } = cluster.server("a");
    fs.stopAtChange(change);
    const finish = () => {
      isDone = !fs.isStopped;
    };
    beginErasure(cluster, cluster.node("a")).then(finish, (error) =>
      assert.ok(fs.isStopped, error),
    );
    await cluster.until(() => isDone || fs.isStopped);
    cluster.cutPower("a");
    await cluster.start("a", OPTIONS);
    if (!isDone) await eraseAtOnce(cluster);
    assert.deepEqual(filesWith(cluster, "a"), []);
    assert.equal(await keptOf(cluster), "bob=1 bob=2");
    await cluster.closeAll();
  }
});

test("the gap of erased trimmed records is not taken for a compaction if the checkpoint is lost", async (t) => {
  const cluster = await startTrimmed(t);
  await eraseAtOnce(cluster);
  await append(cluster, "bob", "3");
  const path = `topics/${cluster.topicId("t")}/${CHECKPOINT_NAME}`;
  await cluster.stop("a");
  await cluster.run(cluster.server("a").fs.remove(path));
  await cluster.start("a", OPTIONS);
  await cluster.clock.advance(LAG_MS);
  assert.equal(cluster.node("a").work.replicas.find("t").machine.state.compaction.endOffset, 0);
  assert.equal(await keptOf(cluster), "bob=1 bob=2 bob=3");
});

test("a change of the leader during an erasure logs no warning", async (t) => {
  const cluster = await start(t, 3);
  const topic = cluster.node("a").work.replicas.find("t");
  const { eraseKeys } = topic.handle;
  topic.handle.eraseKeys = async (endOffset) => {
    await topic.raft.transferLeadership();
    await eraseKeys.call(topic.handle, endOffset);
  };
  await append(cluster, "ann");
  await cluster.clock.advance(2 * LAG_MS);
  assert.deepEqual(filesWith(cluster, "a"), []);
  assert.doesNotMatch(cluster.server("a").lines.join("\n"), /Failed to compact/);
});
