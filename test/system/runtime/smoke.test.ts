// @tiers release
// @runtimes node
// @needs wine kcat
// @schedule real-timers

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { copyFileSync, existsSync, readdirSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { join, relative, resolve, win32 } from "node:path";
import { type TestContext, test } from "node:test";
import { pathToFileURL } from "node:url";
import { TARGETS } from "../../../scripts/build/compile.ts";
import { eventually } from "../../support/eventually.ts";
import { freePort } from "../../support/free-port.ts";
import { buildArchive } from "../install/archive-files.ts";
import { outside } from "../install/first-record.ts";
import { Desktop, PATIENT } from "./desktop.ts";

// Goal: a release's archive works for development on Windows and macOS. Method: unpack it, and use it as a new user would.
// The release tier builds the archive for Windows and runs it in Wine. On Windows and macOS, ARCHIVE names the file.

const STEPS = {
  "the README's commands lead to a tailed record": followReadme,
  "records survive a kill, and a backup restores them": killAndRestore,
  "a worker reports a missing program, and stops a canceled command": runWorker,
  "certificates and proto files are written": writeFiles,
  "the npm package serves on Node.js": serveOnNode,
  "the library starts and removes a test server": startTestServers,
  "three servers keep their records when the leader is killed": failOver,
};

test("the archive", { timeout: 3_600_000 }, async (t) => {
  const windows = TARGETS.find(({ bunTarget }) => bunTarget === "bun-windows-x64") ?? assert.fail();
  const archive = process.env["ARCHIVE"] ?? (await buildArchive(windows, outside(t))).archive;
  const desktop = new Desktop(archive);
  t.after(() => desktop.close());
  await desktop.install(archive);
  for (const [name, step] of Object.entries(STEPS)) await t.test(name, (t) => step(t, desktop));
});

/** Starts a server, which is killed when the test ends. */
async function serve(t: TestContext, desktop: Desktop, dataDir: string, ...flags: string[]) {
  const listen = flags.includes("--listen") ? [] : ["--listen", "127.0.0.1:0"];
  const run = desktop.start([
    desktop.executable,
    "serve",
    "--data-dir",
    dataDir,
    ...listen,
    ...flags,
  ]);
  t.after(() => run.kill());
  const address = await run.printed(/^listening on (\S+)\n/m);
  return { run, address, ...clientOf(desktop, address) };
}

/** @param address undefined for the commands that call no server */
function clientOf(desktop: Desktop, address?: string) {
  const server = address === undefined ? [] : ["--server", address, "--timeout", "2m"];
  /** @param line words that are separated by spaces */
  const start = (line: string, args: readonly string[] = [], input = "") =>
    desktop.start([desktop.executable, ...line.split(" "), ...args, ...server], { input });
  const output = async (...args: Parameters<typeof start>) => (await start(...args).ended()).stdout;
  return { start, output };
}

async function call(address: string, method: string, request: object) {
  const response = await fetch(`http://${address}/proglog.v1.${method}`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify(request),
  });
  const text = await response.text();
  assert.equal(response.status, 200, text);
  return JSON.parse(text);
}

const linesOf = (name: string) =>
  Array.from({ length: 1_000 }, (_, at) => `${name} ${at} é\n`).join("");

