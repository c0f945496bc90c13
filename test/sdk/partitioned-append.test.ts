// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, type Log, type LogError, type LogRecord, type Topic } from "proglog";
import { type Admin, createAdmin } from "proglog/admin";
import { resumeStream, writeStream } from "proglog/streams";
import { partitionOfId, partitionOfKey } from "../../src/base/partitions.ts";
import { CLOCK } from "../../src/sdk/clock.ts";
import type { Connected } from "../../src/sdk/connected.ts";
import { connect as connectSource } from "../../src/sdk/index.ts";
import { readFromCursor } from "../../src/sdk/outbox/partitions.ts";
import { startSending, toKept } from "../../src/sdk/outbox/sender.ts";
import type { KeptBatch, OutboxStore } from "../../src/sdk/outbox/store.ts";
import { type ServerForTests, textsOf, useServer, withFetch } from "./support.ts";

// Goal: appends to a partitioned topic arrive once, in their partition and in order per key, whatever one partition does.
// Method: a real server. `fetch` loses responses, and refuses the calls for one partition.

let log: Log;
let admin: Admin;
let server: ServerForTests;
useServer((...given) => {
  [log, server] = given;
  admin = createAdmin(log);
});

async function create(name: string, partitions: number, partitioning: "key" | "client" = "key") {
  await admin.createTopic(name, { partitions, partitioning });
  return log.topic(name);
}

const partitionOf = (key: string, count: number) => partitionOfKey(Buffer.from(key), count);
const range = (length: number) => Array.from({ length }, (_, at) => at);
const numbered = (count: number, first = 0) =>
  range(count).map((at) => ({ key: `k${at % 10}`, value: first + at }));

/** The first of the keys k0, k1, ... that belongs to a partition. */
function keyIn(partition: number, count: number): string {
  return `k${range(100).find((at) => partitionOf(`k${at}`, count) === partition)}`;
}

/** Checks that a topic has the numbers from `first` on, each once, in its key's partition and in order per key. */
async function assertNumbered(topic: Topic, partitionCount: number, count: number, first = 0) {
  const last = new Map<string, number>();
  const values: number[] = [];
  for await (const record of topic.read()) {
    const [key, value] = [Buffer.from(record.key).toString(), record.json<number>()];
    assert.equal(record.partition ?? 0, partitionOf(key, partitionCount));
    assert.ok(value > (last.get(key) ?? -1), `${value} is out of order`);
    last.set(key, value);
    values.push(value - first);
  }
  assert.deepEqual(
    values.sort((one, other) => one - other),
    range(count),
  );
}

const names = (init: RequestInit, name: string) =>
  Buffer.from(init.body as Uint8Array).includes(name);

/** The response of a server that finds no leader. */
function noQuorum(): Response {
  const value = Buffer.from("\n\tNO_QUORUM").toString("base64");
  const error = {
    code: "unavailable",
    message: "no leader",
    details: [{ type: "google.rpc.ErrorInfo", value }],
  };
  return Response.json(error, { status: 503 });
}

/** Loses the response to every second append. */
function lossy() {
  let count = 0;
  return async (real: typeof fetch, url: string, init: RequestInit) => {
    const response = await real(url, init);
    count += Number(url.endsWith("/Produce"));
    if (url.endsWith("/Produce") && count % 2 === 1) throw new TypeError("lost");
    return response;
  };
}

test("appends go to the partition of their key or ID once, also when responses are lost", async () => {
  const topic = await create(`_Wide.${"x".repeat(243)}`, 4);
  await withFetch(lossy(), async () => {
    const results = await Promise.all(numbered(40).map((record) => topic.append(record)));
    assert.deepEqual(
      results.map(({ partition }) => partition),
      numbered(40).map(({ key }) => partitionOf(key, 4)),
    );
    const { count, firstOffset, partitions = [] } = await topic.appendAll(numbered(12_000, 40));
    assert.deepEqual([count, firstOffset], [12_000, undefined]);
    assert.equal(
      partitions.reduce((sum, one) => sum + one.lastOffset - one.firstOffset + 1, 0),
      count,
    );
  });
  await assertNumbered(topic, 4, 12_040);
  const identified = range(8).map((at) => ({ value: at, id: `id-${at}` }));
  assert.equal((await topic.appendAll(identified)).count, 8);
  for (const record of identified) {
    const { partition, isDuplicate } = await topic.append(record);
    assert.deepEqual([partition, isDuplicate], [partitionOfId(record.id, 4), true]);
  }
  assert.equal((await topic.appendAll(identified)).duplicateCount, 8);
});

