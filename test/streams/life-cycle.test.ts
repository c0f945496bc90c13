// @runtimes bun

// Goal: a stream lives and dies with its key. Method: real HTTP requests to a node with a simulated disk and clock.

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { ERASE_OFF } from "../../src/base/setting-definitions.ts";
import { callerOf } from "../../src/cluster/waiting.ts";
import { RecordSchema } from "../../src/gen/proglog/v1/record_pb.ts";
import { appendBatch } from "../../src/service/log/narrow-append.ts";
import type { TopicSettings } from "../../src/topics/definitions/settings.ts";
import { deletionsKeyOf } from "../../src/topics/records/stream-keys.ts";
import { eventually } from "../support/eventually.ts";
import { startApi, text } from "../support/in-process/api.ts";
import { keyed } from "../support/keyed-records.ts";
import { startNode, textOf } from "../support/simulated/node.ts";

const JSON_TYPE = { "content-type": "application/json" };
const CLOSED = { "stream-closed": "true" };

/** Longer than the interval of retention. */
const ROUND_MS = 11_000;

const ttl = (seconds: number) => ({ "stream-ttl": `${seconds}` });
const id = (key: string) => ({ "idempotency-key": key });
const by = (producer: string, seq = 0) => ({
  "producer-id": producer,
  "producer-epoch": "0",
  "producer-seq": `${seq}`,
});

function tombstone(key: string, more = {}): Uint8Array {
  return toBinary(RecordSchema, create(RecordSchema, { key: text(key), deletion: true, ...more }));
}

async function start(t: TestContext, settings: TopicSettings = {}) {
  const { node, clock, failures } = await startNode({ settings: { retentionIntervalMs: 10_000 } });
  t.after(async () => {
    await node.close();
    assert.deepEqual(failures, []);
  });
  await node.topics.create("t", settings);
  const topic = node.topics.topic("t");
  /** Each has its own memory of the streams, as another server would. */
  const frontEnd = async () => {
    const { port } = await startApi(t, { topics: node.topics, cluster: node.cluster, clock });
    const open = (method: string, path: string, body = "", more = {}) => {
      const init = { method, headers: { "content-type": "text/plain", ...more } };
      return fetch(`http://127.0.0.1:${port}/streams/t/${path}`, {
        ...init,
        ...(body && { body }),
      });
    };
    /** @returns the body of a successful GET, and otherwise the status */
    const send = async (...request: Parameters<typeof open>) => {
      const response = await open(...request);
      const body = await response.text();
      return request[0] === "GET" && response.status === 200 ? body : response.status;
    };
    return { open, send };
  };
  /** All records in the files, as `key=value`, or `-key` for a tombstone. */
  const stored = async () => {
    const found: string[] = [];
    const { machine } = node.work.replicas.find("t");
    for (let at = machine.state.startOffset; at < machine.state.nextOffset;) {
      const run = await machine.unfiltered.readRun(at, { recordsMax: 1_000, bytesMax: 2 ** 20 });
      for (let index = 0; index < run.count; index += 1) {
        const bytes = run.bytes.subarray(run.starts[index], run.ends[index]);
        const { deletion, key, value } = fromBinary(RecordSchema, bytes);
        found.push(deletion ? `-${textOf(key)}` : `${textOf(key)}=${textOf(value)}`);
      }
      at = run.resumeOffset;
    }
    return found;
  };
  const deleted = async () =>
    (await stored()).filter((one) => /^-[^$]/.test(one)).map((one) => one.slice(1));
  const produce = (...records: Uint8Array[]) => topic.produce({ records });
  return { ...(await frontEnd()), clock, deleted, frontEnd, node, produce, stored, topic };
}

