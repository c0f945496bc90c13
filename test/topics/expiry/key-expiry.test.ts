// Goal: a key expires at its deadline, and never earlier. Method: a node with a simulated disk and clock.

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { create, toBinary } from "@bufbuild/protobuf";
import { concat } from "../../../src/base/bytes.ts";
import { ERASE_AUTO, ERASE_OFF } from "../../../src/base/setting-definitions.ts";
import { DAY_MS, HOUR_MS } from "../../../src/base/units.ts";
import { KeyOrder } from "../../../src/gen/proglog/v1/log_service_pb.ts";
import { type Record, RecordSchema } from "../../../src/gen/proglog/v1/record_pb.ts";
import { SimClock } from "../../../src/testing/sim-clock.ts";
import { KEY_INDEX_OFF } from "../../../src/topics/definitions/settings.ts";
import { KeyExpiry } from "../../../src/topics/expiry/key-expiry.ts";
import { findRecordFault } from "../../../src/topics/records/record.ts";
import { eventually } from "../../support/eventually.ts";
import { clientsOf, startApi, text } from "../../support/in-process/api.ts";
import { makeRandom } from "../../support/prng.ts";
import { appendOpen, appendOpenOfKafka } from "../../support/simulated/held-transactions.ts";
import { startNode, textOf } from "../../support/simulated/node.ts";
import { withTime } from "../delays/jobs.ts";
import { expiredIn, startTopic, storedIn, timed } from "./expiring-topic.ts";

async function startWithApi(...options: Parameters<typeof startTopic>) {
  const started = await startTopic(...options);
  const { clock, node } = started;
  const { port } = await startApi(options[0], {
    topics: node.topics,
    cluster: node.cluster,
    clock,
  });
  return { ...started, ...clientsOf(port), port };
}

/** Only the calls that touch a key make it expire, as when the leader is far behind. */
function stopWalk(t: TestContext) {
  return t.mock.method(KeyExpiry.prototype, "advance", () => undefined).mock;
}

const isLive = (record: Record | undefined) => record?.deletion === false;
const names = (prefix: string, count: number) =>
  Array.from({ length: count }, (_, at) => `${prefix}${at}`);

test("a key gets its tombstone within a second of the deadline of its latest record", async (t) => {
  const { clock, expired, produce } = await startTopic(t, { keyTtlMs: 5_000 });
  await produce(timed("own", 2_000), timed("topic"), timed("renewed"), timed("never", 0));
  await clock.advance(1_990);
  assert.deepEqual(await expired(), []);
  await produce(timed("renewed"));
  const seen = [];
  for (const ms of [1_000, 2_000, 1_000, 990, 1_000, 20_000]) {
    await clock.advance(ms);
    seen.push((await expired()).join());
  }
  const all = "own,topic,renewed";
  assert.deepEqual(seen, ["own", "own", "own,topic", "own,topic", all, all]);
});

test("in a compacted topic, the latest record of a key decides, and an expired key leaves nothing", async (t) => {
  const lags = { compactionMaxLagMs: 2_000, deletionRetentionMs: 2_000, conflictWindowRecords: 1 };
  const settings = { ...lags, compaction: 1, keyTtlMs: 12_000 };
  const { clock, machine, produce } = await startTopic(t, settings, { retentionIntervalMs: 1_000 });
  const stored = async () =>
    (await storedIn(machine)).map(({ key, value }) => `${textOf(key)}=${textOf(value)}`).join(" ");
  await produce(timed("a", 6_000, "1"), timed("b", undefined, "1"));
  await produce(timed("a", undefined, "2"), timed("b", 0, "2"), timed("c", 0, "1"));
  await clock.advance(11_000);
  assert.equal(await stored(), "a=2 b=2 c=1");
  await clock.advance(2_000);
  await produce(timed("d", 0, "1"));
  await clock.advance(15_000);
  assert.equal(await stored(), "b=2 c=1 d=1");
});

test("key-ttl is written only into keyed records that lack a ttl and are no bookkeeping", async (t) => {
  const { handle, machine } = await startTopic(t, { keyTtlMs: 1_500 });
  const tombstone = concat([timed("gone"), Uint8Array.of(0x28, 1)]);
  const headers = [{ name: "scheduled-time", value: text("2027-01-01T03:00:00Z") }];
  const records = [
    timed("a"),
    timed("schedule:of-a-user"),
    timed("b", 9_000),
    timed(""),
    toBinary(RecordSchema, create(RecordSchema, { key: text("schedule:s"), headers })),
    timed("$stream/a"),
  ];
  await handle.produce({ records: [...records, tombstone] });
  const ttls = (await storedIn(machine)).map(({ ttl }) => ttl && `${ttl.seconds} ${ttl.nanos}`);
  assert.deepEqual(ttls, ["1 500000000", "1 500000000", "9 0", ...Array(4).fill(undefined)]);
});

