// @tiers ci
// @runtimes bun node

// A topic with more consumer groups than it can reserve state for.
import assert from "node:assert/strict";
import { test } from "node:test";
import { AbortSource } from "../../../src/base/abortable.ts";
import { ByteReader, ByteWriter } from "../../../src/base/bytes.ts";
import { ORDER_NONE } from "../../../src/topics/definitions/settings.ts";
import { Dispatcher } from "../../../src/topics/delivery/dispatcher.ts";
import { OUTCOME_DEAD_LETTER } from "../../../src/topics/groups/commands.ts";
import { Members } from "../../../src/topics/groups/members.ts";
import { GROUPS_MAX, SHARE, SHARED_MAX } from "../../../src/topics/groups/shared-limits.ts";
import { GroupTable } from "../../../src/topics/groups/table.ts";
import { stop } from "../../cluster/refusals.ts";
import { keyed } from "../../support/keyed-records.ts";
import { type Life, startNode } from "../../support/simulated/node.ts";

const NOT_DRAINING = new AbortController().signal;
const LARGE = { order: ORDER_NONE, openMax: 10_000, deadLettersMax: 10_000 };

const namesOf = (length: number) => Array.from({ length }, (_, at) => `g${at}`);
const recordsOf = (length: number) => Array.from({ length }, (_, at) => keyed(`k${at}`, "x"));

async function startTopic() {
  const life = await startNode();
  await life.node.topics.create("t", {});
  return { life, topic: life.node.topics.topic("t") };
}

function poll(life: Life, group: string, waitMs = 0) {
  const call = { group, member: "m", sequence: 0, settlements: [], waitMs };
  const limits = { recordsMax: 10_000, bytesMax: 1_000_000 };
  const { groups } = life.node.topics.topic("t");
  return groups.receive({ ...call, ...limits }, new AbortSource(), NOT_DRAINING);
}

async function receive(life: Life, group: string) {
  const receiving = poll(life, group);
  await life.clock.advance(20);
  return (await receiving).received.delivered ?? { deliveryId: 0, offsets: [] };
}

test("a topic takes 1,000 consumer groups with default settings, and an append skips the idle ones", async (t) => {
  const { life, topic } = await startTopic();
  await Promise.all(namesOf(GROUPS_MAX).map((name) => topic.groups.create(name, 0, {})));
  const refusal = { reason: "GROUP_LIMIT", message: /limit of 1000 consumer groups/ };
  await assert.rejects(topic.groups.create("more", 0, {}), refusal);
  const ended = Promise.all(namesOf(GROUPS_MAX).map((name) => poll(life, name)));
  await life.clock.advance(20);
  await ended;

  const waiting = poll(life, "g7", 10_000);
  await life.clock.advance(20);
  const appending = t.mock.method(Dispatcher.prototype, "appending");
  await topic.produce({ records: recordsOf(1) });
  assert.deepEqual((await waiting).received.delivered?.offsets, [0]);
  assert.equal(appending.mock.callCount(), 1);
  await stop(life);
});

test("groups that hold all that a topic allows stop, the others continue, and all recover", async () => {
  const { life, topic } = await startTopic();
  const hoarders = namesOf(SHARED_MAX.records / LARGE.deadLettersMax);
  for (const name of [...hoarders, "healthy"]) await topic.groups.create(name, 0, LARGE);
  for (let batch = 0; batch < 10; batch += 1) await topic.produce({ records: recordsOf(1_000) });
  for (const group of hoarders) {
    for (let held = 0; held < LARGE.deadLettersMax;) {
      const { deliveryId, offsets } = await receive(life, group);
      assert.ok(offsets.length > 0);
      const settlement = {
        deliveryId,
        offsets,
        outcome: OUTCOME_DEAD_LETTER,
        delayMs: 0,
        reason: "",
      };
      await topic.groups.settle({ group, member: "m", sequence: 0, settlements: [settlement] });
      held += offsets.length;
    }
  }
  assert.equal((await receive(life, "healthy")).offsets.length, SHARE.openMax);
  assert.equal((await topic.groups.get("healthy")).effectiveSettings.openMax, SHARE.openMax);

  // A replica that starts from a snapshot has the same limits.
  const replica = life.node.work.replicas.list().find(({ entry }) => entry.name === "t");
  const writer = new ByteWriter();
  replica?.machine.state.groups.encode(writer);
  const copy = GroupTable.decode(new ByteReader(writer.finish()));
  assert.equal(copy.get("healthy")?.state.halt, "open");

  const waiting = poll(life, "healthy", 20_000);
  await life.clock.advance(20);
  await topic.groups.delete("g0");
  await life.clock.advance(20);
  assert.ok(((await waiting).received.delivered?.offsets.length ?? 0) > SHARE.openMax);
  await stop(life);
});

test("while members are scarce a new one replaces an idle one, but never an active one", () => {
  const members = new Members();
  members.idleEvictedFrom = 2;
  for (const name of ["a", "b", "c"]) {
    const member = members.touch(name) ?? assert.fail();
    member.inFlight = name === "a" ? 0 : 1;
  }
  members.touch("d");
  assert.deepEqual(
    Array.from(members, ([name]) => name),
    ["b", "c", "d"],
  );
});
