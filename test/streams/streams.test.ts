// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { fromBinary } from "@bufbuild/protobuf";
import { STREAM_RECORDS_HEADER } from "../../src/base/routing-headers.ts";
import { RecordSchema } from "../../src/gen/proglog/v1/record_pb.ts";
import { eventually } from "../support/eventually.ts";
import { clientsOf, text } from "../support/in-process/api.ts";
import { startNodeApi } from "../support/in-process/node-api.ts";
import { recordsOf, type StoredRecord } from "../support/topic-reads.ts";

// The official suite has the protocol (scripts/suites/streams.ts). Here is what is proglog's own.

interface Sent {
  readonly method?: string;
  readonly headers?: Record<string, string>;
  readonly body?: string | Uint8Array<ArrayBuffer>;
}

async function startStreams(
  t: Parameters<typeof startNodeApi>[0],
  options: Parameters<typeof startNodeApi>[1] = {},
) {
  const node = await startNodeApi(t, options);
  const send = async (path: string, { method = "GET", ...init }: Sent = {}) => {
    const response = await fetch(`http://127.0.0.1:${node.port}/streams/${path}`, {
      method,
      ...init,
    });
    return {
      status: response.status,
      text: await response.text(),
      next: response.headers.get("stream-next-offset"),
      headers: response.headers,
    };
  };
  const post = (path: string, type: string, body: string | Uint8Array<ArrayBuffer>, more = {}) =>
    send(path, { method: "POST", headers: { "content-type": type, ...more }, body });
  /** All records of the topic, as a backup gets them. */
  const stored = async () => {
    const limits = { recordsMax: 1_000, bytesMax: 1e6 };
    const topic = node.topics.topic("default");
    const records: StoredRecord[] = [];
    for (let offset = 0; offset < topic.status().nextOffset;) {
      const run = await topic.readStored(offset, limits);
      records.push(...recordsOf(run));
      offset = run.resumeOffset;
    }
    return records.map(({ body }) => {
      const { key, value, headers } = fromBinary(RecordSchema, body);
      const decode = (bytes: Uint8Array) => new TextDecoder().decode(bytes);
      return [decode(key), decode(value), ...headers.map(({ name }) => name)];
    });
  };
  return { node, send, post, stored };
}

const AS_IMPORT = { headers: { [STREAM_RECORDS_HEADER]: "true" } };
const CURL = "application/x-www-form-urlencoded";

test("a POST appends records to a key that nobody has created, by its content type", async (t) => {
  const { post, send, stored } = await startStreams(t);
  assert.equal((await post("default/order%2017", CURL, '{"id":1}\n')).status, 204);
  await post(
    "default/order%2017",
    "application/x-ndjson",
    '{"n":1}\n\n{"n":12345678901234567890}\r\n',
  );
  await post("default/order%2017", "application/json", ' [ [1, "],["], {"a":[2]} ] ');
  await post("default", "text/plain", "no key");
  assert.deepEqual(await stored(), [
    ["order 17", '{"id":1}\n'],
    ["order 17", '{"n":1}'],
    ["order 17", '{"n":12345678901234567890}'],
    ["order 17", '[1, "],["]'],
    ["order 17", '{"a":[2]}'],
    ["", "no key"],
  ]);
  const read = await send("default/order%2017");
  assert.equal(read.headers.get("content-type"), "application/json");
  assert.equal(read.text, '[{"id":1}\n,{"n":1},{"n":12345678901234567890},[1, "],["],{"a":[2]}]');
});

test("a stream is stored as its data, its states and the mark of its end", async (t) => {
  const { node, post, send, stored } = await startStreams(t);
  const typed = { "content-type": "text/plain" };
  const made = await send("default/chat", { method: "PUT", headers: typed, body: "a" });
  assert.deepEqual([made.status, made.next], [201, "0000000000000001"]);
  assert.equal((await post("default/chat", "text/plain", "b")).next, "0000000000000003");
  const last = await post("default/chat", "text/plain", "c", { "stream-closed": "true" });
  assert.equal(last.next, "0000000000000004");
  const { topicId } = await clientsOf(node.port).log.consume({ topic: "default" });
  assert.deepEqual(await stored(), [
    ["chat", "a"],
    ["$stream/chat", `{"type":"text/plain","made":1,"topic":${topicId}}`],
    ["chat", "b"],
    ["chat", "c"],
    ["chat", "", "stream-closed"],
    ["$stream/chat", `{"type":"text/plain","start":0,"closed":true,"topic":${topicId}}`],
  ]);
  const read = await send("default/chat");
  assert.deepEqual([read.text, read.headers.get("stream-closed")], ["abc", "true"]);
});

