// @tiers ci
// @runtimes bun

// What deliveries read and hold when their records are scattered over compressed batches.
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { AbortSource } from "../../../src/base/abortable.ts";
import { KIB, MIB } from "../../../src/base/units.ts";
import { BatchCache } from "../../../src/storage/batches/batch-cache.ts";
import { SimClock } from "../../../src/testing/sim-clock.ts";
import { DEFAULT_TOPIC_SETTINGS } from "../../../src/topics/definitions/settings.ts";
import type { ReceiveCall } from "../../../src/topics/delivery/calls.ts";
import { OUTCOME_DONE, OUTCOME_RELEASED } from "../../../src/topics/groups/commands.ts";
import { valueOfRecord } from "../../../src/topics/records/record.ts";
import { BacklogMemory } from "../../../src/topics/replica/backlog-memory.ts";
import { stop } from "../../cluster/refusals.ts";
import { keyed } from "../../support/keyed-records.ts";
import { startNode, textOf } from "../../support/simulated/node.ts";
import { skewedKeys } from "../../support/skewed-keys.ts";
import { keptBatch } from "../../support/stored-batches.ts";

const BATCH_RECORDS = 100;
const VALUE_BYTES = 300;

async function start(t: TestContext, keys: readonly string[], readAheadBytesMax = MIB) {
  const caches = { recentBytesMax: 0, decodedBytesMax: 0, readAheadBytesMax };
  const life = await startNode({ settings: { ...caches, topicDefaults: DEFAULT_TOPIC_SETTINGS } });
  t.after(() => stop(life));
  await life.node.topics.create("t", { compression: 1 });
  const topic = life.node.topics.topic("t");
  const records = keys.map((key, at) => ({ key, value: `${at}`.padEnd(VALUE_BYTES) }));
  for (let from = 0; from < keys.length; from += BATCH_RECORDS)
    await topic.produce(keptBatch(records.slice(from, from + BATCH_RECORDS)));
  await life.clock.advance(100);
  const { groups } = topic;
  await groups.create("g", 0, {});

  /** Receives records, checks their values and their memory, and settles them. */
  const work = async (fields: Partial<ReceiveCall>, outcome = OUTCOME_DONE) => {
    const member = { group: "g", member: "m", sequence: 0 };
    const call = {
      ...member,
      settlements: [],
      recordsMax: 50,
      bytesMax: MIB,
      waitMs: 0,
      ...fields,
    };
    let isOver = false;
    const receiving = groups
      .receive(call, new AbortSource(), new AbortController().signal)
      .finally(() => {
        isOver = true;
      });
    while (!isOver) await life.clock.advance(1);
    const { delivered, records } = (await receiving).received;
    const offsets: number[] = [];
    for (const { end, first, run } of records.parts) {
      for (let at = first; at < end; at += 1) {
        offsets.push(
          Number(textOf(valueOfRecord(run.bytes.subarray(run.starts[at], run.ends[at])))),
        );
        assert.equal(offsets.at(-1), run.offsets[at]);
      }
    }
    const runs = [...new Set(records.parts.map(({ run }) => run))];
    const heldBytes = runs.reduce((sum, { bytes }) => sum + bytes.length, 0);
    assert.ok(
      heldBytes <= 3 * VALUE_BYTES * (delivered?.offsets.length ?? 0),
      `${heldBytes} bytes are held`,
    );
    const settlements = delivered
      ? [{ ...delivered, offsets, outcome, delayMs: undefined, reason: "" }]
      : [];
    await groups.settle({ ...member, settlements });
    return { offsets, attempts: records.attempts };
  };
  return { groups, life, work };
}

test("skewed keys arrive in order, and reading ahead saves most decompression", async (t) => {
  const keys = skewedKeys(2_000, 500);
  const decodes = t.mock.method(BatchCache.prototype, "decode");
  const drain = async (readAheadBytesMax: number) => {
    const { work } = await start(t, keys, readAheadBytesMax);
    decodes.mock.resetCalls();
    const got: number[] = [];
    while (got.length < keys.length) got.push(...(await work({ takesOnePerLane: true })).offsets);
    assert.deepEqual(
      Map.groupBy(got, (at) => keys[at]),
      Map.groupBy(keys.keys(), (at) => keys[at]),
    );
    return decodes.mock.callCount();
  };
  const [none, small, large] = [await drain(0), await drain(100 * KIB), await drain(MIB)];
  assert.ok(
    3 * small < none && large < small,
    `batches were decoded ${[none, small, large]} times`,
  );
});

