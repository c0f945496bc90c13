// @runtimes bun

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { type Client, createClient } from "@connectrpc/connect";
import {
  GroupOrder,
  GroupService,
  Outcome,
  ReachedLimit,
} from "../../../src/gen/proglog/v1/group_service_pb.ts";
import { LogService } from "../../../src/gen/proglog/v1/log_service_pb.ts";
import { TopicService } from "../../../src/gen/proglog/v1/topic_service_pb.ts";
import { PollQueue } from "../../../src/topics/delivery/poll-queue.ts";
import { eventually } from "../../support/eventually.ts";
import { failsWith, GRPC, WAYS } from "../../support/in-process/api.ts";
import { startNodeApi } from "../../support/in-process/node-api.ts";

interface GroupClients {
  readonly log: Client<typeof LogService>;
  readonly groups: Client<typeof GroupService>;
  readonly topics: Client<typeof TopicService>;
  produce(...records: readonly string[]): Promise<void>;
}

/** A node with a topic; records are `key=value`, or a value alone. */
async function begin(t: TestContext, way = GRPC): Promise<GroupClients> {
  const { port } = await startNodeApi(t);
  const transport = way.open(port);
  const log = createClient(LogService, transport);
  return {
    log,
    groups: createClient(GroupService, transport),
    topics: createClient(TopicService, transport),
    async produce(...records) {
      await log.produce({
        topic: "default",
        records: records.map((record) => {
          const [key, value] = record.includes("=") ? record.split("=") : ["", record];
          return { key: new TextEncoder().encode(key), value: new TextEncoder().encode(value) };
        }),
      });
    },
  };
}

const textOf = (bytes: Uint8Array | undefined) => new TextDecoder().decode(bytes);

const IN_GROUP = { topic: "default", group: "billing" };

for (const way of WAYS) {
  test(`a member receives records and settles them, ${way.name}`, async (t) => {
    const { groups, produce } = await begin(t, way);
    await produce("a=1", "b=1", "a=2", "free");
    const { group } = await groups.createGroup(IN_GROUP);
    assert.equal(group?.status?.lagRecords, 4n);

    const first = await groups.receive({ ...IN_GROUP, member: "m1", sequence: 1n });
    assert.deepEqual(
      first.records.map(({ record, attempt }) => [
        record?.offset,
        textOf(record?.record?.value),
        attempt,
      ]),
      [
        [0n, "1", 1],
        [1n, "1", 1],
        [2n, "2", 1],
        [3n, "free", 1],
      ],
    );
    const { deliveryId } = first;
    const settlements = [{ deliveryId, offsets: [0n, 1n, 2n, 3n], outcome: Outcome.DONE }];
    const last = await groups.receive({ ...IN_GROUP, member: "m1", sequence: 2n, settlements });
    assert.deepEqual([last.records.length, last.lostCount, last.allSettled], [0, 0, true]);
    const { group: after } = await groups.getGroup(IN_GROUP);
    assert.equal(after?.status?.oldestOpenOffset, 4n);
  });
}

const SECOND = { seconds: 1n, nanos: 0 };

/** What a member gets now, as `key=value` or `value`, with the delivery for settlements. */
async function receive({ groups }: GroupClients, member: string, request: object = {}) {
  const answer = await groups.receive({ ...IN_GROUP, member, ...request });
  const names = answer.records.map(({ record }) => {
    const key = textOf(record?.record?.key);
    return `${key === "" ? "" : `${key}=`}${textOf(record?.record?.value)}`;
  });
  const offsets = answer.records.map(({ record }) => record?.offset ?? 0n);
  return { ...answer, names, offsets };
}

test("the records of a key go to one member, in order, and others go on with other keys", async (t) => {
  const world = await begin(t);
  await world.groups.createGroup(IN_GROUP);
  await world.produce("a=1", "b=1", "a=2", "b=2");
  const first = await receive(world, "m1", { maxRecords: 1 });
  assert.deepEqual(first.names, ["a=1"]);
  const second = await receive(world, "m2");
  assert.deepEqual(second.names, ["b=1", "b=2"]);
  const { deliveryId, offsets } = first;
  const settlements = [{ deliveryId, offsets, outcome: Outcome.DONE }];
  const third = await receive(world, "m3", { settlements });
  assert.deepEqual(third.names, ["a=2"]);
});

