// @runtimes bun

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { eventually } from "../support/eventually.ts";
import { sharedServer } from "./support/shared-server.ts";

const { run, file } = sharedServer();

test("a job is inspected, canceled, retried and awaited", async () => {
  await run("topic create mail");
  await run("group create mail g --max-attempts 1");
  await run("produce mail --key ann -m a -m b -m c");
  assert.match((await run("job list mail g --queued")).stdout, /^0-2 +\S+ +ann +c$/m);
  await run("job list mail g --queued --blocking", 2);
  await run("consume mail --group g --exec false", 1);
  assert.match((await run("job get mail g 1")).stdout, /^blocked by +0-0 \(dead letter\)$/m);
  assert.match((await run("job list mail g --blocking")).stdout, /^0-0 +ann +2 +dead letter/m);
  await run("job get mail g 0 --wait", 1);
  await run("job cancel mail g 0-1 --yes");
  await run("job reschedule mail g 1", 4);
  await run("job reschedule mail g 0");
  const waiting = run("job get mail g 2 --wait");
  assert.equal((await run("consume mail --group g")).stdout, "a\nc\n");
  assert.match((await waiting).stdout, /^state +done$/m);
  await run("job cancel mail g 2 --yes", 4);
  await run("job get mail g 3", 3);
  assert.match((await run("job get mail g 0-2-1", 3)).stderr, /appended later/);
});

test("canceling a running job ends its command, and its key continues", async () => {
  await run("queue create exports g --lease 1h");
  await run("produce exports --key ann -m 600 -m 0");
  const pids = file("pids", "");
  const worker = "consume exports --group g --follow --concurrency 2 --count 2 --exec".split(" ");
  const working = run([...worker, `echo $$ >> ${pids}; exec sleep $(cat)`]);
  const pid = await eventually(
    "the command runs",
    () => Number(readFileSync(pids, "utf8")) || undefined,
  );
  assert.match((await run("job cancel exports g 0 --yes", 4)).stderr, /add --include-running/);
  await run("job cancel exports g 0 --include-running --yes");
  assert.throws(() => process.kill(pid, 0), { code: "ESRCH" });
  assert.match((await working).stderr, /stopped the command because the job was canceled/);
  assert.match((await run("job cancel exports g 1 --include-running --yes", 4)).stderr, /is done/);
});

test("a job of a partitioned topic needs its partition", async () => {
  await run("queue create wide g --partitions 2");
  await run("produce wide --partition 1 --delay 1h -m a");
  await run("job cancel wide g 0 --yes", 2);
  await run("job cancel wide g 1-0 --partition 0 --yes", 2);
  assert.match((await run("job get wide g 1-0")).stdout, /^state +delayed$/m);
});

test("a delayed job is canceled as soon as its key is deleted", async () => {
  await run("queue create reminders g");
  for (const key of ["ann", "bob"])
    await run(`produce reminders -k ${key} --delay 1h -m for-${key}`);
  await run("produce reminders -k ann --delete");
  await run("produce reminders -k ann --delay 1h -m later");
  assert.match((await run("job reschedule reminders g 0", 4)).stderr, /canceled/);
  const { stdout } = await run("job get reminders g 0");
  assert.match(stdout, /^state +canceled$/m);
  assert.doesNotMatch(stdout, /for-ann/);
  const listed = (await run("queue delayed reminders")).stdout;
  assert.deepEqual(listed.match(/for-\w+|later/g), ["for-bob", "later"]);
  // A cancellation that was reported must outlast the setting.
  await run("job cancel reminders g 0 --yes");
  await run("topic update reminders --erase-deleted-keys off");
  assert.match((await run("job get reminders g 0")).stdout, /^state +canceled$/m);
});
