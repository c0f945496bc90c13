// @runtimes bun

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { commandHandler } from "../../src/cli/consume/exec.ts";
import { ConsumedRecord } from "../../src/client-core/consumed-record.ts";
import { eventually } from "../support/eventually.ts";
import { sharedServer } from "./support/shared-server.ts";

const { run, file } = sharedServer();

test("a queue is created once, however many commands create it, and is never changed", async () => {
  await Promise.all([1, 2, 3].map(() => run("queue create once g --partitions 2")));
  assert.doesNotMatch((await run("queue create once g")).stderr, /Created|Warning/);
  const { stderr } = await run("queue create once g --retry-for 2d --partitions 3");
  assert.match(stderr, /proglog queue update once g --retry-for 2d\n.*has 2 partitions/);
  const { stdout } = await run("group get once g");
  assert.match(stdout, /^retries last +24h \(154 attempts\)$/m);
  assert.match(stdout, /^max-open-records +10000$/m);
  await run("queue create never g --retry-for 100d", 2);
  await run("topic get never", 3);
});

test("the reports of a paused group say that it is paused", async () => {
  await run("queue create held g --partitions 2");
  await run("group update held g --paused on");
  assert.match((await run("group list held")).stdout, /^g \(paused\) /m);
  assert.equal((await run("group get held g")).stdout.match(/ a pause$/gm)?.length, 3);
});

test("the commands in the warnings give an existing queue the requested settings", async () => {
  const flags = "--after-dead-letter continue --lease 90s --retention 7d --decode-grace 1h";
  assert.doesNotMatch((await run(`queue create chosen g ${flags}`)).stderr, /Warning/);
  assert.match((await run("group get chosen g")).stdout, /^holds-retention +on$/m);
  await run("topic create older");
  await run("group create older g --retry-delay 0");
  const { stderr } = await run(`queue create older g ${flags}`);
  const commands = stderr.match(/(?<=run: proglog ).*/g) ?? [];
  assert.equal(commands.length, 2);
  for (const command of commands) await run(command);
  assert.doesNotMatch((await run(`queue create older g ${flags}`)).stderr, /Warning/);
  await run("queue create older g --after-dead-letter skip", 2);
});

test("a topic can be created with exactly one partition", async () => {
  await run("topic create single --partitions 1");
});

test("--retry-for sets the attempts from the delay that is in effect", async () => {
  for (const [command, said, code] of [
    ["create default a", /Retries last 24h \(154 attempts\)/],
    ["create default b --retry-for 1h --retry-delay 10m", /60m \(7 attempts\)/],
    ["update default b --retry-for 21m", /30m \(4 attempts\)/],
    ["update default b --retry-for 1m --reset retry-delay", /63s \(7 attempts\)/],
    ["update default b --retry-for 1m --retry-delay 0", /at most 0s/, 2],
    ["update default b --retry-for 1m --max-attempts 3", /only one/, 2],
    ["update default b --retry-for 1m --reset max-attempts", /set and reset/, 2],
  ] as const) {
    assert.match((await run(`group ${command}`, code)).stderr, said);
  }
});

test("delayed jobs are listed and canceled, and a partial result is an error", async () => {
  await run("queue create later g --partitions 2");
  await run("produce later --partition 1 --delay 1h -m a -m b -m c\x1b\nd");
  assert.match((await run("queue cancel later --offsets 0 --yes", 4)).stderr, /--partition N/);
  await run("queue cancel later --partition 1 --offsets 0,0 --yes");
  const { stderr } = await run("queue cancel later --partition 1 --offsets 0,1 --yes", 3);
  assert.match(stderr, /Canceled 1 of 2 jobs/);
  const { stdout } = await run("queue delayed later");
  assert.match(stdout, /^JOB +DUE +KEY +VALUE\n1-2 +\S+Z +- +c\\u001b\S+d\n$/);
  assert.equal(JSON.parse((await run("queue delayed later -o json")).stdout).offset, "2");
});

test("failed jobs show their time and worker, and can be canceled or run at once", async () => {
  await run("topic create failing");
  await run("group create failing g --retry-delay 10m");
  await run("produce failing --key-separator : -m a:1 -m b:1 -m c:65 -m a:0");
  const consume = "consume failing --group g --dead-letter-on 65 --exec".split(" ");
  await run([...consume, "exit $(cat)"], 1);
  const failed = String.raw`\d +\S+Z +\S+\[${process.pid}\] +exit code`;
  const retrying = RegExp(String.raw`REASON\n0-0 +\S+Z +a +${failed} 1\n0-1 .*\n$`);
  assert.match((await run("queue retrying failing g")).stdout, retrying);
  assert.match(
    (await run("queue dead-letters failing g")).stdout,
    RegExp(`REASON\n0-2 +\\S+ +${failed} 65\n$`),
  );

  await run("queue cancel failing --offsets 0 --yes", 3);
  await run("queue cancel failing --group g --offsets 0 --yes");
  await run("group retry failing g --offsets 1 --include-retrying");
  const { stdout } = await run("consume failing --group g --follow --count 2 --format %o");
  assert.deepEqual([...stdout].sort(), ["1", "3"]);
});

test("a command that exceeds its time limit fails", async () => {
  await run("queue create limited g --retry-for 0");
  await run("produce limited -m job");
  await run(
    [..."consume limited --group g --time-limit 20ms --exec".split(" "), "exec sleep 600"],
    1,
  );
  assert.match(
    (await run("queue dead-letters limited g")).stdout,
    /exceeded the time limit of 20ms/,
  );
});

test("a stopped command fails even if it exits with 0, and only after its children have ended", async () => {
  const log = file("log", "");
  const child = `trap 'sleep 0.2; echo ended >${log}; exit' TERM; echo ready >${log}; while :; do sleep 0.1; done`;
  const handler = commandHandler(`trap 'exit 0' TERM; (${child}) 2>/dev/null & wait`, [0, 1, 2]);
  const record = new ConsumedRecord();
  const job = {
    record,
    topic: "t",
    partition: 0,
    attempt: 1,
    isLastAttempt: false,
    id: "0-0",
    idempotencyKey: "",
    say() {},
  };
  const stop = new AbortController();
  const handled = handler.handle(job, stop.signal);
  await eventually("the child", () => readFileSync(log, "utf8"), { is: "ready\n" });
  stop.abort();
  assert.deepEqual(await handled, { reason: "terminated by SIGTERM" });
  assert.equal(readFileSync(log, "utf8"), "ended\n");
});
