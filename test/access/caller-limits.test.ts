// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { Code } from "@connectrpc/connect";
import { connect2 } from "../support/in-process/ports.ts";
import { startServer } from "../support/in-process/start-server.ts";
import { assertReason, callOn, envelope } from "../support/raw-calls.ts";

/** Calls until one is refused. With a limit of one a second, a slow machine needs a few more. */
async function untilLimited(call: () => Promise<string>, countMax: number): Promise<void> {
  for (let count = 0; count < countMax; count += 1) {
    const outcome = await call();
    if (outcome === "RATE_LIMITED") return;
    assert.equal(outcome, "ok");
  }
  assert.fail(`${countMax} calls were not limited`);
}

test("the limits on calls and streams count on public methods and on the metrics page", async (t) => {
  const { call, port, token, url } = await startServer(t);
  const limits = { callsPerSecond: 1 };
  const [checker, scraper] = [
    await token("checker", { limits }),
    await token("scraper", { limits }),
  ];
  await untilLimited(
    async () => (await call("grpc.health.v1.Health/Check", {}, checker)).outcome,
    20,
  );
  await untilLimited(async () => {
    const { status } = await fetch(`${url}/metrics`, { headers: scraper });
    return status === 429 ? "RATE_LIMITED" : status === 200 ? "ok" : `${status}`;
  }, 20);

  const headers = await token("watcher", { limits: { streams: 1 } });
  const session = await connect2(t, port);
  const [path, type, body] = [
    "/grpc.health.v1.Health/Watch",
    "application/grpc",
    envelope(new Uint8Array(0)),
  ];
  session
    .request({ ":method": "POST", ":path": path, "content-type": type, ...headers })
    .on("error", () => {})
    .end(body);
  const second = await callOn(session, { path, type, body, headers, isEndless: true });
  assertReason(second, "RATE_LIMITED", Code.ResourceExhausted);
  session.destroy();
});

test("the limit on bytes counts on the metrics page", async (t) => {
  const { token, url } = await startServer(t);
  const headers = await token("scraper", { limits: { bytesPerSecond: 1 } });
  assert.equal((await fetch(`${url}/metrics`, { headers })).status, 200);
  assert.equal((await fetch(`${url}/metrics`, { headers })).status, 429);
});

test("anonymous readers that exhaust their limit do not make health checks fail", async (t) => {
  const { call } = await startServer(t);
  const grants = [{ actions: ["ACTION_CONSUME"], topic: "*" }];
  await call("AccessService/GrantAccess", {
    name: "anonymous",
    grants,
    limits: { callsPerSecond: 1 },
  });
  await untilLimited(
    async () => (await call("LogService/Consume", { topic: "default" }, {})).outcome,
    20,
  );
  assert.equal((await call("grpc.health.v1.Health/Check", {}, {})).outcome, "ok");
  await untilLimited(async () => (await call("grpc.health.v1.Health/Check", {}, {})).outcome, 20);
});

test("the limit on records counts for blocks of backups, lists of keys and the API of proglog-rs", async (t) => {
  const { call, token } = await startServer(t);
  const records = Array.from({ length: 100 }, (_, at) => ({ key: btoa(`k${at}`), value: "eA==" }));
  await call("LogService/Produce", { topic: "default", records });
  const range = { topic: "default", endOffset: 100 };
  const { body: read } = await call("BackupService/ReadBlock", range);
  const { body: captured } = await call("BackupService/CaptureTopic", { topic: "default" });
  await call("BackupService/BeginRestore", { topic: "copy", state: captured["state"] });
  const cases = [
    ["BackupService/ReadBlock", range, 2],
    ["BackupService/RestoreBlock", { topic: "copy", source: "s", block: read["block"] }, 2],
    ["LogService/ListKeys", { topic: "default", omitValues: true }, 2],
    ["LogService/Consume", { topic: "default", key: btoa("k"), keyIsPrefix: true }, 2],
    ["log.v1.Log/Produce", { record: "eA==" }, 20],
    ["log.v1.Log/Consume", {}, 20],
  ] as const;
  for (const [at, [method, request, countMax]] of cases.entries()) {
    const headers = await token(`limited-${at}`, { limits: { recordsPerSecond: 1 } });
    await untilLimited(async () => (await call(method, request, headers)).outcome, countMax);
  }
});
