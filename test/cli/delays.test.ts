// @tiers ci
// @runtimes bun

// Goal: a record can be delayed at every entrance, also through a server that forwards.
import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { killLeftovers } from "../support/child-process/cli.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

const dir = makeDirectory();
let first: LocalServer;
let servers: LocalServer[] = [];

async function run(args: string, server = first) {
  const { code, stdout, stderr } = await server.run(args.split(" "));
  return { code, stdout: stdout.toString(), stderr };
}

async function post(server: LocalServer, path: string, headers: object, method = "POST") {
  const init = { method, headers: { ...headers }, body: "http" };
  const response = await fetch(`http://${server.address}/streams/${path}`, init);
  return { status: response.status, text: await response.text() };
}

before(async () => {
  first = await LocalServer.start(join(dir, "1"));
  servers = [first, await LocalServer.start(join(dir, "2"), { join: first.address })];
  await run("group create default g");
});
after(async () => {
  killLeftovers();
  await Promise.all(servers.map((server) => server.stop()));
  removeDirectory(dir);
});

test("readers see delayed records at once, and a group only those that are due", async () => {
  const tomorrow = new Date(Date.now() + 86_400_000).toISOString();
  for (const server of servers) {
    assert.equal((await run("produce default -k k -m cli --delay 1h", server)).code, 0);
    assert.equal((await post(server, "default/k", { "proglog-delay": "1h" })).status, 204);
    assert.equal((await post(server, "default", { "proglog-not-before": tomorrow })).status, 204);
  }
  await run(`produce default -k k -m cli --not-before ${tomorrow}`);
  await run("produce default -k k -m soon --delay 200ms");
  const worker = await run("consume default --group g --follow --count 1 --format %o|%v|%h");
  assert.match(worker.stdout, /^8\|soon\|proglog-not-before=\d{16},proglog-original-offset=7$/);
  const read = await run("consume default --format %o");
  assert.equal(read.stdout, "01234567");
  assert.match(
    (await run("group get default g")).stdout,
    /^lag +0 records\n.*\ndelayed +7 records/m,
  );
  assert.match((await run("group list default")).stdout, /DELAYED\ng +0 .* 7\n$/);
});

test("an import says that it leaves out canceled records, and due records whose originals were trimmed", async () => {
  const source = await LocalServer.start(join(dir, "source"));
  await run("group create default g", source);
  for (const value of ["trimmed", "kept"]) {
    await run(`produce default -m ${value} --delay 50ms`, source);
    await run("consume default --group g --follow --count 1", source);
  }
  assert.equal((await run("topic trim default --before 1 --yes", source)).code, 0);
  await run("produce default -m canceled --delay 1h", source);
  await run("queue cancel default --offsets 4 --yes", source);
  await source.stop();
  const topics = join(dir, "source", "topics");
  const [id = ""] = readdirSync(topics).sort().reverse();
  await run("topic create imported");
  const { stderr } = await run(`log import ${join(topics, id)} imported`);
  assert.match(stderr, /Imported 1 record.*Warning: skipped 1 job /s);
  assert.match(stderr, /Left out 1 record of deleted keys and canceled jobs/);
});

test("an invalid or excessive delay is refused with its cause", async () => {
  await run("topic update default --max-delay 2h");
  const long = await run("produce default -m x --delay 3h");
  assert.match(long.stderr, /delay of 3h exceeds the topic's max_delay of 2h.*--max-delay/s);
  const both = await run("produce default -m x --delay 1h --not-before 2030-01-01");
  assert.match(both.stderr, /Cannot use --delay with --not-before/);
  for (const [headers, cause, method] of [
    [{ "proglog-delay": "3h" }, /max_delay/],
    [{ "proglog-delay": "10" }, /Proglog-Delay/],
    [{ "proglog-delay": `${"9".repeat(400)}d` }, /Proglog-Delay/],
    [{ "proglog-not-before": "9999-01-01T00:00:00Z" }, /Proglog-Not-Before/],
    [{ "proglog-delay": "1s", "proglog-not-before": "2030-01-01T00:00:00Z" }, /combined/],
    [{ "proglog-delay": "1s" }, /POST/, "PUT"],
  ] as const) {
    const { status, text } = await post(servers[1] ?? first, "default/new", headers, method);
    assert.equal(status, 400);
    assert.match(text, cause);
  }
});
