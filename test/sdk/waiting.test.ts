import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, type Log } from "proglog";
import { createAdmin } from "proglog/admin";
import { useServer, withFetch } from "./support.ts";

// Goal: a program that starts before its server waits for it only if it asks to. Method: `fetch` refuses connections.

let address: string;
let setup: Log;
useServer((log, server) => {
  [setup, address] = [log, server.address];
});

const REFUSED = Object.assign(new Error("Connection refused"), { code: "ECONNREFUSED" });

async function workOnce(log: Log, group: string): Promise<void> {
  const stop = new AbortController();
  await log
    .topic("t")
    .group(group)
    .run(() => stop.abort(), { signal: stop.signal });
}

const STARTS: Record<string, (log: Log) => Promise<unknown>> = {
  "a worker": (log) => workOnce(log, "existing"),
  "a follower": (log) => log.topic("t").read({ follow: true }).next(),
  createTopic: (log) => log.createTopic("t"),
  administration: (log) => createAdmin(log).listTopics(),
};

for (const [name, start] of Object.entries(STARTS)) {
  test(`${name} waits for the server only with waitForServer`, async () => {
    await (await setup.createTopic("t")).append("x");
    await createAdmin(setup).createGroup("t", "existing", { ifExists: "keep" });
    for (const waitForServer of [false, true]) {
      let refusals = 2;
      const late = (real: typeof fetch, url: string, init: RequestInit) =>
        refusals-- > 0 ? Promise.reject(REFUSED) : real(url, init);
      const log = connect(address, { waitForServer });
      const started = withFetch(late, () => start(log));
      await (waitForServer ? started : assert.rejects(started, { code: "unavailable" }));
      await log.close();
    }
  });
}

test("closing the log ends the wait, and an error of the server is not waited out", async () => {
  const log = connect(address, { waitForServer: true });
  await assert.rejects(workOnce(log, "missing"), { reason: "GROUP_NOT_FOUND" });
  const closing = () => {
    void log.close();
    return Promise.reject(REFUSED);
  };
  await withFetch(closing, () => workOnce(log, "never"));
});