test("records without a key are spread by batch, and close waits for all partitions", async () => {
  await create("spread", 3);
  const client = connect(server.address);
  const topic = client.topic("spread");
  for (const partition of range(3)) await topic.append("first", { partition });
  const used: unknown[] = [];
  for (const _ of range(3)) {
    const [one, other] = await Promise.all([topic.append("a"), topic.append("b")]);
    assert.equal(one.partition, other.partition);
    used.push(one.partition);
  }
  assert.deepEqual(used.sort(), [0, 1, 2]);
  let doneCount = 0;
  for (const record of numbered(10)) void topic.append(record).then(() => (doneCount += 1));
  await client.close();
  assert.equal(doneCount, 10);
});

test("a partition without a leader fails only its own keys, and its error names it", async () => {
  await create("partly", 3);
  let aheadMs = 0;
  const send = async (url: string, init: RequestInit) =>
    names(init, "partly~1") ? noQuorum() : fetch(url, init);
  const clock = { ...CLOCK, monotonicMs: () => CLOCK.monotonicMs() + aheadMs };
  const client = connectSource(server.address, { timeoutMs: 1_000_000 }, send, clock);
  const topic = client.topic("partly");
  const stuck = topic.append({ key: keyIn(1, 3), value: 0 });
  const all = topic.appendAll([0, 1, 2].map((at) => ({ key: keyIn(at, 3), value: 0 })));
  while ((await topic.latest([keyIn(0, 3)]))[0] === undefined);
  for (const _ of range(6)) assert.notEqual((await topic.append("any")).partition, 1);
  for (const at of [0, 2]) await topic.append({ key: keyIn(at, 3), value: 0 });
  aheadMs = 2_000_000;
  await assert.rejects(stuck, { message: /partition 1 of topic "partly"/, mayBeDone: false });
  await assert.rejects(all, { reason: "NO_QUORUM", appendedCount: 1, mayBeDone: true });
  await client.close();
});

test("records without a key leave a partition that fails, and return when it works", async () => {
  await create("leaving", 2);
  let [isDown, aheadMs] = [false, 0];
  const send = async (url: string, init: RequestInit) =>
    isDown && names(init, "leaving~1") ? noQuorum() : fetch(url, init);
  const clock = { ...CLOCK, monotonicMs: () => CLOCK.monotonicMs() + aheadMs };
  const client = connectSource(server.address, {}, send, clock);
  const topic = client.topic("leaving");
  for (const partition of [0, 1]) await topic.append("first", { partition });
  isDown = true;
  for (const _ of range(3)) assert.equal((await topic.append("any")).partition, 0);
  assert.equal((await textsOf(log.topic("leaving").read())).length, 5);
  [isDown, aheadMs] = [false, 5_000];
  while ((await topic.append("any")).partition === 0);
  await client.close();
});

test("a partition catches up in large batches when append and appendAll have waited together", async () => {
  await create("behind", 2);
  const released = Promise.withResolvers<void>();
  let [callCount, aheadMs] = [0, 0];
  const send = async (url: string, init: RequestInit) => {
    if (names(init, "behind~1") && url.endsWith("/Produce")) {
      callCount += 1;
      await released.promise;
    }
    return fetch(url, init);
  };
  const clock = { ...CLOCK, monotonicMs: () => CLOCK.monotonicMs() + aheadMs };
  const client = connectSource(server.address, { timeoutMs: 1_000_000 }, send, clock);
  const topic = client.topic("behind");
  const [working, held] = [
    { key: keyIn(0, 2), value: 0 },
    { key: keyIn(1, 2), value: 0 },
  ];
  await topic.appendAll([working]);
  const appends: Promise<unknown>[] = [];
  await topic.appendAll(
    (async function* () {
      for (const _ of range(10)) {
        appends.push(topic.append(held));
        yield held;
        await topic.append(working);
      }
      aheadMs = 200_000;
      yield working;
      while ((await textsOf(log.topic("behind").read({ partition: 0 }))).length < 12);
      await topic.append(working);
      released.resolve();
    })(),
  );
  await Promise.all(appends);
  assert.ok(callCount <= 3, `${callCount} calls`);
  await client.close();
});

