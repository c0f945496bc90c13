// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { sharedServer } from "./support/shared-server.ts";

const { run, address } = sharedServer();

test("a stopped schedule is listed as overdue, and is deleted", async () => {
  const name = "bill\x1b[2J";
  await fetch(`http://${address()}/proglog.v1.GroupService/RegisterSchedule`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({
      topic: "default",
      name,
      cron: "@daily",
      timeZone: "UTC",
      nextTimesUnixUs: ["86400000000"],
    }),
  });
  const { stdout } = await run("schedule list default");
  assert.match(stdout, /^bill\S+ +@daily +UTC +- +- +1970-01-02T00:00:00Z +overdue$/m);
  assert.ok(!stdout.includes("\x1b"));
  await run(`schedule delete default ${name} --yes`);
  await run(`schedule delete default ${name} --yes`, 3);
});

test("a queue is paused and resumed", async () => {
  await run("queue create held g --partitions 2");
  await run("queue pause held g");
  assert.match((await run("group get held g")).stdout, /^paused +on/m);
  await run("queue resume held g");
  assert.doesNotMatch((await run("group get held g")).stdout, /^paused +on/m);
  await run("queue pause held missing", 3);
});
