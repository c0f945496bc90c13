// @tiers release
// @runtimes node
// @needs go
// @schedule own-process

// Goal: the Go guide to job queues, the test helpers and the OpenTelemetry module work. They are tested apart from the
// library, because OpenTelemetry takes long to compile.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { EXECUTABLE, removeDirectory } from "../../support/child-process/server.ts";
import { eventually } from "../../support/eventually.ts";
import { codeBlocks, installScript, MODULE_DIR, startServer } from "./support/go-module.ts";
import { runBuildStep } from "./support/test-client.ts";

const OPTIONS = { timeout: 900_000 };
const TRACING_DIR = join(MODULE_DIR, "otelproglog");
const IMPORTS = ["bytes", "errors", "example.com/proglog/cron", "example.com/proglog/otelproglog"];
/** The server of a test would not start if it got the second variable. */
const env = { PROGLOG_BIN: EXECUTABLE, PROGLOG_TLS_CERT: "missing.pem", MODULE_DIR };

test("the OpenTelemetry module for Go passes go vet and its tests", OPTIONS, async () => {
  await runBuildStep(["go", "test", "-vet=all", "-count=1", "."], { cwd: TRACING_DIR, env });
});

test("the net/http recipe and the other examples for jobs in Go work", OPTIONS, async (context) => {
  const cwd = mkdtempSync(join(tmpdir(), "proglog-go-"));
  context.after(() => removeDirectory(cwd));
  const [recipe = "", ...examples] = codeBlocks(readFileSync("docs/guides/go-jobs.md", "utf8"));
  writeFileSync(join(cwd, "main_test.go"), examples.pop() ?? "");
  const program = recipe
    .replace("import (", (start) => start + IMPORTS.map((path) => `\n"${path}"`).join(""))
    .replace("\thttp.HandleFunc", (next) => examples.map((body) => `{\n${body}}\n`).join("") + next)
    .replace("127.0.0.1:8080", "127.0.0.1:0")
    .replaceAll("127.0.0.1:8400", await startServer(context));
  writeFileSync(join(cwd, "main.go"), program);
  // With the checksums at hand, Go need not reach the checksum database.
  cpSync("examples/shop/go/go.sum", join(cwd, "go.sum"));
  const script = `go mod init example.com/shop\n${installScript("go-jobs", "go")}\ngo test -vet=off`;
  await runBuildStep(["sh", "-ec", script], { cwd, env });

  const child = spawn(join(cwd, "shop"), { stdio: ["ignore", "pipe", "inherit"] });
  context.after(() => child.kill("SIGKILL"));
  const closed = once(child, "close");
  let output = "";
  child.stdout.on("data", (chunk) => {
    output += String(chunk);
  });
  const printed = (line: RegExp) => eventually(`${line}`, () => line.test(output) || Error(output));
  await printed(/^canceled true\n.*^listening on \S+\n/ms);
  const url = `http://${/^listening on (\S+)/m.exec(output)?.[1]}/orders`;
  const body = new URLSearchParams({ email: "ann" });
  assert.equal((await fetch(url, { method: "POST", body })).status, 202);
  await printed(/^mailed ann$/m);
  await printed(/^indexed ann$/m);
  await printed(/^HELLO$.*^rendered final$/ms);
  assert.doesNotMatch(output, /rendered draft/);
  child.kill("SIGTERM");
  assert.deepEqual(await closed, [0, null]);
});
