// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { AccessControl } from "../../src/access/access-control.ts";
import { type LogFields, SILENT_LOGGER } from "../../src/base/environment.ts";
import { SystemClock, SystemRandom } from "../../src/platform/runtime.ts";
import { startProducer } from "../cluster/transactions/test-producer.ts";
import { eventually } from "../support/eventually.ts";
import { runCli } from "../support/in-process/cli.ts";
import { startNodeApi } from "../support/in-process/node-api.ts";

const ID = "billing\u001b[2J";

test("an operator finds and aborts a transaction, whose owner is hidden from narrow callers", async (t) => {
  const control: AccessControl = new AccessControl({
    clock: new SystemClock(),
    cluster: () => api.cluster.access,
    administrator: () => undefined,
  });
  const trust = {
    isConfigured: true,
    refusalOf: () => undefined,
    isProven: () => false,
    introduce: async () => {},
  };
  const audited: LogFields[] = [];
  const api = await startNodeApi(t, {
    access: { control, trust, random: new SystemRandom() },
    logger: { ...SILENT_LOGGER, info: (_message, fields = {}) => audited.push(fields) },
  });
  let root = "";
  const run = async (line: string, exitCode = 0, token = root) => {
    const env = { PROGLOG_SERVER: `127.0.0.1:${api.port}`, PROGLOG_TOKEN: token };
    const { code, stdout, stderr } = await runCli(line.split(" "), { env, input: "x\n" });
    assert.equal(code, exitCode, `${line}: ${stderr}`);
    return code === 0 ? stdout.toString().trim() : stderr;
  };
  root = await run("token create root --may admin --topic *");
  await run("topic create events --partitions 2");
  await run("group create events workers");
  const producer = await startProducer(api, ID);
  for (const topic of ["events~1", "default"]) await producer.append(topic);

  const row = /events~1 +(\d+:\d+) .* 0 +1 +token:etl +billing\\u001b\[2J$/m;
  const [, transaction] = row.exec(await run("transaction list")) ?? assert.fail();
  const [topic, group] = [
    await run("topic describe events"),
    await run("group get events workers"),
  ];
  assert.match(topic, /held back +1 record, by transactions/);
  assert.match(group, /held up by +an open transaction, which holds back 1 record/);
  for (const text of [topic, group]) assert.match(text, row);
  assert.match(await run("topic delete events", 2), /with 1 record/);

  const own = await run("token create etl --may produce --topic events");
  assert.match(await run("transaction list events", 0, own), row);
  const narrow = await run("token create narrow --may read --topic events --key a");
  const hidden = /\(hidden\) +\(hidden\)$/;
  assert.match(await run("transaction list events", 0, narrow), hidden);
  await run("access grant anonymous --may manage --topic events");
  assert.match(await run("transaction list events", 0, ""), hidden);

  for (const command of ["produce", "consume", "topic get", "group list", "transaction list"])
    assert.match(await run(`${command} _proglog_transactions`, 3), /reserved/);
  assert.match(await run(`transaction abort events~1 ${transaction}`, 2), /Flink/);
  assert.match(await run(`transaction abort events~0 ${transaction} --yes`, 4), /not open/);
  assert.match(
    await run(`transaction delete-id ${ID} --yes`, 4),
    /billing\\u001b.*open transaction/,
  );
  assert.match(await run("transaction delete-coordinator --yes", 4), /has a leader/);

  await run(`transaction abort events ${transaction} --partition 1 --yes`);
  assert.equal(await run("transaction list -o json"), "");
  const isAbort = (line: LogFields) =>
    line["transaction"] === transaction && line["caller"] === "root" && line["outcome"] === "done";
  await eventually("the abort is in the audit log", () => audited.some(isAbort));
  await run(`transaction delete-id ${ID} --yes`);
  assert.match(await run(`transaction delete-id ${ID} --yes`, 3), /does not exist/);
});
