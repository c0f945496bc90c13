// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { create, toBinary } from "@bufbuild/protobuf";
import { parseStartPlace } from "../../src/cli/consume/selection.ts";
import type { Output } from "../../src/cli/output.ts";
import { LineError } from "../../src/cli/produce/line-splitter.ts";
import { parseFormat, parseJsonRecord } from "../../src/cli/record-formats.ts";
import { ConsumedRecord } from "../../src/client-core/consumed-record.ts";
import { ConsumedRecordSchema, RecordSchema } from "../../src/gen/proglog/v1/record_pb.ts";
import fc, { anyText } from "../support/fast-check.ts";
import { runCli } from "../support/in-process/cli.ts";

/** Collects what would be printed. */
class Collected {
  readonly parts: Buffer[] = [];

  append(source: Uint8Array, start = 0, end = source.length): void {
    this.parts.push(Buffer.from(source.subarray(start, end)));
  }
  appendByte(byte: number): void {
    this.parts.push(Buffer.from([byte]));
  }
  appendForeign(source: Uint8Array, start = 0, end = source.length): void {
    this.append(source, start, end);
  }
  appendForeignText(text: string): void {
    this.appendText(text);
  }
  appendText(text: string): void {
    this.parts.push(Buffer.from(text));
  }
  appendLine(text: string): void {
    this.appendText(`${text}\n`);
  }
}

interface Sample {
  readonly key?: Uint8Array;
  readonly value?: Uint8Array;
  readonly headers?: readonly { readonly name: string; readonly value: Uint8Array }[];
  readonly clientTimeUnixUs?: bigint;
}

function decoded(sample: Sample): ConsumedRecord {
  const bytes = toBinary(
    ConsumedRecordSchema,
    create(ConsumedRecordSchema, {
      offset: 7n,
      appendTimeUnixUs: 1_764_072_000_000_123n,
      record: create(RecordSchema, { ...sample, headers: [...(sample.headers ?? [])] }),
    }),
  );
  const record = new ConsumedRecord();
  record.decode(bytes, 0, bytes.length);
  return record;
}

function print(format: string, sample: Sample): Buffer {
  const collected = new Collected();
  parseFormat(format, "orders")(decoded(sample), collected as unknown as Output);
  return Buffer.concat(collected.parts);
}

const PLAIN = "\nTo append each line of NDJSON as a value, omit --input json";

test("a JSON line that is no record says why", () => {
  const why = (line: string) => {
    try {
      parseJsonRecord(Buffer.from(line));
    } catch (thrown) {
      assert.ok(thrown instanceof LineError, String(thrown));
      return thrown.message;
    }
    assert.fail(`${line} was accepted`);
  };
  assert.equal(
    why("{"),
    "it is not valid JSON: each record must be on a single line, as jq -c prints it",
  );
  assert.equal(why('{"value":"a"'), "it is not valid JSON");
  assert.match(
    why('{"clientTimeUnixUs":1797609189743000001}'),
    /rounded as a JSON number\. Write it as a string$/,
  );
  assert.match(why('{"clientTimeUnixUs":["5"]}'), /64-bit integer$/);
  assert.equal(why(""), "it is not valid JSON");
  assert.equal(why("[]"), `a record is not an object${PLAIN}`);
  assert.equal(why("null"), `a record is not an object${PLAIN}`);
  assert.match(
    why('[{"value":"a"}]'),
    /^it is an array\. Put each record on its own line, for example with jq -c /,
  );
  assert.equal(why('{"vaule":"x"}'), `unknown field "vaule". Did you mean "value"?${PLAIN}`);
  assert.equal(why('{"value":1}'), `"value" must be a string${PLAIN}`);
  assert.equal(why('{"value":null}'), `"value" must be a string${PLAIN}`);
  assert.equal(why('{"valueBase64":"a"}'), '"valueBase64" is not base64');
  assert.equal(why('{"valueBase64":"status"}'), '"valueBase64" is not base64');
  for (const twice of [
    '{"value":"a","value":"b"}',
    '{"value":"a","v\\u0061lue" :"b"}',
    '{"key":"\\\\","headers":[{"name":"n","value":"1","value":"2"}]}',
  ]) {
    assert.equal(why(twice), "an object has a duplicate field");
  }
  assert.equal(parseJsonRecord(Buffer.from('{"value":"\\":\\\\"}')).value.toString(), '":\\');
  assert.equal(why('{"valueBase64":"a b="}'), '"valueBase64" is not base64');
  assert.equal(why('{"value":"a","valueBase64":"YQ=="}'), 'it has both "value" and "valueBase64"');
  assert.equal(why('{"headers":{}}'), '"headers" must be an array');
  assert.equal(why('{"headers":[{}]}'), 'the "name" of a header must be a string');
  assert.match(why('{"clientTimeUnixUs":"9223372036854775808"}'), /64-bit integer$/);
  assert.match(why('{"clientTimeUnixUs":1.5}'), /64-bit integer$/);
  assert.equal(
    (() => {
      try {
        return parseJsonRecord(Buffer.from([0x22, 0xff, 0x22]));
      } catch (thrown) {
        return (thrown as Error).message;
      }
    })(),
    "it is not UTF-8",
  );
});

