// @tiers ci
// @runtimes node
// @schedule own-process

import assert from "node:assert/strict";
import { test } from "node:test";
import { MIB } from "../../../src/base/units.ts";
import { TASKS_WITHOUT_ROW } from "./tasks/reasons.ts";
import { TASK_ROWS } from "./tasks/rows.ts";
import { TaskStage } from "./tasks/stage.ts";

// The limits matrix for the background tasks of `cluster/tasks.ts`. README.md says how to add a row.

/** It includes the stage's budgets for keys, and is less than the segment's index. */
const RETAINED_BYTES_MAX = 14 * MIB;

const MEASURED = [...new Set(TASK_ROWS.map(({ task }) => task))];

test("every background task has a row, or a reason why it needs none", async (t) => {
  const { tasks } = await TaskStage.start(t, [], true);
  const covered = [...MEASURED, ...Object.values(TASKS_WITHOUT_ROW).flat()];
  assert.deepEqual(covered.toSorted(), [...new Set(tasks.map(({ name }) => name))].toSorted());
});

test("the memory of a background task does not grow with a segment", async (t) => {
  const stage = await TaskStage.start(t, MEASURED);
  await stage.fill();
  for (const { task, what, prepare } of TASK_ROWS) {
    await t.test(`${task}: ${what}`, async (row) => {
      const check = await prepare(stage);
      const cost = await stage.measure(task);
      row.diagnostic(JSON.stringify(cost));
      await check(cost);
      assert.ok(cost.retainedBytes < RETAINED_BYTES_MAX, `it retained ${cost.retainedBytes} bytes`);
    });
  }
});
