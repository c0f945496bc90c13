// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { Several } from "../../support/simulated/cluster.ts";

test("A server that others take another process for ends, unless that ends before", async () => {
  const cluster = await Several.three();
  const server = cluster.server("b");
  const port = server.life?.port;
  assert.ok(port !== undefined);
  port.hasDuplicateId = () => true;
  await cluster.clock.advance(9_000);
  port.hasDuplicateId = () => false;
  await cluster.clock.advance(2_000);
  port.hasDuplicateId = () => true;
  await cluster.clock.advance(9_000);
  assert.deepEqual(server.failures, []);
  await cluster.clock.advance(2_000);
  assert.match(
    String(server.failures[0]),
    /one of the two is running on a copy of the data directory/,
  );
});
