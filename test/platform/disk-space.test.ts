import assert from "node:assert/strict";
import { test } from "node:test";
import { spaceOf } from "../../src/platform/disk-space.ts";

test("blocks are counted in fragments, and in the transfer size only if there is no other unit", () => {
  const counts = { bavail: 2, blocks: 3, bsize: 1_000 };
  assert.deepEqual(spaceOf({ ...counts, frsize: 10 }), { freeBytes: 20, totalBytes: 30 });
  for (const stats of [counts, { ...counts, frsize: 0 }])
    assert.deepEqual(spaceOf(stats), { freeBytes: 2_000, totalBytes: 3_000 });
});
