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

const TOOLS = { ts: "node", python: "python3", go: "go" };

for (const name of ["transactions", "event-sourcing"])
  for (const [language, tool] of Object.entries(TOOLS))
    test(`the program of ${name}.md runs with ${tool}`, async (t) => {
      const guide = readFileSync(`docs/guides/${name}.md`, "utf8");
      // Within the checkout, where "proglog" is this package.
      const dir = makeDirectory("guide-program");
      t.after(() => removeDirectory(dir));
      const file = join(dir, `main.${language}`);
      const program = codeBlocks(guide, language).join("");
      writeFileSync(file, program.replace("127.0.0.1:8400", await startServer(t)));
      const command = tool === "go" ? join(dir, "main") : tool;
      if (tool === "go")
        await runBuildStep([tool, "build", "-o", command, file], { cwd: MODULE_DIR });
      const env = tool === "python3" ? await libraryEnvironment("clients/python/src") : {};
      const { stdout, stderr } = await runCommand([file], { command, env });
      assert.deepEqual([`${stderr}`, `${stdout}`], ["", ...codeBlocks(guide, "text")]);
    });
