// @runtimes bun

import assert from "node:assert/strict";
import { cpSync, readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { LocalServer, makeFolder, removeFolder } from "../support/in-process/server.ts";

// Goal: the loss of a list of tokens is noticed, and never leaves protected records in an open cluster.

async function run(on: LocalServer, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await on.run(args);
  assert.equal(code, 0, `${args.join(" ")}: ${stderr}`);
  return stdout.toString();
}

/** An archive with one list, from before the source got its first token. */
async function start(t: TestContext) {
  const dir = makeFolder();
  const source = await LocalServer.start(join(dir, "source"));
  const target = await LocalServer.start(join(dir, "target"));
  t.after(async () => {
    await source.stop();
    await target.stop();
    removeFolder(dir);
  });
  const archive = join(dir, "archive");
  await run(source, "topic", "create", "salaries");
  await run(source, "backup", archive);
  await run(source, "token", "create", "root", "--may", "admin");
  /** A copy of the archive without the matching files. */
  const without = (lost: RegExp) => {
    const copy = join(dir, `copy-${readdirSync(dir).length}`);
    cpSync(archive, copy, { recursive: true });
    for (const path of readdirSync(copy, { recursive: true, encoding: "utf8" }))
      if (lost.test(path)) rmSync(join(copy, path), { recursive: true, force: true });
    return copy;
  };
  return { source, target, archive, without };
}

test("an archive without its newest list of tokens fails verification, and is not restored to an open cluster", async (t) => {
  const { source, target, archive, without } = await start(t);
  await run(source, "backup", archive);
  const newest = /cluster\/heads\/0+2$/;
  for (const lost of [newest, /cluster$/, /cluster\/heads|listed/, /cluster\/heads\/0+2$|listed/]) {
    const copy = without(lost);
    assert.equal((await target.run(["archive", "verify", copy])).code, 1, `${lost}`);
    for (const flags of [[], ["--inexact", "--access"]]) {
      const { code, stderr } = await target.run(["restore", copy, ...flags]);
      assert.match(stderr, /Nothing was restored/);
      assert.equal(code, 1);
    }
    await run(source, "backup", copy);
    await run(target, "archive", "verify", copy);
  }
  assert.doesNotMatch(await run(target, "topic", "list"), /salaries/);
  const copy = without(newest);
  const [, remedy = ""] =
    /To protect this cluster, run: proglog (.*)/.exec(
      (await target.run(["restore", copy])).stderr,
    ) ?? [];
  await run(target, ...remedy.split(" "));
  assert.match(await run(target, "restore", copy, "--inexact"), /salaries/);
});

test("without any list, the topics of a protected cluster are restored to an open one only by name", async (t) => {
  const { source, target, archive } = await start(t);
  const named = `${archive}-named`;
  await run(source, "backup", named, "salaries");
  const { code, stderr } = await target.run(["archive", "verify", named]);
  assert.deepEqual([code, /had tokens or grants/.test(stderr)], [0, true]);
  assert.match((await target.run(["restore", named])).stderr, /Nothing was restored/);
  await run(target, "restore", named, "salaries");
});

test("the lost list of a cluster without tokens is reported, and --inexact accepts it", async (t) => {
  const { target, without } = await start(t);
  const copy = without(/cluster$/);
  assert.equal((await target.run(["restore", copy])).code, 1);
  assert.match(await run(target, "restore", copy, "--inexact"), /salaries/);
});
