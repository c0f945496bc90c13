// @runtimes bun

import assert from "node:assert/strict";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { connect } from "proglog";
import { createAdmin } from "proglog/admin";
import { GroupsHandle } from "../../src/topics/groups-handle.ts";
import { CliProcess, killLeftovers } from "../support/child-process/cli.ts";
import { freePort } from "../support/free-port.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";
import { ignoreStalls } from "../support/stalls.ts";

// Goal: groups by the command line alone, as an operator and a script use them. Method: one server, a topic for each
// test; processes of their own where signals and restarts matter.
let dir = "";
let server: LocalServer;
before(async () => {
  dir = makeDirectory();
  // A slow sync would let the short leases expire.
  server = await LocalServer.start(join(dir, "data"), { sync: "none" });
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

/** A topic with the values 0, 1, 2 and so on, by turns with the keys a and b. */
async function fill(topic: string, count: number): Promise<void> {
  await run("topic", "create", topic);
  const lines = Array.from({ length: count }, (_, at) => {
    return JSON.stringify({ key: at % 2 === 0 ? "a" : "b", value: `${at}` });
  });
  const args = ["produce", topic, "--input", "json"];
  const { code } = await server.run(args, `${lines.join("\n")}\n`);
  assert.equal(code, 0);
}

async function statusOf(topic: string, group: string) {
  const { status } = JSON.parse(await run("group", "get", topic, group, "-o", "json"));
  const { position, lagRecords, waitingRecords, asideRecords, inFlightRecords } = status;
  return { position, lagRecords, waitingRecords, asideRecords, inFlightRecords };
}

/** Returns a queue at its end, in which job 0 awaits a retry, job 2 waits behind it, and the jobs 1 and 3 are done. */
async function withUnfinishedJobs(topic: string): Promise<string[]> {
  await fill(topic, 4);
  await run("queue", "create", topic, "g");
  await run("job", "reschedule", topic, "g", "0-0", "--delay", "1h");
  assert.match(await run("queue", "retrying", topic, "g"), /^0-0 /m);
  assert.equal(await run("consume", topic, "--group", "g", "--count", "2"), "1\n3\n");
  return [topic, "g"];
}

test("a move back keeps unfinished jobs, and asks nothing", async () => {
  const names = await withUnfinishedJobs("back");
  await run("group", "move", ...names, "--offset", "@2100-01-01T00:00:00Z");
  await run("group", "move", ...names, "--offset", "3");
  await run("job", "retry", ...names, "0-0");
  const printed = await run("consume", "back", "--group", "g");
  assert.deepEqual(printed.trim().split("\n").sort(), ["0", "2", "3"]);
});

test("a move that skips jobs says how many, and asks first", async () => {
  const names = await withUnfinishedJobs("forward");
  const move = (...flags: string[]) => server.run(["group", "move", ...names, ...flags]);
  const before = await statusOf("forward", "g");
  const toEnd = await move("--offset", "end");
  assert.equal(toEnd.code, 2);
  assert.match(toEnd.stderr, /to offset 4, which skips 2 unfinished jobs\?/);
  assert.match(
    (await move("--offset", "1", "--skip-unfinished")).stderr,
    /skips 1 unfinished job\?/,
  );
  assert.deepEqual(await statusOf("forward", "g"), before);
  assert.match((await move("--offset", "end", "--yes")).stderr, /skips 2 unfinished jobs\n/);
  assert.equal((await statusOf("forward", "g")).lagRecords, "0");
});

test("a command that would skip or cancel nothing asks nothing", async () => {
  await fill("nothing", 1);
  await run("queue", "create", "nothing", "g");
  await run("consume", "nothing", "--group", "g");
  await run("group", "move", "nothing", "g", "--offset", "end");
  await run("queue", "cancel-dead-letters", "nothing", "g");
  const { stderr } = await server.run(["job", "cancel", "nothing", "g", "0-0"]);
  assert.match(stderr, /its state is done/);
});

test("the library keeps unfinished jobs in a move to a time, and skips them in one to the end", async (t) => {
  await withUnfinishedJobs("library");
  const log = connect(`http://${server.address}`);
  t.after(() => log.close());
  const admin = createAdmin(log);
  const future = new Date("2100-01-01");
  assert.deepEqual(await admin.seekGroup("library", "g", future), { offset: 4, skippedRecords: 0 });
  assert.equal((await admin.getGroup("library", "g")).lag, 2);
  assert.deepEqual(await admin.seekGroup("library", "g", "end"), { offset: 4, skippedRecords: 2 });
  assert.equal((await admin.getGroup("library", "g")).lag, 0);

  await withUnfinishedJobs("skipping");
  const moved = await admin.seekGroup("skipping", "g", future, { skipUnfinished: true });
  assert.deepEqual([moved.skippedRecords, (await admin.getGroup("skipping", "g")).lag], [2, 0]);
});

test("members print what is left, each record once, and a group goes on where it was", async () => {
  await fill("printed", 5);
  await run("group", "create", "printed", "g", "--offset", "1");
  assert.equal(await run("consume", "printed", "--group", "g", "--count", "2"), "1\n2\n");
  assert.equal(await run("consume", "printed", "--group", "g", "--format", "%o=%v "), "3=3 4=4 ");
  assert.equal(await run("consume", "printed", "--group", "g"), "");
  const table = /^GROUP +LAG .*\ng +0 +0 +0 +0 +0 +-\n$/m;
  assert.match(await run("group", "list", "printed"), table);
  assert.match(await run("topic", "describe", "printed"), table);

  await run("group", "move", "printed", "g", "--offset", "-2", "--yes");
  assert.equal(await run("consume", "printed", "--group", "g"), "3\n4\n");
  await run("group", "delete", "printed", "g", "--yes");
  const { code, stderr } = await server.run(["consume", "printed", "--group", "g"]);
  assert.equal(code, 3);
  assert.match(
    stderr,
    /Cannot use consumer group "g" of topic "printed": the consumer group does not exist\n.*proglog queue create printed g /s,
  );
});

test("a command gets the idempotency key of its record", async () => {
  await run("topic", "create", "keyed", "--partitions", "2");
  await run("produce", "keyed", "--partition", "1", "--message", "job");
  await run("group", "create", "keyed", "g");
  const script = 'echo "$PROGLOG_IDEMPOTENCY_KEY $PROGLOG_TIME"';
  const [key, time = ""] = (await run("consume", "keyed", "--group", "g", "--exec", script)).split(
    /\s/,
  );
  assert.equal(key, `keyed~1:0:${Date.parse(time)}${time.slice(-4, -1)}`);
});

test("a command runs for each record, and one that fails keeps its key waiting until it is set aside", async () => {
  await fill("run", 4);
  await run("group", "create", "run", "g", "--max-attempts", "1");
  const script = 'read -r v; echo "$PROGLOG_KEY$v:$PROGLOG_OFFSET"; [ "$v" != 0 ] || exit 7';
  const { code, stdout, stderr } = await server.run([
    ...["consume", "run", "--group", "g", "--exec", script],
  ]);
  assert.equal(stdout.toString(), "a0:0\nb1:1\nb3:3\n");
  assert.equal(code, 1);
  assert.match(stderr, /Job 0-0, attempt 1: exit code 7\n +The record becomes a dead letter/);
  assert.match(stderr, /is retried, and dead-lettered after its last attempt/);
  assert.match(
    await run("queue", "dead-letters", "run", "g"),
    /^JOB +KEY +ATTEMPTS +FAILED +WORKER +REASON\n0-0 +\S+ +1 +\S+ +\S+ +exit code 7\n$/,
  );

  await run("job", "cancel", "run", "g", "0-0", "--yes");
  assert.equal(await run("consume", "run", "--group", "g", "--exec", "cat"), "2");
  const done = { position: "4", lagRecords: "0" };
  const none = { waitingRecords: 0, asideRecords: 0, inFlightRecords: 0 };
  assert.deepEqual(await statusOf("run", "g"), { ...done, ...none });
});

test("a command may take longer than the lease, which is renewed", async (t) => {
  ignoreStalls(t);
  await fill("slow", 1);
  await run("group", "create", "slow", "g", "--lease", "1s", "--max-attempts", "1");
  const script = "sleep 2.5; cat";
  assert.equal(await run("consume", "slow", "--group", "g", "--exec", script), "0");
  const { position, asideRecords } = await statusOf("slow", "g");
  assert.deepEqual([position, asideRecords], ["1", 0]);
});

test("a command can tell its last attempt", async () => {
  await fill("last", 1);
  await run("group", "create", "last", "g", "--max-attempts", "1");
  await run("group", "create", "last", "h", "--max-attempts", "2");
  const script = 'printf "$PROGLOG_LAST_ATTEMPT"';
  assert.equal(await run("consume", "last", "--group", "g", "--exec", script), "true");
  assert.equal(await run("consume", "last", "--group", "h", "--exec", script), "false");
});

test("retry says how many of the offsets are not dead letters", async () => {
  await fill("aside", 2);
  await run("group", "create", "aside", "g", "--max-attempts", "1");
  await server.run(["consume", "aside", "--group", "g", "--exec", "exit 1"]);
  const { code, stderr } = await server.run(["group", "retry", "aside", "g", "--offsets", "0,7"]);
  assert.equal(code, 0);
  assert.match(stderr, /will retry 1 record; ignored 1 offset with/);
});

test("what a record says stays text: it never becomes a part of the command", async () => {
  await run("topic", "create", "text");
  const value = "$(echo bad); `echo bad`\n'\" ";
  const record = JSON.stringify({ key: "$(echo bad)'", value });
  await server.run(["produce", "text", "--input", "json"], `${record}\n`);
  await run("group", "create", "text", "g");
  const script = 'printf %s "$PROGLOG_KEY|"; cat';
  const printed = await run("consume", "text", "--group", "g", "--exec", script);
  assert.equal(printed, `$(echo bad)'|${value}`);
});

test("a command can tell a deletion mark from an empty value, and a key that is left out is reported", async () => {
  await run("topic", "create", "marks");
  const records = [{ key: "a" }, { key: "a", deletion: true }, { key: "k".repeat(200_000) }];
  const lines = records.map((record) => `${JSON.stringify(record)}\n`).join("");
  assert.equal((await server.run(["produce", "marks", "--input", "json"], lines)).code, 0);
  await run("group", "create", "marks", "g", "--order", "total");
  const script = 'echo "$PROGLOG_DELETION|$PROGLOG_KEY|$PROGLOG_KEY_BASE64"';
  // As in a member that the command of another member has started.
  const inherited = { PROGLOG_DELETION: "1", PROGLOG_KEY: "x", PROGLOG_KEY_BASE64: "eA==" };
  const member = new CliProcess(["consume", "marks", "--group", "g", "--exec", script], {
    ...inherited,
    PROGLOG_SERVER: server.address,
  });
  const { code, stdout, stderr } = await member.ended;
  assert.deepEqual([code, stdout.toString()], [0, "|a|\n1|a|\n||\n"]);
  assert.match(
    stderr,
    /^proglog: Job 0-2: running the command without the key, .* 200000 bytes.*\n$/,
  );
});

test("an interrupted member gives its record back at once, and ends what it has started", async () => {
  await fill("interrupted", 1);
  await run("group", "create", "interrupted", "g");
  const args = ["consume", "interrupted", "--group", "g", "--exec", "echo begun; sleep 60"];
  const member = new CliProcess(args, { PROGLOG_SERVER: server.address });
  await member.until(() => member.stdout.includes("begun"));
  assert.equal((await statusOf("interrupted", "g")).inFlightRecords, 1);
  member.child.kill("SIGINT");
  assert.equal((await member.ended).code, 130);
  assert.equal(await run("consume", "interrupted", "--group", "g"), "0\n");
});

test("SIGTERM lets the running command finish, also beyond its lease, and begins no other", async () => {
  await fill("terminated", 2);
  await run("group", "create", "terminated", "g", "--lease", "2s");
  const script = "echo begun; sleep 2.5; echo finished";
  const args = ["consume", "terminated", "--group", "g", "--follow", "--exec", script];
  const member = new CliProcess(args, { PROGLOG_SERVER: server.address });
  await member.until(() => member.stdout.includes("begun"));
  member.child.kill("SIGTERM");
  assert.equal((await member.ended).stdout.toString(), "begun\nfinished\n");
  assert.equal(await run("consume", "terminated", "--group", "g"), "1\n");
});

test("a second signal stops the running command, too", async () => {
  await fill("twice", 1);
  await run("group", "create", "twice", "g");
  const args = [
    "consume",
    "twice",
    "--group",
    "g",
    "--exec",
    "echo begun; sleep 20; echo finished",
  ];
  const member = new CliProcess(args, { PROGLOG_SERVER: server.address });
  await member.until(() => member.stdout.includes("begun"));
  const signals = setInterval(() => member.child.kill("SIGTERM"), 200);
  const { code, stdout } = await member.ended.finally(() => clearInterval(signals));
  assert.deepEqual([code, stdout.toString()], [130, "begun\n"]);
});

test("a member that follows goes on over a restart of the server, with each record once", async () => {
  const data = join(dir, "restarted");
  const settings = { listen: `127.0.0.1:${await freePort()}` };
  const first = await LocalServer.start(data, settings);
  await first.run(["topic", "create", "t"]);
  await first.run(["group", "create", "t", "g", "--order", "total"]);
  const env = { PROGLOG_SERVER: first.address };
  const member = new CliProcess(["consume", "t", "--group", "g", "--follow"], env);
  await first.run(["produce", "t"], "one\n");
  await member.until(() => member.stdout === "one\n");
  await first.stop();
  await member.until(() => member.stderr.includes("retrying"));
  const second = await LocalServer.start(data, settings);
  await second.run(["produce", "t"], "two\n");
  await member.until(() => member.stdout === "one\ntwo\n");
  member.child.kill("SIGTERM");
  await member.ended;
  await second.stop();
});

test("a command that manages a missing group does not advise to create it", async () => {
  const { code, stderr } = await server.run(["group", "delete", "default", "none", "--yes"]);
  assert.equal(code, 3);
  assert.match(
    stderr,
    /the consumer group does not exist\n +To list the topic's consumer groups, run: proglog group list default\n$/,
  );
});

test("what cannot be meant is refused before anything is called", async () => {
  for (const [args, why] of [
    [["consume", "t", "--exec", "cat"], /Cannot use --exec without --group/],
    [["consume", "t", "--group", "g", "--offset", "1"], /group move/],
    [["consume", "t", "--group", "g", "--anew"], /Cannot use --anew with --group/],
    [["consume", "t", "--group", "g", "--exec", " "], /Cannot use --exec: the command is empty/],
    [["group", "skip", "t", "g"], /Use "proglog job cancel"/],
    [["group", "create", "t", "g", "--max-aside-records", "1"], /--max-aside-records/],
    [["group", "retry", "t", "g", "--offsets", "1,x"], /"x" is not an offset/],
    [["group", "update", "t", "g"], /Nothing to change/],
    [["group", "create", "t", "g", "--order", "keys"], /expected key or total or none/],
  ] as const) {
    const { code, stderr } = await server.run(args);
    assert.equal(code, 2, stderr);
    assert.match(stderr, why);
  }
});

test("dead letters and tombstones are named by their usual terms", async () => {
  await fill("aliases", 1);
  await run("group", "create", "aliases", "g", "--max-attempts", "1", "--max-dead-letters", "7");
  await run("--continue-past-dead-letters", "on", "group", "update", "aliases", "g");
  const group = await run("group", "get", "aliases", "g");
  assert.match(group, /^max-dead-letters +7$/m);
  assert.match(group, /^continue-past-dead-letters +on$/m);
  await run("topic", "update", "aliases", "--tombstone-retention=2h");
  assert.match(await run("topic", "describe", "aliases"), /^tombstone-retention +2h$/m);
  assert.match(await run("group", "create", "--help"), /^ {2}--max-dead-letters N/m);
  assert.match(await run("__complete", "group", "create", "--max-d"), /^--max-dead-letters\t/);
});

test("a setting whose flag differs from its field is set, reset and reported by its flag", async () => {
  await fill("renamed", 1);
  const name = "tombstone-retention";
  for (const [change, value] of [
    [`--${name}=2h`, "2h"],
    [`--reset=${name}`, "1d (default)"],
  ] as const) {
    const { stderr } = await server.run(["topic", "update", "renamed", change]);
    assert.equal(stderr, `proglog: Updated topic renamed: ${name}\n`);
    const described = await run("topic", "get", "renamed");
    assert.equal(/^tombstone-retention +(.+)$/m.exec(described)?.[1], value);
  }
  const refused = await server.run(["topic", "update", "renamed", `--${name}=soon`]);
  assert.match(refused.stderr, new RegExp(`Cannot read --${name}: `));
  const both = [`--${name}=2h`, "--reset=tombstone-retention"];
  const { stderr } = await server.run(["topic", "update", "renamed", ...both]);
  assert.match(stderr, new RegExp(`Cannot set and reset ${name} at once`));
});

test("a failed consumer group does not look healthy", async (t) => {
  await fill("failing", 1);
  for (const group of ["bad", "good"]) await run("group", "create", "failing", group);
  t.mock.method(GroupsHandle.prototype, "isFailed", (group: string) => group === "bad");
  assert.match(await run("group", "get", "failing", "bad"), /^held up by +a failed internal/m);
  assert.match(await run("group", "get", "failing", "good"), /^held up by +nothing$/m);
  assert.match(await run("group", "list", "failing"), /^bad \(failed\) .*\ngood +1 /m);
});

test("a group on a partitioned topic is consumed, shown, moved and repaired as one", async () => {
  await run("topic", "create", "parts", "--partitions", "4");
  const lines = Array.from({ length: 12 }, (_, at) =>
    JSON.stringify({ key: `k${at}`, value: "v" }),
  );
  await server.run(["produce", "parts", "--input", "json"], `${lines.join("\n")}\n`);
  const names = ["parts", "g"];
  await run("group", "create", ...names);
  await run("group", "update", ...names, "--max-attempts", "1");
  const shown = await run("group", "get", ...names);
  assert.match(shown, /^lag +12 records$/m);
  assert.match(shown, /^PARTITION +POSITION +LAG.*\n(\d +0 +\d.*\n){4}$/m);

  const places = async (...args: string[]) =>
    (await run("consume", "parts", "--format", "%p:%o\\n", ...args)).trim().split("\n");
  const first = await places("--group", "g", "--count", "5");
  assert.equal(first.length, 5);
  const all = (await places()).sort();
  assert.deepEqual([...first, ...(await places("--group", "g"))].sort(), all);

  assert.equal((await server.run(["group", "move", ...names, "--offset", "1", "--yes"])).code, 2);
  await run("group", "move", ...names, "--offset", "0", "--partition", "1", "--yes");
  const ofOne = all.filter((place) => place.startsWith("1:"));
  assert.deepEqual(await places("--group", "g", "--partition", "1"), ofOne);

  await run("group", "move", ...names, "--offset", "start", "--yes");
  await server.run(["consume", "parts", "--group", "g", "--exec", 'test "$PROGLOG_PARTITION" = 1']);
  const letters = (await run("queue", "dead-letters", ...names)).matchAll(/^(\d)-(\d+)/gm);
  const others = all.filter((place) => !ofOne.includes(place));
  assert.deepEqual(
    Array.from(letters, ([, partition, offset]) => `${partition}:${offset}`),
    others,
  );
  const refused = await server.run(["group", "retry", ...names, "--offsets", "0"]);
  assert.match(refused.stderr.toString(), /--partition N/);
  await run("queue", "cancel-dead-letters", ...names, "--yes");
  assert.match(await run("group", "list", "parts"), /^g +0 +0 +0 +0 +0 /m);
  await run("group", "delete", ...names, "--yes");
});