for (const [name, settings] of [
  ["erases", {}],
  ["keeps histories", { eraseDeletedKeys: ERASE_OFF }],
] as const) {
  test(`a tombstone deletes a stream as DELETE does, in a topic that ${name}`, async (t) => {
    const { clock, produce, send } = await start(t, settings);
    for (const [key, remove] of Object.entries({
      request: () => send("DELETE", "request"),
      tombstone: () => produce(tombstone("tombstone")),
      later: () => produce(tombstone("later")).then(() => clock.advance(ROUND_MS)),
    })) {
      await send("PUT", key, "old", CLOSED);
      await remove();
      const results = [];
      for (const method of ["GET", "HEAD", "POST", "DELETE", "PUT", "POST", "GET"])
        results.push(await send(method, key, method === "POST" ? "new" : ""));
      assert.deepEqual(results, [404, 404, 404, 404, 201, 204, "new"], key);
    }
  });

  test(`a record after a tombstone begins another stream, in a topic that ${name}`, async (t) => {
    const { produce, send } = await start(t, settings);
    await send("PUT", "created", "old", CLOSED);
    await send("POST", "plain", "old");
    for (const key of ["created", "plain"]) {
      await produce(tombstone(key, { value: text("why") }), keyed(key, "a"));
      assert.equal(await send("POST", key, "b"), 204);
      assert.equal(await send("GET", key), "ab");
      assert.equal(await send("PUT", key, "c"), 201);
      assert.equal(await send("GET", key), "abc");
    }
  });
}

test("a tombstone stops the writers that the server remembers, and ends live reads", async (t) => {
  const { open, produce, send, stored } = await start(t);
  for (const [key, headers] of Object.entries({ plain: {}, producer: by("p", 1) })) {
    await send("PUT", key);
    await send("POST", key, "old", by("p"));
    await produce(tombstone(key));
    assert.equal(await send("POST", key, "late", headers), 404);
  }
  assert.doesNotMatch((await stored()).join(), /late/);
  await send("PUT", "live", "old");
  const events = await open("GET", "live?offset=-1&live=sse");
  await produce(tombstone("live", { value: text("why") }), keyed("live", "new"));
  assert.doesNotMatch(await events.text(), /new|why/);
});

test("only tombstones fail a condition on deletions, also for a narrow caller", async (t) => {
  const { node, produce, topic } = await start(t);
  const append = (since: number, owner?: string) => {
    const unchanged = { since, keys: [text("other"), deletionsKeyOf(text("a"))] };
    return appendBatch(topic, { records: [keyed("a", "")], unchanged }, { owner });
  };
  await produce(keyed("a", ""), tombstone("b"));
  await append(0);
  await produce(tombstone("a"), keyed("a", ""), tombstone("b"));
  for (const owner of [undefined, "narrow"]) {
    await assert.rejects(append(0, owner), {
      reason: "KEY_CHANGED",
      message: /key 1 .* offset 3\)/,
    });
    node.work.replicas.find("t").machine.conflicts.evict();
    await assert.rejects(append(3, owner), { reason: "KEY_CHANGED" });
    await append(4, owner);
  }
});

test("the bookkeeping of a deleted stream is erased with it, and no other", async (t) => {
  const { clock, produce, send, stored } = await start(t, { compactionMaxLagMs: 1_000 });
  const names = ["tombstone", "request", "recreated"];
  for (const key of [...names, "kept"])
    await send("PUT", key, `of-${key}`, { "content-type": `text/of-${key}` });
  for (const key of ["tombstone", "kept"])
    for (let at = 0; at < 65; at += 1)
      await send("POST", key, "x", { ...by(`${at}`), "content-type": `text/of-${key}` });
  await produce(tombstone("tombstone"), tombstone("recreated"));
  await send("DELETE", "request");
  await send("PUT", "recreated", "new");
  await clock.advance(4 * ROUND_MS);
  const left = (await stored()).join("\n");
  assert.doesNotMatch(left, /of-(tombstone|request|recreated)|"tombstone"/);
  assert.match(left, /"kept"/);
  assert.equal(await send("GET", "recreated"), "new");
  assert.equal(
    await send("POST", "kept", "x", { ...by("0"), "content-type": "text/of-kept" }),
    204,
  );
});

