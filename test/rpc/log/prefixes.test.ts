// @tiers fast ci release
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import type { ConsumedRecord } from "../../../src/gen/proglog/v1/record_pb.ts";
import { ReadDirection } from "../../../src/gen/proglog/v1/record_pb.ts";
import { KeyIndexMode } from "../../../src/gen/proglog/v1/topic_service_pb.ts";
import { PAGE_BYTES_MAX } from "../../../src/service/log/key-page.ts";
import { KeyedRun } from "../../../src/topics/keys/keyed-run.ts";
import { clientsOf, failsWith, text, WAYS } from "../../support/in-process/api.ts";
import { startNodeApi } from "../../support/in-process/node-api.ts";
import { integerFrom, makeRandom, seedsFromEnv } from "../../support/prng.ts";
import { shareOfTier } from "../../support/tier.ts";

// Goal: reads by prefix and lists of keys return what a filter of the whole topic would.

type Log = ReturnType<typeof clientsOf>["log"];

const topic = "chat";
const SMALL_FILES = { keyFileRecords: 16, recentBytesMax: 0, topicRecentBytesMax: 0 };

const record = (key: string, value?: string) =>
  value === undefined ? { key: text(key), deletion: true } : { key: text(key), value: text(value) };

const offsetsOf = (records: readonly ConsumedRecord[]) =>
  records.map(({ offset }) => Number(offset));
const keysOf = (records: readonly ConsumedRecord[]) =>
  records.map((one) => Buffer.from(one.record?.key ?? []).toString());

const byPrefix = (prefix: string) => ({ topic, key: text(prefix), keyIsPrefix: prefix !== "" });

async function readAll(log: Log, prefix: string, isNewestFirst: boolean, maxRecords: number) {
  const direction = isNewestFirst ? ReadDirection.NEWEST_FIRST : ReadDirection.UNSPECIFIED;
  const request = { ...byPrefix(prefix), direction, maxRecords };
  const found: ConsumedRecord[] = [];
  for (let page = await log.consume(request); ;) {
    assert.equal(page.filteredByPrefix === true, prefix !== "");
    found.push(...page.records);
    if (page.resumeOffset === (isNewestFirst ? 0n : page.highWatermark)) return found;
    page = await log.consume({ ...request, start: { case: "offset", value: page.resumeOffset } });
  }
}

async function listAll(log: Log, prefix: string, pageSize: number, between = async () => {}) {
  const found: ConsumedRecord[] = [];
  const readOffsets = new Set<bigint>();
  for (let pageToken = ""; ; await between()) {
    const page = await log.listKeys({ topic, keyPrefix: text(prefix), pageSize, pageToken });
    assert.ok(page.records.length <= pageSize);
    found.push(...page.records);
    readOffsets.add(page.readOffset);
    pageToken = page.nextPageToken;
    if (pageToken === "") return { found, readOffsets: [...readOffsets] };
  }
}

