import assert from "node:assert/strict";
import { test } from "node:test";
import { SILENT_LOGGER } from "../../src/base/environment.ts";
import { SystemClock } from "../../src/platform/runtime.ts";
import { Cors } from "../../src/rpc/pages.ts";
import { startApi } from "../support/in-process/api.ts";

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
