// @runtimes bun node

// What a group does when something else happens between the picking of records and their delivery.
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { AbortSource } from "../../../src/base/abortable.ts";
import { ProglogError } from "../../../src/base/errors.ts";
import { toOffset } from "../../../src/base/units.ts";
import { settle } from "../../../src/testing/sim-clock.ts";
import { SimFileSystem } from "../../../src/testing/sim-file-system.ts";
import type { ReceiveCall, ReceiveResult } from "../../../src/topics/delivery/calls.ts";
import { LedGroups } from "../../../src/topics/delivery/led-groups.ts";
import { OUTCOME_DONE, OUTCOME_RELEASED } from "../../../src/topics/groups/commands.ts";
import { Members } from "../../../src/topics/groups/members.ts";
import { PartitionReader } from "../../../src/topics/reading/reader.ts";
import type { Partition } from "../../../src/topics/topics.ts";
import { stop } from "../../cluster/refusals.ts";
import { keyed } from "../../support/keyed-records.ts";
import { makeRandom } from "../../support/prng.ts";
import { startNode } from "../../support/simulated/node.ts";

const NOT_DRAINING = new AbortController().signal;
const CALL = { group: "g", sequence: 0, settlements: [], recordsMax: 100, bytesMax: 100_000 };

/** A topic with records of these keys, and the group "g" at `offset`. */
async function startGroup(keys: readonly string[], offset = 0) {
  const life = await startNode();
  await life.node.topics.create("t", {});
  const topic = life.node.topics.topic("t");
  await topic.produce({ records: keys.map((key, at) => keyed(key, `value ${at}.`)) });
  await topic.groups.create("g", offset, {});
  return { life, topic };
}

/** As {@link startGroup} with four records, which are in files only. */
async function startWithBacklog(offset: number) {
  const { life: first } = await startGroup(["a", "b", "c", "d"], offset);
  await stop(first);
  const life = await startNode({ fs: first.fs.reopen(), seed: 2 });
  return { life, topic: life.node.topics.topic("t") };
}

function receive({ groups }: Partition, member: string, call: Partial<ReceiveCall> = {}) {
  return groups.receive({ ...CALL, waitMs: 0, member, ...call }, new AbortSource(), NOT_DRAINING);
}

/** Of the records in the answer. */
function offsetsOf({ received }: ReceiveResult): readonly number[] {
  return received.records.parts.flatMap(({ run, first, end }) => [
    ...run.offsets.subarray(first, end),
  ]);
}

function settlementsOf(result: ReceiveResult, outcome: number) {
  const { deliveryId = 0 } = result.received.delivered ?? {};
  return [{ deliveryId, offsets: offsetsOf(result), outcome, delayMs: undefined, reason: "" }];
}

test("an append that is refused at once does not lend its keys to the one under way", async () => {
  const { life, topic } = await startGroup(["k"]);
  assert.deepEqual(offsetsOf(await receive(topic, "m1")), [0]);
  await life.clock.advance(20);
  const release = life.fs.hold({ op: "write" });
  const appended = topic.produce({ records: [keyed("k", "x")] });
  const waiting = receive(topic, "m2", { waitMs: 100 });
  await settle();
  const caller = new AbortSource();
  caller.abort(new ProglogError("CANCELED", "The caller has gone"));
  await assert.rejects(topic.produce({ records: [keyed("other", "x")] }, { caller }));
  release();
  await life.clock.advance(200);
  await appended;
  assert.deepEqual(offsetsOf(await waiting), [], "m1 still has a record of the key");
  await stop(life);
});

for (const [from, to, wanted] of [
  [2, 0, [0, 1]],
  [0, 3, [3]],
] as const) {
  test(`a move from ${from} to ${to} holds when records were being read for a member`, async () => {
    const { life, topic } = await startWithBacklog(from);
    const release = life.fs.hold({ op: "read" });
    const waiting = receive(topic, "m", { waitMs: 1_000, recordsMax: 2 });
    await settle();
    await topic.groups.move("g", to);
    release();
    assert.deepEqual(offsetsOf(await waiting), wanted);
    await stop(life);
  });
}

for (const when of ["before", "after"]) {
  test(`a call that comes ${when} a group's deletion does not move the next one of its name`, async () => {
    const { life, topic } = await startWithBacklog(2);
    const read = life.fs.hold({ op: "read" });
    const call = () =>
      assert.rejects(receive(topic, "m1", { waitMs: 1_000 }), { reason: "GROUP_NOT_FOUND" });
    const early = when === "before" ? call() : undefined;
    await settle();
    const write = life.fs.hold({ op: "write" });
    const changes = [topic.groups.delete("g"), topic.groups.create("g", 0, {}), early ?? call()];
    read();
    await settle();
    write();
    await Promise.all(changes);
    assert.deepEqual(offsetsOf(await receive(topic, "m2")), [0, 1, 2, 3]);
    await stop(life);
  });
}

