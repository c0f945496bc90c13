import assert from "node:assert/strict";
import { test } from "node:test";
import { formatCursor, parseCursor } from "../../src/base/cursor.ts";
import { CursorTracker } from "../../src/client-core/cursor.ts";

// Goal: users store cursors, so their text must not change, and a damaged one must not start a read elsewhere.

test("the text of a cursor is stable", () => {
  const positions = [{ offset: 36, cleanOffset: 0 }, undefined, { offset: 0, cleanOffset: 11 }];
  const cursor = { topicId: 1_295, timeUs: 35, positions };
  assert.equal(formatCursor(cursor), "c10--0_b-z_zz");
  assert.deepEqual(parseCursor("c10--0_b-z_zz"), cursor);
  const ofTail = { ...cursor, includesOpen: true } as const;
  assert.equal(formatCursor(ofTail), "c10--0_b-0z_zz");
  assert.deepEqual(parseCursor("c10--0_b-0z_zz"), ofTail);
  assert.deepEqual(parseCursor("c5_0-7")?.positions, [{ offset: 5, cleanOffset: 0 }]);
});

test("other texts are refused", () => {
  const texts = [
    "",
    "c",
    "c1",
    "c1-",
    "c1-0",
    "1-1",
    "c1_-1",
    "c1_2_3-1",
    "cA-1",
    "c1-1\n",
    "czzzzzzzzzzz-1",
  ];
  for (const text of [...texts, `c${"1-".repeat(1_025)}1`])
    assert.equal(parseCursor(text), undefined, text);
  assert.equal(parseCursor(`c${"1-".repeat(1_024)}1`)?.positions.length, 1_024);
});

test("a mark keeps the positions of its moment", () => {
  const positions = [0, 0, 0].map((offset) => ({ offset, cleanOffset: 0 }));
  const tracker = new CursorTracker({ topicId: 1, timeUs: 0, positions: [...positions] });
  const marks = Array.from({ length: 1_000 }, (_, offset) => {
    const partition = (offset * offset) % 3;
    tracker.move(partition, offset, 0);
    positions[partition] = { offset, cleanOffset: 0 };
    return [tracker.mark(), formatCursor({ topicId: 1, timeUs: 0, positions })] as const;
  });
  for (const [mark, expected] of marks) assert.equal(mark(), expected);
});
