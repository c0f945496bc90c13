import assert from "node:assert/strict";
import { test } from "node:test";
import { startServer } from "../support/in-process/start-server.ts";

test("shared caches may store only what a grant to anonymous permits, and may not compress events", async (t) => {
  const { admin, call, url } = await startServer(t);
  const create = async (key: string, body: string, more = {}) => {
    const headers = { "content-type": "text/plain", ...more };
    const response = await fetch(`${url}/streams/default/${key}`, { method: "PUT", headers, body });
    return response.headers.get("stream-next-offset");
  };
  const cached = async (path: string, headers = {}) => {
    const response = await fetch(`${url}/streams/default/${path}`, { headers });
    await response.arrayBuffer();
    assert.equal(response.status, 200);
    return response.headers.get("cache-control");
  };
  const assertPrivate = async (headers: object) => {
    assert.equal(await cached("long", headers), "private, max-age=60");
    assert.equal(await cached("short?offset=-1&live=long-poll", headers), "private, no-cache");
    assert.equal(await cached(events, headers), "private, no-cache, no-transform");
  };
  const events = "closed?offset=-1&live=sse";
  await create("long", "x".repeat(1_200_000));
  await create("brief", "x".repeat(1_200_000), { "stream-ttl": "100" });
  await create("closed", "x", { "stream-closed": "true" });
  const next = await create("short", "x");
  await assertPrivate({});

  const grants = [{ actions: ["ACTION_READ"], topic: "default" }];
  await call("AccessService/GrantAccess", { name: "anonymous", grants });
  assert.equal(await cached("long"), "public, max-age=60, stale-while-revalidate=300");
  assert.equal(await cached("brief"), "public, max-age=50");
  assert.equal(await cached("short"), "public, max-age=0, s-maxage=60");
  assert.equal(await cached("short?offset=-1&live=long-poll"), "public, max-age=0, s-maxage=60");
  assert.equal(await cached(`short?offset=${next}`), "public, no-cache");
  assert.equal(await cached("short?offset=now"), "no-store");
  assert.equal(await cached(events), "no-cache, no-transform");
  await assertPrivate(admin);
  await assertPrivate({ cookie: "session=1" });
});
