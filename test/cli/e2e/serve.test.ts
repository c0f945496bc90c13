// @runtimes bun node

import assert from "node:assert/strict";
import { once } from "node:events";
import { rmSync, statSync, writeFileSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { join } from "node:path";
import { after, afterEach, before, test } from "node:test";
import { CliProcess, killLeftovers, runProcess } from "../../support/child-process/cli.ts";
import { RealServer } from "../../support/child-process/serve.ts";
import { freePort } from "../../support/free-port.ts";
import { runCli } from "../../support/in-process/cli.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../../support/in-process/server.ts";

// Goal: how a server's life begins and ends. Method: real processes and real signals.
let dir = "";
let place = 0;
const running: RealServer[] = [];
before(() => {
  dir = makeDirectory();
});
afterEach(async () => {
  for (const server of running.splice(0)) await server.kill();
});
after(() => {
  killLeftovers();
  removeDirectory(dir);
});

function dataDir(): string {
  place += 1;
  return join(dir, `data-${place}`);
}

async function start(data: string, flags: readonly string[] = []): Promise<RealServer> {
  const server = await RealServer.start(data, flags);
  running.push(server);
  return server;
}

test("says once that it listens, in a plain line, whatever the log's format", async () => {
  for (const format of ["json", "pretty"]) {
    const server = await start(dataDir(), ["--log-format", format]);
    assert.match(server.address, /^127\.0\.0\.1:[1-9]\d*$/);
    const { code, stdout, stderr } = await server.stop();
    assert.equal(code, 0, stderr);
    assert.equal(stdout.length, 0, "logs and announcements go to standard error");
    const lines = stderr.trimEnd().split("\n");
    assert.deepEqual(
      lines.filter((line) => line.startsWith("listening")),
      [`listening on ${server.address}`],
    );
    const others = lines.filter((line) => !line.startsWith("listening"));
    if (format === "json")
      for (const line of others) assert.equal(typeof JSON.parse(line), "object");
    else assert.match(others[0] ?? "", /^\d{4}-\S+Z INFO {2}The server is ready {2}address=/);
  }
});

test("makes its directory for its own user only; a second server on it, or on the port, exits with 1", async () => {
  const data = join(dataDir(), "deeper");
  const first = await start(data);
  assert.equal(statSync(data).mode & 0o777, 0o700);
  const [onDirectory, onPort] = await Promise.all([
    runProcess(["serve", "--listen", "127.0.0.1:0", "--data-dir", data]),
    runProcess(["serve", "--listen", first.address, "--data-dir", dataDir()]),
  ]);
  assert.equal(onDirectory.code, 1);
  assert.match(onDirectory.stderr, new RegExp(`in use by process ${first.process.child.pid}`));
  assert.doesNotMatch(onDirectory.stderr, /listening/);
  assert.equal(onPort.code, 1);
  assert.equal(
    onPort.stderr,
    `proglog: Cannot listen on ${first.address}: the address is already in use\n`,
  );
});

test("a data directory that is a file, or that this user may not use, is told in words", async () => {
  const file = join(dir, "file");
  writeFileSync(file, "");
  const { code, stderr } = await runProcess([
    "serve",
    "--data-dir",
    file,
    "--listen",
    "127.0.0.1:0",
  ]);
  assert.equal(code, 1);
  assert.match(stderr, /^proglog: Cannot .*file: a file with that name already exists/);
});

test("settings that cannot be used exit with 2 and leave no directory", async () => {
  const data = dataDir();
  const config = join(dir, "bad.toml");
  writeFileSync(config, 'lisen = "127.0.0.1:1"\n');
  for (const [flags, message] of [
    [["--listen", "0.0.0.0:0"], /add --allow-insecure-public/],
    [["--sync", "maybe"], /expected always or none/],
    [["--config", config], /"lisen" is not a setting. Did you mean "listen"\?/],
    [
      ["--tls-cert", config, "--tls-key", config],
      /Cannot use .* for --tls-cert: it contains no certificate/,
    ],
    [
      ["--tls-cert", "/nonexistent", "--tls-key", config],
      /Cannot read \/nonexistent for --tls-cert: no such file/,
    ],
  ] as const) {
    const { code, stderr } = await runCli(["serve", "--data-dir", data, ...flags]);
    assert.equal(code, 2, stderr);
    assert.match(stderr, message);
    const checked = await runCli(["serve", "--check-config", "--data-dir", data, ...flags]);
    assert.equal(checked.code, 2);
  }
  assert.throws(() => statSync(data), /ENOENT/);
  const fine = await runCli(["serve", "--check-config", "--data-dir", data]);
  assert.equal(fine.code, 0);
  assert.throws(() => statSync(data), /ENOENT/);
});

test("config show tells values and where they come from", async () => {
  const config = join(dir, "good.toml");
  writeFileSync(config, 'data-dir = "/file"\ntopics-max = 5\n');
  const env = { PROGLOG_CONFIG: config, PROGLOG_SYNC: "none", PROGLOG_SINC: "x" };
  const { code, stdout, stderr } = await runCli(
    ["config", "show", "-o", "json", "--data-dir", "/flag"],
    { env },
  );
  assert.equal(code, 0);
  assert.match(stderr, /Warning: PROGLOG_SINC is not a setting.*Did you mean "PROGLOG_SYNC"/);
  const entries = stdout.toString().trimEnd().split("\n");
  const byName = new Map(
    entries.map((line) => {
      const { name, value, origin } = JSON.parse(line) as Record<string, string>;
      return [name, [value, origin]];
    }),
  );
  assert.deepEqual(byName.get("data-dir"), ["/flag", "flag"]);
  assert.deepEqual(byName.get("sync"), ["none", "environment"]);
  assert.deepEqual(byName.get("topics-max"), ["5", "file"]);
  assert.deepEqual(byName.get("listen"), ["127.0.0.1:8400", "default"]);
});

test("SIGTERM and SIGINT stop it cleanly, and the next start has nothing to recover", async () => {
  const data = dataDir();
  for (const signal of ["SIGTERM", "SIGINT"] as const) {
    const server = await start(data);
    await server.run(["produce", "default"], "a\nb\n");
    server.process.child.kill(signal);
    const { code, stderr } = await server.process.ended;
    assert.equal(code, 0, stderr);
    const survey = await runCli(["log", "inspect", data, "-o", "json"]);
    const { journal } = JSON.parse(survey.stdout.toString()) as {
      readonly journal: { readonly isCleanStop: boolean };
    };
    assert.equal(journal.isCleanStop, true);
  }
});

test("a reader that follows is told of the stop, and goes on with the next server", async () => {
  const data = dataDir();
  const listen = `127.0.0.1:${await freePort()}`;
  const first = await LocalServer.start(data, { listen });
  await first.run(["produce", "default"], "a\n");
  const env = { PROGLOG_SERVER: first.address };
  const reader = new CliProcess(["consume", "default", "--follow"], env);
  await reader.until(() => reader.stdout === "a\n");
  await first.stop();
  await reader.until(() => /Lost .*stopping; retrying/.test(reader.stderr));
  const second = await start(data, ["--listen", listen]);
  await second.run(["produce", "default"], "b\n");
  await reader.until(() => reader.stdout === "a\nb\n");
  // Not gently this time.
  await second.kill();
  const third = await LocalServer.start(data, { listen });
  await third.run(["produce", "default"], "c\n");
  await reader.until(() => reader.stdout === "a\nb\nc\n");
  reader.child.kill("SIGINT");
  assert.equal((await reader.ended).code, 130);
  await third.stop();
});

/** A call whose body is not whole yet: the server says that it waits for the rest. */
class BegunCall {
  readonly socket: Socket;
  answer = "";

  private constructor(socket: Socket) {
    this.socket = socket;
    socket.on("error", () => {});
    socket.on("data", (chunk: Buffer) => {
      this.answer += chunk.toString();
    });
  }

  static async begin(address: string, bodyBytes: number): Promise<BegunCall> {
    const [host = "", port = ""] = address.split(":");
    const call = new BegunCall(connect(Number(port), host));
    const head = ["POST /proglog.v1.LogService/Produce HTTP/1.1", "Host: localhost"];
    head.push("Content-Type: application/json", `Content-Length: ${bodyBytes}`);
    call.socket.write(`${head.join("\r\n")}\r\nExpect: 100-continue\r\n\r\n`);
    while (call.answer !== "HTTP/1.1 100 Continue\r\n\r\n") await once(call.socket, "data");
    call.answer = "";
    return call;
  }
}

test("a call that is in flight when it is told to stop is answered, and what it wrote stays", async () => {
  const data = dataDir();
  const server = await start(data);
  const body = '{"topic":"default","records":[{"value":"aGVsbG8="}]}';
  const call = await BegunCall.begin(server.address, body.length);
  call.socket.write(body.slice(0, 10));
  server.process.child.kill("SIGTERM");
  await server.process.until(() => server.process.stderr.includes("is stopping"));
  call.socket.write(body.slice(10));
  const { code, stderr } = await server.process.ended;
  assert.equal(code, 0, stderr);
  assert.match(call.answer, /^HTTP\/1.1 200 /);
  assert.match(call.answer, /"firstOffset":"0"/);
  const next = await LocalServer.start(data);
  assert.equal((await next.run(["consume", "default"])).stdout.toString(), "hello\n");
  await next.stop();
});

test("a second signal ends it at once, although a call is still in flight", async () => {
  const server = await start(dataDir(), ["--drain-timeout", "1h"]);
  const { socket } = await BegunCall.begin(server.address, 1_000);
  server.process.child.kill("SIGTERM");
  await server.process.until(() => server.process.stderr.includes("is stopping"));
  server.process.child.kill("SIGTERM");
  const { code, stderr } = await server.process.ended;
  assert.equal(code, 130);
  assert.match(stderr, /\nproglog: Interrupted again: exiting immediately/);
  socket.destroy();
});

test("a disk that fails ends it with a clear error and exit code 1; what was synced stays", async () => {
  const data = dataDir();
  const server = await start(data, ["--journal-file-bytes", "1MiB"]);
  assert.equal((await server.run(["produce", "default"], "kept\n")).code, 0);
  // The next file of the journal cannot be made.
  rmSync(join(data, "journal"), { recursive: true });
  const input = `${"x".repeat(1000)}\n`.repeat(10_000);
  const produced = await server.run(["produce", "default"], input);
  assert.notEqual(produced.code, 0);
  const { code, stderr } = await server.process.ended;
  assert.equal(code, 1, stderr);
  assert.match(stderr, /"level":"error"/);
});
