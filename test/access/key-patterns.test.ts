import assert from "node:assert/strict";
import { test } from "node:test";
import { ACTIONS, GRANTS, matches, withoutGrants } from "../../src/access/grants.ts";
import { readGrants } from "../../src/access/jwt-claims.ts";
import { fillPlaceholders, keyPatternProblem } from "../../src/access/key-patterns.ts";
import { ByteReader, ByteWriter } from "../../src/base/bytes.ts";
import fc from "../support/fast-check.ts";

function filled(keys: readonly string[], claims: Readonly<Record<string, unknown>>): string[] {
  const grants = keys.map((key) => ({ key }));
  return fillPlaceholders(grants, (path) => claims[path]).map(({ key }) => key);
}

test("a key pattern is a key or a prefix, and a placeholder needs a delimiter", () => {
  const good = ["k", "u-17/*", "ü*", "{sub}", "{sub}/*", "{sub}:x*", "a/{o.id}/{sub}/*", "a$"];
  for (const pattern of good) assert.equal(keyPatternProblem(pattern), undefined, pattern);
  const malformed = ["", "*", "a*b", "a**", "$stream/*", "$*", "a\n", "\ud800", "k".repeat(257)];
  const unsafe = ["{sub}*", "{sub}x/*", "{a}{b}/*", "{}/*", "{sub/*", "a}", "{{sub}}/*"];
  for (const pattern of [...malformed, ...unsafe])
    assert.notEqual(keyPatternProblem(pattern), undefined, pattern);
});

test("a claim that is unusable grants nothing, and leaves the other grants", () => {
  const keys = ["{sub}/*", "news"];
  assert.deepEqual(filled(keys, { sub: "auth0|5f:a-b" }), ["auth0|5f:a-b/*", "news"]);
  assert.deepEqual(filled(keys, { sub: 17 }), ["17/*", "news"]);
  assert.deepEqual(filled(keys, { sub: "a$&{b}" }), ["a$&{b}/*", "news"]);
  const unusable = [undefined, "", "$stream", "a/b", "*", "a*", "\ud800", "a".repeat(1_024)];
  for (const sub of [...unusable, null, true, 1.5, ["a"], {}])
    assert.deepEqual(filled(keys, { sub }), ["news"], JSON.stringify(sub));
  assert.deepEqual(filled(["{org}:{sub}/*"], { org: "a:b", sub: "c" }), []);
  assert.deepEqual(filled(["{org}-{sub}/*"], { org: "a", sub: "b-c" }), ["a-b-c/*"]);
});

test("two values of a claim never share a key", () => {
  const text = (minLength: number) =>
    fc.string({ unit: fc.constantFrom("a", "a", "/", ":", "*"), minLength, maxLength: 3 });
  const keys = fc.subarray(["{sub}", "{sub}/*", "{sub}:*", "{sub}:a", "{sub}/a*"]);
  fc.assert(
    fc.property(keys, text(0), text(1), (patterns, one, suffix) => {
      const others = filled(patterns, { sub: one + suffix }).map((key) => key.replace(/\*$/, ""));
      const own = filled(patterns, { sub: one });
      assert.ok(!own.some((pattern) => others.some((key) => matches(pattern, key))));
    }),
    { numRuns: 2_000 },
  );
});

test("a JWT's key or group is valid only with the actions that older servers refuse", () => {
  const read = (grant: object) => readGrants({ proglog: [{ topic: "t", ...grant }] }, "proglog");
  assert.deepEqual(read({ may: "read", key: "a/*" }), [
    { actions: ACTIONS.read, topic: "t", key: "a/*" },
  ]);
  assert.deepEqual(read({ may: "work", group: "g" }), [
    { actions: ACTIONS.work, topic: "t", group: "g" },
  ]);
  for (const grant of [
    ...["consume", "produce", "manage", "work"].map((one) => ({ may: ["read", one], key: "a" })),
    ...["consume", "read"].map((one) => ({ may: ["work", one], group: "g" })),
    ...["", null, ["a"], "{sub}/*"].map((key) => ({ may: "read", key })),
    ...["", null, undefined, "G"].map((group) => ({ may: "work", group })),
  ]) {
    assert.throws(() => read(grant), RangeError, JSON.stringify(grant));
  }
});

test("a stored grant on a key has a part that older servers refuse, and is revoked by its key", () => {
  const grants = ["a", "b"].map((key) => ({ actions: ACTIONS.read, topic: "t", key }));
  const writer = new ByteWriter();
  GRANTS.write(writer, grants.slice(0, 1));
  const bytes = writer.finish();
  assert.deepEqual([...bytes], [1, 32, 1, 1, 0x74, 1, 0x61]);
  bytes[1] = ACTIONS.consume;
  assert.throws(() => GRANTS.read(new ByteReader(bytes)), /only read, append and delete/);
  const removed = [...grants.slice(0, 1), { actions: ACTIONS.read, topic: "t" }];
  assert.deepEqual(withoutGrants(grants, removed), grants.slice(1));
});
