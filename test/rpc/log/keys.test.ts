// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { ReadConsistency, ReadDirection } from "../../../src/gen/proglog/v1/record_pb.ts";
import { NOT_COMPACTED } from "../../../src/storage/log-types.ts";
import {
  clientsOf,
  collect,
  failsWith,
  startApi,
  text,
  WAYS,
} from "../../support/in-process/api.ts";
import { startPair } from "../../support/in-process/fake-cluster-api.ts";
import { startNodeApi } from "../../support/in-process/node-api.ts";

const TOPIC = { topic: "default" };
const NEWEST_FIRST = { ...TOPIC, direction: ReadDirection.NEWEST_FIRST };

/** Records with the keys "0" to "9", again and again; the value is the offset. */
function records(count: number, first = 0) {
  return Array.from({ length: count }, (_, at) => ({
    key: text(`${(first + at) % 10}`),
    value: text(`${first + at}`),
  }));
}

interface Answer {
  readonly records: readonly { readonly offset: bigint }[];
}

const offsetsOf = (...answers: readonly Answer[]) =>
  answers.flatMap((answer) => answer.records.map(({ offset }) => Number(offset)));

for (const way of WAYS) {
  test(`Consume returns the records of a key, in both directions (${way.name})`, async (t) => {
    const server = await startNodeApi(t);
    const { log } = clientsOf(server.port, way);
    await log.produce({ ...TOPIC, records: records(100) });
    const ofKey = { ...TOPIC, key: text("7") };

    const all = await log.consume(ofKey);
    assert.deepEqual(offsetsOf(all), [7, 17, 27, 37, 47, 57, 67, 77, 87, 97]);
    assert.deepEqual([all.filtered, all.resumeOffset, all.highWatermark], [true, 100n, 100n]);
    const start = { case: "lastRecords", value: 2n } as const;
    assert.deepEqual(offsetsOf(await log.consume({ ...ofKey, start })), [87, 97]);
    const some = await log.consume({ ...ofKey, maxRecords: 3 });
    assert.deepEqual([offsetsOf(some), some.resumeOffset], [[7, 17, 27], 28n]);

    const back = { ...NEWEST_FIRST, key: text("7"), maxRecords: 6 };
    const newest = await log.consume(back);
    assert.deepEqual([offsetsOf(newest), newest.filtered], [[97, 87, 77, 67, 57, 47], true]);
    const rest = { case: "offset", value: newest.resumeOffset } as const;
    const oldest = await log.consume({ ...back, start: rest });
    assert.deepEqual([offsetsOf(oldest), oldest.resumeOffset], [[37, 27, 17, 7], 0n]);
    const keyless = await log.consume({ ...NEWEST_FIRST, maxRecords: 3 });
    assert.deepEqual([offsetsOf(keyless), keyless.resumeOffset], [[99, 98, 97], 97n]);

    const none = await log.consume({ ...TOPIC, key: text("other") });
    assert.deepEqual([none.records, none.resumeOffset, none.filtered], [[], 100n, true]);
    assert.equal((await log.consume(TOPIC)).filtered, false);
    const long = log.consume({ ...TOPIC, key: new Uint8Array(1025) });
    assert.deepEqual(await failsWith(long, "FIELD_INVALID"), { field: "key" });
  });

  test(`GetLatest returns the last record of each key as of one offset (${way.name})`, async (t) => {
    const server = await startNodeApi(t);
    const { log } = clientsOf(server.port, way);
    await log.produce({ ...TOPIC, records: records(100) });
    const keys = [text("3"), text("none"), text("9"), text("3")];
    const valuesOf = ({ results }: Awaited<ReturnType<typeof log.getLatest>>) =>
      results.map(({ record }) => record && new TextDecoder().decode(record.record?.value));

    const first = await log.getLatest({ ...TOPIC, keys });
    assert.deepEqual(valuesOf(first), ["93", undefined, "99", "93"]);
    assert.equal(first.readOffset, 100n);
    await log.produce({ ...TOPIC, records: records(10, 100) });
    assert.deepEqual(valuesOf(await log.getLatest({ ...TOPIC, keys })), [
      "103",
      undefined,
      "109",
      "103",
    ]);
    const { readOffset, topicId } = first;
    const again = await log.getLatest({ ...TOPIC, topicId, keys, readOffset });
    assert.deepEqual([valuesOf(again), again.readOffset], [valuesOf(first), 100n]);
    // What does not fit is left out, and can be asked for.
    const few = await log.getLatest({ ...TOPIC, keys, maxBytes: 1 });
    assert.deepEqual(valuesOf(few), ["103"]);

    const beyond = log.getLatest({ ...TOPIC, keys, readOffset: 111n });
    assert.equal((await failsWith(beyond, "OFFSET_OUT_OF_RANGE"))["nextOffset"], "110");
    const empty = log.getLatest({ ...TOPIC, keys: [text("a"), text("")] });
    assert.deepEqual(await failsWith(empty, "FIELD_INVALID"), { field: "keys[1]" });
    const many = log.getLatest({ ...TOPIC, keys: Array.from({ length: 1001 }, () => text("a")) });
    assert.deepEqual(await failsWith(many, "FIELD_INVALID"), { field: "keys" });
  });
}

test("any server answers by key, and asks the leader where the end matters", async (t) => {
  const { leader, other } = await startPair(t);
  const { log } = other.clients();
  await log.produce({ ...TOPIC, records: records(30) });
  const { results } = await log.getLatest({ ...TOPIC, keys: [text("3"), text("none")] });
  assert.deepEqual(
    results.map(({ record }) => record?.offset),
    [23n, undefined],
  );
  assert.deepEqual(offsetsOf(await log.consume({ ...NEWEST_FIRST, key: text("3") })), [23, 13, 3]);
  assert.equal(leader.topics.topic("default").nextOffset, 30);
});

