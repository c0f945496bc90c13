// @tiers fast release
// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { hasReason } from "../../src/base/errors.ts";
import { type BudgetWaiter, FlowControl, type PartitionFlow } from "../../src/raft/flow-control.ts";
import { integerFrom, makeRandom, seedsFromEnv } from "../support/prng.ts";
import { isAtLeast } from "../support/tier.ts";

const LIMITS = { bytesMax: 100, partitionBytesMax: 40, waitingBytesMax: 60, waitingCountMax: 5 };

/** Calls `start` when there is room: at once, or later. @returns who waits, in the second case */
function request(
  partition: PartitionFlow,
  bytes: number,
  start: () => void = () => {},
): BudgetWaiter | undefined {
  const waiter = { bytes, start };
  if (!partition.request(waiter)) return waiter;
  start();
  return undefined;
}

test("within the limits a turn comes at once", () => {
  const partition = new FlowControl(LIMITS).forPartition();
  let started = 0;
  const start = () => {
    started += 1;
  };
  assert.equal(request(partition, 20, start), undefined);
  assert.equal(request(partition, 20, start), undefined);
  assert.equal(started, 2);
  assert.equal(partition.inFlightBytes, 40);
});

test("beyond a partition's limit turns wait, in order, also small ones behind a large one", () => {
  const partition = new FlowControl(LIMITS).forPartition();
  const started: string[] = [];
  request(partition, 40, () => started.push("first"));
  request(partition, 30, () => started.push("large"));
  request(partition, 1, () => started.push("small"));
  assert.deepEqual(started, ["first"]);
  partition.leave(40);
  assert.deepEqual(started, ["first", "large", "small"]);
});

test("what is larger than a limit gets its turn alone", () => {
  const partition = new FlowControl(LIMITS).forPartition();
  const started: number[] = [];
  request(partition, 1, () => started.push(1));
  request(partition, 1_000, () => started.push(1_000));
  assert.deepEqual(started, [1]);
  partition.leave(1);
  assert.deepEqual(started, [1, 1_000]);
  request(partition, 1, () => started.push(2));
  assert.deepEqual(started, [1, 1_000]);
  partition.leave(1_000);
  assert.deepEqual(started, [1, 1_000, 2]);
});

test("beyond the limits of waiting one is refused with what waits", () => {
  const partition = new FlowControl(LIMITS).forPartition();
  request(partition, 40);
  request(partition, 50);
  assert.throws(
    () => request(partition, 11),
    (error) => hasReason(error, "RATE_LIMITED") && error.metadata["waitingBytes"] === "50",
  );
  assert.throws(() => request(partition, 11), { message: /the limit is 60 bytes$/ });
  for (let count = 1; count < LIMITS.waitingCountMax; count += 1) request(partition, 1);
  assert.throws(() => request(partition, 1), {
    reason: "RATE_LIMITED",
    message: /the limit is 5 calls$/,
  });
});

test("nobody overtakes a partition that waits for the common limit", () => {
  const flowControl = new FlowControl(LIMITS);
  const [a, b, c, d] = [
    flowControl.forPartition(),
    flowControl.forPartition(),
    flowControl.forPartition(),
    flowControl.forPartition(),
  ];
  const started: string[] = [];
  for (const partition of [a, b]) request(partition, 40);
  request(c, 30, () => started.push("c"));
  request(d, 5, () => started.push("d"));
  assert.deepEqual(started, []);
  a.leave(40);
  assert.deepEqual(started, ["c", "d"]);
});

test("a turn that is withdrawn never comes, and those behind it move up", () => {
  const partition = new FlowControl(LIMITS).forPartition();
  const started: string[] = [];
  request(partition, 40);
  const turn = request(partition, 30, () => started.push("withdrawn"));
  request(partition, 20, () => started.push("next"));
  assert.ok(turn !== undefined);
  partition.withdraw(turn);
  partition.withdraw(turn);
  partition.leave(40);
  assert.deepEqual(started, ["next"]);
});

test("while it is held all wait, and then come in order", () => {
  const flowControl = new FlowControl(LIMITS);
  const partition = flowControl.forPartition();
  const started: number[] = [];
  request(partition, 1, () => started.push(1));
  flowControl.hold(true);
  request(partition, 1, () => started.push(2));
  partition.leave(1);
  request(partition, 1, () => started.push(3));
  assert.deepEqual(started, [1]);
  flowControl.hold(false);
  assert.deepEqual(started, [1, 2, 3]);
});

test("thousands who leave as soon as they are started need no deep stack", () => {
  const flowControl = new FlowControl({
    ...LIMITS,
    waitingCountMax: 100_000,
    waitingBytesMax: 1e9,
  });
  const partition = flowControl.forPartition();
  let started = 0;
  request(partition, 40);
  for (let count = 0; count < 15_000; count += 1) {
    request(partition, 40, () => {
      started += 1;
      partition.leave(40);
    });
  }
  partition.leave(40);
  assert.equal(started, 15_000);
  assert.equal(flowControl.inFlightBytes, 0);
});

// Goal: limits hold and nobody is forgotten. Method: random requests, leaves and withdrawals on some partitions.
for (const seed of seedsFromEnv(isAtLeast("release") ? 50 : 17)) {
  test(`limits hold, partitions are in order, and all get their turn (seed ${seed})`, () => {
    const random = makeRandom(seed);
    const flowControl = new FlowControl({
      ...LIMITS,
      waitingCountMax: 1_000,
      waitingBytesMax: 1e6,
    });
    const partitions = [
      flowControl.forPartition(),
      flowControl.forPartition(),
      flowControl.forPartition(),
    ];
    const started: { partition: PartitionFlow; bytes: number }[] = [];
    const asked = new Map<PartitionFlow, number[]>(partitions.map((partition) => [partition, []]));
    let number = 0;
    for (let step = 0; step < 400; step += 1) {
      const partition = partitions[integerFrom(random, 0, 2)] as PartitionFlow;
      if (random() < 0.5) {
        const bytes = integerFrom(random, 1, 60);
        number += 1;
        const mine = number;
        asked.get(partition)?.push(mine);
        const turn = request(partition, bytes, () => {
          assert.equal(asked.get(partition)?.shift(), mine, "out of order within a partition");
          started.push({ partition, bytes });
        });
        if (turn !== undefined && random() < 0.2) {
          partition.withdraw(turn);
          asked.get(partition)?.splice(asked.get(partition)?.indexOf(mine) ?? 0, 1);
        }
      } else {
        const [done] = started.splice(integerFrom(random, 0, Math.max(0, started.length - 1)), 1);
        done?.partition.leave(done.bytes);
      }
      const sum = (of: typeof started) => of.reduce((total, { bytes }) => total + bytes, 0);
      assert.equal(flowControl.inFlightBytes, sum(started));
      if (started.length > 1) assert.ok(sum(started) <= LIMITS.bytesMax);
      for (const each of partitions) {
        const mine = started.filter((one) => one.partition === each);
        if (mine.length > 1) assert.ok(sum(mine) <= LIMITS.partitionBytesMax);
      }
    }
    for (let done = started.pop(); done !== undefined; done = started.pop()) {
      done.partition.leave(done.bytes);
    }
    assert.equal(flowControl.waitingCount, 0, "somebody waits for ever");
    assert.equal(flowControl.inFlightBytes, 0);
  });
}
