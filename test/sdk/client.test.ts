// @runtimes bun node

import assert from "node:assert/strict";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { create, toBinary } from "@bufbuild/protobuf";
import { connect, type Log, LogError, type LogRecord, type Topic } from "proglog";
import { CLOCK } from "../../npm/gen/sdk/clock.js";
import { ErrorInfoSchema } from "../../src/gen/google/rpc/error_details_pb.ts";
import { type ServerForTests, useServer, withFetch } from "./support.ts";

// Goal: the client of the package does what src/sdk/types.ts says. Method: against a server in this process, with calls
// that are counted, lost or doubled on their way.

let server: ServerForTests;
let log: Log;
useServer((client, started) => {
  log = client;
  server = started;
});

let topicCount = 0;
/** A topic of its own for each test. */
async function freshTopic() {
  topicCount += 1;
  return await log.createTopic(`topic-${topicCount}`);
}

async function texts(records: AsyncIterable<LogRecord>): Promise<string[]> {
  const found: string[] = [];
  for await (const record of records) found.push(record.text());
  return found;
}

const bytes = (text: string) => new TextEncoder().encode(text);

test("what was appended is read: text, bytes, JSON, keys and headers", async () => {
  const topic = await freshTopic();
  const before = Date.now();
  const first = await topic.append("zürich 一");
  await topic.append(bytes("bytes"));
  const order = { total: 3, lines: ["a"] };
  const last = await topic.append({ key: "order-1", value: order, headers: { from: "shop" } });
  assert.deepEqual([first.offset, last.offset], [0, 2]);
  assert.ok(Math.abs(first.time.getTime() - before) < 60_000);
  const found: LogRecord[] = [];
  for await (const record of topic.read()) found.push(record);
  assert.deepEqual(
    found.map((record) => record.text()),
    ["zürich 一", "bytes", JSON.stringify(order)],
  );
  const [, , record] = found;
  assert.deepEqual(record?.json(), order);
  assert.deepEqual(record?.key, bytes("order-1"));
  assert.deepEqual({ ...record?.headers }, { from: bytes("shop") });
  assert.deepEqual(record?.time, last.time);
});

test("reading begins where it is told, and ends where the topic ended, or follows", async () => {
  const topic = await freshTopic();
  await Promise.all(["a", "b"].map((value) => topic.append({ key: "k", value })));
  await pause(5);
  const { time } = await topic.append({ key: "other", value: "c" });
  assert.deepEqual(await texts(topic.read({ from: 1 })), ["b", "c"]);
  assert.deepEqual(await texts(topic.read({ from: -1 })), ["c"]);
  assert.deepEqual(await texts(topic.read({ from: "end" })), []);
  assert.deepEqual(await texts(topic.read({ from: new Date(time.getTime()) })), ["c"]);
  assert.deepEqual(await texts(topic.read({ key: "k" })), ["a", "b"]);
  const following = topic.read({ from: 2, follow: true });
  assert.equal((await following.next()).value?.text(), "c");
  const next = following.next();
  await topic.append("d");
  assert.equal((await next).value?.text(), "d");
  await following.return?.();
});

test("appends of one moment travel together, and each gets its offset", async () => {
  const topic = await freshTopic();
  await topic.append("first");
  let callCount = 0;
  const appended = await withFetch(
    (real, url, init) => {
      callCount += 1;
      return real(url, init);
    },
    () => Promise.all(Array.from({ length: 25_000 }, (_, at) => topic.append(`${at}`))),
  );
  assert.equal(callCount, 3, "of up to 10,000 records");
  assert.ok(appended.every(({ offset }, at) => offset === at + 1));
});

test("a condition that does not hold appends nothing, and the error says why", async () => {
  const topic = await freshTopic();
  await topic.append("a", { ifNextOffset: 0 });
  const [refused, other] = await Promise.allSettled([
    topic.append("b", { ifNextOffset: 17 }),
    topic.append("c"),
  ]);
  assert.equal(other.status, "fulfilled");
  assert.ok(refused.status === "rejected" && refused.reason instanceof LogError);
  const { reason, code, metadata, isRetryable, mayBeDone } = refused.reason;
  assert.deepEqual(
    { reason, code, isRetryable, mayBeDone, next: metadata["nextOffset"] },
    {
      reason: "OFFSET_MISMATCH",
      code: "failed_precondition",
      next: "1",
      isRetryable: false,
      mayBeDone: false,
    },
  );
  assert.deepEqual(await texts(topic.read()), ["a", "c"]);
});

