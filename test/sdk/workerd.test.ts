// @tiers ci
// @runtimes node

import assert from "node:assert/strict";
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import type { Readable } from "node:stream";
import { after, before, test } from "node:test";
import { ServerForTests } from "./support.ts";

// Goal: one client at module scope serves concurrent requests in Cloudflare's runtime. Method: bundle an application with the
// export conditions of Wrangler, and run it in the real workerd.

const { default: WORKERD } = createRequire(import.meta.url)("workerd") as { default: string };

/** This compatibility date has no WeakRef. The worker may connect only to loopback. */
const CONFIG = `using Workerd = import "/workerd/workerd.capnp";
const config :Workerd.Config = (
  services = [
    (name = "app", worker = (modules = [(name = "app.js", esModule = embed "app.js")], compatibilityDate = "2024-09-23")),
    (name = "internet", network = (allow = ["127.0.0.1/32"])),
  ],
  sockets = [(name = "http", address = "127.0.0.1:0", http = (), service = "app")],
);`;

const dir = mkdtempSync(join(tmpdir(), "proglog-workerd-"));
let server: ServerForTests;
let workerd: ChildProcess | undefined;
let port: number;
let output = "";

before(async () => {
  server = await ServerForTests.start();
  const flags = ["--target=browser", "--conditions=workerd", "--conditions=worker"];
  const define = `--define=process.env.SERVER=${JSON.stringify(server.address)}`;
  const files = [`--outfile=${join(dir, "app.js")}`, "test/sdk/workerd-app.js"];
  execFileSync(resolve("node_modules/.bin/bun"), ["build", ...flags, define, ...files]);
  writeFileSync(join(dir, "config.capnp"), CONFIG);
  const child = spawn(WORKERD, ["serve", "config.capnp", "--control-fd=3"], {
    cwd: dir,
    stdio: ["ignore", "ignore", "pipe", "pipe"],
  });
  workerd = child;
  child.stderr?.on("data", (text) => {
    output += text;
  });
  const exited = once(child, "close").then(() => Promise.reject(new Error(output)));
  const [line] = await Promise.race([once(child.stdio[3] as Readable, "data"), exited]);
  port = JSON.parse(`${line}`).port;
  assert.equal(await call("setup"), "g");
});

after(async () => {
  workerd?.kill("SIGKILL");
  await server.stop();
  rmSync(dir, { recursive: true, force: true });
});

async function call(path: string): Promise<unknown> {
  const response = await fetch(`http://127.0.0.1:${port}/${path}`);
  const text = await response.text();
  assert.equal(response.status, 200, `${text}\n${output}`);
  return JSON.parse(text);
}

const several = (path: (at: number) => string) =>
  Promise.all(Array.from({ length: 8 }, (_, at) => call(path(at))));

test("concurrent requests append and follow, also after a request has abandoned an append", async () => {
  const followed = several((at) => `follow/k${at}`);
  await call("abandon/lost");
  assert.equal(new Set(await several((at) => `append/k${at}`)).size, 8);
  assert.deepEqual(
    await followed,
    Array.from({ length: 8 }, (_, at) => `k${at}`),
  );
  await several(() => "count/counter");
  assert.equal(await call("latest/counter"), 8);
  assert.deepEqual(await call("newest/counter"), [8, 8]);
});

test("the appends of one request keep their order", async () => {
  const expected = Array.from({ length: 20 }, (_, at) => at);
  for (const values of await several((at) => `ordered/o${at}`)) assert.deepEqual(values, expected);
});

test("concurrent requests use a partitioned topic, and later ones take over their producers", async () => {
  await call("partition");
  for (const round of ["a", "b"]) {
    for (const values of await several((at) => `spread/${round}${at}`))
      assert.deepEqual(values, [1, 2, 3]);
  }
});

test("groups, streams and close work, and workerd reports nothing", async () => {
  assert.equal(await call("work"), "done");
  await call("write/answer");
  assert.equal(await call("resume/answer"), "streamed");
  await call("closing/closed");
  assert.equal(await call("latest/closed"), 7);
  await call("committing/committed");
  assert.equal(await call("latest/committed"), 8);
  await call("draining/drained");
  assert.equal(await call("latest/drained"), 9);
  assert.doesNotMatch(output, /different request|hung|Uncaught/);
});
