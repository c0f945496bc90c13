// @tiers fast
// @schedule own-process

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { EXCEPTIONS } from "../e2e/released-tests/exceptions.ts";
import { UPGRADE_STEPS } from "../e2e/released-tests/upgrade-steps.ts";
import { contractLines } from "./contract.ts";
import { PREVIOUS_RELEASE } from "./releases.ts";
import { REMOVALS } from "./removals.ts";

// Goal: a script, configuration or dashboard that was written for the latest release keeps working, unless the changelog has
// its upgrade step. Method: the names of that release are stored as lines of text, and compared with the current ones.

const { version, revision } = PREVIOUS_RELEASE;

test(`every name of ${version} beside its API works, or is a declared removal`, () => {
  const stored = readFileSync(join(import.meta.dirname, revision, "contract.txt"), "utf8");
  const current = new Set(contractLines());
  const released = stored.trimEnd().split("\n");
  assert.deepEqual(
    released.filter((line) => !current.has(line)),
    released.filter((line) => REMOVALS.some(({ lines }) => lines.test(line))),
    "Restore what is gone, or declare it in removals.ts if users gain by the change.",
  );
});

test(`the changelog has an upgrade note for everything that breaks a program of ${version}`, () => {
  const [unreleased = ""] = readFileSync("CHANGELOG.md", "utf8").split(`\n## ${version}\n`);
  const section = /^### Upgrade notes$(.*?)(?=^### |$(?!\n))/ms.exec(unreleased)?.[1] ?? "";
  const notes = new Set(section.match(/(?<=^- \*\*).+?(?=\*\*)/gm));
  const missing = [...REMOVALS, ...EXCEPTIONS, ...UPGRADE_STEPS].filter(
    ({ upgradeNote }) => !notes.has(upgradeNote),
  );
  assert.deepEqual(missing, []);
});
