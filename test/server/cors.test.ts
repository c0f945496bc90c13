import assert from "node:assert/strict";
import { test } from "node:test";
import { SILENT_LOGGER } from "../../src/base/environment.ts";
import { SystemClock } from "../../src/platform/runtime.ts";
import { Cors } from "../../src/rpc/cors.ts";
import { SimClock } from "../../src/testing/sim-clock.ts";
import { startApi } from "../support/in-process/api.ts";
import { request } from "../support/in-process/ports.ts";

/** Whether a page of `origin`, as a browser writes it, is let in by a setting. */
function letsIn(setting: string, origin: string): boolean {
  const fields = new Cors([setting], new SystemClock(), SILENT_LOGGER).fieldsFor({ origin }) ?? {};
  return fields["access-control-allow-origin"] === origin;
}

test("an origin is the scheme, the host and the port, however it was written", () => {
  for (const written of [
    "https://app.example.com",
    "https://app.example.com/",
    "https://app.example.com:443",
    "HTTPS://App.Example.com/index.html",
  ]) {
    assert.ok(letsIn(written, "https://app.example.com"), written);
  }
  assert.ok(letsIn("http://localhost:8000/", "http://localhost:8000"));
  assert.ok(letsIn("chrome-extension://abc/", "chrome-extension://abc"));
  assert.ok(letsIn("null", "null"), "a page without an origin, when it is asked for");
});

test("what differs in one of the three is another origin", () => {
  const setting = "https://app.example.com";
  for (const other of [
    "http://app.example.com",
    "https://app.example.com:8443",
    "https://app.example.com.evil.test",
    "https://example.com",
    "null",
  ]) {
    assert.ok(!letsIn(setting, other), other);
  }
  assert.ok(!letsIn("chrome-extension://abc", "chrome-extension://abd"));
  assert.ok(!letsIn("app.example.com", "https://app.example.com"), "a host is no origin");
});

test("a refused origin is logged once in a while, and one that is let in is not", async (t) => {
  const lines: unknown[] = [];
  const logger = { ...SILENT_LOGGER, warn: (_: string, fields?: object) => lines.push(fields) };
  const { port } = await startApi(t, { corsOrigins: ["https://good.example"], logger });
  const ask = async (origin: string) => {
    const headers = { origin, "access-control-request-method": "POST" };
    const url = `http://127.0.0.1:${port}/proglog.v1.LogService/Produce`;
    return (await fetch(url, { method: "OPTIONS", headers })).status;
  };
  assert.equal(await ask("https://good.example"), 204);
  for (let times = 0; times < 3; times += 1) assert.equal(await ask("https://bad.example"), 204);
  assert.deepEqual(lines, [{ origin: "https://bad.example" }]);
});

const APP = "https://app.example.com";
const PATHS = ["/proglog.v1.LogService/Produce", "/streams/default/chat"];

async function preflight(port: number, path: string, origin: string, names: string) {
  const headers = {
    origin,
    "access-control-request-method": "POST",
    "access-control-request-headers": names,
  };
  return (await request(port, path, { method: "OPTIONS", headers })).headers;
}

test("a page on an allowed origin may send the headers that it asks for, and no other page may", async (t) => {
  const { port } = await startApi(t, { corsOrigins: [APP] });
  for (const path of PATHS) {
    const allowed = await preflight(port, path, APP, "authorization,baggage, Sentry-Trace");
    assert.equal(allowed["access-control-allow-headers"], "authorization, baggage, sentry-trace");
    const other = await preflight(port, path, "https://other.example.com", "baggage");
    assert.ok(!Object.keys(other).some((name) => name.startsWith("access-control-")));
  }
});

test("only an origin that is listed by name may send credentials", async (t) => {
  const { port } = await startApi(t, { corsOrigins: ["*", APP, "null"] });
  for (const [origin, ...expected] of [
    [APP, APP, "true"],
    ["https://other.example.com", "*", undefined],
    ["*", "*", undefined],
    ["null", "null", undefined],
  ] as const) {
    for (const path of PATHS) {
      const asked = await preflight(port, path, origin, "baggage");
      const { headers } = await request(port, path, { headers: { origin } });
      for (const fields of [asked, headers]) {
        const found = ["origin", "credentials"].map((end) => fields[`access-control-allow-${end}`]);
        assert.deepEqual(found, expected, `${origin} ${path}`);
      }
    }
  }
});

test("a page may not send the headers of servers and proxies, which is logged once a minute", async (t) => {
  const lines: unknown[] = [];
  const logger = { ...SILENT_LOGGER, warn: (_: string, fields?: object) => lines.push(fields) };
  const clock = new SimClock();
  const { port } = await startApi(t, { corsOrigins: [APP], logger, clock });
  const allowedOf = async (names: string) =>
    (await preflight(port, "/streams/default/chat", APP, names))["access-control-allow-headers"];
  const refused = ["proglog-forwarded-by", "Proglog-Writer", "x-forwarded-for", "x_real_ip"];
  for (const name of [...refused, "forwarded", "*", "a b", "<b>"]) {
    assert.equal(await allowedOf(`baggage,${name}`), "baggage", name);
  }
  assert.deepEqual(lines, [{ origin: APP, refused: "proglog-forwarded-by" }]);
  await clock.advance(60_000);
  assert.equal(await allowedOf("a,".repeat(2_000)), undefined);
  assert.equal(lines.length, 2);
  assert.ok(JSON.stringify(lines[1]).length < 300);
});
