// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, type Log, type LogError, type LogRecord, type ReadOptions } from "proglog";
import { partitionOfKey } from "../../src/base/partitions.ts";
import { ignoreStalls } from "../support/stalls.ts";
import { type ServerForTests, textsOf, useServer, withFetch } from "./support.ts";

// Goal: a partitioned topic is read as one, and no record is missed silently.
// Method: a real server. Records are put into chosen partitions, and `fetch` makes a partition fail.

let log: Log;
let server: ServerForTests;
useServer((...given) => {
  [log, server] = given;
});

async function call(method: string, request: object): Promise<void> {
  const response = await fetch(`${server.address}/proglog.v1.TopicService/${method}`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify(request),
  });
  assert.ok(response.ok, await response.text());
}

async function create(topic: string, partitions: number, partitioning = "KEY") {
  await call("CreateTopic", {
    topic,
    settings: { partitions, partitioning: `PARTITIONING_${partitioning}` },
  });
  return log.topic(topic);
}

/** Appends the texts "0", "1" and so on to these partitions, each in a later millisecond. */
async function fill(topic: string, partitions: readonly number[], key = ""): Promise<string[]> {
  for (const [at, partition] of partitions.entries()) {
    const { time } = await log.topic(`${topic}~${partition}`).append({ key, value: `${at}` });
    while (Date.now() <= time.getTime() + 1) await new Promise((resolve) => setTimeout(resolve));
  }
  return partitions.map((_, at) => `${at}`);
}

async function take<T>(records: AsyncIterable<T>, count = Number.POSITIVE_INFINITY): Promise<T[]> {
  const taken: T[] = [];
  for await (const record of records) if (taken.push(record) === count) break;
  return taken;
}

const textOf = (record: LogRecord) => record.text();

test("a read of the last records of an empty partitioned topic returns none", async () => {
  const topic = await create("Empty", 2);
  assert.deepEqual(await textsOf(topic.read({ from: -1 })), []);
});

test("a read merges the partitions by time, and resumes at the cursor of any record", async (t) => {
  ignoreStalls(t);
  const topic = await create("Merged", 4);
  const partitions = [2, 0, 0, 3, 2, 0, 3];
  const texts = await fill("Merged", partitions);
  const records = await take(topic.read());
  assert.deepEqual(records.map(textOf), texts);
  assert.deepEqual(
    records.map(({ partition }) => partition),
    partitions,
  );
  for (const [at, { cursor }] of records.entries()) {
    assert.equal(encodeURIComponent(cursor), cursor);
    assert.deepEqual(await textsOf(topic.read({ from: cursor })), texts.slice(at + 1));
  }
  const starts: [ReadOptions, string[]][] = [
    [{ from: -3 }, ["4", "5", "6"]],
    [{ from: -100 }, texts],
    [{ from: "end" }, []],
    [{ from: records[3]?.time as Date }, texts.slice(3)],
    [{ from: 1, partition: 0 }, ["2", "5"]],
    [{ from: records[1]?.cursor as string, partition: 0 }, ["2", "5"]],
  ];
  for (const [options, expected] of starts) {
    assert.deepEqual(await textsOf(topic.read(options)), expected, JSON.stringify(options));
    if (expected.length === 0) continue;
    const followed = await take(topic.read({ ...options, follow: true }), expected.length);
    assert.deepEqual(followed.map(textOf), expected, JSON.stringify(options));
  }
  // The cursor of a read of the last records does not go back before them in any partition.
  const [first] = await take(topic.read({ from: -3 }), 1);
  assert.deepEqual(await textsOf(topic.read({ from: first?.cursor as string })), ["5", "6"]);
});

