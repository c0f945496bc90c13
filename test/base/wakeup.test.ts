// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { untilAborted } from "../../src/base/wakeup.ts";
import { collectGarbage } from "../support/garbage.ts";

test("an open stream does not keep the items that it has passed on, and ends at an abort", async () => {
  const references: WeakRef<object>[] = [];
  async function* source() {
    for (let count = 0; count < 10; count += 1) {
      const item = {};
      references.push(new WeakRef(item));
      yield item;
    }
    await new Promise(() => {});
  }
  const controller = new AbortController();
  const items = untilAborted(source(), controller.signal);
  for (let count = 0; count < 10; count += 1) await items.next();
  const waiting = items.next();
  await collectGarbage();
  // A suspended generator may keep its latest item.
  assert.equal(references.slice(0, -1).filter((one) => one.deref() !== undefined).length, 0);
  controller.abort(new Error("stopped"));
  await assert.rejects(waiting, /stopped/);
});
