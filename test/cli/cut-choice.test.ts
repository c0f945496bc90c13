// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { globSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { CutWriter } from "../../src/archive/cuts/cut-writer.ts";
import { printTime } from "../../src/base/units.ts";
import { Cuts } from "../../src/cluster/cuts/cuts.ts";
import { connect } from "../../src/sdk/index.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

type Write = CutWriter["write"];

/** The topics `left` and `right` have the transaction "first", and the archive has it in cut 1. */
async function begin(t: TestContext) {
  const dir = makeDirectory();
  const archive = join(dir, "archive");
  const source = await LocalServer.start(join(dir, "source"));
  const target = await LocalServer.start(join(dir, "target"));
  const log = connect(`http://${source.address}`);
  const { write } = CutWriter.prototype;
  t.after(async () => {
    CutWriter.prototype.write = write;
    await log.close();
    await Promise.all([source.stop(), target.stop()]);
    removeDirectory(dir);
  });
  const runOn =
    (server: LocalServer) =>
    async (line: string, isFailure = false) => {
      const words = line.split(" ").map((word) => (word === "ARCHIVE" ? archive : word));
      const { code, stdout, stderr } = await server.run(words);
      assert.equal(code !== 0, isFailure, stderr);
      return stdout + stderr;
    };
  const commit = async (value: string, names = ["left", "right"]) => {
    for (const name of names) await log.createTopic(name);
    await log.transaction(async (transaction) => {
      for (const name of names) transaction.append(log.topic(name), { value });
    });
  };
  /** Intercepts the saving of the next cut. */
  const atNextCut = (
    intercept: (write: Write, ...call: Parameters<Write>) => ReturnType<Write>,
  ) => {
    CutWriter.prototype.write = function (...call) {
      CutWriter.prototype.write = write;
      return intercept(write.bind(this), ...call);
    };
  };
  await commit("first");
  await runOn(source)("backup ARCHIVE");
  return { archive, atNextCut, commit, log, source: runOn(source), target: runOn(target) };
}

test("a deleted topic that the archive still lists does not keep the others at an old cut", async (t) => {
  const { commit, source, target } = await begin(t);
  await source("topic delete right --yes");
  await commit("second", ["left"]);
  await source("backup ARCHIVE left");
  assert.match(
    await target("restore ARCHIVE", true),
    /cut 2 of.*only in part, if they also used right,.*accept the result with --inexact/s,
  );
  await target("restore ARCHIVE --inexact");
  assert.equal(await target("consume left"), "first\nsecond\n");
  assert.equal(await target("consume right"), "first\n");
  for (const name of ["left", "right"]) await target(`topic delete ${name} --yes`);
  assert.match(await target("restore ARCHIVE left right"), /consistent cut 1 of/);
});

test("a topic that is deleted during a backup does not make its cut unusable", async (t) => {
  const { atNextCut, commit, source, target } = await begin(t);
  await commit("second", ["left", "right", "scratch"]);
  atNextCut((write, ...call) => write(...call).finally(() => source("topic delete scratch --yes")));
  await source("backup ARCHIVE");
  await target("restore ARCHIVE");
  assert.equal(await target("consume left"), "first\nsecond\n");
});

test("a backup that repeats its cut saves the topics that are new in it", async (t) => {
  const { atNextCut, commit, source, target } = await begin(t);
  // The first two cuts have no states.
  atNextCut((writeFirst, first) => {
    atNextCut(async (write, taken) => {
      await commit("second", ["left", "new"]);
      return await write(taken, () => false);
    });
    return writeFirst(first, () => false);
  });
  await source("backup ARCHIVE");
  assert.doesNotMatch(await target("restore ARCHIVE"), /only in part/);
  assert.equal(await target("consume left"), "first\nsecond\n");
  assert.equal(await target("consume new"), "second\n");
});

test("a restore names a partition of which its cut knows nothing, and how to get a later cut", async (t) => {
  const { atNextCut, commit, source, target } = await begin(t);
  await commit("second");
  // As if no replica of the partition had responded.
  atNextCut((write, taken) =>
    write({ ...taken, partitions: taken.partitions.filter(({ name }) => name !== "right") }),
  );
  await source("backup ARCHIVE left");
  assert.match(
    await target("restore ARCHIVE left --as alone"),
    /cut 2 of.*only in part, if they also used right,/s,
  );
  assert.match(await target("restore ARCHIVE"), /later cut 2 of .* lacks right\. .*--except/);
});

test("a cut does not take an unavailable partition of a grown topic for a deleted one", async (t) => {
  const { atNextCut, source } = await begin(t);
  const { take } = Cuts.prototype;
  t.after(() => {
    Cuts.prototype.take = take;
  });
  // As if no replica of the topic had responded.
  Cuts.prototype.take = async function (request) {
    const taken = await take.call(this, request);
    const partitions = taken?.partitions.filter(({ name }) => !name.startsWith("right")) ?? [];
    return taken && { ...taken, partitions };
  };
  const backUpAndCountDeleted = async () => {
    let count: number | undefined;
    atNextCut((write, taken, isWanted) => {
      count = taken.deletedIds?.length;
      return write(taken, isWanted);
    });
    await source("backup ARCHIVE left");
    return count;
  };

  await source("topic add-partitions right --total 2 --partitioning client");
  assert.equal(await backUpAndCountDeleted(), 0);

  await source("topic delete right --yes");
  await source("topic create right");
  assert.equal(await backUpAndCountDeleted(), 1);
});

