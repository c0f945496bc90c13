// @runtimes bun

// Goal: every command that sends many items works on a server that accepts only small batches and requests.

import assert from "node:assert/strict";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { createClient } from "@connectrpc/connect";
import { createConnectTransport } from "@connectrpc/connect-node";
import { GroupService, Outcome } from "../../src/gen/proglog/v1/group_service_pb.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

const LIMITS = {
  "batch-records-max": "50",
  "batch-bytes-max": "8KiB",
  "request-bytes-max": "64KiB",
};

const dir = makeDirectory();
let server: LocalServer;
before(async () => {
  server = await LocalServer.start(join(dir, "limited"), { ...LIMITS, sync: "none" });
});
after(async () => {
  await server.stop();
  removeDirectory(dir);
});

async function run(command: string, input = "", on = server): Promise<string> {
  const { code, stdout, stderr } = await on.run(command.split(" "), input);
  assert.equal(code, 0, stderr);
  return `${stdout}`;
}

const numbered = (count: number, lineOf: (at: number) => string) =>
  Array.from({ length: count }, (_, at) => `${lineOf(at)}\n`).join("");
const sorted = (lines: string) => lines.split("\n").sort();

/** The first batch has too many records, and the later ones exceed the size of a request. */
const LINES = numbered(11_200, (at) => `k${at % 7}:${at}`.padEnd(at < 10_000 ? 0 : 1_000, "."));

for (const [name, settings, flags] of [
  ["plain", "", ""],
  ["stamped", "", " --producer-id p"],
  ["partitioned", " --partitions 3", ""],
]) {
  test(`produce divides its batches, and appends each line once and in order (${name})`, async () => {
    await run(`topic create ${name}${settings}`);
    await run(`produce ${name} --key-separator :${flags}`, LINES);
    const stored = await run(`consume ${name} --format %k:%v\\n`);
    assert.deepEqual(sorted(stored), sorted(LINES));
    assert.deepEqual(stored.match(/^k3:.*/gm), LINES.match(/^k3:.*/gm));
  });
}

test("the records of a divided batch keep their IDs", async () => {
  await run("topic create ids");
  const lines = numbered(200, (at) =>
    JSON.stringify({ value: `${at}`, ...(at % 3 !== 1 && { id: `i${at}` }) }),
  );
  await run("produce ids --input json", lines);
  await run("produce ids --input json", lines);
  const withoutId = numbered(67, (at) => `${3 * at + 1}`);
  assert.equal(await run("consume ids"), numbered(200, String) + withoutId);
});

test("a record that no division makes fit is reported by its line", async () => {
  for (const [name, settings] of [
    ["large", ""],
    ["large-partitioned", " --partitions 2"],
  ]) {
    await run(`topic create ${name}${settings}`);
    const lines = numbered(300, (at) => `${at}`.padEnd(at === 120 ? 9_000 : 0, "."));
    const { code, stderr } = await server.run(["produce", `${name}`, "--key", "k"], lines);
    assert.equal(code, 1);
    assert.match(stderr, /Cannot append line 121\b.*at most 8192/);
    assert.equal(await run(`consume ${name}`), numbered(120, String));
  }
});

test("a batch with a chosen size or a condition stays atomic", async () => {
  await run("topic create atomic");
  for (const flags of [["--batch-records=60"], ["--key=k", "--unchanged-since=0"]]) {
    const { stderr } = await server.run(["produce", "atomic", ...flags], numbered(60, String));
    assert.match(stderr, /at most 50 are allowed/);
  }
  assert.equal(await run("consume atomic"), "");
});

test("many long keys are looked up and deleted", async () => {
  await run("topic create keys");
  const keys = Array.from({ length: 400 }, (_, at) => `a/${at}`.padEnd(1_000, "."));
  await run(
    "produce keys --key-separator :",
    numbered(400, (at) => `${keys[at]}:${at}`),
  );
  const flags = keys.map((key) => `--key=${key}`).join(" ");
  assert.equal(await run(`latest keys ${flags} --format %v\\n`), numbered(400, String));
  await run("delete-keys keys --key-prefix a/ --yes");
  assert.equal(await run("latest keys --all-keys"), "");
});

test("a whole delivery is settled with a long reason for each record", async () => {
  await run("topic create jobs");
  await run("produce jobs", numbered(1_000, String));
  await run("group create jobs workers --offset start");
  const transport = createConnectTransport({
    baseUrl: `http://${server.address}`,
    httpVersion: "1.1",
  });
  const groups = createClient(GroupService, transport);
  const member = { topic: "jobs", group: "workers", member: "m" };
  const { deliveryId, records } = await groups.receive({ ...member, maxRecords: 1_000 });
  assert.equal(records.length, 1_000);
  const settlements = records.map(({ record }) => ({
    deliveryId,
    offsets: [record?.offset ?? 0n],
    outcome: Outcome.FAILED,
    reason: "x".repeat(1_000),
  }));
  assert.equal((await groups.settle({ ...member, settlements })).lostCount, 0);
});

test("the data of a server with higher limits is restored and imported", async () => {
  const [source, archive] = [join(dir, "source"), join(dir, "archive")];
  const other = await LocalServer.start(source, { sync: "none" });
  await run("topic create moved", "", other);
  const { id } = JSON.parse(await run("topic get moved -ojson", "", other)).topic;
  try {
    await run("produce moved --key-separator :", LINES, other);
    await run(`backup ${archive}`, "", other);
  } finally {
    await other.stop();
  }
  await run(`restore ${archive} moved --as restored`);
  await run("topic create imported");
  await run(`log import ${join(source, "topics", id)} imported`);
  for (const topic of ["restored", "imported"])
    assert.equal(await run(`consume ${topic} --format %k:%v\\n`), LINES, topic);
});
