// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteReader, ByteWriter } from "../../../src/base/bytes.ts";
import { copyOf, findCopy } from "../../../src/topics/delays/copies.ts";
import { Schedule, type Waiting } from "../../../src/topics/delays/schedule.ts";
import { WAITING_RECORDS_MAX } from "../../../src/topics/delays/table.ts";
import { OffsetRanges, RANGES_MAX } from "../../../src/topics/records/offset-ranges.ts";
import { COPY_OVERHEAD_BYTES } from "../../../src/topics/records/server-headers.ts";
import { PartitionState } from "../../../src/topics/state/partition-state.ts";
import { integerFrom, makeRandom, seedsFromEnv } from "../../support/prng.ts";
import { applyCommand } from "../state/apply-command.ts";

function readerOf(value: { encode(writer: ByteWriter): void }): ByteReader {
  const writer = new ByteWriter();
  value.encode(writer);
  return new ByteReader(writer.finish());
}

for (const seed of seedsFromEnv(3)) {
  test(`a schedule agrees with a sorted list (seed ${seed})`, () => {
    const random = makeRandom(seed);
    const upTo = (max: number) => integerFrom(random, 0, max);
    let schedule = new Schedule();
    let twin: Waiting[] = [];
    let next = 0;
    for (let round = 0; round < 40; round += 1) {
      const spanMs = [0, 20, 100_000][upTo(2)] ?? 0;
      for (let left = upTo(1_500); left > 0; left -= 1) {
        next += 1 + upTo(2);
        const waiting = { offset: next, dueMs: upTo(spanMs) };
        twin.push(waiting);
        schedule.add(waiting.offset, waiting.dueMs);
      }
      const [nowMs, max] = [upTo(100_000), 1 + upTo(1_000)];
      const skipped = new Set([twin[0]?.offset ?? 0]);
      const due = twin
        .filter(({ dueMs, offset }) => dueMs <= nowMs && !skipped.has(offset))
        .sort((left, right) => left.dueMs - right.dueMs)
        .slice(0, max);
      assert.deepEqual(schedule.due(nowMs, max, skipped), due);
      for (const { offset } of due) assert(schedule.remove(offset) && !schedule.remove(offset));
      const gone = new Set(due);
      const before = upTo(4) === 0 ? upTo(next) : 0;
      const count = twin.length - due.length;
      twin = twin.filter((one) => !gone.has(one) && one.offset >= before);
      assert.equal(schedule.removeBefore(before), count - twin.length);
      if (upTo(3) === 0) schedule = Schedule.decode(readerOf(schedule));
      assert.deepEqual(
        [schedule.count, schedule.oldestOffset, schedule.soonestMs],
        [twin.length, twin[0]?.offset ?? Infinity, Math.min(...twin.map(({ dueMs }) => dueMs))],
      );
    }
  });
}

test("merged ranges keep their total, and never skip an offset that is not a member", () => {
  const built = new OffsetRanges();
  const end = 3 * 4 * RANGES_MAX;
  for (let offset = 0; offset < end; offset += 1) if (offset % 4 > 0) built.add(offset);
  const reader = readerOf(built);
  assert(reader.remaining < 5 * RANGES_MAX);
  const ranges = OffsetRanges.decode(reader);
  assert.equal(ranges.countBetween(0, end), (end * 3) / 4);
  assert.equal(ranges.countBetween(end - 402, end), 302);
  for (let offset = 0; offset < end; offset += 4) {
    assert([offset + 1, offset + 4].includes(ranges.skip(offset + 1)));
    assert.equal(ranges.skip(offset), offset);
    assert(ranges.mayHaveBetween(offset + 1, offset + 2));
  }
  assert.deepEqual([ranges.skip(end - 3), ranges.skipBack(end)], [end, end - 3]);
  assert(!ranges.mayHaveBetween(end - 4, end - 3));
});

test("a copy stays within its overhead, and names its original", () => {
  for (const bytes of [0, 100, 2 ** 21]) {
    const copy = copyOf(new Uint8Array(bytes), Number.MAX_SAFE_INTEGER, 2 ** 52);
    const found = { originalOffset: 0, start: 0 };
    assert(findCopy(copy, 0, copy.length, found));
    assert.equal(found.originalOffset, Number.MAX_SAFE_INTEGER);
    assert(copy.length - bytes <= COPY_OVERHEAD_BYTES);
  }
});

test("a topic at its limit of waiting records refuses delayed records, and accepts others", () => {
  const state = PartitionState.empty({});
  const append = (recordCount: number, delayedCount: number) => {
    const dueTimes = Array.from({ length: delayedCount }, (_, index) => ({ index, dueUs: 5 }));
    const annotations = { isStamped: false, owner: 0, ids: [], dueTimes };
    const none = { expectedNextOffset: undefined, producer: undefined, fencingToken: undefined };
    const outcome = applyCommand(
      state,
      { kind: "append", clockUs: 1, recordCount, annotations, ...none },
      1,
    );
    return outcome.kind === "refused" ? outcome.reason : outcome.kind;
  };
  const batch = 10_000;
  for (let count = batch; count < WAITING_RECORDS_MAX; count += batch) append(batch, batch);
  assert.equal(append(batch + 1, batch + 1), "DELAYED_RECORDS_FULL");
  assert.equal(append(batch + 1, batch), "appended");
  assert.equal(append(1, 1), "DELAYED_RECORDS_FULL");
  assert.equal(append(1, 0), "appended");
  assert.equal(state.delays.waiting.count, WAITING_RECORDS_MAX);
});

test("a release that was picked before another one was applied is ignored", () => {
  const state = PartitionState.empty({});
  const copies = [copyOf(new Uint8Array(0), 0)];
  const release = { kind: "release", clockUs: 1, seenOffset: 0, lost: [], copies } as const;
  applyCommand(state, release, 1);
  applyCommand(state, release, 2);
  assert.equal(state.nextOffset, 1);
});
