import assert from "node:assert/strict";
import { test } from "node:test";
import { readCasbinPolicy } from "../../src/access/casbin-policy.ts";

/** Those of the book "Distributed Services with Go". */
const MODEL = `
# Request definition
[request_definition]
r = sub, obj, act

# Policy definition
[policy_definition]
p = sub, obj, act

# Policy effect
[policy_effect]
e = some(where (p.eft == allow))

# Matchers
[matchers]
m = r.sub == p.sub && r.obj == p.obj && r.act == p.act
`;

const WITH_ROLES = MODEL.replace(
  "[policy_effect]",
  "[role_definition]\ng = _, _\n[policy_effect]",
).replace("r.sub == p.sub", "g(r.sub, p.sub)");

test("the book's model and policy work unchanged", async () => {
  const policy = await readCasbinPolicy(MODEL, "p, root, *, produce\np, root, *, consume");
  assert.equal(policy.allows("root", "produce", "orders"), true);
  assert.equal(policy.allows("root", "consume", "orders"), true);
  assert.equal(policy.allows("root", "manage", "orders"), false);
  assert.equal(policy.allows("nobody", "produce", "orders"), false);
});

test("a rule for a topic is one for that topic, with either way to decide", async () => {
  const rules = "# who may what\r\n\r\np, reader, orders, consume\r\np, root, *, admin\r\n";
  for (const model of [MODEL, WITH_ROLES]) {
    const policy = await readCasbinPolicy(model, rules);
    assert.equal(policy.allows("reader", "consume", "orders"), true);
    assert.equal(policy.allows("reader", "consume", "orders-eu"), false);
    assert.equal(policy.allows("reader", "consume", undefined), false);
    assert.equal(policy.allows("root", "admin", undefined), true);
  }
});

test("a rule that denies a topic counts before one that allows all", async () => {
  const model = MODEL.replace("p = sub, obj, act", "p = sub, obj, act, eft").replace(
    "e = some(where (p.eft == allow))",
    "e = some(where (p.eft == allow)) && !some(where (p.eft == deny))",
  );
  const rules = "p, root, *, consume, allow\np, root, salaries, consume, deny";
  const policy = await readCasbinPolicy(model, rules);
  assert.equal(policy.allows("root", "consume", "orders"), true);
  assert.equal(policy.allows("root", "consume", "salaries"), false);
});

test("an answer for one caller is never that for another, whatever they are called", async () => {
  const model = MODEL.replace("r.obj == p.obj", "keyMatch(r.obj, p.obj)");
  const policy = await readCasbinPolicy(model, "p, Doe, orders*, consume");
  assert.equal(policy.allows("Doe", "consume", "orders Jane"), true);
  assert.equal(policy.allows("Jane Doe", "consume", "orders"), false);
});

test("roles are followed, as Casbin does", async () => {
  const policy = await readCasbinPolicy(WITH_ROLES, "p, writers, *, produce\ng, alice, writers");
  assert.equal(policy.allows("alice", "produce", "orders"), true);
  assert.equal(policy.allows("bob", "produce", "orders"), false);
});

test("names may hold what separates values", async () => {
  const policy = await readCasbinPolicy(MODEL, 'p, "Doe, John", orders, consume');
  assert.equal(policy.allows("Doe, John", "consume", "orders"), true);
  assert.equal(policy.allows("Doe", "consume", "orders"), false);
});

test("a slip is told with its place, and lets nobody in", async () => {
  const refused: readonly (readonly [string, RegExp])[] = [
    ["p, root, *", /^line 1 of the policy .* expected 3 values, got 2: p, root, \*$/],
    [
      "p, root, *, produce\nx, a, *, consume",
      /^line 2 of the policy .* does not begin with a rule type/,
    ],
    ["p, root, *, produce, deny", /expected 3 values, got 4/],
    ["p, root, *, prodcue", /unknown action "prodcue"; expected one of produce, consume/],
  ];
  for (const [rules, message] of refused) {
    await assert.rejects(readCasbinPolicy(MODEL, rules), { name: "RangeError", message });
  }
  await assert.rejects(readCasbinPolicy("[matchers]\nm = true", "p, root, *, produce"), {
    message: /^the model cannot be parsed: missing required sections/,
  });
});

