import assert from "node:assert/strict";
import { test } from "node:test";
import { commandInput } from "../../src/cli/command.ts";
import { withoutMark } from "../../src/cli/produce/input-encoding.ts";
import type { ParsedRecord } from "../../src/cli/produce/parsed-record.ts";
import { readEncoding, readParser } from "../../src/cli/produce/parsers.ts";

type Flags = Readonly<Record<string, string>>;

const CSV = { input: "csv" };
const KCAT = { input: "kcat" };
const latin1 = (text: string) => Buffer.from(text, "latin1");

/** Parses the input at once and byte by byte, which must give the same result. */
async function read(content: string | Buffer, flags: Flags) {
  const given = Object.entries(flags).map(([name, value]) => [name, [value]] as const);
  const input = commandInput(new Map(), new Map(given));
  const bytes = Buffer.from(content);
  const parse = async (size: number) => {
    const records: ParsedRecord[] = [];
    const result = { records, lines: [] as number[], notices: "", error: "" };
    const parser = readParser(input)?.({
      source: "FILE",
      add(record, line) {
        records.push(record);
        result.lines.push(line);
        return undefined;
      },
      say(notice) {
        result.notices += `${notice}\n`;
      },
    });
    async function* chunks() {
      for (let at = 0; at < bytes.length; at += size) yield bytes.subarray(at, at + size);
    }
    try {
      for await (const chunk of withoutMark(chunks(), readEncoding(input)))
        await parser?.push(chunk);
      await parser?.end();
    } catch (error) {
      result.error = String(error);
    }
    return result;
  };
  const whole = await parse(bytes.length);
  assert.deepEqual(await parse(1), whole);
  const values = whole.records.map(({ value }) => String(value));
  return { ...whole, values, keys: whole.records.map(({ key }) => String(key)) };
}

test("CSV gives the same records however it was saved", async () => {
  const plain = 'id,note\n007,"voilà, 5 €"\nb,"a ""b"""\n';
  const separated = (separator: string) => plain.replaceAll(/,(?! )/g, separator);
  const forms: (readonly [string | Buffer, Flags?])[] = [
    ...[",", ";", "\t", "|", ", "].map((separator) => [separated(separator)] as const),
    ...["\r\n", "\r", "\n\n", ",\n", "\n,\n \n"].map(
      (end) => [plain.replaceAll("\n", end)] as const,
    ),
    [plain.trim()],
    [`${plain}\x1a`],
    [`\uFEFF${plain}\uFEFF"id","note"\n`, { encoding: "windows-1252" }],
    [Buffer.from(`\uFEFF${plain}`, "utf16le")],
    [Buffer.from(plain, "utf16le").swap16(), { encoding: "utf-16be" }],
    [latin1(plain.replace("€", "\x80")), { encoding: "cp1252" }],
    [`sep=:\n${separated(":")}`],
    [separated("§"), { separator: "§" }],
    [`Orders,\nMay\n\n${plain}`],
    [`Orders, May\n${separated(";")}`],
    [`Month,May\n${plain}`, { "header-line": "2" }],
    [`,May\n${plain}`, { "key-column": "id" }],
    [plain.replace("id,note\n", ""), { columns: "id,note" }],
    ['id\tnote\n007\tvoilà, 5 €\nb\ta "b"\n'],
  ];
  const expected = ['{"id":"007","note":"voilà, 5 €"}', '{"id":"b","note":"a \\"b\\""}'];
  for (const [content, flags] of forms) {
    const { values, error } = await read(content, { ...CSV, ...flags });
    assert.deepEqual({ content, error, values }, { content, error: "", values: expected });
    assert.deepEqual((await read(content, { "key-column": "ID", ...flags })).keys, ["007", "b"]);
  }
});

