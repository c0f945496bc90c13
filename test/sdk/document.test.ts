// @tiers ci
// @runtimes node

import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { appendFileSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { after, test } from "node:test";
import { examplesOf, runUntilPrinted } from "./examples.ts";
import { ServerForTests } from "./support.ts";

// Goal: what the documents about the package show works. Method: all examples of a document are one program; check its
// types, and run it. Those of browsers.md run in outbox.test.ts, in a browser.

mkdirSync("dist", { recursive: true });
// Within the checkout, where "proglog" is this package.
const dir = mkdtempSync(resolve("dist/document-"));
after(() => rmSync(dir, { recursive: true, force: true }));

const [program = "", testing = "", offline = "", jobs = ""] = [
  "typescript",
  "testing",
  "browsers",
  "typescript-jobs",
].map((name) => {
  const file = join(dir, `${name}.ts`);
  writeFileSync(file, examplesOf(`docs/guides/${name}.md`));
  return file;
});
appendFileSync(program, "\nconsole.log(count, lastOffset);\n");

test("the examples have the right types", () => {
  const config = {
    extends: resolve("tsconfig.json"),
    include: [program, testing, offline, jobs],
    exclude: [],
  };
  const types = { typeRoots: [resolve("node_modules/@types")], noUnusedParameters: false };
  const compilerOptions = { ...types, noUnusedLocals: false };
  writeFileSync(join(dir, "tsconfig.json"), JSON.stringify({ ...config, compilerOptions }));
  const tsc = resolve("node_modules/.bin/tsc");
  execFileSync(tsc, ["-p", dir], { stdio: ["ignore", "inherit", "inherit"] });
});

test("the examples run", () => {
  const options = { cwd: dir, encoding: "utf8", timeout: 60_000 } as const;
  const lines = execFileSync(process.execPath, [program], options).trim().split("\n");
  assert.deepEqual(lines.slice(0, 2), ["0 shop opened", '1 {"total":3}']);
  assert.match(lines[2] ?? "", / 3$/);
  assert.deepEqual(lines.slice(3), ["Anyone there?", "Hi", "Hello", "1 0", "10000 10001"]);
});

test("the examples of job queues run", async (t) => {
  const server = await ServerForTests.start();
  t.after(() => server.stop());
  const env = { PROGLOG_BIN: "bin/proglog", ...process.env, PROGLOG_SERVER: server.address };
  const expected = [
    "mailed ann@example.com",
    "dead letter: PermanentError: The domain does not exist",
    "indexed ann@example.com",
    "canceled true",
    "ended as done HELLO",
    "rendered final",
    "tested",
  ];
  const lines = await runUntilPrinted([jobs], { env }, expected);
  assert.ok(!lines.includes("rendered draft"));
});

test("the tests with a simulated cluster pass", () => {
  const env = { ...process.env };
  // Else it would report to the runner of this test.
  delete env["NODE_TEST_CONTEXT"];
  // Both take a program by its path, and count on one of the two streams.
  const isBun = process.versions["bun"] !== undefined;
  const hooks = `--import=${resolve("test/support/node-test-hooks.ts")}`;
  const runner = isBun ? ["test", "--timeout=60000"] : [hooks];
  const options = { cwd: dir, env, encoding: "utf8", timeout: 60_000 } as const;
  const { stdout, stderr } = spawnSync(process.execPath, [...runner, testing], options);
  assert.match(`${stdout}${stderr}`, /\b(pass 5|5 pass)\n/);
});
