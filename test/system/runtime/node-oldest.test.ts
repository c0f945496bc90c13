// @tiers ci
// @runtimes node
// @schedule own-process

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { test } from "node:test";
import { outside, tailFirstRecord } from "../install/first-record.ts";
import { OLDEST_NODE, oldestNode } from "./oldest-node.ts";

/** Syntax that Node 22, the oldest that we promise, cannot read, though the newer ones can. */
const TOO_NEW: readonly (readonly [RegExp, string])[] = [
  [/^\s*(?:await )?using \w+ =/m, "explicit resource management: use try and finally"],
  [/\bimport defer\b/, "deferred imports"],
  [/\(\?[ims]+(?:-[ims]*)?:/, "modifiers within a regular expression"],
];

// The other tests run on a newer version, and the next test loads only a part of the sources.
test("no source uses syntax that Node 22 does not know", () => {
  const faults: string[] = [];
  for (const name of readdirSync("src", { recursive: true }).map(String)) {
    if (!name.endsWith(".ts")) continue;
    const text = readFileSync(join("src", name), "utf8");
    for (const [pattern, what] of TOO_NEW) {
      if (pattern.test(text)) faults.push(`${name}: ${what}`);
    }
  }
  assert.deepEqual(faults, []);
});

test("the oldest supported Node.js serves from the sources", async (t) => {
  const command = [oldestNode(), resolve("src/main.ts")] as const;
  await tailFirstRecord({ command, cwd: outside(t) }, `Node.js ${OLDEST_NODE}`);
});

test("Node runs the sources when it is told to read no types", () => {
  const args = ["--no-experimental-strip-types", "npm/proglog.js", "version"];
  const said = execFileSync(process.execPath, args, { encoding: "utf8" });
  assert.match(said, /^runtime +Node\.js /m);
});
