import assert from "node:assert/strict";
import { test } from "node:test";
import { namedTargets, targetsOfDiff } from "../../../scripts/strength/targets.ts";

test("a diff selects the added and changed lines of hand-written sources", () => {
  const diff = [
    ...["+++ src/a.ts", "@@ -3 +3 @@ f() {", "@@ -7,2 +6,0 @@", "@@ -20,0 +19,4 @@"],
    ...["+++ src/gen/b.ts", "@@ -1 +1 @@"],
    ...["+++ /dev/null", "@@ -1,9 +0,0 @@"],
  ];
  assert.deepEqual(targetsOfDiff(diff.join("\n")), [
    { path: "src/a.ts", line: 3, lastLine: 3 },
    { path: "src/a.ts", line: 19, lastLine: 22 },
  ]);
});

test("a misspelled path is an error", () => {
  assert.throws(() => namedTargets("src/archiv"), /names no hand-written TypeScript file/);
});
