import assert from "node:assert/strict";
import { test } from "node:test";
import { Eviction } from "../../src/raft/eviction.ts";

test("a leader with a full disk repeats a failed transfer soon, and then less often", () => {
  const eviction = new Eviction();
  const attempts = () =>
    Array.from({ length: 35 }, (_, tick) => tick).filter(
      (tick) => eviction.isDue(tick) && eviction.attempt(tick, false, 1) === "transfer",
    );
  assert.deepEqual(attempts(), [0, 2, 6, 14, 24, 34]);
  eviction.reset();
  assert.deepEqual(attempts(), [0, 2, 6, 14, 24, 34]);
});
