// @tiers ci

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { test } from "node:test";
import { PROGLOG } from "../../support/child-process/cli.ts";
import { makeDirectory, removeDirectory } from "../../support/in-process/server.ts";

// Goal: neither clients nor topics use up the files that a process may have open. Method: a server that may open 160,
// more connections than that, and among them topics with two files each.
test("a server that may open few files outlives more connections and topics than those", {
  skip: process.platform === "win32",
}, async () => {
  const dir = makeDirectory();
  const limited = 'ulimit -n 160; exec "$0" "$@"';
  const serve = ["serve", "--listen", "127.0.0.1:0", "--data-dir", dir];
  const child = spawn("sh", ["-c", limited, ...PROGLOG, ...serve], {
    stdio: ["ignore", "ignore", "pipe"],
  });
  const ended = once(child, "exit");
  const sockets: Socket[] = [];
  try {
    let said = "";
    child.stderr.on("data", (chunk) => {
      said += chunk;
    });
    while (!/^listening on /m.test(said)) await once(child.stderr, "data");
    assert.match(said, /"connectionsMax":55,"wantedConnectionsMax":4096/);
    const address = /^listening on (\S+)/m.exec(said)?.[1] ?? "";
    const port = Number(address.split(":")[1]);
    const settled = Array.from({ length: 200 }, () => {
      const socket = connect(port, "127.0.0.1");
      socket.on("error", () => {});
      sockets.push(socket);
      // A connection beyond the limit may be reset before it is reported as open.
      return new Promise((resolve) => socket.once("connect", resolve).once("close", resolve));
    });
    await Promise.all(settled);
    for (const socket of sockets) socket.destroy();
    const isReady = () =>
      fetch(`http://${address}/readyz`).then(
        ({ ok }) => ok,
        () => false,
      );
    // It takes connections again when it has seen that those are gone.
    while (!(await isReady()));
    const url = `http://${address}/proglog.v1`;
    const call = async (method: string, body: unknown) => {
      const headers = { "content-type": "application/json" };
      const answer = await fetch(`${url}.${method}`, {
        method: "POST",
        headers,
        body: JSON.stringify(body),
      });
      assert.equal(answer.status, 200, await answer.text());
    };
    const names = Array.from({ length: 70 }, (_, count) => `t${count}`);
    for (let first = 0; first < names.length; first += 10) {
      const some = names.slice(first, first + 10).map(async (topic) => {
        await call("TopicService/CreateTopic", { topic });
        await call("LogService/Produce", { topic, records: [{ value: "aGk=" }] });
      });
      await Promise.all(some);
    }
    child.kill("SIGTERM");
    assert.deepEqual(await ended, [0, null], said.slice(-2_000));
  } finally {
    for (const socket of sockets) socket.destroy();
    child.kill("SIGKILL");
    await ended;
    removeDirectory(dir);
  }
});