test("a record that is refused does not take the others of its batch with it", async () => {
  const topic = await freshTopic();
  const values = ["a", "x".repeat(2 ** 20), "c"];
  const results = await Promise.allSettled(values.map((value) => topic.append(value)));
  assert.deepEqual(
    results.map((result) => (result.status === "fulfilled" ? "" : result.reason.reason)),
    ["", "RECORD_TOO_LARGE", ""],
  );
  assert.deepEqual(await texts(topic.read()), ["a", "c"]);
});

test("an append whose answer was lost is sent again, and appended once", async () => {
  const topic = await freshTopic();
  let lostCount = 0;
  const appended = await withFetch(
    async (real, url, init) => {
      const answer = await real(url, init);
      if (!url.endsWith("/Produce") || lostCount === 2) return answer;
      lostCount += 1;
      throw new TypeError("fetch failed");
    },
    () => Promise.all([topic.append("a"), topic.append("b")]),
  );
  assert.deepEqual([lostCount, ...appended.map(({ offset }) => offset)], [2, 0, 1]);
  assert.deepEqual(await texts(topic.read()), ["a", "b"]);
});

test("who gives up learns that the record may be there, and the next append is no repeat", async (t) => {
  const { name } = await freshTopic();
  const hasty = connect(server.address, { timeoutMs: 60_000 });
  // Only lost responses use up the time, so that a slow server cannot.
  let aheadMs = 0;
  t.mock.method(CLOCK, "monotonicMs", () => performance.now() + aheadMs);
  const lose = (): never => {
    aheadMs += 40_000;
    throw new TypeError("fetch failed");
  };
  const topic = hasty.topic(name);
  const failed = withFetch(
    async (real, url, init) => {
      await real(url, init);
      return lose();
    },
    () => topic.append("a"),
  );
  // The producer was never opened: nothing was sent.
  await assert.rejects(failed, { name: "LogError", isRetryable: true, mayBeDone: false });
  const unsure = withFetch(
    async (real, url, init) => {
      const answer = await real(url, init);
      if (!url.endsWith("/Produce")) return answer;
      return lose();
    },
    () => topic.append("b"),
  );
  await assert.rejects(unsure, { name: "LogError", isRetryable: true, mayBeDone: true });
  await topic.append("c");
  assert.deepEqual(await texts(topic.read()), ["b", "c"]);
  await hasty.close();
});

test("many records go at full speed, in order, from lists and from slow sources", async () => {
  const topic = await freshTopic();
  const count = 30_000;
  const listed = await topic.appendAll(Array.from({ length: count }, (_, at) => `${at}`));
  assert.deepEqual(listed, { count, firstOffset: 0, lastOffset: count - 1 });
  const seen: string[] = [];
  async function* slow() {
    yield "slow";
    // It was sent, although more may come.
    for await (const record of topic.read({ from: count, follow: true })) {
      seen.push(record.text());
      break;
    }
    yield { key: "k", value: "end" };
  }
  const { firstOffset } = await topic.appendAll(slow());
  assert.deepEqual([firstOffset, ...seen], [count, "slow"]);
  const all = await texts(topic.read());
  assert.deepEqual(all.slice(-2), ["slow", "end"]);
  assert.ok(all.slice(0, count).every((value, at) => value === `${at}`));
  assert.deepEqual(await topic.appendAll([]), {
    count: 0,
    firstOffset: undefined,
    lastOffset: undefined,
  });
});

