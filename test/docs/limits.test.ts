// @runtimes node

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { text } from "../../scripts/docs/quantities.ts";
import { staleQuotes } from "../../scripts/docs/quoted-limits.ts";

test("the page of limits cannot have a number that does not come from the code", () => {
  assert.throws(() => text`| Consumer groups per topic | 100 |`, /Take the number/);
  assert.equal(text`${1_000} fields with HTTP/2`, "1,000 fields with HTTP/2");
});

test("a page that states another limit than the code is reported", () => {
  for (const wrong of ["512", "1,024,000"]) {
    const problems = staleQuotes((path) =>
      readFileSync(path, "utf8").replace("has up to 1,024", `has up to ${wrong}`),
    );
    assert.deepEqual(
      problems.map((problem) => problem.split(". Correct")[0]),
      [
        'docs/concepts/partitions.md does not say "has up to 1,024"',
        'README.md does not say "up to 1,024 [partitions]"',
      ].sort(),
    );
  }
});
