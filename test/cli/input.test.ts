import assert from "node:assert/strict";
import { test } from "node:test";
import { gzipSync, zstdCompressSync } from "node:zlib";
import { zipSync } from "fflate";
import { FormatWatch } from "../../src/cli/produce/format-watch.ts";
import { InputEncodingError, withoutMark } from "../../src/cli/produce/input-encoding.ts";
import { LineSplitter } from "../../src/cli/produce/line-splitter.ts";
import { describePacked } from "../../src/cli/produce/packed-input.ts";
import fc from "../support/fast-check.ts";

/** What the splitter makes of `bytes` when they come in pieces cut at `cuts`. */
async function split(bytes: Buffer, cuts: readonly number[]): Promise<string[]> {
  const lines: string[] = [];
  const splitter = new LineSplitter((source, start, end) => {
    lines.push(Buffer.from(source.subarray(start, end)).toString("latin1"));
    return undefined;
  });
  const places = [0, ...[...cuts].sort((a, b) => a - b), bytes.length];
  for (const [place, start] of places.slice(0, -1).entries()) {
    const chunk = Buffer.from(bytes.subarray(start, places[place + 1]));
    await splitter.push(chunk);
    // The reader may use its buffer again.
    chunk.fill(0);
  }
  await splitter.end();
  return lines;
}

/** The obvious way. */
function expected(bytes: Buffer): string[] {
  const lines = bytes.toString("latin1").split("\n");
  if (lines.at(-1) === "") lines.pop();
  return lines;
}

// Goal: lines do not depend on how the bytes arrive. Method: every cut of random bytes in
// which line feeds are frequent, against a split of the whole.
test("lines are the same however the input is cut", async () => {
  const byte = fc.oneof(fc.constant(10), fc.constant(13), fc.nat(255));
  await fc.assert(
    fc.asyncProperty(
      fc
        .array(byte, { maxLength: 60 })
        .chain((bytes) =>
          fc.tuple(
            fc.constant(Buffer.from(bytes)),
            fc.array(fc.nat(bytes.length), { maxLength: 5 }),
          ),
        ),
      async ([bytes, cuts]) => {
        assert.deepEqual(await split(bytes, cuts), expected(bytes));
      },
    ),
  );
});

test("empty lines and a last line without a line feed are lines, the end is none", async () => {
  assert.deepEqual(await split(Buffer.from("a\n\n\r\nb"), []), ["a", "", "\r", "b"]);
  assert.deepEqual(await split(Buffer.from("a\n"), []), ["a"]);
  assert.deepEqual(await split(Buffer.from("\n"), []), [""]);
  assert.deepEqual(await split(Buffer.from(""), []), []);
});

test("a sink that makes it wait gets lines one at a time, in order", async () => {
  let underWay = 0;
  const lines: string[] = [];
  const splitter = new LineSplitter(async (source, start, end) => {
    underWay += 1;
    assert.equal(underWay, 1);
    await Promise.resolve();
    lines.push(Buffer.from(source.subarray(start, end)).toString());
    underWay -= 1;
  });
  await splitter.push(Buffer.from("1\n2\n3"));
  await splitter.push(Buffer.from("3\n4\n"));
  assert.deepEqual(lines, ["1", "2", "33", "4"]);
});

async function through(bytes: Buffer, chunkBytes: number): Promise<Buffer> {
  async function* chunks(): AsyncGenerator<Buffer> {
    for (let at = 0; at < bytes.length; at += chunkBytes) yield bytes.subarray(at, at + chunkBytes);
  }
  const parts: Buffer[] = [];
  for await (const part of withoutMark(chunks())) parts.push(part);
  return Buffer.concat(parts);
}

const TEXT = "eins 😀\nzwei\n";

