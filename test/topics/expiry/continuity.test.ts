// Goal: deadlines outlast restarts, restores and failovers, and spare jobs. Method: nodes with simulated disks, clocks and network.

import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeText, spansOf } from "../../../src/base/bytes.ts";
import { LEVEL_FLOOR } from "../../../src/base/features.ts";
import { HOUR_MS } from "../../../src/base/units.ts";
import { SortedBuffer } from "../../../src/storage/sorted-runs/sorted-buffer.ts";
import { KeyExpiry } from "../../../src/topics/expiry/key-expiry.ts";
import { BufferedDeadlines } from "../../../src/topics/keys/buffered-deadlines.ts";
import { SECOND_US, secondOf } from "../../../src/topics/keys/deadline-format.ts";
import { KeyBuffer } from "../../../src/topics/keys/key-buffer.ts";
import { addRecord, writerOf } from "../../../src/topics/keys/key-format.ts";
import { encodeRecords } from "../../../src/topics/records/record.ts";
import { timerValueOf } from "../../../src/topics/records/stream-expiry.ts";
import { stateKeyOf, timerKeyOf } from "../../../src/topics/records/stream-keys.ts";
import { needLevelOfState, refusalOfCommand } from "../../../src/topics/state/levels.ts";
import { PartitionState } from "../../../src/topics/state/partition-state.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { textOf } from "../../support/simulated/node.ts";
import { Queue } from "../jobs/queue.ts";
import { expiredIn, storedIn, timed } from "./expiring-topic.ts";

const machineOf = ({ life, name }: Queue) => life.node.work.replicas.find(name).machine;

const APPEND = {
  kind: "append",
  expectedNextOffset: undefined,
  producer: undefined,
  fencingToken: undefined,
} as const;

test("the jobs of an expired key still run, and its erasure waits for a delayed one", async () => {
  const group = { holdsRetention: 1, skipsTombstones: 1 };
  const queue = await Queue.start(group, { keyTtlMs: 1_000, compactionMaxLagMs: 2_000 });
  await queue.append("a", "delayed", { delayMs: 60_000 });
  await queue.append("b", "at once");
  await queue.append("c", "canceled", { delayMs: 60_000 });
  await queue.topic.produce({
    records: encodeRecords([{ key: encodeText("c"), isTombstone: true }]),
  });
  await queue.clock.advance(30_000);
  assert.deepEqual(await expiredIn(machineOf(queue)), ["a", "b"]);
  assert.deepEqual(await queue.drain(), ["at once"]);
  await queue.clock.advance(31_000);
  assert.deepEqual(await queue.drain(), ["delayed"]);
  await queue.clock.advance(30_000);
  const values = (await storedIn(machineOf(queue))).map(({ value }) => textOf(value));
  assert.equal(values.join(""), "");
  await queue.stop();
});

test("deadlines outlast a power cut and a restore that lacks the tombstones", async () => {
  const queue = await Queue.start();
  const before = await queue.capture();
  await queue.topic.produce({
    records: [timed("a", 1_000), timed("b", 5_000), timed("c", HOUR_MS)],
  });
  await queue.clock.advance(2_000);
  await queue.restart(true);
  await queue.clock.advance(4_000);
  assert.deepEqual(await expiredIn(machineOf(queue)), ["a", "b"]);
  for (const state of [await queue.capture(), before]) {
    await queue.restore(state, 3);
    await queue.clock.advance(1_000);
    assert.deepEqual(await expiredIn(machineOf(queue)), ["a", "b"]);
  }
  await queue.stop();
});

test("a field with the number of ttl in a record of an earlier release ends no key", async () => {
  const queue = await Queue.start();
  const { raft } = queue.life.node.work.replicas.find("t");
  await raft.propose({ ...APPEND, records: spansOf([timed("old", 1)]) }, { bytes: 100 });
  await queue.topic.produce({ records: [timed("new", 1)] });
  await queue.clock.advance(2_000);
  await queue.restore(await queue.capture());
  await queue.clock.advance(2_000);
  assert.deepEqual(await expiredIn(machineOf(queue)), ["new"]);
  await queue.stop();
});

