import assert from "node:assert/strict";
import { test } from "node:test";
import { measureConsumed } from "../../../src/rpc/log/responses.ts";
import { ReadCursor } from "../../../src/service/log/cursor.ts";
import { EarlyHeartbeats } from "../../../src/service/log/early-heartbeats.ts";
import { SimClock, settle } from "../../../src/testing/sim-clock.ts";
import { FakeCall } from "../../support/fake-call.ts";
import { FakeTopics } from "../../support/fake-topics.ts";
import { bodies } from "../../support/in-process/api.ts";

const STEP_MS = 50;

/**
 * Tails a topic for a web page, with a regular heartbeat of 4 s, until `endMs`.
 * @param appends the bytes of a record, by the simulated time of its append
 * @returns the times of the heartbeats
 */
async function heartbeatsOf(appends: Readonly<Record<number, number>>, endMs: number) {
  const clock = new SimClock();
  const topic = new FakeTopics().topic("default");
  const cursor = new ReadCursor(topic, {
    offset: 0,
    limits: { recordsMax: 100, bytesMax: 1_000_000, measure: measureConsumed },
    firstMs: 0,
    silenceMs: 4_000,
    early: new EarlyHeartbeats(),
    sharesTail: false,
    context: new FakeCall(clock, new AbortController().signal),
  });
  const startMs = clock.monotonicMs();
  const times: number[] = [];
  await cursor.next();
  void (async () => {
    for (;;) {
      const slice = await cursor.next();
      if (slice?.recordCount === 0) times.push(clock.monotonicMs() - startMs);
    }
  })();
  for (let nowMs = 0; nowMs < endMs; nowMs += STEP_MS) {
    const bytes = appends[nowMs];
    if (bytes !== undefined) topic.append(...bodies(1, bytes));
    await settle();
    await clock.advance(STEP_MS);
  }
  cursor.close();
  assert.equal(clock.timerCount, 0);
  return times;
}

const every = (intervalMs: number, count: number, bytes: number) =>
  Object.fromEntries(Array.from({ length: count }, (_, at) => [(at + 1) * intervalMs, bytes]));

test("an idle tail gets only its regular heartbeats", async () => {
  assert.deepEqual(await heartbeatsOf({}, 12_000), [4_000, 8_000, 12_000]);
});

test("heartbeats follow a large record at growing intervals, up to the regular one", async () => {
  assert.deepEqual(
    await heartbeatsOf({ 1000: 2_000 }, 12_000),
    [1_100, 1_300, 1_900, 3_700, 7_700, 11_700],
  );
});

test("a small record is followed soon only if it came right after another message", async () => {
  assert.deepEqual(await heartbeatsOf({ 1000: 10 }, 8_000), [2_000, 4_000, 8_000]);
  assert.deepEqual(await heartbeatsOf({ 1000: 10, 1050: 10 }, 2_000), [1_150, 1_350, 1_950]);
});

test("a busy tail gets no heartbeat before its last record", async () => {
  assert.deepEqual(await heartbeatsOf(every(50, 100, 2_000), 5_100), [5_100]);
  assert.deepEqual(await heartbeatsOf(every(500, 10, 10), 6_000), [6_000]);
});
