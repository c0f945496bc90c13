// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { copyBytes, partOf } from "../../src/platform/copy-bytes.ts";

const counting = (length: number) => Uint8Array.from({ length }, (_, at) => at);

test("copyBytes copies a range between views that do not begin their buffers", () => {
  const target = new Uint8Array(8);
  copyBytes(counting(10).subarray(2), 1, 4, target.subarray(3), 1);
  assert.deepEqual([...target], [0, 0, 0, 0, 3, 4, 5, 0]);
});

test("copyBytes copies overlapping ranges in both directions, and empty ranges at the end", () => {
  const bytes = counting(6);
  copyBytes(bytes, 0, 4, bytes, 2);
  assert.deepEqual([...bytes], [0, 1, 0, 1, 2, 3]);
  copyBytes(bytes, 2, 6, bytes, 1);
  copyBytes(bytes, 6, 6, bytes, 6);
  assert.deepEqual([...bytes], [0, 0, 1, 2, 3, 3]);
});

test("partOf returns the range, and a small part does not keep its source in memory", () => {
  const source = counting(1000);
  for (const end of [3, 4, 259, 260, 1000]) {
    assert.deepEqual([...partOf(source, 3, end)], [...source.subarray(3, end)]);
  }
  assert.equal(partOf(source, 3, 103).buffer.byteLength, 100);
  assert.equal(partOf(source, 3, 903).buffer, source.buffer);
});