test("a stream expires if a key file of 0.22.0 lists its state", async (t) => {
  const queue = await Queue.start();
  const { add } = SortedBuffer.prototype;
  const asBefore: typeof add = function (this: SortedBuffer, head, bytes, start, ...rest) {
    add.call(this, head, bytes, start, ...rest);
    if (head === 1 && !textOf(bytes.subarray(start, rest[0])).includes("timer/"))
      add.call(this, 6, bytes, start, ...rest);
  };
  t.mock.method(SortedBuffer.prototype, "add", asBefore);
  t.mock.method(BufferedDeadlines.prototype, "add", () => undefined);
  t.mock.method(KeyExpiry.prototype, "advance", () => undefined);
  await queue.life.node.work.replicas.find("t").handle.indexKeys();
  const states = [5, 20].map((ttl) => ({
    key: stateKeyOf(encodeText(`${ttl}`)),
    value: encodeText(JSON.stringify({ timed: true, ttl, topic: queue.topic.info.id })),
  }));
  const timer = { key: timerKeyOf(1), value: timerValueOf(queue.clock.wallUs() + 22 * SECOND_US) };
  await queue.topic.produce({
    records: encodeRecords([...states, timer, { value: new Uint8Array(40_000) }]),
  });
  await queue.clock.advance(2_000);
  machineOf(queue).keys.evict();
  await machineOf(queue).keys.idle();
  t.mock.restoreAll();
  // Another leader, whose files list the deadlines, has walked up to the present.
  const { machine, raft } = queue.life.node.work.replicas.find("t");
  const walked = { beforeUs: secondOf(queue.clock.wallUs()), endOffset: machine.state.nextOffset };
  await raft.propose({ kind: "walked-deadlines", ...walked }, { bytes: 64 });
  await queue.restart(false);
  const seen = [];
  for (const ms of [3_000, 2_000, 14_000, 2_000]) {
    await queue.clock.advance(ms);
    seen.push((await expiredIn(machineOf(queue))).filter((key) => !key.startsWith("$")).join());
  }
  assert.deepEqual(seen, ["", "5", "5", "5,20"]);
  assert((await expiredIn(machineOf(queue))).includes("$stream/$stream/timer/1"));
  await queue.stop();
});

test("a follower asks the leader, and a new leader continues the walk", async (t) => {
  const cluster = await Several.three();
  t.after(() => cluster.closeAll());
  await cluster.create("t", { replicationFactor: 3 });
  await cluster.until(() => cluster.isReplicated("t"));
  await cluster.lead("t", "a");
  const replicaOn = (name: string) => cluster.node(name).work.replicas.find("t");
  const records = [timed("first", 2_000), timed("second", 20_000)];
  await cluster.run(replicaOn("a").handle.produce({ records }));
  const follower = replicaOn("b");
  const pass = async () => {
    await follower.handle.confirm();
    await follower.handle.expiry.pass({ keys: [encodeText("first")], isPrefix: false });
    return await expiredIn(follower.machine);
  };
  const walk = t.mock.method(replicaOn("a").handle.expiry, "advance", () => undefined);
  const { wall } = cluster.server("b").life ?? assert.fail();
  wall.offsetUs = 30 * SECOND_US;
  assert.deepEqual(await cluster.run(pass()), []);
  wall.offsetUs = -30 * SECOND_US;
  await cluster.clock.advance(2_500);
  assert.deepEqual(await cluster.run(pass()), ["first"]);
  wall.offsetUs = 0;
  walk.mock.restore();
  await cluster.until(() => (follower.machine.state.deadlines?.beforeUs ?? 0) > 0);
  cluster.kill("a");
  await cluster.clock.advance(15_000);
  assert.deepEqual(await expiredIn(follower.machine), ["first"]);
  await cluster.clock.advance(4_000);
  assert.deepEqual(await expiredIn(follower.machine), ["first", "second"]);
});

