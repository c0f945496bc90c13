// @tiers fast
// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeText } from "../../../src/base/bytes.ts";
import { isJson } from "../../../src/streams/json-syntax.ts";
import fc from "../../support/fast-check.ts";
import { changes, mutate } from "./support/mutations.ts";
import { runs } from "./support/runs.ts";

function parses(bytes: Uint8Array): boolean {
  try {
    JSON.parse(new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes));
    return true;
  } catch {
    return false;
  }
}

function agrees(bytes: Uint8Array): void {
  assert.equal(isJson(bytes), parses(bytes), Buffer.from(bytes).toString("latin1"));
}

const TOKENS = [
  ...'[]{},:"\\ \n\t\0-+.eE019uxä',
  '"a"',
  '"a":',
  "\\u00e4",
  "true",
  "false",
  "null",
];

test("every short sequence of tokens is JSON exactly if JSON.parse accepts it", () => {
  const tokens = fc.array(fc.constantFrom(...TOKENS), { maxLength: 7 });
  fc.assert(
    fc.property(tokens, (some) => agrees(encodeText(some.join("")))),
    runs(2_000),
  );
});

test("a changed text is JSON exactly if JSON.parse accepts it", () => {
  const property = fc.property(fc.jsonValue({ maxDepth: 3 }), changes(3), (value, some) => {
    const bytes = encodeText(JSON.stringify(value, undefined, some.length % 2));
    assert.ok(isJson(bytes));
    agrees(mutate(bytes, some));
  });
  fc.assert(property, runs(300));
});

test("deep nesting needs no stack", () => {
  const nested = `${'[{"a":'.repeat(100_000)}1${"}]".repeat(100_000)}`;
  assert.ok(isJson(encodeText(nested)));
  assert.ok(!isJson(encodeText(`${nested.slice(0, -2)}]}`)));
});
