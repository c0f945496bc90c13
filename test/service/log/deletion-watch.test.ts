import assert from "node:assert/strict";
import { test } from "node:test";
import { DeletionWatch } from "../../../src/service/log/deletion-watch.ts";
import { FakeTopic } from "../../support/fake-topic.ts";

type Start = ConstructorParameters<typeof DeletionWatch>[1]["start"];

const AT = (offset: number): Start => ({ at: "offset", offset });
const FROM_START: Start = undefined;
const LAST: Start = { at: "last", count: 3 };

/** A topic of which the first 10 records were trimmed; compacted up to `cleanOffset`, marks are gone below `removedTombstonesEnd`. */
async function topicAt(cleanOffset: number, removedTombstonesEnd: number): Promise<FakeTopic> {
  const topic = new FakeTopic("t", 1, {});
  await topic.produce({ records: Array.from({ length: 500 }, () => new Uint8Array(0)) });
  await topic.trim(10);
  topic.tombstoneBounds = { cleanOffset, removedTombstonesEnd };
  return topic;
}

test("a reader from the start is refused only when marks go that were there when it began", async () => {
  for (const [start, offset] of [
    [FROM_START, 10],
    [AT(10), 10],
    [LAST, 40],
  ] as const) {
    const topic = await topicAt(300, 200);
    const watch = new DeletionWatch(topic, { start, cleanOffset: 0 }, offset);
    assert.equal(watch.cleanOffset, 300);
    watch.check(offset);
    topic.tombstoneBounds = { cleanOffset: 450, removedTombstonesEnd: 300 };
    watch.check(50);
    topic.tombstoneBounds = { cleanOffset: 450, removedTombstonesEnd: 450 };
    watch.check(450);
    assert.throws(() => watch.check(449), {
      reason: "DELETIONS_MISSED",
      metadata: { offset: "449", marksBefore: "450", firstOffset: "10", nextOffset: "500" },
    });
  }
});

test("who comes back to an offset must have been there before the marks behind it went", async () => {
  const topic = await topicAt(300, 200);
  const late = new DeletionWatch(topic, { start: AT(199), cleanOffset: 0 }, 199);
  assert.throws(() => late.check(199), { reason: "DELETIONS_MISSED" });
  const inTime = new DeletionWatch(topic, { start: AT(200), cleanOffset: 0 }, 200);
  inTime.check(200);
  assert.equal(inTime.cleanOffset, 200, "it may have read what marks from here on delete");
});

test("what an answer said lets a reader go on, also at a replica that is less clean", async () => {
  const topic = await topicAt(300, 200);
  const next = new DeletionWatch(topic, { start: AT(20), cleanOffset: 250 }, 20);
  next.check(20);
  assert.equal(next.cleanOffset, 250);
  topic.tombstoneBounds = { cleanOffset: 220, removedTombstonesEnd: 200 };
  const elsewhere = new DeletionWatch(topic, { start: AT(30), cleanOffset: 250 }, 30);
  assert.equal(elsewhere.cleanOffset, 220, "it gets records there that are gone elsewhere");
  topic.tombstoneBounds = { cleanOffset: 0, removedTombstonesEnd: 0 };
  const uncompacted = new DeletionWatch(topic, { start: AT(30), cleanOffset: 250 }, 30);
  assert.equal(uncompacted.cleanOffset, 1, "clients go on with what they had when there is none");
});
