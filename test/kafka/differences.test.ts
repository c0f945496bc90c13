// @runtimes node

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import {
  findMismatches,
  MANUAL_PAGE,
  readDifferences,
} from "../system/clients/kafka/comparison/differences.ts";

const PAGE = `# Title

## Measured differences

Two lines
of text.

| Topics | Kafka | proglog |
| --- | --- | --- |
| stated | 1 | 2 |
| fixed | 1 | 2 |

| Groups | Kafka | proglog |
| --- | --- | --- |
| changed | 1 | 2 |

## Next

| a | b | c |
| --- | --- | --- |
| unlisted | 1 | 2 |
`;

test("the comparison with Kafka accepts only equal results, and differences exactly as listed", () => {
  const kafka = { equal: "1", stated: "1", fixed: "1", changed: "1", unlisted: "1" };
  const proglog = { equal: "1", stated: "2", fixed: "1", changed: "3", unlisted: "2", own: "4" };
  const resultsOf = (results: object) => new Map(Object.entries(results));
  assert.deepEqual(findMismatches(resultsOf(kafka), resultsOf(proglog), readDifferences(PAGE)), [
    "Listed, but no longer different: | fixed | 1 | 1 |",
    "Listed with other results: | changed | 1 | 3 |",
    "Different, but not listed: | unlisted | 1 | 2 |",
    "Different, but not listed: | own | absent | 4 |",
  ]);
});

test("the manual has the table of differences", () => {
  assert.ok(readDifferences(readFileSync(MANUAL_PAGE, "utf8")).size > 0);
});
