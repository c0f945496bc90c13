/* Transactions commit in any order, so their delays and IDs arrive after those of later records. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { DelayTable } from "../../../src/topics/delays/table.ts";
import { RECORD_IDS_MAX, RecordIdTable } from "../../../src/topics/producers/record-ids.ts";
import { OffsetRanges, RANGES_MAX } from "../../../src/topics/records/offset-ranges.ts";
import { integerFrom, makeRandom, seedsFromEnv } from "../../support/prng.ts";

const idOf = (offset: number) => {
  const hash = new Uint8Array(Uint32Array.of(offset, offset ** 2, 1, 1).buffer);
  return { hash, offset, timeUs: offset, owner: offset % 3 };
};

for (const seed of seedsFromEnv(3)) {
  test(`the tables agree with a sorted list (seed ${seed})`, () => {
    const random = makeRandom(seed);
    let next = 0;
    const batches = Array.from({ length: 40 }, () =>
      Array.from({ length: integerFrom(random, 1, 200) }, () => {
        next += integerFrom(random, 1, 2);
        return next;
      }),
    );
    const all = batches.flat();
    const [delays, ids] = [new DelayTable(), new RecordIdTable()];
    while (batches.length > 0) {
      const batch = batches.splice(integerFrom(random, 0, batches.length - 1), 1).flat();
      for (const offset of batch) delays.insert(offset, (next - offset) * 1_000);
      ids.insert(batch.map(idOf));
    }
    const waiting = all.map((offset) => ({ offset, dueMs: next - offset }));
    assert.deepEqual([...delays.waiting], waiting);
    assert.deepEqual(delays.waiting.due(next, 999, new Set()), waiting.slice(-999).reverse());
    for (const [at, offset] of all.entries()) {
      assert.equal(delays.originals.countBetween(0, offset), at);
      assert.ok(delays.originals.skip(offset) > offset);
      const found = ids.find(idOf(offset).hash) ?? assert.fail();
      assert.deepEqual([found.offset, found.owner, ids.hasAt(offset)], [offset, offset % 3, true]);
      assert.ok(found.timeUs >= offset);
    }
  });
}

test("an original is counted if it lies in a merged range", () => {
  const ranges = new OffsetRanges();
  for (let at = 0; at <= RANGES_MAX; at += 1) ranges.add(3 * at);
  ranges.insert(1);
  assert.deepEqual([ranges.countBetween(0, ranges.end), ranges.skip(0)], [RANGES_MAX + 2, 0]);
});

test("the IDs of a commit stay in order if they cause an eviction", () => {
  const ids = new RecordIdTable();
  for (let offset = 3; offset <= RECORD_IDS_MAX + 1; offset += 1) ids.insert([idOf(offset)]);
  ids.insert([0, 1, 2].map(idOf));
  for (const offset of [0, 2, RECORD_IDS_MAX])
    assert.deepEqual([ids.find(idOf(offset).hash)?.offset, ids.hasAt(offset)], [offset, true]);
});