test("a call that does not wait gets records that the leader has to look for", async (t) => {
  const world = await begin(t);
  await world.groups.createGroup(IN_GROUP);
  await world.produce("a=1", "b=1", "a=2", "a=3");
  const { deliveryId, offsets } = await receive(world, "m1", { maxRecords: 1 });
  assert.deepEqual((await receive(world, "m2")).names, ["b=1"]);
  const settlements = [{ deliveryId, offsets, outcome: Outcome.DONE }];
  await world.groups.settle({ ...IN_GROUP, member: "m1", settlements });
  // So the leader forgets where keys go on, as a new one does not know it.
  await world.topics.trimTopic({ topic: "default", beforeOffset: 1n });
  assert.deepEqual((await receive(world, "m1")).names, ["a=2", "a=3"]);
});

test("a long poll gets a record as soon as it is appended, and an idle one ends without", async (t) => {
  const world = await begin(t);
  await world.groups.createGroup(IN_GROUP);
  const idle = await receive(world, "m0", { wait: { seconds: 0n, nanos: 20_000_000 } });
  assert.deepEqual([idle.names, idle.allSettled], [[], true]);
  const waiting = receive(world, "m1", { wait: { seconds: 30n, nanos: 0 } });
  await world.produce("a=1");
  assert.deepEqual((await waiting).names, ["a=1"]);
});

test("a repeated call gets what is still its own, and settles nothing twice", async (t) => {
  const world = await begin(t);
  await world.groups.createGroup(IN_GROUP);
  await world.produce("a=1", "b=1", "c=1");
  const first = await receive(world, "m1", { sequence: 1n });
  const { deliveryId } = first;
  const request = { ...IN_GROUP, member: "m1", sequence: 1n };
  const settlements = [{ deliveryId, offsets: [1n], outcome: Outcome.DONE }];
  assert.equal((await world.groups.settle({ ...request, settlements })).lostCount, 0);
  assert.equal((await world.groups.settle({ ...request, settlements })).lostCount, 0);
  const again = await receive(world, "m1", { sequence: 1n });
  assert.deepEqual([again.names, again.deliveryId], [["a=1", "c=1"], deliveryId]);
  // As a new call it comes too late.
  const late = await world.groups.settle({ ...request, sequence: 2n, settlements });
  assert.deepEqual([late.lostOffsets, late.lostCount], [[1n], 1]);
  await world.produce("d=1");
  assert.deepEqual((await receive(world, "m1", { sequence: 2n })).names, ["d=1"]);
  await failsWith(receive(world, "m1", { sequence: 1n }), "CALL_SUPERSEDED");
});

test("a record that cannot be done is set aside, closes its key, and can be retried or skipped", async (t) => {
  const world = await begin(t);
  const { groups } = world;
  await groups.createGroup({ ...IN_GROUP, settings: { maxAsideRecords: 1 } });
  await world.produce("a=1", "a=2", "b=1");
  const { deliveryId } = await receive(world, "m1", { maxRecords: 2 });
  const outcome = Outcome.SET_ASIDE;
  const aside = [{ deliveryId, offsets: [0n], outcome, reason: "no such account" }];
  const settle = { ...IN_GROUP, member: "m1" };
  assert.equal((await groups.settle({ ...settle, settlements: aside })).lostCount, 0);
  const full = await failsWith(receive(world, "m1"), "GROUP_ASIDE_FULL");
  assert.equal(full["offset"], "0");
  const { group } = await groups.getGroup(IN_GROUP);
  assert.equal(group?.status?.reachedLimit, ReachedLimit.ASIDE_RECORDS);
  assert.equal(group?.status?.blockingOffset, 0n);
  await groups.updateGroup({ ...IN_GROUP, settings: { maxAsideRecords: 2 } });
  assert.deepEqual((await receive(world, "m2")).names, ["b=1"]);
  const { records } = await groups.listAside(IN_GROUP);
  assert.deepEqual(
    records.map(({ offset, reason }) => [offset, reason]),
    [[0n, "no such account"]],
  );
  assert.equal((await groups.retryAside(IN_GROUP)).count, 1);
  const retried = await receive(world, "m3", { maxRecords: 1 });
  assert.deepEqual(retried.names, ["a=1"]);
  const again = [{ deliveryId: retried.deliveryId, offsets: [0n], outcome }];
  await groups.settle({ ...settle, settlements: again });
  assert.equal((await groups.skipAside({ ...IN_GROUP, offsets: [0n, 1n] })).count, 1);
  assert.deepEqual((await receive(world, "m3")).names, ["a=2"]);
});

