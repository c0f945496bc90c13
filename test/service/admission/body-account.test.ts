import assert from "node:assert/strict";
import { test } from "node:test";
import { Budget } from "../../../src/base/budget.ts";
import { MIB } from "../../../src/base/units.ts";
import { BodyAccount, BodyAccounts } from "../../../src/service/admission/body-account.ts";
import { REQUEST_LIMITS, SMALL_HOLD_BYTES } from "../../../src/service/limits.ts";

const LIMITS = { ...REQUEST_LIMITS, bodyBytesMax: 1_000, connectionBodyPart: 0.5 };

function budgetsWithOthers(): BodyAccounts {
  const all = new BodyAccounts(new Budget(LIMITS.bodyBytesMax), 0.5);
  for (let count = 0; count < 8; count += 1) assert.equal(new BodyAccount(all).add(100), undefined);
  return all;
}

test("a connection that has filled its own share is told to wait for its responses", () => {
  const error = new BodyAccount(new BodyAccounts(new Budget(LIMITS.bodyBytesMax), 0.5)).add(400);
  assert.match(`${error?.message}`, /the limit is 300; wait for responses/);
});

test("a refusal names the other connections if they have lowered the limit", () => {
  const error = new BodyAccount(budgetsWithOthers()).add(100);
  assert.match(
    `${error?.message}`,
    /the limit is 50; other connections use 800 of the server's 1000/,
  );
});

test("a refusal does not name the other connections if the limit is the user's own", () => {
  const error = new BodyAccount(budgetsWithOthers(), "", "of this user", 10).add(20);
  assert.match(`${error?.message}`, /the limit is 10; wait for responses/);
});

/** A budget of 60 MiB with a reserve of 21. `send` adds bytes on a new connection, and keeps them unless they are refused. */
function startWithParent(sharedBytes: number) {
  const parent = new Budget(sharedBytes);
  const all = new BodyAccounts(new Budget(60 * MIB, { parent, reserveBytes: 21 * MIB }), 0.5);
  const send = (caller: string, bytes: number) => {
    const account = new BodyAccount(all, caller);
    const error = account.add(bytes);
    if (error !== undefined) account.release(bytes);
    return error?.message;
  };
  return { all, parent, send };
}

test("when the shared memory shrinks under a flood, only the flood's large requests are refused", () => {
  const { parent, send } = startWithParent(60 * MIB);
  for (let count = 0; count < 40; count += 1) assert.equal(send("flood", MIB), undefined);
  parent.resize(0);
  assert.match(`${send("flood", MIB)}`, /the server is short of memory/);
  assert.equal(send("flood", SMALL_HOLD_BYTES), undefined);
  assert.equal(send("other", 2 * MIB), undefined);
  parent.resize(60 * MIB);
  assert.equal(send("flood", MIB), undefined);
});

test("without shared memory, many callers together get only the reserve", () => {
  const { send } = startWithParent(0);
  const errors = Array.from({ length: 40 }, (_, caller) => send(`${caller}`, MIB));
  assert.equal(errors.filter((error) => error === undefined).length, 20);
});

test("clients that can wait are held back earlier when the shared memory shrinks", () => {
  const { all, parent, send } = startWithParent(60 * MIB);
  assert.equal(send("", 10 * MIB), undefined);
  assert.equal(new BodyAccount(all).hasSpareRoom(MIB), true);
  parent.resize(0);
  assert.equal(new BodyAccount(all).hasSpareRoom(MIB), false);
});
