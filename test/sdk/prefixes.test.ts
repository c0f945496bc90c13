// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import {
  connect,
  type Log,
  type LogRecord,
  listKeys,
  type PageOptions,
  type ReadOptions,
  readPage,
  type Topic,
} from "proglog";
import { createAdmin } from "proglog/admin";
import { z } from "zod";
import { partitionOfKey } from "../../src/base/partitions.ts";
import {
  ListKeysRequestSchema,
  ListKeysResponseSchema,
} from "../../src/gen/proglog/v1/log_service_pb.ts";
import { SeededRandom } from "../../src/testing/random.ts";
import { eventually } from "../support/eventually.ts";
import { ignoreStalls } from "../support/stalls.ts";
import { ServerForTests, textsOf, useServer, withFetch } from "./support.ts";

// Goal: reads by prefix, lists of keys and backward pages return exactly their records, and positions from which a tail continues.
// Method: a real server, and the appended records as the model. `fetch` loses responses.

let log: Log;
let server: ServerForTests;
useServer((...given) => {
  [log, server] = given;
});

const LAYOUTS = {
  plain: {},
  keyed: { partitions: 3 },
  chosen: { partitions: 3, partitioning: "client" },
} as const;

const keyPrefix = "ann/";
const keyOf = (record: LogRecord) => new TextDecoder().decode(record.key);
const textOf = (record: LogRecord) => record.text();

/** Appends the values "0", "1" and so on under the keys of two users. */
async function fill(topic: Topic, count: number) {
  const random = new SeededRandom(count);
  const records = Array.from({ length: count }, async (_, at) => {
    const key = `${at % 4 === 3 ? "ben" : "ann"}/${random.safeInteger() % count}`;
    return { key, value: `${at}`, ...(await topic.append({ key, value: `${at}` })) };
  });
  return await Promise.all(records);
}

async function all<T>(records: AsyncIterable<T>): Promise<T[]> {
  const taken: T[] = [];
  for await (const record of records) taken.push(record);
  return taken;
}

/** The texts of all pages. Only the last one may be short, and it is empty only if it is the first. */
async function scroll(topic: Topic, options: PageOptions): Promise<string[]> {
  const texts: string[] = [];
  for (let { before } = options; ;) {
    const { records, older } = await readPage(topic, { ...options, before });
    assert.ok(records.length > 0 || texts.length === 0);
    texts.push(...records.map(textOf));
    if (older === undefined) return texts;
    assert.equal(records.length, options.limit);
    before = older;
  }
}

/** What a tail returns until it has caught up. */
async function backlogOf(topic: Topic, options: ReadOptions): Promise<LogRecord[]> {
  const stop = new AbortController();
  const records: LogRecord[] = [];
  const tail = { ...options, follow: true, signal: stop.signal, onCaughtUp: () => stop.abort() };
  await assert.rejects(
    async () => {
      for await (const record of topic.read(tail)) records.push(record);
    },
    { name: "AbortError" },
  );
  return records;
}

