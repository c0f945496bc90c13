// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { killLeftovers } from "../../support/child-process/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { runCli } from "../../support/in-process/cli.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../../support/in-process/server.ts";

// Goal: compaction as its users see it, from the command line.
let dir = "";
let server: LocalServer;
before(async () => {
  dir = makeDirectory();
  server = await LocalServer.start(join(dir, "data"), { "retention-interval": "1s" });
});
after(async () => {
  killLeftovers();
  await server.stop();
  removeDirectory(dir);
});

async function run(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await server.run(args);
  assert.equal(code, 0, `${args.join(" ")}: ${stderr}`);
  return stdout.toString();
}

const PRINTED = ["--format", "%o %k=%v%D\\n"];

test("old values and deleted keys go, and a reader that has missed a deletion is told", async () => {
  const settings = [
    "--compaction",
    "on",
    "--compaction-max-lag",
    "1s",
    "--tombstone-retention",
    "0",
  ];
  await run(
    "topic",
    "create",
    "orders",
    "--conflict-window-records",
    "1",
    "--erase-deleted-keys",
    "off",
  );
  for (const value of ["new", "paid", "sent"])
    await run("produce", "orders", "-k", "o-1", "-m", value);
  await run("produce", "orders", "-k", "o-2", "-m", "new");
  await run("produce", "orders", "-k", "o-2", "--delete");
  assert.match(await run("consume", "orders", ...PRINTED), /^3 o-2=new\n4 o-2=deleted\n$/m);
  const copied = await run("consume", "orders", "--format", "json", "--offset", "4");
  assert.match(copied, /"key":"o-2","value":"","deletion":true,"erases":false}\n$/);
  await run("produce", "orders", "-m", "no key");
  // Not earlier, because the reads above expect records that compaction removes.
  await run("topic", "update", "orders", ...settings, "--yes");
  const expected = "2 o-1=sent\n5 =no key\n";
  await eventually("compaction", () => run("consume", "orders", ...PRINTED), { is: expected });
  assert.equal(await run("consume", "orders", "--offset", "-2", ...PRINTED), expected);
  assert.match(await run("topic", "describe", "orders"), /compacted +4 records removed, .* freed/);
  const late = await server.run(["consume", "orders", "--offset", "4"]);
  assert.match(late.stderr, /tombstones below offset 5 have been removed/);
  assert.equal(late.code, 3);
  assert.match(late.stderr, /--offset start.*--anew/);
  assert.doesNotMatch(late.stderr, /clean_offset|firstOffset/);
  const one = ["--offset", "2", "--count", "1", "--anew"];
  assert.equal(await run("consume", "orders", ...one, ...PRINTED), "2 o-1=sent\n");
});

test("a deletion mark needs a key, and has no value", async () => {
  for (const [args, message] of [
    [["--delete"], /Cannot use --delete without --key/],
    [["--delete", "-k", "a", "-m", "b"], /Cannot append values with --delete/],
    [["--delete", "--input", "json"], /set these fields in each JSON line/],
  ] as const) {
    const { code, stderr } = await server.run(["produce", "default", ...args]);
    assert.equal(code, 2);
    assert.match(stderr, message);
  }
});

test("the offline tools read compacted files", async () => {
  const id = (await server.topicIds()).get("orders");
  await server.stop();
  const directory = join(dir, "data");
  const verified = await runCli(["log", "verify", directory]);
  assert.equal(verified.code, 0, verified.stderr);
  const inspected = await runCli(["log", "inspect", join(directory, "topics", `${id}`)]);
  assert.equal(inspected.code, 0, inspected.stderr);
  assert.match(inspected.stdout.toString(), /^0 +\d+/m);

  const topicDir = join(directory, "topics", `${id}`);
  const name = readdirSync(topicDir).find((file) => /\.\d+\.log$/.test(file)) ?? "";
  const bytes = readFileSync(join(topicDir, name));
  bytes[bytes.length - 1] = 0xee;
  writeFileSync(join(topicDir, name), bytes);
  const damaged = await runCli(["log", "verify", directory]);
  assert.match(damaged.stderr, /: 1 problem,/);
  const repaired = await runCli(["log", "repair", directory, "--quarantine", "--yes"]);
  assert.equal(repaired.code, 0, repaired.stderr);
  const again = await runCli(["log", "verify", directory]);
  assert.equal(again.code, 0, again.stderr);
});