test("an erasure on request includes the state of a deleted stream", async (t) => {
  const { clock, node, produce, send, stored } = await start(t);
  await send("PUT", "a", "private");
  await produce(tombstone("a"));
  const call = {
    topic: "t",
    topicId: 0,
    caller: callerOf(t.signal),
    endMs: clock.monotonicMs() + 5_000,
  };
  await Promise.all([node.cluster.eraseDeletedKeys(call), clock.advance(5_000)]);
  assert.deepEqual(await stored(), ["-a", "-$stream/a"]);
});

test("the leader deletes and erases an expired stream that nobody asks for", async (t) => {
  const { clock, deleted, send, stored } = await start(t, {
    compactionMaxLagMs: 1_000,
    stampWriter: 1,
  });
  const expires = new Date(clock.wallUs() / 1_000 + 30_000).toISOString();
  await send("PUT", "idle", "private", ttl(30));
  await send("PUT", "fixed", "private", { "stream-expires-at": expires });
  for (const key of ["appended", "read"]) await send("PUT", key, "kept", ttl(30));
  await send("PUT", "endless", "kept");
  await clock.advance(25_000);
  assert.deepEqual(await deleted(), []);
  for (const key of ["appended", "fixed"]) await send("POST", key, "more");
  await send("GET", "read");
  await clock.advance(25_000);
  assert.deepEqual((await deleted()).sort(), ["fixed", "idle"]);
  await clock.advance(4 * ROUND_MS);
  assert.deepEqual((await deleted()).sort(), ["appended", "fixed", "idle", "read"]);
  assert.deepEqual(
    (await stored()).filter((one) => /^[^-$]|ttl|expires/.test(one)),
    ["endless=kept"],
  );
  assert.equal(await send("POST", "idle", "late"), 404);
});

test("the expiry of a deleted stream spares the later records of its key", async (t) => {
  const { clock, deleted, produce, send } = await start(t, { eraseDeletedKeys: ERASE_OFF });
  for (const key of ["plain", "created"]) await send("PUT", key, "old", ttl(15));
  await clock.advance(ROUND_MS);
  await produce(tombstone("plain"), keyed("plain", "new"), tombstone("created"));
  await send("PUT", "created", "new");
  await clock.advance(4 * ROUND_MS);
  assert.deepEqual(await deleted(), ["plain", "created"]);
  assert.deepEqual([await send("GET", "plain"), await send("GET", "created")], ["new", "new"]);
});

test("a PUT or DELETE that finds a stream expired appends its tombstone", async (t) => {
  const { deleted, send } = await start(t);
  for (const key of ["a", "b"]) await send("PUT", key, "old", ttl(0));
  assert.deepEqual([await send("PUT", "a", "new"), await send("GET", "a")], [201, "new"]);
  assert.deepEqual([await send("DELETE", "b"), await send("DELETE", "b")], [404, 404]);
  assert.deepEqual(await deleted(), ["a", "b"]);
});

test("a topic without expiring streams is not searched for them", async (t) => {
  const { clock, node, produce, send } = await start(t);
  const { keys, reader } = node.work.replicas.find("t").machine;
  const [find, read] = [t.mock.method(keys, "use"), t.mock.method(reader, "readKept")];
  await produce(keyed("a", ""));
  await clock.advance(ROUND_MS);
  assert.equal(find.mock.callCount(), 0);
  await send("PUT", "b");
  await clock.advance(2_000);
  for (const method of [find, read]) method.mock.resetCalls();
  await clock.advance(3 * ROUND_MS);
  assert.deepEqual([find.mock.callCount(), read.mock.callCount()], [0, 0]);
});