test("the buffer of pending appends is one for all partitions", async () => {
  const topic = await create("bounded", 8);
  await topic.append("first");
  const released = Promise.withResolvers<void>();
  await withFetch(
    async () => released.promise.then(() => Response.json({ code: "internal" }, { status: 500 })),
    async () => {
      const value = new Uint8Array(1_000_000);
      const codes: string[] = [];
      const appends: Promise<unknown>[] = [];
      for (const at of range(70)) {
        appends.push(
          topic
            .append({ value }, { partition: at % 8 })
            .catch((error: LogError) => codes.push(error.code)),
        );
        await new Promise((resolve) => setImmediate(resolve));
      }
      assert.deepEqual(
        codes,
        range(3).map(() => "resource_exhausted"),
      );
      released.resolve();
      await Promise.all(appends);
    },
  );
  await topic.append({ value: new Uint8Array(1_000_000) });
});

test("conditions, latest and transact work within one partition, and are refused across several", async () => {
  const topic = await create("atomic", 3);
  const [key, other] = [keyIn(0, 3), keyIn(1, 3)];
  await assert.rejects(topic.append({ key, value: 0 }, { ifNextOffset: 0 }), {
    reason: "PARTITION_REQUIRED",
  });
  const [first, wrong] = [0, 1].map((partition) =>
    topic.append({ key, value: 0 }, { ifNextOffset: 0, partition }),
  );
  await assert.rejects(wrong as Promise<unknown>, { reason: "WRONG_PARTITION" });
  assert.equal((await first)?.offset, 0);
  await assert.rejects(topic.append("x", { ifNextOffset: 0, partition: 0 }), {
    reason: "OFFSET_MISMATCH",
  });
  await assert.rejects(topic.append("x", { partition: 3 }), /partitions 0 to 2/);
  await assert.rejects(topic.append("x", { partition: 0.5 }), TypeError);
  const increment = () =>
    topic.transact([key], ([last]) => [{ key, value: Number(last?.json()) + 1 }]);
  const [result] = await Promise.all([increment(), increment(), increment()]);
  assert.equal(result.partitions?.[0]?.partition, 0);
  const [last] = await topic.latest([key]);
  assert.deepEqual([last?.json(), last?.partition], [3, 0]);
  const spanning = { reason: "KEYS_SPAN_PARTITIONS", message: new RegExp(`"${key}".*"${other}"`) };
  await topic.append({ key: other, value: 4 });
  for (const count of [1, 1_000]) {
    const found = await topic.latest([...range(count).map(() => key), other, key]);
    assert.deepEqual(
      found.slice(-3).map((record) => record?.json()),
      [3, 4, 3],
    );
  }
  await assert.rejects(
    topic.transact([key, other], () => []),
    spanning,
  );
  await assert.rejects(
    topic.transact([key], () => [{ key: other, value: 0 }]),
    spanning,
  );
});

test("a topic with one partition is its partition 0", async () => {
  const topic = await create("one", 1);
  assert.deepEqual(Object.keys(await topic.append({ key: "k", value: 0 }, { partition: 0 })), [
    "offset",
    "time",
  ]);
  await assert.rejects(topic.append("x", { partition: 1 }), /only partition 0/);
  assert.deepEqual(await topic.appendAll(["a", "b"]), { count: 2, firstOffset: 1, lastOffset: 2 });
  assert.equal((await topic.transact(["k"], () => ["c"], { partition: 0 })).firstOffset, 3);
  assert.equal((await admin.trimTopic("one", 1, { partition: 0 })).firstOffset, 1);
});

test("if clients choose the partitions, latest and streams find a key in any of them", async () => {
  const topic = await create("chosen", 3, "client");
  const key = keyIn(2, 3);
  const { partition, time } = await topic.append({ key, value: "old" });
  assert.equal(partition, 2);
  while (Date.now() <= time.getTime() + 1) await new Promise((resolve) => setTimeout(resolve));
  await topic.append({ key, value: "new" }, { partition: 0 });
  const texts = (records: readonly (LogRecord | undefined)[]) => records.map((one) => one?.text());
  assert.deepEqual(texts(await topic.latest([key, "none"])), ["new", undefined]);
  assert.deepEqual(texts(await topic.latest([key], { partition: 2 })), ["old"]);
  await assert.rejects(
    topic.transact([key], () => []),
    /pass the option partition/,
  );
  await topic.transact([key], ([last]) => [{ key, value: `${last?.text()}er` }], { partition: 0 });
  assert.deepEqual(texts(await topic.latest([key])), ["newer"]);
  for (const one of [topic, await create("streamed", 3)]) {
    await (await writeStream(one, "s", new Blob(["streamed"]).stream())).finished;
    assert.equal(await (await resumeStream(one, "s")).text(), "streamed");
  }
});

