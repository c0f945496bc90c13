// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import type { ServerConnection } from "../../src/cli/server-connection.ts";
import { examineAccess } from "../../src/cli/status/access-checks.ts";
import type { Diagnosis } from "../../src/cli/status/diagnosis.ts";
import { eventually } from "../support/eventually.ts";
import { runCli } from "../support/in-process/cli.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";
import { pasted } from "./support/shell.ts";

// Goal: a command that leaves a risky setting says so, doctor reports it, and the printed command removes it.
// Method: the server is named only by --server, so a remedy that omits the flag fails.

async function startSite(t: TestContext, settings: Parameters<typeof LocalServer.start>[1] = {}) {
  const dir = makeDirectory();
  const dataDir = join(dir, "data");
  const server = await LocalServer.start(dataDir, { sync: "none", ...settings });
  t.after(async () => {
    await server.stop();
    removeDirectory(dir);
  });
  const env: Record<string, string> = { PROGLOG_SERVER: "127.0.0.1:1", PROGLOG_DATA_DIR: dataDir };
  const call = async (words: readonly string[], expected = 0) => {
    const { code, stdout, stderr } = await runCli(words, { env });
    assert.equal(code, expected, `${words.join(" ")}: ${stderr}`);
    return { stdout: `${stdout}`, stderr };
  };
  const command = (line: string, expected = 0) =>
    call(["--server", server.address, ...line.split(" ")], expected);
  const examine = async () => {
    const { stdout } = await call(["doctor", server.address, "-o", "json"]);
    return stdout
      .trimEnd()
      .split("\n")
      .map((line) => JSON.parse(line) as Diagnosis);
  };
  return {
    server,
    dataDir,
    env,
    command,
    examine,
    say: async (line: string) => (await command(line)).stderr,
    warnings: async () => (await examine()).filter(({ severity }) => severity !== "ok"),
    /** Runs the last command of a message. */
    async follow(message = "") {
      const [words] = pasted([...message.matchAll(/: (proglog .*)$/gm)].at(-1)?.[1] ?? "");
      return (await call(words ?? assert.fail(`No command in: ${message}`))).stderr;
    },
  };
}

test("a deadline for compaction that the conflict window defeats is reported", async (t) => {
  const { server, say, follow, warnings } = await startSite(t);
  assert.doesNotMatch(
    await say("topic create new --compaction on --compaction-max-lag 1s"),
    /Warning/,
  );
  const create = "topic create --erase-deleted-keys off";
  for (const lines of [
    [`${create} a --compaction on --compaction-max-lag 1s`],
    [`${create} b --compaction on --partitions 2`, "topic update b --compaction-max-lag 1h"],
    [`${create} c --compaction-max-lag 1h`, "topic update c --compaction on"],
    ["topic update c --conflict-window-records 100"],
  ]) {
    for (const line of lines.slice(0, -1)) assert.doesNotMatch(await say(line), /Warning/);
    const message = await say(lines.at(-1) ?? "");
    assert.match(message, /Warning: topic \w never compacts its last (32,768|100) records/);
    assert.deepEqual(
      (await warnings()).map(({ check }) => check),
      ["compaction"],
    );
    assert.doesNotMatch(await follow(message), /Warning/);
  }
  const created = await fetch(`http://${server.address}/proglog.v1.TopicService/CreateTopic`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({
      topic: "kafka",
      settings: { compaction: true, compactionMaxLag: "1s", eraseDeletedKeys: false },
      kafkaConfigs: ["max.compaction.lag.ms=1000"],
    }),
  });
  assert.equal(created.status, 200, await created.text());
  assert.deepEqual(await warnings(), []);
});

for (const isAdministrator of [true, false]) {
  test(`the first token says how ${isAdministrator ? "an administrator" : "anyone else"} lets other clients back in`, async (t) => {
    const { env, dataDir, say, command, follow, examine } = await startSite(t);
    const access = async () => (await examine()).find(({ check }) => check === "access")?.what;
    assert.match(`${await access()}`, /has full access; the first token/);
    if (!isAdministrator) env["PROGLOG_DATA_DIR"] = join(dataDir, "none");
    const message = await say("token create prometheus --may monitor");
    assert.doesNotMatch(message, /Ctrl-C/);
    assert.equal(message.includes("set PROGLOG_TOKEN_FILE"), !isAdministrator);
    if (!isAdministrator) env["PROGLOG_TOKEN_FILE"] = join(dataDir, "admin-token");
    await follow(message);
    assert.equal(await access(), "access control is on");
    delete env["PROGLOG_TOKEN_FILE"];
    env["PROGLOG_DATA_DIR"] = join(dataDir, "none");
    for (const line of ["queue create a g --retention 1d", "produce a -m one"]) await say(line);
    assert.equal((await command("consume a --group g")).stdout, "one\n");
  });
}

test("doctor warns of a public address without TLS or without access control", async () => {
  const examine = async (address: string, unguarded: boolean, hasTls: boolean) => {
    const server = {
      access: { whoAmI: async () => ({ unguarded }) },
    } as unknown as ServerConnection;
    const found: string[] = [];
    for await (const { severity, what } of examineAccess(
      server,
      [address],
      hasTls ? {} : undefined,
    ))
      if (severity !== "ok") found.push(what);
    return found.join("\n");
  };
  assert.match(
    await examine("db1:8400", true, false),
    /not encrypted\nanyone who can reach db1:8400/,
  );
  assert.match(await examine("db1:8400", false, false), /not encrypted$/);
  assert.match(await examine("db1:8400", true, true), /^anyone who can reach/);
  assert.equal(await examine("db1:8400", false, true), "");
  assert.equal(await examine("[::1]:8400", true, false), "");
});

test("doctor warns of a public address that it cannot reach, as through a forwarded port", async (t) => {
  // This name of the local machine is not one of loopback, and nothing listens on the port.
  const { warnings } = await startSite(t, { advertise: "0x7f000001:1" });
  const found = await warnings();
  assert.deepEqual(
    found.map(({ check }) => check),
    ["address", "access", "access"],
  );
});

test("doctor lists a paused group after the risky settings of all topics", async (t) => {
  const { say, warnings } = await startSite(t);
  await say("topic create z --compaction on --compaction-max-lag 1s --erase-deleted-keys off");
  for (const line of ["group create default a", "queue pause default a"]) await say(line);
  assert.deepEqual(
    (await warnings()).map(({ check }) => check),
    ["compaction", "pauses"],
  );
});

test("doctor names the job that keeps a deleted key, and its remedy lets the erasure finish", async (t) => {
  const { say, warnings } = await startSite(t, { "retention-interval": "1s" });
  await say("topic create orders --compaction-max-lag 1s");
  await say("queue create orders billing");
  await say("produce orders --key ann -m placed");
  await say("produce orders --key ann --delete");
  const find = async () => (await warnings()).find(({ check }) => check === "erasure");
  await eventually("the warning", async () => (await find()) !== undefined);
  const { what = "", fix } = (await find()) ?? {};
  assert.match(what, /topic orders waits for job 0-0 of group billing$/);
  const [, command] = /run proglog (.*)\.$/.exec(fix ?? "") ?? [];
  await say(`${command} --yes`);
  await say("delete-keys orders --key ann --erase --yes");
  assert.equal(await find(), undefined);
});