/** The queue `late` has one job, and its first transaction follows cut 2 but precedes its first backup. */
async function withLateQueue(t: TestContext, hasOptionalStates: boolean) {
  const scene = await begin(t);
  const { atNextCut, log, source } = scene;
  await source("topic create late");
  await source("group create late billing");
  await source("produce late -m job");
  let until = "";
  atNextCut(async (write, taken, isWanted, captureOptional) => {
    const cut = await write(taken, isWanted, hasOptionalStates ? captureOptional : undefined);
    until = printTime(cut.stored.timeUs);
    const stop = new AbortController();
    const billing = log.topic("late").group("billing");
    await billing.run(
      async (_job, { transaction }) => {
        transaction.append(log.topic("left"), { value: "invoice" });
        stop.abort();
      },
      { signal: stop.signal },
    );
    assert.equal(await source("consume left"), "first\ninvoice\n");
    return cut;
  });
  await source("backup ARCHIVE");
  return { ...scene, restore: `restore ARCHIVE left right late --until ${until}` };
}

test("a job is delivered again if its transaction fell between the cut and the queue's first backup", async (t) => {
  const { restore, target } = await withLateQueue(t, true);
  assert.doesNotMatch(await target(restore), /only in part|earlier cut/);
  assert.equal(await target("consume left"), "first\n");
  assert.equal(await target("consume late --group billing --count 1"), "job\n");
  await target("archive verify ARCHIVE");
});

test("a cut without the groups of that queue is passed over, or refused unless it is accepted", async (t) => {
  const { archive, restore, target } = await withLateQueue(t, false);
  assert.match(await target(restore), /may skip records.*An earlier cut is used/);
  assert.equal(await target("consume late"), "");

  for (const name of ["left", "right", "late"]) await target(`topic delete ${name} --yes`);
  rmSync(globSync(join(archive, "*/cuts/heads/*")).sort()[0] ?? assert.fail());
  assert.match(await target(restore, true), /"late" to the consistent cut 2: .*may skip records/);
  assert.match(await target(`${restore} --inexact`), /only in part, if they also used late,/);
  assert.equal(await target("consume late"), "job\n");
});

test("a restore before the first cut fails if it may split a transaction, unless the archive has no cuts", async (t) => {
  const { archive, commit, source, target } = await begin(t);
  const cutHeads = () => globSync(join(archive, "*/cuts/heads/*")).sort();
  await commit("second");
  await setTimeout(2);
  const until = `--until ${new Date().toISOString()}`;
  await commit("third");
  await source("backup ARCHIVE");
  rmSync(cutHeads()[0] ?? assert.fail());

  const restore = `restore ARCHIVE left right ${until}`;
  assert.match(await target(restore, true), /only in part.*no consistent cut covers/s);
  for (const flag of ["--inexact", "--ignore-cuts"]) await target(`${restore} ${flag}`);
  await target(`restore ARCHIVE left --as alone ${until}`);
  for (const path of cutHeads()) rmSync(path);
  assert.match(await target(restore), /only in part/);
});

test("a cut is inexact for a topic that was trimmed between the requested time and its first backup", async (t) => {
  const { commit, source, target } = await begin(t);
  await source("topic create late");
  await source("produce late -m trimmed -m kept");
  await commit("second");
  await source("backup ARCHIVE left right");
  await setTimeout(2);
  const restore = `restore ARCHIVE left late --until ${new Date().toISOString()}`;
  await source("topic trim late --before 1 --yes");
  await commit("third", ["left", "late"]);
  await source("backup ARCHIVE");

  assert.match(await target(`${restore} --inexact`), /lacks the records before offset 1,/);
  assert.equal(await target("consume late"), "kept\n");
  assert.equal(await target("consume left"), "first\nsecond\n");

  for (const name of ["left", "late"]) await target(`topic delete ${name} --yes`);
  assert.match(await target(restore), /"late" to the consistent cut 2: .*An earlier cut is used/);
});

test("a cut has the records that were trimmed between the requested time and the oldest remaining backup", async (t) => {
  const { archive, commit, source, target } = await begin(t);
  await source("topic create late");
  await source("produce late -m trimmed -m kept");
  await commit("second");
  await source("backup ARCHIVE left right");
  await setTimeout(2);
  const restore = `restore ARCHIVE left late --until ${new Date().toISOString()}`;
  await commit("third", ["left", "late"]);
  await source("backup ARCHIVE");
  await source("topic trim late --before 1 --yes");
  await source("backup ARCHIVE late");
  // Of many backups in one hour, the archive keeps only the last head. The records of the others stay.
  const heads = globSync(join(archive, "*/topics/*/heads/*"))
    .filter((path) => readFileSync(path, "utf8").includes('"name":"late"'))
    .sort();
  assert.ok(heads.length > 1);
  for (const path of heads.slice(0, -1)) rmSync(path);

  assert.match(await target(restore), /consistent cut 2 of/);
  assert.equal(await target("consume late"), "trimmed\nkept\n");
  assert.equal(await target("consume left"), "first\nsecond\n");
});
