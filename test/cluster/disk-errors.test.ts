// @runtimes bun node

// Errors of the disk that put nothing at risk that was promised: a server goes on, and does later what it could not.
import assert from "node:assert/strict";
import { test } from "node:test";
import { writeFile } from "../storage/fixture.ts";
import { type Life, readAll, startNode, texts } from "../support/simulated/node.ts";

/** A node with a topic that holds `one`; its directory is `dir`. */
async function withTopic(): Promise<Life & { readonly dir: string }> {
  const life = await startNode();
  const created = life.node.topics.create("a", {});
  await life.clock.advance(1_000);
  const { id } = await created;
  await append(life, "one");
  return { ...life, dir: `topics/${id}` };
}

async function append({ node, clock }: Life, text: string): Promise<void> {
  const produced = node.topics.topic("a").produce({ records: texts(text) });
  await clock.advance(1_000);
  await produced;
}

for (const { op, code } of [
  { op: "rename", code: "EXDEV" },
  { op: "rename", code: "EBUSY" },
  { op: "removeDir", code: "EACCES" },
] as const) {
  test(`a topic's directory that gives ${code} at ${op} is deleted all the same`, async () => {
    const life = await withTopic();
    const { fs, node, clock, failures, dir } = life;
    fs.failNext({ op, path: new RegExp(`^${dir}`) }, code);
    const deleted = node.topics.delete("a");
    await clock.advance(5_000);
    await deleted;
    assert.deepEqual(
      [...fs.dump().keys()].filter((path) => path.startsWith(dir)),
      [],
    );
    assert.deepEqual(failures, []);
    await node.close();
  });
}

for (const { op, path, code } of [
  { op: "open", path: /checkpoint/, code: "EMFILE" },
  { op: "rename", path: /checkpoint/, code: "EPERM" },
  { op: "open", path: /\.log$/, code: "EACCES" },
] as const) {
  test(`a server lives with ${code} at ${op} of ${path.source}, and loses nothing`, async () => {
    const life = await withTopic();
    const { fs, clock, failures } = life;
    fs.failNext({ op, path, times: 3 }, code);
    const written: string[] = ["one"];
    // Enough for new segments and for checkpoints of them.
    for (let count = 0; count < 40; count += 1) {
      const text = `${count}`.padEnd(3_000, ".");
      await append(life, text);
      written.push(text);
    }
    await clock.advance(5_000);
    assert.deepEqual(failures, []);
    assert.deepEqual(await readAll(life.node, "a"), written);
    fs.crash(0);
    const again = await startNode({ fs: fs.reopen(), seed: 2 });
    await again.clock.advance(1_000);
    assert.deepEqual(await readAll(again.node, "a"), written);
    await again.node.close();
  });
}

test("a server whose data directory was deleted ends; one that cannot look goes on", async () => {
  const { fs, node, clock, failures } = await startNode();
  fs.failNext({ op: "exists", path: /^node\.json$/, times: 3 }, "EACCES");
  await clock.advance(20_000);
  assert.deepEqual(failures, []);
  for (const path of fs.dump().keys()) await fs.remove(path);
  await clock.advance(6_000);
  assert.match(String(failures[0]), /The data directory is gone/);
  await node.close();
});

for (const path of ["journal", "topics", "topics/0"]) {
  test(`a server whose "${path}" was deleted under it ends instead of acknowledging what no start would find`, async () => {
    const life = await withTopic();
    await life.fs.removeDir(path);
    await life.clock.advance(6_000);
    assert.match(String(life.failures[0]), /The data directory is gone: "(journal|topics)\/0/);
    await life.node.close();
  });
}

test("a server whose journal was deleted and another one put in its place ends, too", async () => {
  const { fs, node, clock, failures } = await startNode();
  await clock.advance(6_000);
  const files = [...fs.dump()].filter(([path]) => path.startsWith("journal/"));
  await fs.removeDir("journal");
  for (const [path, content] of files) await writeFile(fs, path, content);
  await clock.advance(6_000);
  assert.match(String(failures[0]), /The data directory is gone: "journal\//);
  await node.close();
});

test("a topic whose directory was deleted under the server is served no longer, and others are", async () => {
  const life = await withTopic();
  await life.fs.removeDir(life.dir);
  await life.clock.advance(6_000);
  const refused = assert.rejects(
    async () => await life.node.topics.topic("a").produce({ records: texts("two") }),
    { reason: "STORE_CORRUPT" },
  );
  await life.clock.advance(1_000);
  await refused;
  const produced = life.node.topics.topic("default").produce({ records: texts("one") });
  await life.clock.advance(1_000);
  assert.equal((await produced).firstOffset, 0);
  assert.deepEqual(life.failures, []);
  await life.node.close();
});

test("a directory that cannot be opened for a moment, to be synced, keeps no topic from being deleted", async () => {
  const { fs, node, clock, failures } = await startNode();
  const { id } = await node.topics.create("b", {});
  const syncDir = fs.syncDir.bind(fs);
  let left = 2;
  fs.syncDir = async (dir) => {
    if (dir !== "topics" || left === 0) return await syncDir(dir);
    left -= 1;
    throw Object.assign(new Error("too many open files"), { code: "EMFILE", syscall: "open" });
  };
  const deleted = node.topics.delete("b");
  await clock.advance(5_000);
  await deleted;
  assert.equal(left, 0);
  assert.equal(await fs.exists(`topics/${id}.deleted`), false);
  await node.topics.create("b", {});
  const produced = node.topics.topic("b").produce({ records: texts("one") });
  await clock.advance(1_000);
  assert.equal((await produced).firstOffset, 0);
  assert.deepEqual(failures, []);
  await node.close();
});

test("a server with a long journal ends when its disk fails, and does not try for ever", async () => {
  const life = await withTopic();
  const { fs, node, clock, failures } = life;
  const { journal, settings } = node.work;
  fs.failNext({ op: "open", path: /checkpoint/, times: 1_000_000 }, "EACCES");
  const isLong = () => journal.usedBytes >= 2 * settings.journalBytesMax;
  for (let count = 0; !isLong(); count += 1) {
    assert.ok(count < 5_000, `${journal.usedBytes} bytes`);
    void node.topics
      .topic("a")
      .produce({ records: texts("x".repeat(3_000)) })
      .catch(() => {});
    await clock.advance(50);
  }
  fs.failNext({ op: "sync", path: /^journal\//, times: 1_000_000 }, "EIO");
  void node.topics
    .topic("a")
    .produce({ records: texts("x") })
    .catch(() => {});
  await clock.advance(5_000);
  assert.match(String(failures[0]), /sync the journal/);
  await node.close();
});