test("a repeated call does not get the records of the member's next one", async () => {
  const { life, topic } = await startGroup(["a", "b"]);
  const first = await receive(topic, "m", { sequence: 1, recordsMax: 1 });
  const settlements = settlementsOf(first, OUTCOME_DONE);
  const repeated = receive(topic, "m", { sequence: 1, settlements });
  const next = receive(topic, "m", { sequence: 2 });
  await assert.rejects(repeated, { reason: "CALL_SUPERSEDED" });
  assert.deepEqual(offsetsOf(await next), [1]);
  await stop(life);
});

// A try that was held up in the network may come after the next one: the leader cannot tell which one has a caller.
test("all tries of a call that wait get the same records", async () => {
  const { life, topic } = await startGroup(["a"], 1);
  const call = { sequence: 1, recordsMax: 2, waitMs: 1_000 };
  const tries = [1, 2, 3].map(() => receive(topic, "m", call));
  await settle();
  await topic.produce({ records: ["b", "c", "d", "e"].map((key) => keyed(key, "x")) });
  for (const result of await Promise.all(tries)) assert.deepEqual(offsetsOf(result), [1, 2]);
  assert.deepEqual(offsetsOf(await receive(topic, "other")), [3, 4]);
  await stop(life);
});

for (const place of [0, 1]) {
  test(`a call goes on waiting when try ${place + 1} of two is given up`, async () => {
    const { life, topic } = await startGroup(["a"], 1);
    const callers = [new AbortSource(), new AbortSource()];
    const call = { ...CALL, member: "m", sequence: 1, waitMs: 1_000 };
    const tries = callers.map((caller) => topic.groups.receive(call, caller, NOT_DRAINING));
    const answers = Promise.allSettled(tries);
    await settle();
    callers[place]?.abort(new ProglogError("CANCELED", "The member gave up"));
    await topic.produce({ records: [keyed("b", "x")] });
    const outcomes = (await answers).map((answer) =>
      answer.status === "fulfilled" ? offsetsOf(answer.value) : answer.reason.reason,
    );
    assert.deepEqual([outcomes[place], outcomes[1 - place]], ["CANCELED", [1]]);
    await stop(life);
  });
}

for (const [what, follow] of [
  ["a move", (topic: Partition) => topic.groups.move("g", 0)],
  ["a drain", (_: Partition, draining: AbortController) => draining.abort()],
] as const) {
  test(`all tries of a call get its records when ${what} follows the delivery`, async () => {
    const { life, topic } = await startGroup(["a"], 1);
    const draining = new AbortController();
    const call = { ...CALL, member: "m", sequence: 1, waitMs: 1_000 };
    const tries = [1, 2].map(() => topic.groups.receive(call, new AbortSource(), draining.signal));
    await settle();
    await Promise.all([topic.produce({ records: [keyed("b", "x")] }), follow(topic, draining)]);
    await life.clock.advance(1_100);
    assert.deepEqual((await Promise.all(tries)).map(offsetsOf), [[1], [1]]);
    await stop(life);
  });
}

test("a call that had an empty answer gets no records by a try that came late", async () => {
  const { life, topic } = await startGroup(["a"], 1);
  const call = { sequence: 1, waitMs: 1_000 };
  const answered = receive(topic, "m", call);
  await life.clock.advance(500);
  const late = receive(topic, "m", call);
  await life.clock.advance(501);
  assert.deepEqual(offsetsOf(await answered), []);
  await topic.produce({ records: [keyed("b", "x")] });
  assert.deepEqual(offsetsOf(await late), []);
  assert.deepEqual(offsetsOf(await receive(topic, "m", { sequence: 2 })), [1]);
  await stop(life);
});

test("the lowest limits of a call's tries hold for all of them", async () => {
  const { life, topic } = await startGroup(["a"], 1);
  const call = { sequence: 1, waitMs: 1_000 };
  const tries = [receive(topic, "m", call), receive(topic, "m", { ...call, bytesMax: 1 })];
  await settle();
  await topic.produce({ records: [keyed("b", "x"), keyed("c", "x")] });
  await life.clock.advance(20);
  assert.deepEqual((await Promise.all(tries)).map(offsetsOf), [[1], [1]]);
  assert.deepEqual(offsetsOf(await receive(topic, "other")), [2]);
  await stop(life);
});

test("the lowest count of records of a call's tries holds for all of them", async () => {
  const { life, topic } = await startGroup(["a"], 1);
  const call = { sequence: 1, waitMs: 100 };
  const tries = [receive(topic, "m", call), receive(topic, "m", { ...call, recordsMax: 1 })];
  await topic.produce({ records: [keyed("b", "x"), keyed("c", "x")] });
  await life.clock.advance(200);
  assert.deepEqual((await Promise.all(tries)).map(offsetsOf), [[1], [1]]);
  await stop(life);
});

