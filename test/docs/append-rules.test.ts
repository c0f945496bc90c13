// @runtimes node

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { SCENARIOS } from "../system/clients/scenarios/cases/all.ts";

test("each append rule names a scenario of its own, which runs for every library", () => {
  const named = readFileSync("docs/internals/append-rules.md", "utf8")
    .split("\n")
    .filter((line) => line.startsWith("|"))
    .map((row) => row.split("|").at(-2)?.trim())
    .filter((cell) => cell !== "Scenario" && cell !== "---");
  assert.notEqual(named.length, 0, "The page has no rules");
  const unused = new Set<unknown>(SCENARIOS.filter((one) => !one.isMixed).map(({ name }) => name));
  for (const name of named) {
    assert.ok(unused.delete(name), `"${name}" is not a scenario, or an earlier rule names it`);
  }
});
