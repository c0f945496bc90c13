import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeTextFile, isBase64 } from "../../src/base/text.ts";
import fc from "../support/fast-check.ts";

test("what an encoder writes is base64, in either alphabet, padded or not", () => {
  fc.assert(
    fc.property(fc.uint8Array({ maxLength: 40 }), (bytes) => {
      const text = Buffer.from(bytes).toString("base64");
      const url = text.replaceAll("+", "-").replaceAll("/", "_");
      for (const form of [text, url]) {
        assert.ok(isBase64(form), form);
        assert.ok(isBase64(form.replaceAll("=", "")), form);
      }
    }),
  );
});

test("what a decoder would only skip or guess is no base64", () => {
  for (const text of [
    ...[
      "hello world",
      "order 1",
      "hello",
      "user name",
      "abc ",
      " abc",
      "YQ==YQ==",
      "YQ=",
      "YQ===",
      "=",
    ],
    ...["====", "Y=Q=", "status", "id", "no", "straße", "YR", "YR==", "YWI9="],
  ]) {
    assert.equal(isBase64(text), false, text);
  }
});

test("base64 may be wrapped, but a space in place of a plus sign is refused", () => {
  fc.assert(
    fc.property(fc.uint8Array({ maxLength: 300, size: "max" }), (bytes) => {
      const text = Buffer.from(bytes).toString("base64");
      for (const width of [60, 64, 76]) {
        const lines = text.match(new RegExp(`.{1,${width}}`, "g")) ?? [];
        for (const gap of ["\n", "\r\n", "\r", " ", "\n\t", "\n    "]) {
          assert.ok(isBase64(lines.join(gap)), JSON.stringify(lines.join(gap)));
          assert.ok(isBase64(`${gap}${lines.join(gap)}${gap}`), JSON.stringify(lines.join(gap)));
        }
      }
      assert.equal(isBase64(text.replaceAll("+", " ")), !text.includes("+"), text);
    }),
  );
});

const TEXT = 'zone = "Zürich 😀"\n';

test("a text file is read with and without a byte-order mark, in UTF-8 and UTF-16", () => {
  const marked = Buffer.from(`\uFEFF${TEXT}`, "utf16le");
  for (const bytes of [
    Buffer.from(TEXT),
    Buffer.from(`\uFEFF${TEXT}`),
    marked,
    Buffer.from(marked).swap16(),
  ]) {
    assert.equal(decodeTextFile(bytes), TEXT);
  }
});

test("a file in another encoding is refused", () => {
  for (const bytes of [
    Buffer.from("a = 1\nb = 'Donn\u00e9es'\n", "latin1"),
    Buffer.from([0xff, 0xfe, 0x61]),
    Buffer.from("a = 1", "utf16le"),
    Buffer.from("fffe000061000000", "hex"),
  ]) {
    assert.throws(() => decodeTextFile(bytes), /^RangeError: it is neither UTF-8 nor UTF-16 with/);
  }
});
