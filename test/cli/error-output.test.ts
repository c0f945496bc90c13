import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { after, test } from "node:test";
import { REASON_BYTES_MAX } from "../../src/topics/groups/failures.ts";
import { CliProcess, killLeftovers } from "../support/child-process/cli.ts";
import { eventually } from "../support/eventually.ts";
import { ignoreStalls } from "../support/stalls.ts";
import { sharedServer } from "./support/shared-server.ts";

const { run, file, address } = sharedServer();
after(killLeftovers);

/** Creates a queue with one job, whose first failure makes it a dead letter. @returns the arguments of its worker */
async function queueFor(topic: string, command: string): Promise<string[]> {
  await run(`queue create ${topic} g --retry-for 0`);
  await run(`produce ${topic} -m job`);
  return ["consume", topic, "--group", "g", "--exec", command];
}

async function reasonOf(topic: string): Promise<string> {
  return JSON.parse((await run(`queue dead-letters ${topic} g -o json`)).stdout).reason;
}

test("the reason of a failure has the command's error output, which the worker prints once", async () => {
  const command = "echo connecting >&2; echo no such user >/dev/stderr; exit 9";
  const { stderr } = await run(await queueFor("plain", command), 1);
  assert.match(stderr, /^connecting\nno such user\nproglog: Job 0-0, attempt 1: exit code 9\n/m);
  assert.equal(await reasonOf("plain"), "exit code 9: no such user\nconnecting\nno such user");
  assert.match((await run("queue dead-letters plain g")).stdout, / exit code 9: no such user\n$/);
});

test("of a long output, the reason has the end, and the worker prints all", async () => {
  const command = "yes €€€ | head -n 200000 >&2; echo the end >&2; kill -KILL $$";
  const { stderr } = await run(await queueFor("long", command), 1);
  assert.ok(stderr.includes(`${"€€€\n".repeat(200_000)}the end\n`));
  const reason = await reasonOf("long");
  assert.match(reason, /^terminated by SIGKILL: the end\n…[€\n]{300,}the end$/);
  assert.ok(Buffer.byteLength(reason) <= REASON_BYTES_MAX);
});

test("a reason is plain text, whatever the command prints", async () => {
  const command = String.raw`printf '10%%\r\033[31mred\033[0m \377\010\r\n' >&2; exit 1`;
  const { stderr } = await run(await queueFor("binary", command), 1);
  assert.ok(stderr.includes("\u001b[31mred"));
  const line = "red \ufffd\\u0008";
  assert.equal(await reasonOf("binary"), `exit code 1: ${line}\n10%\n${line}`);
});

test("a command that exceeds its time limit keeps its output", async (t) => {
  ignoreStalls(t);
  const command = "echo waiting for the lock >&2; exec sleep 600";
  await run([...(await queueFor("slow", command)), "--time-limit", "2s"], 1);
  assert.equal(await reasonOf("slow"), "exceeded the time limit of 2s: waiting for the lock");
});

test("a background process neither delays the job nor ends with the worker", async () => {
  const state = file("state", "");
  const wait = `until [ -s ${state} ] || [ ! -e ${state} ]; do sleep 0.05; done`;
  const command = `(${wait}; echo late >&2; echo alive >${state}) & echo early >&2; exit 1`;
  const worker = new CliProcess(await queueFor("daemon", command), { PROGLOG_SERVER: address() });
  await eventually("the worker's exit code", () => worker.child.exitCode, { is: 1 });
  assert.equal(await reasonOf("daemon"), "exit code 1: early");
  writeFileSync(state, "continue");
  await eventually("the state", () => readFileSync(state, "utf8"), { is: "alive\n" });
  assert.match((await worker.ended).stderr, /^late$/m);
});

test("a command continues if the worker's standard error is closed", async () => {
  const command = "yes | head -n 100000 >&2; echo the end >&2; exit 3";
  const worker = new CliProcess(await queueFor("closed", command), { PROGLOG_SERVER: address() });
  worker.child.stderr?.destroy();
  await eventually("the worker's exit code", () => worker.child.exitCode, { is: 1 });
  assert.match(await reasonOf("closed"), /^exit code 3: the end\n/);
});
