import assert from "node:assert/strict";
import { test } from "node:test";
import { Code } from "@connectrpc/connect";
import { BrowserHosts, type HostRequest } from "../../src/frontend/browser-hosts.ts";
import type { HttpHeaders } from "../../src/http/stream.ts";
import { connect2, request } from "../support/in-process/ports.ts";
import { startServer } from "../support/in-process/start-server.ts";
import { assertReason, callOn, produceRequest } from "../support/raw-calls.ts";

const LOCAL = { names: [], isMainShared: false, isExternalShared: false };

function isRefused(hosts: BrowserHosts, headers: HttpHeaders, more: Partial<HostRequest> = {}) {
  const request = { headers, connection: {}, isHttp2Post: false, isForMetrics: false, ...more };
  return hosts.refusalOf(request) !== undefined;
}

test("an unknown host is refused, except in a call that no page can have sent", () => {
  const hosts = new BrowserHosts(LOCAL, () => false);
  const host = "other.test";
  assert.equal(isRefused(hosts, { host, "user-agent": "curl/8.5.0" }), true);
  assert.equal(isRefused(hosts, { host }, { isForMetrics: true }), true);
  assert.equal(isRefused(hosts, { host, origin: "null" }, { isHttp2Post: true }), true);
  assert.equal(isRefused(hosts, { host }, { isHttp2Post: true }), false);
  assert.equal(isRefused(hosts, {}), false);
});

test("requests may use localhost, IP addresses, configured names, and origins that CORS allows", () => {
  const hosts = new BrowserHosts(
    { ...LOCAL, names: ["Log.Example.com", "*.Tunnel.test."] },
    (origin) => origin === "https://app.test",
  );
  const isUnknown = (host: string) => isRefused(hosts, { host });
  const known = [
    "localhost:8400",
    "LOCALHOST.",
    "app.localhost",
    "127.0.0.1:1",
    "[::1]:8400",
    "log.example.com:443",
    "host.docker.internal:8400",
    "host.containers.internal",
    "a.tunnel.test",
    "a.b.tunnel.test:443",
  ];
  assert.deepEqual(known.filter(isUnknown), []);
  const unknown = [
    "other.test",
    "localhost.other.test",
    "127.0.0.1.other.test:1",
    "notlocalhost",
    "a.log.example.com",
    "host.docker.internal.other.test",
    "tunnel.test",
    "othertunnel.test",
    "a.tunnel.test.other.test",
    "[",
    "",
  ];
  assert.deepEqual(unknown.filter(isUnknown), unknown);
  assert.equal(isRefused(hosts, { host: "proxy.test", origin: "https://app.test" }), false);
  const all = new BrowserHosts({ ...LOCAL, names: ["*"] }, () => false);
  assert.equal(isRefused(all, { host: "a.test", origin: "null" }), false);
});

test("an open server on loopback refuses a rebound page at every entrance, and logs it", async (t) => {
  const { lines, port, server, token } = await startServer(t, () => ({
    "allowed-hosts": "proxy.test,*.tunnel.test",
  }));
  const json = { "content-type": "application/json" };
  const statusesFor = async (host: string, more: object = {}) => {
    const headers = { host, ...more };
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
  for (const path of ["/livez", "/readyz"]) {
    assert.equal((await request(port, path, { headers: { host: "other.test" } })).status, 200);
  }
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
  const fromProgram = await callOn(session, {
    path: "/proglog.v1.LogService/Produce",
    type: "application/proto",
    body: produceRequest(1),
    headers: { ":authority": "other.test" },
  });
  assert.equal(fromProgram.error, undefined);

  for (const host of ["proxy.test", "a.tunnel.test", "host.docker.internal"])
    assert.deepEqual(await statusesFor(host), [204, 200, 200, 200], host);
  // A page has no credentials of the user, so a server that needs them accepts every name.
  assert.deepEqual(await statusesFor("other.test", await token("page")), [204, 200, 200, 200]);
});

test("only a listener for other machines accepts the names of services, and scrapes by any name", () => {
  for (const isMainShared of [true, false]) {
    const allowed = { names: [], isMainShared, isExternalShared: !isMainShared };
    const hosts = new BrowserHosts(allowed, () => false);
    for (const isExternal of [true, false]) {
      const on = { connection: { isExternal } };
      const isLocal = isExternal === isMainShared;
      for (const host of ["proglog:8400", "log.ns.svc", "log.ns.svc.cluster.local", "a.internal"])
        assert.equal(isRefused(hosts, { host }, on), isLocal, host);
      assert.equal(isRefused(hosts, { host: "a.test" }, { ...on, isForMetrics: true }), isLocal);
      assert.equal(isRefused(hosts, { host: "local.test" }, on), true);
    }
  }
});
