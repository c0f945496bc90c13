// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { toOffset } from "../../src/base/units.ts";
import { Segment } from "../../src/storage/segment.ts";
import { SegmentList } from "../../src/storage/segment-list.ts";
import { SimFileSystem } from "../../src/testing/sim-file-system.ts";
import { makeRandom } from "../support/prng.ts";
import { DIR } from "./fixture.ts";

const FS = new SimFileSystem(makeRandom(1));
const LIMITS = { segmentBytesMax: 1_000, segmentRecordsMax: 1_000 };

class CountedSegment extends Segment {
  lookCount = 0;

  override get diskBytes(): number {
    this.lookCount += 1;
    return super.diskBytes;
  }
}

/** A record takes 100 bytes with its entry in the index. */
function segmentOf(base: number, records = 0): CountedSegment {
  const segment = new CountedSegment({ fs: FS, dir: DIR }, toOffset(base));
  segment.found({ records, bytes: 84 * records });
  return segment;
}

test("the size of a log follows each change of its segments", () => {
  const [first, second] = [segmentOf(0, 1), segmentOf(1, 2)];
  const list = new SegmentList([first, second, segmentOf(3, 4)], segmentOf, LIMITS);
  assert.equal(list.diskBytes, 700);
  list.roll();
  assert.equal(list.diskBytes, 700);
  list.newest.found({ records: 1, bytes: 84 });
  assert.equal(list.diskBytes, 800);
  const compacted = new Segment({ fs: FS, dir: DIR }, toOffset(0), 1);
  compacted.found({ records: 3, bytes: 34 }, 16);
  assert.ok(list.replace([first, second], compacted));
  assert.equal(list.diskBytes, 550);
  list.takeAfter({ base: 3 });
  assert.equal(list.diskBytes, 450);
  list.takeBefore(toOffset(3));
  assert.equal(list.diskBytes, 400);
});

test("closed segments are added up once, not for each call that asks for the size", () => {
  const closed = segmentOf(0, 1);
  const list = new SegmentList([closed, segmentOf(1, 2)], segmentOf, LIMITS);
  assert.deepEqual([list.diskBytes, list.diskBytes, list.diskBytes], [300, 300, 300]);
  assert.equal(closed.lookCount, 1);
});
