// @tiers ci
// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { BinaryReader, WireType } from "@bufbuild/protobuf/wire";
import { createClient } from "@connectrpc/connect";
import { bytesEqual } from "../../../src/base/bytes.ts";
import { RecordSchema } from "../../../src/gen/proglog/v1/record_pb.ts";
import { TransactionService } from "../../../src/gen/proglog/v1/transaction_service_pb.ts";
import {
  findRecordFault,
  headerCountOf,
  recordOfValue,
  valueOfRecord,
} from "../../../src/topics/records/record.ts";
import fc from "../../support/fast-check.ts";
import { clientsOf, collect, failsWith } from "../../support/in-process/api.ts";
import { startNodeApi } from "../../support/in-process/node-api.ts";
import { request } from "../../support/in-process/ports.ts";
import { bytes, damage, records } from "./arbitrary-records.ts";

const SEED = Number(process.env["SEED"] ?? 20261125);
const RUNS = { numRuns: 3000, seed: SEED };

const damaged = damage(records);

const faultOf = (record: Uint8Array) => findRecordFault(record, 0, record.length);
const isValid = (record: Uint8Array) => faultOf(record) === undefined;

/**
 * The same verdict by another way: protobuf-es reads the fields one by one, and
 * what it lets pass is looked for afterwards.
 */
function isValidSlowly(source: Uint8Array, kind: "record" | "header" = "record"): boolean {
  const reader = new BinaryReader(source);
  try {
    while (reader.pos < reader.len) {
      const [number, wireType] = reader.tag();
      const known = kind === "record" ? number <= 5 : number <= 3;
      const isNumber = kind === "record" ? number >= 4 : number === 3;
      const wanted = isNumber ? WireType.Varint : WireType.LengthDelimited;
      if (known && wireType !== wanted) return false;
      if (Math.floor(number / 100) === 17) return false;
      if (wireType === WireType.StartGroup || wireType === WireType.EndGroup) return false;
      if (wireType !== WireType.LengthDelimited) {
        const content = reader.skip(wireType, number);
        if (wireType === WireType.Varint && content.length > 10) return false;
        if (wireType === WireType.Varint && content.length === 10 && (content[9] ?? 0) > 1)
          return false;
        continue;
      }
      const lengthStart = reader.pos;
      const length = reader.uint64();
      if (reader.pos - lengthStart === 10 && (source[reader.pos - 1] ?? 0) > 1) return false;
      if (BigInt(length) > BigInt(reader.len - reader.pos)) return false;
      const content = source.subarray(reader.pos, reader.pos + Number(length));
      reader.pos += Number(length);
      if (kind === "record" && number === 3 && !isValidSlowly(content, "header")) return false;
      if (kind === "header" && number === 1) {
        const name = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(content);
        if (name.startsWith("proglog-")) return false;
      }
    }
    return reader.pos === reader.len;
  } catch {
    return false;
  }
}

test("what protobuf-es encodes is valid, and its value is found", () => {
  fc.assert(
    fc.property(records, (record) => {
      assert.ok(isValid(record));
      assert.deepEqual(
        Uint8Array.from(valueOfRecord(record)),
        Uint8Array.from(fromBinary(RecordSchema, record).value),
      );
    }),
    RUNS,
  );
});

test("the verdict on damaged records is that of a slow and simple reading", () => {
  let validCount = 0;
  let invalidCount = 0;
  fc.assert(
    fc.property(damaged, (record) => {
      const verdict = isValid(record);
      assert.equal(verdict, isValidSlowly(record), `verdict ${verdict}`);
      if (verdict) validCount += 1;
      else invalidCount += 1;
    }),
    { ...RUNS, numRuns: 20_000 },
  );
  assert.ok(validCount > 1000 && invalidCount > 1000, `${validCount} valid, ${invalidCount} not`);
});

test("what is valid protobuf-es decodes, and encodes again to the same meaning", () => {
  fc.assert(
    fc.property(fc.oneof(records, damaged), (record) => {
      if (!isValid(record)) return;
      const decoded = fromBinary(RecordSchema, record);
      const again = fromBinary(RecordSchema, toBinary(RecordSchema, decoded));
      assert.deepEqual(again, decoded);
      assert.ok(bytesEqual(valueOfRecord(record), decoded.value));
    }),
    { ...RUNS, numRuns: 10_000 },
  );
});

test("any bytes at all get a verdict, and the same one", () => {
  fc.assert(
    fc.property(bytes(24), (record) => assert.equal(isValid(record), isValidSlowly(record))),
    { ...RUNS, numRuns: 20_000 },
  );
});

// A byte of 128 and more is only the beginning of a length, though the number fits.
test("a value of a length that takes two bytes is not taken for a small one", () => {
  for (let length = 0; length < 256; length += 1) {
    const record = new Uint8Array(2 + length).fill(1);
    record.set([0x12, length]);
    assert.equal(isValid(record), length < 128, `length ${length}`);
    assert.equal(isValidSlowly(record), length < 128);
  }
});

