// @runtimes bun

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { test } from "node:test";
import { AbortSource } from "../../src/base/abortable.ts";
import { ProglogError } from "../../src/base/errors.ts";

interface Collector {
  edenGC(): void;
  fullGC(): void;
  heapStats(): { readonly objectCount: number };
}

test("an abort calls the remaining listeners once, in the order of their arrival", () => {
  const source = new AbortSource();
  const called: number[] = [];
  const listen = (id: number) => source.whenAborted(() => void called.push(id));
  const leaves = [0, 1, 2, 3, 4].map(listen);
  // Leaving again must not disturb the former neighbours.
  for (const id of [1, 2, 1, 4]) leaves[id]?.();
  listen(5);
  source.abort(new ProglogError("CANCELED", "first"));
  source.abort(new ProglogError("CANCELED", "second"));
  listen(6)();
  for (const leave of leaves) leave();
  assert.deepEqual(called, [0, 3, 5, 6]);
  assert.equal(source.reason?.message, "first");
});

test("the listeners that have left an old source do not survive a minor garbage collection", () => {
  const collector: Collector = createRequire(import.meta.url)("bun:jsc");
  const source = new AbortSource();
  const leaves: (() => void)[] = [];
  const churn = (count: number) => {
    for (let id = 0; id < count; id += 1) {
      leaves.push(source.whenAborted(() => id));
      if (leaves.length > 3) leaves.shift()?.();
    }
  };
  const count = 20_000;
  churn(count);
  collector.fullGC();
  const before = collector.heapStats().objectCount;
  churn(count);
  collector.edenGC();
  const survivorCount = collector.heapStats().objectCount - before;
  assert.ok(survivorCount < count / 4, `${survivorCount} objects have survived`);
});
