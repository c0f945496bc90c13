import assert from "node:assert/strict";
import { test } from "node:test";
import { AbortSource } from "../../../src/base/abortable.ts";
import { ProglogError } from "../../../src/base/errors.ts";
import { DAY_MS, toPosition } from "../../../src/base/units.ts";
import { SimFileSystem } from "../../../src/testing/sim-file-system.ts";
import type { TopicSettings } from "../../../src/topics/definitions/settings.ts";
import { OUTCOME_DEAD_LETTER, OUTCOME_RELEASED } from "../../../src/topics/groups/commands.ts";
import { refused, stop } from "../../cluster/refusals.ts";
import { keyed } from "../../support/keyed-records.ts";
import { makeRandom } from "../../support/prng.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { startNode } from "../../support/simulated/node.ts";
import { recordsOf } from "../../support/topic-reads.ts";
import { append, drain, jobsOf, readValues, receive, settle, toJob, withTime } from "./jobs.ts";

const LIMITS = { recordsMax: 100, bytesMax: 10_000 };

/** A server with the topic "t" and its consumer group "g". */
async function start(settings: TopicSettings = {}) {
  const life = await startNode({ settings: { retentionIntervalMs: 1_000 } });
  await life.node.topics.create("t", settings);
  const topic = life.node.topics.topic("t");
  await topic.groups.create("g", 0, {});
  const status = async (group = "g") => (await topic.groups.get(group)).status;
  return { ...life, topic, status };
}

test("a delayed record is read at once, and enters its key's order when it is due", async () => {
  const life = await start();
  const { topic, clock, status, node } = life;
  await append(topic, "k", "late", 20_000);
  await append(topic, "k", "now");
  assert.deepEqual(await readValues(topic), ["late", "now"]);
  const { lagRecords, delayedRecords, oldestOpenOffset } = await status();
  assert.deepEqual([lagRecords, delayedRecords, oldestOpenOffset], [1, 1, 1]);
  assert.deepEqual(await drain(topic, "g"), ["now"]);
  await topic.groups.create("later", 2, {});

  let isDelivered = false;
  const waiting = receive(topic, "g", "m", 60_000).finally(() => {
    isDelivered = true;
  });
  await clock.advance(19_999);
  assert.deepEqual([isDelivered, node.work.raft.awakeCount], [false, 0]);
  await clock.advance(50);
  assert(isDelivered);
  const result = await waiting;
  assert.deepEqual(jobsOf(result), [{ offset: 2, key: "k", value: "late", originalOffset: 0 }]);
  await append(topic, "k", "after");
  assert.deepEqual(jobsOf(await receive(topic, "g", "other")), []);
  await settle(topic, "g", result, { outcome: OUTCOME_DEAD_LETTER });
  const dead = await topic.groups.readRecord(2);
  assert.equal(dead && toJob({ ...dead, body: dead.bytes }).value, "late");

  assert.deepEqual(await drain(topic, "later"), ["late", "after"]);
  await topic.groups.move("later", 0);
  assert.equal((await status("later")).lagRecords, 3);
  assert.deepEqual(await drain(topic, "later"), ["now", "late", "after"]);
  await stop(life);
});

test("readers and conditional appends do not notice the copies", async () => {
  const life = await start();
  const { topic, clock } = life;
  for (const value of ["a", "b", "c"]) await append(topic, "k", value, 1_000);
  await append(topic, "k", "d");
  await clock.advance(1_100);
  assert.equal(topic.status().nextOffset, 7);
  assert.deepEqual(await readValues(topic), ["a", "b", "c", "d"]);
  assert.equal((await topic.readRun(4, { ...LIMITS, recordsMax: 1 })).resumeOffset, 7);
  assert.equal(await topic.resolve({ at: "last", count: 2 }), 2);
  for (const key of ["k", ""]) {
    const run = await topic.ofKey(Buffer.from(key)).readBack(7, LIMITS);
    assert.deepEqual([...run.offsets], [3, 2, 1, 0]);
  }
  const batch = { records: [keyed("k", "e")], unchanged: { since: 4, keys: [Buffer.from("k")] } };
  await refused(topic.produce({ ...batch, expectedNextOffset: 3 }), "OFFSET_MISMATCH");
  assert.equal((await topic.produce({ ...batch, expectedNextOffset: 4 })).firstOffset, 7);
  await refused(topic.produce({ ...batch, expectedNextOffset: 4 }), "OFFSET_MISMATCH");
  await stop(life);
});