test("an invalid ttl is refused", () => {
  const faultOf = (...parts: Uint8Array[]) =>
    findRecordFault(concat(parts), 0, concat(parts).length);
  for (const ttlMs of [0, 1, 100_000 * 24 * HOUR_MS])
    assert.equal(faultOf(timed("a", ttlMs)), undefined);
  for (const ttlMs of [-1, -5_000, 100_000 * 24 * HOUR_MS + 1])
    assert.match(`${faultOf(timed("a", ttlMs))}`, /not one duration from 1 ms to 100,000 days/);
  assert.match(`${faultOf(timed("a", 1), timed("", 2))}`, /not one duration/);
  assert.match(`${faultOf(timed("", 1))}`, /no key/);
  assert.match(`${faultOf(timed("a", 1), Uint8Array.of(0x28, 1))}`, /tombstone/);
});

for (const isBehind of [false, true])
  test(`from its deadline on, a key is deleted for every call (behind: ${isBehind})`, async (t) => {
    const { clock, expired, handle, log, produce } = await startWithApi(t);
    if (isBehind) stopWalk(t);
    const topic = "t";
    const succeeds = (call: Promise<unknown>) => call.then(() => true).catch(() => false);
    const history = async (key: Uint8Array) =>
      (await log.consume({ topic, key })).records.filter(({ record }) => isLive(record)).length;
    const sees = {
      latest: async (key: Uint8Array) =>
        isLive((await log.getLatest({ topic, keys: [key] })).results[0]?.record?.record),
      list: async (key: Uint8Array) =>
        (await log.listKeys({ topic })).records.some(({ record }) => `${record?.key}` === `${key}`),
      history: async (key: Uint8Array) => (await history(key)) > 0,
      prefix: async (key: Uint8Array) => {
        const { records } = await log.consume({ topic, key: key.slice(0, 3), keyIsPrefix: true });
        return records.some(({ record }) => isLive(record));
      },
      deletion: async (key: Uint8Array) => {
        let isDone = false;
        void log.deleteKeys({ topic, key, validateOnly: true }).then(() => {
          isDone = true;
        });
        // It yields between its steps.
        await eventually("its end", () => clock.advance(0).then(() => isDone));
        return !(await expired()).includes(textOf(key));
      },
      lock: async (key: Uint8Array) => {
        return !(await succeeds(log.produce({ topic, records: [{}], expectedKeys: [{ key }] })));
      },
      unchanged: (key: Uint8Array, since: number) =>
        succeeds(handle.produce({ records: [timed("")], unchanged: { since, keys: [key] } })),
    };
    for (const ttlMs of [7, 2_007])
      for (const [name, isSeen] of Object.entries(sees)) {
        const key = `${name}${ttlMs}`.padEnd(ttlMs > 7 ? 300 : 0, "x");
        const { lastOffset } = await produce(timed(key, ttlMs));
        await clock.advance(ttlMs - 1);
        assert.equal(await isSeen(text(key), lastOffset + 1), true, key);
        await clock.advance(1);
        assert.equal(await isSeen(text(key), lastOffset + 1), false, key);
      }
    await produce(timed("again", 2_007));
    await clock.advance(2_007);
    await produce(timed("again"));
    assert.equal(await history(text("again")), 1);
  });

for (const eraseDeletedKeys of [ERASE_AUTO, ERASE_OFF])
  test(`behind a Kafka transaction, lists treat expired and deleted keys alike (mode ${eraseDeletedKeys})`, async (t) => {
    const { clock, log, node, produce } = await startWithApi(t, { eraseDeletedKeys });
    stopWalk(t);
    await produce(timed("k/expired", 1_000), timed("k/deleted"), timed("k/kept"));
    await appendOpenOfKafka(node, "t", [timed("other")]);
    await produce(concat([timed("k/deleted"), Uint8Array.of(0x28, 1)]));
    await clock.advance(2_000);
    const expected = eraseDeletedKeys === ERASE_AUTO ? ["kept"] : ["deleted", "expired", "kept"];
    for (const order of [KeyOrder.NEWEST_FIRST, KeyOrder.ASCENDING])
      for (const prefix of ["", "k/"]) {
        const request = { topic: "t", keyPrefix: text(prefix), order };
        const { records } = await log.listKeys(request);
        const keys = records.map(({ record }) => textOf(record?.key ?? text("")).slice(2));
        assert.deepEqual(keys.sort(), expected, `${order} ${prefix}`);
      }
  });

