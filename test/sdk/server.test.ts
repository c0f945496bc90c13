import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { after, test } from "node:test";
import { connect } from "proglog";
import { createAdmin } from "proglog/admin";
import { startInThread } from "../../src/server/start-server.ts";
import { textsOf } from "./support.ts";

// Goal: a server in a program never ends it, and leaves its directory free. Method: stop it, and have its thread fail.

/** The npm package when PROGLOG_BIN names its command: its threads start faster than those of the sources. */
const program = process.env["PROGLOG_BIN"] ?? "";
const library = program.endsWith(".js")
  ? resolve(dirname(program), "../lib/bin/start-server.js")
  : "proglog/server";
const { startServer } = createRequire(import.meta.url)(library) as typeof import("proglog/server");

const dir = mkdtempSync(join(tmpdir(), "proglog-embedded-"));
after(() => rmSync(dir, { recursive: true, force: true }));

test("a server keeps its records, and one at a time uses a directory", async () => {
  const dataDir = join(dir, "kept");
  const events = ["SIGINT", "SIGTERM", "SIGHUP", "uncaughtException", "unhandledRejection"];
  const listeners = () => events.map((name) => process.listenerCount(name));
  const before = listeners();
  const server = await startServer({ dataDir });
  const log = connect(server.address);
  await log.topic("default").append("kept");
  const admin = createAdmin(connect(server.address, { token: server.adminToken }));
  assert.equal((await admin.whoAmI()).kind, "administrator");
  await assert.rejects(
    startServer({ dataDir }),
    /Cannot use the data directory: it is in use by process \d+/,
  );
  const listen = server.address.replace("http://", "");
  const taken = startServer({ dataDir: join(dir, "other"), listen });
  await assert.rejects(taken, /Cannot listen on .*already in use/);
  assert.deepEqual(listeners(), before);
  await log.close();
  await server.close();
  await server.close();
  const again = await startServer({ dataDir, listen });
  assert.equal(again.address, server.address);
  const reading = connect(again.address);
  assert.deepEqual(await textsOf(reading.topic("default").read()), ["kept"]);
  await reading.close();
  await again.close();
});

test("a setting that is none is refused", async () => {
  const dataDir = join(dir, "refused");
  await assert.rejects(startServer({} as never), /set dataDir/);
  await assert.rejects(startServer({ dataDir, settings: { nonsense: "1" } }), /"nonsense"/);
  await assert.rejects(startServer({ dataDir, settings: { sync: "maybe" } }), /sync/);
});

test("a setting that is no text is named", async () => {
  const settings = { "streams-max": 5 as unknown as string };
  await assert.rejects(startServer({ dataDir: "unused", settings }), {
    message: 'Cannot use the setting "streams-max": expected a string, got number',
  });
});

test("an exception that nobody caught in the server does not end the program, and frees the directory", async () => {
  const dataDir = join(dir, "defective");
  const thread = new URL("./defective-thread.ts", import.meta.url);
  const server = await startInThread({ dataDir, settings: { "log-level": "error" } }, thread);
  const log = connect(server.address);
  await log.topic("default").append("kept");
  writeFileSync(join(dataDir, "defect"), "");
  assert.equal((await server.failed).message, "a defect");
  await server.close();
  rmSync(join(dataDir, "defect"));
  const again = await startServer({ dataDir });
  const reading = connect([server.address, again.address]);
  assert.deepEqual(await textsOf(reading.topic("default").read()), ["kept"]);
  await Promise.all([log.close(), reading.close()]);
  await again.close();
});
