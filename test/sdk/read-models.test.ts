// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Appended, cursorCovers, type Log, listKeys, readBatches, SchemaError } from "proglog";
import { createAdmin } from "proglog/admin";
import { simulate } from "proglog/testing";
import { z } from "zod";
import { eventually } from "../support/eventually.ts";
import { type ServerForTests, textsOf, useServer } from "./support.ts";

// Goal: batches, pages of keys, tombstones and client times work in the cases that the shared scenarios cannot express.
// Method: a real server. `fetch` imitates an older one, and a simulation lets minutes pass.

let log: Log;
let server: ServerForTests;
useServer((...given) => {
  [log, server] = given;
});

async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const taken: T[] = [];
  for await (const item of items) taken.push(item);
  return taken;
}

for (const partitions of [1, 3]) {
  test(`a read resumes at the cursor of every batch, with ${partitions} partitions`, async () => {
    const topic = await log.createTopic(`batches-${partitions}`, { partitions });
    const values = Array.from({ length: 2_500 }, (_, at) => `${at}`);
    await topic.appendAll(values.map((value) => ({ key: value, value })));
    const seen: string[] = [];
    for await (const { records, cursor, isCaughtUp } of readBatches(topic)) {
      assert.ok(records.length <= 1_000);
      seen.push(...records.map((record) => record.text()));
      const rest = await textsOf(topic.read({ from: cursor }));
      assert.deepEqual([...seen, ...rest].sort(), values.toSorted());
      assert.ok(!isCaughtUp || rest.length === 0);
    }
    assert.equal(seen.length, values.length);
  });
}

test("a cursor from before a topic grew covers no record of a new partition", () =>
  simulate({ seed: 1 }, async (simulation) => {
    const client = simulation.connect();
    const topic = await client.createTopic("grown");
    const old = await topic.append("old");
    const cursorOf = async (from?: string) => {
      let cursor = "";
      for await (const batch of readBatches(topic, from ? { from } : {})) cursor = batch.cursor;
      return cursor;
    };
    const before = await cursorOf();
    await createAdmin(client).addPartitions("grown", 2, { partitioning: "client" });
    const added = await topic.append("new", { partition: 1 });
    assert.deepEqual([cursorCovers(before, old), cursorCovers(before, added)], [true, false]);
    assert.ok(cursorCovers(await cursorOf(before), added));
  }));

test("a cursor covers an append from before a split only once the record has been read", () =>
  simulate({ seed: 1 }, async (simulation) => {
    const client = simulation.connect();
    const topic = await client.createTopic("split");
    const keys = Array.from({ length: 12 }, (_, at) => `key-${at}`);
    const appended = await Promise.all(keys.map((key) => topic.append({ key, value: key })));
    await createAdmin(client).addPartitions("split", 4);
    appended.push(await topic.append({ key: "later", value: "later" }));
    // Each read begins at the cursor of the previous record.
    let from = "start";
    for (const count of appended.keys()) {
      for await (const { cursor } of topic.read({ from })) {
        from = cursor;
        break;
      }
      const covered = appended.filter((one) => cursorCovers(from, one));
      assert.ok(
        covered.every((one) => appended.indexOf(one) <= count),
        `${from} after ${count}`,
      );
    }
    assert.ok(appended.every((one) => cursorCovers(from, one)));
  }));

test("the cursor of a tail advances while its keys are quiet", () =>
  simulate({ seed: 1 }, async (simulation) => {
    const client = simulation.connect();
    for (const partitions of [1, 2]) {
      const topic = await client.createTopic(`quiet-${partitions}`, { partitions });
      let other: Appended | undefined;
      for await (const batch of readBatches(topic, { keyPrefix: "ann/", follow: true })) {
        assert.deepEqual(batch.records, []);
        if (other && cursorCovers(batch.cursor, other)) break;
        if (batch.isCaughtUp) other ??= await topic.append({ key: "ben/1", value: "other" });
      }
    }
  }));

