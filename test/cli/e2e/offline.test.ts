// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import {
  appendFileSync,
  chmodSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  truncateSync,
} from "node:fs";
import { cp } from "node:fs/promises";
import { join } from "node:path";
import { after, afterEach, before, beforeEach, test } from "node:test";
import { surveyNode, surveyTopics } from "../../../src/cli/commands/log-inspect.ts";
import { openDirectory } from "../../../src/cli/offline/data-directory.ts";
import { verifyDirectory } from "../../../src/cli/offline/verify-directory.ts";
import { type CliResult, killLeftovers, runProcess } from "../../support/child-process/cli.ts";
import { RealServer } from "../../support/child-process/serve.ts";
import { runCli } from "../../support/in-process/cli.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../../support/in-process/server.ts";
import { readOnly } from "../../support/read-only.ts";

// Goal: the offline tools and the server agree about a directory. Method: a real server's directory,
// stopped cleanly, of which things are taken away.
let original: string;
let dir: string;
/** Ids of its topics by name: they are the names of their directories. */
let ids: ReadonlyMap<string, string>;
before(async () => {
  original = makeDirectory();
  const server = await LocalServer.start(original);
  await server.run(["topic", "create", "orders"]);
  await server.run(["produce", "orders", "--key", "k", "-H", "h=1"], "a\nb\nc\n");
  await server.run(["topic", "trim", "orders", "--before", "1", "--yes"]);
  ids = await server.topicIds();
  await server.stop();
});
beforeEach(async () => {
  dir = makeDirectory();
  await cp(original, dir, { recursive: true });
});
afterEach(() => {
  killLeftovers();
  removeDirectory(dir);
});
after(() => removeDirectory(original));

const orders = () => join(dir, "topics", ids.get("orders") ?? "");
const ordersStore = () => join(orders(), `${"".padStart(20, "0")}.log`);

const verify = () => runCli(["log", "verify", dir]);

/** A start that must fail. */
const start = (): Promise<CliResult> =>
  runProcess(["serve", "--data-dir", dir, "--listen", "127.0.0.1:0"]);

/** Everything below the directory that a write would change. */
function snapshot(): readonly unknown[] {
  return readdirSync(dir, { recursive: true, encoding: "utf8" })
    .toSorted()
    .map((name) => {
      const path = join(dir, name);
      const found = statSync(path);
      const { size, mtimeMs, mode } = found;
      const bytes = found.isFile() ? readFileSync(path) : undefined;
      return { name, size, mtimeMs, mode, bytes };
    });
}

function setModes(modes: { readonly file: number; readonly directory: number }): void {
  const names = readdirSync(dir, { recursive: true, encoding: "utf8" });
  for (const path of [dir, ...names.map((name) => join(dir, name))]) {
    chmodSync(path, statSync(path).isDirectory() ? modes.directory : modes.file);
  }
}

test("verify and inspect change nothing in a directory, and need no right to", async () => {
  // As a crash leaves it: a node that ended well left nothing to be mended.
  appendFileSync(ordersStore(), Uint8Array.of(9, 0, 1));
  setModes({ file: 0o400, directory: 0o500 });
  try {
    const before = snapshot();
    for (const verb of ["verify", "inspect"]) {
      const { code, stderr } = await runCli(["log", verb, dir]);
      assert.equal(code, 0, stderr);
    }
    assert.deepEqual(snapshot(), before);
  } finally {
    setModes({ file: 0o600, directory: 0o700 });
  }
  // Who may do everything is stopped by no mode.
  const directory = await openDirectory(dir);
  const guarded = { ...directory, fs: readOnly(directory.fs) };
  const counts = { segments: 0, records: 0, bytes: 0 };
  for await (const { severity, what } of verifyDirectory(guarded, counts)) {
    assert.notEqual(severity, "damage", what);
  }
  assert.deepEqual((await surveyNode(guarded)).faults, []);
  const topics = await surveyTopics(guarded);
  assert.deepEqual(
    topics.map(({ id }) => id),
    [0, ...[...ids.values()].map(Number)],
  );
});

