// @tiers ci
// @runtimes bun

// Goal: IDs and stamps work at every entrance, also through a server that forwards.
// Method: three servers with a cluster secret. Each request goes to all of them, so at least two forward it.
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { killLeftovers } from "../support/child-process/cli.ts";
import { eventually } from "../support/eventually.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

const dir = makeDirectory();
let first: LocalServer;
let servers: LocalServer[] = [];
let token = "";

async function run(server: LocalServer, args: string, input = "") {
  const { code, stdout, stderr } = await server.run(args.split(" "), input, {
    PROGLOG_TOKEN: token,
  });
  assert.equal(code, 0, stderr);
  return { stdout: stdout.toString(), stderr };
}

before(async () => {
  const proof = { "cluster-secret-file": join(dir, "secret") };
  await writeFile(proof["cluster-secret-file"], "0123456789abcdef".repeat(4), { mode: 0o600 });
  first = await LocalServer.start(join(dir, "1"), proof);
  const start = (name: string) =>
    LocalServer.start(join(dir, name), { ...proof, join: first.address });
  servers = [first, ...(await Promise.all(["2", "3"].map(start)))];
  const created = await first.run(
    "token create ann --may produce,consume,manage --topic *".split(" "),
  );
  token = created.stdout.toString().trim();
  for (const server of servers) {
    await eventually("the server to know the token", async () =>
      /\bann\b/.test((await run(server, "whoami")).stdout),
    );
  }
  await run(first, "topic update default --stamp-writer on --deduplication-window 1h");
});
after(async () => {
  killLeftovers();
  await Promise.all(servers.map((server) => server.stop()));
  removeDirectory(dir);
});

async function send(server: LocalServer, method: string, path: string, body: unknown, more = {}) {
  const headers = { authorization: `Bearer ${token}`, "content-type": "application/json", ...more };
  const init = { method, headers, body: JSON.stringify(body) };
  const response = await fetch(`http://${server.address}/${path}`, init);
  return { status: response.status, headers: response.headers, text: await response.text() };
}

async function produce(server: LocalServer, request: object, headers = {}) {
  const body = { topic: "default", ...request };
  return JSON.parse(
    (await send(server, "POST", "proglog.v1.LogService/Produce", body, headers)).text,
  );
}

const headersOf = async (key: string) =>
  (await run(first, `consume default --key ${key} --format %v|%h\\n`)).stdout;

test("produce --id appends its input once, at whichever server", async () => {
  const said: string[] = [];
  for (const server of servers.toReversed()) {
    said.push((await run(server, "produce default --key cli --id job", "a\nb\n")).stderr);
  }
  assert.deepEqual(said, [
    "proglog: Produced 2 records to default, offsets 0-1\n",
    ...Array(2).fill("proglog: Produced 0 records to default; skipped 2 duplicates\n"),
  ]);
  const stamp = "proglog-writer=token:ann";
  assert.equal(await headersOf("cli"), `a|proglog-id=job,${stamp}\nb|proglog-id=job 1,${stamp}\n`);
  assert.match((await run(first, "topic get default")).stdout, /^record IDs +2 of at most 100000/m);
});

test("a repeated Idempotency-Key gets the first offset, also after its stream was closed", async () => {
  const post = async (server: LocalServer, path: string, key: string, more = {}) => {
    const sent = { "idempotency-key": key, ...more };
    const { status, headers } = await send(server, "POST", `streams/${path}`, [1, 2], sent);
    return [status, headers.get("stream-next-offset"), headers.get("idempotent-replayed")];
  };
  await send(first, "PUT", "streams/default/chat", []);
  const cases = [
    ["default", "x".repeat(300), {}],
    ["default/hook", '"evt 1"', {}],
    ["default/chat", "one", { "stream-seq": "1" }],
    ["default/chat", "two", { "stream-closed": "true" }],
  ] as const;
  for (const [path, key, more] of cases) {
    const [status, offset, isReplayed] = await post(servers[1] ?? first, path, key, more);
    assert.deepEqual([status, isReplayed], [204, "false"]);
    for (const server of servers) {
      assert.deepEqual(await post(server, path, key, more), [204, offset, "true"], path);
    }
  }
  assert.equal((await post(first, "default/chat", "three"))[0], 409);
  const ids = (await headersOf("chat")).match(/(?<=proglog-id=)[^,]+/g);
  assert.deepEqual(ids, ["one", "one 1", "two", "two 1"]);
});

test("Produce takes IDs from its options and from Idempotency-Key, and refuses invalid ones", async () => {
  const records = [{ key: btoa("rpc") }, { key: btoa("rpc") }];
  const request = { records, recordOptions: [{ index: 1, id: "own" }] };
  const { firstOffset, lastOffset } = await produce(first, request, { "idempotency-key": "k" });
  for (const server of servers) {
    const { duplicateRecords } = await produce(server, request, { "idempotency-key": "k" });
    assert.deepEqual(duplicateRecords, [
      { index: 0, offset: firstOffset },
      { index: 1, offset: lastOffset },
    ]);
  }
  const invalid = [
    [[{ index: 2 }], /record_options\[0\].index.*record count 2/],
    [[{ index: 1 }, { index: 1 }], /record_options\[1\].index.*previous index/],
    [[{ id: "x".repeat(257) }], /at most 256 characters/],
    [[{ delay: "-1s" }], /must not be negative/],
    [[{ notBeforeUnixUs: "-1" }], /not_before_unix_us/],
  ] as const;
  for (const [recordOptions, message] of invalid) {
    assert.match((await produce(first, { records, recordOptions })).message, message);
  }
});

test("a caller cannot choose its stamp, and a copy gets the stamp of its copier", async () => {
  const start = await first.nextOffset("default");
  const claim = { "proglog-writer": "token%3Abob" };
  for (const server of servers) {
    await send(server, "POST", "log.v1.Log/Produce", { record: btoa("old") }, claim);
  }
  const record = { headers: [{ name: "proglog-writer", value: btoa("token:bob") }] };
  await produce(first, { records: [record] });
  const asServer = { ...claim, "proglog-forwarded-by": "a-server" };
  // Only the leader accepts a call that claims to be forwarded.
  await eventually("the leader", async () => {
    for (const server of servers)
      if ("firstOffset" in (await produce(server, { records: [{}] }, asServer))) return true;
    return false;
  });
  const { stdout } = await run(first, `consume default --offset ${start} --format %h\\n`);
  assert.equal(stdout, "proglog-writer=token:ann\n".repeat(5));

  await run(first, "topic create copy --stamp-writer on");
  const { stdout: lines } = await run(first, "consume default --key cli --format json");
  const { stderr } = await first.run(["produce", "copy", "--input", "json"], lines);
  assert.match(stderr, /were not copied: proglog-id, proglog-writer/);
  const copied = await run(first, "consume copy --format %h\\n");
  assert.equal(copied.stdout, "proglog-writer=administrator\n".repeat(2));

  const directory = join(dir, "1", "topics", (await first.topicIds()).get("default") ?? "");
  // Acknowledged records reach their segment a little later, and an import fails if its source grows.
  await eventually("the records to reach their segment", async () => {
    const survey = await run(first, `log inspect ${directory} -o json`);
    return Number(JSON.parse(survey.stdout).nextOffset) === start + 5 || undefined;
  });
  assert.equal((await first.run(["log", "import", directory, "copy"])).code, 0);
  const imported = await run(first, "consume copy --key cli --format %h\\n");
  assert.equal(imported.stdout, "proglog-writer=administrator\n".repeat(4));
});
