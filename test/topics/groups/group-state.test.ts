// @tiers ci release

import assert from "node:assert/strict";
import { test } from "node:test";
import { seedsFromEnv } from "../../support/prng.ts";
import { isAtLeast } from "../../support/tier.ts";
import { counts, GroupWorld } from "./group-world.ts";

const seeds = seedsFromEnv(isAtLeast("release") ? 100 : 34);

for (const seed of seeds) {
  test(`a group keeps its promises, whatever fails: seed ${seed}`, () =>
    new GroupWorld(seed).run());
}

test("the worlds above had everything in them", () => {
  if (process.env["SEED"] !== undefined) return;
  for (const what of [
    "delivered",
    "again",
    "one per lane",
    "lost",
    "repeated",
    "moves",
    "crashes",
    "fail-overs",
    "left behind",
    "suspects",
    "exempt keys",
    "pauses",
    "turns of keys",
  ]) {
    assert.ok((counts.get(what) ?? 0) > seeds.length / 2, `${what}: ${counts.get(what)}`);
  }
});
