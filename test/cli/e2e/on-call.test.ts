// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { killLeftovers } from "../../support/child-process/cli.ts";
import { RealServer } from "../../support/child-process/serve.ts";
import { runCli } from "../../support/in-process/cli.ts";
import { makeDirectory, removeDirectory } from "../../support/in-process/server.ts";

// Goal: what somebody on call types at a running server. Method: one server for all tests.
let dir = "";
let data = "";
let server: RealServer;
before(async () => {
  dir = makeDirectory();
  data = join(dir, "data");
  server = await RealServer.start(data);
});
after(async () => {
  killLeftovers();
  await server.kill();
  removeDirectory(dir);
});

test("bench appends at the rate that was asked for, and leaves neither topic nor directory", async () => {
  const load = ["--rate", "50", "--duration", "1s", "-o", "json"];
  const remote = await server.run(["bench", ...load, "--data-dir", data]);
  assert.equal(remote.code, 0, remote.stderr);
  const own = await runCli(["bench", dir, ...load, "--sync", "none"]);
  assert.equal(own.code, 0, own.stderr);
  for (const [{ stdout }, sync] of [
    [remote, "always"],
    [own, "none"],
  ] as const) {
    const report = JSON.parse(stdout.toString()) as Record<string, number | string>;
    assert.equal(Number(report["records"]) + Number(report["unsent"]), 50);
    assert.equal(report["sync"], sync);
    for (const name of ["bareP50Ms", "p50Ms", "p999Ms"]) assert.ok(Number(report[name]) > 0, name);
    assert.ok(Number(report["maxMs"]) >= Number(report["p50Ms"]));
  }
  assert.deepEqual([...(await server.topicIds()).keys()], ["default"]);
  assert.deepEqual(readdirSync(dir), ["data"]);
});

test("bench refuses what would write too much", async () => {
  const flags = ["--rate", "100000", "--duration", "10m", "--record-bytes", "1KiB"];
  const { code, stderr } = await runCli(["bench", dir, ...flags]);
  assert.equal(code, 2);
  assert.match(stderr, /^proglog: Cannot write 57GiB: a run writes at most 1GiB/);
});

test("the log level changes while the server runs", {
  skip: process.platform === "win32",
}, async () => {
  const { code, stderr } = await runCli(["config", "log-level", data, "error"]);
  assert.equal(code, 0, stderr);
  assert.match(stderr, /^proglog: Set the log level of process \d+ to error\n$/);
  assert.ok(!readdirSync(data).includes("log-level"));
  const wrong = await runCli(["config", "log-level", data, "loud"]);
  assert.equal(wrong.code, 2);
  const nobody = join(dir, "nobody");
  const { code: without } = await runCli(["config", "log-level", nobody, "info"]);
  assert.equal(without, 1);
  const info = await runCli(["config", "log-level", data, "info"]);
  assert.equal(info.code, 0, info.stderr);
  await server.process.until(() => /"logLevel":"info"/.test(server.process.stderr));
  // At level error nothing was said.
  assert.doesNotMatch(server.process.stderr, /"logLevel":"error"/);
});

test("verify finds no damage in what a server is writing, and finds a flipped bit", async () => {
  const sizes = ["--max-segment-records", "50", "--retention-bytes", "1MiB"];
  assert.equal((await server.run(["topic", "create", "busy", ...sizes])).code, 0);
  let isWriting = true;
  const lines = "a record that is long enough to be seen\n".repeat(500);
  const writing = (async () => {
    while (isWriting) await server.run(["produce", "busy", "--batch-records", "20"], lines);
  })();
  const verdicts: string[] = [];
  for (let look = 0; look < 3; look += 1) {
    const { code, stdout } = await runCli(["log", "verify", data]);
    verdicts.push(`${code}${stdout}`);
  }
  isWriting = false;
  await writing;
  assert.deepEqual(verdicts, ["0", "0", "0"]);
  // A stop writes a checkpoint: what it says is synced is damaged when it does not fit.
  await server.stop();
  server = await RealServer.start(data);
  const id = (await server.topicIds()).get("busy");
  const directory = join(data, "topics", `${id}`);
  const [first = ""] = readdirSync(directory).filter((name) => name.endsWith(".log"));
  const bytes = readFileSync(join(directory, first));
  bytes[100] = (bytes[100] ?? 0) ^ 1;
  writeFileSync(join(directory, first), bytes);
  const { code, stdout } = await runCli(["log", "verify", data]);
  assert.equal(code, 1);
  assert.match(stdout.toString(), /^damage: topics\/\d+\/\d+\.log at byte \d+, offset \d+: /);
});
