// @runtimes bun node

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { hasReason } from "../../src/base/errors.ts";
import {
  FEATURE_LEVEL,
  FEATURES,
  LEVEL_FLOOR,
  LEVELS,
  needLevel,
} from "../../src/base/features.ts";

test("what a cluster cannot do yet is refused with its level and the wanted one", () => {
  needLevel((level) => level <= 30, 30, "do it");
  assert.throws(
    () => needLevel((level) => level <= 28, 30, "do it"),
    (error) => {
      assert.ok(hasReason(error, "FEATURE_LEVEL_LOW"));
      assert.deepEqual(error.metadata, { featureLevel: "28", featureLevelMin: "30" });
      assert.match(
        error.message,
        /^Cannot do it: this requires feature level 30, but the cluster is at level 28; when /,
      );
      return true;
    },
  );
});

test("the manual lists the features of the levels above the floor", () => {
  const page = readFileSync("docs/operations/upgrades.md", "utf8");
  const withoutLinks = page.replaceAll(/\[([^\]]+)\]\([^)]+\)/g, "$1");
  const rows = [...withoutLinks.matchAll(/^\| (\d+) \| \d+\.\d+\.\d+ \| (.+) \|$/gm)];
  const expected: Record<number, string> = {};
  for (const [level, text] of Object.values(FEATURES))
    expected[level] = `${expected[level] ?? ""} ${text}`.trim();
  assert.deepEqual(Object.fromEntries(rows.map(([, level, text]) => [level, text])), expected);
  assert.deepEqual(
    [rows.length, Math.max(...Object.values(LEVELS))],
    [FEATURE_LEVEL - LEVEL_FLOOR, FEATURE_LEVEL],
  );
});
