// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { EXIT } from "../../src/base/command-errors.ts";
import { begin, entriesOf, KEYS } from "../archive/split-topic.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

test("an import of split partitions with uncleaned files has each record once, or names the missing partition", async (t) => {
  const { clock, fs, node, split, write } = await begin(t);
  await write("a");
  await split(2, 0);
  while (!entriesOf(node).every(({ id }) => node.work.replicas.get(id))) await clock.advance(1);
  const ids = entriesOf(node).map(({ id }) => id);
  await node.close();
  const dir = makeDirectory();
  for (const [path, bytes] of fs.dump()) {
    mkdirSync(dirname(join(dir, "data", path)), { recursive: true });
    writeFileSync(join(dir, "data", path), bytes);
  }
  const server = await LocalServer.start(join(dir, "other"));
  t.after(async () => {
    await server.stop();
    removeDirectory(dir);
  });
  const [parent = "", child = ""] = ids.map((id) => join(dir, "data", "topics", `${id}`));
  for (const source of [parent, child]) {
    const { code, stderr } = await server.run(["log", "import", source, "default"]);
    assert.equal(code, EXIT.fine, stderr);
    assert.match(stderr, /Left out \d+ records that a split/);
  }
  const { stdout } = await server.run(["consume", "default", "--format", "%k "]);
  assert.deepEqual(stdout.toString().trim().split(" ").sort(), KEYS.toSorted());
  rmSync(child, { recursive: true });
  const { code, stderr } = await server.run(["log", "import", parent, "default"]);
  assert.equal(code, EXIT.failed);
  assert.match(stderr, /has no copy of t~1/);
});