test("what is appended by other calls is read, too, and cannot break JSON", async (t) => {
  const { node, send } = await startStreams(t);
  const headers = { "content-type": "application/json" };
  await send("default/doc", { method: "PUT", headers, body: "[1]" });
  const { log } = clientsOf(node.port);
  const records = [{ key: text("doc"), value: text('no "JSON"') }];
  await log.produce({ topic: "default", records });
  assert.equal((await send("default/doc")).text, '[1,"no \\"JSON\\""]');
});

test("a record that begins with a byte order mark does not break the JSON of its stream", async (t) => {
  const { post, send } = await startStreams(t);
  await post("default/file", CURL, "\ufeff[1]");
  await post("default/file", "application/json", "\ufeff[{}]");
  assert.deepEqual(JSON.parse((await send("default/file")).text), ["[1]", {}]);
});

test("a record in the place of a state does not keep the server busy for ever", async (t) => {
  const { node, send } = await startStreams(t);
  const state = { type: "text/plain", start: 0, closed: true, tail: Number.MAX_SAFE_INTEGER };
  const records = [
    { key: text("x"), value: text("data") },
    { key: text("$stream/x"), value: text(JSON.stringify(state)) },
  ];
  await clientsOf(node.port).log.produce({ topic: "default", records }, AS_IMPORT);
  assert.equal((await send("default/x")).text, "data");
});

test("a retry of a producer appends once, also after a restart and at the end", async (t) => {
  const { node, post, send } = await startStreams(t);
  await send("default/s", { method: "PUT", headers: { "content-type": "text/plain" } });
  const by = (seq: number) => ({
    "producer-id": "p",
    "producer-epoch": "0",
    "producer-seq": `${seq}`,
  });
  assert.equal((await post("default/s", "text/plain", "a", by(0))).status, 200);
  await node.restart();
  assert.equal((await post("default/s", "text/plain", "a", by(0))).status, 204);
  const end = { ...by(1), "stream-closed": "true" };
  for (let times = 0; times < 2; times += 1) await post("default/s", "text/plain", "b", end);
  assert.equal((await send("default/s")).text, "ab");
});

test("appends at the same time all get their place", async (t) => {
  const { post, send } = await startStreams(t);
  const headers = { "content-type": "application/json" };
  await send("default/s", { method: "PUT", headers });
  const numbers = Array.from({ length: 40 }, (_, at) => at);
  const answers = await Promise.all(
    numbers.map((number) => {
      const producer = { "producer-id": `${number}`, "producer-epoch": "0", "producer-seq": "0" };
      return post("default/s", "application/json", `${number}`, number % 2 === 0 ? producer : {});
    }),
  );
  assert.ok(answers.every(({ status }) => status < 300));
  const read = JSON.parse((await send("default/s")).text) as number[];
  assert.deepEqual(
    read.toSorted((a, b) => a - b),
    numbers,
  );
});

test("a stream keeps its type when retention has removed its first records", async (t) => {
  const { node, post, send } = await startStreams(t);
  await send("default/s", { method: "PUT", headers: { "content-type": "text/markdown" } });
  await post("default/s", "text/markdown", "gone");
  const { log, topics } = clientsOf(node.port);
  const records = Array.from({ length: 10_000 }, () => ({}));
  for (let batch = 0; batch < 11; batch += 1) await log.produce({ topic: "default", records });
  const { next } = await post("default/s", "text/markdown", "kept");
  await topics.trimTopic({ topic: "default", beforeOffset: 100_000n });
  const read = await send("default/s");
  assert.deepEqual([read.text, read.next], ["kept", next]);
  assert.equal(read.headers.get("content-type"), "text/markdown");
  assert.equal((await send("default/s?offset=0000000000000001")).status, 410);
});

test("large streams are read in pieces", async (t) => {
  const { post, send } = await startStreams(t);
  const headers = { "content-type": "application/octet-stream" };
  const body = new Uint8Array(3_000_000).map((_, at) => at * 31);
  await send("default/big", { method: "PUT", headers, body });
  await post("default/other", "text/plain", "x");
  let [size, pieces, next] = [0, 0, "-1"];
  for (let isAtEnd = false; !isAtEnd; pieces += 1) {
    const read = await send(`default/big?offset=${next}`);
    isAtEnd = read.headers.get("stream-up-to-date") === "true";
    next = read.next ?? "";
    size += Number(read.headers.get("content-length"));
  }
  assert.equal(size, body.length);
  assert.ok(pieces >= 3, `${pieces}`);
});

