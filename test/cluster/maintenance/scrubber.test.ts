// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { SILENT_LOGGER } from "../../../src/base/environment.ts";
import { ProglogError } from "../../../src/base/errors.ts";
import { ErrorPolicy } from "../../../src/cluster/error-policy.ts";
import type { ScrubbedPartition } from "../../../src/cluster/maintenance/scrubber.ts";
import { CYCLE_MS, Scrubber } from "../../../src/cluster/maintenance/scrubber.ts";
import { TaskRunner } from "../../../src/cluster/task-runner.ts";
import { SCRUBBING } from "../../../src/cluster/tasks.ts";
import { HEADER_BYTES } from "../../../src/storage/scan.ts";
import { ENTRY_BYTES } from "../../../src/storage/segment-index.ts";
import { SimClock, SimLifeClock } from "../../../src/testing/sim-clock.ts";

const FRAME_BYTES = 10_000;
const MINUTE_MS = 60_000;
const WEEK_MS = 7 * 24 * 60 * MINUTE_MS;

/** A topic of segments of ten records; `damaged` ones are repaired when that is asked for. */
function fakeTopic(options: {
  segments: number;
  damaged?: number[];
  hopeless?: number[];
  startOffset?: number;
}) {
  const damaged = new Set([...(options.damaged ?? []), ...(options.hopeless ?? [])]);
  const read: number[] = [];
  const repaired: number[] = [];
  const topic: ScrubbedPartition = {
    entry: { id: 1, name: "events" },
    checkpointer: { isStopped: false },
    machine: {
      state: { startOffset: options.startOffset ?? 0, nextOffset: options.segments * 10 },
      indexes: [],
      scrubFiles: async () => undefined,
      segments: () =>
        Array.from({ length: options.segments }, (_, at) => ({
          base: at * 10,
          nextOffset: (at + 1) * 10,
          diskBytes: 10 * FRAME_BYTES,
        })),
      async *stored({ firstOffset, endOffset }) {
        for (let offset = firstOffset; offset < endOffset; offset += 1) {
          if (damaged.has(offset)) throw new ProglogError("STORE_CORRUPT", "damaged");
          read.push(offset);
          yield { firstOffset: offset, frames: [new Uint8Array(FRAME_BYTES)] };
        }
      },
      async repairGaps() {},
      repair: async (offset) => {
        repaired.push(offset);
        if (options.hopeless?.includes(offset)) return false;
        damaged.delete(offset);
        return true;
      },
    },
  };
  return { topic, read, repaired };
}

/** @param cycleMs how far the cycle has come */
function scrub(topic: ScrubbedPartition, bytesPerSecondMax = 10_000_000, cycleMs = 0) {
  const clock = new SimClock();
  const wall = { offsetUs: cycleMs * 1_000 - (clock.wallUs() % (CYCLE_MS * 1_000)) };
  const damage = { scrubbedBytes: 0, found: 0, repaired: 0 };
  const replicas = { list: () => [topic] };
  const logger = SILENT_LOGGER;
  const listener = { failed: assert.ifError };
  const errors = new ErrorPolicy({ clock, logger, listener, containsBugs: false });
  const node = { clock: new SimLifeClock(clock, wall), damage, errors, logger, replicas };
  const runner = new TaskRunner(node);
  const scrubber = new Scrubber(node, runner.signal, () => [], bytesPerSecondMax);
  runner.start([{ name: "scrub", ...SCRUBBING, run: () => scrubber.scrubAll() }]);
  return { clock, damage, runner };
}

test("All segments are read, at no more than the rate", async () => {
  const { topic, read } = fakeTopic({ segments: 2 });
  const { clock, damage, runner } = scrub(topic, FRAME_BYTES);
  await clock.advance(10 * MINUTE_MS);
  await clock.advance(5_500);
  assert.equal(read.length, 6);
  await clock.advance(60_000);
  assert.deepEqual(
    read,
    Array.from({ length: 20 }, (_, at) => at),
  );
  assert.equal(damage.scrubbedBytes, 20 * (HEADER_BYTES + FRAME_BYTES + ENTRY_BYTES));
  await runner.close();
  assert.equal(clock.timerCount, 0);
});

test("The next round begins a week after the last one", async () => {
  const { topic, read } = fakeTopic({ segments: 1 });
  const { clock, runner } = scrub(topic);
  await clock.advance(10 * MINUTE_MS + WEEK_MS - 1_000);
  assert.equal(read.length, 10);
  await clock.advance(2_000);
  assert.equal(read.length, 20);
  await runner.close();
});

test("It goes on after what was repaired, and leaves a segment where that was not possible", async () => {
  const { topic, read, repaired } = fakeTopic({ segments: 2, damaged: [3, 5], hopeless: [12] });
  const { clock, runner } = scrub(topic);
  await clock.advance(11 * MINUTE_MS);
  assert.deepEqual(repaired, [3, 5, 12]);
  assert.deepEqual(read, [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11]);
  await runner.close();
});

test("What was trimmed is not read", async () => {
  const { topic, read } = fakeTopic({ segments: 2, startOffset: 15 });
  const { clock, runner } = scrub(topic);
  await clock.advance(11 * MINUTE_MS);
  assert.deepEqual(read, [15, 16, 17, 18, 19]);
  await runner.close();
});

test("A server that restarts daily, and checks a quarter of its records in a day, checks all of them in a week", async () => {
  const DAY_MS = WEEK_MS / 7;
  const { topic, read } = fakeTopic({ segments: 20 });
  for (let day = 0; day < 7; day += 1) {
    const { clock, runner } = scrub(topic, (50 * FRAME_BYTES * 1_000) / DAY_MS, day * DAY_MS);
    await clock.advance(DAY_MS);
    await runner.close();
  }
  assert.equal(new Set(read).size, 200);
});