test("a topic limits delays, and leaves room for the copy", async () => {
  const life = await start({ maxRecordBytes: 1_024 });
  const { topic, node, clock } = life;
  await append(topic, "k", "v", 30 * DAY_MS);
  await refused(append(topic, "k", "v", 30 * DAY_MS + 1), "DELAY_TOO_LONG");
  const options = [{ index: 0, notBeforeUs: clock.wallUs() + 31 * DAY_MS * 1_000 }];
  await refused(topic.produce({ records: [keyed("k", "v")], options }), "DELAY_TOO_LONG");
  await append(topic, "k", "x".repeat(900));
  await refused(append(topic, "k", "x".repeat(900), 1), "RECORD_TOO_LARGE");
  await node.topics.update("t", { maxDelayMs: 0 }, []);
  await refused(append(topic, "k", "v", 1), "DELAY_TOO_LONG");
  await append(topic, "other", "at once", 0);
  assert.equal((await drain(topic, "g")).at(-1), "at once");
  await stop(life);
});

test("retention by age keeps a record until it is due, and for a whole period after that", async () => {
  const life = await start({ retentionAgeMs: 10_000, maxSegmentRecords: 1 });
  const { topic, clock, status } = life;
  await append(topic, "k", "old");
  await append(topic, "k", "job", 30_000);
  await clock.advance(29_000);
  assert.equal(topic.status().firstOffset, 1);
  await clock.advance(9_000);
  assert.deepEqual(await readValues(topic), []);
  assert.equal((await status()).overtakenRecords, 1);
  assert.deepEqual(await drain(topic, "g"), ["job"]);
  await stop(life);
});

test("retention by size removes waiting records and counts them, unless a group holds it", async () => {
  const life = await start({ retentionBytes: 500, maxSegmentRecords: 2 });
  const { topic, clock, status } = life;
  await topic.groups.update("g", { holdsRetention: 1 }, []);
  await append(topic, "k", "job", 60_000);
  for (let at = 0; at < 20; at += 1) await append(topic, "k", "x".repeat(100));
  await drain(topic, "g");
  await clock.advance(3_000);
  assert.equal(topic.status().firstOffset, 0);
  await topic.groups.update("g", { holdsRetention: 0 }, []);
  await clock.advance(3_000);
  const { overtakenRecords, delayedRecords } = await status();
  assert.deepEqual([overtakenRecords, delayedRecords], [1, 0]);
  await stop(life);
});

for (const compactionKeyBytesMax of [4, 1_000_000]) {
  test(`compaction keeps a waiting record, and removes superseded copies (${compactionKeyBytesMax} bytes for keys)`, async () => {
    const life = await startNode({
      settings: { retentionIntervalMs: 1_000, compactionKeyBytesMax },
    });
    const settings = { compaction: 1, compactionMaxLagMs: 1_000, conflictWindowRecords: 1 };
    await life.node.topics.create("t", settings);
    const topic = life.node.topics.topic("t");
    await topic.groups.create("g", 0, {});
    const keys = ["a", "b", "c", "d"];
    for (const key of keys) await append(topic, key, `${key} delayed`, 10_000);
    for (const key of keys) await append(topic, key, `${key} latest`);
    await append(topic, "", "end");
    await life.clock.advance(11_000);
    await append(topic, "b", "b newer");
    await append(topic, "", "end");
    await life.clock.advance(5_000);
    const kept = ["a latest", "c latest", "d latest", "end"];
    assert.deepEqual(await readValues(topic), [...kept, "b newer", "end"]);
    const due = ["a delayed", "c delayed", "d delayed"];
    assert.deepEqual(await drain(topic, "g"), [...kept, ...due, "b newer", "end"]);
    await stop(life);
  });
}

test("a corrupt record keeps waiting, and holds up no other", async () => {
  const first = await start();
  await append(first.topic, "a", "damaged", 5_000);
  await append(first.topic, "b", "sound", 5_000);
  const path = `topics/${first.topic.info.id}/00000000000000000000.log`;
  await stop(first);
  const fs = first.fs.reopen();
  const file = await fs.open(path, { mode: "write" });
  await file.write([Uint8Array.of(0, 0)], toPosition(35));
  await file.close();
  const life = await startNode({ fs, seed: 2 });
  await life.clock.advance(6_000);
  const { groups } = life.node.topics.topic("t");
  await groups.move("g", 2);
  assert.deepEqual(await drain(life.node.topics.topic("t"), "g"), ["sound"]);
  assert.equal((await groups.get("g")).status.delayedRecords, 1);
  await stop(life);
});

