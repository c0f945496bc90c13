import assert from "node:assert/strict";
import { readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { runCli } from "../../support/in-process/cli.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../../support/in-process/server.ts";

// Goal: what `proglog doctor` has from the system and the runtime is right on each: disks, limits, clocks, certificates.
let dir = "";
let data = "";
let server: LocalServer;
before(async () => {
  dir = makeDirectory();
  data = join(dir, "data");
  server = await LocalServer.start(data);
});
after(async () => {
  await server.stop();
  removeDirectory(dir);
});

interface Diagnosis {
  readonly severity: string;
  readonly check: string;
  readonly what: string;
  readonly fix?: string;
}

function diagnosesOf(stdout: Buffer): Diagnosis[] {
  const lines = stdout.toString().trimEnd().split("\n");
  return lines.map((line) => JSON.parse(line) as Diagnosis);
}

test("doctor examines the directory of a running server and leaves nothing in it", async () => {
  const before = readdirSync(data);
  const { code, stdout, stderr } = await runCli(["doctor", data, "-o", "json"]);
  const found = diagnosesOf(stdout);
  assert.equal(code, found.some(({ severity }) => severity === "problem") ? 1 : 0, stderr);
  const checks = ["folder", "sync", "space", "file system", "open files", "certificates"];
  for (const check of checks)
    assert.ok(
      found.some((one) => one.check === check),
      check,
    );
  const what = (check: string) => found.find((one) => one.check === check)?.what ?? "";
  assert.match(what("sync"), /^p50 [\d.]+ms, p99 [\d.]+ms, over \d+ syncs? of 4 KiB$/);
  assert.match(what("folder"), /^belongs to server \S+; this is proglog /);
  if (process.platform === "linux") {
    assert.match(what("open files"), /of the server, process \d+ is \d+, with \d+ open$/);
  }
  for (const { severity, fix } of found) assert.equal(severity === "ok", fix === undefined);
  assert.deepEqual(readdirSync(data), before);
});

test("doctor says what to do about settings and directories that cannot be used", async () => {
  const config = join(dir, "broken.toml");
  writeFileSync(config, 'tls-cert = "/nosuch.pem"\ntls-key = "/nosuch.key"\n');
  const broken = await runCli(["doctor", data, "--config", config]);
  assert.equal(broken.code, 1);
  assert.match(broken.stdout.toString(), /^problem +settings +Cannot read \/nosuch\.pem.*\n +-> /m);
  const missing = await runCli(["doctor", join(dir, "nosuch")]);
  assert.equal(missing.code, 3);
  assert.match(missing.stderr, /neither an existing directory nor a HOST:PORT address/);
});

test("doctor examines a cluster by the address of a server", async () => {
  const { code, stdout, stderr } = await server.run(["doctor", server.address, "-o", "json"]);
  const found = diagnosesOf(stdout);
  assert.equal(code, 0, `${stdout}${stderr}`);
  const told = Object.fromEntries(found.map(({ check, what }) => [check, what]));
  assert.equal(told["servers"], "1 up");
  assert.match(told["replicas"] ?? "", /^all present for \d+ topics?$/);
  assert.match(told["versions"] ?? "", /^\d+\.\d+\.\d+$/);
  assert.match(told["clocks"] ?? "", /^within [\d.]+ms of this machine$/);
  assert.equal(told["certificates"], "none: the servers do not use TLS");
  const silent = await runCli(["doctor", "127.0.0.1:1", "--timeout", "2s"]);
  assert.equal(silent.code, 5, silent.stderr);
});

test("doctor says when the certificates of servers end", async (t) => {
  const certs = join(dir, "certs");
  assert.equal((await runCli(["cert", certs])).code, 0);
  const [ca, cert, key] = ["ca.pem", "server.pem", "server.key"].map((name) => join(certs, name));
  assert.ok(ca && cert && key);
  const guarded = await LocalServer.start(join(dir, "tls"), { "tls-cert": cert, "tls-key": key });
  t.after(() => guarded.stop());
  const flags = ["--tls-ca", ca, "-o", "json"];
  const { stdout } = await guarded.run(["doctor", guarded.address, ...flags]);
  const told = diagnosesOf(stdout).find(({ check }) => check === "certificates");
  assert.match(told?.what ?? "", /^the earliest expires in \d+d$/);
});

test("doctor names a key that a dead letter blocks, and a command that frees it", async () => {
  const run = (command: string, ...more: string[]) => server.run([...command.split(" "), ...more]);
  const examine = async () => {
    const { stdout } = await run(`doctor ${server.address} -o json`);
    return diagnosesOf(stdout).filter(({ check }) => check === "dead letters");
  };
  await run("topic create mails --partitions 2 --retention-age 1d");
  await run("group create mails g --max-attempts 1 --holds-retention on");
  await run("produce mails --key ann\x1b -m first -m second");
  await run("consume mails --group g --exec", "exit 1");
  const [blocked, ...others] = await examine();
  assert.match(blocked?.what ?? "", /has 1 key blocked by dead letters, such as "ann\\u001b"/);
  assert.deepEqual(others, []);
  await run(/^Run proglog (.*?),/.exec(blocked?.fix ?? "")?.[1] ?? "");
  assert.deepEqual(await examine(), []);
});

test("jobs that wait for their turn do not count as blocked by a dead letter, nor exactly as lost", async () => {
  const run = async (command: string, ...more: string[]) =>
    (await server.run([...command.split(" "), ...more])).stdout.toString();
  await run("topic create turns");
  await run("group create turns g --max-attempts 1 --max-concurrency 2");
  await run("produce turns --key ann -m first -m second");
  await run("consume turns --group g --exec", "exit 1");
  await run(`produce turns --key bob${" -m job".repeat(8)}`);
  await run("consume turns --group g --count 2");
  assert.match(await run(`doctor ${server.address} -o json`), /; 1 record of the group cannot/);
  await run("topic trim turns --before 10 --yes");
  for (const command of ["queue", "group"])
    assert.match(await run(`${command} get turns g`), /^lost to retention +at least \d/m);
  await run("topic delete turns --yes");
});

test("doctor names a paused queue, and the command that resumes it", async () => {
  const run = (command: string) => server.run(command.split(" "));
  const examine = async () => {
    const { stdout } = await run(`doctor ${server.address} -o json`);
    return diagnosesOf(stdout).find(({ check }) => check === "pauses");
  };
  await run("queue create held g --partitions 2");
  await run("queue pause held g");
  const paused = await examine();
  assert.equal(paused?.what, "consumer group g of topic held is paused");
  await run(/run proglog (.*)\.$/.exec(paused.fix ?? "")?.[1] ?? "");
  assert.equal(await examine(), undefined);
});
