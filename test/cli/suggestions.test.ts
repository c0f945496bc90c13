// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { GLOBAL_FLAGS } from "../../src/cli/command.ts";
import { allCommands } from "../../src/cli/command-table.ts";
import { FOREIGN_COMMANDS, FOREIGN_FLAGS } from "../../src/cli/foreign-words.ts";
import { runCli } from "../support/in-process/cli.ts";
import { sharedServer } from "./support/shared-server.ts";

const COMMANDS = await allCommands();

// Goal: a line that was written for another tool, or has a misspelling, stays an error and leads to the right line.

const { run } = sharedServer();

/** @returns the message, without its last line about `--help` */
async function refusal(line: string): Promise<string> {
  const { code, stderr } = await runCli(line.split(" "));
  assert.equal(code, 2, `${line}: ${stderr}`);
  return stderr.replace(/^proglog: /, "").replace(/\n {2}Try: .*\n$/, "");
}

async function expectEndings(endings: Readonly<Record<string, string>>): Promise<void> {
  for (const [line, ending] of Object.entries(endings)) {
    const message = await refusal(line);
    assert.ok(message.endsWith(ending), `${line}: ${message}`);
  }
}

test("kcat's flags are translated", () =>
  expectEndings({
    "-b h:1 -L": 'Use "proglog topic list"',
    "-b h:1 -t orders -C": 'Use "proglog consume TOPIC"',
    "-P -b h:1 -t orders": 'Use "proglog produce TOPIC"',
    "-b h:1 -G billing orders": 'Use "proglog consume TOPIC --group GROUP"',
    "-b h:1 consume orders": "Use --server HOST:PORT",
    "consume -t orders": "Pass TOPIC as an argument: proglog consume TOPIC",
    "token create ann -t orders": "Use --topic TOPIC",
    "consume orders -o -5": "has no flag -o. Use --offset start|end|N|-N",
    "consume orders -c 5": "Use --count COUNT",
    "consume orders -e": "exits after the last record",
    "consume orders -f %s": "Use --format PATTERN",
    "consume orders -p 0": "Use --partition N",
    "produce orders -K :": "Use --key-separator TEXT",
  }));

test("the commands and flags of the NATS CLI are translated", () =>
  expectEndings({
    "pub orders hello --count 5": 'Use "proglog produce TOPIC"',
    "sub orders --last": 'Use "proglog consume TOPIC --follow"',
    "stream add orders --subjects a": 'Use "proglog topic create"',
    "consumer ls orders": 'Use "proglog group list"',
    "server info": 'Use "proglog cluster status"',
    "topic add orders": 'Use "proglog topic create"',
    "consume orders --last 5": "Use --offset -N for the last N records",
    "consume orders --new": "Use --offset end --follow",
    "consume orders --json": "Use --format json",
    "topic list --json": "Use --output json",
    "topic create orders --replicas 3": "Use --replication-factor N",
  }));

test("the flags of Kafka's tools are translated, all in one message", async () => {
  assert.deepEqual(
    (await refusal("consume --bootstrap-server h:1 --topic t --from-beginning")).split("\n  "),
    [
      "Unknown flag --bootstrap-server. Use --server HOST:PORT",
      '"proglog consume" has no flag --topic. Pass TOPIC as an argument: proglog consume TOPIC',
      "Unknown flag --from-beginning. Use --offset start",
    ],
  );
  await expectEndings({
    "topics --bootstrap-server h:1 --create --topic t": 'Use "proglog topic create"',
    "group --describe --group g": 'Use "proglog group get"',
    "group get t --group g": "Pass GROUP as an argument: proglog group get TOPIC GROUP",
    "topic update t retention.ms=1": "Use --retention-age DURATION",
  });
});

test("the flags and arguments of ordinary servers are translated", () =>
  expectEndings({
    "start --port 8080": 'Use "proglog serve"',
    "serve -p 8080": "Use --listen HOST:PORT",
    "serve --host 0.0.0.0": "Use --listen HOST:PORT",
    "serve -listen h:1": "Unknown flag -listen. Use --listen",
    "serve --dir data": "Use --data-dir DIR",
    "serve 8080": "Use --listen 127.0.0.1:8080",
    "serve ./data": "Use --data-dir DIR",
    "consume orders --port 8080": "Use --server HOST:PORT",
    "-v": "Use --version",
    console: "open its console at http://127.0.0.1:8400/",
  }));

test("a misspelling gets a suggestion, and an unrelated word gets none", () =>
  expectEndings({
    "consum orders --folow": 'Did you mean "consume"?',
    "cluster statsu --check": '"cluster statsu". Did you mean "status"?',
    "serve --dataDir data": 'Did you mean "--data-dir"?',
    "topic create t --partitons 2": 'Did you mean "--partitions"?',
    "consume orders --fast": "Unknown flag --fast",
    "consume orders -5": "Unknown flag -5",
  }));

test("the tables advise only what exists", () => {
  const names = COMMANDS.flatMap((command) => [
    ...command.arguments.map(({ name }) => name),
    ...[...command.flags, ...GLOBAL_FLAGS].map((flag) => `--${flag.name}`),
  ]);
  for (const [, ours, advice = ""] of FOREIGN_FLAGS) {
    for (const name of [ours.split(" ")[0] ?? "", ...(advice.match(/--[\w-]+/g) ?? [])])
      assert.ok(names.includes(name), name);
  }
  for (const [, ours] of FOREIGN_COMMANDS)
    assert.ok(
      COMMANDS.some(({ words }) => `${ours} `.startsWith(`${words.join(" ")} `)),
      ours,
    );
});

test("a misspelled topic or group leads to the one that exists", async () => {
  await run("topic create orders");
  await run("topic create clicks --partitions 2");
  for (const topic of ["orders", "clicks"]) await run(`group create ${topic} billing`);
  for (const [line, meant] of Object.entries({
    "consume order": "orders",
    "produce odrers -m x": "orders",
    "topic get Orders": "orders",
    "queue get click billing": "clicks",
    "consume orders --group biling": "billing",
    "group get clicks biling": "billing",
  })) {
    const [problem, suggestion, advice] = (await run(line, 3)).stderr.split("\n  ");
    assert.match(problem ?? "", /does not exist$/);
    assert.equal(suggestion, `Did you mean "${meant}"?`, line);
    assert.match(advice ?? "", /proglog /);
  }
  for (const line of ["consume payments", "consume clicks~7", "group get orders mailer"])
    assert.doesNotMatch((await run(line, 3)).stderr, /Did you mean/);
});

test("a record in the place of produce's file leads to --message", async () => {
  assert.match((await run("produce default hello", 1)).stderr, /use --message TEXT/);
  assert.doesNotMatch((await run("produce default absent.csv", 1)).stderr, /--message/);
});
