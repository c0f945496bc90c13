// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { createClient } from "@connectrpc/connect";
import { EXIT } from "../../../src/base/command-errors.ts";
import { connect } from "../../../src/cli/client/connection.ts";
import { failureOf } from "../../../src/cli/client/failure.ts";
import { exitCodeOf } from "../../../src/cli/errors.ts";
import { LogService } from "../../../src/gen/proglog/v1/log_service_pb.ts";
import { openPort, RawConnection } from "../../support/in-process/ports.ts";

test("calls at a server's connection limit name it, have no effect, and exit with 5", async (t) => {
  const options = { limits: { connectionsMax: 1 }, isFromServer: () => false };
  const { port } = await openPort(t, () => {}, options);
  await RawConnection.open(t, port);
  const { transport, close } = connect({ urls: [`http://127.0.0.1:${port}`] });
  t.after(close);
  const log = createClient(LogService, transport);
  for (const size of [1, 1_000_000]) {
    const call = () =>
      log
        .produce({ records: [{ value: new Uint8Array(size) }] })
        .then(() => assert.fail(), failureOf);
    for (const failure of await Promise.all([call(), call(), call()])) {
      assert.match(failure.message, /reached its connection limit.*--connections-max/);
      assert.deepEqual([exitCodeOf(failure), failure.mayBeDone], [EXIT.unavailable, false]);
    }
  }
});
