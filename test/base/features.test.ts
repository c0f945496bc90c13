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
import { levelOfSetting } from "../../src/topics/definitions/settings.ts";

test("what a cluster cannot do yet is refused with its level and the wanted one", () => {
  needLevel((level) => level <= 4, 4, "do it");
  assert.throws(
    () => needLevel((level) => level <= 2, 4, "do it"),
    (error) => {
      assert.ok(hasReason(error, "FEATURE_LEVEL_LOW"));
      assert.deepEqual(error.metadata, { featureLevel: "2", featureLevelMin: "4" });
      assert.match(
        error.message,
        /^Cannot do it: this requires feature level 4, but the cluster is at level 2; when /,
      );
      return true;
    },
  );
});

test("settings that version 0.1.0 cannot read need a feature level", () => {
  assert.equal(levelOfSetting("replicationFactor"), 1);
  assert.equal(levelOfSetting("conflictWindowRecords"), LEVELS.keys);
  assert.equal(levelOfSetting("compression"), LEVELS.compression);
});

test("the manual lists the features of the levels from the floor on", () => {
  const page = readFileSync("docs/operations/upgrades.md", "utf8");
  const withoutLinks = page.replaceAll(/\[([^\]]+)\]\([^)]+\)/g, "$1");
  const rows = [...withoutLinks.matchAll(/^\| (\d+) \| \d+\.\d+\.\d+ \| (.+) \|$/gm)];
  const expected: Record<number, string> = {};
  for (const [level, text] of Object.values(FEATURES))
    if (level >= LEVEL_FLOOR) expected[level] = `${expected[level] ?? ""} ${text}`.trim();
  assert.deepEqual(Object.fromEntries(rows.map(([, level, text]) => [level, text])), expected);
  assert.deepEqual(
    [rows.length, Math.max(...Object.values(LEVELS))],
    [FEATURE_LEVEL - LEVEL_FLOOR + 1, FEATURE_LEVEL],
  );
});
