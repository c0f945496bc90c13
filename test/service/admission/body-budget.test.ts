import assert from "node:assert/strict";
import { test } from "node:test";
import { BodyBudget, BodyBudgets } from "../../../src/service/admission/body-budget.ts";
import { REQUEST_LIMITS } from "../../../src/service/limits.ts";

const LIMITS = { ...REQUEST_LIMITS, bodyBytesMax: 1_000, connectionBodyPart: 0.5 };

function budgetsWithOthers(): BodyBudgets {
  const all = new BodyBudgets(LIMITS);
  for (let count = 0; count < 8; count += 1) assert.equal(new BodyBudget(all).add(100), undefined);
  return all;
}

test("a connection that has filled its own share is told to wait for its responses", () => {
  const error = new BodyBudget(new BodyBudgets(LIMITS)).add(400);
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
