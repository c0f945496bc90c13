// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { MIB } from "../../src/base/units.ts";
import { REQUEST_LIMITS, toLimits } from "../../src/service/limits.ts";
import { clientsOf, startApi } from "../support/in-process/api.ts";

test("a server that takes larger requests has room for one of them on a connection", async (t) => {
  // Half of what is free of 256 MiB is less than such a request, which must be held beside itself.
  const limits = { requestBytesMax: 128 * MIB, batchBytesMax: 128 * MIB };
  const { port } = await startApi(t, { limits });
  const { log } = clientsOf(port);
  const value = new Uint8Array(90 * MIB);
  const { firstOffset } = await log.produce({ topic: "default", records: [{ value }] });
  assert.equal(firstOffset, 0n);
});

test("smaller requests leave what all may hold as it is", () => {
  assert.equal(toLimits({}).bodyBytesMax, REQUEST_LIMITS.bodyBytesMax);
  assert.equal(toLimits({ requestBytesMax: MIB, bodyBytesMax: 5 }).bodyBytesMax, 5);
});
