import assert from "node:assert/strict";
import { test } from "node:test";
import { Budget } from "../../../src/base/budget.ts";
import { measureConsumed } from "../../../src/rpc/log/responses.ts";
import { ResponseBudget } from "../../../src/service/admission/response-budget.ts";
import { STREAM_RESERVE_BYTES } from "../../../src/service/limits.ts";
import { ReadCursor } from "../../../src/service/log/cursor.ts";
import type { RecordSlice } from "../../../src/service/log/slices.ts";
import { SimClock } from "../../../src/testing/sim-clock.ts";
import type { ReadLimits, RecordRun } from "../../../src/topics/records/reads.ts";
import { recordOfValue } from "../../../src/topics/records/record.ts";
import { FakeCall } from "../../support/fake-call.ts";
import type { FakeTopic } from "../../support/fake-topic.ts";
import { FakeTopics } from "../../support/fake-topics.ts";

const BYTES_MAX = 10_000;
const LIMITS = { recordsMax: 10, bytesMax: BYTES_MAX, measure: measureConsumed };

/** A reader of 35 records on disk, ten in each slice. */
async function open({ bytesMax = 10 * STREAM_RESERVE_BYTES } = {}) {
  const topic: FakeTopic = new FakeTopics().topic("default");
  topic.tailFrom = Number.POSITIVE_INFINITY;
  await topic.produce({
    records: Array.from({ length: 35 }, () => recordOfValue(Uint8Array.of(1))),
  });
  let givenBack = 0;
  const readRun = topic.readRun.bind(topic);
  topic.readRun = async (offset: number, limits: ReadLimits): Promise<RecordRun> => ({
    ...(await readRun(offset, limits)),
    giveBack: () => {
      givenBack += 1;
    },
  });
  const clock = new SimClock();
  const budget = new ResponseBudget(new Budget(bytesMax), 10, clock);
  const tail = new ReadCursor(topic, {
    offset: 0,
    limits: LIMITS,
    firstMs: 0,
    silenceMs: 1000,
    share: budget.open(() => {}),
    sharesTail: true,
    context: new FakeCall(clock),
  });
  return { topic, tail, budget, givenBack: () => givenBack };
}

const offsetsOf = (slice: RecordSlice | undefined) =>
  slice?.runs.flatMap(({ run, measure }) => [...run.offsets.subarray(0, measure.count)]);

const rangeOf = (from: number, to: number) =>
  Array.from({ length: to - from }, (_, at) => from + at);

test("what was read ahead is what comes next, read once, and counts until then", async () => {
  const { topic, tail, budget } = await open();
  const first = await tail.next();
  assert.deepEqual(offsetsOf(first), rangeOf(0, 10));
  assert.equal(budget.bytes, first?.byteLength);
  tail.readAhead();
  assert.equal(topic.readCount, 2);
  assert.equal(budget.bytes, (first?.byteLength ?? 0) + BYTES_MAX);
  const second = await tail.next();
  assert.deepEqual(offsetsOf(second), rangeOf(10, 20));
  assert.equal(topic.readCount, 2);
  assert.equal(budget.bytes, second?.byteLength);
  tail.close();
  assert.equal(budget.bytes, 0);
});

test("what comes into memory meanwhile does not come before what was read ahead", async () => {
  const { topic, tail } = await open();
  await tail.next();
  tail.readAhead();
  topic.tailFrom = 0;
  assert.deepEqual(offsetsOf(await tail.next()), rangeOf(10, 20));
  assert.deepEqual(offsetsOf(await tail.next()), rangeOf(20, 30));
  assert.equal(topic.tailCount, 1);
});

test("nothing is read ahead of what was in memory, and nothing beyond the end", async () => {
  const { topic, tail } = await open();
  topic.tailFrom = 0;
  await tail.next();
  tail.readAhead();
  assert.equal(topic.readCount, 0);
  topic.tailFrom = Number.POSITIVE_INFINITY;
  for (const end of [20, 30, 35]) assert.equal(offsetsOf(await tail.next())?.at(-1), end - 1);
  tail.readAhead();
  assert.equal(topic.readCount, 3);
});

test("an error of a read ahead comes when its records are asked for", async () => {
  const { topic, tail } = await open();
  await tail.next();
  await topic.trim(30);
  tail.readAhead();
  await new Promise((resolve) => setImmediate(resolve));
  await assert.rejects(async () => tail.next(), { reason: "OFFSET_OUT_OF_RANGE" });
});

test("who leaves gives back what was read ahead", async () => {
  const { tail, givenBack } = await open();
  await tail.next();
  tail.readAhead();
  tail.close();
  await new Promise((resolve) => setImmediate(resolve));
  assert.equal(givenBack(), 1);
});

test("who has to wait for room drops what it read ahead, and reads it again", async () => {
  const { topic, tail, budget, givenBack } = await open({ bytesMax: STREAM_RESERVE_BYTES });
  await tail.next();
  tail.readAhead();
  const other = budget.open(() => {});
  const waiting = other.take(STREAM_RESERVE_BYTES);
  const next = tail.next();
  await waiting;
  await new Promise((resolve) => setImmediate(resolve));
  assert.equal(givenBack(), 1);
  assert.equal(topic.readCount, 2);
  other.close();
  assert.deepEqual(offsetsOf(await next), rangeOf(10, 20));
  assert.equal(topic.readCount, 3);
});
