// @runtimes bun

// Goal: after tombstones have left a topic without compaction, only the readers that may have missed one are refused.
// Method: real HTTP requests to a node with a simulated disk and clock.

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { startApi } from "../../support/in-process/api.ts";
import { startNode } from "../../support/simulated/node.ts";
import { toBody } from "../../topics/cleanup/mirror.ts";

const MISSED = "DELETIONS_MISSED";

interface Page {
  readonly records?: readonly { readonly record: { readonly key: string } }[];
  readonly cursor?: string;
  readonly cleanOffset?: string;
  readonly resumeOffset?: string;
  readonly atEnd?: boolean;
}

async function start(t: TestContext) {
  const { node, clock, failures } = await startNode({ settings: { retentionIntervalMs: 1_000 } });
  t.after(async () => {
    await node.close();
    assert.deepEqual(failures, []);
  });
  await node.topics.create("t", { compactionMaxLagMs: 2_000, deletionRetentionMs: 1_000 });
  const { port } = await startApi(t, { topics: node.topics, cluster: node.cluster, clock });
  const send = (method: string, path: string, type: string, body = "", more = {}) =>
    fetch(`http://127.0.0.1:${port}${path}`, {
      method,
      headers: { "content-type": type, ...more },
      ...(body && { body }),
    });
  return {
    send,
    topic: node.topics.topic("t"),
    wait: () => clock.advance(12_000),
    /** @param texts `key=value`, or a key alone for a tombstone */
    append(texts: string) {
      const parts = texts.split(" ").map((one) => one.split("="));
      const records = parts.map(([key = "", value]) => toBody({ key, value }));
      return node.topics.topic("t").produce({ records });
    },
    /** `keys` has the keys of the records, or says that the read was refused. */
    async read(fields: object) {
      const body = JSON.stringify({ topic: "t", ...fields });
      const response = await send(
        "POST",
        "/proglog.v1.LogService/Consume",
        "application/json",
        body,
      );
      const text = await response.text();
      const page: Page = response.ok ? JSON.parse(text) : {};
      const keys = (page.records ?? []).map(({ record }) => atob(record.key)).join(" ");
      return { ...page, keys: response.ok ? keys : text.includes(MISSED) ? MISSED : text };
    },
  };
}

test("a reader that was away is refused, and one that begins afterwards is not", async (t) => {
  const { append, read, wait } = await start(t);
  await append("ann=1 bob=1 cy=1");
  const away = await read({});
  await append("dee=1 ann eve=1");
  await wait();
  assert.equal((await read({ cursor: away.cursor })).keys, MISSED);
  assert.equal((await read({ offset: 4 })).keys, MISSED);
  assert.equal((await read({ offset: 5 })).keys, "eve");
  assert.equal((await read({ lastRecords: 2 })).keys, "dee eve");

  let page = await read({ offset: 0, maxRecords: 1 });
  const keys = [page.keys];
  while (page.cursor !== undefined && !page.atEnd) {
    page = await read({ cursor: page.cursor, maxRecords: 1 });
    keys.push(page.keys);
  }
  assert.equal(keys.join(" "), "bob cy dee eve");
});

test("a reader of one key is refused only if that key may have been deleted", async (t) => {
  const { append, read, wait } = await start(t);
  await append("ann=1 bob=1 cy=1 bob=2 ann cy cy=2");
  await wait();
  const keysFrom = async (key: string, offset: number) =>
    (await read({ key: btoa(key), offset })).keys;
  assert.equal(await keysFrom("bob", 1), "bob bob");
  assert.equal(await keysFrom("bob", 2), "bob");
  assert.equal(await keysFrom("ann", 1), MISSED);
  assert.equal(await keysFrom("cy", 3), MISSED);
  await append("cy");
  assert.equal(await keysFrom("cy", 3), "cy", "it gets a later tombstone");
});

test("a history has no clean offset, which the libraries of 0.22.0 would take for a compaction", async (t) => {
  const { append, read, wait } = await start(t);
  await append("ann=1 bob=1 bob=2 ann");
  await wait();
  const history = (key: string, offset: unknown, cleanOffset = 0) =>
    read({ key: btoa(key), offset, cleanOffset, requireUncompacted: true, maxRecords: 1 });
  const first = await history("bob", 0);
  const pages = [first, await history("bob", first.resumeOffset), await history("cy", 0)];
  assert.deepEqual(
    pages.map(({ keys, cleanOffset = "0" }) => `${keys} ${cleanOffset}`),
    ["bob 0", "bob 0", " 0"],
  );
  assert.equal((await history("bob", 2, 3)).cleanOffset, "1", "with 0, they would keep their own");
  assert.equal((await history("ann", 1)).keys, MISSED);
});

test("expired HTTP streams leave nothing, and the readers of a live one continue", async (t) => {
  const { send, topic, wait } = await start(t);
  const stream = (method: string, path: string, body = "", more = {}) =>
    send(method, `/streams/t/${path}`, "text/plain", body, more);
  await stream("PUT", "early", "x", { "stream-ttl": "1" });
  const offset = (await stream("PUT", "kept")).headers.get("stream-next-offset");
  await stream("PUT", "late", "x", { "stream-ttl": "1" });
  await stream("POST", "kept", "hello");
  await wait();
  await wait();
  const stored = await topic.readStored(0, { recordsMax: 100, bytesMax: 10_000 });
  assert.ok(topic.tombstoneBounds.removedTombstonesEnd >= topic.status().nextOffset);
  assert.doesNotMatch(
    `${Buffer.from(stored.bytes.subarray(0, stored.ends[stored.count - 1]))}`,
    /early|late/,
  );
  for (const from of ["-1", offset])
    assert.equal(await (await stream("GET", `kept?offset=${from}`)).text(), "hello");
  assert.equal((await stream("GET", "early")).status, 404);
  assert.equal((await stream("PUT", "early", "y")).status, 201);
});
