// @tiers ci
// @runtimes bun node
// @schedule real-timers

import assert from "node:assert/strict";
import { test } from "node:test";
import { createClient } from "@connectrpc/connect";
import { connect } from "../../../src/cli/client/connection.ts";
import { LogService } from "../../../src/gen/proglog/v1/log_service_pb.ts";
import { HttpClient } from "../../../src/http/client.ts";
import { SystemClock } from "../../../src/platform/runtime.ts";
import { eventually } from "../../support/eventually.ts";
import { openPort } from "../../support/in-process/ports.ts";
import { startPinglessProxy } from "../../support/pingless-proxy.ts";

test("a quiet call outlives a proxy that ignores PING, but not a dead link", async (t) => {
  const { port } = await openPort(t, () => {});
  const proxy = await startPinglessProxy(t, port);
  const pings = { pingIntervalMs: 10, pingTimeoutMs: 3_000, mayHaveProxy: true };
  const openPool = () => new HttpClient(new SystemClock(), undefined, pings);
  const { transport, close } = connect({ urls: [`http://127.0.0.1:${proxy.port}`], openPool });
  t.after(close);
  let failure: unknown;
  const call = createClient(LogService, transport)
    .consume({})
    .catch((error) => (failure = error));
  // The handshake has four frames, and each probe has three. The next probe follows only after an answer.
  await eventually("a third probe", () => proxy.controlFrameCount > 10 || failure !== undefined);
  assert.equal(failure, undefined);

  proxy.isFrozen = true;
  assert.match(`${await call}`, /connection lost/);
});
