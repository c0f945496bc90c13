// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeEntry, encodeEntry } from "../../../src/topics/state/commands.ts";
import { EntryDecoder } from "../../../src/topics/state/entry-decoder.ts";

function payloadOf(group: string): Uint8Array {
  return encodeEntry([{ kind: "group", command: { kind: "delete-group", group } }], 1);
}

test("an entry that was inspected is not decoded again, and is dropped once it is applied", () => {
  const decoder = new EntryDecoder();
  const payload = payloadOf("a");
  const entry = decoder.peek(payload);
  assert.deepEqual(entry, decodeEntry(payload));
  assert.equal(decoder.take(payload), entry);
  assert.notEqual(decoder.take(payload), entry);
});

test("an entry that replaces the inspected one is decoded itself", () => {
  const decoder = new EntryDecoder();
  decoder.peek(payloadOf("a"));
  assert.deepEqual(decoder.take(payloadOf("b")), decodeEntry(payloadOf("b")));
});
