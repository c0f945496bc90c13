// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { Budget } from "../../src/base/budget.ts";
import { spansOf } from "../../src/base/bytes.ts";
import { SILENT_LOGGER } from "../../src/base/environment.ts";
import { MIB, toOffset } from "../../src/base/units.ts";
import { MemoryCeiling } from "../../src/platform/memory-ceiling.ts";
import { relieveMemory } from "../../src/platform/memory-relief.ts";
import { runOfBatches } from "../../src/storage/batches/batch-reads.ts";
import { SimClock } from "../../src/testing/sim-clock.ts";

/** A process whose memory the test sets; a collection leaves `needed`. */
function fakeProcess() {
  const memory = { rss: 60 * MIB, needed: 60 * MIB, collections: 0, waited: 0 };
  const source = {
    rssBytes: () => memory.rss,
    collect: (waits: boolean) => {
      memory.collections += 1;
      if (waits) memory.waited += 1;
      memory.rss = memory.needed;
    },
  };
  return { memory, source };
}

test("a process that grows is collected, and one that does not is left alone", async () => {
  const clock = new SimClock();
  const { memory, source } = fakeProcess();
  const end = relieveMemory(clock, source);
  await clock.advance(10_000);
  assert.equal(memory.collections, 0);
  memory.rss += 30 * MIB;
  await clock.advance(10_000);
  assert.equal(memory.collections, 0, "little garbage is not worth a collection");
  memory.rss += 30 * MIB;
  await clock.advance(1_000);
  assert.equal(memory.collections, 1);
  assert.equal(memory.waited, 0, "everybody else goes on");
  assert.equal(memory.rss, memory.needed);
  end();
});

test("what is needed is not collected again and again, and what is given back is noticed", async () => {
  const clock = new SimClock();
  const { memory, source } = fakeProcess();
  const end = relieveMemory(clock, source);
  memory.needed = 500 * MIB;
  memory.rss = 500 * MIB;
  await clock.advance(60_000);
  assert.equal(memory.collections, 1, "all of it is needed");
  memory.needed = 80 * MIB;
  memory.rss = 80 * MIB;
  await clock.advance(1_000);
  memory.rss = 200 * MIB;
  await clock.advance(1_000);
  assert.equal(memory.collections, 2, "it had shrunk, and grew anew");
  end();
});

test("nothing is left behind when it stops, or where the runtime collects by itself", async () => {
  const clock = new SimClock();
  const { source } = fakeProcess();
  const end = relieveMemory(clock, source);
  assert.equal(clock.timerCount, 1);
  end();
  assert.equal(clock.timerCount, 0);
  relieveMemory(clock, { rssBytes: source.rssBytes, collect: undefined });
  assert.equal(clock.timerCount, 0);
});

test("slow growth stops nobody, and does not postpone the collection of a later burst", async () => {
  const clock = new SimClock();
  const { memory, source } = fakeProcess();
  const end = relieveMemory(clock, source);
  for (let step = 0; step < 600; step += 1) {
    memory.rss += MIB / 2;
    memory.needed = memory.rss;
    await clock.advance(100);
  }
  assert.equal(memory.waited, 0);
  await clock.advance(60_000);
  memory.rss += 100 * MIB;
  await clock.advance(100);
  assert.equal(memory.waited, 1);
  end();
});

test("when garbage comes faster than it goes, a collection is waited for", async () => {
  const clock = new SimClock();
  const { memory, source } = fakeProcess();
  const end = relieveMemory(clock, {
    ...source,
    collect: (waits) => {
      const { rss } = memory;
      source.collect(waits);
      if (!waits) memory.rss = rss; // it has not come to it yet
    },
  });
  for (let mib = 0; mib < 250; mib += 5) {
    memory.rss += 5 * MIB;
    await clock.advance(100);
  }
  assert.equal(memory.waited, 3);
  assert.ok(memory.rss < 130 * MIB, `${memory.rss}`);
  assert.equal(memory.collections, 3 + 4);
  end();
});

