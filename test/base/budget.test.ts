// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { Budget } from "../../src/base/budget.ts";
import { makeRandom } from "../support/prng.ts";

/** A budget of 100 bytes, and the names of the requests that have got memory, in order. */
function start() {
  const budget = new Budget(100);
  const granted: string[] = [];
  const ask = (caller: string, name: string, bytes: number) => {
    const grant = () => void granted.push(name);
    if (!budget.tryTake(caller, bytes, 1))
      return budget.enqueue(caller, { bytes, weight: 1, grant });
    grant();
    return () => {};
  };
  return { ask, budget, granted };
}

test("one caller gets half of the budget, and cannot keep another one waiting", () => {
  const { ask, budget, granted } = start();
  for (const name of ["a1", "a2", "a3"]) ask("a", name, 20);
  ask("b", "b1", 50);
  assert.deepEqual(granted, ["a1", "a2", "b1"]);
  budget.release("b", 50);
  budget.release("a", 20);
  assert.deepEqual(granted.slice(3), ["a3"]);
});

test("a request above the budget is served alone, and smaller ones of its caller do not overtake it", () => {
  const { ask, budget, granted } = start();
  ask("a", "small", 10);
  ask("a", "huge", 500);
  ask("a", "later", 10);
  budget.release("a", 10);
  ask("b", "other", 10);
  assert.deepEqual(granted, ["small", "huge"]);
  budget.release("a", 500);
  assert.deepEqual(granted.slice(2).toSorted(), ["later", "other"]);
});

test("callers take turns", () => {
  const { ask, budget, granted } = start();
  ask("first", "all", 100);
  for (const name of ["a1", "a2", "a3", "b1", "b2"]) ask(name.charAt(0), name, 10);
  budget.release("first", 100);
  assert.deepEqual(granted, ["all", "a1", "b1", "a2", "b2", "a3"]);
});

test("a request that stops waiting lets the next one begin", () => {
  const { ask, budget, granted } = start();
  ask("a", "held", 10);
  const leave = ask("a", "huge", 90);
  ask("a", "next", 10);
  leave();
  assert.deepEqual(granted, ["held", "next"]);
  assert.equal(budget.bytes, 20);
});

test("a claim that waits for the parent is granted when a sibling returns memory, or the parent grows", () => {
  const parent = new Budget(50);
  const child = () => new Budget(100, { parent, reserveBytes: 30 });
  const [first, second] = [child(), child()];
  first.add("a", 70);
  second.add("a", 20);
  assert.deepEqual([parent.bytes, second.tryTake("a", 10)], [50, false]);
  for (const bytes of [10, 5]) second.enqueue("a", { bytes, grant() {} });
  first.release("a", 10);
  assert.equal(second.bytes, 30);
  parent.resize(55);
  assert.equal(second.bytes, 35);
});

test("children never hold more than their reserves and their parent, and grant every claim in the end", () => {
  const random = makeRandom(1);
  const below = (count: number) => Math.floor(random() * count);
  const parent = new Budget(100);
  const children = [1, 2, 3].map(() => new Budget(120, { parent, reserveBytes: 30 }));
  const releases: (() => void)[] = [];
  for (let step = 0; step < 5_000; step += 1) {
    const [child = assert.fail(), owner, bytes] = [children[below(3)], below(5), 1 + below(20)];
    const grant = () => releases.push(() => child.release(owner, bytes));
    if (below(2) === 0) releases.splice(below(releases.length), 1)[0]?.();
    else if (child.tryTake(owner, bytes, 1)) grant();
    else child.enqueue(owner, { bytes, weight: 1, grant });
    assert.ok(children.reduce((sum, one) => sum + one.bytes, 0) <= 100 + 3 * 30);
  }
  for (const release of releases) release();
  for (const { bytes, hasWaiting } of [parent, ...children])
    assert.deepEqual([bytes, hasWaiting], [0, false]);
});
