// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { IndexedSet } from "../../src/base/indexed-set.ts";

const itemsOf = (count: number) => Array.from({ length: count }, (_, id) => ({ id, index: -1 }));

test("an IndexedSet has the same items as a Set after any additions and deletions", () => {
  const steps = fc.array(fc.tuple(fc.constantFrom("add", "delete"), fc.nat(7)));
  fc.assert(
    fc.property(steps, (changes) => {
      const items = itemsOf(8);
      const indexed = new IndexedSet<(typeof items)[number]>();
      const expected = new Set<(typeof items)[number]>();
      for (const [change, id] of changes) {
        const item = items[id] ?? assert.fail();
        indexed[change](item);
        expected[change](item);
      }
      assert.equal(indexed.size, expected.size);
      assert.deepEqual(new Set(indexed), expected);
    }),
    { seed: 35 },
  );
});

test("an iteration skips the items that are deleted before their turn, and no others", () => {
  const items = itemsOf(4);
  const set = new IndexedSet<(typeof items)[number]>();
  for (const item of items) set.add(item);
  const seen: number[] = [];
  for (const item of set) {
    seen.push(item.id);
    set.delete(item);
    set.delete(items[2] ?? assert.fail());
  }
  assert.deepEqual(seen, [0, 1, 3]);
});
