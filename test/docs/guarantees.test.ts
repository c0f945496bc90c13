// @runtimes node

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { anchorOf } from "../../scripts/docs/markdown.ts";
import { findTestFiles } from "../../scripts/test/files.ts";

const read = (path: string) => readFileSync(path, "utf8");

const [, ...SECTIONS] = read("docs/concepts/guarantees.md").split(/^## /m);

test("each guarantee has conditions and a test", () => {
  assert.notDeepEqual(SECTIONS, []);
  for (const section of SECTIONS) assert.match(section, /^\*\*Conditions:\*\* .*^- Test: /ms);
});

// A citation is the beginning of a test's name, with "…" for each interpolated value.
test("each cited test exists", () => {
  const files = findTestFiles();
  const stale = SECTIONS.flatMap((section) => section.match(/^- Test: .*/gm) ?? []).filter(
    (line) => {
      const [, name, path = ""] = /\[(.+?)\]\(\.\.\/\.\.\/(.+?)\)/.exec(line) ?? [];
      if (!files.some((file) => file.path === path)) return true;
      const source = read(path)
        .replaceAll(/\$\{.*?\}/g, "…")
        .replaceAll(/\s*["`]/g, '"');
      // A table-driven test has its name at the beginning of a row.
      return !source.includes(`test("${name}`) && !source.includes(`["${name}`);
    },
  );
  assert.deepEqual(stale, []);
});

test("each promise at the top of the README links to a guarantee", () => {
  const anchors = SECTIONS.map((section) => anchorOf(section.slice(0, section.indexOf("\n"))));
  const [introduction = ""] = read("README.md").split(/^## /m);
  for (const promise of introduction.match(/^- .*/gm) ?? assert.fail("It has no list")) {
    assert.ok(
      anchors.some((anchor) => promise.includes(`guarantees.md#${anchor})`)),
      promise,
    );
  }
});
