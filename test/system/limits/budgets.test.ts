// @tiers ci
// @runtimes node
// @schedule own-process

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { LogService } from "../../../src/gen/proglog/v1/log_service_pb.ts";
import { eventually } from "../../support/eventually.ts";
import { TESTED_ELSEWHERE } from "./budgets/elsewhere.ts";
import { BUDGET_NAMES, listBudgets } from "./budgets/inventory.ts";
import { KAFKA_ROWS } from "./budgets/kafka-rows.ts";
import { REQUEST_ROWS } from "./budgets/request-rows.ts";
import { type Stage, startStage, type Trial } from "./budgets/row.ts";
import { STATE_ROWS } from "./budgets/state-rows.ts";

// The limits matrix checks that the budgets count all memory. This file checks what clients see when a budget is full.

const ROWS = [...KAFKA_ROWS, ...STATE_ROWS, ...REQUEST_ROWS];
const ADDED_MAX = 2_000;

/** The gauges of the bytes in use, by the names of their budgets. */
async function readGauges({ admin, url }: Stage): Promise<Map<string, number>> {
  const text = await (await fetch(`${url}/metrics`, { headers: admin })).text();
  const lines = text.matchAll(/^proglog_memory_budget_used_bytes\{budget="(\w+)"\} (\S+)$/gm);
  return new Map(Array.from(lines, ([, name = "", bytes]) => [name, Number(bytes)]));
}

test("every budget of the server has a gauge and a row", async (t) => {
  const gauges = await readGauges(await startStage(t, {}));
  assert.deepEqual([...gauges.keys()].toSorted(), BUDGET_NAMES.toSorted());
  const covered = [
    ...ROWS.flatMap(({ covers }) => covers),
    ...TESTED_ELSEWHERE.flatMap(([covers]) => covers),
  ];
  assert.deepEqual(covered.toSorted(), listBudgets().toSorted());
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
    const gauges = await readGauges(stage);
    for (const name of row.covers) assert.notEqual(gauges.get(name), 0, `the gauge of ${name}`);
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
