import assert from "node:assert/strict";
import { test } from "node:test";
import { create, toBinary } from "@bufbuild/protobuf";
import { spansOf } from "../../../src/base/bytes.ts";
import { LEVEL_FLOOR } from "../../../src/base/features.ts";
import { RecordSchema } from "../../../src/gen/proglog/v1/record_pb.ts";
import {
  ORDER_NONE,
  ORDER_PER_KEY,
  ORDER_TOTAL,
} from "../../../src/topics/definitions/settings.ts";
import {
  OUTCOME_DEAD_LETTER,
  OUTCOME_DONE,
  OUTCOME_FAILED,
} from "../../../src/topics/groups/commands.ts";
import { NO_CLOCK } from "../../../src/topics/groups/table.ts";
import { annotateBatch } from "../../../src/topics/records/server-headers.ts";
import { needLevelOfState, refusalOfCommand } from "../../../src/topics/state/levels.ts";
import { PartitionState } from "../../../src/topics/state/partition-state.ts";
import { keyed } from "../../support/keyed-records.ts";
import { jobsOf, receive, settle, withTime } from "../delays/jobs.ts";
import { Queue } from "./queue.ts";

const SKIPS = { skipsTombstones: 1, holdsRetention: 1 };

function tombstone(key: string): Uint8Array {
  return toBinary(RecordSchema, create(RecordSchema, { key: Buffer.from(key), deletion: true }));
}

/** Appends a job for each small letter, and the tombstone of that key for each capital. The value is the offset. */
async function append(queue: Queue, letters: string): Promise<void> {
  const { nextOffset } = queue.topic.status();
  const records = [...letters].map((one, at) =>
    one < "a" ? tombstone(one.toLowerCase()) : keyed(one, `${nextOffset + at}`),
  );
  await queue.topic.produce({ records });
}

function statusOf(queue: Queue) {
  return withTime(queue.clock, queue.status());
}

for (const order of [ORDER_PER_KEY, ORDER_TOTAL, ORDER_NONE]) {
  test(`only a group without the setting gets tombstones (order ${order})`, async () => {
    const queue = await Queue.start({ ...SKIPS, order });
    await queue.topic.groups.create("model", 0, { order });
    await append(queue, "AaAabB");
    assert.deepEqual(await queue.drain(), ["1", "3", "4"]);
    assert.deepEqual(await queue.drain("model"), ["", "1", "", "3", "4", ""]);
    const { position, lagRecords } = await statusOf(queue);
    assert.deepEqual({ position, lagRecords }, { position: 6, lagRecords: 0 });
    await queue.stop();
  });
}

test("a waiting member gets no tombstone of an append in flight, nor a delayed one", async () => {
  const queue = await Queue.start(SKIPS);
  const waiting = receive(queue.topic, "g", "m", 60_000);
  await queue.clock.advance(100);
  // An earlier release accepted a delayed tombstone.
  const options = [{ index: 0, notBeforeUs: queue.clock.wallUs() + 500_000 }];
  const delayed = annotateBatch(spansOf([tombstone("a")]), {
    options,
    writer: undefined,
    isStamped: false,
  });
  const { raft } = queue.life.node.work.replicas.find("t");
  const plain = { expectedNextOffset: undefined, producer: undefined, fencingToken: undefined };
  const { kind } = await raft.propose({ kind: "append", ...plain, ...delayed }, { bytes: 100 });
  assert.equal(kind, "appended");
  await append(queue, "A");
  await queue.clock.advance(2_000);
  await append(queue, "Aa");
  const values = jobsOf(await withTime(queue.clock, waiting)).map(({ value }) => value);
  assert.deepEqual(values, ["4"]);
  await queue.stop();
});

