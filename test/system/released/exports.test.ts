// @tiers ci
// @runtimes node
// @needs git

// Goal: a program that imports the newest release's package can import the same from this version, under every condition.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { test } from "node:test";
import { makeDirectory, removeDirectory } from "../../support/child-process/server.ts";
import { extractRevision } from "./extract.ts";
import { PREVIOUS_RELEASE } from "./releases.ts";

/** Returns `ENTRY CONDITION` for each file of the package's exports, and `ENTRY CONDITION NAME` for what the client exports. */
async function exportsOf(root: string): Promise<Set<string>> {
  const { exports } = JSON.parse(readFileSync(join(root, "package.json"), "utf8"));
  const found = new Set<string>();
  for (const [entry, files] of Object.entries<string | Record<string, string>>(exports)) {
    for (const [condition, file] of Object.entries(
      typeof files === "string" ? { default: files } : files,
    )) {
      found.add(`${entry} ${condition}`);
      if (!/^\.\/npm\/gen\/.*\.js$/.test(file)) continue;
      for (const name of Object.keys(await import(resolve(root, file))))
        found.add(`${entry} ${condition} ${name}`);
    }
  }
  return found;
}

const { version, revision } = PREVIOUS_RELEASE;

test(`the package exports all that ${version} did`, async (t) => {
  const dir = makeDirectory("exports");
  t.after(() => removeDirectory(dir));
  extractRevision(revision, dir, ["package.json", "npm/gen"]);
  const released = await exportsOf(dir);
  assert.ok(released.has(". node connect"));
  const current = await exportsOf(".");
  assert.deepEqual(
    [...released].filter((name) => !current.has(name)),
    [],
  );
});