// Goal: JSON loses nothing. Method: any record, printed and read back, is the same record.
test("what consume prints as JSON, produce reads back byte for byte", () => {
  const bytes = fc.uint8Array({ maxLength: 20 });
  const text = anyText(10);
  const headers = fc.array(fc.record({ name: text, value: bytes }), { maxLength: 3 });
  const time = fc.option(fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n }), { nil: undefined });
  const value = fc.oneof(
    bytes,
    text.map((string) => Buffer.from(string)),
  );
  fc.assert(
    fc.property(bytes, value, headers, time, (key, recordValue, recordHeaders, clientTimeUs) => {
      const line = print("json", {
        key,
        value: recordValue,
        headers: recordHeaders,
        ...(clientTimeUs === undefined ? {} : { clientTimeUnixUs: clientTimeUs }),
      });
      assert.equal(line.indexOf(10), line.length - 1, "one line");
      const back = parseJsonRecord(line.subarray(0, -1));
      assert.deepEqual(Buffer.from(back.key), Buffer.from(key));
      assert.deepEqual(Buffer.from(back.value), Buffer.from(recordValue));
      assert.equal(back.clientTimeUs, clientTimeUs);
      assert.deepEqual(
        back.headers.map((header) => [header.name, Buffer.from(header.value)]),
        recordHeaders.map((header) => [header.name, Buffer.from(header.value)]),
      );
    }),
  );
});

test("text is the value as it is and a line feed", () => {
  const value = Buffer.from([0, 255, 13]);
  assert.deepEqual(print("text", { value }), Buffer.from([0, 255, 13, 10]));
  assert.deepEqual(print("text", {}), Buffer.from("\n"));
});

test("a pattern adds nothing of its own", () => {
  const sample = {
    key: Buffer.from("k"),
    value: Buffer.from([0, 255]),
    headers: [
      { name: "a", value: Buffer.from("1") },
      { name: "b", value: Buffer.from("") },
    ],
  };
  assert.deepEqual(print("%v", sample), Buffer.from([0, 255]));
  assert.equal(
    print("%t/%o/%k/%V/%d/%h/100%%\\t\\\\n\\n", sample).toString(),
    "orders/7/k/2/2025-11-25T12:00:00.000123Z/a=1,b=/100%\t\\n\n",
  );
});

test("a pattern that is none is refused with what there is", () => {
  assert.throws(
    () => parseFormat("%x", "t"),
    /unknown sequence "%x", expected one of %o offset, %v value/,
  );
  assert.throws(() => parseFormat("%", "t"), /unknown sequence "%"/);
  assert.throws(() => parseFormat("a\\q", "t"), /unknown sequence "\\q", expected one of \\n/);
  assert.throws(
    () => parseFormat("jsn", "t"),
    /unknown format "jsn", expected text, json or a pattern/,
  );
});

test("a trim before a time in the future removes nothing", async () => {
  // Nobody listens there: it is refused before a server is asked.
  const env = { PROGLOG_SERVER: "127.0.0.1:1" };
  const { code, stderr } = await runCli("topic trim a --before @2612231200 --yes".split(" "), {
    env,
  });
  assert.equal(code, 2);
  assert.match(
    stderr,
    /^proglog: Cannot trim before 2052-10-11T03:46:40\.000000Z: that is in the future\. To remove all records, use --before end\n/,
  );
});

test("places to begin are told apart", () => {
  assert.deepEqual(parseStartPlace("start", "--offset"), { at: "start" });
  assert.deepEqual(parseStartPlace("end", "--offset"), { at: "last", count: 0 });
  assert.deepEqual(parseStartPlace("12", "--offset"), { at: "offset", offset: 12 });
  assert.deepEqual(parseStartPlace("-12", "--offset"), { at: "last", count: 12 });
  assert.deepEqual(parseStartPlace("@1", "--offset"), { at: "time", timeUs: 1_000_000 });
  assert.deepEqual(parseStartPlace("-1m", "--offset", 60_001), { at: "time", timeUs: 1_000 });
  const time = { at: "time", timeUs: 1_764_072_000_000_000 };
  assert.deepEqual(parseStartPlace("2025-11-25T12:00Z", "--offset"), time);
  assert.deepEqual(parseStartPlace(" END\r", "--offset"), { at: "last", count: 0 });
  assert.throws(
    () => parseStartPlace("@2026-11-31", "--before"),
    /^UsageError: Cannot read --before: "2026-11-31" is not a time: the calendar has no day 2026-11-31$/,
  );
  assert.throws(() => parseStartPlace('"5"', "--offset"), /write 5 without quotes \(jq -r /);
  for (const text of ["", "x", "1.5", "--1", "9007199254740993", "@", "@x"]) {
    assert.throws(() => parseStartPlace(text, "--offset"), /^UsageError: Cannot read --offset: /);
  }
});

test("a key that is null is no key", () => {
  const read = (line: string) => parseJsonRecord(Buffer.from(line));
  assert.deepEqual(read('{"key":null,"value":"a"}'), read('{"value":"a"}'));
  assert.deepEqual(read('{"key":null,"keyBase64":"YQ=="}'), read('{"key":"a","keyBase64":null}'));
});
