// @runtimes bun
// @schedule own-process

// Goal: the pauses of the garbage collector, which grow with the live objects, do not grow with the number of batches.
// Method: the objects of the heap are counted after full collections.

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { test } from "node:test";
import { spansOf } from "../../src/base/bytes.ts";
import { MIB, toOffset } from "../../src/base/units.ts";
import { encodeBatch } from "../../src/storage/frame.ts";
import { KafkaProducerTable } from "../../src/topics/producers/kafka-producers.ts";
import { RecentRecords, RecentRecordsMemory } from "../../src/topics/reading/recent-records.ts";
import { collectGarbage } from "../support/garbage.ts";

const { heapStats } = createRequire(import.meta.url)("bun:jsc") as {
  heapStats(): { readonly heapSize: number; readonly objectCount: number };
};

/** Returns what `make` returns, and the objects and bytes that it keeps alive. */
async function measure<T>(make: () => T) {
  // The first call compiles code, which also consists of objects.
  make();
  await collectGarbage();
  const before = heapStats();
  const made = make();
  await collectGarbage();
  const { heapSize, objectCount } = heapStats();
  return { made, objects: objectCount - before.objectCount, bytes: heapSize - before.heapSize };
}

test("recent records keep no object for each small batch, and count the memory that they keep", async () => {
  const [partitionCount, batchCount] = [20, 1_000];
  const records = spansOf([new Uint8Array(200)]);
  const limits = { recordsMax: 100, bytesMax: MIB };
  const { made, objects, bytes } = await measure(() => {
    const memory = new RecentRecordsMemory(32 * MIB);
    const caches = Array.from({ length: partitionCount }, () => new RecentRecords(memory, 4 * MIB));
    for (let offset = 0; offset < batchCount; offset += 1) {
      const input = { firstOffset: toOffset(offset), raftIndex: offset, appendTimeUs: 1, records };
      for (const recent of caches) {
        recent.add(encodeBatch(input), 1);
        recent.read(offset, limits);
      }
    }
    return { memory, caches };
  });
  assert.ok(made.caches.every((recent) => recent.has(0)));
  assert.ok(objects < (partitionCount * batchCount) / 5, `${objects} objects`);
  assert.ok(bytes < 1.1 * made.memory.bytes, `${bytes} bytes, of which ${made.memory.bytes} count`);
});

test("a producer of Kafka's protocol keeps no object for each batch that it may retry", async () => {
  const producerCount = 4_000;
  const { made, objects } = await measure(() => {
    const table = new KafkaProducerTable();
    for (let sequence = 0; sequence < 8; sequence += 1) {
      for (let number = 0; number < producerCount; number += 1) {
        const batch = { id: `f${number}`, epoch: 0, sequence, mayResume: false };
        table.appended(batch, { firstOffset: sequence, recordCount: 1, appendTimeUs: 2 ** 50 });
      }
    }
    return table;
  });
  assert.equal(made.count, producerCount);
  assert.ok(objects < 5 * producerCount, `${objects} objects`);
});
