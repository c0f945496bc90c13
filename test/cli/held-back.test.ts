// @tiers ci
// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { partitionName } from "../../src/base/partitions.ts";
import { CliProcess } from "../support/child-process/cli.ts";
import { runCli } from "../support/in-process/cli.ts";
import { serveTopics } from "../topics/transactions/served-topic.ts";

for (const partitions of [1, 3]) {
  test(`commands that start at the end behind an open transaction, with ${partitions} partitions`, async (t) => {
    const { address, groups, open } = await serveTopics(t);
    const env = { PROGLOG_SERVER: address };
    const run = (line: string) => runCli(line.split(" "), { env });
    await run(`topic create jobs --partitions ${partitions}`);
    assert.doesNotMatch((await run("group create jobs early --offset end")).stderr, /transaction/);
    const { append, commit } = open(partitions === 1 ? "jobs" : partitionName("jobs", 1));
    await append("a", 1);
    await append("aa");

    await t.test("a tail warns", async (t) => {
      const tail = new CliProcess("consume jobs --follow --offset end".split(" "), env);
      t.after(() => tail.child.kill());
      await tail.until(() => tail.stderr.includes("An open transaction holds up"));
    });

    await t.test("a new group skips the records, and warns that it waits", async () => {
      const { code, stderr } = await run("group create jobs late --offset end");
      assert.equal(code, 0, stderr);
      assert.match(stderr, /An open transaction holds up/);
      await commit(1);
      const request = { topic: "jobs", group: "late" };
      assert.equal((await groups.getGroup(request)).group?.status?.lagRecords, 0n);
    });
  });
}
