// @runtimes bun

import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "../../src/sdk/index.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

test("what backup and restore say about consistent cuts", async (t) => {
  const dir = makeDirectory();
  const source = await LocalServer.start(join(dir, "source"));
  const target = await LocalServer.start(join(dir, "target"));
  const log = connect(`http://${source.address}`);
  t.after(async () => {
    await log.close();
    await Promise.all([source.stop(), target.stop()]);
    removeDirectory(dir);
  });
  const run = async (server: LocalServer, line: string, exitCode = 0) => {
    const { code, stdout, stderr } = await server.run(line.split(" "));
    assert.equal(code, exitCode, stderr);
    return stdout + stderr;
  };
  const topics = [await log.createTopic("left"), await log.createTopic("right", { partitions: 2 })];
  const commit = (value: string) =>
    log.transaction(async (transaction) => {
      for (const topic of topics) transaction.append(topic, { key: "k", value });
    });
  const archive = join(dir, "archive");

  await t.test("topics without transactions get no cut and no warning", async () => {
    assert.doesNotMatch(await run(source, `backup ${archive}`), /consistent cut/);
    await commit("first");
    assert.match(await run(source, `backup ${archive}`), /Saved the consistent cut 1 of/);
    assert.doesNotMatch(
      await run(source, `restore ${archive} default --as plain`),
      /consistent cut|Transactions/,
    );
  });

  await t.test("a restore names its cut and the newer records", async () => {
    await commit("second");
    assert.match(await run(source, `backup ${archive} left`), /cut 2/);
    const output = await run(target, `restore ${archive}`);
    assert.match(output, /Restoring left.*right to the consistent cut 1 of/);
    assert.match(output, /newer records of left \(offsets 1 to 1\).*--ignore-cuts/);
    assert.doesNotMatch(output, /only in part/);
    assert.equal(await run(target, "consume left"), "first\n");
  });

  await t.test("a restore of one topic uses its latest cut, and names the others", async () => {
    assert.match(
      await run(source, `restore ${archive} left --as alone`),
      /cut 2.*only in part, if they also used right~\d,/s,
    );
    assert.equal(await run(source, "consume alone"), "first\nsecond\n");
    assert.doesNotMatch(
      await run(source, `restore ${archive} left --as newest --ignore-cuts`),
      /consistent cut/,
    );
  });

  await t.test("a resumed restore keeps its cut, and fails without it", async () => {
    await run(source, `backup ${archive} left right`);
    await run(target, "topic delete right --yes");
    assert.match(await run(target, `restore ${archive}`), /cut 1 of/);
    assert.equal(await run(target, "consume right"), "first\n");
    const [clusterId = ""] = (await readdir(archive)).filter((name) => !name.startsWith("."));
    rmSync(join(archive, clusterId, "cuts/heads/0000000000000001"));
    assert.match(
      await run(target, `restore ${archive}`, 4),
      /cut 1, which the archive no longer has/,
    );
  });
});
