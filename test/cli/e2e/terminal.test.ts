// @tiers ci
// @needs script

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { LocalServer, makeDirectory, removeDirectory } from "../../support/in-process/server.ts";
import { Terminal, writeProgram } from "../support/terminal.ts";

// Goal: what people see. Method: the program in a real pseudo-terminal.
let dir = "";
let server: LocalServer;
let env: Record<string, string> = {};
before(async () => {
  dir = makeDirectory();
  writeProgram(dir);
  server = await LocalServer.start(join(dir, "data"));
  env = {
    PATH: `${dir}:${process.env["PATH"]}`,
    HOME: dir,
    PROGLOG_SERVER: server.address,
    PROGLOG_DATA_DIR: join(dir, "data"),
  };
  await server.run(["topic", "create", "orders-of-the-whole-northern-hemisphere"]);
  await server.run(["produce", "orders-of-the-whole-northern-hemisphere"], "a\nb\nc\n");
});
after(async () => {
  await server.stop();
  removeDirectory(dir);
});

test("topic list shows records, size and age within the width", async () => {
  const terminal = new Terminal("proglog topic list", env, 50);
  assert.equal(await terminal.end(), 0);
  const [head, , orders = ""] = terminal.screen.trim().split("\r\n");
  assert.match(head ?? "", /^NAME +RECORDS +SIZE +AGE$/);
  assert.match(orders, /^orders-of-the-wh\S*… +3 +\d\S* +\d+s$/);
  assert.ok(orders.length <= 50, orders);
  // What programs read is as it was.
  const { stdout } = await server.run(["topic", "list"]);
  const row = /^orders-of-the-whole-northern-hemisphere {2}\d+ {2}\d{4}-\d\d-\d\dT\S+Z$/m;
  assert.match(stdout.toString(), row);
});

test("a terminal shows control characters of records, and a pipe gets them", async () => {
  await server.run(["topic", "create", "hostile"]);
  const { stderr } = await server.run([
    "produce",
    "hostile",
    "-m",
    "\u001b]0;gone\u0007",
    "-m",
    "b\nc",
  ]);
  assert.match(stderr, /Produced 2 records to hostile, offsets 0-1/);
  const terminal = new Terminal("proglog consume hostile --format '%o %v;'", env);
  assert.equal(await terminal.end(), 0);
  assert.equal(terminal.screen, "0 \\u001b]0;gone\\u0007;1 b\r\nc;");
  const { stdout } = await server.run(["consume", "hostile", "--format", "%v;"]);
  assert.equal(stdout.toString(), "\u001b]0;gone\u0007;b\nc;");
});

test("produce says that it waits for typed lines", async () => {
  await server.run(["topic", "create", "typed"]);
  const terminal = new Terminal("proglog produce typed", env);
  await terminal.until(/Type one record per line\. To finish, press Ctrl-D at the start of a line/);
  terminal.type("first\n");
  await terminal.until(/first/);
  terminal.type("\u0004");
  assert.equal(await terminal.end(), 0);
  assert.match(terminal.screen, /Produced 1 record to typed, offset 0/);
});

test("a question is answered by Ctrl-C as by a signal, and by Ctrl-D with no", async () => {
  const topic = "orders-of-the-whole-northern-hemisphere";
  for (const [key, code] of [
    ["\u0003", 130],
    ["\u0004", 1],
  ] as const) {
    const terminal = new Terminal(`proglog topic delete ${topic}`, env);
    await terminal.until(/\[y\/N\]/);
    terminal.type(key);
    assert.equal(await terminal.end(), code);
    assert.doesNotMatch(terminal.screen, /defect/);
  }
});

test("the first token warns before it is created, and needs no answer", async (t) => {
  const open = await LocalServer.start(join(dir, "open"));
  t.after(() => open.stop());
  const terminal = new Terminal(
    `proglog token create a --may monitor --server ${open.address}`,
    env,
  );
  assert.equal(await terminal.end(), 0);
  assert.match(terminal.screen, /locks out every client.*press Ctrl-C.*Created token a/s);
});

test("long work says on one line how far it is, which is gone at the end", async () => {
  await server.run(["topic", "create", "long"]);
  const pipe = join(dir, "pipe");
  // It waits for the other end of the pipe for as long as this test wants.
  const terminal = new Terminal(`mkfifo ${pipe}; proglog produce long ${pipe}`, env);
  await terminal.until(/0 records acknowledged, 0\/s/);
  await writeFile(pipe, "a\nb\n");
  assert.equal(await terminal.end(), 0);
  assert.ok(terminal.screen.includes("\r\u001b[Kproglog: Produced 2 records to long"));
});

test("a port that is in use leads to the flag that selects it", async () => {
  for (const [flag, others] of [
    ["--listen", ""],
    ["--probe-listen", "--listen 127.0.0.1:0"],
  ]) {
    const flags = `--data-dir ${join(dir, randomUUID())} ${flag} ${server.address} ${others}`;
    const terminal = new Terminal(`proglog serve ${flags}`, env);
    assert.equal(await terminal.end(), 1);
    assert.match(terminal.screen, new RegExp(`already in use\\s+.*another port with ${flag} `));
  }
});

/** Starts a server in a terminal, and passes the URL that it prints to `use`. */
async function withConsole(flags: string, use: (url: string) => Promise<void>): Promise<void> {
  const data = join(dir, randomUUID());
  const terminal = new Terminal(`exec proglog serve --data-dir ${data} ${flags}`, env);
  const announcement = /^listening on \S+\r\nThe console is at (\S+)\r\n/m;
  await terminal.until(announcement);
  try {
    await use(announcement.exec(terminal.screen)?.[1] ?? "");
  } finally {
    terminal.type("\x03");
    await terminal.end();
  }
}

test("a server prints a URL that opens its console, also if it listens on all interfaces", async () => {
  await withConsole("--listen 0.0.0.0:0 --access closed --allow-insecure-public", async (url) => {
    assert.match(url, /^http:\/\/127\.0\.0\.1:[1-9]\d*\/$/);
    const response = await fetch(url, { headers: { accept: "text/html" } });
    assert.match(await response.text(), /<script/);
  });
});
