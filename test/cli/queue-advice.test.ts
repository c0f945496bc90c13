// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { eventually } from "../support/eventually.ts";
import { sharedServer } from "./support/shared-server.ts";
import { pasted } from "./support/shell.ts";

// Goal: the everyday mistakes with queues lead to their remedies, in the words of the job guides. Method: each mistake is
// made, and the commands in its output are run as a shell reads them.

const { run, address } = sharedServer();

const print = async (command: string) => (await run(command)).stdout;
const status = (topic: string) => print(`queue get ${topic} g`);

/** Runs the commands that `text` advises, and confirms those that ask. @returns their output */
async function follow(text: string, only = /./): Promise<string> {
  assert.doesNotMatch(text, /aside|proglog group/i);
  const lines = (text.match(/(?<=run: |^ +)proglog .*/gm) ?? []).filter((line) => only.test(line));
  assert.ok(lines.length > 0, text);
  let printed = "";
  for (const args of lines.flatMap(pasted)) {
    const asks = args[1] === "cancel" || args[1] === "delete";
    printed += (await run(asks ? [...args, "--yes"] : args)).stdout;
  }
  return printed;
}

function post(method: string, body: object, signal: AbortSignal | null = null) {
  const headers = { "content-type": "application/json" };
  return fetch(`http://${address()}/proglog.v1.GroupService/${method}`, {
    method: "POST",
    headers,
    body: JSON.stringify(body),
    signal,
  });
}

test("using a queue before it exists leads to one whose retries last a day", async () => {
  await run("topic create bare");
  await run("topic create split --partitions 2");
  for (const command of [
    "consume absent --group workers",
    "consume bare --group workers",
    "consume split --group workers",
    "job add early hello",
  ]) {
    await follow((await run(command, 3)).stderr);
    await run(command);
  }
  assert.match(await print("queue get bare workers"), /^retries last +24h/m);
});

test("a misspelled name leads to the list of queues", async () => {
  await run("queue create spelled g");
  for (const command of [
    "queue get speled g",
    "queue get g spelled",
    "queue retry spelled h",
    "job get spelled h 0",
  ])
    assert.match(await follow((await run(command, 3)).stderr), /^spelled +g +0 /m);
});

test("jobs without a worker and a forgotten pause are explained", async () => {
  await run("queue create idle g --partitions 2");
  await run("job add idle a");
  assert.match(await status("idle"), /^queued +1$.*^workers +0$.*no worker is connected/ms);
  await run("queue pause idle g");
  await follow(await status("idle"));
  assert.equal(await print("consume idle --group g"), "a\n");
  assert.match(await status("idle"), /^attempts +1 done, 0 failed, 0 expired/m);
});

test("the status of a failing queue leads to the reason", async () => {
  await run("queue create flaky g");
  await run("queue update flaky g --retry-delay 10m");
  await run("job add flaky a");
  await run("consume flaky --group g --exec false", 1);
  assert.match(await status("flaky"), /^retrying +1$.*^attempts +0 done, 1 failed/ms);
  assert.match(await follow(await status("flaky")), /^0-0 .* exit code 1$/m);
  await run("queue retry flaky g --include-retrying");
  assert.equal(await print("consume flaky --group g"), "a\n");
});

for (const [at, [remedy, delivered]] of (
  [
    ["job retry", "a\nb\n"],
    ["job cancel", "b\n"],
    ["queue update", "b\n"],
    ["queue retry", "a\nb\n"],
  ] as const
).entries()) {
  test(`${remedy} frees a key that a dead letter blocks`, async () => {
    const topic = `blocked${at}`;
    await run(`queue create ${topic} g --retry-for 0 --partitions 3`);
    await run(`produce ${topic} --key ann -m a -m b`);
    const { stderr } = await run(`consume ${topic} --group g --exec false`, 1);
    const report = await status(topic);
    assert.match(await follow(report, /dead-letters|job list/), /^\d-0 +ann .* exit code 1$/m);
    await follow(stderr + report, RegExp(remedy));
    assert.equal(await print(`consume ${topic} --group g`), delivered);
  });
}

test("a delayed job keeps its ID until it is canceled as a dead letter", async () => {
  for (const group of ["g", "h"])
    await run(`queue create later ${group} --retry-for 0 --partitions 2`);
  const add = "job add later a --delay 1h --partition 1 --id once";
  assert.deepEqual([await print(add), await print(add)], ["1-0\n", "1-0\n"]);
  await follow((await run("job reschedule later g 1-0", 4)).stderr);
  await eventually("the job is due", async () => /^queued +1$/m.test(await status("later")));
  const { stderr } = await run(
    [..."consume later --group g --exec".split(" "), '[ "$PROGLOG_JOB" != 1-0 ]'],
    1,
  );
  assert.match(stderr, /Job 1-0, attempt 1/);
  await run("queue update later g --max-dead-letters 1");
  assert.match(await status("later"), /^held up by +max-dead-letters, because of job 1-0$/m);
  assert.match(await print("queue dead-letters later g --partition 1"), /^1-0 /m);
  await run("queue cancel-dead-letters later g --yes");
  assert.match(await print("job get later g 1-0"), /^job +1-0\nstate +canceled$/m);
});

