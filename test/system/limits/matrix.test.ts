// @tiers ci release
// @runtimes node
// @schedule real-timers

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { ACCESS_RULES } from "../../../src/service/access/rules.ts";
import { STREAM_VERBS } from "../../../src/streams/stream-server.ts";
import { fromTier } from "../../support/tier.ts";
import { Accounting, ROWS_WITH_ALL_CALLERS } from "./matrix/accounting.ts";
import { OMISSIONS, type Omission } from "./matrix/omissions.ts";
import { ProbedServer } from "./matrix/probed-server.ts";
import { ROWS, SELECTED_ROWS } from "./matrix/rows.ts";

// The limits matrix: every entrance × caller × manner of sending, on a real server with small budgets. This file checks
// that the budgets count what the server retains. test/system/limits/README.md says how to add a row.
// The connections of each flood alternate between the main and the external listener.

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
  const names = ROWS.map(({ name }) => name);
  for (const name of ROWS_WITH_ALL_CALLERS) assert.ok(names.includes(name), name);
});

for (const row of SELECTED_ROWS) {
  test(`${row.name} stays within the budgets`, async () => {
    assert.deepEqual(await accounting.check(row), []);
  });
}

for (const [omission, { row: name, manner, fault }] of Object.entries(OMISSIONS)) {
  const row = SELECTED_ROWS.find((one) => one.name === name);
  if (row === undefined) continue;
  test(
    `the matrix fails if the server does not count ${omission}`,
    fromTier("release"),
    async (t) => {
      await server.omit(omission as Omission);
      t.after(() => server.omit(null));
      const many = { ...row, count: 3 * (row.count ?? 1) };
      // On a busy machine, a measurement can come before the server has read the requests.
      for (let attempt = 1; ; attempt += 1) {
        const faults = await new Accounting(server, 100 * attempt ** 2, 0).check(many, [manner]);
        if (faults.some((one) => fault.test(one))) return;
        assert.ok(attempt < 10, `found only: ${faults}`);
      }
    },
  );
}
