// @runtimes node

import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { type TestContext, test } from "node:test";
import { resetSocket } from "../../src/platform/socket-reset.ts";

async function connectedPair(t: TestContext): Promise<readonly [Socket, Socket]> {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const client = connect((server.address() as AddressInfo).port, "127.0.0.1");
  const [[peer]] = await Promise.all([once(server, "connection"), once(client, "connect")]);
  server.close();
  t.after(() => peer.destroy());
  return [client, peer];
}

test("the peer of an open socket sees the reset", async (t) => {
  const [client, peer] = await connectedPair(t);
  resetSocket(client);
  await assert.rejects(once(peer.resume(), "close"), { code: "ECONNRESET" });
});

test("a socket that is shutting down is closed without an error", async (t) => {
  const [client] = await connectedPair(t);
  client.end();
  process.nextTick(resetSocket, client);
  assert.deepEqual(await once(client, "close"), [false]);
});
