import assert from "node:assert/strict";
import { test } from "node:test";
import type { LogFields } from "../../../src/base/environment.ts";
import { ProglogError, withOutcome } from "../../../src/base/errors.ts";
import { DeletionAudit } from "../../../src/service/access/deletion-audit.ts";
import type { RequestContext } from "../../../src/service/context.ts";
import { SimClock } from "../../../src/testing/sim-clock.ts";
import { startServer } from "../../support/in-process/start-server.ts";

function startAudit() {
  const [clock, stopping] = [new SimClock(), new AbortController()];
  const lines: string[] = [];
  const info = (_message: string, { caller, keyCount }: LogFields = {}) =>
    lines.push(`${caller} ${keyCount}`);
  const audit = new DeletionAudit({ debug() {}, info, warn() {}, error() {} }, clock);
  const note = async (writer: string, writing: Promise<unknown> = Promise.resolve()) => {
    const context = {
      writer,
      origin: { connection: {} },
      access: { endUser: writer.startsWith("jwt:") ? writer : undefined },
      server: { draining: stopping.signal },
    } as unknown as RequestContext;
    audit.note(context, { deed: "Deleted keys", topic: "t", keyCount: 2 }, writing);
    await writing.catch(() => {});
  };
  return { clock, lines, note, stopping };
}

test("a caller's deletions share entries, and are counted to the last key", async () => {
  const { clock, lines, note, stopping } = startAudit();
  for (let count = 0; count < 50; count += 1) await note("token:a");
  assert.deepEqual(lines.splice(0), ["token:a 2"]);
  await clock.advance(60_000);
  assert.deepEqual(lines.splice(0), ["token:a 98"]);
  for (let count = 0; count < 3; count += 1) await note("token:a");
  stopping.abort();
  await note("token:a");
  assert.deepEqual(lines, ["token:a 2", "token:a 4", "token:a 2"]);
});

test("end users neither fill the log nor hide another caller", async () => {
  const { clock, lines, note } = startAudit();
  for (let user = 0; user < 1_000; user += 1) await note(`jwt:${user}`);
  await note("token:a");
  await clock.advance(60_000);
  assert.deepEqual(lines.slice(99), [
    ...["jwt:99 2", "other end users 2"],
    ...["token:a 2", "other end users 1798"],
  ]);
});

test("a failed write is logged only if it may have been made", async () => {
  const { lines, note } = startAudit();
  const error = new ProglogError("CANCELED", "canceled");
  await note("token:refused", Promise.reject(withOutcome(error, "none")));
  await note("token:unknown", Promise.reject(withOutcome(error, "unknown")));
  assert.deepEqual(lines, ["token:unknown 2"]);
});

test("each way to delete is logged with its caller, and without its key", async (t) => {
  const { call, lines, server, token, url } = await startServer(t);
  const topic = "default";
  const records = [{ key: btoa("private"), deletion: true }];
  const stream = async (method: string, headers: Record<string, string>) =>
    await (await fetch(`${url}/streams/${topic}/private`, { method, headers })).arrayBuffer();
  const appending = { topic, records: [{ key: btoa("private") }] };
  await call("LogService/Produce", appending, await token("append"));
  await call("LogService/Produce", { topic, records }, await token("produce"));
  const appends = [{ topic, records }];
  await call("TransactionService/Commit", { id: "1", appends }, await token("commit"));
  await stream("PUT", { ...(await token("expiry")), "stream-ttl": "3600" });
  await stream("DELETE", await token("http"));
  const env = { PROGLOG_TOKEN: (await token("stream")).authorization.replace("Bearer ", "") };
  const line = '{"key":"private","deletion":true}\n';
  await server.run(["produce", topic, "--input", "json"], line, env);
  assert.deepEqual(
    lines.flatMap(({ caller, keyCount, message }) =>
      keyCount === undefined ? [] : `${message}: ${caller} ${keyCount}`,
    ),
    [
      ...["Deleted keys: token:produce 1", "Deleted keys: token:commit 1"],
      ...["Made streams expire: token:expiry 1", "Deleted keys: token:http 1"],
      "Deleted keys: token:stream 1",
    ],
  );
  assert.doesNotMatch(JSON.stringify(lines), /private|cHJpdmF0/);
});

test("DeleteKeys has one entry for all partitions, and none if it only counts", async (t) => {
  const { call, lines, token } = await startServer(t);
  const [topic, caller] = ["wide", await token("eraser")];
  await call("TopicService/CreateTopic", { topic, settings: { partitions: 4 } }, caller);
  await call("GroupService/CreateGroup", { topic, group: "workers" }, caller);
  for (const key of ["a/1", "a/2", "a/3", "a/4"])
    await call("LogService/Produce", { topic, records: [{ key: btoa(key) }] }, caller);
  for (const validateOnly of [true, false])
    await call("LogService/DeleteKeys", { topic, keyPrefix: btoa("a/"), validateOnly }, caller);
  assert.deepEqual(
    lines.flatMap(({ caller, jobCount, keyCount, message }) =>
      keyCount === undefined ? [] : `${message}: ${caller} ${keyCount} ${jobCount}`,
    ),
    ["Deleted keys: token:eraser 4 4"],
  );
});