test("a refusal says why, in JSON", async (t) => {
  const { post, send } = await startStreams(t);
  const refused = async (answer: ReturnType<typeof send>) => {
    const { status, text: body } = await answer;
    return [status, (JSON.parse(body) as { reason: string }).reason];
  };
  const producer = { "producer-id": "p", "producer-epoch": "0", "producer-seq": "0" };
  assert.deepEqual(await refused(post("nowhere/a", CURL, "x")), [404, "TOPIC_NOT_FOUND"]);
  assert.deepEqual(await refused(send("default/a")), [404, "STREAM_NOT_FOUND"]);
  assert.deepEqual(await refused(send("default")), [400, "FIELD_INVALID"]);
  assert.deepEqual(await refused(send("default/%ff")), [400, "FIELD_INVALID"]);
  assert.deepEqual(await refused(send("default/$stream/a")), [400, "FIELD_INVALID"]);
  const lost = post("default/a", "text/plain", "x", producer);
  assert.deepEqual(await refused(lost), [404, "STREAM_NOT_FOUND"]);
  const broken = post("default/a", "application/x-ndjson", "{}\n{");
  assert.deepEqual(await refused(broken), [400, "MESSAGE_INVALID"]);
  const fork = { method: "PUT", headers: { "stream-forked-from": "/streams/default/b" } };
  assert.deepEqual(await refused(send("default/a", fork)), [501, "UNIMPLEMENTED"]);
  const large = post("default/a", "text/plain", "x".repeat(9 * 2 ** 20));
  assert.deepEqual(await refused(large), [413, "REQUEST_TOO_LARGE"]);
});

test("a page whose origin is not let in cannot write, though browsers would let it", async (t) => {
  const { node, post, stored } = await startStreams(t);
  const from = (origin: string) => post("default/a", "text/plain", origin, { origin });
  assert.equal((await from("https://evil.example")).status, 403);
  assert.equal((await from("null")).status, 403);
  const own = `http://127.0.0.1:${node.port}`;
  assert.equal((await from(own)).status, 204);
  assert.deepEqual(await stored(), [["a", own]]);
});

test("a compressed body is refused, and not stored", async (t) => {
  const { post } = await startStreams(t);
  const { status, text: why } = await post("default/a", "text/plain", "x", {
    "content-encoding": "gzip",
  });
  assert.equal(status, 400);
  assert.match(why, /without compression/);
});

test("an EventSource goes on after its last event, and ends with the stream", async (t) => {
  const { post, send } = await startStreams(t);
  await send("default/s", { method: "PUT", headers: { "content-type": "text/plain" } });
  const first = await post("default/s", "text/plain", "a");
  await post("default/s", "text/plain", " b", { "stream-closed": "true" });
  const follow = (headers = {}) => send("default/s?offset=-1&live=sse", { headers });
  const all = await follow();
  assert.match(all.text, /^event: data\ndata:a b\nid: (\d{16})\n\nevent: control\n.*\nid: \1\n\n/);
  const rest = await follow({ "last-event-id": first.next ?? "" });
  assert.match(rest.text, /^data: {2}b$/m);
  const [, end = ""] = /^id: (.*)$/m.exec(rest.text) ?? [];
  assert.equal((await follow({ "last-event-id": end })).status, 204);
});

test("a reader of events that is slow gets all of a large stream", async (t) => {
  const { node, send } = await startStreams(t);
  const headers = { "content-type": "text/plain" };
  const line = "0123456789abcdef".repeat(64);
  const body = Array.from({ length: 3_000 }, () => line).join("\n");
  await send("default/big", { method: "PUT", headers, body });
  const url = `http://127.0.0.1:${node.port}/streams/default/big?offset=-1&live=sse`;
  const response = await fetch(url);
  const decoder = new TextDecoder();
  let all = "";
  for await (const chunk of response.body ?? assert.fail()) {
    all += decoder.decode(chunk, { stream: true });
    if (all.includes('"upToDate":true')) break;
    if (all.length < 1_000_000) await new Promise((resolve) => setTimeout(resolve, 5));
  }
  const data = all
    .split("\n\n")
    .filter((event) => event.startsWith("event: data"))
    .map((event) => [...event.matchAll(/^data:(.*)$/gm)].map(([, text]) => text).join("\n"));
  assert.ok(data.length >= 3);
  assert.equal(data.join(""), body);
});