for (const seed of shareOfTier(seedsFromEnv(6))) {
  test(`prefixes and lists agree with a filter while the settings change (seed ${seed})`, async (t) => {
    const server = await startNodeApi(t, {}, SMALL_FILES);
    let { log, topics } = clientsOf(server.port);
    const erases = seed % 3 !== 0;
    await topics.createTopic({ topic, settings: erases ? {} : { eraseDeletedKeys: false } });
    const random = makeRandom(seed);
    const pick = <T>(items: readonly T[]) => items[integerFrom(random, 0, items.length - 1)] as T;
    const word = (max: number) =>
      Array.from({ length: integerFrom(random, 0, max) }, () =>
        pick(["a", "b", "/", "/", ":"]),
      ).join("");
    const written: { key: string; isDeleted: boolean }[] = [];
    const append = async (count: number) => {
      const some = Array.from({ length: count }, () => ({
        key: word(7),
        isDeleted: random() < 0.2,
      }));
      for (const one of some) one.isDeleted &&= one.key !== "";
      await log.produce({
        topic,
        records: some.map(({ key, isDeleted }) => record(key, isDeleted ? undefined : "v")),
      });
      written.push(...some);
    };
    for (let round = 0; round < 8; round += 1) {
      await append(40);
      const keyIndex = pick([KeyIndexMode.AUTO, KeyIndexMode.AUTO, KeyIndexMode.OFF]);
      const settings = { prefixDelimiter: pick(["/", "/", ":", ""]), keyIndex };
      await topics.updateTopic({ topic, settings });
      if (round === 5) {
        await server.restart();
        ({ log, topics } = clientsOf(server.port));
      }
      for (let reads = 0; reads < 4; reads += 1) {
        const prefix = pick(written).key.slice(0, integerFrom(random, 1, 6));
        const isHidden = (key: string, offset: number) =>
          erases && written.findLastIndex((one) => one.isDeleted && one.key === key) > offset;
        const all = written.flatMap(({ key }, offset) =>
          key.startsWith(prefix) && !(prefix !== "" && isHidden(key, offset)) ? offset : [],
        );
        const size = pick([2, 7, 100]);
        assert.deepEqual(offsetsOf(await readAll(log, prefix, false, size)), all, prefix);
        assert.deepEqual(
          offsetsOf(await readAll(log, prefix, true, size)),
          all.toReversed(),
          prefix,
        );
        const last = await log.consume({
          ...byPrefix(prefix),
          start: { case: "lastRecords", value: 3n },
        });
        assert.deepEqual(offsetsOf(last.records), all.slice(-3), prefix);

        const latest = new Map(all.map((offset) => [written[offset]?.key, offset]));
        latest.delete("");
        const live = [...latest.values()].filter((offset) => !written[offset]?.isDeleted);
        const readOffset = BigInt(written.length);
        const { found, readOffsets } = await listAll(log, prefix, 4 * size, () => append(2));
        // A later page omits a key that was deleted meanwhile.
        const listed = offsetsOf(found);
        const isWanted = (offset: number) =>
          listed.includes(offset) || !isHidden(written[offset]?.key ?? "", offset);
        assert.deepEqual(
          listed,
          live.filter(isWanted).sort((one, other) => other - one),
          prefix,
        );
        assert.deepEqual(readOffsets, [readOffset]);
      }
    }
  });
}

for (const way of WAYS) {
  test(`a list can omit the values, and a tail continues it (${way.name})`, async (t) => {
    const server = await startNodeApi(t);
    const { log, topics } = clientsOf(server.port, way);
    await topics.createTopic({ topic, settings: { prefixDelimiter: "/" } });
    const headers = [{ name: "h", value: text("kept") }];
    const rooms = [
      record("ann/1", "a"),
      { ...record("ann/2", "b"), headers },
      record("anna/1", "c"),
    ];
    await log.produce({ topic, records: [...rooms, record("ann/3", "d"), record("ann/3")] });

    const list = await log.listKeys({ topic, keyPrefix: text("ann/"), omitValues: true });
    assert.deepEqual([keysOf(list.records), list.nextPageToken], [["ann/2", "ann/1"], ""]);
    const [newest] = list.records;
    assert.deepEqual([newest?.record?.value.length, newest?.record?.headers.length], [0, 1]);

    const start = { case: "offset", value: list.readOffset } as const;
    const seen: string[] = [];
    for await (const { records, filteredByPrefix } of log.consumeStream({
      ...byPrefix("ann/"),
      start,
    })) {
      if (filteredByPrefix)
        await log.produce({ topic, records: [record("bob/1", "e"), record("ann/4", "f")] });
      seen.push(...keysOf(records));
      if (seen.length > 0) break;
    }
    assert.deepEqual(seen, ["ann/4"]);
  });
}

test("a waiting tail continues when the delimiter changes", async (t) => {
  const server = await startNodeApi(t);
  const { log, topics } = clientsOf(server.port);
  await topics.createTopic({ topic, settings: { prefixDelimiter: "/" } });
  const delimiters = [":", "", "/"];
  const seen: string[] = [];
  for await (const { records } of log.consumeStream(byPrefix("a/b:"))) {
    seen.push(...keysOf(records));
    const prefixDelimiter = delimiters[seen.length];
    if (prefixDelimiter === undefined) break;
    await topics.updateTopic({ topic, settings: { prefixDelimiter } });
    await log.produce({ topic, records: [record("a/c", "x"), record(`a/b:${seen.length}`, "x")] });
  }
  assert.deepEqual(seen, ["a/b:0", "a/b:1", "a/b:2"]);
});

