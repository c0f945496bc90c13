// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTick } from "node:timers/promises";
import { PART_BYTES } from "../../src/archive/format/heads.ts";
import { UploadTurns } from "../../src/cluster/backup/upload-turns.ts";

test("large uploads alternate part by part, with two parts in memory at most", async () => {
  const turns = new UploadTurns();
  const order: string[] = [];
  let [held, heldMax] = [0, 0];
  const upload = (name: string, partCount: number) =>
    turns.run(async (nextTurn) => {
      for (let left = partCount; left > 0; left -= 1) {
        await nextTurn(left * PART_BYTES);
        order.push(name);
        held += 1;
        heldMax = Math.max(heldMax, held);
        await nextTick();
        held -= 1;
      }
    });
  await Promise.all([upload("a", 3), upload("b", 3), upload("c", 1), upload("d", 1)]);
  assert.equal(order.join(""), "abcdabab");
  assert.equal(heldMax, 2);
});

test("a small upload does not wait for large ones, however many are queued", async () => {
  const turns = new UploadTurns();
  for (let count = 0; count < 20; count += 1) {
    void turns.run((nextTurn) => nextTurn(PART_BYTES).then(() => new Promise(() => {})));
  }
  assert.equal(await turns.run((nextTurn) => nextTurn(100).then(() => "done")), "done");
});
