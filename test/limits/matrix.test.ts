// @runtimes node

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { ACCESS_RULES } from "../../src/service/access/rules.ts";
import { STREAM_VERBS } from "../../src/streams/stream-server.ts";
import { Accounting } from "./matrix/accounting.ts";
import { ProbedServer } from "./matrix/probed-server.ts";
import { ROWS, SELECTED_ROWS } from "./matrix/rows.ts";

// The limits matrix: every entrance × caller × manner of sending, on a real server with small budgets. This file checks
// that the budgets count what the server retains. docs/adr/0061-limits-matrix.md says how to add a row.

let server: ProbedServer;
let accounting: Accounting;
before(async () => {
  server = await ProbedServer.start();
  accounting = new Accounting(server);
});
after(() => server.stop());

test("every method, route and page of the server has a row", () => {
  // The access matrix checks that these rules cover the generated descriptors and Kafka's APIs.
  const covered = new Set(ROWS.flatMap(({ entrances }) => entrances));
  assert.deepEqual([...covered].toSorted(), Object.keys(ACCESS_RULES).toSorted());
  const hasRow = (verb: string) => ROWS.some(({ name }) => name.startsWith(`${verb} /streams`));
  assert.deepEqual(STREAM_VERBS.filter(hasRow), STREAM_VERBS);
});

for (const row of SELECTED_ROWS) {
  test(`${row.name} stays within the budgets`, async () => {
    assert.deepEqual(await accounting.check(row), []);
  });
}