test("a lease ends, the attempt counts, and the last one is made alone", async (t) => {
  const world = await begin(t);
  await world.groups.createGroup({ ...IN_GROUP, settings: { lease: SECOND, maxAttempts: 2 } });
  await world.produce("a=1", "b=1");
  const first = await receive(world, "dies");
  assert.deepEqual(first.names, ["a=1", "b=1"]);
  const { seconds = 0n, nanos = 0 } = first.leaseEndsAfter ?? {};
  assert.ok(Number(seconds) * 1_000 + nanos / 1e6 >= 999, "counted from the call");
  const second = await receive(world, "m2", { wait: { seconds: 10n, nanos: 0 } });
  assert.deepEqual([second.names, second.records[0]?.attempt], [["a=1"], 2]);
});

test("a group moves when nothing is in flight, and begins there", async (t) => {
  const world = await begin(t);
  const { groups } = world;
  await world.produce("a=1", "a=2", "a=3");
  const start = { case: "lastRecords", value: 1n } as const;
  await groups.createGroup({ ...IN_GROUP, start });
  const { names, deliveryId, offsets } = await receive(world, "m1");
  assert.deepEqual(names, ["a=3"]);
  const moved = await groups.moveGroup({ ...IN_GROUP, start: { case: "offset", value: 1n } });
  assert.deepEqual([moved.offset, moved.inFlightRecords], [1n, 1]);
  assert.deepEqual((await receive(world, "m2")).names, []);
  const settlements = [{ deliveryId, offsets, outcome: Outcome.DONE }];
  await groups.settle({ ...IN_GROUP, member: "m1", settlements });
  assert.deepEqual((await receive(world, "m2")).names, ["a=2", "a=3"]);
});

test("with total order one member works at a time, with a token that rises", async (t) => {
  const world = await begin(t);
  await world.groups.createGroup({ ...IN_GROUP, settings: { order: GroupOrder.TOTAL } });
  await world.produce("a=1", "b=1");
  const first = await receive(world, "m1", { maxRecords: 1 });
  assert.deepEqual([first.names, first.fencingScope], [["a=1"], "default/billing"]);
  assert.deepEqual((await receive(world, "m2")).names, []);
  const { deliveryId, offsets } = first;
  const settlements = [{ deliveryId, offsets, outcome: Outcome.RELEASED }];
  await world.groups.settle({ ...IN_GROUP, member: "m1", settlements });
  const second = await receive(world, "m2");
  assert.deepEqual(second.names, ["a=1", "b=1"]);
  assert.ok(second.fencingToken > first.fencingToken);
});

test("groups are listed by name, changed and deleted; wrong requests are refused", async (t) => {
  const { groups } = await begin(t);
  for (const group of ["b", "a", "c"]) await groups.createGroup({ topic: "default", group });
  const page = await groups.listGroups({ topic: "default", pageSize: 2 });
  assert.deepEqual(
    page.groups.map(({ name }) => name),
    ["a", "b"],
  );
  const rest = await groups.listGroups({ topic: "default", pageToken: page.nextPageToken });
  assert.deepEqual([rest.groups.map(({ name }) => name), rest.nextPageToken], [["c"], ""]);
  const a = { topic: "default", group: "a" };
  await failsWith(groups.createGroup(a), "GROUP_EXISTS");
  await failsWith(
    groups.createGroup({ ...a, settings: { maxAttempts: 10_001 } }),
    "SETTING_INVALID",
  );
  const order = { settings: { order: GroupOrder.NONE } };
  await failsWith(groups.updateGroup({ ...a, ...order }), "SETTING_INVALID");
  const waiting = groups.receive({ ...a, member: "m", wait: { seconds: 30n, nanos: 0 } });
  const ended = failsWith(waiting, "GROUP_NOT_FOUND");
  await groups.getGroup(a);
  await groups.deleteGroup(a);
  await ended;
  await failsWith(groups.receive({ ...a, member: "m" }), "GROUP_NOT_FOUND");
  await failsWith(groups.receive({ ...a, member: "no spaces" }), "FIELD_INVALID");
});

