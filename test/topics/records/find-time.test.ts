// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import {
  findTime,
  TIME_AHEAD_US_MAX,
  TrustedTimes,
} from "../../../src/topics/records/append-times.ts";
import fc from "../../support/fast-check.ts";

interface Search {
  readonly first?: number;
  readonly timeUs: number;
  readonly nowUs: number;
  readonly lastUs?: number | undefined;
  readonly nearMax?: number;
  /** A read of several records returns only half of them. */
  readonly isCut?: boolean;
}

/** Looks `timeUs` up in a topic whose records from `first` on have these append times. */
async function find(
  times: readonly number[],
  { first = 0, nearMax = 0, isCut = false, ...wanted }: Search,
) {
  const resets = times.flatMap((time, at) => (time < (times[at - 1] ?? 0) ? [first + at] : []));
  let reads = 0;
  const next = first + times.length;
  const timeAt = (offset: number) => {
    const time = times[offset - first];
    assert.ok(time !== undefined, `read ${offset}, outside of the topic`);
    return time;
  };
  const readOne = async (offset: number) => {
    reads += 1;
    return timeAt(offset);
  };
  const read = async (from: number, end: number) => {
    reads += 1;
    const offsets = Float64Array.from({ length: end - from }, (_, at) => from + at);
    const count = isCut ? offsets.length >> 1 : offsets.length;
    return { count, offsets, appendTimesUs: offsets.map(timeAt) };
  };
  const range = { first, next, resets, ...wanted };
  const found = await findTime(range, readOne, { countMax: nearMax, read });
  return { found, reads };
}

test("findTime() gives the first record at or after a time, in few reads", async () => {
  await fc.assert(
    fc.asyncProperty(
      fc.array(fc.nat({ max: 30 }), { maxLength: 200 }),
      fc.nat({ max: 50 }),
      fc.nat({ max: 31 }),
      async (unsorted, first, timeUs) => {
        const times = unsorted.toSorted((left, right) => left - right);
        const { found, reads } = await find(times, { first, timeUs, nowUs: 30 });
        const place = times.findIndex((time) => time >= timeUs);
        assert.equal(found, first + (place < 0 ? times.length : place));
        assert.ok(reads <= 8);
      },
    ),
  );
});

test("findTime() reads its last candidates together, and one record for a time after the last", async () => {
  const times = Array.from({ length: 512 }, (_, at) => at);
  const search = { nowUs: 1_000, lastUs: 511, nearMax: 128 };
  assert.deepEqual(await find(times, { ...search, timeUs: 300 }), { found: 300, reads: 3 });
  assert.deepEqual(await find(times, { ...search, timeUs: 600 }), { found: 512, reads: 1 });
});

test("records with the time of a wrong clock are neither skipped nor taken for others' time", async () => {
  const day = 86_400_000_000;
  const [from, ahead, behind] = [20_500 * day, 26_000 * day, 0];
  // Two days, a clock that shows 2041, two days, one that shows 1970, two days.
  const times = [from, from + day, ahead, ahead + 1, from + 4 * day, from + 5 * day];
  times.push(behind, behind + 1, from + 8 * day, from + 9 * day);
  const at = async (days: number) =>
    (await find(times, { timeUs: from + days * day, nowUs: from + 10 * day })).found;
  assert.deepEqual(
    await Promise.all([0, 1, 2, 4, 5, 6, 8, 9, 10, 9_000].map(at)),
    [0, 1, 2, 2, 5, 6, 6, 9, 10, 10],
  );
});

test("findTime() finds what reading all records in order finds", async () => {
  const span = 5 * TIME_AHEAD_US_MAX;
  await fc.assert(
    fc.asyncProperty(
      fc.array(fc.nat({ max: span }), { maxLength: 40 }),
      fc.nat({ max: span }),
      fc.nat({ max: span }),
      fc.record({
        lastUs: fc.nat({ max: span }),
        nearMax: fc.nat({ max: 8 }),
        isCut: fc.boolean(),
      }),
      async (times, timeUs, nowUs, hints) => {
        const trusted = new TrustedTimes(nowUs);
        let expected = 0;
        for (const [at, time] of times.entries()) {
          if (trusted.take(time) && time < timeUs) expected = at + 1;
        }
        assert.equal((await find(times, { timeUs, nowUs, ...hints })).found, expected);
      },
    ),
    { numRuns: 1000, seed: 7 },
  );
});
