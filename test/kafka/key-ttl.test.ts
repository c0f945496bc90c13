// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import { eventually } from "../support/eventually.ts";
import { batchOf, fetchFrom, produce } from "./support/batches.ts";
import { startKafka } from "./support/server.ts";

test("the keys of a Kafka producer expire by key-ttl, and its consumers get null values", async (t) => {
  const { call, connect } = await startKafka(t);
  const client = await connect();
  await call("TopicService/CreateTopic", {
    topic: "t",
    settings: { keyTtl: "1s", compression: true },
  });
  // Without key-ttl, a large compressed batch would be stored as it was sent.
  const large = batchOf([{ key: "large", value: "v".repeat(20_000) }], {
    attributes: 1,
    compress: gzipSync,
  });
  const producer = { id: 7, sequence: 0 };
  const repeated = batchOf([{ key: "small", value: "v" }, "no key"], { producer });
  const offsets = [];
  for (const batch of [large, repeated, repeated]) {
    const { baseOffset, errorCode } = await produce(client, "t", batch);
    assert.equal(errorCode, 0);
    offsets.push(baseOffset);
  }
  assert.equal(offsets[1], offsets[2]);
  const found: string[] = [];
  await eventually("both tombstones", async () => {
    for (const { key, value } of (await fetchFrom(client, "t", found.length)).records)
      found.push(`${key}=${value?.length}`);
    return found.length >= 5;
  });
  const expected = ["large=20000", "large=undefined", "null=6", "small=1", "small=undefined"];
  assert.deepEqual(found.sort(), expected);
});
