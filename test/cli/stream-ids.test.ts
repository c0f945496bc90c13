// @runtimes node bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { createClient } from "@connectrpc/connect";
import { Http2SessionManager } from "@connectrpc/connect-node";
import { connect } from "../../src/cli/client/transport.ts";
import { LogService } from "../../src/gen/proglog/v1/log_service_pb.ts";
import { startServer } from "../support/in-process/start-server.ts";

// `node:http2` keeps a connection that has no stream IDs left, and fails all further calls on it.
test("a connection is replaced before its stream IDs run out, and its tail continues", async (t) => {
  const { url } = await startServer(t, () => ({ sync: "none" }));
  const { mock } = t.mock.method(Http2SessionManager.prototype, "request");
  const { close, transport } = connect(url);
  t.after(close);
  const log = createClient(LogService, transport);
  const topic = "default";
  const append = async () => (await log.produce({ topic, records: [{}] })).firstOffset;
  await append();
  const start = { case: "offset", value: 0n } as const;
  const tail = log.consumeStream({ topic, start })[Symbol.asyncIterator]();
  await tail.next();
  const session = (await mock.calls[1]?.result)?.session ?? assert.fail();
  Reflect.apply(Reflect.get(session, "setNextStreamID"), session, [2 ** 31 - 5]);

  for (let offset = 1n; offset < 10n; offset += 1n) assert.equal(await append(), offset);
  assert.equal((await mock.calls[2]?.result)?.id, 2 ** 31 - 5);
  let end = 0n;
  while (end < 10n) end = (await tail.next()).value.resumeOffset;
});
