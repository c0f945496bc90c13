// @runtimes node

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { parseTestFile } from "../../../scripts/test/files.ts";

const parse = (text: string) => parseTestFile("a.test.ts", text);

test("the first line declares the runtimes, and a file without a declaration is portable", () => {
  for (const [line, runtimes, needsOwnProcess] of [
    ["// @runtimes bun node", ["bun", "node"], false],
    ["// @runtimes bun", ["bun"], false],
    ["// @runtimes node", ["node"], false],
    ["// @runtimes bun own-process", ["bun"], true],
    ["// @runtimes node own-process", ["node"], true],
    ["// @runtimes bun node own-process", ["bun", "node"], true],
  ] as const) {
    assert.deepEqual(parse(`${line}\n\ncode`), { path: "a.test.ts", runtimes, needsOwnProcess });
  }
  assert.equal(parse("// Runs a server.\n\ncode").isPortable, true);
});

test("a malformed declaration is an error", () => {
  for (const line of [
    "// @runtimes",
    "// @runtime node",
    "// @runtimes deno",
    "// @runtimes own-process",
    "// @own-process",
    "//@Runtimes node",
    "/** @runtimes node */",
  ]) {
    assert.throws(() => parse(`${line}\n\ncode`), /a\.test\.ts:1: .* is not a valid/, line);
  }
});

test("a declaration that is misplaced, repeated or not followed by an empty line is an error", () => {
  for (const text of [
    "code\n\n// @runtimes node\n\ncode",
    "// @runtimes bun\n\n// @runtimes node\n\ncode",
    "// @runtimes node\ncode",
  ]) {
    assert.throws(() => parse(text), /must be the first line/, text);
  }
});

test("the declaration stays on the first line when Biome sorts the imports", () => {
  const [a, b] = ['import { a } from "./a.ts";\n', 'import { b } from "./b.ts";\n'];
  const fileWith = (imports: string) => `// @runtimes node\n\n${imports}\na(b);\n`;
  const sorted = execFileSync(
    "node_modules/.bin/biome",
    ["check", "--write", "--stdin-file-path=test/a.test.ts"],
    { input: fileWith(b + a), encoding: "utf8" },
  );
  assert.equal(sorted, fileWith(a + b));
});
