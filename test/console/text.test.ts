import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import {
  keyOfSearch,
  parsePlace,
  parseQuery,
  printPlace,
  queryOf,
  searchOfKey,
} from "../../src/console/search.ts";
import {
  asSentence,
  countRecords,
  dump,
  formOf,
  jsonOf,
  preview,
  rate,
  seconds,
  size,
  toCsv,
  visible,
} from "../../src/console/text.ts";
import { ConsumedRecordSchema } from "../../src/gen/proglog/v1/record_pb.ts";

const utf8 = (text: string) => new TextEncoder().encode(text);

test("a value is shown in the form that says most", () => {
  assert.equal(formOf(utf8('{"a": [1]}')), "json");
  assert.equal(formOf(utf8("hello")), "text");
  assert.equal(formOf(utf8("{no JSON}")), "text");
  assert.equal(formOf(Uint8Array.of(0xff, 0)), "bytes");
  assert.equal(dump(utf8("0123456789abcdef\n")).split("\n")[1], `00000010  0a${" ".repeat(47)}.`);
});

test("JSON is indented, and nothing in it changes", () => {
  const json =
    '{"id":12345678901234567890,"a":"x, {y}: \\"z\\"","a":1.50,"b":[ ],"c":[1,{"d":null}]}';
  assert.equal(
    jsonOf(json),
    `{
  "id": 12345678901234567890,
  "a": "x, {y}: \\"z\\"",
  "a": 1.50,
  "b": [],
  "c": [
    1,
    {
      "d": null
    }
  ]
}`,
  );
  assert.equal(jsonOf("{"), undefined);
});

test("what cannot be seen is shown, and a character is never cut in two", () => {
  assert.equal(visible("a\0b\x1b[31m\u202Etxt.exe\t", "\t"), "a␀b␛[31m<U+202E>txt.exe\t");
  assert.equal(preview(utf8("€".repeat(500)), 300).text, "€".repeat(300));
  // 40 characters of 3 bytes are cut behind the 13th.
  assert.equal(preview(utf8("€".repeat(40)), 10).text, "€".repeat(10));
});

test("binary data is marked as hexadecimal, even if it is valid UTF-8", () => {
  assert.deepEqual(preview(utf8("ff 01")), { text: "ff 01", isHex: false, isCut: false });
  assert.deepEqual(preview(Uint8Array.of(0xff, 1)), { text: "ff 01", isHex: true, isCut: false });
  const value = Uint8Array.of(0, 7, 0x61);
  assert.deepEqual(preview(value), { text: "00 07 61", isHex: true, isCut: false });
  assert.match(
    toCsv([create(ConsumedRecordSchema, { record: { value } })]),
    /"00 07 61","","value in hex"/,
  );
});

test("numbers have the digits that matter", () => {
  assert.deepEqual([0, 0.001, 0.516, 12.34, 1234.5].map(rate), [
    "0",
    "< 0.01",
    "0.52",
    "12.3",
    "1,235",
  ]);
  assert.deepEqual([0, 1023, 1024, 612_352, 5e12].map(size), [
    ...["0 B", "1,023 B", "1 KiB", "598 KiB", "4.5 TiB"],
  ]);
  assert.deepEqual([1, 2_000].map(countRecords), ["1 record", "2,000 records"]);
});

test("a server message ends with exactly one full stop", () => {
  assert.deepEqual(["It is down", "It is down."].map(asSentence), ["It is down.", "It is down."]);
});

test("a spreadsheet gets texts, and runs none of them", () => {
  const record = (offset: bigint, key: string, value: string | Uint8Array) =>
    create(ConsumedRecordSchema, {
      offset,
      appendTimeUnixUs: 1_000_000n,
      record: {
        key: utf8(key),
        value: typeof value === "string" ? utf8(value) : value,
        headers: [{ name: "h", value: utf8("1") }],
      },
    });
  const records = [
    record(7n, "-5", '=HYPERLINK("http://x")'),
    record(8n, "+a", "two\nlines, one cell"),
    record(9n, "", Uint8Array.of(0xff)),
  ];
  assert.equal(
    toCsv(records),
    [
      '\ufeff"offset","time","key","value","headers","notes"',
      '"7","1970-01-01T00:00:01.000Z","-5","\'=HYPERLINK(""http://x"")","h: 1",""',
      '"8","1970-01-01T00:00:01.000Z","\'+a","two\nlines, one cell","h: 1",""',
      '"9","1970-01-01T00:00:01.000Z","","ff","h: 1","value in hex"',
      "",
    ].join("\r\n"),
  );
});