test("a call expires only the keys that it touches", async (t) => {
  const { clock, expired, log, produce } = await startWithApi(t);
  stopWalk(t);
  await produce(...[...names("a/", 3), ...names("b/", 50)].map((key) => timed(key, 10)));
  await clock.advance(10);
  await log.listKeys({ topic: "t", keyPrefix: text("a/") });
  await log.getLatest({ topic: "t", keys: [text("b/7")] });
  assert.deepEqual(await expired(), [...names("a/", 3), "b/7"]);
});

test("long keys expire, even if their tombstones exceed the limit of a record", async (t) => {
  const { clock, handle, node, produce } = await startTopic(t);
  await withTime(clock, produce(...names("", 8).map((key) => timed(key.padStart(100_000), 5_000))));
  await withTime(clock, node.topics.update("t", { maxRecordBytes: 1_024 }, []));
  await clock.advance(10_000);
  assert.equal(handle.usage.expiredKeys, 8);
});

test("a renewal that the leader has not seen when it checks the key wins", async (t) => {
  const { clock, expired, handle, machine, node, produce } = await startTopic(t);
  await produce(timed("renewed", 10), timed("other", 10));
  const { raft } = node.work.replicas.find("t");
  const { readScattered } = machine.uncommitted;
  const read = t.mock.method(machine.uncommitted, "readScattered").mock;
  read.mockImplementationOnce(async (...call) => {
    const [bytes, conditions] = [
      timed("renewed", 0),
      { producer: undefined, fencingToken: undefined },
    ];
    const records = { bytes, starts: [0], ends: [bytes.length], count: 1 };
    const renewal = {
      kind: "append",
      expectedNextOffset: undefined,
      ...conditions,
      records,
    } as const;
    await raft.propose(renewal, { bytes: 100 });
    return await readScattered.call(machine.uncommitted, ...call);
  });
  await clock.advance(2_000);
  assert.deepEqual([await expired(), handle.usage.expiredKeys], [["other"], 1]);
});

test("an open transaction keeps a key until it ends, and only a committed one renews it", async (t) => {
  const { clock, expired, node, produce } = await startTopic(t);
  await produce(timed("aborted", 100), timed("committed", 100), timed("long", 60_000));
  const abort = await appendOpen(node, "t", [timed("aborted", 200), timed("long", 100)]);
  const commit = await appendOpen(node, "t", [timed("committed", 9_000), timed("new", 100)]);
  await clock.advance(3_000);
  assert.deepEqual(await expired(), []);
  await Promise.all([abort("abort"), commit("commit")]);
  await clock.advance(1_000);
  assert.deepEqual((await expired()).sort(), ["aborted", "new"]);
  await clock.advance(6_000);
  assert.deepEqual((await expired()).slice(2), ["committed"]);
});

test("a clock that jumps ahead ends no key early, and later keys expire on time", async (t) => {
  const { clock, expired, log, produce } = await startWithApi(t);
  await produce(timed("before", 10_000));
  clock.jumpWall(24 * HOUR_MS * 1_000);
  await produce(timed("after", 1_000));
  await clock.advance(9_000);
  assert.equal((await log.listKeys({ topic: "t" })).records.length, 1);
  assert.deepEqual(await expired(), ["after"]);
  await clock.advance(2_000);
  assert.deepEqual(await expired(), ["after", "before"]);
});

for (const [stoppedMs, expected] of [
  [12 * HOUR_MS, ["code"]],
  [1_000 * DAY_MS, ["code", "day"]],
] as const)
  test(`a start believes up to a day of the time since the last append (${stoppedMs} ms)`, async () => {
    const first = await startNode();
    await first.node.topics.create("t", {});
    const records = [timed("code", 600_000), timed("day", DAY_MS), timed("month", 30 * DAY_MS)];
    await first.node.topics.topic("t").produce({ records });
    await first.node.close();
    const clock = new SimClock();
    clock.jumpWall(first.clock.wallUs() - clock.wallUs() + stoppedMs * 1_000);
    const { node } = await startNode({ fs: first.fs, clock });
    await clock.advance(2_000);
    const expired = await expiredIn(node.work.replicas.find("t").machine);
    await node.close();
    assert.deepEqual(expired, expected);
  });