for (const [layout, settings] of Object.entries(LAYOUTS)) {
  const open = (name: string) =>
    log.createTopic(`${name}-${layout}`, { ...settings, prefixDelimiter: "/" });

  test(`a ${layout} topic is read by prefix in both directions`, async (t) => {
    ignoreStalls(t);
    const topic = await open("read");
    const empty = await readPage(topic, { keyPrefix });
    assert.deepEqual([empty.records, empty.older], [[], undefined]);
    assert.deepEqual(await backlogOf(topic, { keyPrefix }), []);
    const appended = await fill(topic, 80);
    const whole = await all(topic.read());
    const own = whole.filter((record) => keyOf(record).startsWith(keyPrefix));
    const texts = own.map(textOf);
    assert.equal(texts.length, 60);
    assert.deepEqual(await textsOf(topic.read({ keyPrefix })), texts);
    assert.deepEqual(await textsOf(topic.read({ keyPrefix, from: -7 })), texts.slice(-7));
    const from = own[9]?.cursor ?? "";
    assert.deepEqual(await textsOf(topic.read({ keyPrefix, from })), texts.slice(10));
    for (const [start, first] of [
      ["start", 0],
      [empty.cursor, 0],
      [from, 10],
      [-7, 53],
      ["end", 60],
    ] as const) {
      const backlog = await backlogOf(topic, { keyPrefix, from: start });
      assert.deepEqual(backlog.map(textOf), texts.slice(first), `from ${start}`);
    }

    for (const limit of [7, 30, 60, 1_000])
      assert.deepEqual(await scroll(topic, { keyPrefix, limit }), texts.toReversed());
    assert.deepEqual(await scroll(topic, { limit: 25 }), whole.map(textOf).reverse());
    assert.deepEqual(
      await scroll(topic, { keyPrefix, limit: 4, before: from }),
      texts.slice(0, 10).reverse(),
    );
    const { key = "" } =
      appended.find((one, at) => appended.findIndex((other) => other.key === one.key) < at) ?? {};
    const ofKey = whole
      .filter((record) => keyOf(record) === key)
      .map(textOf)
      .reverse();
    assert.deepEqual(await scroll(topic, { key, limit: 1 }), ofKey);
    assert.deepEqual(await scroll(topic, { key, limit: 1, before: whole.at(-1)?.cursor }), ofKey);
    const inFirst = own.filter(({ partition = 0, offset }) => partition === 0 && offset < 12);
    assert.deepEqual(
      await scroll(topic, { keyPrefix, partition: 0, before: 12, limit: 5 }),
      inFirst.map(textOf).reverse(),
    );

    const { cursor } = await readPage(topic, { keyPrefix, limit: 1 });
    await topic.appendAll(["ann", "ann/new", "ben/new"].map((key) => ({ key, value: key })));
    assert.deepEqual(await textsOf(topic.read({ keyPrefix, from: cursor })), ["ann/new"]);
  });

  test(`the list of a ${layout} topic is a snapshot, from which a tail continues`, async (t) => {
    ignoreStalls(t);
    const topic = await open("list");
    await fill(topic, 400);
    const [{ key: deleted } = assert.fail()] = await all(topic.read({ keyPrefix, from: -1 }));
    await topic.append({ key: deleted, isDeletion: true });
    const newestFirst = (await all(topic.read({ keyPrefix }))).reverse();
    const expected = newestFirst.filter(
      (record, at) =>
        !record.isDeletion &&
        newestFirst.findIndex((other) => keyOf(other) === keyOf(record)) === at,
    );
    const list = await listKeys(topic, { keyPrefix });
    const oldest = expected.at(-1) ?? assert.fail();
    await topic.append({ key: oldest.key, value: "changed" });
    const texts: string[] = [];
    for await (const record of list) if (texts.push(record.text()) === 5) break;
    texts.push(...(await textsOf(list)));
    assert.deepEqual(texts, expected.map(textOf));
    assert.deepEqual((await backlogOf(topic, { keyPrefix, from: list.cursor })).map(textOf), [
      "changed",
    ]);

    const bare = await all(await listKeys(topic, { omitValues: true, partition: 0 }));
    assert.ok(bare.some((record) => keyOf(record).startsWith("ben/")));
    assert.ok(bare.every(({ value, partition = 0 }) => value.length === 0 && partition === 0));
    const none = await listKeys(topic, { keyPrefix: "cem/" });
    assert.deepEqual(await all(none), []);
    await topic.append({ key: "cem/1", value: "first" });
    assert.deepEqual(await textsOf(topic.read({ keyPrefix: "cem/", from: none.cursor })), [
      "first",
    ]);
  });

  test(`positions in a ${layout} topic are refused after it was created again`, async () => {
    const topic = await open("again");
    await fill(topic, 400);
    const list = await listKeys(topic);
    const { older: before } = await readPage(topic, { limit: 1 });
    await createAdmin(log).deleteTopic(topic.name);
    await fill(await open("again"), 400);
    const replaced = { reason: "TOPIC_REPLACED" };
    await assert.rejects(all(list), replaced);
    await assert.rejects(readPage(topic, { before }), replaced);
    await assert.rejects(all(topic.read({ keyPrefix, from: list.cursor })), replaced);
  });
}

test("lost responses and empty pages change no result", async () => {
  const topic = await log.createTopic("lossy", { partitions: 2 });
  await fill(topic, 200);
  const read = async () => [
    await textsOf(await listKeys(topic, { keyPrefix })),
    await scroll(topic, { keyPrefix, limit: 100 }),
  ];
  const expected = await read();
  const seen = new Map<string, number>();
  const lossy: Parameters<typeof withFetch>[0] = async (real, url, init) => {
    const body = init.body as Uint8Array;
    const count = seen.get(`${body}`) ?? 0;
    seen.set(`${body}`, count + 1);
    const response = await real(url, init);
    const { pageToken = "" } = url.endsWith("/ListKeys")
      ? fromBinary(ListKeysRequestSchema, body)
      : {};
    if (pageToken !== "" && count === 1) {
      const page = fromBinary(ListKeysResponseSchema, new Uint8Array(await response.arrayBuffer()));
      const empty = create(ListKeysResponseSchema, {
        ...page,
        records: [],
        nextPageToken: pageToken,
      });
      return new Response(toBinary(ListKeysResponseSchema, empty), response);
    }
    if (count > 0 || !response.ok) return response;
    await response.arrayBuffer();
    return Response.json({ code: "unavailable" }, { status: 503 });
  };
  assert.deepEqual(await withFetch(lossy, read), expected);
});

