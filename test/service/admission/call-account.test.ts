// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { Budget } from "../../../src/base/budget.ts";
import { KIB, MIB } from "../../../src/base/units.ts";
import { CallAccount } from "../../../src/service/admission/call-account.ts";
import { UnadmittedRequests } from "../../../src/service/admission/unadmitted.ts";
import type { Channel } from "../../../src/service/context.ts";

function accountIn(budget: Budget, isEndUser: boolean): CallAccount {
  return new CallAccount(budget, { owner: "", isEndUser, whose: "" });
}

test("a connection that fills the budget for open calls leaves room for others", () => {
  const budget = new Budget(4 * MIB);
  const greedy = accountIn(budget, false);
  assert.equal(greedy.add(3 * MIB, true), undefined);
  assert.match(greedy.add(1, true)?.message ?? "", /memory limit of 3145728 bytes/);
  assert.equal(accountIn(budget, false).add(100 * KIB, true), undefined);
  assert.equal(accountIn(budget, true).add(1, true)?.reason, "RATE_LIMITED");
  greedy.release(3 * MIB);
  assert.equal(budget.bytes, 100 * KIB);
});

test("without shared memory, a caller's further tails are refused, but not its appends", () => {
  const account = accountIn(
    new Budget(12 * MIB, { parent: new Budget(0), reserveBytes: 3 * MIB }),
    false,
  );
  assert.equal(account.add(2 * MIB, true), undefined);
  assert.match(`${account.add(KIB, true)?.message}`, /short of memory/);
  assert.equal(account.add(KIB, false), undefined);
});

test("one end user holds at most a quarter of the budget for open calls", () => {
  const budget = new Budget(4 * MIB);
  const user = accountIn(budget, true);
  assert.equal(user.add(MIB, false), undefined);
  assert.match(user.add(1, false)?.message ?? "", /of this user/);
  assert.equal(accountIn(budget, true).add(MIB, false), undefined);
});

test("a page that exceeds the budget resets the oldest requests, but never its own", () => {
  const budget = new Budget(100);
  const requests = new UnadmittedRequests(10, budget);
  const resets: string[] = [];
  const [first, second, third] = ["first", "second", "third"].map(
    (name) => ({ whenClosed() {}, reset: () => resets.push(name) }) as unknown as Channel,
  ) as [Channel, Channel, Channel];
  for (const channel of [first, second, third]) requests.add(channel, 30);
  requests.add(third, 60);
  assert.deepEqual(resets, ["first"]);
  requests.add(second, 500);
  assert.deepEqual([resets, budget.bytes], [["first", "third"], 500]);
});
