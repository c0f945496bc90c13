// @tiers ci
// @runtimes node
// @schedule own-process

import assert from "node:assert/strict";
import { readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import {
  ALL_PACKAGES,
  createCheckout,
  INSTALLING,
  SERVER_PACKAGES,
  scripts,
  skip,
} from "./checkout.ts";

// Goal: `npm start` sets up a fresh checkout, and serves. Method: the real npm and the real scripts.

describe("a fresh checkout", { skip, timeout: 600_000 }, () => {
  test("npm start serves ./data, suggests commands that work, and survives kill -9", async (t) => {
    const { dir, run, installed } = createCheckout(t);
    const start = async () => {
      const job = run("exec npm start -- --listen 127.0.0.1:0");
      const commands = await job.printed(/^Try this.*:\n\n((?: {2}.*\n)+)\n/m);
      const address = await job.printed(/^The console is at http:\/\/(\S+)\/$/m);
      return { job, commands, address };
    };
    const first = await start();
    assert.match(first.job.stderr, INSTALLING);
    assert.deepEqual(installed(), SERVER_PACKAGES);
    assert.match(await (await fetch(`http://${first.address}/`)).text(), /proglog/);
    assert.equal(await run(`cd /; set -e\n${first.commands}`).output(), "hello\n");

    // The server loads some modules lazily, so `npm test` must not replace its files.
    const changeTime = () =>
      statSync(join(dir, "node_modules/@bufbuild/protobuf/package.json")).ctimeMs;
    const before = changeTime();
    await run("npm test").output();
    assert.deepEqual(installed(), ALL_PACKAGES);
    assert.equal(changeTime(), before);

    const second = run(`npm start -- --listen ${first.address} --data-dir other`);
    assert.equal(await second.status, 1);
    assert.doesNotMatch(second.stderr, INSTALLING);
    assert.match(second.stderr, /the address is already in use\n.*npm start -- --listen/s);

    const { pid } = JSON.parse(readFileSync(join(dir, "data/LOCK"), "utf8")) as { pid: number };
    process.kill(pid, "SIGKILL");
    assert.equal(await first.job.status, "SIGKILL");
    const again = await start();
    assert.doesNotMatch(again.job.stderr, INSTALLING);
    const server = `--server ${again.address}`;
    assert.equal(await run(`bin/proglog consume default ${server}`).output(), "hello\n");
    await run(`bin/proglog token create reader --may consume --topic default ${server}`).output();
    again.job.signalGroup("SIGINT");
    await again.job.output();
    assert.match(again.job.stderr, /The server has stopped/);

    // Access now requires a token.
    const guarded = await start();
    assert.match(await run(`cd /\n${guarded.commands}`).output(), /^default /m);
    guarded.job.child.kill("SIGTERM");
    await guarded.job.output();
    assert.match(guarded.job.stderr, /The server has stopped/);

    const orphaned = await start();
    orphaned.job.child.kill("SIGKILL");
    assert.equal(await orphaned.job.status, "SIGKILL");
    assert.match(orphaned.job.stderr, /The server has stopped/);
  });
});

test("package.json has no script that makes npm prepare a git dependency", () => {
  // For any of these that is not empty, npm installs all development packages: CONTRIBUTING.md.
  const names = ["build", "prepare", "prepack", "preinstall", "install", "postinstall"];
  assert.deepEqual(
    names.filter((name) => scripts[name]),
    [],
  );
});
