// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { KeyMemory } from "../../../src/topics/keys/memory.ts";

test("keys leave a quarter of the memory to the cache, only results displace results, and few files stay open", () => {
  const memory = new KeyMemory(1_000);
  const evicted: string[] = [];
  const item = (name: string) => ({ evict: () => evicted.push(name) });
  memory.usedResult(item("old result"), 200);
  memory.used(item("old keys"), 400);
  memory.used(item("new keys"), 400);
  assert.deepEqual([evicted.splice(0), memory.blocks.bytesMax], [["old keys"], 400]);
  memory.usedResult(item("new result"), 200);
  assert.deepEqual(evicted.splice(0), ["old result"]);
  for (let file = 0; file <= 256; file += 1) memory.usedFile(item(`file ${file}`), 0);
  assert.deepEqual(evicted, ["file 0"]);
});
