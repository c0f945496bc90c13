// @runtimes bun node

// The leader's assertions reject each kind of wrong delivery, and a rejection stops only its consumer group.
// `groups/group-world.ts` checks the opposite: that they accept all deliveries of the picker.
import assert from "node:assert/strict";
import { test } from "node:test";
import { AbortSource } from "../../../src/base/abortable.ts";
import { SILENT_LOGGER } from "../../../src/base/environment.ts";
import { InvariantError } from "../../../src/base/errors.ts";
import { Node } from "../../../src/cluster/node.ts";
import { SimClock, settle } from "../../../src/testing/sim-clock.ts";
import { SimFileSystem } from "../../../src/testing/sim-file-system.ts";
import { effectiveGroupSettings } from "../../../src/topics/definitions/settings.ts";
import { assertLanesFree, assertPicks } from "../../../src/topics/delivery/invariants.ts";
import { LaneIndex } from "../../../src/topics/delivery/lane-index.ts";
import { PendingSettlements } from "../../../src/topics/delivery/pending-settlements.ts";
import { Picker } from "../../../src/topics/delivery/picker.ts";
import { Scanner } from "../../../src/topics/delivery/scanner.ts";
import {
  type DeliverCommand,
  type GroupCommand,
  OUTCOME_DONE,
  OUTCOME_RELEASED,
} from "../../../src/topics/groups/commands.ts";
import { GroupState } from "../../../src/topics/groups/state.ts";
import { GroupTable } from "../../../src/topics/groups/table.ts";
import { PartitionState } from "../../../src/topics/state/partition-state.ts";
import { keyed } from "../../support/keyed-records.ts";
import { makeRandom } from "../../support/prng.ts";
import { advanceThrough } from "../../support/simulated/clock.ts";
import { nodeOptions } from "../../support/simulated/node.ts";
import { MemoryLog } from "./memory-log.ts";

type Recipient = DeliverCommand["recipients"][number];

const newCounters = () => ({ nowMs: 0, lastDeliveryId: 0, lastFencingToken: 0 });

function pick(lane: number, run: number[], next = -1): Recipient {
  return { member: "m", sequence: 0, picks: [{ lane, run, next }] };
}

function single(lane: number, offset: number): Recipient {
  return { member: "m", sequence: 0, picks: [], singles: { lanes: [lane], offsets: [offset] } };
}

/**
 * Checks a delivery to a consumer group at position 7, which is followed by records of `newLanes`.
 *
 *   lane 1   offset 0 is in flight, as a single
 *   lane 2   offsets 1 and 2 are in flight
 *   lane 3   offsets 3 and 4 wait for redelivery
 *   lane 4   offset 5 is finished, and offset 6 is passed
 */
function check(
  newLanes: readonly number[],
  recipients: readonly Recipient[],
  to = 7 + newLanes.length,
): void {
  const log = new MemoryLog();
  for (const lane of [1, 2, 2, 3, 3, 4, 4, ...newLanes]) log.append(lane, lane);
  const state = GroupState.create(effectiveGroupSettings({}), 0, newCounters());
  const first = [single(1, 0), pick(2, [1, 2]), pick(3, [3, 4]), pick(4, [5], 6)];
  state.deliver({ kind: "deliver", group: "g", revision: 0, to: 7, recipients: first });
  const settlements = [
    { deliveryId: 3, offsets: [3], outcome: OUTCOME_RELEASED, delayMs: 0, reason: "" },
    { deliveryId: 4, offsets: [5], outcome: OUTCOME_DONE, delayMs: 0, reason: "" },
  ];
  state.settle({
    kind: "settle",
    group: "g",
    member: "m",
    isReceive: false,
    sequence: 0,
    settlements,
  });
  const command = { kind: "deliver", group: "g", revision: 1, to, recipients } as const;
  assertLanesFree(command, state, new PendingSettlements());
  assertPicks(command, state, [log.run(0, log.nextOffset)], log.laneAt);
}

test("a delivery of waiting, passed and new records is accepted", () => {
  check(
    [1, 3, 4, 9, 0],
    [pick(1, [], 7), pick(3, [3, 4, 8]), pick(4, [6], 9), single(9, 10), pick(0, [11])],
  );
});

