import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { decodeResults } from "../../bench/compare/results.ts";
import { publishedFiles, RESULTS_PATH } from "../../bench/jobs/report.ts";

test("the published tables of job queues are those of the raw results", () => {
  for (const [path, content] of publishedFiles(decodeResults(readFileSync(RESULTS_PATH, "utf8"))))
    assert.equal(readFileSync(path, "utf8"), content, path);
});