test("a tail has caught up only when every partition has, and says so once", async () => {
  const topic = await log.createTopic("waiting", LAYOUTS.keyed);
  const keys = Array.from({ length: 20 }, (_, at) => `ann/${at}`);
  for (const partition of [0, 1, 2]) {
    const key = keys.find((one) => partitionOfKey(Buffer.from(one), 3) === partition) as string;
    await topic.append({ key, value: `${partition}` });
  }
  const events: string[] = [];
  const failing: Parameters<typeof withFetch>[0] = async (real, url, init) =>
    events.length < 2 &&
    Buffer.from(init.body as Uint8Array).includes("waiting~1") &&
    url.endsWith("/Consume")
      ? Response.json({ code: "unavailable" }, { status: 503 })
      : await real(url, init);
  const onCaughtUp = async () => {
    events.push("caught up");
    await topic.append({ key: "ann/1", value: "later" });
  };
  await withFetch(failing, async () => {
    for await (const record of topic.read({ keyPrefix, follow: true, onCaughtUp }))
      if (events.push(record.text()) === 5) break;
  });
  assert.deepEqual(events, ["0", "2", "1", "caught up", "later"]);

  const failure = new Error("of the callback");
  await assert.rejects(all(topic.read({ onCaughtUp: () => Promise.reject(failure) })), failure);
});

for (const partitions of [1, 2]) {
  test(`lists and pages continue when a topic grows from ${partitions} to 4 partitions`, async () => {
    const topic = await log.createTopic(
      `grown-${partitions}`,
      partitions > 1 ? { partitions, partitioning: "client" } : {},
    );
    await fill(topic, 400);
    const keys = await textsOf(await listKeys(topic));
    const texts = await scroll(topic, { limit: 1_000 });
    const list = await listKeys(topic);
    const { older: before, cursor } = await readPage(topic, { limit: 10 });
    await createAdmin(log).addPartitions(topic.name, 4, { partitioning: "client" });
    await log.topic(`${topic.name}~3`).append({ key: "ann/new", value: "new" });
    assert.deepEqual(await textsOf(list), keys);
    assert.deepEqual(await scroll(topic, { before, limit: 150 }), texts.slice(10));
    for (const from of [cursor, list.cursor])
      assert.deepEqual((await backlogOf(topic, { keyPrefix, from })).map(textOf), ["new"]);
  });
}

test("pages end at trimmed records, and a deleted key has only its tombstone", async () => {
  const admin = createAdmin(log);
  const topic = await log.createTopic("erased", { eraseDeletedKeys: true });
  await topic.appendAll(["a", "b", "a", "b", "a", "b"].map((key, at) => ({ key, value: `${at}` })));
  const { older: before } = await readPage(topic, { limit: 5 });
  await admin.trimTopic("erased", 2);
  assert.deepEqual(await scroll(topic, { before }), []);
  assert.deepEqual(await scroll(topic, { limit: 2 }), ["5", "4", "3", "2"]);
  await topic.append({ key: "a", isDeletion: true });
  const { records, older } = await readPage(topic, { key: "a", limit: 1 });
  assert.deepEqual([records.map(({ isDeletion }) => isDeletion), older], [[true], undefined]);
  assert.deepEqual(await scroll(topic, { key: "a", before: 5 }), []);
  assert.deepEqual(await scroll(topic, { key: "b", limit: 1 }), ["5", "3"]);
  const { dueTime, ...erasure } = await eventually("the count of tombstones", async () => {
    const { keyErasure } = await admin.getTopic("erased");
    return keyErasure?.waitingTombstones === 1 ? keyErasure : undefined;
  });
  assert.ok(dueTime instanceof Date);
  assert.deepEqual(erasure, {
    erasedOffset: 0,
    waitingTombstones: 1,
    waitingFor: "due-time",
    rewritingServers: [],
  });
});

test("prefixes are bytes, and a schema applies to lists and pages", async () => {
  const topic = await log.createTopic("typed", { schema: z.number() });
  const keys = [
    [0xff, 0, 1],
    [0xff, 0],
    [0xff, 1],
  ].map((bytes) => Uint8Array.from(bytes));
  await log
    .topic("typed")
    .appendAll(keys.map((key, at) => ({ key, value: at === 1 ? "wrong" : at })));
  const options = { keyPrefix: Uint8Array.of(0xff, 0) };
  await assert.rejects(readPage(topic, options), { name: "SchemaError" });
  await assert.rejects(all(await listKeys(topic, options)), { name: "SchemaError" });
  const skipping = { ...options, onInvalid() {} };
  assert.deepEqual(
    (await readPage(topic, { ...skipping, limit: 1 })).records.map(({ data }) => data),
    [0],
  );
  assert.deepEqual(
    (await all(await listKeys(topic, skipping))).map(({ data }) => data),
    [0],
  );
  const bare = await all(await listKeys(topic, { ...options, omitValues: true }));
  assert.deepEqual(
    bare.map(({ key }) => [...key]),
    [
      [0xff, 0],
      [0xff, 0, 1],
    ],
  );
});

