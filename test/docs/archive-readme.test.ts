import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

// Goal: the README in the release's archives installs what the guide does, whose commands another test runs.

test("the archives' README has the guide's commands and versions", () => {
  const guide = readFileSync("docs/guides/connect.md", "utf8").split("\n");
  const readme = readFileSync("scripts/release/archive-readme.md", "utf8");
  const commands = readme.match(/^np[mx] .*/gm) ?? assert.fail("It has no such commands");
  assert.deepEqual(
    commands.filter((line) => !guide.includes(line.replace("main.js", "main.ts"))),
    [],
  );
});