test("many records may be of any kind, and are in order", async () => {
  const topic = await freshTopic();
  const values = ["a", "zürich 一", "", "x".repeat(125), "x".repeat(126), "\0", "💥".repeat(9_000)];
  const records = values.flatMap((value) => [value, { key: "k", value }, value, bytes(value)]);
  const { count } = await topic.appendAll(records);
  assert.equal(count, records.length);
  assert.deepEqual(
    await texts(topic.read()),
    values.flatMap((value) => [value, value, value, value]),
  );
  const half = ["before", "\ud800", "after"];
  await assert.rejects(topic.appendAll(half), /a lone surrogate/);
  assert.deepEqual(await texts(topic.read({ from: count })), ["before"]);
});

test("when many records cannot be appended, it is known how many were", async () => {
  const topic = await freshTopic();
  const records = Array.from({ length: 25_000 }, (_, at) => `${at}`);
  records[24_000] = "x".repeat(2 ** 20);
  const isRight = (thrown: unknown) =>
    thrown instanceof LogError &&
    thrown.reason === "RECORD_TOO_LARGE" &&
    thrown.appendedCount === 24_000;
  await assert.rejects(topic.appendAll(records), isRight);
  assert.equal((await texts(topic.read())).length, 24_000);
  function* broken() {
    yield "before";
    throw new Error("the source is broken");
  }
  await assert.rejects(topic.appendAll(broken()), /the source is broken/);
  assert.deepEqual(await texts(topic.read({ from: -1 })), ["before"]);
});

const MANY = Array.from({ length: 35_000 }, (_, at) => `${at}`);

/** Appends {@link MANY}. The answer to the first batch comes after the last record was taken, so the others go together. */
function appendMany(topic: Topic, streamed: Parameters<typeof withFetch>[0]) {
  const taken = Promise.withResolvers<void>();
  function* records() {
    yield* MANY;
    taken.resolve();
  }
  return withFetch(
    async (real, url, init) => {
      if (url.endsWith("/ProduceStream")) return await streamed(real, url, init);
      const answer = await real(url, init);
      if (url.endsWith("/Produce")) await taken.promise;
      return answer;
    },
    () => topic.appendAll(records()),
  );
}

test("many records whose answer was lost are appended once, by an older server too", async () => {
  const topic = await freshTopic();
  let lostCount = 0;
  const { count } = await appendMany(topic, async (real, url, init) => {
    if (lostCount > 0) return new Response("", { status: 505 });
    const answer = await real(url, init);
    await answer.arrayBuffer();
    lostCount += 1;
    throw new TypeError("fetch failed");
  });
  assert.deepEqual([lostCount, count], [1, MANY.length]);
  assert.deepEqual(await texts(topic.read()), MANY);
});

test("a server that takes no stream over HTTP/1.1 gets one batch after the other", async () => {
  const topic = await freshTopic();
  let refusedCount = 0;
  await appendMany(topic, async () => {
    refusedCount += 1;
    return new Response("", { status: 505 });
  });
  assert.equal(refusedCount, 1);
  assert.deepEqual(await texts(topic.read()), MANY);
});

test("the next server is called when one is gone", async () => {
  const { name } = await freshTopic();
  const several = connect(["http://127.0.0.1:1", server.address]);
  const topic = several.topic(name);
  assert.deepEqual(await texts(topic.read()), []);
  await topic.append("a");
  assert.deepEqual(await texts(topic.read()), ["a"]);
  await several.close();
});

test("a signal ends waiting and reading, and says what may have become of the record", async () => {
  const topic = await freshTopic();
  const stop = new AbortController();
  const waiting = topic.append("a", { signal: stop.signal });
  stop.abort(new Error("enough"));
  await assert.rejects(waiting, { code: "canceled", mayBeDone: false, message: /enough/ });
  await assert.rejects(topic.append("b", { signal: stop.signal }), { code: "canceled" });
  assert.deepEqual(await texts(topic.read()), []);
  const reading = new AbortController();
  const followed = texts(topic.read({ follow: true, signal: reading.signal }));
  setTimeout(() => reading.abort(new Error("enough")), 50);
  await assert.rejects(followed, /enough/);
  const all = new AbortController();
  /** Of each batch; the second one is sent when the first is appended. */
  const times = new Set<number>();
  const batches = (async () => {
    for await (const { time } of topic.read({ follow: true, signal: all.signal })) {
      times.add(Number(time));
    }
  })();
  async function* endless() {
    for (let at = 0; ; at += 1) {
      if (times.size > 1) all.abort(new Error("enough"));
      yield `${at}`;
      await pause(1);
    }
  }
  const isRight = (thrown: unknown) =>
    thrown instanceof LogError && thrown.code === "canceled" && (thrown.appendedCount ?? 0) > 0;
  await assert.rejects(topic.appendAll(endless(), { signal: all.signal }), isRight);
  await assert.rejects(batches, /enough/);
});

