// @tiers ci
// @runtimes node

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, test } from "node:test";
import {
  makeDirectory,
  removeDirectory,
  runCommand,
  ServerProcess,
} from "../../support/child-process/server.ts";

const FLAGS = { N: "net", R: "read", W: "write", E: "env", S: "sys" };
const README_LETTERS = /^deno run -(\w+) /m.exec(readFileSync("README.md", "utf8"))?.[1] ?? "";

const dir = makeDirectory("deno-permissions");
after(() => removeDirectory(dir));

const denoRun = (letters: string) => [
  "run",
  "--no-prompt",
  `-${letters}`,
  "dist/npm/npm/proglog.js",
];

const run = (letters: string, args: readonly string[], input = "") =>
  runCommand([...denoRun(letters), ...args], { command: "deno", input });

function assertNames(name: string, { code, stderr }: { code: number; stderr: string }): void {
  assert.match(stderr, new RegExp(`^proglog: [^\\n]*--allow-${name} flag[^\\n]*\\n$`));
  assert.equal(code, 1);
}

test("the README's permissions suffice to serve, to restart after a kill, and for a client", async (t) => {
  const cap = {
    wrap: ([, ...args]: readonly string[]) => ["deno", ...denoRun(README_LETTERS), ...args],
  };
  const first = await ServerProcess.start(dir, { cap });
  t.after(() => first.kill());
  const produce = ["produce", "default", "--server", first.address];
  assert.equal((await run(README_LETTERS, produce, "one\n")).code, 0);
  assertNames("net", await run(README_LETTERS.replace("N", ""), produce, "two\n"));
  const rival = await run(README_LETTERS, ["serve", "--listen", "127.0.0.1:0", "--data-dir", dir]);
  assert.match(rival.stderr, new RegExp(`process ${first.pid}\\b`));
  assertNames("run", await run(README_LETTERS, ["config", "log-level", dir, "debug"]));
  const work = ["consume", "default", "--group", "workers", "--exec", "cat"];
  assertNames("run", await run(README_LETTERS, [...work, "--server", first.address]));
  await first.kill();
  const second = await ServerProcess.start(dir, { cap });
  t.after(() => second.kill());
  assert.equal((await second.clients().log.consume({ topic: "default" })).records.length, 1);
  assert.equal(await second.stop(), 0);
});

for (const [letter, name] of Object.entries(FLAGS)) {
  test(`a server without --allow-${name} names that flag`, async () => {
    const serve = ["serve", "--listen", "127.0.0.1:0", "--data-dir", dir];
    assertNames(name, await run(README_LETTERS.replace(letter, ""), serve));
  });
}