test("no part of a cell is a formula for a spreadsheet that separates with semicolons", () => {
  const cellOf = (value: string) =>
    toCsv([create(ConsumedRecordSchema, { record: { value: utf8(value) } })], false).split(",")[3];
  assert.equal(cellOf("a;=1+1;"), `"a;'=1+1;"`);
  assert.equal(cellOf('a; "@SUM(1)'), `"a;' ""@SUM(1)"`);
  assert.equal(cellOf("a\r\n+1+1\n-A1"), `"a\r\n'+1+1\n'-A1"`);
  assert.equal(cellOf("a; b=1\nc-d"), `"a; b=1\nc-d"`);
});

test("a preview does not drop the last bytes of a value that ends within a character", () => {
  assert.equal(preview(Uint8Array.of(0x61, 0xc3)).text, "61 c3");
});

test("a place is an offset, a time or how long ago", () => {
  const now = new Date(2026, 11, 24, 15, 0, 0);
  const at = (...parts: [number, number, number, number, number, number?]) => ({
    timeUs: BigInt(new Date(...parts).getTime()) * 1_000n,
  });
  const cases = [
    ["", "end"],
    ["Start", "start"],
    ["1,234", { offset: 1234n }],
    ["14:30", at(2026, 11, 24, 14, 30)],
    ["9:05:07", at(2026, 11, 24, 9, 5, 7)],
    ["2026-12-01", at(2026, 11, 1, 0, 0)],
    ["2026-12-01 8:00", at(2026, 11, 1, 8, 0)],
    ["2026-12-01T08:00:00Z", { timeUs: BigInt(Date.UTC(2026, 11, 1, 8)) * 1_000n }],
    ["10m", at(2026, 11, 24, 14, 50)],
    ["2 hours ago", at(2026, 11, 24, 13, 0)],
    ["1h30m", at(2026, 11, 24, 13, 30)],
    ["1w ago", at(2026, 11, 17, 15, 0)],
    ["500ms", { timeUs: BigInt(now.getTime() - 500) * 1_000n }],
  ] as const;
  for (const [text, place] of cases) assert.deepEqual(parsePlace(text, now), place, text);
  for (const [text, cause] of [
    ["6 months ago", /no fixed length/],
    ["6M", /no fixed length/],
    ["3 decades", /is not a duration/],
    ["1.5h", /is not a duration/],
    ["2027-02-31", /no day 2027-02-31/],
    ["25:00", /no time 25:00/],
  ] as const) {
    assert.throws(() => parsePlace(text, now), cause, text);
  }
  for (const text of ["yesterday", "1,5", "-5", "99999999999999999999"]) {
    assert.throws(() => parsePlace(text, now), /^RangeError: Cannot go to .*: enter an offset/);
  }
});

test("the address of a key's history keeps every byte of the key", () => {
  const texts = ["a b", " a\\x41 ", "a\nb\\", "\ufeffa", "?#&%+"].map((text) => Buffer.from(text));
  for (const key of [...texts, Buffer.of(0, 0xff, 0x5c)])
    assert.deepEqual([...keyOfSearch(parseQuery(queryOf(searchOfKey(key))))], [...key]);
});

test("a search is read again from an address, in any time zone", () => {
  const time = { timeUs: BigInt(Date.UTC(2026, 11, 24, 13, 30)) * 1_000n };
  const searches = [
    [{ key: "", text: "", place: "end" }, ""],
    [{ key: "a&b", text: "50 %?", place: "start" }, "text=50+%25%3F&key=a%26b&at=start"],
    [{ key: "", text: "", place: { offset: 7n } }, "at=7"],
    [{ key: "", text: "", partition: "3", place: { offset: 7n } }, "partition=3&at=7"],
    [{ key: "", text: "", place: time }, "at=2026-12-24T13%3A30%3A00.000Z"],
  ] as const;
  for (const [given, query] of searches) {
    const search = { partition: "", ...given };
    assert.equal(queryOf(search), query);
    assert.deepEqual(parseQuery(query), search);
    assert.deepEqual(parsePlace(printPlace(search.place)), search.place);
  }
  assert.throws(() => parseQuery("at=soon"), /^RangeError: Cannot go to "soon"/);
});

test("durations are written without an exponent", () => {
  assert.deepEqual([0, 0.000_52, 0.000_999_9, 0.001_25, 0.75, 0.999_9, 120, 1_234].map(seconds), [
    "0 µs",
    "520 µs",
    "1 ms",
    "1.25 ms",
    "750 ms",
    "1 s",
    "120 s",
    "1,230 s",
  ]);
});

test("deeply nested JSON is shown whole, and hardly grows", () => {
  const json = `${"[".repeat(2_000)}1,2${"]".repeat(2_000)}`;
  const shown = jsonOf(json) ?? "";
  assert.equal(shown.replaceAll(/\s/g, ""), json);
  assert.ok(shown.length < json.length + 1_000, `${shown.length} characters`);
});