test("marked text comes as UTF-8 without its mark, in whatever pieces", async () => {
  const utf16 = Buffer.from(`\uFEFF${TEXT}`, "utf16le");
  const forms = [
    Buffer.from(TEXT),
    Buffer.from(`\uFEFF${TEXT}`),
    utf16,
    Buffer.from(utf16).swap16(),
  ];
  for (const bytes of forms) {
    for (const chunkBytes of [1, 2, 3, 5, 100]) {
      assert.equal((await through(bytes, chunkBytes)).toString(), TEXT);
    }
  }
});

test("bytes that are no text, or begin like a mark, stay as they are", async () => {
  for (const bytes of [
    [],
    [0xef],
    [0xef, 0xbb],
    [0xff],
    [0xef, 0xbb, 0x0a, 0xbf],
    [0x61, 0x00, 0x62, 0x00],
    [0x00, 0x0a, 0x00, 0x00],
    [0x01, 0x00, 0x0a, 0x01],
    [0x61, 0x00, 0x0a, 0x00],
    [0x00, 0x00, 0xfe],
  ]) {
    assert.deepEqual([...(await through(Buffer.from(bytes), 1))], bytes);
    assert.deepEqual([...(await through(Buffer.from(bytes), 9))], bytes);
  }
});

test("marked text with control characters, or without any character, is text", async () => {
  for (const text of ["a\u001Fb\nc\u001Fd\n", "\u001F\na\n", "\r\n", ""]) {
    const utf16 = Buffer.from(`\uFEFF${text}`, "utf16le");
    for (const bytes of [utf16, Buffer.from(utf16).swap16()]) {
      for (const chunkBytes of [1, 3, 100]) {
        assert.equal((await through(bytes, chunkBytes)).toString(), text);
      }
    }
  }
});

async function refusal(bytes: Buffer, chunkBytes = 100): Promise<string> {
  try {
    await through(bytes, chunkBytes);
  } catch (thrown) {
    assert.ok(thrown instanceof InputEncodingError, String(thrown));
    return thrown.message;
  }
  assert.fail(`nothing was thrown for ${bytes.toString("hex")}`);
}

function utf32(text: string): Buffer {
  const units = Array.from(text, (character) => character.codePointAt(0) ?? 0);
  return Buffer.from(Uint32Array.from(units).buffer);
}

test("UTF-32 with a mark is refused by its name, in whatever pieces", async () => {
  const little = utf32("\uFEFFa,b\n1,2\n");
  for (const bytes of [little, Buffer.from(little).swap32()]) {
    for (const chunkBytes of [1, 2, 3, 100]) {
      const message = "it is UTF-32. Convert it: iconv -f UTF-32 -t UTF-8";
      assert.equal(await refusal(bytes, chunkBytes), message);
    }
  }
});

test("marked text that is cut off or broken is refused", async () => {
  const text = Buffer.from("\uFEFFone\ntwo\n", "utf16le");
  for (const end of [text.length - 1, text.length - 3]) {
    assert.match(
      await refusal(text.subarray(0, end)),
      /^the UTF-16 input is truncated in the middle of a character/,
    );
  }
  const half = Buffer.from(`\uFEFF${"a".repeat(40)}\uD83D\n`, "utf16le");
  assert.match(await refusal(half), /^the input is not valid UTF-16/);
  assert.match(
    await refusal(half.subarray(0, -2)),
    /^the UTF-16 input is truncated in the middle of a character/,
  );
});

test("lines of bytes with zeros are no UTF-16", async () => {
  for (const bytes of [
    // Records that begin with a zero, as some schemas have it.
    Buffer.from("a\n\0b\n\0cd\n\0payload\n"),
    Buffer.from("\0\0\0\0\x05name\n\0\0\0\0\x05other name\n"),
    Buffer.from(Uint32Array.from([1, 2, 10, 3, 10]).buffer),
    Buffer.from(Uint16Array.from([1, 2, 10, 3, 10]).buffer),
    Buffer.from("gr\u00FC\u00DFe\n\0\n"),
  ]) {
    assert.deepEqual(await through(bytes, 100), bytes);
  }
});

