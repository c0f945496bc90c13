// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { partitionOfKey } from "../../src/base/partitions.ts";
import { CliProcess, killLeftovers } from "../support/child-process/cli.ts";
import { eventually } from "../support/eventually.ts";
import { runCli } from "../support/in-process/cli.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";
import { refusal, StubServer } from "./support/stub-server.ts";

const GROWTHS = [
  { partitioning: "client", counts: [1, 3, 5] },
  { partitioning: "key", counts: [1, 2, 6] },
] as const;

for (const { partitioning, counts } of GROWTHS) {
  test(`produce appends each line once while a topic grows by ${partitioning}, and consume follows`, async (t) => {
    const dir = makeDirectory();
    const server = await LocalServer.start(dir);
    t.after(async () => {
      killLeftovers();
      await server.stop();
      removeDirectory(dir);
    });
    const run = async (line: string) => {
      const { code, stdout, stderr } = await server.run(line.split(" "));
      assert.equal(code, 0, stderr);
      return `${stdout}`.split(",").slice(0, -1);
    };
    await run("topic create events");
    const flags = ["--key-separator=:", "--batch-records=2", `--server=${server.address}`];
    const command = new CliProcess(["produce", "events", ...flags]);
    const rule = partitioning === "client" ? "--partitioning=client" : "";
    const lines: string[] = [];
    const write = () => {
      const more = Array.from({ length: 40 }, (_, at) => `k${at % 10}:${lines.length + at}`);
      lines.push(...more);
      command.write(more.map((line) => `${line}\n`).join(""));
    };
    const consume = "consume events --format=%k:%v,";
    const byKey = (all: readonly string[]) => Map.groupBy(all, (line) => line.split(":")[0]);
    const ofKey = (all: readonly string[]) => byKey(all).get("k0");

    write();
    await eventually("the command appends", async () => (await run(consume)).length === 40);
    const tails = ["--count=160", "--count=16 --key=k0"].map((selected) =>
      run(`${consume} --follow --offset=start ${selected}`),
    );
    const cursorFile = `--cursor-file=${join(dir, "cursor")}`;
    const early = await run(`${consume} --count=15 ${cursorFile}`);
    for (const total of counts.slice(1)) {
      await run(`topic add-partitions events --total=${total} ${rule}`.trim());
      write();
      await command.until(() => command.stderr.includes(`has grown to ${total} partitions`));
    }
    write();
    const { code, stderr } = await command.end();
    assert.equal(code, 0, stderr);
    assert.match(stderr, /Produced 160 records to events, in \d partitions/);
    assert.deepEqual(byKey(await run(consume)), byKey(lines));
    assert.deepEqual(byKey([...early, ...(await run(`${consume} ${cursorFile}`))]), byKey(lines));
    const [all = [], one] = await Promise.all(tails);
    assert.deepEqual([byKey(all), one], [byKey(lines), ofKey(lines)]);
    const placed = await run("consume events --format=%p%k:%v,");
    for (const line of lines.slice(-80))
      assert.ok(placed.includes(partitionOfKey(Buffer.from(line.slice(0, 2)), counts[2]) + line));
  });
}

const LAYOUT = { grownFrom: "3", topicId: "9", partitionCount: "2", partitioning: "client" };
const GROWN = refusal("PARTITION_REQUIRED", "The topic has grown", LAYOUT);

/** Appends two lines to a stub, whose `onBatch` may refuse them. */
async function produce(t: TestContext, server: StubServer, ...flags: string[]) {
  await server.start();
  t.after(() => server.stop());
  return await runCli(["produce", "orders", `--server=${server.address}`, ...flags], {
    input: "a\nb\n",
  });
}

test("a batch whose response was lost before a growth moves only if it was never stored", async (t) => {
  for (const isNeverStored of [true, false]) {
    const server = new StubServer();
    const grown = refusal("PARTITION_REQUIRED", "The topic has grown", {
      ...LAYOUT,
      ...(isNeverStored && { stored: "no" }),
    });
    const errors = [refusal("NO_QUORUM", "No response", { outcome: "unknown" }), grown];
    server.onBatch = ({ producer }) => {
      if (producer?.sequence === 1n && errors.length > 0) throw errors.shift();
    };
    const flags = ["--producer-id=p", "--batch-records=1", "--partition=0"];
    const { code, stderr } = await produce(t, server, ...flags);
    assert.equal(code === 0, isNeverStored, stderr);
    assert.equal(/Line 2 may or may not have been appended/.test(stderr), !isNeverStored, stderr);
    assert.deepEqual(
      server.requests.map(
        ({ topic, topicId, producer }) => `${topic} ${topicId} ${producer?.sequence}`,
      ),
      ["orders 3 0", "orders 3 1", "orders 3 1", ...(isNeverStored ? ["orders~0 9 0"] : [])],
    );
  }
});

test("a failure after a growth names a line that was read before it", async (t) => {
  const server = new StubServer();
  server.onBatch = ({ topic }) => {
    if (topic !== "orders") throw refusal("TOPIC_NOT_FOUND", "The topic was deleted");
    if (server.records.length > 0) throw GROWN;
  };
  const { stderr } = await produce(t, server, "--batch-records=1");
  assert.match(stderr, /In partition [01], line 2 was not appended/);
});

test("a conditional append continues after a growth only with --partition", async (t) => {
  for (const flags of [[], ["--partition=0"]]) {
    const server = new StubServer();
    server.onBatch = ({ topic }) => {
      if (topic === "orders") throw GROWN;
    };
    const { code } = await produce(t, server, "--key=k", "--unchanged-since=0", ...flags);
    assert.deepEqual(
      [code === 0, server.records.length],
      flags.length > 0 ? [true, 2] : [false, 0],
    );
  }
});
