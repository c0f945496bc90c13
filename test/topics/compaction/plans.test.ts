import assert from "node:assert/strict";
import { test } from "node:test";
import { RANGES_MAX } from "../../../src/topics/delays/offset-ranges.ts";
import { PartitionState } from "../../../src/topics/partition-state.ts";
import { History } from "./mirror.ts";

/** A topic of 20 records, whose conditions look back on the last 8. */
function topic(): History {
  const history = new History();
  history.state.become(PartitionState.empty({ conflictWindowRecords: 8 }));
  history.append(Array.from({ length: 20 }, () => ({ key: "a", value: "1" })));
  return history;
}

/** @returns the end of the compaction afterwards */
function plan(history: History, endOffset: number): number {
  history.add({ kind: "compact", endOffset, cleanOffset: 0, marksBefore: 0 });
  return history.state.compaction.endOffset;
}

test("a replica refuses a compaction that reaches into its conflict window", () => {
  const history = topic();
  assert.equal(plan(history, 13), 0);
  assert.equal(history.state.conflictWindowStart, 12);
  assert.equal(plan(history, 12), 12);
});

test("a plan stays valid when the window grows before it is applied", () => {
  const history = topic();
  history.add({ kind: "settings", changes: { conflictWindowRecords: 100 }, cleared: [] });
  assert.equal(plan(history, 12), 12);
});

test("a plan of Kafka's schedule stays valid when the schedule ends before it is applied", () => {
  const history = topic();
  history.add({ kind: "settings", changes: { "cleanup.policy": "compact" }, cleared: [] });
  history.add({ kind: "settings", changes: {}, cleared: ["cleanup.policy"] });
  assert.equal(plan(history, 19), 19);
});

for (const isMerged of [false, true]) {
  test(`a plan may pass the copies at the start of the window, in ${isMerged ? "a merged" : "an exact"} range`, () => {
    const history = topic();
    const { copies } = history.state.delays;
    for (const offset of [11, 12, 13, 15]) copies.add(offset);
    if (isMerged) for (let at = 0; at < RANGES_MAX; at += 1) copies.add(100 + 2 * at);
    assert.equal(copies.skip(12), isMerged ? 12 : 14);
    assert.equal(plan(history, 17), 0);
    assert.equal(plan(history, 14), 14);
  });
}