test("a late try with room for fewer records takes none from the member", async () => {
  const { life, topic } = await startGroup(["a", "b", "c"]);
  assert.deepEqual(offsetsOf(await receive(topic, "m", { sequence: 1 })), [0, 1, 2]);
  assert.deepEqual(offsetsOf(await receive(topic, "m", { sequence: 1, bytesMax: 1 })), [0]);
  assert.deepEqual(offsetsOf(await receive(topic, "other")), []);
  await stop(life);
});

test("a late try does not finish a record that was trimmed while the member has it", async () => {
  const { life, topic } = await startGroup(["k", "k"]);
  const call = { sequence: 1, recordsMax: 1 };
  const first = await receive(topic, "m", call);
  await topic.trim(toOffset(1));
  assert.deepEqual(offsetsOf(await receive(topic, "m", call)), []);
  assert.deepEqual(offsetsOf(await receive(topic, "other")), []);
  await topic.groups.settle({
    ...CALL,
    member: "m",
    settlements: settlementsOf(first, OUTCOME_DONE),
  });
  assert.deepEqual(offsetsOf(await receive(topic, "other")), [1]);
  await stop(life);
});

test("a try does not get records that an earlier one is giving back", async () => {
  const { life: first, topic: before } = await startGroup(["a", "b", "c"]);
  const settlements = settlementsOf(await receive(before, "gone"), OUTCOME_RELEASED);
  await before.groups.settle({ ...CALL, member: "gone", settlements });
  await stop(first);
  const life = await startNode({ fs: first.fs.reopen(), seed: 2 });
  const topic = life.node.topics.topic("t");
  // The size of records that are delivered again is known only when they are read.
  const release = life.fs.hold({ op: "read" });
  const small = receive(topic, "m", { sequence: 1, bytesMax: 1 });
  await life.clock.advance(20);
  const large = receive(topic, "m", { sequence: 1 });
  await settle();
  release();
  assert.deepEqual((await Promise.all([small, large])).map(offsetsOf), [[0], [0]]);
  assert.deepEqual(offsetsOf(await receive(topic, "other")), [1, 2]);
  await stop(life);
});

/** The next command of a group is applied, but its proposer is not told. */
function loseNextOutcome(t: TestContext): void {
  const { propose } = LedGroups.prototype;
  function proposeAndFail(this: LedGroups, ...call: Parameters<typeof propose>): never {
    void propose.apply(this, call);
    throw new ProglogError("NOT_LEADER", "The outcome is unknown");
  }
  t.mock.method(LedGroups.prototype, "propose", proposeAndFail, { times: 1 });
}

test("a repeated call gives back what is too much when its first try had no answer", async (t) => {
  const { life, topic } = await startGroup(["a", "b", "c"]);
  const settlements = settlementsOf(await receive(topic, "gone"), OUTCOME_RELEASED);
  await topic.groups.settle({ ...CALL, member: "gone", settlements });
  await life.clock.advance(20);
  loseNextOutcome(t);
  const call = { sequence: 1, bytesMax: 1 };
  await assert.rejects(receive(topic, "m", call), { reason: "NOT_LEADER" });
  await life.clock.advance(20);
  assert.deepEqual(offsetsOf(await receive(topic, "m", call)), [0]);
  assert.deepEqual(offsetsOf(await receive(topic, "other")), [1, 2]);
  await stop(life);
});

test("not all is settled when a key is opened while its records are passed", async (t) => {
  const { life: first, topic: before } = await startGroup(["k"]);
  const settlements = settlementsOf(await receive(before, "m"), OUTCOME_DONE);
  await before.produce({ records: [1, 2, 3, 4].map(() => keyed("k", "x".repeat(150_000))) });
  await stop(first);
  const life = await startNode({ fs: first.fs.reopen(), seed: 2 });
  const topic = life.node.topics.topic("t");
  const { readRun } = PartitionReader.prototype;
  async function settleAndRead(this: PartitionReader, ...call: Parameters<typeof readRun>) {
    await topic.groups.settle({ ...CALL, member: "m", settlements });
    return await readRun.apply(this, call);
  }
  const reads = t.mock.method(PartitionReader.prototype, "readRun");
  reads.mock.mockImplementationOnce(settleAndRead, 1);
  const calls = [receive(topic, "m1"), receive(topic, "m2")];
  await life.clock.advance(100);
  const answers = await Promise.all(calls);
  assert.deepEqual(answers.flatMap(offsetsOf), [1]);
  assert.deepEqual(
    answers.map(({ received }) => received.allSettled),
    [false, false],
  );
  await stop(life);
});

