// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { parseTestFile } from "../../../scripts/test/files.ts";
import { relatedTests } from "../../../scripts/test/related-tests.ts";

const TEXTS: Record<string, string> = {
  "test/architecture.test.ts": "",
  "test/cluster/importer.test.ts": 'import { A } from "../../src/topics/groups/dispatcher.ts";',
  "test/rpc/dispatcher.test.ts": 'import { A } from "../../src/rpc/dispatcher.ts";',
  "test/scripts/test/steps.test.ts": "",
  "test/topics/keys/sibling.test.ts": "",
  "test/topics/parent.test.ts": "",
  "test/topics/slow-dispatcher.test.ts": "",
  "test/topics/groups/beside.test.ts": "",
  "test/topics/groups/dispatcher-races.test.ts": "",
  "test/topics/groups/user.test.ts":
    'import { A } from "../../../src/topics/groups/dispatcher.ts";',
};

function related(...changed: string[]): string[] {
  const files = Object.keys(TEXTS).map((path) => parseTestFile(path, ""));
  return relatedTests(changed, files, (path) => TEXTS[path] ?? "").map(({ path }) => path);
}

test("the tests of the closest directory run first, then importers, then the enclosing directories", () => {
  assert.deepEqual(related("src/topics/groups/dispatcher.ts"), [
    "test/topics/groups/dispatcher-races.test.ts",
    "test/topics/groups/user.test.ts",
    "test/topics/groups/beside.test.ts",
    "test/cluster/importer.test.ts",
    "test/topics/slow-dispatcher.test.ts",
    "test/topics/parent.test.ts",
    "test/topics/keys/sibling.test.ts",
  ]);
});

test("a changed test runs before all others", () => {
  const [first] = related("src/rpc/server.ts", "test/topics/parent.test.ts");
  assert.equal(first, "test/topics/parent.test.ts");
});

test("a directory without tests of its own selects those of the enclosing directory", () => {
  assert.deepEqual(related("src/rpc/calls/call.ts"), ["test/rpc/dispatcher.test.ts"]);
});

test("a script selects the tests of scripts, and a document selects none", () => {
  assert.deepEqual(related("scripts/test/main.ts"), ["test/scripts/test/steps.test.ts"]);
  assert.deepEqual(related("README.md", "docs/topics/groups.md"), []);
  assert.deepEqual(related(), []);
});