test("durations of settings are refused with their unit, and as settings whatever is wrong", async (t) => {
  const { groups } = await begin(t);
  const refused = async (seconds: bigint, message: RegExp) => {
    const settings = { lease: { seconds, nanos: 0 } };
    const call = groups.createGroup({ ...IN_GROUP, settings });
    await assert.rejects(call, message);
    await failsWith(groups.createGroup({ ...IN_GROUP, settings }), "SETTING_INVALID");
  };
  await refused(46_800n, /Cannot set lease to 13h: must be 1s to 12h$/);
  await refused(-1n, /Cannot use settings.lease: the duration must not be negative/);
});

test("an offset that is named twice is settled once, and a long reason is cut", async (t) => {
  const world = await begin(t);
  await world.groups.createGroup(IN_GROUP);
  await world.produce("a=1", "b=1");
  const { deliveryId } = await receive(world, "m1");
  const done = { deliveryId, offsets: [0n, 0n], outcome: Outcome.DONE };
  const reason = "é".repeat(5_000);
  const aside = { deliveryId, offsets: [1n, 1n], outcome: Outcome.SET_ASIDE, reason };
  const settlements = [done, aside];
  const settled = await world.groups.settle({ ...IN_GROUP, member: "m1", settlements });
  assert.deepEqual([settled.lostOffsets, settled.lostCount], [[], 0]);
  const { records } = await world.groups.listAside(IN_GROUP);
  assert.deepEqual(
    records.map((record) => [record.offset, record.reason]),
    [[1n, "é".repeat(500)]],
  );
});

test("a member that waits gets a record with the entry that appends it", async (t) => {
  const node = await startNodeApi(t);
  const transport = GRPC.open(node.port);
  const log = createClient(LogService, transport);
  const groups = createClient(GroupService, transport);
  await groups.createGroup(IN_GROUP);
  const polls = t.mock.method(PollQueue.prototype, "add").mock;
  for (const value of ["1", "2", "3"]) {
    const waiting = groups.receive({ ...IN_GROUP, member: `m${value}`, wait: { seconds: 60n } });
    await eventually("the poll of the member", () =>
      polls.calls.some(({ arguments: [poll] }) => poll.member === `m${value}`),
    );
    const before = node.appliedEntries;
    await log.produce({ topic: "default", records: [{ value: new TextEncoder().encode(value) }] });
    const { records } = await waiting;
    assert.deepEqual(
      records.map(({ record }) => textOf(record?.record?.value)),
      [value],
    );
    assert.equal(node.appliedEntries, before + 1);
  }
});

test("dead letters come with their records in pages of bounded size, and members are listed", async (t) => {
  const { groups, produce } = await begin(t);
  await groups.createGroup({ ...IN_GROUP, start: { case: "offset", value: 0n } });
  await produce("a=small", `b=${"x".repeat(300_000)}`, "c=last", "d=held");
  const { deliveryId } = await groups.receive({ ...IN_GROUP, member: "m1" });
  const settlement = { deliveryId, offsets: [0n, 1n, 2n], outcome: Outcome.SET_ASIDE };
  await groups.settle({ ...IN_GROUP, member: "m1", settlements: [settlement] });

  const pages: string[][] = [];
  let pageToken = "";
  do {
    const page = await groups.listAside({ ...IN_GROUP, includeRecords: true, pageToken });
    pages.push(page.records.map(({ record }) => textOf(record?.record?.key)));
    pageToken = page.nextPageToken;
  } while (pageToken !== "");
  assert.deepEqual(pages, [["a"], ["b"], ["c"]]);
  const { records } = await groups.listAside(IN_GROUP);
  assert.deepEqual(
    records.map(({ record }) => record),
    [undefined, undefined, undefined],
  );
  const { members } = await groups.getGroup(IN_GROUP);
  assert.deepEqual(
    members.map(({ name, inFlightRecords }) => [name, inFlightRecords]),
    [["m1", 1]],
  );
});