async function followReadme(t: TestContext, desktop: Desktop): Promise<void> {
  const { run, address, start, output } = await serve(t, desktop, "data");
  for (const line of run.stderr.trimEnd().split("\n"))
    assert.match(line, /^(\{.*\}|listening on \S+)$/);
  await call(address, "LogService/Produce", { topic: "default", records: [{ value: "aGVsbG8=" }] });
  const { records } = await call(address, "LogService/Consume", { topic: "default", offset: "0" });
  assert.equal(records[0].record.value, "aGVsbG8=");
  assert.match(
    await (await fetch(`http://${address}/`, { headers: { accept: "text/html" } })).text(),
    /<html/,
  );

  const tail = start("consume default --follow -n 2");
  await tail.printed(/^hello$/m);
  await output("produce default -m again");
  assert.equal((await tail.ended()).stdout, "hello\nagain\n");

  await output("topic create orders");
  await output(
    "produce orders --key-separator",
    [" "],
    "order-1 placed\norder-2 placed\norder-1 paid\n",
  );
  assert.equal(await output("consume orders --key order-1"), "placed\npaid\n");
  await output("queue create orders billing --after-dead-letter continue");
  const posix = 'echo "$PROGLOG_KEY is $(cat)"';
  if (desktop.isWindows) {
    const refused = await start("consume orders --group billing --exec", [posix]).ended(2);
    assert.match(refused.stderr, /cmd\.exe, so write %PROGLOG_KEY%/);
    const printed = await output("consume orders --group billing --exec", ["echo %PROGLOG_KEY%"]);
    assert.equal(printed, "order-1\r\norder-2\r\norder-1\r\n");
  } else {
    const printed = await output("consume orders --group billing --exec", [posix]);
    assert.equal(printed, "order-1 is placed\norder-2 is placed\norder-1 is paid\n");
  }
  // GitHub's machines with Windows and macOS have no kcat.
  if (process.platform === "linux") {
    const flags = ["-b", address, "-P", "-t", "orders", "-K", ":", "-m", "120"];
    execFileSync("kcat", flags, { input: "order-1:shipped\n" });
    assert.equal(await output("consume orders --key order-1"), "placed\npaid\nshipped\n");
  }

  const level = await clientOf(desktop)
    .start("config log-level data debug")
    .ended(desktop.isWindows ? 1 : 0);
  assert.match(
    level.stderr,
    desktop.isWindows ? /Restart the server with --log-level/ : /Set the log/,
  );
  // Wine turns the signal into Ctrl-C, but Node.js cannot send that on Windows.
  if (process.platform === "win32") return;
  run.child.kill("SIGINT");
  assert.match((await run.ended()).stderr, /The server has stopped/);
}

async function killAndRestore(t: TestContext, desktop: Desktop): Promise<void> {
  const dataDir = desktop.path("killed/data");
  const first = await serve(t, desktop, dataDir);
  await first.output("produce default", [], linesOf("kept"));
  const second = await clientOf(desktop)
    .start("serve --listen 127.0.0.1:0 --data-dir", [dataDir])
    .ended(1);
  assert.match(second.stderr, /it is in use by process \d+/);
  await first.run.kill();

  const other = await serve(t, desktop, desktop.isWindows ? ".\\restored" : "./restored");
  // On Windows, this lock is what a killed server leaves if a running process has got its ID.
  if (desktop.isWindows)
    copyFileSync(join(desktop.dir, "restored/LOCK"), join(desktop.dir, "killed/data/LOCK"));

  const again = await serve(t, desktop, dataDir.replaceAll("\\", "/"));
  assert.equal(await again.output("consume default"), linesOf("kept"));
  await again.output("backup", [desktop.path("backup")]);
  await other.output("restore", [desktop.path("backup"), "default", "--as", "copy"]);
  assert.equal(await other.output("consume copy"), linesOf("kept"));

  // NTFS cannot rename a directory in which a file is open.
  const directories = () => readdirSync(join(desktop.dir, "restored/topics")).length;
  const before = directories();
  await other.output("topic delete copy --yes");
  await eventually("the removal of the topic's directory", directories, {
    ...PATIENT,
    is: before - 1,
  });
}

async function runWorker(t: TestContext, desktop: Desktop): Promise<void> {
  const { start, output } = await serve(t, desktop, "jobs");
  await output("produce default --key", ["a&echo injected", "-m", "job"]);
  await output("queue create default work --after-dead-letter continue");
  const missing = await start("consume default --group work --exec no-such-program").ended(1);
  assert.match(missing.stderr, /Cannot run the --exec command.*released for redelivery/);
  if (desktop.isWindows) {
    await output("queue create default unsafe --after-dead-letter continue");
    const unsafe = await start("consume default --group unsafe -n 1 --exec", [
      "echo %PROGLOG_KEY%",
    ]).ended(1);
    assert.match(unsafe.stderr, /cmd\.exe would interpret characters in %PROGLOG_KEY%/);
    assert.equal(unsafe.stdout, "");
  }

  // The program runs for as long as its connection is open, and the connection closes when it is stopped.
  const listener = createServer().listen(0, "127.0.0.1");
  t.after(() => listener.close());
  await once(listener, "listening");
  const connected = once(listener, "connection");
  writeFileSync(
    join(desktop.dir, "work.cjs"),
    `const { PROGLOG_JOB, PROGLOG_ATTEMPT, PROGLOG_KEY } = process.env;
    const value = require("node:fs").readFileSync(0, "utf8");
    require("node:net").connect(${(listener.address() as AddressInfo).port}, "127.0.0.1").resume();
    console.log(\`job \${PROGLOG_JOB}, attempt \${PROGLOG_ATTEMPT}: \${PROGLOG_KEY} = \${value}\`);`,
  );
  // The second command keeps a POSIX shell from replacing itself with the program.
  const command = `"${desktop.path(desktop.node)}" work.cjs && echo done`;
  const worker = start("consume default --group work --follow --exec", [command]);
  t.after(() => worker.kill());
  const job = await worker.printed(/^job (\S+), attempt 1: a&echo injected = job$/m);
  const [socket] = (await connected) as [Socket];
  t.after(() => socket.destroy());
  socket.on("error", () => {}).resume();
  await output("job cancel default work", [job, "--include-running", "--yes"]);
  await eventually("the end of the program", () => socket.closed, PATIENT);
}

