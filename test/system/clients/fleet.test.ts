// @tiers ci
// @runtimes node
// @needs go
// @schedule real-timers

import assert from "node:assert/strict";
import { cpSync, readFileSync } from "node:fs";
import { delimiter, join, resolve } from "node:path";
import { test } from "node:test";
import {
  makeDirectory,
  removeDirectory,
  ServerProcess,
} from "../../support/child-process/server.ts";
import { commandsOf, READERS_PATH, runInShell } from "./support/example-readme.ts";

test("the fleet example prints what its README shows, on one partition and on eight", async (t) => {
  const { serve, writeProtos, generate, createTopic, run } = commandsOf("fleet");
  assert.equal(serve, "proglog serve");
  const dir = makeDirectory("fleet");
  const server = await ServerProcess.start(join(dir, "data"));
  t.after(() => server.kill().finally(() => removeDirectory(dir)));
  const cwd = join(dir, "fleet");
  for (const name of ["go.mod", "go.sum", "main.go"])
    cpSync(join("examples/fleet", name), join(cwd, name));
  const PATH = [READERS_PATH, resolve("node_modules/.bin")].join(delimiter);
  const terminal = { cwd, env: { PATH, PROGLOG_SERVER: server.address } };
  await runInShell([writeProtos, generate, createTopic].join("\n"), terminal);
  const shown = /```text\n(.*?)```/s.exec(readFileSync("examples/fleet/README.md", "utf8"))?.[1];
  for (const command of [run, "go run . default"])
    assert.equal(await runInShell(`${command} http://${server.address}`, terminal), shown);
});