test("a batch leaves out invalid records only with onInvalid", async () => {
  await (await log.createTopic("invalid")).appendAll(["1", "no number", "3"]);
  const topic = log.topic("invalid", { schema: z.int() });
  await assert.rejects(all(readBatches(topic)), SchemaError);
  const batches = await all(readBatches(topic, { onInvalid: () => {} }));
  assert.deepEqual(
    batches.flatMap(({ records }) => records.map(({ data }) => data)),
    [1, 3],
  );
});

test("pages list each closed HTTP stream once, in the place of its closing mark", async () => {
  const topic = await log.createTopic("closed");
  const send = async (method: string, key: string, headers = {}, body: string | null = null) => {
    const init = { method, body, headers: { "content-type": "text/plain", ...headers } };
    assert.ok((await fetch(`${server.address}/streams/closed/${key}`, init)).ok);
  };
  for (const key of ["a", "b", "c"]) await send("PUT", key, {}, key);
  await topic.append({ key: "d", value: "d" });
  for (const key of ["b", "a"]) await send("POST", key, { "stream-closed": "true" });
  const paged: string[] = [];
  let pageToken: string | undefined;
  do {
    const page = await listKeys(topic, { limit: 1, pageToken });
    paged.push(...(await textsOf(page)));
    pageToken = page.nextPageToken;
  } while (pageToken !== undefined);
  assert.deepEqual(paged, ["a", "b", "d", "c"]);
});

test("ListKeys refuses a position that no response gives", async () => {
  await (await log.createTopic("positions")).appendAll(["a", "b"]);
  for (const [reason, fields] of [
    [/before_offset/, { readOffset: 2 }],
    [/before_offset/, { readOffset: 1, beforeOffset: 2 }],
    [/read_offset/, { readOffset: 2, beforeOffset: 1, deletable: true }],
    [/read_offset/, { readOffset: `${2n ** 64n - 1n}`, beforeOffset: 1 }],
    [/offset 3/, { readOffset: 3, beforeOffset: 1 }],
  ] as const) {
    const response = await fetch(`${server.address}/proglog.v1.LogService/ListKeys`, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ topic: "positions", ...fields }),
    });
    assert.equal(response.status, 400);
    assert.match(await response.text(), reason);
  }
});

test("a handler that overlooks a tombstone is not called again, unlike one that fails to process it", async () => {
  const options = { schema: z.object({ id: z.int() }), skipTombstones: false };
  const topic = await log.createQueue("tombstones", "g", options);
  await topic.appendAll(["careless", "careful"].map((key) => ({ key, isDeletion: true })));
  const stop = new AbortController();
  const running = topic.group("g").run(
    (record) => {
      if (record.offset === 0) return (record.data as { id: number }).id;
      throw new TypeError("fetch failed");
    },
    { signal: stop.signal },
  );
  const admin = createAdmin(log);
  await eventually("a retry", async () => (await admin.listRetrying("tombstones", "g"))[0]);
  stop.abort();
  await running;
  const dead = await admin.listDeadLetters("tombstones", "g");
  assert.deepEqual(
    dead.map(({ offset, attempts }) => [offset, attempts]),
    [[0, 1]],
  );
  assert.match(dead[0]?.reason ?? "", /tombstone.*isDeletion/);
});

test("a copy keeps, replaces or drops the client time", async () => {
  const topic = await log.createTopic("times");
  const [old, changed] = [new Date(-1), new Date(7)];
  await topic.append({ key: "k", value: "v", clientTime: old });
  const [record] = await topic.latest(["k"]);
  assert.ok(record);
  await topic.appendAll([
    record,
    ...[changed, undefined].map((clientTime) => ({ ...record, clientTime })),
  ]);
  const times = (await all(topic.read())).map(({ clientTime }) => clientTime);
  assert.deepEqual(times, [old, old, changed, undefined]);
  for (const clientTime of [7, "2027-01-01", new Date(Number.NaN)] as Date[])
    await assert.rejects(topic.append({ value: "v", clientTime }), /clientTime/);
});