for (const isNew of [true, false])
  test(`${isNew ? "new" : "released"} records for which there is no memory keep their attempts`, async (t) => {
    const { groups, work } = await start(t, Array(BATCH_RECORDS).fill("a"));
    const within = (bytesMax: number) =>
      work({ recordsMax: 2, memory: { reserve: (bytes) => bytes <= bytesMax, release() {} } });
    if (!isNew) await work({}, OUTCOME_RELEASED);
    assert.deepEqual((await within(1)).offsets, []);
    assert.deepEqual([groups.isReady("g"), groups.holdsAny("g", "m")], [true, false]);
    assert.deepEqual(await within(groups.neededBytes("g")), { offsets: [0], attempts: [1] });
    assert.deepEqual(await within(MIB), { offsets: [1, 2], attempts: [1, 1] });
  });

test("records that compaction has removed are not delivered from the cache", async (t) => {
  const { life, work } = await start(t, Array(BATCH_RECORDS).fill("a"));
  assert.deepEqual((await work({ takesOnePerLane: true })).offsets, [0]);
  const settings = { compaction: 1, compactionMaxLagMs: 1_000, conflictWindowRecords: 1 };
  await life.node.topics.update("t", settings, []);
  await life.node.topics.topic("t").produce({ records: [keyed("b", `${BATCH_RECORDS}`)] });
  await life.clock.advance(60_000);
  assert.deepEqual((await work({ recordsMax: BATCH_RECORDS })).offsets, [
    BATCH_RECORDS - 1,
    BATCH_RECORDS,
  ]);
});

test("a busy node delivers passed records without searching for free keys, and searches later", async (t) => {
  const { groups, life, work } = await start(t, [
    ...Array(2_500).fill("a"),
    ...Array(BATCH_RECORDS).fill("b"),
  ]);
  const kafka = { takesOnePerLane: true, triesOnce: true };
  const turns = t.mock.method(BacklogMemory.prototype, "inTurn");
  assert.deepEqual((await work(kafka)).offsets, [0]);
  const memory = turns.mock.calls[0]?.this as BacklogMemory;
  for (const _ of [1, 2]) void memory.inTurn(() => new Promise(() => {}));
  turns.mock.resetCalls();
  for (const offset of [1, 2, 3]) assert.deepEqual((await work(kafka)).offsets, [offset]);
  assert.equal(turns.mock.callCount(), 0);

  // While another member holds the first key, only the end of the deferral can wake this one.
  const fields = { group: "g", sequence: 0, settlements: [], waitMs: 0 };
  const call = { ...fields, ...kafka, recordsMax: 1, bytesMax: MIB };
  for (const member of ["slow", "m"])
    await groups.receive({ ...call, member }, new AbortSource(), new AbortController().signal);
  assert.equal(groups.isReady("g"), false);
  const onReady = t.mock.fn();
  groups.whenReady("g", onReady);
  await life.clock.advance(1_500);
  assert.equal(onReady.mock.callCount(), 1);
  assert.deepEqual((await work(kafka)).offsets, [2_500]);
});

test("caches share their budget equally, and an idle one loses its share", async () => {
  const clock = new SimClock();
  const memory = new BacklogMemory(100, clock);
  const fill = () => {
    const cache = {
      bytes: 0,
      shrink(bytesMax: number) {
        this.bytes = Math.min(this.bytes, bytesMax);
      },
    };
    cache.bytes = memory.shareOf(cache);
    memory.count(cache);
    return cache;
  };
  const [first, second] = [fill(), fill()];
  assert.deepEqual([first.bytes, second.bytes], [50, 50]);
  await clock.advance(60_000);
  memory.count(second);
  assert.deepEqual([first.bytes, memory.shareOf(second)], [0, 100]);
});

test("reads take turns, and those that hang do not stop the others", async () => {
  const clock = new SimClock();
  const memory = new BacklogMemory(0, clock);
  const begun: number[] = [];
  for (const number of [1, 2, 3]) void memory.inTurn(() => new Promise(() => begun.push(number)));
  await clock.advance(1);
  assert.deepEqual(begun, [1, 2]);
  await clock.advance(2_000);
  assert.deepEqual(begun, [1, 2, 3]);
});
