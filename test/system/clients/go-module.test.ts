// @tiers ci
// @runtimes node
// @needs go
// @schedule own-process

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { removeDirectory, runCommand } from "../../support/child-process/server.ts";
import { codeBlocks, installScript, MODULE_DIR, startServer } from "./support/go-module.ts";
import { runBuildStep } from "./support/test-client.ts";

const OPTIONS = { timeout: 600_000 };

/** What the guide's program prints, after the lines of its other examples. */
const PRINTED = [
  ...["read 0 paid", "appended 3", "resumed at shipped"],
  ...[
    "listed order-18",
    "listed order-17",
    "up to date",
    "began with packed",
    "has a backlog true",
  ],
  "the topic does not exist",
  "billed order-17",
];

/** The guide's program, which performs all other examples before it starts its worker. */
function guideProgram(guide: string, address: string): string {
  const [program = "", ...examples] = codeBlocks(guide);
  return program
    .replace("127.0.0.1:8400", address)
    .replace("import (", 'import (\n"crypto/tls"\n"errors"\n"slices"\n"time"')
    .replace("\tbill :=", (next) => examples.map((body) => `{\n${body}}\n`).join("") + next);
}

test(
  "a module outside the checkout runs the examples of the Go guide",
  OPTIONS,
  async (context) => {
    const cwd = mkdtempSync(join(tmpdir(), "proglog-go-"));
    context.after(() => removeDirectory(cwd));
    const guide = readFileSync("docs/guides/go.md", "utf8");
    writeFileSync(join(cwd, "main.go"), guideProgram(guide, await startServer(context)));
    const script = `go mod init example.com/shop\n${installScript("go")}`;
    // With the checksums at hand, Go need not reach the checksum database.
    cpSync(join(MODULE_DIR, "go.sum"), join(cwd, "go.sum"));
    await runBuildStep(["sh", "-ec", script], { cwd, env: { MODULE_DIR } });

    const child = spawn(join(cwd, "shop"), { stdio: ["ignore", "pipe", "inherit"] });
    context.after(() => child.kill("SIGKILL"));
    const closed = once(child, "close");
    let output = "";
    child.stdout.on("data", (chunk) => {
      output += String(chunk);
      if (output.includes("billed order-17\n") && !child.killed) child.kill("SIGINT");
    });
    assert.deepEqual(await closed, [0, null]);
    const lines = output.split("\n").filter((line) => !/^(billed (?!order-17)|$)/.test(line));
    assert.deepEqual(lines, PRINTED);
  },
);

test("the Go library passes gofmt", OPTIONS, async () => {
  const { code, stdout } = await runCommand(["-l", MODULE_DIR, "examples"], {
    command: "gofmt",
  });
  assert.deepEqual([code, String(stdout)], [0, ""]);
});

test("the Go module has current messages and the license", OPTIONS, async () => {
  await runBuildStep(["node", "scripts/generate/go.ts", "--check"]);
  assert.equal(readFileSync(join(MODULE_DIR, "LICENSE"), "utf8"), readFileSync("LICENSE", "utf8"));
});
