// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { propose } from "../../src/cluster/transactions/propose.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";
import { appendAborted, appendOpen } from "../support/simulated/held-transactions.ts";
import { startNode } from "../support/simulated/node.ts";
import { toBody } from "../topics/cleanup/mirror.ts";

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
  return writeFiles(dir, crashes ? running : fs.dump());
}

/** Writes the directory of a server that was killed when only `a` had applied a commit, and before a second decision. */
async function writeDecided(dir: string): Promise<string> {
  const { node, fs } = await startNode();
  for (const name of ["a", "b"]) await node.topics.create(name, {});
  const [a, b] = [node.work.replicas.find("a"), node.work.replicas.find("b")];
  const keyOf = (number: number) => ({ coordinatorId: a.entry.id, number });
  const opening = { owner: "", producer: undefined, seenEndedCount: 0 };
  for (const { handle } of [a, b]) {
    for (const [at, value] of ["undecided", "committed"].entries()) {
      const transaction = { key: keyOf(at + 1), opening };
      await handle.produce({ records: [toBody({ key: "", value })], transaction });
    }
  }
  const decision = {
    id: "id",
    number: 2,
    term: a.raft.term,
    partitionIds: [a.entry.id, b.entry.id],
  };
  await propose(
    a,
    { kind: "commit", ...decision, settlement: undefined, replacesOldestId: false },
    "done",
  );
  await propose(a, { kind: "end", key: keyOf(2), isCommitted: true }, "done");
  assert.equal(b.machine.state.transactions.openCount, 2);
  writeFiles(dir, fs.dump());
  await node.close();
  return dir;
}

function writeFiles(dir: string, files: Iterable<readonly [string, Uint8Array]>): string {
  for (const [path, bytes] of files) {
    mkdirSync(dirname(join(dir, path)), { recursive: true });
    writeFileSync(join(dir, path), bytes);
  }
  return dir;
}

test("saving a topic with an aborted and an open transaction", async (t) => {
  const dir = makeDirectory();
  const stopped = await writeStopped(join(dir, "stopped"));
  const server = await LocalServer.start(await writeStopped(join(dir, "running")));
  t.after(async () => {
    await server.stop();
    removeDirectory(dir);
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

  await t.test(
    "a backup of a stopped server ends transactions as their coordinator has decided",
    async () => {
      const backup = `backup ${dir}/c --from-dir ${await writeDecided(join(dir, "decided"))}`;
      await run(`${backup} a`);
      assert.match(
        await run(`restore ${dir}/c a --as alone`),
        /only in part, if they also used b,/,
      );
      await run(backup);
      const output = await run(`restore ${dir}/c a b`);
      assert.match(output, /to the consistent cut 2 /);
      assert.doesNotMatch(output, /in part|lacks|newer/);
      for (const name of ["a", "b"]) assert.equal(await run(`consume ${name}`), "committed\n");
    },
  );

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
