// @tiers ci
// @runtimes node
// @schedule own-process

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { describe, type TestContext, test } from "node:test";
import { pathToFileURL } from "node:url";
import { outside } from "./first-record.ts";
import { Job } from "./job.ts";

// Goal: callers cannot tell that a launcher runs the command on Bun, as it does in a checkout. Method: launch the command of
// the npm package with a PATH and a home directory that contain only what the test puts there.

const PROGLOG = "node launch.mjs";
const LAUNCH = `
  import { runOnBun } from "${pathToFileURL("scripts/launcher.js")}";
  runOnBun(process.env.BUN, process.env.COMMAND, process.argv.slice(2));
`;
const skip = process.platform === "win32" && "the tests use a POSIX shell";

function createProject(t: TestContext) {
  const dir = outside(t);
  writeFileSync(join(dir, "launch.mjs"), LAUNCH);
  const variables = {
    PATH: dirname(process.execPath),
    HOME: join(dir, "home"),
    BUN: resolve("node_modules/bun/bin/bun.exe"),
    COMMAND: resolve("dist/npm/npm/proglog.js"),
  };
  return {
    dir,
    run: (command: string, env: NodeJS.ProcessEnv = {}) =>
      new Job(t, command, { cwd: dir, env: { ...variables, ...env } }),
  };
}

async function startServer(t: TestContext) {
  const project = createProject(t);
  const server = project.run(`exec ${PROGLOG} serve --listen 127.0.0.1:0`);
  return { ...project, server, address: await server.printed(/^listening on (\S+)\n/m) };
}

describe("a launched command", { skip, timeout: 300_000 }, () => {
  test("runs on Bun", async (t) => {
    const job = createProject(t).run(`${PROGLOG} version`);
    assert.match(await job.output(), /^runtime +Bun /m);
    assert.equal(job.stderr, "");
  });

  test("passes on the standard streams and exit codes, and ignores Bun's files", async (t) => {
    const { dir, run, address } = await startServer(t);
    writeFileSync(join(dir, ".env"), "PROGLOG_TOKEN_FILE=missing\n");
    writeFileSync(join(dir, "bunfig.toml"), 'preload = ["./missing.js"]\n');
    const env = { PROGLOG_SERVER: address };
    const lines = "a\r\n\n\xff\x00b\n";
    const producer = run(`${PROGLOG} produce default`, env);
    producer.child.stdin.end(lines, "latin1");
    await producer.output();
    assert.equal(await run(`${PROGLOG} consume default`, env).output(), lines);
    const missing = run(`${PROGLOG} consume nothing`, env);
    assert.equal(await missing.status, 3);
    assert.match(missing.stderr, /nothing/);
  });

  test("stops cleanly on Ctrl-C, which reaches the server twice", async (t) => {
    const { server } = await startServer(t);
    server.signalGroup("SIGINT");
    await server.output();
    assert.match(server.stderr, /The server has stopped/);
    assert.doesNotMatch(server.stderr, /LAUNCHER/);
  });

  test("forwards SIGHUP and SIGTERM", async (t) => {
    const { server } = await startServer(t);
    server.child.kill("SIGHUP");
    await server.printed(/"logLevel":"info"/);
    server.child.kill("SIGTERM");
    await server.output();
    assert.match(server.stderr, /The server has stopped/);
  });

  test("leaves no server behind when it is killed", async (t) => {
    const { server, address } = await startServer(t);
    server.child.kill("SIGKILL");
    assert.equal(await server.status, "SIGKILL");
    await assert.rejects(fetch(`http://${address}/livez`));
  });
});
