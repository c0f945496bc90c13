// @tiers release
// @runtimes node
// @needs go python

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { makeDirectory, removeDirectory, runCommand } from "../../support/child-process/server.ts";
import { codeBlocks, MODULE_DIR, startServer } from "./support/go-module.ts";
import { libraryEnvironment } from "./support/python-packages.ts";
import { runBuildStep } from "./support/test-client.ts";

const GUIDE = readFileSync("docs/guides/transactions.md", "utf8");

for (const [language, tool] of [
  ["ts", "node"],
  ["python", "python3"],
  ["go", "go"],
] as const) {
  test(`the guide to transactions runs with ${tool}`, async (t) => {
    // Within the checkout, where "proglog" is this package.
    const dir = makeDirectory("transactions-guide");
    t.after(() => removeDirectory(dir));
    const file = join(dir, `main.${language}`);
    const program = codeBlocks(GUIDE, language).join("");
    writeFileSync(file, program.replace("127.0.0.1:8400", await startServer(t)));
    const command = tool === "go" ? join(dir, "main") : tool;
    if (tool === "go")
      await runBuildStep([tool, "build", "-o", command, file], { cwd: MODULE_DIR });
    const env = tool === "python3" ? await libraryEnvironment("clients/python/src") : {};
    const { stdout, stderr } = await runCommand([file], { command, env });
    assert.deepEqual([`${stderr}`, `${stdout}`], ["", ...codeBlocks(GUIDE, "text")]);
  });
}