test("a follower asks the leader about streams only until it learns that none expires", async (t) => {
  const cluster = await Several.three();
  t.after(() => cluster.closeAll());
  await cluster.create("t", { replicationFactor: 3 });
  await cluster.until(() => cluster.isReplicated("t"));
  await cluster.lead("t", "a");
  const replicaOn = (name: string) => cluster.node(name).work.replicas.find("t");
  const [{ handle: leader }, follower] = [replicaOn("a"), replicaOn("b")];
  const create = (name: string, state: object) => {
    const record = { key: stateKeyOf(encodeText(name)), value: encodeText(JSON.stringify(state)) };
    return cluster.run(leader.produce({ records: encodeRecords([record]) }));
  };
  const pass = async () => {
    await follower.handle.confirm();
    await follower.handle.expiry.pass({ keys: [encodeText("timed")], isPrefix: false });
    return await expiredIn(follower.machine);
  };
  await create("lasting", {});
  await cluster.clock.advance(1_000);
  const asked = t.mock.method(leader.expiry, "pass");
  await cluster.run(pass());
  await cluster.run(leader.produce({ records: [timed("lasting")] }));
  await cluster.run(pass());
  assert.equal(asked.mock.callCount(), 1);

  t.mock.method(leader.expiry, "advance", () => undefined);
  await create("timed", { timed: true, ttl: 1, topic: leader.info.id });
  assert.deepEqual(await cluster.run(pass()), []);
  await cluster.clock.advance(1_500);
  assert((await cluster.run(pass())).includes("timed"));
});

test("a key file omits the deadlines that are passed or superseded", () => {
  const entries = [
    ["passed", 1],
    ["renewed", 5],
    ["renewed", 6],
    ["unseen", 1],
    ["open", 5],
    ["open", 6],
  ] as const;
  const label = { topicId: 1, first: 0, end: 6, lastTimeUs: 1, decidedEnd: 5, compactionMark: 0 };
  const buffer = new KeyBuffer(label, Infinity, (...record) => addRecord(...record, true));
  buffer.add(spansOf(entries.map(([name, second]) => timed(name, 1_000 * second))), 0, 0);
  const writer = writerOf(label, { beforeUs: 2 * SECOND_US, endOffset: 3 });
  buffer.writeTo(writer, () => true);
  writer.finish();
  assert.equal(writer.valueCount, 2 * entries.length - 2);
});

test("deadlines do not fill a buffer of keys sooner, and are listed by second and key", () => {
  const range = { first: 0, end: 1_000, decidedEnd: 0, compactionMark: 0 };
  const bufferOf = (ttlMsOf: (at: number) => number | undefined) => {
    const buffer = new KeyBuffer(range, 1_700, (...record) => addRecord(...record, true));
    const records = Array.from({ length: 200 }, (_, at) => timed(`${9_999 - at}`, ttlMsOf(at)));
    buffer.add(spansOf(records), 0, 0);
    return buffer;
  };
  const { end, deadlines } = bufferOf((at) => [3_000, undefined, 1_999, 7_000][at % 50] ?? 0);
  assert.equal(end, bufferOf(() => undefined).end);
  const first = { listedUs: SECOND_US, entries: [52, 2] };
  const second = { listedUs: 3 * SECOND_US, entries: [50, 0] };
  assert.deepEqual(deadlines.between(0, SECOND_US), { found: [], nextUs: SECOND_US });
  assert.deepEqual(deadlines.between(SECOND_US + 1, 7 * SECOND_US), {
    found: [first, second],
    nextUs: 7 * SECOND_US,
  });
  assert.deepEqual(deadlines.between(8 * SECOND_US, Infinity), { found: [], nextUs: Infinity });
});

test("deadlines are neither replicated nor restored below their feature level", () => {
  const hasLevel = (level: number) => level <= LEVEL_FLOOR;
  const commands = [
    { ...APPEND, records: spansOf([timed("a", 1)]), hasTtl: true },
    { kind: "walked-deadlines", beforeUs: 1, endOffset: 1 },
  ] as const;
  for (const command of commands)
    assert.equal(refusalOfCommand(hasLevel, command)?.reason, "FEATURE_LEVEL_LOW");
  const state = PartitionState.empty({ keyTtlMs: 1_000 });
  assert.throws(() => needLevelOfState(hasLevel, state), { reason: "FEATURE_LEVEL_LOW" });
});