test("a blocked job names a delayed dead letter by its ID", async () => {
  await run("queue create behind g --retry-for 0");
  await run("job add behind a --key ann --delay 1h");
  await run("job reschedule behind g 0-0");
  await eventually("the job is due", async () => /^queued +1$/m.test(await status("behind")));
  await run("consume behind --group g --exec false", 1);
  const job = (await print("job add behind b --key ann")).trim();
  assert.match(await print(`job get behind g ${job}`), /^blocked by +0-0 /m);
});

test("creating a queue with other options leads to its update", async () => {
  const create = "queue create kept g --after-dead-letter continue --retention 7d";
  await run("queue create kept g");
  await follow((await run(create)).stderr, /queue update/);
  assert.doesNotMatch((await run(create)).stderr, /Warning/);
});

test("a queue can be given the options of queue create, and be deleted", async () => {
  const flags = "--after-dead-letter continue --retry-for 2d --retention 7d --lease 1m";
  await run("queue create changed g --partitions 2");
  assert.doesNotMatch((await run(`queue update changed g ${flags}`)).stderr, /aside/);
  assert.doesNotMatch((await run(`queue create changed g ${flags}`)).stderr, /Warning/);
  await run("queue update changed g --retention 0 --after-dead-letter block");
  await run(`queue update changed g --continue-past-dead-letters off`, 2);
  await follow((await run("queue delete changed g --yes")).stderr);
  await run("topic get changed", 3);
});

test("a schedule without a scheduler shows in the status and the metrics", async () => {
  await run("queue create nightly g --partitions 2");
  const schedule = {
    topic: "nightly",
    name: "report",
    startTimeUnixUs: 1,
    nextTimesUnixUs: [1e15],
  };
  const response = await post("RegisterSchedule", schedule);
  assert.ok(response.ok, await response.text());
  assert.match(await follow(await status("nightly")), /^report .* overdue$/m);
  const metrics = await (await fetch(`http://${address()}/metrics`)).text();
  assert.match(metrics, /^proglog_topic_overdue_schedules\{topic="nightly"\} 1$/m);
});

test("idle workers of a partitioned queue are listed, although they share one poll", async (t) => {
  await run("queue create wide g --partitions 2");
  const stop = new AbortController();
  t.after(() => stop.abort());
  for (const pid of [1, 2]) {
    const request = {
      topic: "wide",
      group: "g",
      member: `host.${pid}.0123456789abcdef`,
      wait: "60s",
    };
    void post("FindReadyPartitions", request, stop.signal).catch(() => {});
    await eventually("the worker is listed", async () =>
      (await print("queue workers wide g")).includes(`host[${pid}]`),
    );
  }
  assert.match(await print("queue list wide"), /^wide +g +2 /m);
  assert.match(await print("group members wide g"), /^host +2 +0 /m);
});

test("a flag or a subcommand of a related command leads to that command", async () => {
  for (const [mistake, hint] of Object.entries({
    "group update t g --after-dead-letter continue": 'Use it with "proglog queue update"',
    "group create t g --retention 1d": 'Use it with "proglog queue create"',
    "queue create t g --max-attempts 3": 'Use it with "proglog queue update"',
    "queue create t g --order none": 'Use it with "proglog group create"',
    "job retry t g 0-1 --include-retrying": 'Use it with "proglog queue retry"',
    "job cancel t g 0-1 --offsets 1": "such as 0-17",
    "group pause t g": 'Use "proglog queue pause"',
    "queue members t g": 'Use "proglog queue workers"',
    "queue aside t g": 'Use "proglog queue dead-letters"',
    "queue skip t g": 'Use "proglog job cancel" or "proglog queue cancel-dead-letters"',
    "queue move t g": 'Use "proglog group move"',
    "queue add t x": 'Use "proglog job add"',
    "group skip t g": 'Use "proglog job cancel"',
  })) {
    const { stderr } = await run(mistake, 2);
    assert.ok(stderr.includes(hint), stderr);
  }
});

test("deletions take the other queues of a topic into account", async () => {
  await run("queue create shared first --partitions 2");
  await run("queue create shared second");
  const question = async () => (await run("topic delete shared", 2)).stderr;
  assert.match(await question(), /2 partitions, and its consumer groups first, second\?/);
  assert.doesNotMatch((await run("queue delete shared first --yes")).stderr, /topic delete/);
  const { stderr } = await run("queue delete shared second --yes");
  assert.match(await question(), /2 partitions\?/);
  await follow(stderr);
  const missing = await run("topic delete shared --yes", 3);
  assert.doesNotMatch(missing.stderr, /create/);
  await follow(missing.stderr);
});