test("the waiting records are recovered from the files when the checkpoint is lost", async () => {
  const first = await start();
  await append(first.topic, "k", "released", 1_000);
  await append(first.topic, "k", "waiting", 5_000);
  await append(first.topic, "k", "canceled", 5_000);
  assert.equal(await first.topic.delays.cancel([2]), 1);
  await first.clock.advance(2_000);
  for (let at = 0; at < 40; at += 1) {
    await withTime(first.clock, append(first.topic, "", "x".repeat(5_000)));
  }
  const { id } = first.topic.info;
  await stop(first);
  const files = first.fs.reopen().dump();
  assert(files.delete(`topics/${id}/checkpoint`));
  const life = await startNode({ fs: SimFileSystem.fromDump(makeRandom(1), files), seed: 2 });
  const topic = life.node.topics.topic("t");
  // The consumer group was only in the checkpoint.
  await topic.groups.create("g", 0, {});
  await life.clock.advance(6_000);
  const values = await withTime(life.clock, drain(topic, "g"));
  assert.deepEqual([values.length, values[0], values.at(-1)], [42, "released", "waiting"]);
  await stop(life);
});

test("the compaction after a lost checkpoint keeps a waiting record", async () => {
  const first = await start({ compaction: 1, compactionMaxLagMs: 1_000, conflictWindowRecords: 1 });
  for (const value of ["superseded", "latest"]) await append(first.topic, "other", value);
  await append(first.topic, "k", "job", 20_000);
  await append(first.topic, "k", "now");
  await first.clock.advance(5_000);
  for (let at = 0; at < 40; at += 1) {
    await withTime(first.clock, append(first.topic, "", "x".repeat(5_000)));
  }
  const { id } = first.topic.info;
  await stop(first);
  const files = first.fs.reopen().dump();
  assert(files.delete(`topics/${id}/checkpoint`));
  const fs = SimFileSystem.fromDump(makeRandom(1), files);
  const life = await startNode({ fs, seed: 2, settings: { retentionIntervalMs: 1_000 } });
  const topic = life.node.topics.topic("t");
  await topic.groups.create("g", 44, {});
  await life.clock.advance(21_000);
  assert.deepEqual(await withTime(life.clock, drain(topic, "g")), ["job"]);
  await stop(life);
});

test("a canceled record reaches no consumer group, also after a restore with an older state", async () => {
  const life = await start();
  const { topic, clock, node, status } = life;
  const { backups } = node.topics;
  await append(topic, "k", "canceled", 1_000);
  await append(topic, "k", "kept", 1_000);
  const { state } = await backups.capture("t", 0, {});
  assert.deepEqual(
    await Promise.all([topic.delays.cancel([0, 7]), topic.delays.cancel([0])]),
    [1, 0],
  );
  const { lagRecords, delayedRecords, overtakenRecords } = await status();
  assert.deepEqual([lagRecords, delayedRecords, overtakenRecords], [0, 1, 0]);
  await backups.begin("copy", state, 0, {});
  await backups.restore("copy", 0, "source", (await backups.read(topic, 0, 3)).block, {});
  await backups.end("copy", 0, "source", { endOffset: 3, keepsRecords: false, state }, {});
  await clock.advance(2_000);
  for (const one of [topic, node.topics.topic("copy")]) {
    assert.equal(await one.delays.cancel([1]), 0);
    assert.deepEqual(await drain(one, "g"), ["kept"]);
    assert.deepEqual(await readValues(one), ["canceled", "kept"]);
  }
  await stop(life);
});

test("a restore to any offset delivers each delayed record once", async () => {
  const life = await start();
  const { topic, clock, node } = life;
  const { backups } = node.topics;
  await append(topic, "k", "first", 1_000);
  await append(topic, "k", "second", 3_000);
  await clock.advance(4_000);
  const { state } = await backups.capture("t", 0, {});
  for (const endOffset of [2, 3, 4]) {
    const name = `until-${endOffset}`;
    await backups.begin(name, state, 0, {});
    const { block } = await backups.read(topic, 0, endOffset);
    await backups.restore(name, 0, "source", block, {});
    await backups.end(name, 0, "source", { endOffset, keepsRecords: false, state }, {});
    await clock.advance(100);
    assert.deepEqual(await drain(node.topics.topic(name), "g"), ["first", "second"]);
    assert.deepEqual(await readValues(node.topics.topic(name)), ["first", "second"]);
  }
  await stop(life);
});

test("a restore does not release a record again whose copy was compacted between two backups", async () => {
  const life = await start({ compaction: 1, compactionMaxLagMs: 1_000, conflictWindowRecords: 1 });
  const { topic, clock, node } = life;
  const { backups } = node.topics;
  await append(topic, "k", "stale", 1_000);
  const first = await backups.read(topic, 0, 1);
  await clock.advance(2_000);
  await append(topic, "k", "newer");
  await append(topic, "other", "waiting", 9_000);
  await clock.advance(5_000);
  const { state } = await backups.capture("t", 0, {});
  await backups.begin("copy", state, 0, {});
  await backups.restore("copy", 0, "source", first.block, {});
  for (let offset = 1; offset < 4;) {
    const { block, endOffset } = await backups.read(topic, offset, 4);
    await backups.restore("copy", 0, "source", block, {});
    offset = endOffset;
  }
  await backups.end("copy", 0, "source", { endOffset: 4, keepsRecords: false, state }, {});
  await clock.advance(5_000);
  assert.deepEqual(await drain(node.topics.topic("copy"), "g"), ["newer", "waiting"]);
  await stop(life);
});