test("a journal that is lost is damage, before and after the start that it is refused for", async () => {
  assert.equal((await verify()).code, 0);
  for (const name of readdirSync(join(dir, "journal"))) rmSync(join(dir, "journal", name));
  assert.equal((await verify()).code, 1);
  rmSync(join(dir, "journal"), { recursive: true });
  const missing = await verify();
  assert.equal(missing.code, 1);
  assert.match(missing.stdout.toString(), /^damage: journal: .*cannot start without/);
  assert.equal((await start()).code, 1);
  assert.equal((await verify()).code, 1);
});

test("a catalogue that is lost is damage, with what the start does about it", async () => {
  rmSync(join(dir, "topics", "0", "checkpoint"));
  const { code, stdout } = await verify();
  assert.equal(code, 1);
  assert.match(stdout.toString(), /topics\/0\/checkpoint: .*the server cannot start without it/);
  assert.equal((await start()).code, 1);
});

test("a topic that is damaged can be deleted, and its name used again, also after kill -9", async () => {
  truncateSync(ordersStore(), 10);
  const first = await RealServer.start(dir);
  assert.match((await first.run(["topic", "get", "orders"])).stderr, /Cannot use topic "orders"/);
  assert.equal((await first.run(["topic", "create", "orders"])).code, 4);
  const deleted = await first.run(["topic", "delete", "orders", "--yes"]);
  assert.equal(deleted.code, 0, deleted.stderr);
  assert.match(deleted.stderr, /Deleted topic orders, id /);
  await first.kill();
  const second = await LocalServer.start(dir);
  assert.equal((await second.run(["topic", "create", "orders"])).code, 0);
  await second.run(["produce", "orders"], "new\n");
  assert.equal((await second.run(["consume", "orders"])).stdout.toString(), "new\n");
  await second.stop();
  assert.deepEqual(readdirSync(join(dir, "topics")).toSorted().length, 3);
  assert.equal((await verify()).code, 0);
});

// `default` cannot be deleted, so it must be possible to go on with what is left of it.
test("a topic whose store was cut goes on after a repair that gives up what is lost", async () => {
  truncateSync(ordersStore(), 60);
  const given = await runCli(["log", "repair", dir, "--quarantine", "--yes"]);
  assert.equal(given.code, 0, given.stdout.toString());
  assert.equal((await verify()).code, 0);
  const server = await LocalServer.start(dir);
  assert.equal((await server.run(["produce", "orders"], "next\n")).code, 0);
  const { stdout } = await server.run(["consume", "orders", "--format", "%o %v\\n"]);
  assert.match(stdout.toString(), /3 next\n$/);
  await server.stop();
});

test("a topic whose creation was cut short is a note", async () => {
  mkdirSync(join(dir, "topics", "9"));
  const { code, stdout } = await verify();
  assert.equal(code, 0);
  assert.match(stdout.toString(), /^note: topics\/9: the journal does not refer to this directory/);
});

test("import appends a topic's directory as the records they were, without what was trimmed", async () => {
  // The way out when the catalogue is lost.
  rmSync(join(dir, "topics", "0"), { recursive: true });
  const fresh = makeDirectory();
  const server = await LocalServer.start(fresh);
  try {
    const directory = orders();
    await server.run(["topic", "create", "orders"]);
    await server.run(["topic", "create", "values"]);
    const whole = await server.run(["log", "import", dir, "orders"]);
    assert.match(whole.stderr, /Specify the directory of one topic, such as .*topics\/\d+/);
    const imported = await server.run(["log", "import", directory, "orders"]);
    assert.equal(imported.code, 0, imported.stderr);
    assert.match(imported.stderr, /is a proglog topic/);
    const format = ["--format", "%o %k %v %h\\n"];
    const { stdout } = await server.run(["consume", "orders", ...format]);
    assert.equal(stdout.toString(), "0 k b h=1\n1 k c h=1\n");
    const raw = await server.run(["log", "import", directory, "values", "--raw"]);
    assert.equal(raw.code, 0, raw.stderr);
    assert.equal(await server.nextOffset("values"), 3);
    // Without its checkpoint nobody knows what was trimmed.
    rmSync(join(directory, "checkpoint"));
    assert.equal((await server.run(["log", "import", directory, "orders"])).code, 0);
    const again = await server.run(["consume", "orders", "--offset", "2", ...format]);
    assert.equal(again.stdout.toString(), "2 k a h=1\n3 k b h=1\n4 k c h=1\n");
  } finally {
    await server.stop();
    removeDirectory(fresh);
  }
});

