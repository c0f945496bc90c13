import assert from "node:assert/strict";
import { test } from "node:test";
import { forEachOf } from "../../src/base/for-each.ts";

test("results are in the order of the items, of which only some are worked on at a time", async () => {
  let [active, most] = [0, 0];
  const results = await forEachOf([9, undefined, 1, 0], 2, async (steps) => {
    active += 1;
    most = Math.max(most, active);
    for (let step = 0; step <= (steps ?? 0); step += 1) await Promise.resolve();
    active -= 1;
    return `${steps}`;
  });
  assert.deepEqual(results, ["9", "undefined", "1", "0"]);
  assert.equal(most, 2);
});

test("a failure starts no more work, and is thrown when the rest has ended", async () => {
  const ended: number[] = [];
  const all = forEachOf([0, 1, 2], 2, async (item) => {
    if (item === 0) throw new Error("first");
    await new Promise((resolve) => setImmediate(resolve));
    ended.push(item);
  });
  await assert.rejects(all, /first/);
  assert.deepEqual(ended, [1]);
});
