// No kind of waiting record starves another, whatever limits the deliveries.
import assert from "node:assert/strict";
import { test } from "node:test";
import { OUTCOME_DONE, OUTCOME_RELEASED } from "../../../src/topics/groups/commands.ts";
import { type Queue, startQueue } from "./leader-queue.ts";

const names = (prefix: string, length: number) =>
  Array.from({ length }, (_, at) => `${prefix}${at}`);

/** Receives as one worker that is never idle, and releases the deliveries that `isThrottled` selects by their first offset. */
async function work(
  { clock, poll, settle }: Queue,
  count: number,
  isThrottled: (offset: number) => boolean,
  delayMs = 0,
) {
  const offsets: number[] = [];
  for (let turn = 0; turn < count; turn += 1) {
    const polling = poll(1_000, 1);
    await clock.advance(120);
    const received = await polling;
    const offset = received.delivered?.offsets[0] ?? assert.fail("The worker got nothing");
    offsets.push(offset);
    await settle(received, isThrottled(offset) ? OUTCOME_RELEASED : OUTCOME_DONE, delayMs);
  }
  return offsets;
}

for (const settings of [{}, { concurrencyMax: 1 }, { rateMax: 10 }])
  for (const hasKeys of [true, false])
    for (const delayMs of [0, 1_000])
      test(`a third of the starts go to retries: ${JSON.stringify({ ...settings, hasKeys, delayMs })}`, async (t) => {
        const queue = await startQueue(t, settings);
        const append = (keys: string[]) => queue.append(hasKeys ? keys : keys.map(() => ""));
        const isThrottled = (offset: number) => offset < 12;
        await append(names("throttled", 12));
        assert.equal(new Set(await work(queue, 30, isThrottled, delayMs)).size, 12);
        await append(names("healthy", 40));
        const offsets = await work(queue, 36, isThrottled, delayMs);
        assert.equal(offsets.filter(isThrottled).length, 12);
        assert.equal(new Set(offsets).size, 36);
      });

test("retries with and without keys take turns", async (t) => {
  const queue = await startQueue(t);
  await queue.append(["", "a", "", "b"]);
  const offsets = await work(queue, 16, () => true);
  assert.deepEqual(offsets.slice(-4).toSorted(), [0, 1, 2, 3]);
});

test("retries starve no key that is behind", async (t) => {
  const queue = await startQueue(t);
  await queue.append([..."aaaaaaaxy"]);
  const first = await queue.receive(1);
  const isThrottled = (offset: number) => offset >= 7;
  await work(queue, 4, isThrottled);
  await queue.settle(first, OUTCOME_DONE);
  const offsets = await work(queue, 9, isThrottled);
  assert.deepEqual(
    offsets.filter((offset) => !isThrottled(offset)),
    [1, 2, 3, 4, 5, 6],
  );
});

test("a suspect that is postponed again and again starves neither retries nor first attempts", async (t) => {
  const queue = await startQueue(t, { leaseMs: 1_000 });
  await queue.append("s");
  for (const _ of "12") {
    await queue.receive();
    await queue.clock.advance(3_000);
  }
  await queue.append("rabcdef");
  const offsets = await work(queue, 14, (offset) => offset < 2);
  assert.equal(new Set(offsets).size, 8);
  assert.deepEqual(offsets.slice(-2).toSorted(), [0, 1]);
});

test("a member that does not wait gets the retries that first attempts leave", async (t) => {
  const queue = await startQueue(t);
  await queue.append("ab");
  await queue.settle(await queue.receive(), OUTCOME_RELEASED);
  await queue.settle(await queue.receive(), OUTCOME_RELEASED);
  await queue.append("a");
  assert.deepEqual((await queue.receive()).delivered?.offsets.slice(0, 2), [0, 1]);
});

test("a blocked backlog is passed without using the rate, and retries continue meanwhile", async (t) => {
  const queue = await startQueue(t, { rateMax: 10 });
  const slots = Array.from({ length: 1_000 }, (_, at) => `throttled/${at % 2}`);
  for (let count = 0; count < 40; count += 1) {
    const appending = queue.append(slots);
    await queue.clock.advance(10);
    await appending;
  }
  await queue.append(["other"]);
  const offsets = await work(queue, 6, (offset) => offset < 2);
  assert.deepEqual(offsets, [0, 0, 1, 0, 40_000, 1]);
});
