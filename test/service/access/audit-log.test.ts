import assert from "node:assert/strict";
import { test } from "node:test";
import type { LogFields } from "../../../src/base/environment.ts";
import { ProglogError } from "../../../src/base/errors.ts";
import { type AuditedRequest, AuditLog } from "../../../src/service/access/audit-log.ts";
import { SimClock } from "../../../src/testing/sim-clock.ts";

test("whoever is refused again and again does not fill the log, and is counted to the last call", async () => {
  const clock = new SimClock();
  const lines: [string, unknown][] = [];
  const warn = (message: string, fields: LogFields = {}) => lines.push([message, fields["count"]]);
  const log = new AuditLog({ debug() {}, info() {}, warn, error() {} }, clock);
  const call = { method: "m", origin: { connection: {} }, access: {} } as unknown as AuditedRequest;
  const refusal = new ProglogError("CREDENTIALS_MISSING", "nobody");
  for (let count = 0; count < 25; count += 1) log.refused(call, refusal);
  assert.equal(lines.length, 20);
  await clock.advance(1_000);
  assert.deepEqual(lines.slice(20), [["Refused more calls", 5]]);
  log.refused(call, refusal);
  assert.equal(lines.length, 22);
});