test("a client continues in a topic that was created again with another partition count", async () => {
  const topic = log.topic("again");
  for (const [round, count] of [1, 5, 2, 7, 1, 3].entries()) {
    await create("again", count, round === 3 ? "client" : "key");
    if (round % 2 === 1) await topic.appendAll(numbered(50));
    else {
      const appends: Promise<unknown>[] = [];
      for (const record of numbered(50)) {
        appends.push(topic.append(record));
        await new Promise((resolve) => setImmediate(resolve));
      }
      await Promise.all(appends);
    }
    await assertNumbered(topic, count, 50);
    await admin.deleteTopic("again");
  }
  await assert.rejects(topic.append("x"), { reason: "TOPIC_NOT_FOUND" });
  await create("again", 4);
  assert.equal((await topic.transact(["k"], () => [{ key: "k", value: 0 }])).count, 1);
});

test("admin describes and trims each partition", async () => {
  const topic = await create("managed", 2, "client");
  await topic.appendAll(["a", "b", "c"], { partition: 1 });
  await assert.rejects(admin.trimTopic("managed", "end"), /pass the option partition/);
  assert.equal((await admin.trimTopic("managed", -1, { partition: 1 })).firstOffset, 2);
  const { nextOffset, partitions = [], settings } = await admin.getTopic("managed");
  assert.deepEqual(
    [nextOffset, settings.partitions, settings.partitioning],
    [undefined, 2, "client"],
  );
  assert.deepEqual(
    partitions.map(({ status }) => [status?.firstOffset, status?.nextOffset]),
    [
      [0, 0],
      [2, 3],
    ],
  );
  const same = { partitions: 2, partitioning: "client", ifExists: "update", maxDelay: 0 } as const;
  assert.equal((await admin.createTopic("managed", same)).settings.maxDelay, 0);
  await assert.rejects(admin.createTopic("managed", { ...same, partitions: 3 }), {
    reason: "SETTING_INVALID",
  });
});

test("an outbox appends each record once, and its reader resumes although records were removed", async () => {
  const topic = await create("offline", 3);
  const kept = numbered(6).map((record) => toKept("offline", record));
  const emptied = Promise.withResolvers<void>();
  let [sentCount, unsure]: [number, number | undefined] = [0, undefined];
  const store = {
    id: "box",
    async oldest() {
      if (sentCount === kept.length) return emptied.resolve();
      return {
        topic: "offline",
        numbers: range(6).slice(sentCount),
        records: kept.slice(sentCount),
      };
    },
    lease: async () => "mine",
    unsure: async () => unsure,
    async setUnsure(_: string, batch: KeptBatch | undefined) {
      unsure = batch?.numbers.at(-1);
      return true;
    },
    endOf: async () => 0,
    async sent({ numbers }: KeptBatch) {
      [sentCount, unsure] = [sentCount + numbers.length, undefined];
    },
    release: async () => {},
  };
  // The page was reloaded while its first record was on its way.
  unsure = 0;
  await topic.append({ key: "k0", value: 0, headers: { "outbox-id": "box-0" } });
  const sender = startSending(
    connectSource(server.address) as Connected,
    store as unknown as OutboxStore,
    "page",
    emptied.reject as () => undefined,
  );
  await emptied.promise;
  await sender.close();
  await assertNumbered(topic, 3, 6);

  let cursor = "";
  for await (const record of topic.read()) cursor = record.cursor;
  const [key, other] = [keyIn(0, 3), keyIn(1, 3)];
  await topic.appendAll([
    { key, value: "removed" },
    { key, value: "kept" },
  ]);
  await topic.append({ key: other, value: "other" });
  await admin.trimTopic("offline", -1, { partition: 0 });
  assert.deepEqual((await textsOf(readFromCursor(topic, {}, cursor))).sort(), ["kept", "other"]);
});
