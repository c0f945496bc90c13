// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Fetch, FetchCalls } from "../../src/sdk/transport/fetch-calls.ts";
import { collectGarbage } from "../support/garbage.ts";

test("a finished call is garbage although its caller's signal lives, and its transport still listens", async () => {
  const listened: WeakRef<object>[] = [];
  const fetch: Fetch = async (_url, { signal }) => {
    const state = { isAborted: false };
    signal.addEventListener("abort", () => {
      state.isAborted = true;
    });
    listened.push(new WeakRef(state));
    return new Response("", { headers: { "content-type": "application/proto" } });
  };
  const calls = new FetchCalls(["http://127.0.0.1:1"], undefined, fetch);
  const caller = new AbortController();
  for (let count = 0; count < 100; count += 1)
    await calls.call("LogService/GetLatest", new Uint8Array(), caller.signal);
  await new Promise((resolve) => setImmediate(resolve));
  await collectGarbage();
  // A conservative collector may keep a few.
  const keptCount = listened.filter((one) => one.deref() !== undefined).length;
  assert.ok(keptCount < 10, `${keptCount} of ${listened.length} calls are still in memory`);
  caller.abort();
});
