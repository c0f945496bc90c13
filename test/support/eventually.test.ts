// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { eventually, succeeds } from "./eventually.ts";

const SHORT = { deadlineMs: 20 };

test("a check is repeated until it has a value, which may be zero", async () => {
  const values = [false, undefined, new Error("Not yet"), 0, 1];
  assert.equal(await eventually("a number", async () => values.shift()), 0);
});

test("a check is repeated until it has the wanted value", async () => {
  let count = 0;
  assert.equal(await eventually("three checks", () => ++count, { is: 3 }), 3);
});

test("the deadline reports what was awaited and the last value", async () => {
  await assert.rejects(
    eventually("two readers", () => 1, { ...SHORT, is: 2 }),
    { message: "Waited 20 ms for two readers. The last value was 1, not 2." },
  );
});

test("the deadline ends a check that hangs", async () => {
  await assert.rejects(
    eventually("a response", () => new Promise(() => {}), SHORT),
    /The first check did not return/,
  );
});

test("an error ends the wait at once, unless the work is to be repeated", async () => {
  const work = () => assert.fail("The disk is full");
  await assert.rejects(eventually("an append", work), { message: "The disk is full" });
  await assert.rejects(
    eventually("an append", succeeds(work), SHORT),
    /Waited 20 ms for an append.*The disk is full/s,
  );
});
