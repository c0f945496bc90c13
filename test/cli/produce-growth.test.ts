// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { partitionOfKey } from "../../src/base/partitions.ts";
import { CliProcess, killLeftovers } from "../support/child-process/cli.ts";
import { eventually } from "../support/eventually.ts";
import { runCli } from "../support/in-process/cli.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";
import { refusal, StubServer } from "./support/stub-server.ts";

for (const count of [1, 2]) {
  test(`produce appends each line once while a topic grows from ${count} to 5 partitions`, async (t) => {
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
    await run(`topic create events --partitions=${count} --partitioning=client`);
    const flags = ["--key-separator=:", "--batch-records=2", `--server=${server.address}`];
    const command = new CliProcess(["produce", "events", ...flags]);
    const keys: string[] = [];
    const write = () => {
      const more = Array.from({ length: 40 }, (_, at) => `k${keys.length + at}`);
      keys.push(...more);
      command.write(more.map((key) => `${key}:\n`).join(""));
      return more;
    };
    const storedKeys = () => run("consume events --format=%k,");

    write();
    await eventually("the command appends", async () => (await storedKeys()).length > 0);
    for (const total of [3, 5]) {
      await run(`topic add-partitions events --total=${total} --partitioning=client`);
      write();
      await command.until(() => command.stderr.includes(`has grown to ${total} partitions`));
    }
    const last = write();
    const { code, stderr } = await command.end();
    assert.equal(code, 0, stderr);
    assert.match(stderr, /Produced 160 records to events, in 5 partitions/);
    assert.deepEqual((await storedKeys()).sort(), keys.sort());
    const placed = await run("consume events --format=%p%k,");
    for (const key of last)
      assert.ok(placed.includes(partitionOfKey(Buffer.from(key), 5) + key), key);
  });
}

const GROWN = refusal("PARTITION_REQUIRED", "The topic has grown", {
  grownFrom: "3",
  topicId: "9",
  partitionCount: "2",
  partitioning: "client",
});

/** Appends two lines to a stub, whose `onBatch` may refuse them. */
async function produce(t: TestContext, server: StubServer, ...flags: string[]) {
  await server.start();
  t.after(() => server.stop());
  return await runCli(["produce", "orders", `--server=${server.address}`, ...flags], {
    input: "a\nb\n",
  });
}

test("a batch whose response was lost before a growth keeps its partition and its number", async (t) => {
  const server = new StubServer();
  const errors = [refusal("NO_QUORUM", "No response", { outcome: "unknown" }), GROWN];
  server.onBatch = ({ producer }) => {
    if (producer?.sequence === 1n && errors.length > 0) throw errors.shift();
  };
  const { code, stderr } = await produce(t, server, "--producer-id=p", "--batch-records=1");
  assert.equal(code, 0, stderr);
  assert.deepEqual(
    server.requests.map(
      ({ topic, topicId, producer }) => `${topic} ${topicId} ${producer?.sequence}`,
    ),
    ["orders 3 0", "orders 3 1", "orders 3 1", "orders~0 9 1"],
  );
});

test("a failure after a growth names a line that was read before it", async (t) => {
  const server = new StubServer();
  server.onBatch = ({ topic }) => {
    if (topic !== "orders") throw refusal("TOPIC_NOT_FOUND", "The topic was deleted");
    if (server.records.length > 0) throw GROWN;
  };
  const { stderr } = await produce(t, server, "--batch-records=1");
  assert.match(stderr, /In partition 0, line 2 was not appended/);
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