for (const [what, wrong, message] of [
  ["moves the position back", () => check([], [], 6), /new position 6/],
  ["moves the position past the end", () => check([], [], 8), /new position 8/],
  [
    "gives a lane to two members",
    () => check([9, 9], [single(9, 7), single(9, 8)]),
    /picked twice/,
  ],
  ["has falling offsets", () => check([9, 9], [pick(9, [8, 7])]), /7 follows 8/],
  ["leaves a delivered record behind", () => check([9], [pick(9, [7], 7)]), /continues at 7/],
  ["has a record beyond the new position", () => check([9, 9], [pick(9, [7, 8])], 8), /reaches/],
  ["forgets a lane", () => check([8, 9], [single(9, 8)]), /7 of lane 8 is skipped/],
  ["skips a new record of a lane", () => check([9, 9], [single(9, 8)]), /7 of lane 9 is skipped/],
  ["does not leave the rest of a lane behind", () => check([9, 9], [pick(9, [7])]), /8 of lane 9/],
  ["skips a record without a lane", () => check([0, 0], [pick(0, [8])]), /7 is skipped/],
  ["has a record in another lane", () => check([4], [single(9, 7)]), /only 0 of them/],
  ["continues the lane of a single", () => check([1], [single(1, 7)]), /offset 0 is in flight/],
  ["continues a lane that is in flight", () => check([2], [pick(2, [7])]), /while 1 is open/],
  ["skips a waiting record", () => check([3], [pick(3, [3, 7])]), /while 4 is open/],
  ["overtakes a passed record", () => check([4], [single(4, 7)]), /overtakes/],
  ["repeats a finished record", () => check([], [pick(4, [5, 6])]), /5 of lane 4 is finished/],
] as const) {
  test(`a delivery that ${what} is rejected`, () => {
    assert.throws(wrong, { name: "InvariantError", message });
  });
}

test("an early delivery that does not start at the position is rejected", () => {
  const log = new MemoryLog();
  for (const lane of [1, 1]) log.append(lane, lane);
  const state = GroupState.create(effectiveGroupSettings({}), 0, newCounters());
  const recipients = [single(1, 1)];
  const command = { kind: "deliver", group: "g", revision: 0, to: 2, recipients } as const;
  const runs = [log.run(1, 2)];
  assertPicks(command, state, runs, log.laneAt);
  assert.throws(() => assertPicks({ ...command, isEarly: true }, state, runs, log.laneAt), /skips/);
});

/** Starts a node whose topic has the consumer groups "broken" and "sound". */
async function start(extra: Partial<ReturnType<typeof nodeOptions>> = {}) {
  const logged: unknown[] = [];
  const failures: unknown[] = [];
  const node = await Node.open({
    ...nodeOptions(new SimFileSystem(makeRandom(1)), 1),
    logger: { ...SILENT_LOGGER, error: (_message, _fields, cause) => logged.push(cause) },
    onFailure: (error) => failures.push(error),
    ...extra,
  });
  await node.topics.create("t", {});
  const topic = node.topics.topic("t");
  for (const name of ["broken", "sound"]) await topic.groups.create(name, 0, {});
  const receive = async (group: string, waitMs = 0) => {
    const call = {
      group,
      member: "m",
      sequence: 0,
      settlements: [],
      recordsMax: 10,
      bytesMax: 1_000,
      waitMs,
    };
    const { signal } = new AbortController();
    return (await topic.groups.receive(call, new AbortSource(), signal)).received.delivered;
  };
  const append = (...keys: string[]) =>
    topic.produce({ records: keys.map((key) => keyed(key, "x")) });
  return { node, topic, logged, failures, receive, append };
}

const PRODUCTION = { onBrokenInvariant: "quarantine" } as const;

const { finish } = Picker.prototype;

/** A bug: the picker gives each lane of the consumer group "broken" to two members. */
function finishTwice(this: Picker, group: string) {
  const picked = finish.call(this, group);
  if (picked === undefined || group !== "broken") return picked;
  const recipients = [...picked.command.recipients, ...picked.command.recipients];
  return { ...picked, command: { ...picked.command, recipients } };
}

for (const isEarly of [false, true]) {
  test(`a wrong ${isEarly ? "early " : ""}delivery is not proposed, and stops only its consumer group`, async (t) => {
    const { node, topic, logged, failures, receive, append } = await start(PRODUCTION);
    const bug = t.mock.method(Picker.prototype, "finish", finishTwice);
    if (!isEarly) await append("a");
    const failing = assert.rejects(receive("broken", 1_000), { reason: "INTERNAL" });
    await settle();
    if (isEarly) await append("a");
    await failing;
    bug.mock.restore();

    await assert.rejects(receive("broken"), { reason: "INTERNAL" });
    const { status } = await topic.groups.get("broken");
    assert.deepEqual([status.position, status.inFlightRecords], [0, 0]);
    await append("b");
    assert.deepEqual((await receive("sound"))?.offsets, [0, 1]);
    await topic.groups.delete("broken");
    await topic.groups.create("broken", 0, {});
    assert.deepEqual((await receive("broken"))?.offsets, [0, 1]);
    await node.close();
    assert.deepEqual(
      logged.map((error) => error instanceof InvariantError),
      [true],
    );
    assert.deepEqual(failures, []);
  });
}

