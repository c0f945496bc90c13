// @runtimes bun

import assert from "node:assert/strict";
import { globSync, renameSync, rmSync, utimesSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { padded } from "../../src/archive/format/heads.ts";
import { DAY_MS } from "../../src/base/units.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

test("only an explicit retention lets a backup remove a topic that was deleted 20 days ago", async (t) => {
  const dir = makeDirectory();
  const archive = join(dir, "archive");
  const server = await LocalServer.start(join(dir, "data"));
  t.after(async () => {
    await server.stop();
    removeDirectory(dir);
  });
  const run = async (line: string) => {
    const words = line.split(" ").map((word) => (word === "ARCHIVE" ? archive : word));
    const { code, stderr } = await server.run(words);
    assert.equal(code, 0, stderr);
    return stderr;
  };
  const find = (pattern: string) => globSync(join(archive, pattern));
  await run("topic create orders");
  assert.match(await run("backup ARCHIVE --retention 90d"), /Starting a new archive in .*mounted/);
  await run("topic delete orders --yes");
  assert.doesNotMatch(await run("backup ARCHIVE --retention 90d"), /new archive/);
  const deletedMs = Date.now() - 20 * DAY_MS;
  for (const path of find("*/topics/*/deleted/*"))
    renameSync(path, path.replace(/\d+$/, padded(deletedMs)));
  for (const path of find("*/topics/*/{heads,deleted}/*"))
    utimesSync(path, new Date(deletedMs), new Date(deletedMs));

  await run("backup ARCHIVE default --retention 1d");
  assert.doesNotMatch(await run("backup ARCHIVE"), /expire/);

  // Version 0.18.0 writes no such object.
  for (const path of find("*/retention-*")) rmSync(path);
  const unknown = await run("backup ARCHIVE");
  assert.match(unknown, /Nothing expires.*--retention/);
  assert.doesNotMatch(unknown, /has expired/);

  assert.match(await run("backup ARCHIVE --retention 10d"), /has expired/);
  assert.doesNotMatch(await run("backup ARCHIVE"), /Nothing expires/);
  assert.match(await run("backup ARCHIVE --retention 1d"), /retention has changed from 10d to 1d/);
});
