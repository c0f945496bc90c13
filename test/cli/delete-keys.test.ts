// @runtimes bun

import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { eventually } from "../support/eventually.ts";
import { clientsOf } from "../support/in-process/api.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

// Goal: a deletion on the command line reaches all data of its keys, and nothing else. Method: against a real server.

const KEYS = ["ann", "bob", "cy", "dan", "eve", "fay"];

let dir = "";
let server: LocalServer;

async function run(line: string, input = "") {
  const { code, stdout, stderr } = await server.run(line.split(" "), input);
  assert.equal(code, 0, `${line}: ${stderr}`);
  return `${stdout}${stderr}`;
}

const keysOf = async (topic: string) =>
  `${(await server.run(["latest", topic, "--all-keys", "--format", "%k\\n"])).stdout}`
    .split("\n")
    .slice(0, -1)
    .sort();

function filesWith(text: string): string[] {
  const entries = readdirSync(dir, { recursive: true, withFileTypes: true });
  const paths = entries.filter((one) => one.isFile()).map((one) => join(one.parentPath, one.name));
  return paths.filter((path) => readFileSync(path).includes(text));
}

before(async () => {
  dir = makeDirectory();
  server = await LocalServer.start(join(dir, "data"), { sync: "none" });
});

after(async () => {
  await server.stop();
  removeDirectory(dir);
});

test("produce deletes a key in the partition that it had before the topic grew", async () => {
  await run("topic create grown");
  await run("produce grown --key-separator :", KEYS.map((key) => `${key}:old\n`).join(""));
  await run("topic add-partitions grown --total 4 --partitioning client");
  for (const key of KEYS.slice(0, 3)) await run(`produce grown --key ${key} --delete`);
  const lines = KEYS.slice(3).map((key) => JSON.stringify({ key, deletion: true }));
  await run("produce grown --input json", lines.join("\n"));
  assert.deepEqual(await keysOf("grown"), []);
});

test("a prefix is deleted after a question, and --erase leaves its records in no file", async () => {
  await run("topic create chats --partitions 3");
  await run("produce chats --key-separator :", "ann/1:her-secret\nann/2:her-secret\nanna/1:kept\n");
  const asked = await server.run(["delete-keys", "chats", "--key-prefix", "ann/"]);
  assert.equal(asked.code, 2);
  assert.match(asked.stderr, /Delete 2 keys with the prefix "ann\/" from topic chats\?/);
  assert.equal((await keysOf("chats")).length, 3);
  assert.notDeepEqual(filesWith("her-secret"), []);

  assert.match(
    await run("delete-keys chats --key-prefix ann/ --erase --yes"),
    /Deleted 2 keys.*\n.*Erased/,
  );
  assert.deepEqual(filesWith("her-secret"), []);
  assert.deepEqual(await keysOf("chats"), ["anna/1"]);
  assert.match(await run("delete-keys chats --key-prefix ann/"), /has no keys with the prefix/);
});

test("the jobs of a deleted user do not run, and a dry run only counts them", async () => {
  await run("queue create mail mailer");
  await run("job add mail private --key ann/1");
  const { stdout } = await server.run(
    "delete-keys mail --key-prefix ann/ --dry-run -o json".split(" "),
  );
  assert.deepEqual(JSON.parse(`${stdout}`), { keyCount: "1", jobCount: "1", keepsHistory: false });
  assert.match(
    await run("delete-keys mail --key-prefix ann/ --yes"),
    /1 key .*, and canceled 1 job/,
  );
  assert.doesNotMatch(await run("consume mail --group mailer"), /private/);
});

test("an empty or missing selection is refused", async () => {
  for (const flags of [
    [],
    ["--key-prefix", ""],
    ["--key", ""],
    ["--key", "a", "--key-prefix", "a"],
  ]) {
    const { code, stderr } = await server.run(["delete-keys", "default", "--yes", ...flags]);
    assert.equal(code, 2, stderr);
  }
});

test("a topic that keeps histories is named, and fails --erase", async () => {
  await run("topic create events --erase-deleted-keys off");
  await run("produce events -k a -m kept");
  assert.match(await run("delete-keys events --key a --yes"), /stay readable/);
  const { code, stderr } = await server.run([
    "delete-keys",
    "events",
    "--key",
    "a",
    "--erase",
    "--yes",
  ]);
  assert.notEqual(code, 0);
  assert.doesNotMatch(stderr, /Erased/);
  assert.match(stderr, /to `?auto`?, and delete the keys again/);
});

test("the advice for a topic that keeps histories erases no other key", async () => {
  await run("topic create rows --erase-deleted-keys off --compaction on");
  for (const key of ["a", "b"]) await run(`produce rows -k ${key} -m row`);
  await run("produce rows -k b --delete");
  const warned = await run("delete-keys rows --key a --yes");
  const [, remedy = ""] = /run: proglog (.*)/.exec(warned) ?? assert.fail(warned);
  await run(remedy);
  await run("delete-keys rows --key a --erase --yes");
  const { stdout } = await server.run(["consume", "rows", "--format", "%k:%v "]);
  assert.equal(`${stdout}`, "b:row b: a: ");
});

test("keys that a list omits are deleted if they have data", async () => {
  const { log, topics } = clientsOf(Number(server.address.split(":")[1]));
  await run("topic create hidden");
  const urlOf = (key: string) => `http://${server.address}/streams/hidden/${key}`;
  const jobs = ["ann/job", "ann/job", "bob/job"].map((key) => ({
    key: Buffer.from(key),
    value: Buffer.from(`secret-of-${key}`),
  }));
  const due = { case: "delay", value: { nanos: 50_000_000 } } as const;
  await log.produce({
    topic: "hidden",
    records: jobs,
    recordOptions: jobs.map((_, index) => ({ index, due })),
  });
  const end = () => topics.getTopic({ topic: "hidden" }).then(({ status }) => status?.nextOffset);
  await eventually("the copies are released", async () => (await end()) === 6n);
  await topics.trimTopic({ topic: "hidden", beforeOffset: 3n });
  await run("produce hidden -k ann/row -m a-row-secret");
  // The null value of a Kafka producer is stored like this.
  await log.produce({
    topic: "hidden",
    records: [{ key: Buffer.from("ann/row"), deletion: true, erases: false }],
  });
  for (const key of ["ann/empty", "bob/empty"])
    assert.equal((await fetch(urlOf(key), { method: "PUT" })).status, 201);
  assert.deepEqual(await keysOf("hidden"), []);

  assert.match(await run("delete-keys hidden --key-prefix ann/ --erase --yes"), /Deleted 3 keys/);
  assert.deepEqual([filesWith("secret-of-ann"), filesWith("a-row-secret")], [[], []]);
  assert.notDeepEqual(filesWith("secret-of-bob"), []);
  assert.equal((await fetch(urlOf("ann/empty"))).status, 404);
  assert.equal((await fetch(urlOf("bob/empty"))).status, 200);
  assert.match(await run("delete-keys hidden --key-prefix ann/ --yes"), /Deleted 0 keys/);
});
