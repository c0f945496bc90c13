// @runtimes bun

import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "../../src/sdk/node.ts";
import { topicDir } from "../../src/storage/layout.ts";
import { runCli } from "../support/in-process/cli.ts";
import { ArchivedServer } from "./support/archived-server.ts";

// Goal: however a topic is copied, its tombstones remove nothing in the target, and its canceled jobs do not run there.

test("a copy of a topic", async (t) => {
  const site = await ArchivedServer.start(t);
  await site.run("queue create source g");
  for (const line of [
    "produce source --key ann -m old",
    "job add source canceled --delay 1h",
    "job add source deleted --key bob --delay 1h",
    "job add source waiting --key cy --delay 1h",
    "job cancel source g 0-1 --yes",
    "produce source --key ann --delete",
    "produce source --key bob --delete",
  ])
    await site.run(line);
  const sourceDir = join(
    site.dataDir,
    topicDir(Number((await site.server.topicIds()).get("source"))),
  );
  const call = async (method: string, request: object) => {
    const response = await fetch(`http://${site.server.address}/proglog.v1.LogService/${method}`, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify(request),
    });
    assert.ok(response.ok, await response.clone().text());
    return (await response.json()) as { records: { record: object }[] };
  };
  const COPIES: Record<string, (target: string) => Promise<unknown>> = {
    async pipe(target) {
      const run = (line: string, input = "") =>
        runCli([...line.split(" "), "--server", site.server.address], { input, env: site.env });
      const { stdout } = await run("consume source --format json");
      assert.equal((await run(`produce ${target} --input json`, `${stdout}`)).code, 0);
    },
    async library(target) {
      const log = connect(`http://${site.server.address}`);
      t.after(() => log.close());
      for await (const record of log.topic("source").read()) await log.topic(target).append(record);
    },
    async rpc(topic) {
      const { records } = await call("Consume", { topic: "source", offset: "0" });
      await call("Produce", { topic, records: records.map(({ record }) => record) });
    },
    import: (target) =>
      site.run(`log import ${sourceDir} ${target} --server ${site.server.address}`),
  };
  for (const [way, copy] of Object.entries(COPIES))
    await t.test(`removes nothing and starts no canceled job (${way})`, async () => {
      await site.run(`topic create ${way}`);
      await site.run(`produce ${way} --key ann -m current`);
      await copy(way);
      assert.match(await site.run(`consume ${way} --key ann`), /^current$/m);
      const values = await site.run(`consume ${way} --format %v,`);
      assert.match(values, /waiting/);
      assert.doesNotMatch(values, way === "import" ? /old|canceled|deleted/ : /canceled|deleted/);
    });

  await t.test("has no canceled job after a restart either", async () => {
    await site.stop();
    await site.open();
    assert.doesNotMatch(await site.run("consume source --format %v,"), /canceled|deleted/);
  });
});

test("an input with --id that writes and deletes a key can be loaded again", async (t) => {
  const site = await ArchivedServer.start(t);
  await site.run("topic create rows");
  // The long value ends a batch, so the tombstones are in a later one than the first record.
  const input = [
    { key: "ann", value: "1" },
    ...Array(12).fill({ value: "x".repeat(500_000) }),
    { key: "ann", deletion: true },
    { key: "bob", deletion: true },
  ].map((line) => `${JSON.stringify(line)}\n`);
  const words = ["produce", "rows", "--input=json", "--id=load", "--server", site.server.address];
  const load = () => runCli(words, { input: input.join(""), env: site.env });
  assert.equal((await load()).code, 0);
  await site.run("produce rows --key bob -m new");
  assert.equal((await load()).code, 0);
  assert.match(await site.run("latest rows --all-keys --format %k,"), /^bob,(?!ann)/);
});