async function writeFiles(_t: TestContext, desktop: Desktop): Promise<void> {
  const { output } = clientOf(desktop);
  // In Wine, Bun's writeFile fails for a relative path with a directory.
  await output("cert", [desktop.path("certs")]);
  await output("serve --check-config --tls-cert certs/server.pem --tls-key certs/server.key");
  await output("proto", [desktop.path("api")]);
  assert.ok(existsSync(join(desktop.dir, "api/buf.yaml")));
}

async function serveOnNode(t: TestContext, desktop: Desktop): Promise<void> {
  const command = [desktop.node, desktop.path(resolve("npm/proglog.js")), "serve"];
  const run = desktop.start([
    ...command,
    "--listen=127.0.0.1:0",
    "--data-dir",
    desktop.path("npm"),
  ]);
  t.after(() => run.kill());
  const { output } = clientOf(desktop, await run.printed(/^listening on (\S+)\n/m));
  await output("produce default -m hello");
  assert.equal(await output("consume default --follow -n 1"), "hello\n");
}

/** With the executable, and with a launcher. On Windows, npm installs its commands as batch files. */
async function startTestServers(_t: TestContext, desktop: Desktop): Promise<void> {
  const executable = relative(desktop.dir, desktop.executable);
  const [name, script] = desktop.isWindows
    ? ["proglog.cmd", `@"%~dp0${win32.normalize(executable)}" %*\r\n`]
    : ["proglog", `#!/bin/sh\nexec "./${executable}" "$@"\n`];
  writeFileSync(join(desktop.dir, name), script, { mode: 0o755 });
  const helpers = pathToFileURL(desktop.path(resolve("npm/gen/sdk/test-helpers.js")), {
    windows: desktop.isWindows,
  });
  writeFileSync(
    join(desktop.dir, "servers.mjs"),
    `import { startTestServer } from "${helpers}";
    for (process.env.PROGLOG_BIN of process.argv.slice(2)) {
      const { address, close } = await startTestServer();
      const status = () => fetch(address + "/livez").then(({ status }) => status, () => "gone");
      const before = await status();
      await close();
      console.log(before, await status());
    }`,
  );
  const programs = [desktop.path(desktop.executable), desktop.path("proglog")];
  const run = await desktop.start([desktop.node, "servers.mjs", ...programs]).ended();
  assert.equal(run.stdout, "200 gone\n200 gone\n");
}

async function failOver(t: TestContext, desktop: Desktop): Promise<void> {
  const first = await freePort(3);
  const addresses = [0, 1, 2].map((at) => `127.0.0.1:${first + at}`);
  const cluster = ["--join", addresses.join(), "--bootstrap-expect", "3"];
  const servers = await Promise.all(
    addresses.map((address, at) =>
      serve(t, desktop, `data-${at}`, "--listen", address, ...cluster),
    ),
  );
  const { output } = clientOf(desktop, addresses.join());
  await output("topic create events --replication-factor 3");
  await output("produce events --producer-id first", [], linesOf("before"));
  const leader = await eventually(
    "a leader that all servers follow",
    async () => {
      const [address = ""] = addresses;
      const { topicsUnderReplicated = 0 } = await call(address, "ClusterService/GetStatus", {});
      const { status } = await call(address, "TopicService/GetTopic", { topic: "events" });
      return (
        topicsUnderReplicated === 0 &&
        servers.find((one) => one.address === status?.leader?.address)
      );
    },
    PATIENT,
  );
  await leader.run.kill();
  await output("produce events --producer-id second", [], linesOf("after"));
  assert.equal(
    await output("consume events --follow -n 2000"),
    linesOf("before") + linesOf("after"),
  );
}
