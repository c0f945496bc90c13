// @tiers ci
// @runtimes bun node deno

// A named pipe without a writer stands for a file on a hung mount: a thread that opens it never returns.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import {
  closeSync,
  constants,
  openSync,
  readdirSync,
  renameSync,
  writeFileSync,
  writeSync,
} from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import { after, afterEach, test } from "node:test";
import { platformCode } from "../../src/base/errors.ts";
import { withSystemCode } from "../../src/platform/platform-errors.ts";
import { killLeftovers, PROGLOG } from "../support/child-process/cli.ts";
import { RealServer } from "../support/child-process/serve.ts";
import { eventually } from "../support/eventually.ts";
import { freePort } from "../support/free-port.ts";
import { makeDirectory, removeDirectory } from "../support/in-process/server.ts";

const POSIX = { skip: process.platform === "win32" };
/** More than the pool has threads. */
const CALLERS = 100;

const root = makeDirectory();
afterEach(killLeftovers);
after(() => removeDirectory(root));

function hang(paths: readonly string[]): void {
  execFileSync(
    "mkfifo",
    paths.map((path) => `${path}.pipe`),
  );
  for (const path of paths) renameSync(`${path}.pipe`, path);
}

function filesIn(dir: string, pattern: RegExp): string[] {
  const names = readdirSync(dir, { recursive: true, encoding: "utf8" });
  return names.filter((name) => pattern.test(name)).map((name) => join(dir, name));
}

async function call(address: string, method: string, request: object): Promise<void> {
  const response = await fetch(`http://${address}/proglog.v1.${method}`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify(request),
    signal: AbortSignal.timeout(60_000),
  });
  assert.equal(response.status, 200, await response.text());
}

function append(address: string, topic: string): Promise<void> {
  return call(address, "LogService/Produce", { topic, records: [{ value: "eA==" }] });
}

/** Uses the journal, a topic's files, the audit log and the metrics. */
async function assertServes(address: string): Promise<void> {
  await call(address, "TopicService/CreateTopic", { topic: "orders" });
  for (let count = 0; count < 20; count += 1) await append(address, "orders");
  await call(address, "LogService/Consume", { topic: "orders" });
  assert.match(
    await (await fetch(`http://${address}/metrics`)).text(),
    /^proglog_disk_free_bytes/m,
  );
}

async function assertServesBeside(address: string, stuckCall: (at: number) => Promise<void>) {
  const stuck = Promise.any(Array.from({ length: CALLERS }, (_, at) => stuckCall(at)));
  const ended = stuck.then(
    () => "a call succeeded",
    ({ errors }) => errors[0],
  );
  assert.equal(await Promise.race([ended, assertServes(address)]), undefined);
}

for (const size of ["", "2"]) {
  test(
    `appends continue while cold reads hang, in a pool of ${size || "the usual size"}`,
    POSIX,
    async () => {
      const dir = join(root, `cold${size}`);
      const first = await RealServer.start(dir);
      await first.run(["topic", "create", "history", "--max-segment-records", "1"]);
      for (let count = 0; count < CALLERS + 20; count += 1) await append(first.address, "history");
      const id = (await first.topicIds()).get("history");
      await first.stop();
      const { address } = await RealServer.start(dir, [], { UV_THREADPOOL_SIZE: size });
      await call(address, "LogService/Consume", { topic: "history", offset: 0, maxRecords: 1 });
      hang(filesIn(dir, new RegExp(`/${id}/.*\\.(log|idx)$`)));
      await assertServesBeside(address, (at) =>
        call(address, "LogService/Consume", { topic: "history", offset: 10 + at }),
      );
    },
  );
}

test(
  "a server serves and stops while its archive, its secrets and its collector hang",
  POSIX,
  async (t) => {
    const silent = createServer((socket) => socket.on("error", () => {}).resume());
    await once(silent.listen(0, "127.0.0.1"), "listening");
    t.after(() => silent.close());
    const url = `http://127.0.0.1:${(silent.address() as AddressInfo).port}`;
    const [dir, archive, secret] = [
      join(root, "mounts"),
      join(root, "archive"),
      join(root, "secret"),
    ];
    writeFileSync(secret, "s".repeat(40));
    const flags = [
      ...["--archive", archive, "--archive-interval", "1s", "--cluster-secret-file", secret],
      ...[
        "--schema-registry",
        url,
        "--schema-registry-auth-file",
        secret,
        "--drain-timeout",
        "100ms",
      ],
    ];
    const first = await RealServer.start(dir, flags);
    await eventually("the archive's identity", () => filesIn(root, /identity$/).length > 0);
    await first.stop();
    hang(filesIn(archive, /identity$/));
    const server = await RealServer.start(dir, [...flags, "--otlp-endpoint", url], {
      OTEL_BSP_SCHEDULE_DELAY: "1",
    });
    hang([secret]);
    // After Deno's `ChildProcess.kill`, further signals and the exit code are lost.
    process.kill(Number(server.process.child.pid), "SIGHUP");
    await assertServesBeside(server.address, (at) =>
      call(server.address, "TopicService/GetSchema", { topic: "default", schemaId: at + 1 }),
    );
    process.kill(Number(server.process.child.pid), "SIGTERM");
    const { code, stderr } = await server.process.ended;
    assert.equal(code, 0, stderr);
  },
);

test("a server starts, serves and stops while its output is a full pipe", POSIX, async (t) => {
  const path = join(root, "output");
  hang([path]);
  const filler = openSync(path, constants.O_RDWR | constants.O_NONBLOCK);
  assert.throws(
    () => {
      for (;;) writeSync(filler, new Uint8Array(512));
    },
    (error) => platformCode(withSystemCode(error)) === "EAGAIN",
  );
  const output = openSync(path, "w");
  const address = `127.0.0.1:${await freePort()}`;
  const [program = "", ...first] = PROGLOG;
  const args = [...first, "serve", "--listen", address, "--data-dir", join(root, "piped")];
  const child = spawn(program, args, { stdio: ["ignore", output, output] });
  t.after(() => {
    child.kill("SIGKILL");
    closeSync(output);
    closeSync(filler);
  });
  await eventually("readiness", () =>
    fetch(`http://${address}/readyz`).then(
      ({ ok }) => ok,
      () => false,
    ),
  );
  await assertServes(address);
  process.kill(Number(child.pid), "SIGTERM");
  assert.deepEqual(await once(child, "exit"), [0, null]);
});