test("closing waits for what was begun, and ends reading", async () => {
  const { name } = await freshTopic();
  const short = connect(server.address);
  const topic = short.topic(name);
  const following = texts(topic.read({ follow: true }));
  await topic.append("a");
  const last = topic.append("b");
  await short.close();
  assert.equal((await last).offset, 1);
  // In good order: a loop that nobody awaits must not end the program.
  assert.ok((await following).length <= 2);
  await assert.rejects(texts(topic.read()), /closed/);
  await assert.rejects(topic.append("c"), /closed/);
});

test("a topic that the program holds stays the same, however many others it has opened", async () => {
  const { name } = await freshTopic();
  const many = connect(server.address);
  const held = many.topic(name);
  for (let count = 0; count < 2_500; count += 1) many.topic(`other-${count}`);
  assert.equal(many.topic(name), held);
  const last = held.append("a");
  await many.close();
  assert.equal((await last).offset, 0);
});

test("batches become smaller when the server wants that, and then larger again", async () => {
  const topic = await freshTopic();
  const tooLarge = create(ErrorInfoSchema, { reason: "BATCH_TOO_LARGE", domain: "proglog" });
  const value = Buffer.from(toBinary(ErrorInfoSchema, tooLarge)).toString("base64");
  const details = [{ type: "google.rpc.ErrorInfo", value }];
  const refusal = JSON.stringify({ code: "invalid_argument", message: "too large", details });
  const appendAll = () => Promise.all(Array.from({ length: 50 }, () => topic.append("x")));
  const calls: string[] = [];
  await withFetch(
    (real, url, init) => {
      if (!url.endsWith("/Produce")) return real(url, init);
      calls.push("Produce");
      return calls.length === 1
        ? Promise.resolve(new Response(refusal, { status: 400 }))
        : real(url, init);
    },
    async () => {
      await appendAll();
      assert.equal(calls.length, 3);
      for (let count = 0; count < 10; count += 1) await appendAll();
      calls.length = 0;
      calls.push("no refusal");
      await appendAll();
      assert.equal(calls.length, 2);
    },
  );
});

test("a deletion mark deletes its key, and is read as one", async () => {
  const topic = await freshTopic();
  await topic.append({ key: "a", value: "1" });
  await topic.appendAll([{ key: "a", isDeletion: true, headers: { by: "me" } }]);
  const found: unknown[] = [];
  for await (const { isDeletion, value } of topic.read({ key: "a" })) {
    found.push([isDeletion, value.length]);
  }
  assert.deepEqual(found, [[true, 0]]);
  const wrong = [
    { isDeletion: true },
    { key: "", isDeletion: true },
    { key: "a", isDeletion: true, value: "x" },
  ];
  for (const mark of wrong) {
    await assert.rejects(topic.append(mark as never), /tombstone: it must have a key and no value/);
  }
});

test("the token is asked for before each call", async () => {
  const { name } = await freshTopic();
  const shown: (string | null)[] = [];
  let count = 0;
  const token = async () => {
    count += 1;
    return `token-${count}`;
  };
  const calling = connect(`${server.address}/`, { token });
  await withFetch(
    (real, url, init) => {
      shown.push(new Headers(init.headers).get("authorization"));
      return real(url, { ...init, headers: { "content-type": "application/proto" } });
    },
    () => calling.topic(name).append("a"),
  );
  assert.deepEqual(shown, ["Bearer token-1", "Bearer token-2"]);
  await calling.close();
  const tokenless = connect(server.address, {
    token: () => {
      throw new Error("no login");
    },
  });
  await assert.rejects(tokenless.topic(name).append("a"), {
    code: "unauthenticated",
    message: "Cannot get a token: no login",
    mayBeDone: false,
  });
});

