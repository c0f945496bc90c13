// @tiers ci
// @runtimes bun node

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { promisify } from "node:util";
import { LocalServer, makeDirectory, removeDirectory } from "../../support/in-process/server.ts";
import { writeProgram } from "../support/terminal.ts";

// Goal: what a shell passes to the program and takes from it stays the same bytes. Method: files and pipes of bash.
let dir = "";
let server: LocalServer;
before(async () => {
  dir = makeDirectory();
  writeProgram(dir);
  server = await LocalServer.start(join(dir, "data"));
});
after(async () => {
  await server.stop();
  removeDirectory(dir);
});

/** Runs a line in the directory. @returns what it printed */
async function shell(line: string): Promise<Buffer> {
  const env = {
    ...process.env,
    PATH: `${dir}:${process.env["PATH"]}`,
    PROGLOG_SERVER: server.address,
  };
  const options = { cwd: dir, env, encoding: "buffer", maxBuffer: 2 ** 30 } as const;
  return (await promisify(execFile)("bash", ["-c", `set -o pipefail; ${line}`], options)).stdout;
}

test("a file of every byte goes in and comes out identical", async () => {
  await server.run(["topic", "create", "bytes"]);
  // Many lengths, some of them longer than what is read at once.
  const parts = Array.from({ length: 400 }, (_, place) => randomBytes((place * 97) % 3000));
  const content = Buffer.concat([...parts, Buffer.alloc(700_000, 120), Buffer.from("\n\n\n")]);
  writeFileSync(join(dir, "input"), content);
  await shell("proglog produce bytes < input");
  await shell("cat input | proglog produce bytes");
  await shell("proglog produce bytes input");
  const got = await shell("proglog consume bytes");
  assert.ok(got.equals(Buffer.concat([content, content, content])));
  // Who reads only the first line does not make it fail.
  const first = await shell("proglog consume bytes | head -c 10");
  assert.ok(first.equals(content.subarray(0, 10)));
});
