// @tiers fast
// @runtimes node

// Goal: the console's form for records reads back exactly the bytes that it shows, even after a browser has normalized the field.

import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import {
  HEADER_NOTATIONS,
  type Header,
  KEY_NOTATIONS,
  notationOf,
  VALUE_NOTATIONS,
} from "../../../src/console/notations.ts";
import { runs } from "./support/runs.ts";

const PIECES = [
  "\r",
  "\n",
  "\t",
  "\0",
  "\\",
  "x",
  "N",
  "0",
  "d",
  ":",
  " ",
  "\u00a0",
  "\ufeff",
  "\u2028",
  "é",
  "😀",
];
const TEXT = fc.string({ unit: fc.constantFrom(...PIECES), maxLength: 6 });
const BYTES = fc.oneof(
  fc.uint8Array(),
  TEXT.map((text) => new TextEncoder().encode(text)),
);

/** What HTML specifies for the value of each kind of field. */
const inInput = (text: string) => text.replaceAll(/[\r\n]/g, "");
const inTextarea = (text: string) => text.replaceAll(/\r\n?/g, "\n");

test("a key or value is read back unchanged from every notation that shows it", () => {
  for (const [notations, inField] of [
    [KEY_NOTATIONS, inInput],
    [VALUE_NOTATIONS, inTextarea],
  ] as const) {
    const isExact = (bytes: Uint8Array) => {
      assert.notEqual(notations[notationOf(bytes, notations)]?.print(bytes), undefined);
      for (const { print, parse } of Object.values(notations)) {
        const text = print(bytes);
        if (text !== undefined) assert.deepEqual([...parse(inField(text))], [...bytes]);
      }
    };
    fc.assert(fc.property(BYTES, isExact), runs(1_000));
  }
});

test("headers are read back unchanged", () => {
  const header = fc.oneof(
    fc.record({ name: TEXT, value: BYTES }),
    fc.record({ name: TEXT, value: fc.constant(new Uint8Array()), isNull: fc.constant(true) }),
  );
  const isExact = (headers: readonly Header[]) => {
    for (const { print, parse } of Object.values(HEADER_NOTATIONS)) {
      const text = print(headers);
      if (text !== undefined)
        assert.deepEqual(parse(inTextarea(text)).map(plain), headers.map(plain));
    }
  };
  const plain = ({ name, value, isNull }: Header) => [name, [...value], isNull];
  fc.assert(fc.property(fc.array(header, { maxLength: 2 }), isExact), runs(2_000));
});

test("a mistake in a notation is an error, not other bytes", () => {
  for (const text of ["\\", "\\q", "\\x4", "\\xzz"])
    assert.throws(() => VALUE_NOTATIONS["escaped"]?.parse(text), RangeError, text);
  for (const text of ["0", "0a b", "0x0a", "a b"])
    assert.throws(() => VALUE_NOTATIONS["hex"]?.parse(text), RangeError, text);
});