test("a repeated call gets the delivery whose outcome was unknown, and no other", async (t) => {
  const { life, topic } = await startGroup(["a", "b"]);
  await life.clock.advance(20);
  const release = life.fs.hold({ op: "write" });
  loseNextOutcome(t);
  const call = { sequence: 1, recordsMax: 1, waitMs: 100 };
  await assert.rejects(receive(topic, "m", call), { reason: "NOT_LEADER" });
  const repeated = receive(topic, "m", call);
  await settle();
  release();
  await life.clock.advance(200);
  assert.deepEqual(offsetsOf(await repeated), [0]);
  assert.deepEqual(offsetsOf(await receive(topic, "other")), [1]);
  await stop(life);
});

for (const isServed of [false, true]) {
  const what = isServed ? "gets nothing of a delivery" : "waits";
  test(`a call that ${what} ends when its member has made the next one`, async () => {
    const { life, topic } = await startGroup(["a"], 1);
    const call = { waitMs: 1_000, recordsMax: 1 };
    const superseded = { reason: "CALL_SUPERSEDED" };
    const ended = assert.rejects(receive(topic, "m", { ...call, sequence: 1 }), superseded);
    await settle();
    const write = life.fs.hold({ op: "write" });
    // The append is refused, and with it the delivery that shares its entry.
    const append = { records: [keyed("b", "x")], expectedNextOffset: 7 };
    const refused =
      isServed && assert.rejects(topic.produce(append), { reason: "OFFSET_MISMATCH" });
    await settle();
    const next = receive(topic, "m", { ...call, sequence: 2 });
    await assert.rejects(receive(topic, "m", { ...call, sequence: 1 }), superseded);
    write();
    await refused;
    await topic.produce({ records: [keyed("c", "x")] });
    await life.clock.advance(1_100);
    await ended;
    assert.deepEqual(offsetsOf(await next), [1]);
    await stop(life);
  });
}

test("one delivery does not make more than 1,000 members have records", async () => {
  const { life, topic } = await startGroup(["a"], 1);
  await topic.groups.update("g", { openMax: 5_000 }, []);
  const call = { sequence: 1, recordsMax: 1, waitMs: 1_000 };
  const calls = Array.from({ length: 1_001 }, (_, number) => receive(topic, `m${number}`, call));
  const answers = Promise.allSettled(calls);
  await settle();
  for (const length of [999, 2]) {
    const records = Array.from({ length }, (_, number) => keyed(`${length}-${number}`, "x"));
    await topic.produce({ records });
    await life.clock.advance(20);
  }
  const outcomes = (await answers).map((answer) =>
    answer.status === "fulfilled" ? offsetsOf(answer.value).length : answer.reason.reason,
  );
  assert.deepEqual(outcomes, [...new Array(1_000).fill(1), "GROUP_MEMBERS_FULL"]);
  await stop(life);
});

test("a group with records stays ready after it has refused its only waiting member", async (t) => {
  const { life, topic } = await startGroup(["k"]);
  t.mock.method(Members.prototype, "hasRoomFor", () => false);
  await assert.rejects(receive(topic, "m"), { reason: "GROUP_MEMBERS_FULL" });
  await settle();
  assert.equal(topic.groups.isReady("g"), true);
  await stop(life);
});

test("a damaged record holds up its key, and neither other keys nor the group's status", async () => {
  const { life: first, topic: sound } = await startGroup(["k", "k", "other"]);
  // The last records of a file are checked at the start.
  for (let left = 3; left > 0; left -= 1) {
    await sound.produce({ records: Array.from({ length: 16 }, () => keyed("k", "x")) });
  }
  const settlements = settlementsOf(await receive(sound, "m", { recordsMax: 3 }), OUTCOME_RELEASED);
  await sound.groups.settle({ group: "g", member: "m", sequence: 0, settlements });
  await stop(first);
  const files = new Map(first.fs.reopen().dump());
  for (const [path, bytes] of files) {
    const at = Buffer.from(bytes).indexOf("value 0.");
    if (at >= 0 && !path.includes("journal")) files.set(path, bytes.with(at, 0));
  }
  const life = await startNode({ fs: SimFileSystem.fromDump(makeRandom(3), files), seed: 2 });
  const topic = life.node.topics.topic("t");
  const got: number[] = [];
  for (const member of ["m1", "m2", "m3"]) {
    got.push(...offsetsOf(await receive(topic, member, { recordsMax: 3 })));
  }
  assert.deepEqual(got, [2]);
  const { status } = await topic.groups.get("g");
  assert.deepEqual([status.oldestOpenOffset, status.oldestOpenTimeUs], [0, undefined]);
  await stop(life);
});
