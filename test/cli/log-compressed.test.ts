// @tiers ci
// @runtimes bun

// The offline tools on a topic whose open segment has the batches of a Kafka producer.
import assert from "node:assert/strict";
import { appendFile, readFile, rm, truncate } from "node:fs/promises";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { zstdCompressSync } from "node:zlib";
import { ZSTD } from "../../src/storage/batches/kafka-format.ts";
import { batchOf, produce } from "../kafka/support/batches.ts";
import { WireClient } from "../kafka/support/wire-client.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";
import { flipByte } from "./support/log-directory.ts";

const COUNT = 1_500;

const valuesOf = (...batches: number[]) =>
  batches.flatMap((batch) => Array.from({ length: COUNT }, (_, at) => `${batch}.${at}`));

async function send(server: LocalServer, ...batches: number[]): Promise<void> {
  const client = await WireClient.connect(server.address);
  const options = { attributes: ZSTD, compress: (records: Buffer) => zstdCompressSync(records) };
  for (const batch of batches)
    assert.equal((await produce(client, "events", batchOf(valuesOf(batch), options))).errorCode, 0);
  client.close();
}

async function consume(server: LocalServer, topic: string): Promise<string[]> {
  const { code, stderr, stdout } = await server.run(["consume", topic]);
  assert.equal(code, 0, stderr);
  return stdout.toString().trimEnd().split("\n");
}

/** A stopped server with three batches, and another server for imports. */
async function stopped(t: TestContext) {
  const dir = makeDirectory();
  const data = join(dir, "data");
  const [source, target] = [
    await LocalServer.start(data),
    await LocalServer.start(join(dir, "target")),
  ];
  t.after(async () => {
    await target.stop();
    removeDirectory(dir);
  });
  await source.run(["topic", "create", "events", "--compression", "on"]);
  await send(source, 0, 1, 2);
  const topic = join(data, "topics", (await source.topicIds()).get("events") ?? "");
  await source.stop();
  const [store = "", index = ""] = ["log", "idx"].map((suffix) =>
    join(topic, `${"0".repeat(20)}.1.${suffix}`),
  );
  const entries = await readFile(index);
  const log = async (...words: string[]) => {
    const { code, stderr, stdout } = await target.run(["log", ...words]);
    return { code, text: `${stdout}${stderr}` };
  };
  /** Checks that nothing is left to report, and that a server has these batches and takes another. */
  const assertRepaired = async (...batches: number[]) => {
    const verified = await log("verify", data);
    assert.equal(verified.code, 0, verified.text);
    assert.doesNotMatch(verified.text, /\.1\./);
    const server = await LocalServer.start(data);
    try {
      await send(server, 3);
      assert.deepEqual(await consume(server, "events"), valuesOf(...batches, 3));
    } finally {
      await server.stop();
    }
    assert.doesNotMatch((await log("verify", data)).text, /\.1\./);
  };
  return {
    assertRepaired,
    data,
    index,
    log,
    startOf: (batch: number) => entries.readUInt32LE(16 * batch + 8),
    store,
    target,
    topic,
  };
}

test("a torn tail and a lost index are repaired without loss", async (t) => {
  const { assertRepaired, data, index, log, store, topic } = await stopped(t);
  assert.equal(JSON.parse((await log("inspect", topic, "-o", "json")).text).nextOffset, 3 * COUNT);
  await appendFile(store, "torn");
  const verified = await log("verify", data);
  assert.equal(verified.code, 0);
  assert.match(verified.text, /4 bytes after the last complete record/);
  assert.equal((await log("repair", data, "--yes")).code, 0);
  await rm(index);
  assert.match((await log("repair", data, "--yes")).text, /rebuilt the index/);
  await assertRepaired(0, 1, 2);
});

for (const batch of [1, 2]) {
  test(`damage in batch ${batch} loses only its records`, async (t) => {
    const { assertRepaired, data, log, startOf, store, target, topic } = await stopped(t);
    await flipByte(store, startOf(batch) + 200);
    const verified = await log("verify", data);
    assert.equal(verified.code, 1);
    assert.match(
      verified.text,
      new RegExp(`offset ${batch * COUNT}: .* it covers ${COUNT} offsets`),
    );
    const imported = await log("import", topic, "default", "--skip-damaged");
    assert.match(
      imported.text,
      new RegExp(`from offset ${batch * COUNT} to ${(batch + 1) * COUNT - 1}`),
    );
    assert.deepEqual(await consume(target, "default"), valuesOf(0, 3 - batch));
    assert.equal((await log("repair", data, "--yes", "--quarantine")).code, 0);
    await assertRepaired(0, 3 - batch);
  });
}

test("a store that has lost its end can be opened after its missing records were given up", async (t) => {
  const { assertRepaired, data, log, startOf, store } = await stopped(t);
  await truncate(store, startOf(1) + 100);
  assert.match(
    (await log("repair", data, "--yes", "--quarantine")).text,
    /offsets 1500 to 4499 are lost/,
  );
  await assertRepaired(0);
});