test("skipped tombstones are in no count or list, ahead of the position or behind a blocked key", async () => {
  const queue = await Queue.start(SKIPS);
  await append(queue, "aAaBb");
  const { lagRecords, jobCounts } = await statusOf(queue);
  assert.deepEqual([lagRecords, jobCounts?.queued], [3, 3]);
  const { found } = await queue.topic.jobs.listQueued("g", 0, 10);
  assert.deepEqual(
    found.map(({ offset }) => offset),
    [0, 2, 4],
  );
  await assert.rejects(queue.get(1), { reason: "FIELD_INVALID", message: /tombstone/ });

  await settle(queue.topic, "g", await queue.receive(1), { outcome: OUTCOME_DEAD_LETTER });
  assert.deepEqual(await queue.drain(), ["4"]);
  for (const isPowerCut of [undefined, true, false]) {
    if (isPowerCut !== undefined) await queue.restart(isPowerCut);
    const status = await statusOf(queue);
    const counts = [
      status.lagRecords,
      status.blockedRecords,
      status.jobCounts?.blockedByDeadLetter,
    ];
    assert.deepEqual(counts, [1, 1, 1]);
  }
  await queue.topic.groups.retryDeadLetters("g", []);
  assert.deepEqual(await queue.drain(), ["0", "2"]);
  await queue.stop();
});

test("tombstones hold no retention while no worker runs, however many there are", async () => {
  const queue = await Queue.start(SKIPS);
  await append(queue, "A".repeat(25_000));
  await append(queue, "aA");
  await queue.clock.advance(20_000);
  const { position, oldestOpenOffset, lagRecords } = await statusOf(queue);
  assert.deepEqual([position, oldestOpenOffset, lagRecords], [25_000, 25_000, 1]);
  await queue.topic.groups.move("g", 0);
  assert.deepEqual(await queue.drain(), ["25000"]);
  await queue.stop();
});

test("a move and a trim do not count skipped tombstones as jobs", async () => {
  const queue = await Queue.start(SKIPS);
  await append(queue, "aAbBc");
  const moved = await queue.topic.groups.move("g", 5, { validateOnly: true });
  assert.equal(moved.skippedRecords, 3);
  await queue.restart(false);
  assert.equal((await withTime(queue.clock, queue.topic.previewTrim(4))).droppedJobs, 2);
  await queue.restart(false);
  assert.equal((await withTime(queue.clock, queue.topic.trim(4))).droppedJobs, 2);
  await queue.restart(true);
  assert.equal((await statusOf(queue)).overtakenRecords, 2);
  await queue.stop();
});

test("turning the setting on frees a key whose tombstone has failed", async () => {
  const queue = await Queue.start();
  await append(queue, "AaAa");
  await settle(queue.topic, "g", await queue.receive(), { outcome: OUTCOME_FAILED });
  await queue.topic.groups.update("g", SKIPS, []);
  const offsets = [];
  for (let left = 4; left > 0; left -= 1) {
    const result = await queue.receive();
    const { deliveryId = 0 } = result.received.delivered ?? {};
    const got = jobsOf(result).map(({ offset }) => offset);
    const done = { deliveryId, offsets: got, outcome: OUTCOME_DONE, delayMs: 0, reason: "" };
    await queue.topic.groups.settle({ group: "g", member: "m", sequence: 0, settlements: [done] });
    offsets.push(...got);
  }
  assert.deepEqual(offsets, [1, 3]);
  assert.equal((await statusOf(queue)).lagRecords, 0);
  await queue.stop();
});

test("the setting is neither replicated nor restored below its feature level", () => {
  const hasLevel = (level: number) => level <= LEVEL_FLOOR;
  const creation = { kind: "create-group", group: "g", topicsBefore: 0, offset: 0 } as const;
  const update = { kind: "update-group", group: "g", changes: {}, cleared: [] } as const;
  const reasons = [
    { ...creation, settings: {} },
    { ...creation, settings: SKIPS },
    { ...update, changes: SKIPS },
    { ...update, cleared: ["skipsTombstones"] as const },
  ].map((command) => refusalOfCommand(hasLevel, { kind: "group", command })?.reason);
  assert.deepEqual(reasons, [undefined, ...Array(3).fill("FEATURE_LEVEL_LOW")]);
  const state = PartitionState.empty({});
  state.groups.apply({ ...creation, settings: SKIPS }, NO_CLOCK, 0);
  assert.throws(() => needLevelOfState(hasLevel, state), { reason: "FEATURE_LEVEL_LOW" });
});