test("the compaction of a restored topic keeps a waiting record", async () => {
  const life = await start({ compaction: 1, compactionMaxLagMs: 1_000, conflictWindowRecords: 1 });
  const { topic, clock, node } = life;
  const { backups } = node.topics;
  for (const value of ["superseded", "latest"]) await append(topic, "other", value);
  await append(topic, "k", "job", 20_000);
  await append(topic, "k", "now");
  await clock.advance(5_000);
  const { state } = await backups.capture("t", 0, {});
  await backups.begin("copy", state, 0, {});
  // One block has both the gap and the waiting record.
  await backups.restore("copy", 0, "source", (await backups.read(topic, 0, 4)).block, {});
  await backups.end("copy", 0, "source", { endOffset: 4, keepsRecords: false, state }, {});
  await clock.advance(16_000);
  assert.deepEqual(await drain(node.topics.topic("copy"), "g"), ["latest", "now", "job"]);
  await stop(life);
});

test("a restored topic releases its records although the caller of the restore has left", async () => {
  const life = await start();
  const { topic, clock, node } = life;
  const { backups } = node.topics;
  await append(topic, "k", "job", 1_000);
  const { state } = await backups.capture("t", 0, {});
  await backups.begin("copy", state, 0, {});
  await backups.restore("copy", 0, "source", (await backups.read(topic, 0, 1)).block, {});
  const caller = new AbortSource();
  const end = { endOffset: 1, keepsRecords: false, state };
  const { raft } = node.work.replicas.find("copy");
  const propose = raft.propose.bind(raft);
  raft.propose = (command, options) => {
    const proposing = propose(command, options);
    if (command.kind === "end-restore-exact")
      caller.abort(new ProglogError("CANCELED", "The caller has left"));
    return proposing;
  };
  await refused(backups.end("copy", 0, "source", end, { caller }), "CANCELED");
  await clock.advance(2_000);
  assert.deepEqual(await drain(node.topics.topic("copy"), "g"), ["job"]);
  await stop(life);
});

test("records that are released with a delay use no attempt, and do not stop their group", async () => {
  const life = await start();
  const { topic, clock } = life;
  await topic.groups.update("g", { openMax: 5 }, []);
  const records = Array.from({ length: 40 }, (_, at) => keyed(at % 2 ? `k${at}` : "", "later"));
  await topic.produce({ records });
  for (let round = 0; round < 8; round += 1) {
    const result = await receive(topic, "g");
    await settle(topic, "g", result, { outcome: OUTCOME_RELEASED, delayMs: 60_000 });
  }
  await append(topic, "other", "now");
  await clock.advance(59_000);
  assert.deepEqual(await drain(topic, "g"), ["now"]);
  await clock.advance(1_000);
  for (let round = 0; round < 8; round += 1) {
    const result = await receive(topic, "g");
    assert.deepEqual(result.received.records.attempts, [1, 1, 1, 1, 1]);
    await settle(topic, "g", result);
  }
  await stop(life);
});

test("a new leader whose clock is ahead delivers on time, and a trim is logged", async () => {
  const cluster = await Several.three();
  await cluster.create("t", {});
  await cluster.until(() => cluster.isReplicated("t"));
  const first = await cluster.leads("t");
  const produced = first.node.topics.topic("t");
  await cluster.run(append(produced, "k", "trimmed", 40_000));
  const { appendTimeUs } = await cluster.run(append(produced, "k", "job", 40_000));
  await cluster.run(produced.trim(1));
  assert(first.lines.some((line) => line.includes("Delayed records were removed")));
  await cluster.clock.advance(10_000);
  cluster.kill(first.name);
  await cluster.leads("t");
  await cluster.start(first.name);
  await cluster.clock.advance(2_000);
  const leader = await cluster.leads("t");
  assert(leader.life !== undefined);
  leader.life.wall.offsetUs = 50_000_000;
  const topic = leader.node.topics.topic("t");
  await cluster.until(() => topic.status().nextOffset === 3, 60_000);
  const lateMs = (cluster.clock.wallUs() - appendTimeUs) / 1_000 - 40_000;
  assert(lateMs >= -10 && lateMs < 1_000, `${lateMs} ms`);
  assert.equal(recordsOf(await cluster.run(topic.readRun(1, LIMITS))).length, 1);
  await cluster.closeAll();
});
