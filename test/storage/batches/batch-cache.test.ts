import assert from "node:assert/strict";
import { test } from "node:test";
import { poisoningPool } from "../../../src/base/buffer-pool.ts";
import { MIB } from "../../../src/base/units.ts";
import { BatchCache } from "../../../src/storage/batches/batch-cache.ts";
import { batchFrameAt } from "./frames.ts";

const SEGMENT = {};

function cachedAfter(offsets: number[], bytesMax: number) {
  const cache = new BatchCache(bytesMax, poisoningPool());
  for (const offset of offsets) cache.decode(SEGMENT, batchFrameAt(offset));
  return {
    bytes: cache.bytes,
    offsets: [0, 10, 20].filter((offset) => cache.find(SEGMENT, offset)),
  };
}

test("a cached batch is not decoded again", () => {
  const cache = new BatchCache(MIB);
  assert.equal(cache.decode(SEGMENT, batchFrameAt(0)), cache.decode(SEGMENT, batchFrameAt(0)));
});

test("a full cache drops the least recently used batch, but never the last one", () => {
  const { bytes } = cachedAfter([0, 10], MIB);
  assert.deepEqual(cachedAfter([0, 10, 0, 20], bytes), { bytes, offsets: [0, 20] });
  assert.deepEqual(cachedAfter([0, 10], 0), { bytes: bytes / 2, offsets: [10] });
});

test("forgetting a segment releases the memory of its batches, and keeps those of others", () => {
  const [pool, other] = [poisoningPool(), {}];
  const cache = new BatchCache(MIB, pool);
  const { byteLength } = cache.decode(SEGMENT, batchFrameAt(0)).bytes.buffer;
  const kept = cache.decode(other, batchFrameAt(0));
  cache.forget(SEGMENT);
  assert.equal(pool.freeBytes, byteLength);
  assert.equal(cache.find(SEGMENT, 0), undefined);
  assert.equal(cache.find(other, 0), kept);
});