test("a token that no header can hold is refused at once, and stays secret", async () => {
  for (const token of ["secret\nline", "sécret ☃", 5 as unknown as string]) {
    const log = connect("http://127.0.0.1:1", { token });
    await assert.rejects(log.topic("default").append("x"), (error: LogError) => {
      assert.deepEqual([error.code, error.isRetryable], ["unauthenticated", false]);
      assert.doesNotMatch(error.message, /secret|sécret/);
      return true;
    });
  }
});

test("a closed log, and a value that JSON cannot have, are errors that say so", async () => {
  const log = connect("http://127.0.0.1:1");
  const topic = log.topic("default");
  await assert.rejects(
    topic.append({ value: (() => 1) as never }),
    /Cannot append a function as JSON/,
  );
  await log.close();
  await assert.rejects(topic.append("x"), {
    name: "LogError",
    code: "canceled",
    message: /closed/,
  });
});

test("an append to a server that is silent ends in the time that it has", async (t) => {
  const silent = createServer(() => {}).listen(0, "127.0.0.1");
  await new Promise((resolve) => silent.once("listening", resolve));
  t.after(() => {
    silent.closeAllConnections();
    silent.close();
  });
  const { port } = silent.address() as AddressInfo;
  const topic = connect(`http://127.0.0.1:${port}`, { timeoutMs: 200 }).topic("default");
  // Each call has ten seconds if nobody says less.
  const patience = AbortSignal.timeout(8_000);
  const error = { code: "deadline_exceeded", mayBeDone: false };
  await assert.rejects(topic.append("x", { signal: patience }), error);
});

test("what is no proglog server is named at once", async () => {
  const stranger = createServer((_, response) => response.writeHead(404).end("<html>"));
  await new Promise<void>((done) => stranger.listen(0, "127.0.0.1", done));
  const url = `http://127.0.0.1:${(stranger.address() as AddressInfo).port}`;
  const lost = connect(url);
  const message = `Cannot call ${url}: the response (HTTP 404) is not from a proglog server`;
  await assert.rejects(lost.topic("a").append("x"), { message, mayBeDone: false });
  await assert.rejects(texts(lost.topic("a").read()), { message });
  await lost.close();
  stranger.closeAllConnections();
  await new Promise((done) => stranger.close(done));
  await assert.rejects(
    texts(connect(url).topic("a").read()),
    /^LogError: Cannot call http:\/\/.*:/,
  );
});

