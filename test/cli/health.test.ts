import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { runCli } from "../support/in-process/cli.ts";

test("health exits with 0 when the server is ready, else with 5 and the reason", async (t) => {
  let status = 200;
  const server = createServer((request, response) => {
    assert.equal(request.url, "/readyz");
    response.writeHead(status).end(status === 200 ? "ready\n" : "recovering\n");
  });
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => server.close());
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const ready = await runCli(["health", address]);
  assert.deepEqual([ready.code, ready.stdout.toString()], [0, "ready\n"]);
  status = 503;
  const waiting = await runCli(["health"], { env: { PROGLOG_PROBE_LISTEN: address } });
  assert.equal(waiting.code, 5);
  assert.equal(waiting.stderr, "proglog: The server is not ready: recovering\n");
  const nobody = await runCli(["health", "127.0.0.1:1"]);
  assert.equal(nobody.code, 5);
  assert.match(
    nobody.stderr,
    /^proglog: No response from http:\/\/127\.0\.0\.1:1\/readyz\. Check that /,
  );
});

test("health asks the server on this machine, whatever PROGLOG_SERVER names, and says so", async () => {
  const env = { PROGLOG_PROBE_LISTEN: "127.0.0.1:1", PROGLOG_SERVER: "https://example.com:8400" };
  const { code, stderr } = await runCli(["health"], { env });
  assert.equal(code, 5);
  assert.match(
    stderr,
    /127\.0\.0\.1:1\/readyz\. .* ignores PROGLOG_SERVER; to query that server, use proglog cluster status\n$/,
  );
});

test("health names what is wrong with an address, and what to write", async () => {
  for (const [address, message] of [
    [
      "https://localhost:8400",
      /^proglog: Cannot check https:\/\/localhost:8400: .* Specify the HOST:PORT of/,
    ],
    ["a b", /^proglog: Cannot read "a b" as an address: expected HOST:PORT/],
    ["", /^proglog: Cannot read "" as an address: expected HOST:PORT/],
  ] as const) {
    const { code, stderr } = await runCli(["health", address]);
    assert.equal(code, 2, stderr);
    assert.match(stderr, message);
  }
  const page = await runCli(["health", "http://127.0.0.1:1/readyz?restart=a:1"]);
  assert.match(page.stderr, /No response from http:\/\/127\.0\.0\.1:1\/readyz\?restart=a:1\. /);
  const known = await runCli(["health", "http://127.0.0.1:1/"]);
  assert.match(known.stderr, /No response from http:\/\/127\.0\.0\.1:1\/readyz\. /);
});
