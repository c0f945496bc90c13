// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import {
  findTime,
  TIME_AHEAD_US_MAX,
  TrustedTimes,
} from "../../../src/topics/records/append-times.ts";
import fc from "../../support/fast-check.ts";

/** Looks `timeUs` up in a topic whose records from `first` on have these append times. */
async function find(
  times: readonly number[],
  { first = 0, timeUs, nowUs }: { first?: number; timeUs: number; nowUs: number },
) {
  const resets = times.flatMap((time, at) => (time < (times[at - 1] ?? 0) ? [first + at] : []));
  let reads = 0;
  const next = first + times.length;
  const found = await findTime({ first, next, resets, timeUs, nowUs }, async (offset) => {
    reads += 1;
    const time = times[offset - first];
    assert.ok(time !== undefined, `read ${offset}, outside of the topic`);
    return time;
  });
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
      async (times, timeUs, nowUs) => {
        const trusted = new TrustedTimes(nowUs);
        let expected = 0;
        for (const [at, time] of times.entries()) {
          if (trusted.take(time) && time < timeUs) expected = at + 1;
        }
        assert.equal((await find(times, { timeUs, nowUs })).found, expected);
      },
    ),
    { numRuns: 1000, seed: 7 },
  );
});