test("bad input gets an error that says what to write", async () => {
  const topic = await freshTopic();
  assert.throws(
    () => connect("localhost:8400"),
    /Cannot connect to "localhost:8400": expected http:/,
  );
  assert.throws(() => connect([]), /no URL/);
  assert.throws(
    () => connect("http://user:secret@a:1"),
    (error) => !`${error}`.includes("secret"),
  );
  assert.throws(() => connect(server.address, { timeoutMs: 0 }), /timeoutMs/);
  assert.throws(() => log.topic(""), /without a name/);
  assert.equal(await log.createTopic(topic.name), topic, "it exists already");
  await assert.rejects(log.createTopic("no/name"), { reason: "TOPIC_NAME_INVALID" });
  await assert.rejects(topic.append({} as never), /expected a string, bytes or \{ key, value/);
  await assert.rejects(topic.append({ key: 7, value: "a" } as never), /number as the key/);
  await assert.rejects(topic.append("a", { ifNextOffset: -1 }), /ifNextOffset/);
  await assert.rejects(topic.append("\ud800"), /surrogate/);
  await assert.rejects(texts(topic.read({ from: Number.NaN })), /Cannot read from NaN/);
  await assert.rejects(texts(topic.read({ key: "" })), /the key is empty/);
  await assert.rejects(texts(topic.read({ from: 99 })), { reason: "OFFSET_OUT_OF_RANGE" });
});

test("the last records of keys are those of one moment, in the order of the keys", async () => {
  const topic = await freshTopic();
  for (const key of ["a", "b", "a"]) await topic.append({ key, value: `${key} again` });
  const found = await topic.latest(["b", "nobody", bytes("a")]);
  assert.deepEqual(
    found.map((record) => record && [record.offset, record.text()]),
    [[1, "b again"], undefined, [2, "a again"]],
  );
  assert.deepEqual(await topic.latest([]), []);
  const many = Array.from({ length: 2_500 }, (_, number) => (number === 2_400 ? "b" : `${number}`));
  const all = await topic.latest(many);
  assert.equal(all.length, 2_500);
  assert.equal(all[2_400]?.offset, 1);
  await assert.rejects(topic.latest([""]), TypeError);
  await assert.rejects(log.topic("no-such-topic").latest(["a"]), { reason: "TOPIC_NOT_FOUND" });
});

test("money that many programs move at the same time, with lost answers, stays the same sum", async () => {
  const topic = await freshTopic();
  const accounts = ["anna", "ben", "carl"];
  for (const key of accounts) await topic.append({ key, value: 100 });
  const others = [connect(server.address), connect(server.address), connect(server.address)];
  let decisions = 0;
  let calls = 0;
  const transfer = async (client: Log, from: string, to: string) => {
    await client.topic(topic.name).transact([from, to], (records) => {
      decisions += 1;
      const [left = 0, right = 0] = records.map((record) => record?.json<number>() ?? 0);
      if (left < 10) return undefined;
      return [
        { key: from, value: left - 10 },
        { key: to, value: right + 10 },
      ];
    });
  };
  const transfers = 60;
  await withFetch(
    async (real, url, init) => {
      const answer = await real(url, init);
      calls += 1;
      // The server has done it, and nobody hears of it.
      if (calls % 7 === 0) throw new TypeError("connection lost");
      return answer;
    },
    async () => {
      await Promise.all(
        others.map(async (client, number) => {
          for (let at = 0; at < transfers / others.length; at += 1) {
            const from = accounts[(number + at) % 3] ?? "";
            await transfer(client, from, accounts[(number + at + 1) % 3] ?? "");
          }
        }),
      );
    },
  );
  const last = await topic.latest(accounts);
  const sum = last.reduce((total, record) => total + (record?.json<number>() ?? 0), 0);
  assert.equal(sum, 300);
  assert.ok(decisions > transfers, "some had to decide again");
  const ends: number[] = [];
  for await (const { offset } of topic.read()) ends.push(offset);
  assert.equal(ends.length, 3 + 2 * transfers, "each transfer is there once");
  await Promise.all(others.map((client) => client.close()));
});

test("a decision for nothing appends nothing, and its error is the caller's", async () => {
  const topic = await freshTopic();
  const nothing = { count: 0, firstOffset: undefined, lastOffset: undefined };
  assert.deepEqual(await topic.transact(["a"], () => undefined), nothing);
  const sorry = new Error("not enough money");
  await assert.rejects(
    topic.transact(["a"], () => {
      throw sorry;
    }),
    sorry,
  );
  await assert.rejects(
    topic.transact([], () => []),
    TypeError,
  );
  const { firstOffset, lastOffset } = await topic.transact(["a"], async ([found]) => {
    assert.equal(found, undefined);
    return ["without a key", { key: "a", value: 1 }];
  });
  assert.deepEqual([firstOffset, lastOffset], [0, 1]);
});

test("a read yields no record after its signal is aborted or the log is closed", async () => {
  const topic = await freshTopic();
  await topic.appendAll(["a", "b", "c"]);
  for (const follow of [false, true]) {
    const stop = new AbortController();
    const aborted = topic.read({ follow, signal: stop.signal });
    await aborted.next();
    stop.abort(new Error("enough"));
    await assert.rejects(aborted.next(), /enough/);

    const other = connect(server.address);
    const closed = other.topic(topic.name).read({ follow });
    await closed.next();
    await other.close();
    if (follow) assert.equal((await closed.next()).done, true);
    else await assert.rejects(closed.next(), /closed/);
  }
});