test("a start that does not cover the read is refused", async () => {
  const topic = await create("refused", 3);
  await fill("refused", [0, 1, 2]);
  await assert.rejects(take(topic.read({ from: 0 })), { reason: "PARTITION_REQUIRED" });
  await assert.rejects(take(topic.read({ partition: 3 })), { reason: "TOPIC_NOT_FOUND" });
  await assert.rejects(take(topic.read({ partition: -1 })), TypeError);
  await assert.rejects(take(topic.read({ from: "c!" })), TypeError);
  const [ofOne] = await take(topic.read({ partition: 1 }));
  await assert.rejects(take(topic.read({ from: ofOne?.cursor as string })), /partition: 1/);
  const from = (await take(topic.read()))[0]?.cursor as string;
  const short = from.replace(/-[^-]*/, "");
  await assert.rejects(take(topic.read({ from: short })), { reason: "TOPIC_REPLACED" });
  for (const partitions of [3, 1]) {
    await call("DeleteTopic", { topic: "refused" });
    await create("refused", partitions);
    await assert.rejects(take(topic.read({ from })), { reason: "TOPIC_REPLACED" });
  }
});

test("a topic with one partition has cursors too, and is its partition 0", async () => {
  const topic = await create("single", 1);
  await topic.appendAll(["a", "b", "c"]);
  const [first] = await take(topic.read({ partition: 0 }));
  assert.ok(first !== undefined && !("partition" in first));
  const from = first.cursor;
  assert.deepEqual(await textsOf(topic.read({ from })), ["b", "c"]);
  await assert.rejects(take(log.topic("default").read({ from })), { reason: "TOPIC_REPLACED" });
});

test("a read by key needs no partition, and searches all of them if clients choose", async (t) => {
  ignoreStalls(t);
  const byKey = await create("by-key", 3);
  const partition = partitionOfKey(new TextEncoder().encode("k"), 3) as number;
  await fill("by-key", [partition, partition, partition], "k");
  const [first] = await take(byKey.read({ key: "k" }));
  assert.equal(first?.partition, partition);
  const [merged] = await take(byKey.read());
  for (const from of [1, first.cursor, merged?.cursor as string]) {
    assert.deepEqual(await textsOf(byKey.read({ key: "k", from })), ["1", "2"]);
  }
  const byClient = await create("by-client", 3, "CLIENT");
  const texts = await fill("by-client", [2, 0, 1], "k");
  await fill("by-client", [1], "other");
  assert.deepEqual(await textsOf(byClient.read({ key: "k" })), texts);
  assert.deepEqual(await textsOf(byClient.read({ key: "k", from: -2 })), ["1", "2"]);
});

test("a follower gets new records of all partitions, and fails when the topic is replaced", async () => {
  const topic = await create("followed", 3);
  await fill("followed", [1]);
  const records = topic.read({ follow: true });
  await records.next();
  await fill("followed", [2, 0, 1]);
  const next = async () => (await records.next()).value.partition;
  assert.deepEqual([await next(), await next(), await next()].sort(), [0, 1, 2]);
  await call("DeleteTopic", { topic: "followed" });
  await create("followed", 2);
  await assert.rejects(records.next(), { code: "not_found" });
});

test("a partition that fails ends a finite read by name, and does not stop a follower", async (t) => {
  ignoreStalls(t);
  await create("failing", 3);
  await fill("failing", [1, 0, 2]);
  const client = connect(server.address);
  const topic = client.topic("failing");
  let code: string | undefined = "data_loss";
  await withFetch(
    async (real, url, init) => {
      const isHit =
        url.endsWith("/Consume") && Buffer.from(init.body as Uint8Array).includes("failing~1");
      return isHit && code ? Response.json({ code }, { status: 503 }) : real(url, init);
    },
    async () => {
      await assert.rejects(take(topic.read()), ({ message, metadata }: LogError) => {
        assert.match(message, /partition 1 of topic "failing"/);
        return metadata["partition"] === "1";
      });
      code = "unavailable";
      const records = topic.read({ follow: true });
      const next = async () => (await records.next()).value as LogRecord;
      const [one, other] = [await next(), await next()];
      assert.deepEqual([one.text(), other.text()], ["1", "2"]);
      code = undefined;
      assert.equal((await next()).text(), "0");
      assert.deepEqual(await textsOf(topic.read({ from: other.cursor as string })), ["0"]);
    },
  );
  await client.close();
});