test("a tail whose last message was full says at once that it has caught up", async (t) => {
  const server = await startNodeApi(t);
  const { log, topics } = clientsOf(server.port);
  await topics.createTopic({ topic, settings: { prefixDelimiter: "/" } });
  const mine = Array.from({ length: 1_000 }, () => record("ann/1", "x"));
  await log.produce({ topic, records: [...mine, record("bob/1", "x")] });
  // No heartbeat comes within the time of a test.
  const heartbeatInterval = { seconds: 60n };
  const positions: bigint[] = [];
  for await (const { resumeOffset, highWatermark } of log.consumeStream(
    { ...byPrefix("ann/"), heartbeatInterval },
    { timeoutMs: 50_000 },
  )) {
    positions.push(resumeOffset);
    if (resumeOffset === highWatermark) break;
  }
  assert.deepEqual(positions.slice(-2), [1_000n, 1_001n]);
});

test("a list passes a key with very many records without reading them", async (t) => {
  const server = await startNodeApi(t);
  const { log, topics } = clientsOf(server.port);
  await topics.createTopic({ topic });
  const busy = Array.from({ length: 5_000 }, () => record("ann/busy", "x"));
  await log.produce({ topic, records: [record("ann/old", "x"), ...busy, record("ann/new", "x")] });
  const reads = t.mock.method(KeyedRun.prototype, "add");
  const { found } = await listAll(log, "ann/", 3);
  assert.deepEqual(keysOf(found), ["ann/new", "ann/busy", "ann/old"]);
  const runs = reads.mock.calls.map(({ arguments: [run] }) => run.count);
  assert.equal(
    runs.reduce((sum, count) => sum + count),
    3,
  );
});

test("a list limits its page size, and refuses an invalid request", async (t) => {
  const server = await startNodeApi(t);
  const { log, topics } = clientsOf(server.port);
  await topics.createTopic({ topic });
  await log.produce({
    topic,
    records: Array.from({ length: 1_001 }, (_, at) => record(`${at}`, "")),
  });
  for (const [pageSize, count] of [
    [0, 100],
    [2 ** 31 - 1, 1_000],
  ] as const) {
    const { records, nextPageToken } = await log.listKeys({ topic, pageSize });
    assert.ok(records.length <= count && nextPageToken !== "");
  }
  const longest = new Uint8Array(1_024);
  assert.deepEqual((await log.listKeys({ topic, keyPrefix: longest })).records, []);
  const keyPrefix = new Uint8Array(longest.length + 1);
  for (const fields of [{ pageSize: -1 }, { keyPrefix }, { pageToken: "?" }, { pageToken: "AAAA" }])
    await failsWith(log.listKeys({ topic, ...fields }), "FIELD_INVALID");

  // A record that exceeds the size of a page gets a page of its own.
  const large = "x".repeat(PAGE_BYTES_MAX + 1);
  await log.produce({ topic, records: [record("large/1", large), record("large/2", large)] });
  const first = await log.listKeys({ topic, keyPrefix: text("large/") });
  assert.deepEqual(keysOf(first.records), ["large/2"]);
  assert.deepEqual(keysOf((await listAll(log, "large/", 10)).found), ["large/2", "large/1"]);
});

test("invalid delimiters and page tokens are refused", async (t) => {
  const server = await startNodeApi(t);
  const { log, topics } = clientsOf(server.port);
  for (const prefixDelimiter of ["//", "é", "\n"])
    await failsWith(
      topics.createTopic({ topic, settings: { prefixDelimiter } }),
      "SETTING_INVALID",
    );
  // Only the CLI has this word for no delimiter.
  const settings = { prefixDelimiter: "none" };
  await assert.rejects(topics.createTopic({ topic, settings }), /or an empty string, got "none"/);
  await topics.createTopic({ topic });
  await log.produce({ topic, records: [record("a", "1"), record("ab", "2")] });
  const { nextPageToken: pageToken } = await log.listKeys({ topic, pageSize: 1 });
  await failsWith(log.listKeys({ topic, pageToken, keyPrefix: text("a") }), "FIELD_INVALID");
  await topics.deleteTopic({ topic });
  await topics.createTopic({ topic });
  await failsWith(log.listKeys({ topic, pageToken }), "TOPIC_REPLACED");

  await topics.createTopic({ topic: "wide", settings: { partitions: 2 } });
  assert.equal((await log.listKeys({ topic: "wide" })).partition, undefined);
  assert.equal((await log.listKeys({ topic: "wide~1" })).partition, 1);
});
