import assert from "node:assert/strict";
import { test } from "node:test";
import { KIB, MIB } from "../../src/base/units.ts";
import { allowanceOf, DrainWindow } from "../../src/raft/drain-window.ts";
import { FlowControl, QUEUE_MS } from "../../src/raft/flow-control.ts";

const TICK_MS = 100;

/** The window after a minute in which it is always full. */
function settledBytes(
  bytesPerMs: number,
  latencyMs: number,
  window = new DrainWindow(QUEUE_MS),
): number {
  window.allowanceMs = allowanceOf({ syncMs: 0, roundTripMs: latencyMs });
  for (let tick = 0; tick < 600; tick += 1) {
    window.drained(TICK_MS * Math.min(bytesPerMs, window.bytes / latencyMs));
    window.adjust(TICK_MS);
  }
  return Math.round(window.bytes);
}

/** The partitions 10 to 19 belong to one topic, 20 to 29 to the next one, and so on. */
function setUp() {
  const limits = {
    bytesMax: 64 * MIB,
    partitionBytesMax: 16 * MIB,
    waitingBytesMax: MIB,
    waitingCountMax: 2,
  };
  const budget = new FlowControl(limits, (id) => `${Math.floor(id / 10)}`);
  const started: number[] = [];
  const propose = (id: number, bytes = 2 * MIB) => {
    const partition = budget.forPartition(id);
    if (partition.request({ bytes, start: () => started.push(id) })) started.push(id);
    return partition;
  };
  return { budget, started, propose };
}

test("the window follows the rate of the disks, down to its minimum", () => {
  const window = new DrainWindow(QUEUE_MS);
  const sizes = [500_000, 100_000, 1_000].map((rate) => settledBytes(rate, 5, window));
  assert.deepEqual(sizes, [30_000_000, 6_000_000, MIB / 2]);
});

test("a high latency does not limit the rate", () => {
  assert.ok(settledBytes(100_000, 200) >= 100_000 * 200);
});

test("a small append to another topic passes an import, and a large one waits for one turn", () => {
  const { started, propose } = setUp();
  const [first, second] = [10, 11, 12, 13].map((id) => propose(id));
  propose(20, KIB);
  propose(30);
  assert.deepEqual(started, [10, 20]);
  first?.finish(2 * MIB);
  second?.finish(2 * MIB);
  assert.deepEqual(started, [10, 20, 11, 30]);
});

test("the small appends of many topics do not keep a large one waiting", () => {
  const { started, propose } = setUp();
  for (let id = 100; id < 400; id += 10) propose(id, 100 * KIB);
  propose(10);
  assert.equal(started.at(-1), 10);
});

test("proposals that wait for the window are refused only when their memory is used up", () => {
  const { propose } = setUp();
  for (let count = 0; count < 31; count += 1) propose(10);
  assert.equal(propose(20, 200 * KIB).request({ bytes: 100, start() {} }), false);
  assert.throws(() => propose(10, 4 * MIB), { reason: "RATE_LIMITED" });
});

test("a stalled partition gives up its part of the window, and gets no more", () => {
  const { budget, started, propose } = setUp();
  const stuck = propose(10);
  stuck.request({ bytes: MIB, start: () => started.push(10) });
  const healthy = propose(11);
  for (let tick = 0; tick < 60; tick += 1) budget.tick(TICK_MS);
  // Its sibling may stall too, so other topics do not wait for that one.
  propose(20).finish(2 * MIB);
  healthy.finish(2 * MIB);
  assert.deepEqual(started, [10, 11, 20]);
  stuck.finish(2 * MIB);
  assert.deepEqual(started, [10, 11, 20, 10]);
});