const ALLOW = "some(where (p.eft == allow))";
const DENY = "!some(where (p.eft == deny))";

function withEffect(effect: string): string {
  return MODEL.replace("p = sub, obj, act", "p = sub, obj, act, eft").replace(ALLOW, effect);
}

test("a column or a rule that looks like a restriction and would be ignored is refused", async () => {
  const both = withEffect(`${ALLOW} && ${DENY}`);
  const withKey = MODEL.replace("p = sub, obj, act", "p = sub, obj, act, key");
  const withSecond = both.replace("[policy_effect]", "p2 = sub, obj, act, eft\n[policy_effect]");
  const byPattern = MODEL.replace("r.obj == p.obj", "regexMatch(r.obj, p.obj)");
  const refused: readonly (readonly [string, string, RegExp])[] = [
    [withKey, "p, ann, orders, consume, user-17", /does not use p\.key/],
    [MODEL.replace("r.obj == p.obj && ", ""), "p, ann, orders, consume", /does not use p\.obj/],
    [byPattern, "p, ann, , consume", /^line 1 .* its value for p\.obj is empty/],
    [both, "p, ann, salaries, consume, ", /its value for p\.eft is empty/],
    [both, "p, ann, salaries, consume, Deny", /its effect must be allow or deny/],
    [both, "p, ann, salaries, comsume, deny", /it denies an unknown action/],
    [both, "p, ann, salaries*, consume, deny", /can never match a topic/],
    [both, "p, ann, salaries~0, consume, deny", /can never match a topic/],
    [withEffect(ALLOW), "p, ann, salaries, consume, deny", /ignores deny rules/],
    [withSecond, "p2, ann, salaries, consume, deny", /only rules of type p are evaluated/],
  ];
  for (const [model, rules, message] of refused) {
    await assert.rejects(readCasbinPolicy(model, rules), { name: "RangeError", message });
  }
});

test("rules may deny by patterns, priorities and expressions if the model evaluates them", async () => {
  const both = withEffect(`${ALLOW} && ${DENY}`);
  const models: readonly (readonly [string, string])[] = [
    [
      both
        .replace("r.obj == p.obj", "keyMatch(r.obj, p.obj)")
        .replace("r.act == p.act", '(r.act == p.act || p.act == "*")'),
      "p, ann, *, *, allow\np, ann, sal*, *, deny",
    ],
    [
      withEffect("priority(p.eft) || deny").replace("p = sub", "p = priority, sub"),
      "p, 2, ann, *, consume, allow\np, 1, ann, salaries, consume, deny",
    ],
    [
      both.replace("p = sub", "p = rule, sub").replace("r.sub == p.sub", "eval(p.rule)"),
      "p, r.sub == p.sub, ann, *, consume, allow\np, r.sub == p.sub, ann, salaries, consume, deny",
    ],
  ];
  for (const [model, rules] of models) {
    const policy = await readCasbinPolicy(model, rules);
    assert.equal(policy.allows("ann", "consume", "orders"), true, rules);
    assert.equal(policy.allows("ann", "consume", "salaries"), false, rules);
  }
});

test("a rule that denies all topics applies in a model that allows by default", async () => {
  const rules = "p, guest, *, consume, deny\np, ann, salaries, consume, deny";
  const policy = await readCasbinPolicy(withEffect(DENY), rules);
  assert.equal(policy.allows("guest", "consume", "orders"), false);
  assert.equal(policy.allows("ann", "consume", "salaries"), false);
  assert.equal(policy.allows("ann", "consume", "orders"), true);
});