test("neither an upgrade nor a copy deletes the streams that had expired before", async (t) => {
  const { clock, deleted, send, topic } = await start(t);
  // Up to 0.21.0, states lacked the field `timed`.
  const older = (name: string, seconds: number) =>
    keyed(`$stream/${name}`, `{"type":"a/b","ttl":${seconds},"topic":${topic.info.id}}`);
  await topic.produce({ records: [older("old", 0), older("used", 10)] });
  const copied = (name: string, seconds: number) =>
    keyed(
      `$stream/${name}`,
      `{"timed":true,"type":"a/b","ttl":${seconds},"topic":${topic.info.id + 1}}`,
    );
  await topic.produce({ records: [copied("expired", 0), copied("alive", 30)] });
  await clock.advance(5_000);
  await send("GET", "used");
  await clock.advance(5 * ROUND_MS);
  assert.deepEqual(await deleted(), ["used", "alive"]);
  for (const key of ["old", "expired"]) await send("PUT", key);
  assert.deepEqual(await deleted(), ["used", "alive"]);
});

test("a new stream knows no idempotency keys of its predecessor", async (t) => {
  const { clock, frontEnd, produce, send, topic } = await start(t);
  const other = await frontEnd();
  for (const [key, end] of Object.entries({
    request: () => other.send("DELETE", "request"),
    tombstone: () => produce(tombstone("tombstone")),
    expiry: () => clock.advance(2_000),
    trim: () => topic.trim(topic.status().nextOffset),
  })) {
    const fill = async (...bodies: string[]) => {
      await other.send("PUT", key, "", { ...JSON_TYPE, ...(key === "expiry" && ttl(1)) });
      for (const [at, body] of bodies.entries())
        assert.equal(await send("POST", key, body, { ...JSON_TYPE, ...id(`part-${at}`) }), 204);
      return await send("GET", key);
    };
    assert.equal(await fill("0", "1"), "[0,1]");
    await end();
    for (let left = 2; left > 0; left -= 1) assert.equal(await fill("[2,3]", "4"), "[2,3,4]", key);
    await send("POST", key, "", CLOSED);
    assert.equal(await send("POST", key, "4", { ...JSON_TYPE, ...id("part-1") }), 204);
  }
});

test("an idempotency key holds while a key becomes a stream, but not across its tombstone", async (t) => {
  const { produce, send } = await start(t);
  await send("POST", "a", "old", id("k"));
  await produce(tombstone("a"));
  for (const method of ["POST", "POST", "PUT", "POST"])
    await send(method, "a", method === "POST" ? "new" : "", id("k"));
  assert.equal(await send("GET", "a"), "new");
});

test("JSON that was posted reads back as JSON, and text as text", async (t) => {
  const { send } = await start(t);
  const cases = [
    [JSON_TYPE, ["17", "42"], "[17,42]"],
    [JSON_TYPE, ["[1,2,3]"], "[1,2,3]"],
    [JSON_TYPE, ['{"a":1}', '"x"', "null"], '[{"a":1},"x",null]'],
    [{ "content-type": "application/x-ndjson" }, ["1\ntrue"], "[1,true]"],
    [{}, ["17", "42"], "1742"],
  ] as const;
  for (const [at, [headers, bodies, expected]] of cases.entries()) {
    for (const body of bodies) await send("POST", `${at}`, body, headers);
    assert.equal(await send("GET", `${at}`), expected);
  }
});

test("a stream does not expire under a live reader", async (t) => {
  const { clock, open, send } = await start(t);
  await send("PUT", "events", "a", ttl(3));
  const events =
    (await open("GET", "events?offset=-1&live=sse")).body?.getReader() ?? assert.fail();
  await events.read();
  await clock.advance(2 * ROUND_MS);
  assert.equal(await send("POST", "events", "b"), 204);
  await events.cancel();

  await send("PUT", "polls", "", ttl(3));
  const schedule = t.mock.method(clock, "schedule");
  const poll = send("GET", "polls?offset=now&live=long-poll", "", { "sec-fetch-mode": "cors" });
  await eventually("the wait of the poll", () =>
    schedule.mock.calls.some(({ arguments: [ms] }) => ms === 1_500),
  );
  await clock.advance(1_500);
  assert.equal(await poll, 204);
});