test("a key expires on time after a clock that was ahead has been corrected", async (t) => {
  const { clock, expired, produce } = await startTopic(t);
  await produce(timed("a", 3_000));
  for (const hours of [24, -24]) {
    clock.jumpWall(hours * HOUR_MS * 1_000);
    await clock.advance(1_400);
  }
  assert.deepEqual(await expired(), []);
  await clock.advance(1_000);
  assert.deepEqual(await expired(), ["a"]);
});

test("an expiry reads neither the living keys nor superseded records, and then the partition rests", async (t) => {
  const { clock, expired, machine, node, produce } = await startTopic(
    t,
    {},
    { keyFileRecords: 64 },
  );
  await produce(...names("living", 500).map((key) => timed(key, HOUR_MS)));
  await produce(...names("renewed", 100).map((key) => timed(key, 5_000)), timed("due", 5_000));
  await produce(...names("renewed", 100).map((key) => timed(key, HOUR_MS)));
  const read = t.mock.method(machine.uncommitted, "readScattered").mock;
  await clock.advance(3_000);
  read.resetCalls();
  await clock.advance(15_000);
  assert.deepEqual(await expired(), ["due"]);
  assert.deepEqual([...new Set(read.calls.flatMap((call) => call.arguments[0]))], [600]);
  const { raft } = node.work.replicas.find("t");
  const [index, search] = [raft.appliedIndex, t.mock.method(machine.keys, "partAt").mock];
  await clock.advance(15_000);
  assert.deepEqual([raft.appliedIndex, search.callCount()], [index, 0]);
});

test("a stream that Produce renews expires after its last record, for every API", async (t) => {
  const { clock, log, machine, port, produce } = await startWithApi(t);
  const url = `http://127.0.0.1:${port}/streams/t/code`;
  await fetch(url, { method: "PUT", headers: { "stream-ttl": "5" }, body: "a" });
  for (let count = 0; count < 4; count += 1) {
    await clock.advance(4_000);
    await produce(timed("code", undefined, "b"));
  }
  const listed = async () => (await log.listKeys({ topic: "t" })).records.length;
  await clock.advance(5_499);
  assert.equal(await listed(), 1);
  await clock.advance(1);
  assert.equal(await listed(), 0);
  await clock.advance(1_000);
  const latest = new Map((await storedIn(machine)).map((one) => [textOf(one.key), one.deletion]));
  assert.deepEqual([...latest.values()], [true, true, true]);
});

for (const [seed, settings] of [
  {},
  { keyIndex: KEY_INDEX_OFF, conflictWindowRecords: 1 },
].entries())
  test(`random renewals expire as a simple model says, with small files and few timers (${seed})`, async (t) => {
    const random = makeRandom(seed + 1);
    const below = (count: number) => Math.floor(random() * count);
    const sizes = { keyFileRecords: 16, keyBufferBytes: 2_000 };
    const { clock, expired, machine, node, produce } = await startTopic(t, settings, sizes);
    const deadlines = new Map<string, number>();
    const due: string[] = [];
    const pass = () => {
      for (const [key, deadlineUs] of deadlines)
        if (deadlineUs <= clock.wallUs() && deadlines.delete(key)) due.push(key);
    };
    for (let step = 0; step < 150; step += 1) {
      const batch = Array.from({ length: 1 + below(8) }, () => ({
        key: `k${below(60)}`,
        ttlMs: below(10) === 0 ? undefined : 1 + below(6_000),
      }));
      const records = batch.map(({ key, ttlMs }) => timed(key, ttlMs));
      const isAborted = below(6) === 0;
      pass();
      if (isAborted) await (await appendOpen(node, "t", records))("abort");
      else await produce(...records);
      for (const { key, ttlMs } of isAborted ? [] : batch)
        deadlines.set(key, clock.wallUs() + 1_000 * (ttlMs ?? Number.POSITIVE_INFINITY));
      if (below(10) === 0) machine.keys.evict();
      await clock.advance(below(400));
    }
    await clock.advance(9_000);
    pass();
    assert.deepEqual((await expired()).sort(), due.sort());
    assert((machine.state.deadlines?.beforeUs ?? 0) > 0);
  });
