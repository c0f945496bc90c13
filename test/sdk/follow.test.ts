import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, type Log, type LogRecord, type Topic } from "proglog";
import { serveTabs } from "../../src/sdk/worker.ts";
import { type ServerForTests, useServer, withFetch } from "./support.ts";

// Goal: however many loops and tabs follow topics, they have one stream, and do not notice each other. Method: a
// server in this process, whose calls are counted, and tabs that are clients with ports to one worker.

let server: ServerForTests;
let log: Log;
useServer((client, started) => {
  log = client;
  server = started;
});

let topicCount = 0;
async function freshTopic(): Promise<Topic> {
  topicCount += 1;
  return await log.createTopic(`topic-${topicCount}`);
}

/** The texts of the next records. */
async function take(records: AsyncIterator<LogRecord>, count: number): Promise<string[]> {
  const found: string[] = [];
  while (found.length < count) {
    const { done, value } = await records.next();
    if (done === true) break;
    found.push(value.text());
  }
  return found;
}

/** Runs `work`, and counts the calls of each method. */
async function counting(work: () => Promise<unknown>): Promise<(method: string) => number> {
  const methods: string[] = [];
  await withFetch((real, url, init) => {
    methods.push(url.split("/").at(-1) ?? "");
    return real(url, init);
  }, work);
  return (method) => methods.filter((one) => one === method).length;
}

test("loops over many keys share one stream, and each gets its own records", async () => {
  const topic = await freshTopic();
  const keys = Array.from({ length: 30 }, (_, at) => `key-${at}`);
  await topic.append({ key: "key-0", value: "before" });
  const countOf = await counting(async () => {
    const loops = keys.map((key) => topic.read({ key, follow: true }));
    assert.deepEqual(await take(loops[0] ?? assert.fail(), 1), ["before"]);
    const next = loops.map((loop) => take(loop, 2));
    for (const round of ["first", "second"]) {
      await Promise.all(keys.map((key) => topic.append({ key, value: `${round} ${key}` })));
    }
    assert.deepEqual(
      await Promise.all(next),
      keys.map((key) => [`first ${key}`, `second ${key}`]),
    );
    await Promise.all(loops.map((loop) => loop.return?.()));
  });
  assert.deepEqual([countOf("Follow"), countOf("ConsumeStream")], [1, 0]);
  assert.ok(countOf("ChangeSubscriptions") < 60, `${countOf("ChangeSubscriptions")} changes`);
});

test("a loop that is slow holds up no other, and misses nothing", async () => {
  const topic = await freshTopic();
  const slow = topic.read({ follow: true });
  const quick = topic.read({ follow: true });
  await topic.append("0");
  assert.deepEqual([await take(slow, 1), await take(quick, 1)], [["0"], ["0"]]);
  const values = Array.from({ length: 40 }, (_, at) => `${at + 1} ${"x".repeat(100_000)}`);
  for (const value of values) {
    await topic.append(value);
    assert.deepEqual(await take(quick, 1), [value]);
  }
  assert.deepEqual(await take(slow, values.length), values);
  await topic.append("last");
  assert.deepEqual([await take(slow, 1), await take(quick, 1)], [["last"], ["last"]]);
  await Promise.all([slow.return?.(), quick.return?.()]);
});

test("after a lost connection all loops go on where they were", async () => {
  const topics = [await freshTopic(), await freshTopic()];
  const cut = new AbortController();
  await withFetch(
    (real, url, init) => {
      const { signal } = init;
      if (!url.endsWith("/Follow") || cut.signal.aborted || !signal) return real(url, init);
      return real(url, { ...init, signal: AbortSignal.any([signal, cut.signal]) });
    },
    async () => {
      const loops = topics.map((topic) => topic.read({ follow: true }));
      for (const value of ["a", "b"]) {
        const next = Promise.all(loops.map((loop) => take(loop, 1)));
        await Promise.all(topics.map((topic) => topic.append(value)));
        assert.deepEqual(await next, [[value], [value]]);
        cut.abort(new TypeError("terminated"));
      }
      await Promise.all(loops.map((loop) => loop.return?.()));
    },
  );
});

