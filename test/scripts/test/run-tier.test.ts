// @runtimes node

import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { countSuite } from "../../../scripts/test/counts.ts";
import { History } from "../../../scripts/test/history.ts";
import { runTier, type TierRun } from "../../../scripts/test/run-tier.ts";
import { runInPhases } from "../../../scripts/test/schedule.ts";
import type { Step } from "../../../scripts/test/step.ts";

function step(name: string, script: string, options: Partial<Step> = {}): Step {
  return { name, command: ["sh", "-c", script], needs: [], schedule: "shared", ...options };
}

async function run(t: TestContext, steps: readonly Step[], options: Partial<TierRun> = {}) {
  const outputDir = mkdtempSync(join(tmpdir(), "proglog-tier-"));
  t.after(() => rmSync(outputDir, { recursive: true }));
  const historyAt = (revision?: string) => new History(join(outputDir, "history.json"), revision);
  const lines: string[] = [];
  const code = await runTier({
    ...{ tier: "ci", steps, missing: [], isStrict: false, leftOut: [], outputDir },
    history: historyAt("first"),
    print: (line) => lines.push(line),
    ...options,
  });
  return { code, lines, historyAt };
}

const WITH_GO = [step("plain", "true"), step("checker", "true", { needs: ["go"] })];

test("a missing program fails a strict run", async (t) => {
  const { code, lines } = await run(t, WITH_GO, { missing: ["go"], isStrict: true });
  assert.equal(code, 1);
  assert.equal(lines.at(-3), "Failed: checker, which needs go.");
  assert.equal(lines.at(-1), "1 passed, 1 failed");
});

test("another run names the step that it left out, and does not record it as passed", async (t) => {
  const { code, lines, historyAt } = await run(t, WITH_GO, { missing: ["go"] });
  assert.equal(code, 0);
  assert.equal(lines.at(-3), "Left out: checker, which needs go.");
  assert.equal(historyAt("first").describe("checker"), "never passed");
});

test("a known failure is repeated at the end, and does not fail the run", async (t) => {
  const script = "echo 'Known failure: a client stalls'; echo '1 passed, 0 failed'";
  const { code, lines } = await run(t, [step("clients", script, { count: countSuite })]);
  assert.equal(code, 0);
  assert.deepEqual(lines.slice(-2), ["Known failure: a client stalls", "1 passed, 0 failed"]);
});

for (const [fault, script] of Object.entries({
  "runs no test": "echo '0 passed, 0 failed'",
  "ends without its summary": "true",
  "exits with an error after its tests have passed": "echo '3 passed, 0 failed'; exit 1",
  "exits with 0 after a failed test": "echo '3 passed, 1 failed'",
})) {
  test(`a step fails if it ${fault}`, async (t) => {
    const { code, lines } = await run(t, [step("suite", script, { count: countSuite })]);
    assert.equal(code, 1);
    assert.match(lines.at(-1) ?? "", /, 1 failed$/);
  });
}

test("a step fails if its command does not exist", async (t) => {
  const { code, lines } = await run(t, [step("typo", "", { command: ["no-such-command"] })]);
  assert.equal(code, 1);
  assert.match(lines.join("\n"), /no-such-command ENOENT/);
});

test("a step cannot use a program that it has not declared", async (t) => {
  const { code, lines } = await run(t, [step("undeclared", "openssl version")]);
  assert.equal(code, 1);
  assert.match(lines.join("\n"), /used openssl without declaring it/);
});

test("no test runs after a failed build", async (t) => {
  const { lines } = await run(t, [step("a", "true"), step("b", "false", { schedule: "build" })]);
  assert.deepEqual(lines.slice(-2), [
    "Left out: all tests, because the build failed.",
    "0 passed, 1 failed",
  ]);
});

test("a step counts as passed only at its revision, and only until it fails", async (t) => {
  const { historyAt } = await run(t, [step("good", "true"), step("bad", "false")]);
  const [first, second] = [historyAt("first"), historyAt("second")];
  assert.deepEqual([first.hasPassed("good"), first.hasPassed("bad")], [true, false]);
  assert.equal(second.hasPassed("good"), false);
  assert.equal(historyAt(undefined).hasPassed("unknown"), false);
  second.record("good", false);
  assert.equal(first.hasPassed("good"), false);
  assert.equal(second.describe("good"), "failed at second, last passed at first");
});

test("background steps yield to steps with real timers, and are busy steps if there are none", async () => {
  const seenIn = async (...schedules: Step["schedule"][]) => {
    const steps = schedules.map((schedule) => step(schedule, "", { schedule }));
    const running = new Set<Step>();
    const seen: string[] = [];
    await runInPhases(steps, 2, async (one, yields) => {
      seen.push(
        [...running.add(one)].map(({ name }) => name).join("+") + (yields ? " yields" : ""),
      );
      await Promise.resolve();
      return running.delete(one);
    });
    return seen;
  };
  assert.deepEqual(await seenIn("background", "alone", "real-timers", "shared"), [
    "shared",
    "real-timers",
    "real-timers+background yields",
    "alone",
  ]);
  assert.deepEqual(await seenIn("background", "shared"), ["background", "background+shared"]);
});

test("steps with real timers never run beside busy ones, and a step that runs alone has no neighbour", async () => {
  const schedules = ["alone", "real-timers", "shared", "build"] as const;
  const steps = [...schedules, ...schedules].map((schedule) => step(schedule, "", { schedule }));
  const running = new Set<Step>();
  const seen: string[] = [];
  await runInPhases(steps, 2, async (one) => {
    seen.push([...running.add(one)].map(({ name }) => name).join("+"));
    await Promise.resolve();
    return running.delete(one);
  });
  assert.deepEqual(seen, [
    "build",
    "build+build",
    "shared",
    "shared+shared",
    "real-timers",
    "real-timers+real-timers",
    "alone",
    "alone",
  ]);
});