test("cells of CSV keep their content, and columns their names", async () => {
  for (const [content, value] of [
    ['a,b\n" x\r\ny", z \n', '{"a":" x\\r\\ny","b":" z "}'],
    ['a,b\n"""x"" y",""""\n', '{"a":"\\"x\\" y","b":"\\""}'],
    [",__proto__\n0,x\n", '{"column1":"0","__proto__":"x"}'],
    ["name\nx;y\n", '{"name":"x;y"}'],
    ["a,b\n1,x;y;z\n", '{"a":"1","b":"x;y;z"}'],
  ] as const) {
    assert.deepEqual((await read(content, CSV)).values, [value]);
  }
  const { notices } = await read("Title\na,b\n1,2\na,b\nTotal,2\n", CSV);
  assert.match(notices, /^Skipped 1 line.*\nLine 2 .*: a, b\nSkipped line 4.*\nWarning: line 5 /);
});

test("without quoting, each line is a row and keeps its quotes", async () => {
  const notes = ['"Heroes" (live)', '"open', "a,b;c\\n", '12"', '"', ""];
  const content = `id\tnote\r\n${notes.map((note) => `x\t${note}\r\n`).join("")}`;
  const expected = notes.map((note) => JSON.stringify({ id: "x", note }));
  for (const [text, flags] of [
    [content, { input: "tsv" }],
    [`"Title\n${content}`, { input: "tsv", "key-column": "id" }],
    [content.replaceAll("\t", "|"), { ...CSV, quoting: "off" }],
  ] as const) {
    const { values, notices } = await read(text, flags);
    assert.deepEqual(values, expected);
    assert.doesNotMatch(notices, /Warning/);
  }
  assert.match((await read(content, CSV)).error, /line 2 .*--quoting off/);
});

test("TSV from a spreadsheet does not keep its quotes silently", async () => {
  const content = `a\tb\n${'1\t"x"\n'.repeat(12)}`;
  const { notices } = await read(content, { input: "tsv" });
  assert.match(notices, /line 2 keeps the quotes.*--quoting on.*applies to 2 more rows\n$/s);
  const { values } = await read(content, { input: "tsv", quoting: "on" });
  assert.equal(values[0], '{"a":"1","b":"x"}');
});

test("stray quotes in any two cells never merge rows silently", async () => {
  for (const separator of [",", "\t"]) {
    for (const table of ["a\nb\nc\nd", "a,b\nc,d\ne,\nf,g", "a,b,c\nd,e,f\ng,,\nh,i,j"]) {
      const cells = table.match(/\w/g) ?? [];
      for (const [open, close] of cells.flatMap((one) =>
        cells.map((other) => [one, other] as const),
      )) {
        const content = table.replace(open, '"$&').replace(close, '$&"').replaceAll(",", separator);
        const { values, notices, error } = await read(content, CSV);
        const isReported = error !== "" || /Warning: quotes join|Skipped/.test(notices);
        assert.ok(values.length === 3 || isReported, content);
      }
    }
  }
});

test("rows that quotes may have joined are accepted with a warning", async () => {
  const content = 'a,b\n1,"x\n2,y\n3,z"\n';
  assert.match((await read(content, CSV)).notices, /Warning: quotes join lines 2-4/);
  const tabs = content.replaceAll(",", "\t");
  const trace = await read('id\tstack\n1\t"Error\n\tat main"\n', CSV);
  assert.deepEqual(trace.values, [JSON.stringify({ id: "1", stack: "Error\n\tat main" })]);
  assert.match(trace.notices, /Warning: quotes join lines 2-3/);
  for (const meant of [
    await read(tabs, { ...CSV, quoting: "on" }),
    await read('a,b\n1,"x\ny"\n', CSV),
  ]) {
    assert.equal(meant.values.length, 1);
    assert.doesNotMatch(meant.notices, /Warning/);
  }
});

test("an error in CSV names its line, and follows all earlier rows", async () => {
  const { lines, error } = await read(`a,b\r\n${'1,"x\r\ny"\r\n'.repeat(60)}\r\n2,"z\r\n`, CSV);
  assert.deepEqual([lines.length, lines.at(-1)], [60, 120]);
  assert.match(error, /line 123 of FILE: a quote is never closed/);
});

