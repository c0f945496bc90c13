// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { cpSync, readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { runCli } from "../support/in-process/cli.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

// Goal: the loss of a list of tokens is noticed, and never leaves protected records in an open cluster.

async function run(on: LocalServer, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await on.run(args);
  assert.equal(code, 0, `${args.join(" ")}: ${stderr}`);
  return stdout.toString();
}

/** An archive with one list, from before the source got its first token. */
async function start(t: TestContext) {
  const dir = makeDirectory();
  const source = await LocalServer.start(join(dir, "source"));
  const target = await LocalServer.start(join(dir, "target"));
  t.after(async () => {
    await source.stop();
    await target.stop();
    removeDirectory(dir);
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
  for (const lost of [
    newest,
    /cluster$/,
    /cluster\/heads|listed/,
    /cluster$|listed/,
    /cluster\/heads\/0+2$|listed/,
  ]) {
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

for (const kind of ["named topics", "named topics after an older list", "a consumer"]) {
  test(`a backup that saves no list is restored with a warning: ${kind}`, async (t) => {
    const { source, target, archive } = await start(t);
    const path = kind.includes("older") ? archive : `${archive}-new`;
    if (kind === "a consumer") {
      const token = await run(
        source,
        "token",
        "create",
        "reader",
        "--may",
        "consume",
        "--topic",
        "*",
      );
      const env = { PROGLOG_SERVER: source.address, PROGLOG_TOKEN: token.trim() };
      assert.match((await runCli(["backup", path], { env })).stderr, /requires the admin/);
    } else await run(source, "backup", path, "salaries");
    const verified = await target.run(["archive", "verify", path]);
    assert.match(verified.stderr, /had tokens or grants/);
    const restored = await target.run(["restore", path]);
    assert.match(restored.stderr, /Anyone can read the restored records.*had tokens or grants/);
    assert.deepEqual([verified.code, restored.code], [0, 0]);
    assert.match(await run(target, "topic", "list"), /salaries/);
  });
}

test("the lost list of a cluster without tokens is reported, and --inexact accepts it", async (t) => {
  const { target, without } = await start(t);
  const copy = without(/cluster$/);
  assert.equal((await target.run(["restore", copy])).code, 1);
  assert.match(await run(target, "restore", copy, "--inexact"), /salaries/);
});
