import assert from "node:assert/strict";
import { test } from "node:test";
import {
  ACTION_NAMES,
  type Action,
  actionsOf,
  type Grant,
  GrantSet,
  isTopicPattern,
  namesOf,
} from "../../src/access/grants.ts";
import fc from "../support/fast-check.ts";

const grant = (topic: string, ...actions: Action[]): Grant => ({
  actions: actionsOf(actions),
  topic,
});

test("a grant on the beginning of names is no grant on what only resembles it", () => {
  const grants = new GrantSet([grant("orders-eu*", "consume"), grant("log", "produce")]);
  const consumed = ["orders-eu", "orders-eu-1", "orders", "orders-e", "xorders-eu", "log", "*"];
  assert.deepEqual(
    consumed.filter((topic) => grants.allows("consume", topic)),
    ["orders-eu", "orders-eu-1"],
  );
  assert.equal(grants.allows("produce", "log"), true);
  assert.equal(grants.allows("produce", "logs"), false);
  assert.equal(grants.allows("consume"), false);
  assert.equal(grants.allowsSomewhere("consume"), true);
  assert.equal(grants.allowsSomewhere("manage"), false);
  assert.equal(grants.allowsAny("log"), true);
  assert.equal(grants.allowsAny("lo"), false);
});

test("an administrator may do everything, others only what they were given", () => {
  const administrator = new GrantSet([grant("*", "admin")]);
  const monitor = new GrantSet([grant("*", "monitor")]);
  for (const action of ACTION_NAMES) {
    assert.equal(administrator.allows(action, "any"), true);
    assert.equal(monitor.allows(action, "any"), action === "monitor");
    assert.equal(new GrantSet([]).allows(action, "any"), false);
  }
});

// Goal: the tables decide as the words say. Method: a twin that looks at each grant.
test("grants decide as one would by reading them", () => {
  const letters = fc.string({ unit: fc.constantFrom("a", "b", "-"), minLength: 1, maxLength: 4 });
  const topic = fc.oneof(
    letters,
    letters.map((name) => `${name}*`),
    fc.constant("*"),
  );
  const action = fc.constantFrom<Action>("produce", "consume", "manage");
  const grants = fc.array(fc.tuple(topic, action), { maxLength: 8 });
  fc.assert(
    fc.property(grants, letters, action, (given, name, wanted) => {
      const set = new GrantSet(given.map(([on, what]) => grant(on, what)));
      const fits = (on: string) =>
        on.endsWith("*") ? name.startsWith(on.slice(0, -1)) : on === name;
      const allowed = given.some(([on, what]) => what === wanted && fits(on));
      assert.equal(set.allows(wanted, name), allowed);
    }),
  );
});

test("topics are named as they may be called, with a star at the end or alone", () => {
  for (const good of [
    "*",
    "a",
    "orders",
    "orders*",
    "orders-*",
    "a.b_c*",
    "_Orders-",
    "_*",
    "a".repeat(249),
  ]) {
    assert.equal(isTopicPattern(good), true, good);
  }
  for (const bad of [
    "",
    "**",
    "*a",
    "a*b",
    "orders~0",
    "orders~*",
    "_cluster",
    "a b",
    "a\n",
    "ä",
  ]) {
    assert.equal(isTopicPattern(bad), false, bad);
  }
  assert.equal(isTopicPattern(`${"a".repeat(249)}*`), false);
});

test("actions have names", () => {
  assert.deepEqual(namesOf(actionsOf(["manage", "produce"])), ["produce", "manage"]);
});
