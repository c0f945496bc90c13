// @tiers ci
// @runtimes node
// @schedule own-process

import assert from "node:assert/strict";
import { cpSync, mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { delimiter, dirname, join, resolve } from "node:path";
import { describe, type TestContext, test } from "node:test";
import { outside } from "./first-record.ts";
import { Job, oldNodeDirectory } from "./job.ts";

// Goal: on Node.js 20 the command runs on a Bun that it finds, and callers cannot tell. Method: copy the npm package
// into a project, and run it with a PATH and a home directory that contain only what the test puts there.

const BUN = resolve("node_modules/bun/bin/bun.exe");
const PROGLOG = "node_modules/proglog/npm/proglog.js";
const skip = process.platform === "win32" && "the tests use a POSIX shell";

function createProject(t: TestContext) {
  const dir = outside(t);
  cpSync("dist/npm", join(dir, "node_modules/proglog"), { recursive: true });
  const PATH = [join(dir, "path"), oldNodeDirectory()].join(delimiter);
  return {
    dir,
    run: (command: string, env: NodeJS.ProcessEnv = {}) =>
      new Job(t, command, { cwd: dir, env: { PATH, HOME: join(dir, "home"), ...env } }),
    addBun(path: string) {
      mkdirSync(dirname(join(dir, path)), { recursive: true });
      symlinkSync(BUN, join(dir, path));
    },
  };
}

async function startServer(t: TestContext) {
  const project = createProject(t);
  project.addBun("path/bun");
  const server = project.run(`exec ${PROGLOG} serve --listen 127.0.0.1:0`);
  return { ...project, server, address: await server.printed(/^listening on (\S+)\n/m) };
}

describe("the command on Node.js 20", { skip, timeout: 300_000 }, () => {
  const places = ["node_modules/bun/bin/bun.exe", "path/bun", "opt/bin/bun", "home/.bun/bin/bun"];
  for (const place of places) {
    test(`finds Bun in ${place}`, async (t) => {
      const { dir, run, addBun } = createProject(t);
      addBun(place);
      const job = run(`${PROGLOG} version`, { BUN_INSTALL: join(dir, "opt") });
      assert.match(await job.output(), /^runtime +Bun /m);
      assert.equal(job.stderr, "");
    });
  }

  test("uses the Bun of a checkout", async (t) => {
    const job = createProject(t).run(`"$COMMAND" version`, { COMMAND: resolve("bin/proglog") });
    assert.match(await job.output(), /^runtime +Bun /m);
  });

  test("without a usable Bun prints a command with the same arguments", async (t) => {
    const { dir, run } = createProject(t);
    mkdirSync(join(dir, "path"));
    writeFileSync(join(dir, "path/bun"), "#!/bin/sh\necho 1.0.36\n", { mode: 0o755 });
    const refused = run(`${PROGLOG} produce default -m "it's here"`);
    assert.equal(await refused.status, 1);
    assert.match(refused.stderr, /^proglog: Cannot run on Node.js 20\./);
    // The real npx would download Node.js.
    writeFileSync(join(dir, "path/npx"), "#!/bin/sh\nprintf '%s\\n' \"$@\"\n", { mode: 0o755 });
    const words = (await run(await refused.printed(/^ {2}(npx .*)$/m)).output()).split("\n");
    assert.deepEqual(words.toSpliced(4, 1), [
      ...["--yes", "--package=node@24", "--", "node"],
      ...["produce", "default", "-m", "it's here", ""],
    ]);
    assert.ok(words[4]?.endsWith(`/${PROGLOG}`), words[4]);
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
