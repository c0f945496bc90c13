import assert from "node:assert/strict";
import { test } from "node:test";
import { Code } from "@connectrpc/connect";
import { BrowserHosts } from "../../src/frontend/browser-hosts.ts";
import { connect2, request } from "../support/in-process/ports.ts";
import { startServer } from "../support/in-process/start-server.ts";
import { assertReason, callOn, produceRequest } from "../support/raw-calls.ts";

const CHROME = "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 Chrome/156.0.0.0 Safari/537.36";

const CHECKED = { checksMain: true, checksExternal: false };

test("browsers are recognized by any one of their header fields, and programs are not taken for them", () => {
  const hosts = new BrowserHosts({ ...CHECKED, names: [] }, () => false);
  const isRefused = (headers: object) =>
    hosts.refusalOf({ host: "other.test", ...headers }) !== undefined;
  const browsers = [
    ...[{ origin: "http://other.test" }, { origin: "null" }, { "user-agent": CHROME }],
    ...[
      { "sec-fetch-site": "same-origin" },
      { "sec-fetch-dest": "empty" },
      { "sec-fetch-mode": "navigate" },
    ],
  ];
  assert.deepEqual(
    browsers.filter((headers) => !isRefused(headers)),
    [],
  );
  const programs = [
    ...[{}, { "user-agent": "curl/8.5.0" }, { "user-agent": "node", "sec-fetch-mode": "cors" }],
    { "user-agent": "Mozilla/5.0 (Windows NT 10.0; en-US) WindowsPowerShell/5.1.22621.4391" },
  ];
  assert.deepEqual(programs.filter(isRefused), []);
});

test("browsers may use localhost, IP addresses, configured names, and origins that CORS allows", () => {
  const hosts = new BrowserHosts(
    { ...CHECKED, names: ["Log.Example.com"] },
    (origin) => origin === "https://app.test",
  );
  const isRefused = (host: string) => hosts.refusalOf({ host, "user-agent": CHROME }) !== undefined;
  const known = [
    "localhost:8400",
    "LOCALHOST.",
    "app.localhost",
    "127.0.0.1:1",
    "[::1]:8400",
    "log.example.com:443",
  ];
  assert.deepEqual(known.filter(isRefused), []);
  const unknown = [
    "other.test",
    "localhost.other.test",
    "127.0.0.1.other.test:1",
    "notlocalhost",
    "a.log.example.com",
    "[",
    "",
  ];
  assert.deepEqual(unknown.filter(isRefused), unknown);
  assert.equal(hosts.refusalOf({ host: "proxy.test", origin: "https://app.test" }), undefined);
  assert.equal(
    new BrowserHosts({ ...CHECKED, names: ["*"] }, () => false).refusalOf({
      host: "a.test",
      origin: "null",
    }),
    undefined,
  );
});

test("an open server on loopback refuses a rebound page at every entrance, and logs it", async (t) => {
  const { lines, port, server, token } = await startServer(t, () => ({
    "allowed-hosts": "proxy.test",
  }));
  const json = { "content-type": "application/json" };
  const statusesFor = async (host: string, more: object = {}) => {
    const headers = { host, origin: `http://${host}`, ...more };
    const responses = [
      await request(port, "/streams/default/k", { method: "POST", body: "x", headers }),
      await request(port, "/streams/default/k", { headers }),
      await request(port, "/metrics", { headers }),
      await request(port, "/proglog.v1.TopicService/ListTopics", {
        method: "POST",
        body: "{}",
        headers: { ...headers, ...json },
      }),
    ];
    return responses.map(({ status }) => status);
  };
  assert.deepEqual(await statusesFor("other.test"), [403, 403, 403, 403]);
  const session = await connect2(t, port);
  const headers = { ":authority": "other.test", origin: "http://other.test" };
  for (const path of [
    "/proglog.v1.LogService/Produce",
    "/proglog.internal.v1.PeerService/Invite",
  ]) {
    const answer = await callOn(session, {
      path,
      type: "application/proto",
      body: produceRequest(1),
      headers,
    });
    assert.equal(
      assertReason(answer, "ACCESS_DENIED", Code.PermissionDenied)["host"],
      "other.test",
    );
    assert.match(answer.error?.message ?? "", /--allowed-hosts/);
  }
  assert.equal(await server.nextOffset("default"), 0);
  assert.equal(lines.filter(({ host }) => host === "other.test").length, 6);

  assert.deepEqual(await statusesFor("proxy.test"), [204, 200, 200, 200]);
  // A page has no credentials of the user, so a server that needs them accepts every name.
  assert.deepEqual(await statusesFor("other.test", await token("page")), [204, 200, 200, 200]);
});

test("each listener is checked by its own rule", () => {
  for (const checksMain of [true, false]) {
    const hosts = new BrowserHosts(
      { names: [], checksMain, checksExternal: !checksMain },
      () => false,
    );
    const isRefused = (isExternal: boolean) =>
      hosts.refusalOf({ host: "a.test", origin: "null" }, isExternal) !== undefined;
    assert.deepEqual([false, true].map(isRefused), [checksMain, !checksMain]);
  }
});
