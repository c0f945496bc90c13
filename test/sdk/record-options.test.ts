import assert from "node:assert/strict";
import { test } from "node:test";
import type { AnyRecord, Log, LogRecord } from "proglog";
import { createAdmin } from "proglog/admin";
import { testJob } from "proglog/test-helpers";
import { textsOf, useServer } from "./support.ts";

// Goal: every way to append carries IDs and due times to the right record, and reports duplicates.

let log: Log;
useServer((client) => {
  log = client;
});

test("a repeated ID resolves with the first offset, also among other records", async () => {
  const topic = await log.createTopic("ids");
  await topic.append("first", { id: "a" });
  await topic.append("later");
  const alone = await topic.append({ value: "again", id: "a" });
  assert.deepEqual([alone.offset, alone.isDuplicate], [0, true]);
  const together = await Promise.all([
    topic.append("again", { id: "a" }),
    topic.append("plain"),
    topic.append("new", { id: "b" }),
    topic.append("again", { id: "b" }),
    topic.append({ key: "k", value: "other key" }, { id: "a" }),
  ]);
  assert.deepEqual(
    together.map(({ offset, isDuplicate }) => (isDuplicate ? `=${offset}` : offset)),
    ["=0", 2, 3, "=3", 4],
  );
  assert.deepEqual(await textsOf(topic.read()), ["first", "later", "plain", "new", "other key"]);
});

test("appendAll and transact count duplicates", async () => {
  const topic = await log.createTopic("batches");
  const records = (ids: string) => [...ids].map((id) => ({ key: "k", value: id, id }));
  assert.deepEqual(await topic.appendAll(["plain", ...records("aab")]), {
    count: 3,
    firstOffset: 0,
    lastOffset: 2,
    duplicateCount: 1,
  });
  assert.deepEqual(await topic.appendAll(records("ba")), {
    count: 0,
    firstOffset: undefined,
    lastOffset: undefined,
    duplicateCount: 2,
  });
  assert.deepEqual(await topic.transact(["k"], () => records("ac")), {
    count: 1,
    firstOffset: 3,
    lastOffset: 3,
    duplicateCount: 1,
  });
  // The last record is in a second batch.
  const many = [...Array.from({ length: 10_000 }, () => ""), ...records("c")];
  assert.equal((await topic.appendAll(many)).duplicateCount, 1);
  await assert.rejects(topic.appendAll(["x"], { delay: 1 } as object), /on each record/);
});

test("an invalid option fails only its own record", async () => {
  const topic = await log.createTopic("invalid");
  const wrong = [
    ...[{ id: "" }, { id: 17 }, { id: "x".repeat(257) }, { id: "😀".repeat(129) }],
    ...[{ delay: -1 }, { delay: "10" }],
    ...[{ delay: "31d" }, { notBefore: 5 }, { notBefore: new Date(Number.NaN) }],
    { delay: 1, notBefore: new Date() },
  ];
  const all = [{}, ...wrong, {}].map((options) => topic.append("x", options as object));
  const failed = (await Promise.allSettled(all)).map(({ status }) => status === "rejected");
  assert.deepEqual(failed, [false, ...wrong.map(() => true), false]);
});

test("a record that was read shows its options, and can be appended again", async () => {
  await createAdmin(log).createTopic("shown", { stampWriter: true });
  const [topic, copies] = [log.topic("shown"), await log.createTopic("copies")];
  const notBefore = new Date(Date.now() + 3_600_000);
  await topic.append({ key: "k", value: "v", headers: { h: "1" } }, { id: "é", notBefore });
  const [record] = (await topic.latest(["k"])) as [LogRecord];
  assert.deepEqual(
    [record.id, record.notBefore, Object.keys(record.headers)],
    ["é", notBefore, ["h"]],
  );
  assert.equal(typeof record.writer, "string");

  await copies.append(record);
  const [copy] = await copies.latest(["k"]);
  assert.deepEqual([copy?.id, copy?.notBefore, copy?.writer], [undefined, notBefore, undefined]);
  assert.equal((await topic.append({ ...record, id: record.id })).isDuplicate, true);
  assert.equal((await topic.append(record, { id: record.id })).isDuplicate, true);
  const changed: AnyRecord = { ...record, value: "changed" };
  assert.equal((await topic.append(changed, { delay: "1s" })).offset, 1);
  assert.equal((await topic.append(record, { delay: "1s" })).offset, 2);
  assert.equal((await topic.appendAll([record])).count, 1);
  assert.equal((await topic.transact(["k"], () => [record])).count, 1);
  const { record: ofTest } = await testJob({ key: "k", value: "v", id: "é" });
  assert.equal((await topic.append(ofTest)).isDuplicate, undefined);
});

test("a group gets a delayed record when it is due, and a handler can ask for a later retry", async () => {
  const admin = createAdmin(log);
  const topic = await log.createTopic("jobs");
  await admin.createGroup("jobs", "g", { maxAttempts: 1 });
  await topic.append("tomorrow", { delay: "1d" });
  await topic.appendAll([{ value: "soon", delay: 50 }, "postponed", "too long"]);
  const stop = new AbortController();
  const seen: string[] = [];
  await topic.group("g").run(
    (record, { attempt, retryAfter }) => {
      const text = record.text();
      if (seen.push(`${text} ${attempt} ${record.originalOffset}`) === 4) stop.abort();
      if (text === "soon")
        retryAfter(seen.filter((one) => one.startsWith("soon")).length > 1 ? "1h" : 10);
      if (text === "postponed") retryAfter("1h");
      if (text === "too long") retryAfter("8d");
    },
    { signal: stop.signal },
  );
  const expected = ["postponed 1 undefined", "soon 1 1", "soon 1 1", "too long 1 undefined"];
  assert.deepEqual(seen.sort(), expected);
  const { delayedRecords, waitingRecords } = await admin.getGroup("jobs", "g");
  assert.deepEqual([delayedRecords, waitingRecords], [1, 2]);
  assert.match((await admin.listDeadLetters("jobs", "g"))[0]?.reason ?? "", /at most 7 days/);
});

test("the ttl of a call overrides that of its record, and a copy can drop it", async () => {
  const topic = await log.createTopic("ttls");
  const value = Uint8Array.of(1);
  const appended = topic.append({ key: "k", value, ttl: "1h" }, { ttl: "2h" });
  value[0] = 2;
  await appended;
  const [read = assert.fail()] = await topic.latest(["k"]);
  assert.deepEqual([read.value[0], read.expiryTime], [1, new Date(+read.time + 7_200_000)]);
  await topic.append({ ...read, value: "changed" });
  await topic.appendAll([read, { ...read, ttl: undefined }]);
  await topic.append(read, { ttl: 0 });
  const ttls: unknown[] = [];
  for await (const { ttl } of topic.read()) ttls.push(ttl);
  assert.deepEqual(ttls, [7_200_000, 7_200_000, 7_200_000, undefined, 0]);
  assert.equal((await testJob({ key: "k", value: "v", ttl: "1s" })).record.ttl, 1_000);
});