const FAULTS: readonly (readonly [string, readonly number[]])[] = [
  ["field 2 of a record is malformed or truncated", [0x12, 5, 1, 2]],
  ["field 2 of a record is malformed or truncated", [0x12]],
  ["it has a malformed field tag", [0x80, 0x80]],
  ["it has a malformed field tag", [0x82, 0x80, 0x80, 0x80, 0x80, 0x00, 0]],
  ["it has an invalid field number", [0x02, 0]],
  ["field 1 of a record has the wrong wire type", [0x08, 1]],
  ["field 4 of a record has the wrong wire type", [0x22, 1, 1]],
  ["field 7 of a record is malformed or truncated", [0x3b, 0x3c]], // a group, even an empty one
  ["field 7 of a record is malformed or truncated", [0x3c]],
  ["field 7 of a record is malformed or truncated", [0x3f]],
  ["field 4 of a record is malformed or truncated", [0x20, ...Array(10).fill(0x80), 1]],
  ["field 4 of a record is malformed or truncated", [0x20, ...Array(9).fill(0xff), 2]],
  ["field 1703 of a record is reserved for later versions of proglog", [0xb8, 0x6a, 1]],
  ["its deletion_cause has an unknown value", [0xb0, 0x6a, 3]],
  ["field 1799 of a header is reserved for later versions of proglog", [0x1a, 3, 0xba, 0x70, 0]],
  ["field 2 of a header is malformed or truncated", [0x1a, 3, 0x12, 2, 1, 9]],
  ["field 1 of a header has the wrong wire type", [0x1a, 2, 0x08, 1]],
  ["a header name is not valid UTF-8", [0x1a, 4, 0x0a, 2, 0xc3, 0x28]],
  ['a header name begins with "proglog-"', [0x1a, 10, 0x0a, 8, ...Buffer.from("proglog-")]],
];

for (const [fault, record] of FAULTS) {
  test(`findRecordFault() says that ${fault} (${Buffer.from(record).toString("hex")})`, () => {
    assert.equal(faultOf(Uint8Array.from(record)), fault);
  });
}

test("fields that this server does not know are valid, and hide neither the value nor the headers", () => {
  const known = [0x12, 1, 5, 0x1a, 3, 0x0a, 1, 0x61]; // the value 5, a header "a"
  const unknown = [
    [0x28, 1],
    [0x31, 1, 2, 3, 4, 5, 6, 7, 8],
    [0x3a, 3, 0x12, 1, 9], // looks like a value inside
    [0x45, 1, 2, 3, 4],
    [0x98, 0x6a, 1], // 1699
    [0xc0, 0x70, 1], // 1800
  ];
  for (const field of unknown) {
    for (const bytes of [
      [...field, ...known],
      [...known, ...field],
    ]) {
      const record = Uint8Array.from(bytes);
      assert.equal(faultOf(record), undefined);
      assert.deepEqual(valueOfRecord(record), Uint8Array.of(5));
      assert.equal(headerCountOf(record), 1);
    }
  }
  assert.equal(faultOf(new Uint8Array(0)), undefined);
});

test("a record on disk keeps the fields that this server does not know", async (t) => {
  const server = await startNodeApi(t);
  // The value 5, and the fields 5 and 7 of a newer client.
  const sent = Uint8Array.from([0x12, 1, 5, 0x28, 1, 0x3a, 3, 1, 2, 3]);
  const records = [fromBinary(RecordSchema, sent)];
  await clientsOf(server.port).log.produce({ topic: "default", records });
  for (const isRestarted of [false, true]) {
    if (isRestarted) await server.restart();
    const { log } = clientsOf(server.port);
    const read = await log.consume({ topic: "default" });
    const streamed = await collect(log.consumeStream({ topic: "default", endOffset: 1n }));
    for (const { records: found } of [read, ...streamed]) {
      const stored = found.map(({ record }) => record && toBinary(RecordSchema, record));
      assert.deepEqual(stored, [sent]);
    }
  }
});

test("an append refuses a reserved field, but a stored record that has one stays readable", async (t) => {
  const server = await startNodeApi(t);
  // The value 5, and field 1703.
  const sent = Uint8Array.from([0x12, 1, 5, 0xba, 0x6a, 1, 255]);
  const record = fromBinary(RecordSchema, sent);
  const { log, transport } = clientsOf(server.port);
  const batch = { topic: "default", records: [record] };
  await failsWith(log.produce(batch), "RECORD_INVALID");
  await failsWith(
    createClient(TransactionService, transport).commit({ id: "1", appends: [batch] }),
    "RECORD_INVALID",
  );

  // Below the service, as an earlier version stored it.
  await server.topics.topic("default").produce({ records: [sent] });
  await server.restart();
  const { records } = await clientsOf(server.port).log.consume({ topic: "default" });
  assert.deepEqual(
    records.map((one) => one.record && toBinary(RecordSchema, one.record)),
    [sent],
  );
  const { body } = await request(server.port, "/proglog.v1.LogService/Consume", {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: '{"topic":"default"}',
  });
  assert.equal(JSON.parse(body).records[0].record.value, "BQ==");
});

test("recordOfValue() encodes as protobuf-es does", () => {
  for (const size of [0, 1, 127, 128, 70_000]) {
    const value = new Uint8Array(size).fill(7);
    const expected = toBinary(RecordSchema, create(RecordSchema, { value }));
    assert.ok(bytesEqual(recordOfValue(value), expected));
    assert.ok(bytesEqual(valueOfRecord(recordOfValue(value)), value));
  }
});

test("a field of any number and wire type is either refused, or readable by a decoder", () => {
  const contents = { 0: [1], 1: Array(8).fill(255), 2: [3, 255, 255, 255], 5: Array(4).fill(255) };
  for (let number = 1; number <= 15; number += 1) {
    for (const [wireType, content] of Object.entries(contents)) {
      const bytes = Uint8Array.of((number << 3) | Number(wireType), ...content);
      const isAccepted = findRecordFault(bytes, 0, bytes.length) === undefined;
      assert.ok(isAccepted || RecordSchema.fields.some((field) => field.number === number));
      if (isAccepted) assert.doesNotThrow(() => fromBinary(RecordSchema, bytes), `field ${number}`);
    }
  }
});