test("a large limit allows more garbage under load, but not in an idle process", async (t) => {
  const collectionsWith = async (limitMib: number) => {
    const clock = new SimClock();
    const { memory, source } = fakeProcess();
    t.after(relieveMemory(clock, source, limitMib * MIB));
    for (let step = 0; step < 95; step += 1) {
      memory.rss += 16 * MIB;
      await clock.advance(100);
    }
    const { collections } = memory;
    await clock.advance(6_000);
    assert.ok(memory.rss < memory.needed + 32 * MIB);
    return collections;
  };
  assert.equal(await collectionsWith(256), 47);
  assert.equal(await collectionsWith(1_024), 23);
  assert.equal(await collectionsWith(16_384), 11);
});

test("near its memory limit a process is collected after little growth, and synchronously", async () => {
  const clock = new SimClock();
  const { memory, source } = fakeProcess();
  [memory.rss, memory.needed] = [170 * MIB, 170 * MIB];
  const end = relieveMemory(clock, source, 256 * MIB);
  memory.rss += 5 * MIB;
  await clock.advance(1_000);
  assert.equal(memory.collections, 0);
  memory.rss += 10 * MIB;
  await clock.advance(1_000);
  assert.deepEqual([memory.collections, memory.waited], [1, 1]);
  end();
});

test("the pages of the executable cause synchronous collections only close to the limit", async (t) => {
  for (const [fileMib, rssMib, waited] of [
    [60, 200, 0],
    [60, 210, 1],
    [10, 200, 1],
  ] as const) {
    const clock = new SimClock();
    const { memory, source } = fakeProcess();
    [memory.rss, memory.needed] = [185 * MIB, 185 * MIB];
    const anonymousBytes = () => memory.rss - fileMib * MIB;
    t.after(relieveMemory(clock, { ...source, anonymousBytes }, 256 * MIB));
    memory.rss = rssMib * MIB;
    await clock.advance(1_000);
    assert.equal(memory.waited, waited, `${rssMib} MiB, of which ${fileMib} are of files`);
  }
});

test("garbage of reads that leave no time for timers is collected before it reaches the limit", (t) => {
  const { memory, source } = fakeProcess();
  [memory.rss, memory.needed] = [170 * MIB, 170 * MIB];
  t.after(relieveMemory(new SimClock(), source, 256 * MIB));
  const batch = {
    ...spansOf([new Uint8Array(MIB)]),
    offsets: new Float64Array(1),
    appendTimesUs: new Float64Array(1),
    firstOffset: 0,
    endOffset: 1,
  };
  for (let reads = 0; reads < 100; reads += 1) {
    const { bytes } = runOfBatches(batch, toOffset(0), { recordsMax: 1, bytesMax: MIB });
    memory.rss += bytes.length;
    assert.ok(memory.rss < 256 * MIB);
  }
  assert.equal(memory.waited, 2);
});

test("requests share only what a collection leaves of the container", async (t) => {
  const clock = new SimClock();
  const { memory, source } = fakeProcess();
  const warnings: unknown[] = [];
  const logger = { ...SILENT_LOGGER, warn: (_: string, fields: unknown) => warnings.push(fields) };
  const shared = new Budget(64 * MIB);
  const ceiling = new MemoryCeiling(shared, 256 * MIB, clock, logger, source.rssBytes);
  t.after(relieveMemory(clock, source, 256 * MIB, ceiling));
  const sharedMibWith = async (residentMib: number, neededMib: number) => {
    [memory.rss, memory.needed] = [residentMib * MIB, neededMib * MIB];
    await clock.advance(1_000);
    return shared.bytesMax / MIB;
  };
  assert.equal(await sharedMibWith(240, 200), 8, "garbage does not count");
  assert.equal(await sharedMibWith(203, 200), 8, "nor does it before its collection");
  assert.equal(await sharedMibWith(240, 210), 0);
  shared.add("requests", 30 * MIB);
  assert.equal(
    await sharedMibWith(240, 210),
    28,
    "what requests hold is a part of the measurement",
  );
  assert.equal(await sharedMibWith(100, 100), 64, "the runtime has collected by itself");
  assert.deepEqual(warnings, [{ used: "210MiB", memory: "256MiB" }]);
});
