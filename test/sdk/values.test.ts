// Goal: whatever a program appends is stored in full, or rejected. Method: each way to append, and a real server.
import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import type { AnyRecord, Log, LogRecord, Topic } from "proglog";
import { concat } from "../../src/base/bytes.ts";
import {
  ConsumeResponseSchema,
  ProduceRequestSchema,
} from "../../src/gen/proglog/v1/log_service_pb.ts";
import { RecordSchema, type Record as WireRecord } from "../../src/gen/proglog/v1/record_pb.ts";
import { encodeKept, toKept } from "../../src/sdk/outbox/sender.ts";
import { textsOf, useServer } from "./support.ts";

let log: Log;
let address = "";
useServer((connected, server) => {
  log = connected;
  address = server.address;
});

const bytes = (text: string) => new TextEncoder().encode(text);

const WAYS: Readonly<Record<string, (topic: Topic, record: AnyRecord) => Promise<unknown>>> = {
  append: (topic, record) => topic.append(record),
  bulk: (topic, record) => topic.appendAll([record]),
  transact: (topic, record) => topic.transact(["k"], () => [record]),
};

class Point {
  x = 1;
  get double(): number {
    return 2 * this.x;
  }
}

class Money {
  currency = "EUR";
  readonly #amount = 3;
  get amount(): number {
    return this.#amount;
  }
}

class Accessors {
  get x(): number {
    return 1;
  }
}

class Methods {
  total(): number {
    return 1;
  }
}

class ReadsStatically {
  id = 1;
  readonly #amount = 3;
  static amountOf(one: ReadsStatically): number {
    return one.#amount;
  }
}

class PrivateMethod {
  id = 1;
  check(): boolean {
    return this.#isValid();
  }
  #isValid(): boolean {
    return this.id > 0;
  }
}

const UNSTORABLE: readonly unknown[] = [
  ...[new Methods(), new ReadsStatically(), Object.defineProperty({}, "a", { value: 1 })],
  ...[new Blob(["a"]), new Map([["a", 1]]), new Set([1]), new WeakMap(), new Error("a"), /a/],
  ...[Promise.resolve(1), new ReadableStream(), Readable.from([]), new Response("a")],
  ...[[1].values(), new SharedArrayBuffer(1)],
  ...[new Money(), new (class extends Money {})(), new Accessors(), Object.create({ a: 1 })],
  ...[Number.NaN, Number.POSITIVE_INFINITY, Object(Number.NaN), 1n, new Date(Number.NaN)],
  ...[() => 1, Symbol("a"), { [Symbol("a")]: 1 }, [undefined], new Array(1), /a/.exec("a")],
  runInNewContext("new Map([[1, 2]])"),
];

const REJECTED: readonly unknown[] = [
  ...UNSTORABLE.flatMap((one) => [one, { a: [{ b: one }] }]).map((value) => ({ key: "k", value })),
  ...[bytes("a"), new Float32Array(1), new DataView(new ArrayBuffer(1)), new ArrayBuffer(1)].map(
    (a) => ({ key: "k", value: { a } }),
  ),
  ...[undefined, null, 1, "\ud800", new Blob(["a"]), { key: "k" }, { total: 3 }],
  ...[
    { value: "\ud800" },
    { value: { toJSON: () => undefined } },
    ...["\ud800", 1, null, {}].map((key) => ({ key })),
    ...["ab", 1, ["ab"], [["a"]], [[1, "b"]], new Set(["a"]), Promise.resolve({}), new Money()].map(
      (headers) => ({ headers }),
    ),
    ...[undefined, 1, ["b"], "\ud800"].map((a) => ({ headers: { a } })),
    { headers: { "\ud800": "b" } },
    { header: { a: "b" } },
    { time: new Date() },
    { isDeletion: true },
    { isDeletion: "false", value: undefined },
    { isDeletion: true, key: "", value: undefined },
  ].map((more) => ({ key: "k", value: "v", ...more })),
];

