// @tiers ci
// @runtimes node

import assert from "node:assert/strict";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { type TestContext, test } from "node:test";
import { ERASE_AUTO, ERASE_OFF, ERASE_ON } from "../../src/base/setting-definitions.ts";
import { Compactor } from "../../src/topics/cleanup/compactor.ts";
import { KeyEraser } from "../../src/topics/erasure/key-eraser.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";
import { Several } from "../support/simulated/cluster.ts";
import { appendAborted } from "../support/simulated/held-transactions.ts";
import { startNode } from "../support/simulated/node.ts";
import { toBody } from "../topics/cleanup/mirror.ts";

function writeFiles(dir: string, files: Iterable<[string, Uint8Array]>): void {
  for (const [path, bytes] of files) {
    mkdirSync(dirname(join(dir, path)), { recursive: true });
    writeFileSync(join(dir, path), bytes);
  }
}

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
  writeFiles(dir, fs.dump());
  return join(dir, "topics", `${topic.info.id}`);
}

async function startTarget(t: TestContext) {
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
  return { dir, run };
}

test("the offline tools return no erased record, whether or not the files were rewritten", async (t) => {
  const { dir, run } = await startTarget(t);
  const valuesOf = async (topic: string) =>
    (await run(`consume ${topic}`)).match(/secret|kept|new/g);
  for (const name of ["rewritten", "pending", "lost"]) {
    if (name === "pending") t.mock.method(KeyEraser.prototype, "begin", async () => undefined);
    const data = join(dir, name);
    const topicDir = await writeStopped(data, name !== "lost");
    await run(`log verify ${data}`);
    await run(`log repair ${data} --yes`);
    await run(`backup ${data}-archive t --from-dir ${data}`);
    await run(`archive verify ${data}-archive`);
    await run(`restore ${data}-archive t --as ${name}-copy`);
    assert.deepEqual(await valuesOf(`${name}-copy`), ["kept", "new"]);

    if (name === "lost") rmSync(join(topicDir, "checkpoint"));
    await run(`topic create ${name} --erase-deleted-keys off`);
    await run(`log import ${topicDir} ${name}`);
    assert.deepEqual(await valuesOf(name), ["kept", "new"]);
  }
});

test("an import into a new topic erases only what its source would", async (t) => {
  const { dir, run } = await startTarget(t);
  for (const [mode, values] of [
    [ERASE_OFF, "row,secret"],
    [ERASE_AUTO, "row"],
    [ERASE_ON, ""],
  ] as const) {
    const { node, fs } = await startNode();
    const { id } = await node.topics.create("t", { eraseDeletedKeys: mode });
    for (const key of ["row", "secret"]) {
      const records = [key, undefined].map((value) => toBody({ key: `k/${key}`, value }));
      await node.topics.topic("t").produce({ records, isFromKafka: key === "row" });
    }
    await node.close();
    writeFiles(join(dir, `${mode}`), fs.dump());
    await run(`topic create t${mode}`);
    await run(`log import ${join(dir, `${mode}`, "topics", `${id}`)} t${mode}`);
    const read = await run(`consume t${mode} --key-prefix k/ --format %v\\n`);
    assert.equal(read.match(/row|secret/g)?.join() ?? "", values);
  }
});

test("an import leaves out a key's erased records if its tombstone was compacted away", async (t) => {
  const { dir, run } = await startTarget(t);
  const [lagMs, options] = [8_000, { settings: { retentionIntervalMs: 1_000 } }];
  const cluster = await Several.three(1, options);
  t.after(() => cluster.closeAll());
  const eager = { "segment.ms": "500", "min.cleanable.dirty.ratio": "0", conflictWindowRecords: 1 };
  await cluster.create("t", {
    ...eager,
    eraseDeletedKeys: 0,
    compaction: 1,
    compactionMaxLagMs: lagMs,
  });
  await cluster.until(() => cluster.isReplicated("t"));
  await cluster.lead("t", "a");
  const { topics } = cluster.node("a");
  const id = cluster.topicId("t");
  const write = (key: string, value?: string) =>
    cluster.run(topics.topic("t").produce({ records: [toBody({ key, value })] }));
  await write("ann", "secret");
  await write("bob", "old");
  await cluster.clock.advance(1_000);
  await cluster.stop("c");
  await write("ann");
  await write("ann", "new");
  await write("cy");
  // This one is in the conflict window, where compaction ends.
  await write("bob", "last");
  await cluster.clock.advance(2 * lagMs);
  await cluster.run(topics.update("t", { eraseDeletedKeys: 1 }, []));
  await cluster.clock.advance(lagMs);
  // After a restart, they have no entries to send, so the third server copies their files.
  for (const name of ["a", "b"]) await cluster.stop(name);
  t.mock.method(Compactor.prototype, "begin", async () => undefined);
  t.mock.method(KeyEraser.prototype, "begin", async () => undefined);
  const starts = ["a", "b", "c"].map((name) => cluster.begin(name, options));
  await Promise.all(starts.map((start) => cluster.run(start)));
  await cluster.clock.advance(lagMs);
  await cluster.stop("c");
  writeFiles(join(dir, "c"), cluster.server("c").fs.dump());

  const topicDir = join(dir, "c", "topics", `${id}`);
  for (const [name, flags, values] of [
    ["raw", " --raw", ["secret", "old", "new", "last"]],
    ["behind", "", ["old", "new", "last"]],
    ["lost", "", ["old", "new", "last"]],
  ] as const) {
    if (name === "lost") rmSync(join(topicDir, "checkpoint"));
    await run(`topic create ${name}`);
    await run(`log import ${topicDir} ${name}${flags}`);
    assert.deepEqual((await run(`consume ${name}`)).match(/secret|old|new|last/g), values, name);
  }
});
