// @tiers fast

import assert from "node:assert/strict";
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { KAFKA_SUITES } from "./suites.ts";

/** The test reads the sources, because importing all suites would cost much more. */
const EXPORTED_SUITE = /^export const (\w+_SUITE\b|\w+(?=: Suite\b| = recipeSuite\b))/gm;

test("every exported suite is in the table once, with a tier", () => {
  const exported = globSync(join(import.meta.dirname, "**/*.ts")).flatMap((path) =>
    Array.from(readFileSync(path, "utf8").matchAll(EXPORTED_SUITE), ([, name]) => name),
  );
  const scheduled = KAFKA_SUITES.filter(({ tiers }) => tiers.length > 0).map(
    ({ load }) => /\)\.(\w+)/.exec(`${load}`)?.[1],
  );
  assert.deepEqual(scheduled.toSorted(), exported.toSorted());
});
