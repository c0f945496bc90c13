// @runtimes bun

import assert from "node:assert/strict";
import { once } from "node:events";
import { connect as connectHttp2 } from "node:http2";
import { connect } from "node:net";
import { test } from "node:test";
import { eventually } from "../support/eventually.ts";
import { startServer } from "../support/in-process/start-server.ts";

test("HTTP connections of a revoked token give way at the limit, and those of others stay", async (t) => {
  const { call, server, token } = await startServer(t, () => ({ "connections-max": "6" }));
  const [host = "", port] = server.address.split(":");
  const open = () => {
    const socket = connect(Number(port), host).on("error", () => {});
    t.after(() => socket.destroy());
    return socket.resume();
  };
  const overHttp1 = async ({ authorization }: { readonly authorization?: string }) => {
    const socket = open();
    const fields = `host: ${host}\r\nauthorization: ${authorization}\r\ncontent-type: application/json`;
    socket.write(
      `POST /proglog.v1.TopicService/ListTopics HTTP/1.1\r\n${fields}\r\ncontent-length: 2\r\n\r\n{}`,
    );
    assert.match(`${await once(socket, "data")}`, /^HTTP\/1.1 200/);
    return socket;
  };
  const [leaked, kept] = [await token("leaked"), await token("kept")];
  const [first, other] = [await overHttp1(leaked), await overHttp1(kept)];
  const second = connectHttp2(`http://${server.address}`).on("error", () => {});
  t.after(() => second.destroy());
  const path = { ":method": "POST", ":path": "/proglog.v1.TopicService/ListTopics" };
  const request = second.request({ ...path, "content-type": "application/json", ...leaked });
  await once(request.end("{}").resume(), "close");

  // The port learns that these three are authenticated, while it closes anonymous ones.
  const anonymous = Array.from({ length: 6 }, open);
  await eventually("an anonymous connection to close", () =>
    anonymous.some(({ destroyed }) => destroyed),
  );
  assert.deepEqual([first.destroyed, second.destroyed], [false, false]);

  await call("AccessService/RevokeToken", { name: "leaked" });
  await eventually("both connections to close", async () => {
    open();
    return first.destroyed && second.destroyed;
  });
  assert.equal(other.destroyed, false);
});

test("both listeners share the limit on connections", async (t) => {
  const flags = { "connections-max": "6", "external-listen": "127.0.0.1:0" };
  const { server } = await startServer(t, () => flags);
  const sockets = [server.address, server.externalAddress].flatMap((address) =>
    Array.from({ length: 5 }, () => {
      const socket = connect(Number(address.split(":")[1]), "127.0.0.1").on("error", () => {});
      t.after(() => socket.destroy());
      socket.write("GET /healthz HTTP/1.1\r\nhost: 127.0.0.1\r\n\r\n");
      return socket.resume();
    }),
  );
  const countOpen = () => sockets.filter(({ destroyed }) => !destroyed).length;
  await eventually("the surplus connections to close", countOpen, { is: 6 });
});