test("a consumer group shows that it has failed, until a move lets it continue", async (t) => {
  const { node, topic, receive, append } = await start(PRODUCTION);
  const isFailed = async (group: string) => (await topic.groups.get(group)).status.isFailed;
  await append("a", "b");
  await receive("sound");
  t.mock.method(Picker.prototype, "finish", finishTwice, { times: 1 });
  await assert.rejects(receive("broken"), { reason: "INTERNAL" });
  assert.deepEqual([await isFailed("broken"), await isFailed("sound")], [true, false]);
  const { problems } = await node.cluster.survey();
  const [problem, ...others] = problems.filter(({ kind }) => kind === "groupStopped");
  assert.deepEqual([problem?.blocksRestart, others], [false, []]);
  assert.match(`${problem?.message}`, /group broken of topic t .* an internal check failed/);

  await topic.groups.move("broken", 1);
  assert.deepEqual((await receive("broken"))?.offsets, [1]);
  assert.equal(await isFailed("broken"), false);
  await node.close();
});

test("no member gets a record that the index has put in the wrong lane", async (t) => {
  const { node, topic, logged, receive, append } = await start(PRODUCTION);
  await append("a");
  const { deliveryId = 0 } = (await receive("broken")) ?? {};
  await append("a", "b");
  assert.deepEqual((await receive("broken"))?.offsets, [2]);
  const done = { outcome: OUTCOME_DONE, delayMs: undefined, reason: "" };
  const settlements = [
    { ...done, deliveryId, offsets: [0] },
    { ...done, deliveryId: deliveryId + 1, offsets: [2] },
  ];
  await topic.groups.settle({ group: "broken", member: "m", sequence: 0, settlements });
  t.mock.method(LaneIndex.prototype, "next", () => 2, { times: 1 });
  await assert.rejects(receive("broken"), { reason: "INTERNAL" });
  await assert.rejects(receive("broken"), { reason: "INTERNAL" });
  await node.close();
  assert.match(`${logged}`, /Offset 2 of lane \d+ was delivered in lane/);
});

test("a leader does not search for passed records beyond its stable offset", async (t) => {
  const clock = new SimClock();
  const { node, topic, receive, append } = await start({ clock });
  await append("a");
  const { deliveryId = 0 } = (await receive("sound")) ?? {};
  // As after a change of the leader, the index lacks the passed record.
  t.mock.method(LaneIndex.prototype, "passed", () => {});
  await append("a", "b");
  assert.deepEqual((await receive("sound"))?.offsets, [2]);
  const done = { outcome: OUTCOME_DONE, delayMs: undefined, reason: "", deliveryId, offsets: [0] };
  await topic.groups.settle({ group: "sound", member: "m", sequence: 0, settlements: [done] });

  const stable = t.mock.getter(PartitionState.prototype, "stableOffset", () => 1);
  const search = t.mock.method(Scanner.prototype, "search", () => assert.fail("It has searched"));
  assert.deepEqual((await receive("sound"))?.offsets ?? [], []);
  for (const { mock } of [stable, search]) mock.restore();
  // This record cannot be delivered either, so no delivery starts the search.
  await append("b");
  assert.deepEqual((await advanceThrough(clock, receive("sound")))?.offsets, [1]);
  await node.close();
});

test("a wrong delivery fails a node of a test or of the simulator", async (t) => {
  const { node, failures, receive, append } = await start();
  t.mock.method(Picker.prototype, "finish", finishTwice);
  await append("a");
  await assert.rejects(receive("broken"));
  await node.close();
  assert.match(`${failures}`, /^InvariantError: Lane \d+ is picked twice$/);
});

test("a replica ignores a delivery that would move its position back", () => {
  const table = new GroupTable();
  const apply = (command: GroupCommand) => table.apply(command, { term: 1, atMs: 0 }, 7);
  apply({ kind: "create-group", group: "g", topicsBefore: 0, offset: 0, settings: {} });
  apply({ kind: "deliver", group: "g", revision: 0, to: 9, recipients: [pick(0, [8])] });
  apply({ kind: "deliver", group: "g", revision: 1, to: 3, recipients: [single(5, 2)] });
  const { position, revision, inFlight } = table.get("g")?.state ?? assert.fail();
  assert.deepEqual({ position, revision, inFlight }, { position: 9, revision: 1, inFlight: 1 });
});
