// @runtimes bun

import assert from "node:assert/strict";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { LocalServer, makeFolder, removeFolder } from "../support/in-process/server.ts";
import { appendAborted, appendOpen } from "../support/simulated/held-transactions.ts";
import { startNode } from "../support/simulated/node.ts";
import { toBody } from "../topics/compaction/mirror.ts";

/** Writes the data directory of a server that has stopped with an open transaction in `default`. */
async function writeStopped(dir: string, crashes = false): Promise<string> {
  const { clock, node, fs } = await startNode();
  if (crashes) await node.work.checkpoints.close();
  const recordsOf = (value: string) => [toBody({ key: "", value })];
  await node.topics.topic("default").produce({ records: recordsOf("first") });
  await appendAborted(node, "default", recordsOf("aborted"));
  await appendOpen(node, "default", recordsOf("open"));
  await node.topics.topic("default").produce({ records: recordsOf("held") });
  await clock.advance(10);
  const running = fs.dump();
  await node.close();
  for (const [path, bytes] of crashes ? running : fs.dump()) {
    mkdirSync(dirname(join(dir, path)), { recursive: true });
    writeFileSync(join(dir, path), bytes);
  }
  return dir;
}

test("saving a topic with an aborted and an open transaction", async (t) => {
  const dir = makeFolder();
  const stopped = await writeStopped(join(dir, "stopped"));
  const server = await LocalServer.start(await writeStopped(join(dir, "running")));
  t.after(async () => {
    await server.stop();
    removeFolder(dir);
  });
  const run = async (line: string, exitCode = 0) => {
    const { code, stdout, stderr } = await server.run(line.split(" "));
    assert.equal(code, exitCode, stderr);
    return stdout + stderr;
  };

  await t.test("backup, verify and restore report what is missing", async () => {
    assert.match(
      await run(`backup ${dir}/a default -o json`, 1),
      /"heldRecords":"1".*saved without 1 acknowledged record.*no consistent cut.*unavailable coordinator: default/s,
    );
    assert.match(await run(`archive verify ${dir}/a`), /last backup lacks 1 acknowledged record/);
    assert.match(
      await run(`restore ${dir}/a default --as copy`),
      /lacks 1 acknowledged record.*restored only in part/s,
    );
    assert.equal(await run("consume copy"), "first\n");
    assert.match(
      await run(`backup ${dir}/b --from-dir ${stopped}`, 1),
      /to save the records from offset 2 on/,
    );
  });

  await t.test("an import takes undecided records only on request", async () => {
    assert.match(
      await run(`log inspect ${stopped} 1`),
      /1 open, stable offset 2, 1 aborted record/,
    );
    await run("topic create imported");
    const importing = `log import ${stopped}/topics/1 imported`;
    assert.match(await run(importing, 1), /--offset 2 --include-undecided/);
    assert.match(await run(`${importing} --offset 2 --include-undecided`), /may include aborted/);
    rmSync(`${stopped}/topics/1/checkpoint`);
    assert.match(await run(importing, 1), /--offset 0 --include-undecided/);
    assert.equal(await run("consume imported"), "first\nopen\nheld\n");
    assert.match(await run(`log verify ${stopped}`, 1), /held the outcomes of transactions/);
  });

  await t.test("an import finds transactions that only the journal shows", async () => {
    const crashed = await writeStopped(join(dir, "crashed"), true);
    assert.match(
      await run(`log import ${crashed}/topics/1 default`, 1),
      /--offset 0 --include-undecided/,
    );
  });
});
