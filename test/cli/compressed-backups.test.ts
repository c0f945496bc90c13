// @runtimes bun

import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

const LINES = `${"a line that repeats ".repeat(10)}\n`.repeat(500);

async function run(server: LocalServer, line: string, input = ""): Promise<string> {
  const { code, stdout, stderr } = await server.run(line.split(" "), input);
  assert.equal(code, 0, stderr);
  return stdout.toString();
}

test("backups of a compressed topic", async (t) => {
  const dir = makeDirectory();
  const server = await LocalServer.start(join(dir, "new"));
  t.after(async () => {
    await server.stop();
    removeDirectory(dir);
  });
  const archive = join(dir, "backup");
  await run(server, "topic create packed --compression on");
  await run(server, "produce packed", LINES);

  await t.test("are small, and restore the records and the setting", async () => {
    const { uploadedBytes } = JSON.parse(await run(server, `backup ${archive} packed -o json`));
    assert.ok(uploadedBytes < LINES.length / 10, uploadedBytes);
    await run(server, `restore ${archive} packed --as copy`);
    assert.equal(await run(server, "consume copy"), LINES);
    assert.match(await run(server, "topic get copy"), /^compression +on/m);
  });
});