test("a loop ends alone with its reason", async () => {
  const [topic, other] = [await freshTopic(), await freshTopic()];
  await assert.rejects(take(log.topic("missing").read({ follow: true }), 1), {
    reason: "TOPIC_NOT_FOUND",
  });
  const deleted = topic.read({ follow: true });
  const kept = other.read({ follow: true });
  await Promise.all([topic.append("a"), other.append("a")]);
  await Promise.all([take(deleted, 1), take(kept, 1)]);
  const ended = assert.rejects(take(deleted, 1), {
    name: "LogError",
    code: "not_found",
    reason: "TOPIC_NOT_FOUND",
    isRetryable: false,
    metadata: { topic: topic.name },
  });
  const response = await fetch(`${server.address}/proglog.v1.TopicService/DeleteTopic`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ topic: topic.name }),
  });
  assert.equal(response.status, 200);
  await ended;
  await other.append("b");
  assert.deepEqual(await take(kept, 1), ["b"]);
  await kept.return?.();
});

test("eight tabs share the stream that their worker has", async (t) => {
  const topic = await freshTopic();
  serveTabs();
  const { onconnect } = globalThis as unknown as {
    onconnect(event: { ports: readonly InstanceType<typeof MessagePort>[] }): void;
  };
  const openTab = (token?: string): Log => {
    const { port1, port2 } = new MessageChannel();
    onconnect({ ports: [port1] });
    t.after(() => port1.close());
    const worker = { port: port2, addEventListener() {} };
    return connect(server.address, { worker, ...(token && { token }) });
  };
  const countOf = await counting(async () => {
    const tabs = Array.from({ length: 8 }, () => openTab());
    const loops = tabs.map((tab, at) => tab.topic(topic.name).read({ follow: true, key: `${at}` }));
    const next = loops.map((loop) => take(loop, 1));
    await Promise.all(tabs.map((_, at) => topic.append({ key: `${at}`, value: `value ${at}` })));
    assert.deepEqual(
      await Promise.all(next),
      tabs.map((_, at) => [`value ${at}`]),
    );
    const failing = openTab().topic("missing").read({ follow: true });
    await assert.rejects(take(failing, 1), { name: "LogError", reason: "TOPIC_NOT_FOUND" });
    await Promise.all(tabs.map((tab) => tab.close()));
  });
  assert.equal(countOf("Follow"), 1);
});

test("a tab follows by itself when its worker never responds", async () => {
  const topic = await freshTopic();
  const subscribed = Promise.withResolvers<void>();
  const worker = { port: { postMessage: () => subscribed.resolve() }, addEventListener() {} };
  const tab = connect(server.address, { worker });
  const next = take(tab.topic(topic.name).read({ follow: true }), 1);
  await subscribed.promise;
  await topic.append("new");
  assert.deepEqual(await next, ["new"]);
  await tab.close();
});

test("two clients of one tab share a worker, and each gets its own records", async (t) => {
  serveTabs();
  const { port1, port2 } = new MessageChannel();
  t.after(() => port1.close());
  Reflect.get(globalThis, "onconnect")({ ports: [port1] });
  const worker = { port: port2, addEventListener() {} };
  const topics = [await freshTopic(), await freshTopic()];
  const clients = topics.map(() => connect(server.address, { worker }));
  const loops = topics.map(({ name }, at) => clients[at]?.topic(name).read({ follow: true }));
  for (const round of [1, 2]) {
    const next = Promise.all(loops.map((loop) => take(loop ?? assert.fail(), 1)));
    for (const topic of topics) await topic.append(`${topic.name} ${round}`);
    assert.deepEqual(
      await next,
      topics.map(({ name }) => [`${name} ${round}`]),
    );
  }
  await Promise.all(clients.map((client) => client.close()));
});
