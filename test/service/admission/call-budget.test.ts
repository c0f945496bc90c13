// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { KIB, MIB } from "../../../src/base/units.ts";
import { CallBudget } from "../../../src/service/admission/call-budget.ts";
import { UnadmittedRequests } from "../../../src/service/admission/unadmitted.ts";
import type { Channel } from "../../../src/service/context.ts";

test("a connection that fills the budget for open calls leaves room for others", () => {
  const budget = new CallBudget(4 * MIB, "");
  const greedy = budget.of({}, false);
  assert.equal(greedy.add(3 * MIB, true), undefined);
  assert.match(greedy.add(1, true)?.message ?? "", /memory limit of 3145728 bytes/);
  assert.equal(budget.of({}, false).add(100 * KIB, true), undefined);
  assert.equal(budget.of({}, true).add(1, true)?.reason, "RATE_LIMITED");
  greedy.release(3 * MIB);
  assert.equal(budget.bytes, 100 * KIB);
});

test("one end user holds at most a quarter of the budget for open calls", () => {
  const budget = new CallBudget(4 * MIB, "");
  const user = {};
  assert.equal(budget.of(user, true).add(MIB, false), undefined);
  assert.match(budget.of(user, true).add(1, false)?.message ?? "", /of this user/);
  assert.equal(budget.of({}, true).add(MIB, false), undefined);
});

test("a page that exceeds the budget resets the oldest requests, but never its own", () => {
  const requests = new UnadmittedRequests(10, 100);
  const resets: string[] = [];
  const [first, second, third] = ["first", "second", "third"].map(
    (name) => ({ whenClosed() {}, reset: () => resets.push(name) }) as unknown as Channel,
  ) as [Channel, Channel, Channel];
  for (const channel of [first, second, third]) requests.add(channel, 30);
  requests.add(third, 60);
  assert.deepEqual(resets, ["first"]);
  requests.add(second, 500);
  assert.deepEqual([resets, requests.bytes], [["first", "third"], 500]);
});
