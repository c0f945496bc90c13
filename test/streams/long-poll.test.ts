// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { startNodeApi } from "../support/in-process/node-api.ts";
import { request } from "../support/in-process/ports.ts";

test("an idle long poll ends early for other clients, while that of fetch keeps waiting", async (t) => {
  const { port } = await startNodeApi(t);
  const path = "/streams/default/idle";
  const append = () => request(port, path, { method: "POST", body: "a" });
  const offset = (await append()).headers["stream-next-offset"];
  const poll = (headers = {}) =>
    request(port, `${path}?offset=${offset}&live=long-poll`, { headers });
  const ofFetch = poll({ "sec-fetch-mode": "cors" });
  assert.equal((await poll()).status, 204);
  await append();
  assert.equal((await ofFetch).status, 200);
});
