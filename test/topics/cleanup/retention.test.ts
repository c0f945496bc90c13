// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { GIB, MIB } from "../../../src/base/units.ts";
import {
  isSegmentOld,
  type RetainedSegment,
  segmentBytesOf,
  trimByAge,
  trimBySize,
} from "../../../src/topics/cleanup/retention.ts";
import fc from "../../support/fast-check.ts";

interface Case {
  readonly segments: (RetainedSegment & { readonly lastUs: number })[];
  readonly startOffset: number;
  readonly retentionBytes: number;
  readonly retentionAgeMs: number;
  readonly nowUs: number;
}

const part = fc.record({
  records: fc.integer({ min: 1, max: 5 }),
  diskBytes: fc.integer({ min: 1, max: 100 }),
  laterUs: fc.nat({ max: 5_000 }),
});

const someTopic: fc.Arbitrary<Case> = fc
  .record({
    parts: fc.array(part, { minLength: 1, maxLength: 8 }),
    start: fc.nat({ max: 40 }),
    retentionBytes: fc.integer({ min: 1, max: 300 }),
    retentionAgeMs: fc.nat({ max: 12 }),
    afterUs: fc.nat({ max: 10_000 }),
  })
  .map(({ parts, start, retentionBytes, retentionAgeMs, afterUs }) => {
    let offset = 0;
    let timeUs = 0;
    const segments = parts.map(({ records, diskBytes, laterUs }, at) => {
      const base = offset;
      offset += records;
      timeUs += laterUs;
      const isOpen = at === parts.length - 1;
      return { base, nextOffset: offset, diskBytes, isOpen, lastUs: timeUs };
    });
    const startOffset = Math.min(start, offset);
    return { segments, startOffset, retentionBytes, retentionAgeMs, nowUs: timeUs + afterUs };
  });

function inputOf(topic: Case) {
  const last = topic.segments.at(-1);
  return {
    ...topic,
    lastAppendTimeUs: last?.lastUs,
  };
}

const timeOf = async (segment: RetainedSegment) => (segment as Case["segments"][number]).lastUs;

test("by size, segments go from the front as long as the rest is not below the limit", () => {
  let trims = 0;
  fc.assert(
    fc.property(someTopic, (topic) => {
      const sizes = topic.segments.map((one) => ({
        first: one.base,
        end: one.nextOffset,
        bytes: one.diskBytes,
      }));
      const trim = Math.max(topic.startOffset, trimBySize(sizes, topic.retentionBytes));
      const sizeFrom = (offset: number) =>
        topic.segments
          .filter((segment) => segment.nextOffset > offset)
          .reduce((sum, segment) => sum + segment.diskBytes, 0);
      if (trim > topic.startOffset) {
        trims += 1;
        assert.ok(topic.segments.some(({ nextOffset, isOpen }) => nextOffset === trim && !isOpen));
        assert.ok(sizeFrom(trim) >= topic.retentionBytes, "less is kept than asked for");
      }
      const oldest = topic.segments.find((segment) => segment.nextOffset > trim);
      if (oldest !== undefined && !oldest.isOpen) {
        assert.ok(sizeFrom(oldest.nextOffset) < topic.retentionBytes, "a segment too many stayed");
      }
    }),
    { numRuns: 1000, seed: 5 },
  );
  assert.ok(trims > 0, "nothing was ever trimmed");
});

test("segments are small enough that little more is kept than retention asks for", () => {
  const limits = (maxSegmentBytes: number, retentionBytes: number) =>
    segmentBytesOf({ maxSegmentBytes, retentionBytes });
  assert.equal(limits(64 * MIB, 0), 64 * MIB);
  assert.equal(limits(64 * MIB, 80 * MIB), 10 * MIB);
  assert.equal(limits(64 * MIB, 100 * GIB), 64 * MIB);
  assert.equal(limits(64 * MIB, 1), MIB);
  assert.equal(limits(1024, 80 * MIB), 1024);
  const age = (firstAppendTimeUs: number) =>
    isSegmentOld(firstAppendTimeUs, { retentionAgeMs: 8_000, nowUs: 5_000_000 });
  assert.deepEqual([age(3_999_999), age(4_000_000), age(9e6)], [true, false, false]);
  assert.ok(!isSegmentOld(0, { retentionAgeMs: 0, nowUs: 5_000_000 }));
});