test("input that could be misread is refused with its cause", async () => {
  const byId = { "key-field": "id" };
  for (const [content, flags, why] of [
    [latin1("a,b\n1,M\xfcller\n"), CSV, /line 2 .*not UTF-8.*--encoding windows-1252/],
    [Buffer.from("a,b\n1,2\n", "utf16le"), CSV, /line 1 .*zero byte.*--encoding utf-16le/],
    [Buffer.from("1,2\n", "utf16le"), { ...CSV, columns: "a,b" }, /line 1 .*zero byte/],
    ["a,b\n1,2,3\n", CSV, /line 2 .*3 cells, but the table has 2 columns/],
    ["a,b\n1\n", CSV, /line 2 .*1 cell, but/],
    ['a,b\n1,"x\n2,"y"\n', CSV, /line 2 .*continues after its closing quote/],
    ["a;b,c\n1;2,5\n", CSV, /could be "," or ";"/],
    ["a;b\n1;2\n", { input: "tsv" }, /another separator. Use --input csv/],
    ['"a"\t"b"\n1\t2\n', { input: "tsv", "key-column": "a" }, /is in quotes.*--quoting on/],
    ["a,a\n1,2\n", CSV, /two columns are named "a"/],
    ["a,b\nb,a\n4,3\n", CSV, /line 2 .*the header in another order/],
    ["x,17\ny,18\n", CSV, /"17" does not look like .*--columns/],
    ["Who,,What\na,b,c\n1,2,3\n", CSV, /an empty cell .*--header-line/],
    ['{"a":1,"b":2}\n', CSV, /--input ndjson/],
    ["a,b\n1,c\n2,d\n", { "key-column": "c" }, /no column "c". The columns are: a, b/],
    ["a,b\n1,2\n", { ...CSV, "header-line": "9" }, /ends before --header-line/],
    ['\n{"Id":1}', byId, /line 2 .*no field "id". Did you mean "Id"/],
    ["{}", { "key-field": "constructor" }, /no field/],
    ['{"id":{}}', byId, /cannot be a key/],
    ['{"id":"\\ud800"}', byId, /unpaired surrogate/],
    ['[{"id":1}]', byId, /jq -c/],
    ['[{"id":1},{"id":2}]', { input: "ndjson" }, /jq -c.*--input lines/],
    ['{"value":"x"}', KCAT, /not the output of kcat/],
    ['{"payload":null,"payload_error":"bad magic"}', KCAT, /bad magic/],
    ['{"payload":"","headers":["a"]}', KCAT, /name without a value/],
  ] as const) {
    const { error, values } = await read(content, flags);
    assert.match(error, why);
    assert.deepEqual(values, []);
  }
});

test("NDJSON keeps its lines, and gives keys without rounding them", async () => {
  const given = ['{"a": {"b": "é"}}', '{"a":{"b":9007199254740993}}', '{"a.b":0}', '{"a.b":null}'];
  const content = `${given[0]}\r\n \r\n\uFEFF${given[1]} \r${given[2]}\n${given[3]}\x1a\n\n`;
  const { values, keys, lines } = await read(content, { "key-field": "a.b" });
  assert.deepEqual(values, given);
  assert.deepEqual(keys, ["é", "9007199254740993", "0", ""]);
  assert.deepEqual(lines, [1, 3, 4, 5]);
});

test("the output of kcat keeps binary data, headers, timestamps and tombstones", async () => {
  const lines = [
    // kcat 1.7.1 prints bytes above 127 as they are.
    '{"topic":"t","partition":0,"offset":0,"tstype":"create","ts":17,"broker":1,"headers":["h","\xfe","h",null],"key":"\xc3\xa9","payload":"\xff\\u0000"}',
    '{"ts":-1,"key":"\\u00e9\\ud83d\\ude00\\\\u00e9","payload":null}',
    '{"key":null,"payload":{"n":9007199254740993}}',
  ];
  const { records, keys, values } = await read(latin1(lines.join("\n")), KCAT);
  assert.deepEqual(records[0], {
    key: Buffer.from("é"),
    value: latin1("\xff\0"),
    headers: [
      { name: "h", value: latin1("\xfe"), isNull: false },
      { name: "h", value: latin1(""), isNull: true },
    ],
    clientTimeUs: 17_000n,
    isDeletion: false,
  });
  assert.deepEqual([records[1]?.isDeletion, records[1]?.clientTimeUs], [true, undefined]);
  assert.deepEqual(keys, ["é", "é😀\\u00e9", ""]);
  assert.equal(values[2], '{"n":9007199254740993}');
});
