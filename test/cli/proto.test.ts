// @runtimes bun node

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, globSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { runCli } from "../support/in-process/cli.ts";
import { makeDirectory, removeDirectory } from "../support/in-process/server.ts";

// Goal: `proglog proto` writes the whole public API, and never destroys a user's work.
// test/system/clients/connect-guide.test.ts generates and runs the clients.
const root = makeDirectory();
after(() => removeDirectory(root));
const read = (...path: string[]) => readFileSync(join(...path), "utf8");

test("proto writes a module that buf builds, with the public protos and their comments", async () => {
  const dir = join(root, "new", "api");
  const { code, stderr } = await runCli(["proto", dir]);
  assert.equal(code, 0, stderr);
  for (const language of ["typescript", "go", "python", "kotlin"]) {
    assert.ok(stderr.includes(join(dir, `buf.gen.${language}.yaml`)), stderr);
  }
  for (const file of globSync("proto/**/*.proto")) {
    if (file.includes("internal")) assert.ok(!existsSync(join(dir, file)), file);
    else assert.equal(read(dir, file), read(file));
  }
  assert.match(read(dir, "proto/google/rpc/error_details.proto"), /^\/\/ Copyright \d+ Google/);
  execFileSync("node_modules/.bin/buf", ["build", dir]);
});

test("proto writes nothing if it would overwrite an edited file, unless it is forced", async () => {
  const dir = join(root, "edited");
  await runCli(["proto", dir]);
  assert.match((await runCli(["proto", dir])).stderr, /are up to date/);
  const template = join(dir, "buf.gen.go.yaml");
  const original = read(template);
  writeFileSync(template, "edited");
  writeFileSync(join(dir, "notes.txt"), "mine");
  rmSync(join(dir, "buf.yaml"));

  const refused = await runCli(["proto", dir]);
  assert.equal(refused.code, 4);
  assert.ok(
    refused.stderr.includes(`${template}\n  Choose another directory, or add --force`),
    refused.stderr,
  );
  assert.equal(read(template), "edited");
  assert.ok(!existsSync(join(dir, "buf.yaml")));

  assert.equal((await runCli(["proto", dir, "--force"])).code, 0);
  assert.equal(read(template), original);
  assert.ok(existsSync(join(dir, "buf.yaml")));
  assert.equal(read(dir, "notes.txt"), "mine");
});

test("proto names the cause if it cannot write to the directory", async () => {
  const file = join(root, "file");
  writeFileSync(file, "mine");
  // Permissions do not stop root, but nobody can create a directory behind a dangling link.
  const link = join(root, "link");
  symlinkSync(join(root, "gone", "away"), link);
  for (const [dir, exitCode, message] of [
    [file, 1, /Cannot write .*file.*: a component of the path is not a directory\n {2}Choose a/],
    [link, 1, /Cannot write .*link.*\n {2}Choose a directory/],
    ["", 2, /DIR is empty.*such as api/],
  ] as const) {
    const { code, stderr } = await runCli(["proto", dir, "--force"]);
    assert.equal(code, exitCode, stderr);
    assert.match(stderr, message);
  }
  assert.equal(read(file), "mine");
});
