// @tiers fast

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { contractLines } from "./contract.ts";
import { OLDEST_AND_NEWEST } from "./releases.ts";

// Goal: the scripts, configurations and dashboards that were written for a release keep working. Method: the promises of
// that release are stored as lines of text. The current version must make all of them, and may make more.

for (const { version, revision } of OLDEST_AND_NEWEST) {
  test(`nothing that ${version} promised beside its API was taken away`, async () => {
    const stored = await readFile(join(import.meta.dirname, revision, "contract.txt"), "utf8");
    const today = new Set(contractLines());
    const gone = stored
      .trimEnd()
      .split("\n")
      .filter((line) => !today.has(line));
    assert.equal(
      gone.length,
      0,
      `Since ${version} programs rely on this, and it is gone:\n\n  ${gone.join("\n  ")}\n\n` +
        "Put it back, or keep it beside what takes its place; the stored file never changes.",
    );
  });
}
