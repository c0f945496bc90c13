// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { fateOf } from "../../src/raft/proposals.ts";

test("a replaced entry is applied when the same one is applied at its index, and lost when another is", () => {
  assert.equal(fateOf({ index: 5, term: 1 }, { index: 5, term: 1 }), "applied");
  assert.equal(fateOf({ index: 5, term: 1 }, { index: 5, term: 2 }), "lost");
  assert.equal(fateOf({ index: 5, term: 2 }, { index: 5, term: 1 }), "lost");
  assert.equal(fateOf({ index: 7, term: 2 }, { index: 5, term: 2 }), "open");
});

test("entries of earlier terms behind a committed one are lost", () => {
  const applied = { index: 5, term: 2 };
  assert.equal(fateOf({ index: 6, term: 1 }, applied), "lost");
  assert.equal(fateOf({ index: 6, term: 2 }, applied), "open");
  assert.equal(fateOf({ index: 6, term: 3 }, applied), "open");
  assert.equal(fateOf({ index: 7, term: 1 }, applied), "lost");
});