async function readByBytes(bytes: Buffer): Promise<Buffer> {
  async function* chunks() {
    for (const byte of bytes) yield Buffer.of(byte);
  }
  const parts: Buffer[] = [];
  for await (const part of withoutMark(chunks())) parts.push(part);
  return Buffer.concat(parts);
}

test("compressed input is refused by the name of its format, however slowly it comes", async () => {
  const packed = {
    gzip: gzipSync("a\n"),
    zstd: zstdCompressSync("a\n"),
    xz: Buffer.from("fd377a585a000004e6d6b446", "hex"),
    bzip2: Buffer.from("425a6839314159265359", "hex"),
    lz4: Buffer.from("04224d186440a7", "hex"),
    zip: Buffer.from("504b03040a00", "hex"),
  };
  for (const [name, bytes] of Object.entries(packed)) {
    await assert.rejects(readByBytes(bytes), new RegExp(`it is .*\\b${name}\\b.*Unpack it`));
  }
  for (const text of ["BZh9 is a code\n", "PK", "LZIP\n", "]\n", "Rar!\n"]) {
    assert.equal((await readByBytes(Buffer.from(text))).toString(), text);
  }
});

test("a workbook is told from other zip archives", () => {
  const adviceFor = (entries: Record<string, string>) => {
    const files = Object.entries(entries).map(([name, text]) => [name, Buffer.from(text)]);
    return describePacked(Buffer.from(zipSync(Object.fromEntries(files), { level: 0 }))) ?? "";
  };
  const xlsx = { "[Content_Types].xml": "<Types/>", "xl/workbook.xml": "<workbook/>" };
  const ods = { mimetype: "application/vnd.oasis.opendocument.spreadsheet" };
  for (const entries of [xlsx, ods])
    assert.match(adviceFor(entries), /Save the sheet as CSV first$/);
  assert.match(adviceFor({ "xxl/orders.csv": "a,b" }), /unzip -p .*the same flags/);
});

test("JSON that spans lines and CSV are recognized, and other text is not", async () => {
  const formatOf = async (text: string, name = "input") => {
    const watch = new FormatWatch(name, true);
    const watched = watch.push(Buffer.from(text)).then(() => watch.end());
    return await watched.catch(({ message }) => /looks like (.*)/.exec(message)?.[1] ?? message);
  };
  for (const json of [
    '{\n  "a": {\n    "b": 1\n  }\n}',
    "\r\n[\r\n1\r\n]",
    '[{"a":1},\n{"a":2}]',
    "[1, 2,\n3]",
  ]) {
    assert.equal(await formatOf(json), "JSON that spans several lines", json);
  }
  assert.match(await formatOf('id,note\n1,"a ""b""\n\nc",x\n2,"d\ne"'), /field in lines 2-4/);
  assert.match(await formatOf('"a";"b\r\nc"\r\n'), /field in lines 1-2/);
  for (const table of [
    "customer,total\nann,12.50\n",
    'Orders;;\r\n\r\n"Customer name";Total (EUR);\r\nann;12,50;\r\nbob;;\r\n',
    "day\tcity\r2026-03-01\tKöln",
  ]) {
    assert.equal(await formatOf(table), "CSV", table);
  }
  assert.equal(await formatOf("name\tcity\nann\tRome\n", "PEOPLE.TSV"), "TSV");
  for (const text of [
    '{"a":"\\"","b":"\\","}\n{"a":","}',
    '1,"a,""b"""\n2,"c"',
    '[info] a 5" disk\n[info] a 3" disk',
    'a,"cut off\nsaid "hello" there',
    "Hello, world\nGoodbye, world\n",
    "ann,1\nbob,2\n",
    "Dear Ann, hello\nwe meet at, 10\nin the usual place\n",
    '"It was the best of times,\nit was the worst of times"\n"Come\nhere", he said\n',
    "name,total\n",
    '\0\x01,"\x02\n\x03",\x04',
  ]) {
    assert.equal(await formatOf(text), undefined, text);
  }
});