test("import says so when a server appends to what it reads", async () => {
  const server = await LocalServer.start(dir);
  try {
    await server.run(["topic", "create", "copy"]);
    const idle = await server.run(["log", "import", orders(), "copy"]);
    assert.equal(idle.code, 0, idle.stderr);
    assert.match(idle.stderr, /Warning: a server is using/);
    const { stdout } = await server.run(["consume", "copy"]);
    assert.equal(stdout.toString(), "b\nc\n");
    const growing = await server.run(["log", "import", orders(), "orders"]);
    assert.equal(growing.code, 1);
    assert.match(
      growing.stderr,
      /Cannot import the records from offset 3 onward: a server is appending to/,
    );
  } finally {
    await server.stop();
  }
});

test("import says that records may be missing when their server has crashed", async () => {
  const fresh = makeDirectory();
  const target = await LocalServer.start(fresh);
  try {
    const clean = await target.run(["log", "import", orders(), "default"]);
    assert.doesNotMatch(clean.stderr, /Warning/);
    const crashed = await RealServer.start(dir);
    await crashed.run(["produce", "orders"], "d\n");
    await crashed.kill();
    const { code, stderr } = await target.run(["log", "import", orders(), "default"]);
    assert.equal(code, 0, stderr);
    assert.match(stderr, /Warning: the server of .* was not stopped cleanly/);
  } finally {
    await target.stop();
    removeDirectory(fresh);
  }
});

test("import says what is missing, and goes on after damage when told to", async () => {
  const fresh = makeDirectory();
  const server = await LocalServer.start(fresh);
  let old: string;
  try {
    const limit = ["--max-segment-records", "10"];
    await server.run(["topic", "create", "old", ...limit]);
    for (const part of [0, 1, 2]) {
      const lines = Array.from({ length: 10 }, (_, line) => `${part * 10 + line}\n`).join("");
      await server.run(["produce", "old"], lines);
    }
    await server.run(["topic", "create", "cut"]);
    await server.run(["topic", "create", "skipped"]);
    await server.run(["topic", "create", "headless"]);
    old = (await server.topicIds()).get("old") ?? "";
  } finally {
    await server.stop();
  }
  const directory = join(dir, "copy");
  await cp(join(fresh, "topics", old), directory, { recursive: true });
  const second = await LocalServer.start(fresh);
  try {
    const store = join(directory, "00000000000000000000.log");
    truncateSync(store, statSync(store).size - 5);
    const cut = await second.run(["log", "import", directory, "cut"]);
    assert.equal(cut.code, 1);
    assert.equal(await second.nextOffset("cut"), 9);
    const skipped = await second.run(["log", "import", directory, "skipped", "--skip-damaged"]);
    assert.equal(skipped.code, 1);
    assert.match(skipped.stderr, /Missing: the records from offset 9 to 9 are corrupt/);
    const { stdout } = await second.run(["consume", "skipped"]);
    const want = Array.from({ length: 30 }, (_, line) => `${line}`).filter((line) => line !== "9");
    assert.equal(stdout.toString(), `${want.join("\n")}\n`);
    rmSync(store);
    const headless = await second.run(["log", "import", directory, "headless"]);
    assert.equal(headless.code, 1);
    assert.match(headless.stderr, /from offset 0 to 9: their files are missing/);
    assert.equal(await second.nextOffset("headless"), 20);
  } finally {
    await second.stop();
    removeDirectory(fresh);
  }
});
