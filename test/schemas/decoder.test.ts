// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { decoderOf } from "../../src/schemas/decoder.ts";
import { schemaIdOf } from "../../src/schemas/framing.ts";
import { fetchSchema } from "../../src/server/schema-registry.ts";
import { FakeRegistry, serialized } from "../support/fake-registry.ts";

function decode(
  type: string,
  text: string,
  payload: Iterable<number>,
  references: string[] = [],
): string {
  const { json, error } = decoderOf(1, { type, text, references })(
    Uint8Array.of(0, 0, 0, 0, 1, ...payload),
  );
  return json ?? error;
}

test("the values of real serializers are decoded exactly, and are refused when cut off", async (t) => {
  const registry = new FakeRegistry();
  const url = await registry.listen();
  t.after(() => registry.close());
  for (const [name, json] of [
    [
      "avro",
      '{"id":9223372036854775807,"time":-9223372036854775808,"buyers":[{"city":{"name":"<b>Köln</b>"}}],"counts":{"a":1,"b":null},"price":"-0.05","token":"/w==","ratio":"NaN"}',
    ],
    ["avroString", '"order-1"'],
    ["avroBytes", '"/w=="'],
    ["json", '{"id":9223372036854775807}'],
    [
      "protobuf",
      '{"id":"-9223372036854775808","serial":"18446744073709551615","buyer":{"full_name":"Zoë"},"state":"PAID","token":"/w==","time":{"seconds":"7"},"notes":{"9223372036854775807":"last"}}',
    ],
    ["protobufNested", '{"cents":"-5"}'],
  ] as const) {
    const bytes = serialized(name);
    const id = schemaIdOf(bytes) ?? assert.fail();
    const decoder = decoderOf(id, await fetchSchema({ url, authFile: "" }, id));
    assert.deepEqual(decoder(bytes), { json });
    if (name !== "avroBytes")
      assert.match(`${decoder(bytes.subarray(0, -1)).error}`, /does not match/, name);
  }
});

test("invalid schemas and payloads have a cause", () => {
  const trillions = [0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x01];
  assert.match(decode("AVRO", '{"type":"array","items":"null"}', [2, ...trillions]), /too large/);
  assert.match(decode("AVRO", '{"type":"map","values":"int"}', trillions), /ends too early/);
  assert.match(decode("AVRO", '"Missing"', []), /^Cannot use schema 1: .*Missing/);
  assert.match(decode("PROTOBUF", "message A {}", [2, 2]), /no message with its index/);
  assert.match(decode("XML", "", []), /"XML" is not supported/);
  assert.equal(schemaIdOf(Uint8Array.of(0, 0, 0, 0, 0, 0, 0, 7)), undefined);
});

test("recursive types, unions, invalid defaults and line breaks are read", () => {
  const fields = [
    { name: "n", type: ["int", "long", "string"], default: null },
    { name: "more", type: { type: "array", items: "Tree" } },
  ];
  const tree = JSON.stringify({ type: "record", name: "a.Tree", fields });
  assert.equal(decode("AVRO", tree, [0, 2, 2, 2, 4, 0, 0]), '{"n":1,"more":[{"n":2,"more":[]}]}');
  assert.equal(decode("JSON", "{}", Buffer.from('[\r\n  "a\\n b"\n]')), '["a\\n b"]');
});

function record(name: string, types: Record<string, unknown>) {
  const fields = Object.entries(types).map(([field, type]) => ({ name: field, type }));
  return { type: "record", name, fields };
}

function avro(schema: unknown, payload: Iterable<number> = []): string {
  return decode("AVRO", JSON.stringify(schema), payload);
}

function proto3(text: string, payload: Iterable<number>): string {
  return decode("PROTOBUF", `syntax = "proto3"; ${text}`, payload);
}

function repeated(count: number, bytes: number[]): number[] {
  return Array(count).fill(bytes).flat();
}

test("an Avro schema cannot expand a few bytes without end", () => {
  let doubling = record("R0", {});
  let nested: unknown = "No_such";
  for (let depth = 1; depth < 50; depth += 1) {
    doubling = record(`R${depth}`, { a: doubling, b: doubling.name });
    nested = { type: "array", items: nested, logicalType: "decimal" };
  }
  assert.match(avro(doubling), /too large/);
  assert.match(avro(nested), /^Cannot use schema 1: .*No_such$/);
  const tree = record("Tree", { more: { type: "array", items: "Tree" } });
  assert.match(avro(tree, repeated(200, [0x80, 0x80, 0x80, 0x10])), /ends too early/);
  const items = record("Long", { ["n".repeat(10_000)]: "null" });
  assert.match(avro({ type: "array", items }, [126, 0]), /too large/);
});

test("a Protobuf schema cannot expand a few bytes without end", () => {
  const payload = [0, ...repeated(200, [10, 2, 16, 1])];
  const named = `message A { repeated A a = 1; bool ${"n".repeat(10_000)} = 2; }`;
  assert.match(proto3(named, payload).slice(0, 100), /too large/);
  const wide = (length: number) =>
    `message A { ${Array.from({ length }, (_, at) => `repeated A f${at} = ${at + 1};`).join("")} }`;
  assert.match(proto3(wide(600), [0, ...repeated(500, [10, 0])]).slice(0, 100), /too large/);
  assert.match(proto3(wide(2_001), [0]), /more than 2000 fields/);
});

