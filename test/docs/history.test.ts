// @runtimes node

import assert from "node:assert/strict";
import { globSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { RELEASES } from "../system/released/releases.ts";

// Goal: the pages for users describe the current version, and only those on compatibility describe earlier ones.

/** Benchmarks name the version that was measured. */
const EXEMPT = [
  "docs/operations/upgrades.md",
  ...["compatibility", "earlier-releases", "benchmarks"].map((name) => `docs/reference/${name}.md`),
];

const EARLIER_VERSIONS = new Set<string>(RELEASES.map(({ version }) => version));

/** The earlier versions and numbered feature levels that a page names. */
function historyIn(markdown: string): string[] {
  const prose = markdown.replaceAll(/\]\([^)]*\)/g, "").replaceAll(/\s+/g, " ");
  // A requirement for pip, such as connectrpc==0.13.0, names the version of another package.
  const versions =
    prose.replaceAll(/ (?!proglog)[\w-]+==[\d.]+/g, "").match(/\d+(?:\.\d+)+/g) ?? [];
  const levels = prose.match(/(?<!zstd at )\blevels? \d+/gi) ?? [];
  return [...versions.filter((version) => EARLIER_VERSIONS.has(version)), ...levels];
}

test("versions and feature levels are found, but not addresses or compression levels", () => {
  const text = "Before 0.2.0. See [feature level](a.md)\n13, 10.0.1.0 and zstd at level 1.";
  assert.deepEqual(historyIn(text), ["0.2.0", "level 13"]);
  assert.deepEqual(historyIn("pip install other==0.2.0 proglog-client==0.3.0"), ["0.3.0"]);
});

test("only the pages on compatibility name earlier versions and feature levels", () => {
  const pages = globSync("docs/{start,concepts,guides,operations,reference}/**/*.md");
  assert.notDeepEqual(pages, []);
  const mentions = pages
    .filter((page) => !EXEMPT.includes(page))
    .flatMap((page) => historyIn(readFileSync(page, "utf8")).map((found) => `${page}: ${found}`));
  assert.deepEqual(mentions, []);
});
