// @tiers release
// @runtimes node
// @needs git curl jq openssl garage postgres pgbouncer promtool script zsh fish
// @schedule real-timers

// Goal: the CLI still does what the previous release tested. Method: its tests run unchanged with the current source.

import assert from "node:assert/strict";
import { globSync } from "node:fs";
import { test } from "node:test";
import { EXECUTABLE } from "../../../support/child-process/server.ts";
import { PREVIOUS_RELEASE } from "../../released/releases.ts";
import { ReleasedCheckout } from "./checkout.ts";

const release = PREVIOUS_RELEASE;
/** These implement internal interfaces of the source, which are not promised. */
const FAKES = ["test/support/fake-cluster.ts", "test/support/fake-topic.ts"];

test(`the CLI's tests of ${release.version} pass`, async (t) => {
  const checkout = new ReleasedCheckout("cli", release, ["src", "proto", "package.json", ...FAKES]);
  const pattern = new RegExp(process.env["ONLY"] ?? "");
  const all = globSync("test/cli/**/*.test.ts", { cwd: checkout.dir }).sort();
  const files = all.filter((file) => pattern.test(file));
  assert.notDeepEqual(files, []);
  for (const file of files) {
    await t.test(file, async () => {
      await checkout.check(file, { PROGLOG_BIN: EXECUTABLE });
    });
  }
});
