// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { KIB, MIB } from "../../../src/base/units.ts";
import { Throttle } from "../../../src/cluster/replicas/throttle.ts";
import { FlowControl } from "../../../src/raft/flow-control.ts";
import { SimClock } from "../../../src/testing/sim-clock.ts";

const LIGHT = 0;
const UNSAVED = 3;
const BATCH_BYTES = 64 * KIB;

function setUp(usedMib: number) {
  const clock = new SimClock();
  const journal = { usedBytes: usedMib * MIB };
  const limits = {
    bytesMax: 1e9,
    partitionBytesMax: 1e9,
    waitingBytesMax: 1e9,
    waitingCountMax: 1e9,
  };
  const flowControl = new FlowControl(limits);
  flowControl.window.bytes = limits.bytesMax;
  const lines: string[] = [];
  const log = (message: string) => void lines.push(message);
  const throttle = new Throttle({
    journal,
    flowControl,
    clock,
    logger: { info: log, warn: log },
    journalBytesMax: 100 * MIB,
    topicOf: (partitionId) => (partitionId === LIGHT ? "light" : "heavy"),
    needsCheckpoint: (partitionId) => partitionId === UNSAVED,
  });
  throttle.poke();
  const light = flowControl.forPartition(LIGHT);
  const admitsLight = () => {
    const waiter = { bytes: KIB, start: () => {} };
    const isAdmitted = light.request(waiter);
    light.withdraw(waiter);
    return isAdmitted;
  };
  /** Queues 1,000 batches for ten partitions of one topic. The result gets the partition of each that is admitted. */
  const flood = () => {
    const admitted: number[] = [];
    for (let id = 1; id <= 10; id += 1) {
      const partition = flowControl.forPartition(id);
      for (let count = 0; count < 100; count += 1) {
        const start = () => admitted.push(id);
        if (partition.request({ bytes: BATCH_BYTES, start })) start();
      }
    }
    return admitted;
  };
  return { clock, journal, throttle, flowControl, lines, admitsLight, flood };
}

test("a short journal holds nothing back", () => {
  const { clock, flood, lines } = setUp(100);
  assert.equal(flood().length, 1_000);
  assert.equal(clock.timerCount, 0);
  assert.deepEqual(lines, []);
});

test("the longer the journal, the less comes in", async () => {
  let before = 1_000;
  for (const usedMib of [110, 125, 150, 175, 199.999]) {
    const { clock, flood } = setUp(usedMib);
    const admitted = flood();
    await clock.advance(1_000);
    assert.ok(admitted.length < before && admitted.length > 1, `${admitted.length} at ${usedMib}`);
    before = admitted.length;
  }
});

test("a heavy topic is slowed evenly in all its partitions, and a light one never waits", async () => {
  const { clock, flood, admitsLight } = setUp(150);
  const admitted = flood();
  for (let step = 0; step < 10; step += 1) {
    admitted.length = 0;
    await clock.advance(100);
    // 12.5 MiB/s
    assert.ok(Math.abs(admitted.length - 20) <= 1, `${admitted.length} batches`);
    assert.equal(new Set(admitted).size, 10);
    assert.ok(admitsLight());
  }
});

test("at twice the limit nothing comes in until the journal is shorter, and each state is logged once", async () => {
  const { journal, throttle, clock, flood, admitsLight, lines } = setUp(101);
  await clock.advance(105);
  journal.usedBytes = 200 * MIB;
  throttle.poke();
  const admitted = flood();
  await clock.advance(500);
  assert.equal(admitted.length, 0);
  assert.ok(!admitsLight());
  journal.usedBytes = 90 * MIB;
  await clock.advance(100);
  assert.equal(admitted.length, 1_000);
  assert.equal(clock.timerCount, 0);
  assert.match(lines.join("\n"), /^.*falling behind.*\n.*maximum size.*\n.*caught up.*$/);
});

test("at three times the limit, a follower that needs a checkpoint accepts no entries", () => {
  const payloads = [new Uint8Array(KIB)];
  assert.ok(setUp(299).flowControl.tryReplicate(UNSAVED, payloads));
  assert.ok(!setUp(300).flowControl.tryReplicate(UNSAVED, payloads));
});

test("a follower with nothing to save drops only the entries of a heavy topic", async () => {
  const { flowControl, clock } = setUp(300);
  const large = [new Uint8Array(MIB)];
  assert.ok(flowControl.tryReplicate(1, large));
  assert.ok(!flowControl.tryReplicate(2, large));
  assert.ok(flowControl.tryReplicate(2, []));
  assert.ok(flowControl.tryReplicate(LIGHT, [new Uint8Array(KIB)]));
  await clock.advance(500);
  assert.ok(flowControl.tryReplicate(2, large));
});

test("a throttle that is closed lets all in", () => {
  for (const usedMib of [150, 300]) {
    const { throttle, clock, flood } = setUp(usedMib);
    const admitted = flood();
    throttle.close();
    assert.equal(admitted.length, 1_000);
    assert.equal(clock.timerCount, 0);
  }
});
