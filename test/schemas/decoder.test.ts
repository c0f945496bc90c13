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
  assert.match(
    decode("AVRO", '{"type":"array","items":"null"}', [2, ...trillions]),
    /longer than the data/,
  );
  assert.match(decode("AVRO", '{"type":"map","values":"int"}', trillions), /longer than the data/);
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