test("what cannot be stored in full is rejected, and nothing is appended", async () => {
  const topic = await log.createTopic("rejected");
  const error = { name: "TypeError", message: /^Cannot [^:]+: ./ };
  for (const [at, record] of (REJECTED as readonly AnyRecord[]).entries()) {
    for (const [way, append] of Object.entries(WAYS)) {
      await assert.rejects(append(topic, record), error, `${way}, record ${at}`);
    }
    assert.throws(() => toKept("t", record), error, `outbox, record ${at}`);
  }
  await assert.rejects(topic.append("v", { key: "k" } as never), error);
  await assert.rejects(topic.append("v", { isDeletion: true } as never), error);
  await assert.rejects(topic.appendAll(["v"], { ifNextOffset: 5 } as never), error);
  await assert.rejects(
    topic.append({ value: { tags: new Set() } }),
    /instance of Set \(at "tags"\)/,
  );
  assert.deepEqual(await textsOf(topic.read()), []);
});

test("the types reject maps, sets, promises, bodies, streams and functions", async () => {
  const topic = log.topic("default");
  const appends = [
    // @ts-expect-error
    topic.append({ value: new Map() }),
    // @ts-expect-error
    topic.append({ value: new Set() }),
    // @ts-expect-error
    topic.append({ value: Promise.resolve(1) }),
    // @ts-expect-error
    topic.append({ value: new Blob([]) }),
    // @ts-expect-error
    topic.append({ value: new ReadableStream() }),
    // @ts-expect-error
    topic.append({ value: () => 1 }),
  ];
  for (const append of appends) await assert.rejects(append, TypeError);
});

test("values that JSON or bytes hold in full are stored", async () => {
  const stored: readonly (readonly [AnyRecord, string])[] = [
    [{ value: { a: [1, null, true], b: undefined } }, '{"a":[1,null,true]}'],
    [{ value: new Point() }, '{"x":1}'],
    [{ value: new PrivateMethod() }, '{"id":1}'],
    [{ value: [new Date(0), new URL("http://a/")] }, '["1970-01-01T00:00:00.000Z","http://a/"]'],
    [{ value: Object.assign(new Money(), { toJSON: () => "3 EUR" }) }, '"3 EUR"'],
    [{ value: { a: Buffer.of(1) } }, '{"a":{"type":"Buffer","data":[1]}}'],
    [{ value: ["\ud800", Object(1)] }, '["\\ud800",1]'],
    [{ value: Object.assign(Object.create(null), { a: 1 }) }, '{"a":1}'],
    [{ value: runInNewContext("({ a: [1] })") }, '{"a":[1]}'],
    [{ value: new DataView(bytes("abcd").buffer, 1, 2) }, "bc"],
    [{ value: Uint16Array.of(0x6161) }, "aa"],
    [{ value: bytes("ab").buffer }, "ab"],
    [{ value: null }, "null"],
  ];
  for (const [way, append] of Object.entries(WAYS)) {
    const topic = await log.createTopic(`stored-${way}`);
    for (const [record] of stored) await append(topic, record);
    assert.deepEqual(
      await textsOf(topic.read()),
      stored.map(([, text]) => text),
    );
  }
});

async function call(method: string, body: Uint8Array): Promise<Uint8Array> {
  const request = { method: "POST", headers: { "content-type": "application/proto" }, body };
  const response = await fetch(`${address}/proglog.v1.LogService/${method}`, request);
  assert.equal(response.status, 200);
  return new Uint8Array(await response.arrayBuffer());
}

/** The records of a topic as another client decodes them. */
async function wireRecordsOf(topic: string): Promise<readonly (WireRecord | undefined)[]> {
  const response = await call("Consume", Uint8Array.of(0x0a, topic.length, ...bytes(topic)));
  return fromBinary(ConsumeResponseSchema, response).records.map(({ record }) => record);
}

const header = (name: string, value: string) => ({ name, value: bytes(value) });