test("by age, what is older goes in whole segments, and nothing that is younger", async () => {
  let all = 0;
  await fc.assert(
    fc.asyncProperty(someTopic, async (topic) => {
      const input = inputOf(topic);
      const trim = await trimByAge(input, timeOf);
      const oldestUs = topic.nowUs - topic.retentionAgeMs * 1000;
      if (topic.retentionAgeMs === 0) {
        assert.equal(trim, topic.startOffset);
        return;
      }
      for (const segment of topic.segments) {
        if (segment.nextOffset <= trim && segment.nextOffset > topic.startOffset) {
          assert.ok(segment.lastUs < oldestUs, "a segment went that has a young record");
        }
      }
      const next = topic.segments.find((segment) => segment.nextOffset > trim);
      if (next === undefined) all += 1;
      else if (!next.isOpen) assert.ok(next.lastUs >= oldestUs, "an old closed segment stayed");
      else
        assert.ok((input.lastAppendTimeUs ?? 0) >= oldestUs, "an old topic kept its last segment");
    }),
    { numRuns: 1000, seed: 3 },
  );
  assert.ok(all > 0, "no topic was old as a whole");
});

test("by age, no more times are read than up to the first segment that stays", async () => {
  const closed = (base: number) => ({ base, nextOffset: base + 1, diskBytes: 1, isOpen: false });
  const asked: number[] = [];
  const trim = await trimByAge(
    {
      segments: [closed(0), closed(1), closed(2), closed(3), { ...closed(4), isOpen: true }],
      startOffset: 1,
      lastAppendTimeUs: 10_000,
      nowUs: 10_000,
      retentionAgeMs: 5,
    },
    async ({ base }) => {
      asked.push(base);
      return base * 2_500;
    },
  );
  assert.equal(trim, 2);
  assert.deepEqual(asked, [1, 2]);
});

test("by age, a segment with the time of a wrong clock goes when the next one's says that it is old", async () => {
  const day = 86_400_000_000;
  const from = 20_500 * day;
  const trimmed = async (lastTimes: readonly number[], lastAppendTimeUs: number) => {
    const segments = [...lastTimes, 0].map((_, base) => {
      return { base, nextOffset: base + 1, diskBytes: 1, isOpen: base === lastTimes.length };
    });
    const nowUs = from + 10 * day;
    const limits = { retentionAgeMs: (5 * day) / 1000, retentionBytes: 0 };
    return await trimByAge(
      { segments, startOffset: 0, lastAppendTimeUs, nowUs, ...limits },
      async ({ base }) => lastTimes[base] ?? 0,
    );
  };
  const ahead = 26_000 * day;
  // It showed 2041.
  assert.equal(await trimmed([from, ahead, from + 4 * day], from + 9 * day), 3);
  assert.equal(await trimmed([from, ahead, from + 6 * day], from + 9 * day), 1);
  assert.equal(await trimmed([from, ahead], ahead), 1);
  // It showed 1970, and those records are young.
  assert.equal(await trimmed([from, from + 6 * day, 0, 1], from + 9 * day), 1);
  assert.equal(await trimmed([0, 1], from + 9 * day), 0);
});

test("an empty topic is left alone", async () => {
  const input = {
    segments: [],
    startOffset: 3,
    lastAppendTimeUs: undefined,
    nowUs: 1e9,
    retentionAgeMs: 1,
  };
  assert.equal(trimBySize([], 1), 0);
  assert.equal(await trimByAge(input, timeOf), 3);
});
