import assert from "node:assert/strict";
import { test } from "node:test";
import type { Caller } from "../../../src/access/caller.ts";
import { Budget } from "../../../src/base/budget.ts";
import { MIB } from "../../../src/base/units.ts";
import { BodyBudget, BodyBudgets } from "../../../src/service/admission/body-budget.ts";
import { REQUEST_LIMITS, SMALL_HOLD_BYTES } from "../../../src/service/limits.ts";
import type { Connection } from "../../../src/service/origin.ts";

const LIMITS = { ...REQUEST_LIMITS, bodyBytesMax: 1_000, connectionBodyPart: 0.5 };

function budgetsWithOthers(): BodyBudgets {
  const all = new BodyBudgets(new Budget(LIMITS.bodyBytesMax), 0.5);
  for (let count = 0; count < 8; count += 1) assert.equal(new BodyBudget(all).add(100), undefined);
  return all;
}

test("a connection that has filled its own share is told to wait for its responses", () => {
  const error = new BodyBudget(new BodyBudgets(new Budget(LIMITS.bodyBytesMax), 0.5)).add(400);
  assert.match(`${error?.message}`, /the limit is 300; wait for responses/);
});

test("a refusal names the other connections if they have lowered the limit", () => {
  const error = new BodyBudget(budgetsWithOthers()).add(100);
  assert.match(
    `${error?.message}`,
    /the limit is 50; other connections use 800 of the server's 1000/,
  );
});

test("a refusal does not name the other connections if the limit is the user's own", () => {
  const error = new BodyBudget(budgetsWithOthers(), "of this user", 10).add(20);
  assert.match(`${error?.message}`, /the limit is 10; wait for responses/);
});

test("under memory pressure, a third of the budget is left for all but small requests", () => {
  const pressure = { isHigh: false };
  const all = new BodyBudgets(new Budget(60 * MIB), 0.5, pressure);
  const add = (bytes: number) => new BodyBudget(all).add(bytes)?.message;
  assert.equal(add(10 * MIB), undefined);
  assert.equal(new BodyBudget(all).hasSpareRoom(MIB), true);

  pressure.isHigh = true;
  assert.equal(new BodyBudget(all).hasSpareRoom(MIB), false);
  assert.equal(add(10 * MIB), undefined);
  assert.equal(add(SMALL_HOLD_BYTES), undefined);
  assert.match(`${add(MIB)}`, /the limit is 20971520; the server is almost out of memory/);

  pressure.isHigh = false;
  assert.equal(add(MIB), undefined);
});

test("under memory pressure, the connections of a flood are refused, and another caller is served", () => {
  const all = new BodyBudgets(new Budget(60 * MIB), 0.5, { isHigh: true });
  const [flooding, other] = [{} as Caller, {} as Caller];
  const connect = (caller: Caller) => all.of({} as Connection, caller);
  for (let count = 0; count < 20; count += 1) assert.equal(connect(flooding).add(MIB), undefined);
  assert.equal(connect(flooding).add(MIB)?.reason, "RATE_LIMITED");

  const budget = connect(other);
  assert.equal(budget.add(2 * MIB), undefined);
  budget.release(2 * MIB);
  assert.equal(budget.add(2 * MIB), undefined);
  assert.equal(connect(other).add(MIB)?.reason, "RATE_LIMITED");
});

test("under memory pressure, a flood of many light callers gets only a third of the budget", () => {
  const all = new BodyBudgets(new Budget(60 * MIB), 0.5, { isHigh: true });
  const admitted = Array.from({ length: 40 }, () => all.of({} as Connection, {} as Caller)).filter(
    (budget) => {
      const error = budget.add(MIB);
      if (error !== undefined) budget.release(MIB);
      return error === undefined;
    },
  );
  assert.equal(admitted.length, 20);
  for (const budget of admitted) budget.release(MIB);
  assert.deepEqual([all.bytes, all.lightBytes], [0, 0]);
});