test("headers may be an object, Headers, a Map, or pairs with repeated names", async () => {
  const pairs = [
    ["a", "1"],
    ["a", bytes("2")],
  ] as const;
  for (const [way, append] of Object.entries(WAYS)) {
    const topic = await log.createTopic(`headers-${way}`);
    for (const headers of [{ a: "1" }, new Headers({ a: "1" }), new Map([["a", "1"]]), pairs]) {
      await append(topic, { value: "", headers });
    }
    const [once, twice] = [[header("a", "1")], [header("a", "1"), header("a", "2")]];
    const wanted = [once, once, once, twice].map((headers) => create(RecordSchema, { headers }));
    assert.deepEqual(await wireRecordsOf(topic.name), wanted);
  }
});

const KEY = Uint8Array.of(0xff, 0);
const REPEATED = [
  header("b", "1"),
  { name: "7", value: KEY },
  header("b", "2"),
  header("__proto__", ""),
];
/** Field 15, which no version knows. */
const NEWER = Uint8Array.of(0x78, 5);
const ORIGINALS = [
  create(RecordSchema, { key: KEY, value: KEY, headers: REPEATED, clientTimeUnixUs: -1n }),
  create(RecordSchema, {
    key: KEY,
    deletion: true,
    erases: false,
    clientTimeUnixUs: 2n ** 60n + 1n,
  }),
  create(RecordSchema, { key: KEY, deletion: true, erases: false, value: KEY }),
  fromBinary(
    RecordSchema,
    concat([toBinary(RecordSchema, create(RecordSchema, { key: KEY })), NEWER]),
  ),
  create(RecordSchema, { deletion: true, erases: false }),
  create(RecordSchema),
];

async function readOriginals(name: string): Promise<readonly LogRecord[]> {
  const topic = await log.createTopic(name);
  const request = create(ProduceRequestSchema, { topic: name, records: ORIGINALS });
  await call("Produce", toBinary(ProduceRequestSchema, request));
  const records: LogRecord[] = [];
  for await (const record of topic.read()) records.push(record);
  return records;
}

test("a record that was read is appended in full, also as a copy", async () => {
  const records = await readOriginals("originals");
  for (const [way, append] of Object.entries(WAYS)) {
    const topic = await log.createTopic(`copies-${way}`);
    for (const record of records) await append(topic, record);
    for (const record of records) await append(topic, { ...record });
    assert.deepEqual(await wireRecordsOf(topic.name), [...ORIGINALS, ...ORIGINALS]);
  }
});

test("a copy of a tombstone cannot get a value", async () => {
  const tombstones = (await readOriginals("tombstones")).filter(({ isDeletion }) => isDeletion);
  assert.equal(tombstones.length, 3);
  const topic = await log.createTopic("revived");
  for (const tombstone of tombstones) {
    await assert.rejects(topic.append({ ...tombstone, value: "back" }), TypeError);
  }
});

test("headers that a copy changes or removes do not come back", async () => {
  const [record] = await readOriginals("changed");
  assert.ok(record !== undefined);
  const topic = await log.createTopic("changed-copies");
  await topic.append({ ...record, headers: { ...record.headers, c: "3" } });
  await topic.append({ ...record, headers: { b: "3" } });
  const wanted = [[...REPEATED, header("c", "3")], [header("b", "3")]].map((headers) =>
    create(RecordSchema, { key: KEY, value: KEY, headers, clientTimeUnixUs: -1n }),
  );
  assert.deepEqual(await wireRecordsOf(topic.name), wanted);
});

test("the outbox sends a record that was read in full, and one that 0.2.0 has kept", async () => {
  const keyed = (await readOriginals("kept")).slice(0, 4);
  const kept = keyed.map((record) => structuredClone(toKept("t", record)));
  kept.push({ topic: "t", key: KEY, value: KEY, headers: { a: bytes("1") } });
  const older = create(RecordSchema, { key: KEY, value: KEY, headers: [header("a", "1")] });
  const id = create(RecordSchema, { headers: [header("outbox-id", "x")] }).headers;
  const sent = concat(kept.map((record) => encodeKept(record, "x")));
  assert.deepEqual(
    fromBinary(ProduceRequestSchema, sent).records,
    [...ORIGINALS.slice(0, 4), older].map((one) => ({ ...one, headers: [...one.headers, ...id] })),
  );
});