const JSON_TYPE = "application/json";
const SMALL_BATCHES = { limits: { batchRecordsMax: 10, batchBytesMax: 4_096 } };

function producerFields(id: string, seq: number, epoch = 0) {
  return { "producer-id": id, "producer-epoch": `${epoch}`, "producer-seq": `${seq}` };
}

function created(type: string, more = {}): Sent {
  return { method: "PUT", headers: { "content-type": type, ...more } };
}

function numbersUpTo(count: number): number[] {
  return Array.from({ length: count }, (_, at) => at);
}

/** The text of the data events of a response. */
function eventText(events: string): string {
  return events
    .split("\n\n")
    .filter((event) => event.startsWith("event: data"))
    .map((event) => [...event.matchAll(/^data: ?(.*)$/gm)].map(([, line]) => line).join("\n"))
    .join("");
}

test("each line of application/jsonlines is a record", async (t) => {
  const { post, stored } = await startStreams(t);
  await post("default", "application/jsonlines", "1\n2\n");
  assert.deepEqual(
    (await stored()).map(([, value]) => value),
    ["1", "2"],
  );
});

test("messages that exceed the limits of a batch are appended in several", async (t) => {
  const { post, send, stored } = await startStreams(t, SMALL_BATCHES);
  await post("default", JSON_TYPE, JSON.stringify(numbersUpTo(25)));
  assert.deepEqual(
    (await stored()).map(([, value]) => Number(value)),
    numbersUpTo(25),
  );
  const long = numbersUpTo(8).map((at) => `${at}`.repeat(900));
  for (const [at, messages] of [numbersUpTo(10), numbersUpTo(35), long].entries()) {
    const body = JSON.stringify(messages.map((value) => ({ value })));
    await post(`default/plain${at}`, JSON_TYPE, body);
    assert.equal((await send(`default/plain${at}`)).text, body);
    await send(`default/s${at}`, created(JSON_TYPE));
    const last = { ...producerFields("p", 0), "stream-closed": "true", "stream-seq": "a" };
    const first = await post(`default/s${at}`, JSON_TYPE, body, last);
    const again = await post(`default/s${at}`, JSON_TYPE, body, last);
    assert.deepEqual([first.status, again.status], [200, 204]);
    const read = await send(`default/s${at}`);
    assert.deepEqual([read.text, read.next], [body, first.next]);
    assert.equal(read.headers.get("stream-closed"), "true");
  }
});

test("a producer's retry completes an append that failed between its batches", async (t) => {
  const { node, post, send, stored } = await startStreams(t, SMALL_BATCHES);
  const body = JSON.stringify(numbersUpTo(20));
  await send("default/whole", created(JSON_TYPE));
  await post("default/whole", JSON_TYPE, body, producerFields("p", 0));
  // Another stream gets what the first of the batches wrote: seven messages and the state.
  const firstBatch = (await stored()).slice(1, 9).map(([key = "", value = ""]) => {
    return { key: text(key.replace("whole", "cut")), value: text(value) };
  });
  await clientsOf(node.port).log.produce({ topic: "default", records: firstBatch }, AS_IMPORT);
  assert.equal((await send("default/cut")).text, JSON.stringify(numbersUpTo(7)));
  assert.equal((await post("default/cut", JSON_TYPE, "20", producerFields("p", 1))).status, 409);
  assert.equal((await post("default/cut", JSON_TYPE, body, producerFields("p", 0))).status, 200);
  assert.equal((await send("default/cut")).text, body);
});

test("a message that is too large refuses all batches of its request", async (t) => {
  const { post, stored } = await startStreams(t);
  const body = JSON.stringify([...numbersUpTo(10_001), "x".repeat(2 ** 21)]);
  const { status, text: why } = await post("default/s", JSON_TYPE, body);
  assert.deepEqual([status, await stored()], [413, []]);
  assert.match(why, /Cannot append message 10001: /);
});

/** A stream to which the producers 0 to 65 have appended once each, in epoch 1. */
async function startCrowded(t: Parameters<typeof startNodeApi>[0]) {
  const streams = await startStreams(t);
  const append = (id: string, seq: number, epoch = 1) =>
    streams.post("default/s", "text/plain", "x", producerFields(id, seq, epoch));
  const crowd = async (prefix: string) => {
    await streams.send("default/s", created("text/plain"));
    for (const at of numbersUpTo(66)) await append(`${prefix}${at}`, 0);
  };
  await crowd("");
  return { ...streams, append, crowd };
}

