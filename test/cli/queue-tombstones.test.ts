// @runtimes bun

import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "proglog";
import { deleteRecords } from "../kafka/support/admin.ts";
import { ShareMember } from "../kafka/support/shares.ts";
import { WireClient } from "../kafka/support/wire-client.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

test("a deleted key reaches no worker of a new queue, and every other group", async (t) => {
  const dir = makeDirectory();
  const server = await LocalServer.start(join(dir, "data"));
  const log = connect(`http://${server.address}`);
  const kafka = await WireClient.connect(server.address);
  t.after(async () => {
    kafka.close();
    await log.close();
    await server.stop();
    removeDirectory(dir);
  });
  const run = async (line: string) => {
    const { code, stdout, stderr } = await server.run(line.split(" "));
    assert.equal(code, 0, `${line}: ${stderr}`);
    return `${stdout}`;
  };
  const users = await log.createQueue("users", "library");
  await log.createQueue("users", "library-index", { skipTombstones: false });
  for (const name of ["command", "shared"]) await run(`queue create users ${name}`);
  await run("queue create users command-index --skip-tombstones off");
  await run("group create users model");
  await users.append({ key: "ann", isDeletion: true });
  const { offset } = await users.append({ key: "ann", value: "again" });

  await t.test("in the commands and the library", async () => {
    const counts: Record<string, number> = {};
    for (const name of ["library", "library-index", "command", "command-index", "model"])
      counts[name] = (await run(`consume users --group ${name} --format json`))
        .trim()
        .split("\n").length;
    const all = offset + 1;
    assert.ok(all > 1);
    const others = { "library-index": all, "command-index": all, model: all };
    assert.deepEqual(counts, { library: 1, command: 1, ...others });
  });

  await t.test("in Kafka's share consumers", async () => {
    const member = new ShareMember(kafka, "shared", "first");
    await member.join("users");
    assert.deepEqual(await member.fetch({}, { maxWaitMs: 60_000 }), [`${offset}#1`]);
  });

  await t.test("DeleteRecords counts the jobs that it drops, and no tombstone", async () => {
    await run("queue create users late");
    assert.equal((await deleteRecords(kafka, "users", offset + 1))[0], 0);
    assert.match(await run("group get users late -ojson"), /"overtakenRecords": ?"1"/);
  });
});
