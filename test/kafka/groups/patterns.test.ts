// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { RE2JS } from "re2js";
import { ASSIGNORS } from "../../../src/service/kafka/groups/assignors.ts";
import {
  compilePattern,
  expandedLengthOf,
  loadPatternCompiler,
} from "../../../src/service/kafka/groups/pattern-compiler.ts";
import { integerFrom, makeRandom } from "../../../src/testing/random.ts";
import { ANYONE, beatRequest, FakeCluster } from "./fake-cluster.ts";

test("an expensive pattern is refused before it is compiled, and usual ones are accepted", async (t) => {
  await loadPatternCompiler();
  const compile = t.mock.method(RE2JS, "compile");
  for (const [pattern, limit] of [
    [`(?i)[${"B-\u{1E942}".repeat(240)}]`, /ASCII/],
    ["(?si:[B-\\x{1E942}])", /ASCII/],
    [`(?:${"(a|b*)".repeat(160)}){0,1000}`, /5000 characters/],
    [`(?:${"(a|b*)".repeat(160)})\\Q\\E{0,1000}`, /5000 characters/],
    ["a{0,1000}".repeat(100), /5000 characters/],
    [`[${"\\pL".repeat(330)}]`, /32 Unicode classes/],
    ["^\\PL{900}$", /32 Unicode classes/],
  ] as const)
    assert.throws(() => compilePattern(pattern), limit);
  assert.equal(compile.mock.callCount(), 0);
  const list = Array.from({ length: 80 }, (_, at) => `${at}-topic`).join("|");
  const uuid = "^job-[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$";
  for (const pattern of [list, uuid, "(?i)orders\\..*", "[\\w.-]{1,249}", "\\pL+|é"])
    compilePattern(pattern);
  assert.equal(compile.mock.callCount(), 5);
});

test("the estimate of a pattern's length bounds the size of its program", () => {
  const random = makeRandom(2);
  const pieces = [
    "a",
    ".",
    "[ab]",
    "[)]",
    "\\)",
    "(",
    "(?:",
    "(?i)",
    ")",
    ")",
    "|",
    "*",
    "?",
    "\\Q\\E",
    "\\Q)\\E",
    "{9}",
    "{0,12}",
    "{7,}",
    "{0}",
  ];
  let validCount = 0;
  for (let round = 0; round < 6_000; round += 1) {
    const pick = () => pieces[integerFrom(random, 0, pieces.length - 1)];
    const [inner, outer] = [5, 3].map((length) => Array.from({ length }, pick).join(""));
    const pattern = `(ab${inner})${outer}`;
    let size: number;
    try {
      size = RE2JS.compile(pattern).programSize();
    } catch {
      continue;
    }
    validCount += 1;
    assert.ok(size <= 2 * expandedLengthOf(pattern) + 2, pattern);
  }
  assert.ok(validCount > 300);
});

test("matching many topics is spread over heartbeats, and a member keeps its topics meanwhile", async (t) => {
  const cluster = new FakeCluster();
  for (let at = 0; at < 30; at += 1) cluster.createTopic(`log-${at}`.padEnd(249, "x"), 1);
  // With such long names, two use up the steps of a heartbeat.
  const pattern = "a{0,505}log-.*";
  const { matches } = RE2JS.prototype;
  const tested = t.mock.method(RE2JS.prototype, "matches", function (this: RE2JS, name: string) {
    return matches.call(this, name);
  });
  let epoch = 0;
  const beat = async () => {
    const before = tested.mock.callCount();
    const request = beatRequest("a", { epoch, topicNames: [], pattern });
    const response = await cluster.coordinator.consumerHeartbeat("g", request, ANYONE);
    epoch = response.epoch;
    assert.ok(tested.mock.callCount() - before <= 3);
    return [cluster.coordinator.group("g")?.topics().size, response.heartbeatIntervalMs];
  };
  assert.deepEqual(await beat(), [2, 500]);
  for (let count = 0; count < 13; count += 1) await beat();
  assert.deepEqual([await beat(), tested.mock.callCount()], [[30, 3_000], 31]);
  cluster.failOver();
  assert.deepEqual(await beat(), [30, 500]);
});

test("balancing that is cut short is valid, and continues to the same loads", () => {
  const assign = ASSIGNORS.get("uniform") ?? assert.fail();
  const topics = [{ id: 1, partitionCount: 200 }];
  let targets = assign([{ name: "m0", topics, previous: new Set() }]);
  let rounds = 0;
  for (let work = { stepsLeft: 0 }; work.stepsLeft <= 0; rounds += 1) {
    work = { stepsLeft: 2_000 };
    const subscriberOf = (_: unknown, at: number) => ({
      name: `m${at}`,
      topics,
      previous: targets[at] ?? new Set<string>(),
    });
    targets = assign(Array.from({ length: 20 }, subscriberOf), work);
    assert.equal(new Set(targets.flatMap((one) => [...one])).size, 200);
  }
  assert.ok(rounds > 5);
  assert.deepEqual(
    targets.map(({ size }) => size),
    Array(20).fill(10),
  );
});