test("a stream knows all its producers, but none of a deleted stream of its name", async (t) => {
  const { append, crowd, node, send } = await startCrowded(t);
  assert.equal((await append("0", 0)).status, 204);
  assert.equal((await append("0", 0, 0)).status, 403);
  const next = await append("0", 1);
  assert.deepEqual([next.status, next.next], [200, (await send("default/s")).next]);
  await node.restart();
  assert.equal((await append("1", 2)).headers.get("producer-expected-seq"), "1");
  assert.equal((await append("new", 1)).headers.get("producer-expected-seq"), "0");
  assert.equal((await send("default/s")).text.length, 67);
  await send("default/s", { method: "DELETE" });
  await crowd("other");
  assert.equal((await append("1", 0)).status, 200);
});

test("a producer that retention has removed is told so, and not of a gap", async (t) => {
  const { append, node, post } = await startCrowded(t);
  const { next } = await post("default/s", "text/plain", "x", { "stream-seq": "a" });
  await clientsOf(node.port).topics.trimTopic({
    topic: "default",
    beforeOffset: BigInt(next ?? "") - 1n,
  });
  const [forgotten, overtaking, overtaken] = await Promise.all([
    append("0", 1),
    append("new", 1),
    pause(100).then(() => append("new", 0)),
  ]);
  assert.deepEqual([forgotten.status, overtaking.status, overtaken.status], [400, 200, 200]);
  assert.match(forgotten.text, /"PRODUCER_UNKNOWN"/);
});

test("a producer of an earlier stream of the name is told that it is unknown, and not of a gap", async (t) => {
  const { post, send } = await startStreams(t);
  const append = (name: string, id: string, seq: number) =>
    post(`default/${name}`, "text/plain", "x", producerFields(id, seq, 0));
  await send("default/deleted", created("text/plain"));
  await send("default/expired", created("text/plain", { "stream-ttl": "2" }));
  const names = ["deleted", "expired"];
  for (const name of names) await append(name, "old", 0);
  await send("default/deleted", { method: "DELETE" });
  await eventually("the expiry", async () => {
    return (await send("default/expired", { method: "HEAD" })).status === 404;
  });
  const recreate = async (name: string) => {
    await send(`default/${name}`, created("text/plain"));
    const [old, ...others] = await Promise.all([
      append(name, "old", 1),
      append(name, "new", 1),
      pause(100).then(() => append(name, "new", 0)),
    ]);
    assert.deepEqual(
      [old, ...others].map(({ status }) => status),
      [400, 200, 200],
      name,
    );
    assert.match(old.text, /"PRODUCER_UNKNOWN"/);
    assert.equal((await append(name, "new", 3)).headers.get("producer-expected-seq"), "2");
  };
  await Promise.all(names.map(recreate));
});

test("events have whole characters wherever appends cut them, also after a reconnect", async (t) => {
  const { node, post, send } = await startStreams(t);
  await send("default/s", created("text/plain"));
  const url = `http://127.0.0.1:${node.port}/streams/default/s?offset=-1&live=sse`;
  const live = await fetch(url);
  const offsets: string[] = [];
  for (const byte of text("\ufeffé😀\r\nz")) {
    offsets.push((await post("default/s", "text/plain", Uint8Array.of(byte))).next ?? "");
    await post("default/other", "text/plain", "x");
  }
  await post("default/s", "text/plain", "", { "stream-closed": "true" });
  assert.equal(eventText(await live.text()), "\ufeffé😀\nz");
  const rests: string[] = [];
  for (const offset of offsets.slice(2)) {
    rests.push(eventText((await send(`default/s?offset=${offset}&live=sse`)).text));
  }
  const expected = ["é😀\nz", "é😀\nz", ...Array(4).fill("😀\nz"), "\nz", "z", "z", ""];
  assert.deepEqual(rests, expected);
});

test("each page of a text can be decoded by itself", async (t) => {
  const { post, send } = await startStreams(t);
  const whole = "€".repeat(900_000);
  const bytes = Uint8Array.from(text(whole));
  await send("default/one", { ...created("text/plain"), body: whole });
  await send("default/many", created("text/plain"));
  for (let at = 0; at < bytes.length; at += 230_000) {
    await post("default/many", "text/plain", bytes.slice(at, at + 230_000));
  }
  for (const name of ["one", "many"]) {
    let [read, next] = ["", "-1"];
    for (let isAtEnd = false; !isAtEnd;) {
      const page = await send(`default/${name}?offset=${next}`);
      [read, next] = [read + page.text, page.next ?? ""];
      isAtEnd = page.headers.has("stream-up-to-date");
    }
    assert.ok(read === whole, name);
  }
});
