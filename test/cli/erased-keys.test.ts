// @tiers ci
// @runtimes node

import assert from "node:assert/strict";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { KeyEraser } from "../../src/topics/erasure/key-eraser.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";
import { appendAborted } from "../support/simulated/held-transactions.ts";
import { startNode } from "../support/simulated/node.ts";
import { toBody } from "../topics/cleanup/mirror.ts";

/** Writes the data directory of a server that has erased the key `ann`. @returns the directory of its topic */
async function writeStopped(dir: string, aborts: boolean): Promise<string> {
  const { clock, node, fs } = await startNode({ settings: { retentionIntervalMs: 1_000 } });
  await node.topics.create("t", { eraseDeletedKeys: 1, compactionMaxLagMs: 2_000 });
  const topic = node.topics.topic("t");
  const write = (key: string, value?: string) =>
    topic.produce({ records: [toBody({ key, value })] });
  await write("ann", "secret");
  await write("bob", "kept");
  if (aborts) await appendAborted(node, "t", [toBody({ key: "bob", value: undefined })]);
  await write("ann");
  await write("ann", "new");
  await clock.advance(4_000);
  await node.close();
  for (const [path, bytes] of fs.dump()) {
    mkdirSync(dirname(join(dir, path)), { recursive: true });
    writeFileSync(join(dir, path), bytes);
  }
  return join(dir, "topics", `${topic.info.id}`);
}

test("the offline tools return no erased record, whether or not the files were rewritten", async (t) => {
  const dir = makeDirectory();
  const server = await LocalServer.start(join(dir, "target"));
  t.after(async () => {
    await server.stop();
    removeDirectory(dir);
  });
  const run = async (line: string) => {
    const { code, stdout, stderr } = await server.run(line.split(" "));
    assert.equal(code, 0, stderr);
    return stdout + stderr;
  };
  const valuesOf = async (topic: string) =>
    (await run(`consume ${topic}`)).match(/secret|kept|new/g);
  for (const name of ["rewritten", "pending", "lost"]) {
    if (name === "pending") t.mock.method(KeyEraser.prototype, "run", async () => {});
    const data = join(dir, name);
    const topicDir = await writeStopped(data, name !== "lost");
    await run(`log verify ${data}`);
    await run(`log repair ${data} --yes`);
    await run(`backup ${data}-archive t --from-dir ${data}`);
    await run(`archive verify ${data}-archive`);
    await run(`restore ${data}-archive t --as ${name}-copy`);
    assert.deepEqual(await valuesOf(`${name}-copy`), ["kept", "new"]);

    if (name === "lost") rmSync(join(topicDir, "checkpoint"));
    await run(`topic create ${name}`);
    const said = await run(`log import ${topicDir} ${name}`);
    assert.equal(/erased deleted keys but/.test(said), name !== "lost");
    assert.deepEqual(await valuesOf(name), ["kept", "new"]);
  }
});
