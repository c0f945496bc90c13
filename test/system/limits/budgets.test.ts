// @tiers ci
// @runtimes node
// @schedule own-process

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { LogService } from "../../../src/gen/proglog/v1/log_service_pb.ts";
import { eventually } from "../../support/eventually.ts";
import { TESTED_ELSEWHERE, UNTESTED_INSTANCES } from "./budgets/elsewhere.ts";
import { listBudgets } from "./budgets/inventory.ts";
import { KAFKA_ROWS } from "./budgets/kafka-rows.ts";
import { REQUEST_ROWS } from "./budgets/request-rows.ts";
import { startStage, type Trial } from "./budgets/row.ts";
import { STATE_ROWS } from "./budgets/state-rows.ts";

// The limits matrix checks that the budgets count all memory. This file checks what clients see when a budget is full.

const ROWS = [...KAFKA_ROWS, ...STATE_ROWS, ...REQUEST_ROWS];
const ADDED_MAX = 2_000;

test("every budget of the server has a row", async (t) => {
  const { server } = await startStage(t, {});
  const covered = [
    ...ROWS.flatMap(({ covers }) => covers),
    ...TESTED_ELSEWHERE.flatMap(([covers]) => covers),
    ...UNTESTED_INSTANCES,
  ];
  assert.deepEqual(covered.toSorted(), listBudgets(server.budgets).toSorted());
  for (const [, file, title] of TESTED_ELSEWHERE) {
    const source = readFileSync(new URL(`../../${file}.test.ts`, import.meta.url), "utf8");
    assert.ok(source.includes(title), `${file} has no test "${title}"`);
  }
});

/** Adds work until the limit refuses some. @returns how much was admitted */
async function fill(add: Trial["add"], limit: RegExp): Promise<number> {
  for (let count = 0; count < ADDED_MAX; count += 1) {
    const refusal = await add(count);
    if (refusal === undefined) continue;
    assert.match(refusal, limit);
    return count;
  }
  return assert.fail("nothing was refused");
}

for (const row of ROWS) {
  test(`the limit on ${row.name} refuses only new work, and is named`, async (t) => {
    const stage = await startStage(t, row);
    const trial = await row.begin(stage);
    const count = await fill(trial.add, row.limit);
    assert.ok(count > 0, "nothing was admitted");
    if (trial.addExternally !== undefined) {
      // A new connection gets a part of what is left. With a budget of its own, it would get as much as the first.
      const more = await fill(trial.addExternally, row.limit);
      assert.ok(more < count, `the external listener admitted ${more} after ${count}`);
    }

    const bystander = stage.rpc(LogService, await stage.token("bystander"));
    await bystander.produce({ topic: "default", records: [{}] });
    assert.equal((await bystander.consume({ topic: "default" })).records.length, 1);
    await trial.other?.();

    await trial.finish();
    if (trial.staysFull) return;
    await eventually("room for new work", async () => (await trial.add(count + 1)) ?? "ok", {
      is: "ok",
    });
  });
}
