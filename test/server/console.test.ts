import assert from "node:assert/strict";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import { FILES } from "../../src/gen/console.ts";
import { startApi } from "../support/in-process/api.ts";

test("a browser gets the console at /, and everybody else a text", async (t) => {
  const { port } = await startApi(t);
  const get = (path: string, headers: Record<string, string> = {}, method = "GET") =>
    fetch(`http://127.0.0.1:${port}${path}`, { headers, method });
  const accept = "text/html,application/xhtml+xml;q=0.9,*/*;q=0.8";
  const page = await get("/", { accept });
  assert.equal(page.headers.get("content-type"), "text/html; charset=utf-8");
  assert.equal(page.headers.get("vary"), "Accept, Accept-Encoding");
  assert.match(
    page.headers.get("content-security-policy") ?? "",
    /^default-src 'none'; script-src 'self';/,
  );
  const names = [...(await page.text()).matchAll(/(?:src|href)="(console\/[^"]+)"/g)];
  assert.deepEqual(names.map(([, name]) => name).sort(), ["console/app.css", "console/app.js"]);
  for (const coding of ["gzip", "identity", "gzip;q=0"]) {
    const script = await get("/console/app.js", { "accept-encoding": coding });
    assert.equal(script.headers.get("content-encoding"), coding === "gzip" ? coding : null);
    assert.equal(await script.text(), FILES["app.js"]);
    const tag = script.headers.get("etag") ?? "";
    const again = await get("/console/app.js", { "accept-encoding": coding, "if-none-match": tag });
    assert.deepEqual([again.status, await again.text()], [304, ""]);
  }
  assert.match(await (await get("/", { accept: "*/*" })).text(), /^proglog .*a commit log server/);
  assert.equal((await get("/", { accept }, "POST")).status, 405);
  const { headers } = await get("/console/decoder.js", {}, "HEAD");
  assert.equal(
    headers.get("content-security-policy"),
    "default-src 'none'; script-src 'unsafe-eval'",
  );
  assert.equal((await get("/console/other.js")).status, 404);
});

test("the console stays small", () => {
  const bytes = Object.values(FILES).map((text) => gzipSync(text).length);
  assert.ok(bytes.reduce((sum, one) => sum + one) < 170_000);
});
