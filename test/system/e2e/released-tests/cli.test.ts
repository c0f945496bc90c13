// @tiers release
// @runtimes node
// @needs git curl jq openssl garage postgres pgbouncer promtool script zsh fish
// @schedule real-timers

// Goal: the CLI still does what the previous release tested. Method: its tests run with the current CLI and server.

import assert from "node:assert/strict";
import { globSync } from "node:fs";
import { test } from "node:test";
import { EXECUTABLE } from "../../../support/child-process/server.ts";
import { PREVIOUS_RELEASE } from "../../released/releases.ts";
import { ReleasedCheckout } from "./checkout.ts";
import { applyUpgradeSteps } from "./upgrade-steps.ts";

const release = PREVIOUS_RELEASE;
const FILES_AT_ONCE = 3;

/** Internal modules are not promised, so the tests keep those of their release, except for these entry points. */
const ENTRY_POINTS = [
  "test/support/in-process/cli.ts",
  "src/main.ts",
  "src/server/server.ts",
  "src/server/load-settings.ts",
];

/** The tests run with the packages of this checkout, and this module adapts one of them. */
const FAST_CHECK = "test/support/fast-check.ts";

/** Tests that replace a part of the product from within, which they cannot do in another version. */
const SKIPPED_FILES = ["test/cli/replica-recipes.test.ts", "test/cli/unarchived-deletion.test.ts"];
const SKIPPED_TESTS: Readonly<Record<string, RegExp>> = {
  "test/cli/cut-choice.test.ts":
    /deleted during a backup|repeats its cut|knows nothing|unavailable partition|fell between|without the groups/,
  "test/cli/groups.test.ts": /^a failed consumer group does not look healthy/,
  // This one expects one outcome of a race between an acknowledgement and the loss of its connection.
  "test/cli/streams.test.ts": /does not make the command wait for its server/,
};

test(`the CLI's tests of ${release.version} pass`, { concurrency: FILES_AT_ONCE }, async (t) => {
  const checkout = new ReleasedCheckout("cli", release, [...ENTRY_POINTS, FAST_CHECK, "proto"]);
  applyUpgradeSteps(checkout.dir);
  const pattern = new RegExp(process.env["ONLY"] ?? "");
  const all = globSync("test/cli/**/*.test.ts", { cwd: checkout.dir }).sort();
  const files = all.filter((file) => pattern.test(file) && !SKIPPED_FILES.includes(file));
  assert.notDeepEqual(files, []);
  const check = async (file: string) =>
    void (await checkout.check(file, { PROGLOG_BIN: EXECUTABLE }, SKIPPED_TESTS[file]));
  await Promise.all(files.map((file) => t.test(file, () => check(file))));
});
