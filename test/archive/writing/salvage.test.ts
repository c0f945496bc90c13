import assert from "node:assert/strict";
import { test } from "node:test";
import { encodePart } from "../../../src/archive/format/heads.ts";
import { salvage } from "../../../src/archive/writing/salvage.ts";
import { concat } from "../../../src/base/bytes.ts";
import { blockOf, rangesOf, ScriptedTopic } from "../scripted-topic.ts";

const BLOCKS = [blockOf(0, 2), blockOf(2, 4), blockOf(4, 6)];
const partOf = (blocks: Uint8Array[]) => concat(encodePart(blocks));
const INTACT = partOf(BLOCKS);
/** The position of the length that precedes a block. */
const lengthAt = (block: number) => partOf(BLOCKS.slice(0, block)).length;

const CASES: [what: string, stored: Uint8Array, salvaged: string][] = [
  ["a changed header", INTACT.with(0, 0), "0-2 2-4 4-6"],
  ["a changed record", INTACT.with(lengthAt(2) - 1, 0), "0-2 4-6"],
  ["a changed length", INTACT.with(lengthAt(0), 127), "2-4 4-6"],
  ["a changed length and a lost end", INTACT.with(lengthAt(0), 127).slice(0, -1), ""],
  ["a lost end", INTACT.slice(0, -1), "0-2 2-4"],
  ["bytes after its end", concat([INTACT, Uint8Array.of(1)]), "0-2 2-4 4-6"],
  ["a repeated block", partOf(BLOCKS.with(1, blockOf(0, 2))).with(0, 0), "0-2 4-6"],
  ["the bytes of another part", partOf([blockOf(0, 2, { value: "other" })]), ""],
];

for (const [what, stored, expected] of CASES)
  test(`a part with ${what} yields only the blocks that are certain`, async () => {
    const topic = new ScriptedTopic();
    const archive = await topic.open();
    const part = await archive.putPart(BLOCKS, { first: 0, end: 6 });
    await topic.store.put(archive.keyOf(part), stored);
    assert.equal(rangesOf(await salvage(archive, part)), expected);
  });
