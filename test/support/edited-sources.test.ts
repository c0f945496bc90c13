import assert from "node:assert/strict";
import { test } from "node:test";
import { LAST_STREAM_IDS } from "../http/http2/last-stream-ids.ts";
import { editsBelow } from "../system/sim/product/boundaries/start.ts";
import { TRUNCATIONS } from "../system/sim/product/boundaries/truncations.ts";
import { RELEASE_MUTANTS, REPLICA_MUTANTS } from "../system/sim/replicas/mutants.ts";
import { sourcesWith } from "./edited-sources.ts";

// Goal: a change of a text that slower tests replace fails in `npm test`, and not only in their tiers.

test("each text that the boundary tests replace occurs once", () => {
  sourcesWith([LAST_STREAM_IDS]);
  for (const truncation of Object.values(TRUNCATIONS))
    sourcesWith([...editsBelow(2 ** 32), truncation]);
});

test("each text that a mutant replaces occurs once", () => {
  for (const { edits } of Object.values({ ...REPLICA_MUTANTS, ...RELEASE_MUTANTS }))
    sourcesWith(edits);
});

test("an edit fails if its text is missing or ambiguous", () => {
  assert.throws(() => sourcesWith([["LICENSE", "no such text", ""]]), /occurs 0 times/);
  assert.throws(() => sourcesWith([["LICENSE", "License", ""]]), /occurs \d\d+ times/);
});