test("a tail of a key gets what was there and what comes, and confirms the key", async (t) => {
  const server = await startNodeApi(t);
  const { log } = clientsOf(server.port);
  await log.produce({ ...TOPIC, records: records(30) });
  const received: number[] = [];
  let isConfirmed: boolean | undefined;
  const abort = new AbortController();
  for await (const message of log.consumeStream(
    { ...TOPIC, key: text("4") },
    { signal: abort.signal },
  )) {
    isConfirmed ??= message.filtered;
    received.push(...offsetsOf(message));
    if (received.length === 6) break;
    const next = Number(message.highWatermark);
    if (next < 60) await log.produce({ ...TOPIC, records: records(10, next) });
  }
  abort.abort();
  assert.equal(isConfirmed, true);
  assert.deepEqual(received, [4, 14, 24, 34, 44, 54]);
});

test("a tail of a key does not notice that records of other keys are trimmed", async (t) => {
  const { log, topics } = clientsOf((await startNodeApi(t)).port);
  await log.produce({ ...TOPIC, records: records(5) });
  const received: number[] = [];
  for await (const message of log.consumeStream({ ...TOPIC, key: text("4") })) {
    received.push(...offsetsOf(message));
    if (received.length === 2) break;
    await log.produce({ ...TOPIC, records: records(4, 5) });
    await topics.trimTopic({ ...TOPIC, beforeOffset: 9n });
    await log.produce({ ...TOPIC, records: records(6, 9) });
  }
  assert.deepEqual(received, [4, 14]);
});

test("a stream of a key ends when records of other keys reach its end", async (t) => {
  const { log } = clientsOf((await startNodeApi(t)).port);
  await log.produce({ ...TOPIC, records: records(5) });
  const received: number[] = [];
  const range = { ...TOPIC, key: text("4"), endOffset: 8n };
  const heartbeatInterval = { seconds: 60n, nanos: 0 };
  const options = { timeoutMs: 30_000 };
  for await (const message of log.consumeStream({ ...range, heartbeatInterval }, options)) {
    received.push(...offsetsOf(message));
    await log.produce({ ...TOPIC, records: records(4, 5) });
  }
  assert.deepEqual(received, [4]);
});

test("a tail of a key ends with its topic", async (t) => {
  const { log, topics } = clientsOf((await startNodeApi(t)).port);
  await topics.createTopic({ topic: "short" });
  const received: unknown[] = [];
  const tail = (async () => {
    for await (const message of log.consumeStream({ topic: "short", key: text("a") })) {
      received.push(message);
      await topics.deleteTopic({ topic: "short" });
    }
  })();
  await failsWith(tail, "TOPIC_NOT_FOUND");
  assert.equal(received.length, 1);
});

test("a stream from the newest record ends after the oldest", async (t) => {
  const server = await startNodeApi(t);
  const { log } = clientsOf(server.port);
  await log.produce({ ...TOPIC, records: records(3000) });
  const all = await collect(log.consumeStream(NEWEST_FIRST));
  assert.deepEqual(
    offsetsOf(...all),
    Array.from({ length: 3000 }, (_, at) => 2999 - at),
  );
  assert.ok(all.length > 1 && all[0]?.filtered === true);
  const range = { ...NEWEST_FIRST, key: text("5"), endOffset: 2975n };
  assert.deepEqual(offsetsOf(...(await collect(log.consumeStream(range)))), [2995, 2985, 2975]);
  await server.restart();
  const after = clientsOf(server.port).log;
  assert.deepEqual(offsetsOf(...(await collect(after.consumeStream(range)))), [2995, 2985, 2975]);
});

test("GetLatest does not say that a key had no record where compaction may have removed it", async (t) => {
  const { port, topics } = await startApi(t);
  const { log } = clientsOf(port);
  const topic = topics.topic("default");
  await log.produce({ ...TOPIC, records: records(100) });
  topic.compaction = { ...NOT_COMPACTED, pendingBytes: 0, endOffset: 50 };
  const latest = async (key: string, readOffset: bigint) => {
    const { results } = await log.getLatest({ ...TOPIC, keys: [text(key)], readOffset });
    return results[0]?.record?.offset;
  };
  assert.equal(await latest("3", 49n), 43n, "below the point a key has its latest record");
  assert.equal(await latest("none", 50n), undefined);
  await failsWith(latest("none", 49n), "OFFSET_OUT_OF_RANGE");
});

test("a read can require records that no compaction has begun to remove, also if it is forwarded", async (t) => {
  const { leader, other } = await startPair(t);
  await leader.clients().log.produce({ ...TOPIC, records: records(100) });
  leader.topics.topic("default").compaction = { ...NOT_COMPACTED, pendingBytes: 0, endOffset: 80 };
  const from = (value: bigint, requireUncompacted = true) => ({
    ...TOPIC,
    key: text("3"),
    start: { case: "offset", value } as const,
    consistency: ReadConsistency.LINEARIZABLE,
    requireUncompacted,
  });
  for (const { log } of [leader.clients(), other.clients()]) {
    assert.deepEqual(offsetsOf(await log.consume(from(80n))), [83, 93]);
    assert.deepEqual(offsetsOf(await log.consume(from(79n, false))), [83, 93]);
    await failsWith(log.consume(from(79n)), "OFFSET_OUT_OF_RANGE");
    const stream = log.consumeStream({ ...from(0n), endOffset: 100n });
    await failsWith(collect(stream), "OFFSET_OUT_OF_RANGE");
  }
});
