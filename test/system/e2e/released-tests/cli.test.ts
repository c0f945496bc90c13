// @tiers release
// @runtimes node
// @needs git curl jq openssl garage postgres pgbouncer promtool script zsh fish
// @schedule real-timers

// Goal: the CLI still does what the previous release tested. Method: its tests run unchanged with the current CLI and server.

import assert from "node:assert/strict";
import { globSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { EXECUTABLE } from "../../../support/child-process/server.ts";
import { PREVIOUS_RELEASE } from "../../released/releases.ts";
import { ReleasedCheckout } from "./checkout.ts";

const release = PREVIOUS_RELEASE;

/** Internal modules are not promised, so the tests keep those of their release, except for these entry points. */
const ENTRY_POINTS = [
  "test/support/in-process/cli.ts",
  "src/main.ts",
  "src/server/server.ts",
  "src/server/load-settings.ts",
];

/** The modules through which tests inject faults must be the current ones too. */
const PATCHED = [
  "src/archive/cuts/cut-writer.ts",
  "src/cluster/cuts/cuts.ts",
  "src/topics/erasure/key-eraser.ts",
  "test/cli/support/faulty-replica.ts",
];

/** Such modules that have moved since the release: the former path, the export, and the current path. */
const MOVED = [
  [
    "src/archive/folder-store.ts",
    "DirectoryStore as FolderStore",
    "src/archive/stores/directory-store.ts",
  ],
  ["src/topics/groups/groups.ts", "GroupsHandle", "src/topics/groups-handle.ts"],
] as const;

test(`the CLI's tests of ${release.version} pass`, async (t) => {
  const checkout = new ReleasedCheckout("cli", release, [...ENTRY_POINTS, ...PATCHED]);
  for (const [former, name, path] of MOVED) {
    const url = JSON.stringify(pathToFileURL(resolve(path)));
    writeFileSync(join(checkout.dir, former), `export { ${name} } from ${url};`);
  }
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