test("Avro names, keys and references of every form are kept", () => {
  const state = { type: "enum", name: "State", symbols: ["É_1_"] };
  const row = record("my-db.2024.Row", { größe: state, 'a"b': { type: "State" } });
  assert.equal(
    avro([row, record("B", {})], [0, 0, 0]),
    '{"my-db.2024.Row":{"größe":"É_1_","a\\"b":"É_1_"}}',
  );
  const block = [1, 22, 18, ...Buffer.from("__proto__"), 2, 0];
  assert.equal(avro({ type: "map", values: "int" }, block), '{"__proto__":1}');
  const price = { type: "fixed", name: "Price", size: 1, logicalType: "decimal", scale: 1 };
  const prices = record("a.B", {
    a: price,
    b: "Price",
    c: { ...price, type: "bytes", name: undefined },
    d: "bytes",
  });
  assert.equal(avro(prices, [1, 2, 2, 3, 2, 4]), '{"a":"0.1","b":"0.2","c":"0.3","d":"BA=="}');
});

test("a Protobuf type beside a map is decoded only if the data decides it", () => {
  const text = `message Outer { map<string, string> tags = 1;
    message A { string a = 1; } message B { int32 b = 1; } message C { int32 c = 1; } }`;
  const nested = (index: number, ...body: number[]) => proto3(text, [4, 0, 2 * index, ...body]);
  assert.equal(nested(0, 10, 1, 120), '{"a":"x"}');
  assert.equal(nested(1, 10, 1, 120), '{"a":"x"}');
  assert.equal(nested(1, 8, 7), '{"b":7}');
  assert.match(nested(2, 8, 7), /^Cannot decode .* could be B or C$/);
  assert.equal(nested(2), "{}");
  assert.equal(nested(3, 8, 7), '{"c":7}');
  assert.match(proto3(text.replace("int32 c", "Missing c"), [4, 0, 4, 8, 7]), /Missing/);
  assert.match(nested(4), /no message with its index/);
});

test("Protobuf fields that the schema lacks are counted", () => {
  const text = "message A { A a = 1; int32 n = 2; } message B { Missing m = 1; }";
  assert.equal(proto3(text, [0, 10, 2, 24, 1, 18, 0]), '{"a":{},"$unknownFields":2}');
  assert.match(proto3(text, [2, 2]), /Missing/);
  const groups = 'syntax = "proto2"; message A { repeated group G = 1 { optional int32 n = 2; } }';
  assert.equal(decode("PROTOBUF", groups, [0, 11, 16, 0, 12]), '{"g":[{"n":0}]}');
  const any = 'import "google/protobuf/any.proto"; message A { google.protobuf.Any a = 1; }';
  assert.match(proto3(any, [0, 10, 8, 10, 2, 47, 65, 18, 2, 24, 1]), /"\$unknownFields":1/);
});

test("well-known Protobuf imports need no reference, but may have one", () => {
  const text = `syntax = "proto3"; import "google/type/date.proto"; import "confluent/meta.proto";
    import "google/protobuf/descriptor.proto"; extend google.protobuf.FieldOptions { bool secret = 5000; }
    message A { google.type.Date day = 1 [(confluent.field_meta) = { params: [{ key: "a", value: "b" }] }]; }`;
  const own = 'syntax = "proto3"; package google.type; message Date { int32 y = 1; }';
  assert.equal(decode("PROTOBUF", text, [0, 10, 2, 8, 9]), '{"day":{"year":9}}');
  assert.equal(decode("PROTOBUF", text, [0, 10, 2, 8, 9], [own]), '{"day":{"y":9}}');
});

test("a registry can neither redirect a download nor make it endless", async (t) => {
  const registry = new FakeRegistry();
  const url = await registry.listen();
  t.after(() => registry.close());
  const read = (response: object | string, base = url) => {
    registry.responses["/schemas/ids/99"] = response;
    return fetchSchema({ url: base, authFile: "" }, 99);
  };
  const referring = (subject: string, version: unknown = 1) => ({
    schema: subject,
    references: [{ subject, version }],
  });
  await assert.rejects(read("/elsewhere"), /HTTP 302/);
  await assert.rejects(read(referring("..")), /no valid schema/);
  await assert.rejects(read(referring("a", "../../config")), /no valid schema/);
  await assert.rejects(read({ schema: "x".repeat(2 ** 20) }), /larger than 1 MiB/);
  assert.deepEqual([...new Set(registry.paths)], ["/schemas/ids/99"]);
  await assert.rejects(read({}, `${url}/wrong`), /HTTP 404.*check --schema-registry$/);
  await assert.rejects(read(referring("loop")), /does not have a reference of schema 99/);
  registry.responses["/subjects/loop/versions/1"] = referring("loop");
  assert.deepEqual((await read(referring("loop"))).references, ["loop"]);
});