test("wrong options are refused, and a signal or `close` cancels", async () => {
  const own = connect(server.address);
  const topic = await own.createTopic("refusals", { partitions: 2 });
  await fill(topic, 8);
  const wrong = [{ keyPrefix: "" }, { keyPrefix, key: "a" }, { keyPrefix: null as never }];
  for (const options of wrong) await assert.rejects(topic.read(options).next(), TypeError);
  for (const options of [
    ...wrong,
    { limit: 0 },
    { limit: 1_001 },
    { before: -1 },
    { before: 2 ** 53 },
    { before: "end" },
    { before: "czzzzzzzzzzz-1" },
  ])
    await assert.rejects(readPage(topic, options), TypeError);
  await assert.rejects(listKeys(topic, { keyPrefix: "" }), TypeError);
  const notATopic = { name: "TypeError", message: /the result of createTopic or topic/ };
  await assert.rejects(listKeys("refusals" as never), notATopic);
  await assert.rejects(readPage(undefined as never), notATopic);
  // These must not select every key.
  for (const options of [keyPrefix, [keyPrefix], { prefix: keyPrefix }] as never[]) {
    await assert.rejects(listKeys(topic, options), TypeError);
    await assert.rejects(readPage(topic, options), TypeError);
  }
  await assert.rejects(listKeys(topic, { key: keyPrefix } as never), /Did you mean "keyPrefix"/);
  await assert.rejects(readPage(topic, { before: 1 }), { reason: "PARTITION_REQUIRED" });
  await assert.rejects(readPage(topic, { before: 99, partition: 1 }), {
    reason: "OFFSET_OUT_OF_RANGE",
  });
  const { cursor } = await listKeys(topic, { partition: 1 });
  await assert.rejects(readPage(topic, { before: cursor }), { reason: "PARTITION_REQUIRED" });
  await assert.rejects(listKeys(topic, { partition: 2 }), { reason: "TOPIC_NOT_FOUND" });

  const reason = new Error("stopped");
  for (const call of [listKeys, readPage]) {
    const stop = new AbortController();
    const aborting: Parameters<typeof withFetch>[0] = (real, url, init) => {
      stop.abort(reason);
      return real(url, init);
    };
    await assert.rejects(
      withFetch<unknown>(aborting, () => call(topic, { signal: stop.signal })),
      reason,
    );
  }
  const list = await listKeys(topic);
  await own.close();
  await assert.rejects(all(list), { code: "canceled" });
});

test("a grant on keys allows only its prefix, and a list continues with new credentials", async (t) => {
  const closed = await ServerForTests.start();
  const owner = connect(closed.address, { token: await closed.adminToken() });
  t.after(() => owner.close().then(() => closed.stop()));
  const admin = createAdmin(owner);
  await fill(await owner.createTopic("chats", { partitions: 2, prefixDelimiter: "/" }), 400);
  const grants = [{ actions: ["read"], topic: "chats", key: "ann/*" }] as const;
  let token = (await admin.createToken("first", { grants })).secret;
  const user = connect(closed.address, { token: () => token });
  const topic = user.topic("chats");
  for (const options of [{}, { keyPrefix: "ann" }, { keyPrefix: "ben/" }]) {
    for (const call of [
      () => listKeys(topic, options),
      () => readPage(topic, options),
      () => topic.read({ ...options, follow: true }).next(),
    ])
      await assert.rejects(call(), { reason: "ACCESS_DENIED" });
  }
  assert.equal((await scroll(topic, { keyPrefix, limit: 200 })).length, 300);
  assert.equal((await backlogOf(topic, { keyPrefix })).length, 300);
  const expected = await textsOf(await listKeys(topic, { keyPrefix }));
  const list = await listKeys(topic, { keyPrefix });
  await admin.revokeToken("first");
  const texts: string[] = [];
  const resume = async () => {
    for await (const record of list) texts.push(record.text());
  };
  await assert.rejects(resume(), { code: "unauthenticated" });
  token = (await admin.createToken("second", { grants })).secret;
  await resume();
  assert.deepEqual(texts, expected);
  await user.close();
});
