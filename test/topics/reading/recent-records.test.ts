// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { spansOf } from "../../../src/base/bytes.ts";
import { type Offset, toOffset } from "../../../src/base/units.ts";
import { encodeBatch } from "../../../src/storage/frame.ts";
import { decodeFrames } from "../../../src/storage/frame-run.ts";
import { RecentRecords, RecentRecordsMemory } from "../../../src/topics/reading/recent-records.ts";
import type { ReadLimits, RecordRun } from "../../../src/topics/records/reads.ts";
import fc from "../../support/fast-check.ts";

const MANY: ReadLimits = { recordsMax: 1_000_000, bytesMax: 1_000_000_000 };
const WIDE = 10_000_000;

/** A tail that is appended to as a topic is: record N is the text N, padded. */
class Writer {
  readonly recent: RecentRecords;
  next = 0;
  /** By offset. */
  readonly timesUs: number[] = [];

  constructor(memory = new RecentRecordsMemory(WIDE), bytesMax = WIDE) {
    this.recent = new RecentRecords(memory, bytesMax);
  }

  add(count: number, bodyBytes = 10): void {
    const bodies = Array.from({ length: count }, (_, at) => body(this.next + at, bodyBytes));
    const firstOffset = toOffset(this.next);
    const appendTimeUs = 1000 + this.next;
    const input = { firstOffset, raftIndex: this.next + 2, appendTimeUs, records: spansOf(bodies) };
    this.recent.add(encodeBatch(input), appendTimeUs);
    this.next += count;
    this.timesUs.push(...bodies.map(() => appendTimeUs));
  }
}

function body(offset: number, bytes: number): Uint8Array {
  return new TextEncoder().encode(`${offset}`.padEnd(bytes, "."));
}

/** Offsets of a run, whose records must be what was appended there. */
function offsetsOf(run: RecordRun | undefined): number[] {
  assert.ok(run !== undefined, "nothing in memory");
  const found: number[] = [];
  for (let at = 0; at < run.count; at += 1) {
    const offset: number = run.offsets[at] ?? -1;
    const text = new TextDecoder().decode(run.bytes.subarray(run.starts[at], run.ends[at]));
    assert.equal(text.replace(/\.+$/, ""), `${offset}`);
    assert.ok((run.appendTimesUs[at] ?? 0) <= 1000 + offset);
    found.push(offset);
  }
  if (found.length > 0) assert.equal(run.resumeOffset, (found.at(-1) ?? 0) + 1);
  return found;
}

test("reads of single records do not displace the run that tails share", () => {
  const writer = new Writer();
  writer.add(100);
  const shared = writer.recent.read(90, MANY);
  for (let offset = 0; offset < 100; offset += 1)
    assert.deepEqual(offsetsOf(writer.recent.read(offset, { ...MANY, recordsMax: 1 })), [offset]);
  assert.equal(writer.recent.read(90, MANY), shared);
});

test("nothing is in memory before the first entry, at the end, or beyond it", () => {
  const { recent } = new Writer();
  assert.equal(recent.read(0, MANY), undefined);
  const writer = new Writer();
  writer.add(3);
  assert.equal(writer.recent.read(3, MANY), undefined);
  assert.equal(writer.recent.read(4, MANY), undefined);
  assert.equal(writer.recent.read(1, { ...MANY, endOffset: 1 }), undefined);
});

test("readers at one place share one run, whatever their limits, as long as nothing was added", () => {
  const writer = new Writer();
  writer.add(5);
  const first = writer.recent.read(0, MANY);
  assert.deepEqual(offsetsOf(first), [0, 1, 2, 3, 4]);
  assert.equal(writer.recent.read(0, { ...MANY, recordsMax: 5 }), first);
  const narrow = { ...MANY, recordsMax: 2 };
  const cut = writer.recent.read(0, narrow);
  assert.deepEqual(offsetsOf(cut), [0, 1]);
  assert.equal(writer.recent.read(0, { ...narrow }), cut);
  assert.equal(cut?.bytes, first?.bytes, "cutting copied the bytes");
  writer.add(1);
  assert.deepEqual(offsetsOf(writer.recent.read(0, MANY)), [0, 1, 2, 3, 4, 5]);
  assert.equal(writer.recent.read(5, MANY), writer.recent.read(5, MANY));
});

test("a large entry is given out as it was written, small ones together", () => {
  const writer = new Writer();
  for (let count = 0; count < 10; count += 1) writer.add(1);
  writer.add(1, 100_000);
  assert.deepEqual(offsetsOf(writer.recent.read(2, MANY)), [2, 3, 4, 5, 6, 7, 8, 9]);
  const large = writer.recent.read(10, MANY);
  writer.add(1);
  assert.equal(writer.recent.read(10, MANY), large);
  assert.deepEqual(offsetsOf(large), [10]);
});

test("a run stays the same while its block is filled, and after the block is dropped", () => {
  const writer = new Writer();
  for (let count = 0; count < 16; count += 1) writer.add(1);
  const run = writer.recent.read(15, MANY);
  for (let count = 0; count < 3_000; count += 1) writer.add(1);
  assert.deepEqual(offsetsOf(writer.recent.readOne(2_900)), [2_900]);
  writer.recent.clear();
  assert.deepEqual(offsetsOf(run), [15]);
});

test("small entries between large ones take little memory", () => {
  const memory = new RecentRecordsMemory(WIDE);
  const writer = new Writer(memory);
  for (let count = 0; count < 50; count += 1) {
    writer.add(1, 10_000);
    writer.add(1, 100);
  }
  assert.ok(memory.bytes < 50 * 11_000, `${memory.bytes} bytes`);
});

test("a topic keeps so many bytes and its last entry; older ones are gone", () => {
  const memory = new RecentRecordsMemory(WIDE);
  const writer = new Writer(memory, 2_000);
  for (let count = 0; count < 50; count += 1) writer.add(1, 100);
  assert.ok(memory.bytes <= 2_000, `${memory.bytes} bytes`);
  assert.equal(writer.recent.read(30, MANY), undefined);
  assert.deepEqual(offsetsOf(writer.recent.read(48, MANY)), [48, 49]);
  writer.add(1, 50_000);
  assert.deepEqual(offsetsOf(writer.recent.read(50, MANY)), [50]);
  assert.equal(writer.recent.read(49, MANY), undefined);
});

test("all topics together keep so many bytes, those longest without an append lose theirs first", () => {
  const memory = new RecentRecordsMemory(5_000);
  const [idle, busy] = [new Writer(memory), new Writer(memory)];
  idle.add(1, 1_000);
  for (let count = 0; count < 3; count += 1) busy.add(1, 1_000);
  assert.ok(memory.bytes <= 5_000);
  assert.equal(idle.recent.read(0, MANY), undefined);
  assert.deepEqual(offsetsOf(busy.recent.read(0, MANY)), [0, 1, 2]);
  busy.add(1, 10_000);
  assert.equal(memory.bytes, 0, "an entry that is larger than all memory was kept");
  idle.add(1, 10);
  assert.deepEqual(offsetsOf(idle.recent.read(1, MANY)), [1]);
});

test("without memory nothing is kept, and a tail that was cleared gives all of it back", () => {
  const none = new Writer(new RecentRecordsMemory(0));
  none.add(3);
  assert.equal(none.recent.read(0, MANY), undefined);
  const memory = new RecentRecordsMemory(WIDE);
  const writer = new Writer(memory);
  for (let count = 0; count < 20; count += 1) writer.add(1);
  for (const from of [3, 5, 7, 9, 11]) assert.ok(writer.recent.read(from, MANY) !== undefined);
  const bytes = memory.bytes;
  writer.recent.clear();
  assert.ok(bytes > 0);
  assert.equal(memory.bytes, 0);
  assert.equal(writer.recent.read(5, MANY), undefined);
});

// Goal: a tail never gives anything but the records that follow the offset asked for, within the limits, and its
// books are right. Method: random appends and reads, compared with the arithmetic of offsets and with the frames.
test("whatever is appended and asked, a run holds what follows, as much as fits", () => {
  const operation = fc.oneof(
    fc.record({ add: fc.integer({ min: 1, max: 30 }), bytes: fc.constantFrom(7, 60, 900) }),
    fc.record({
      back: fc.integer({ min: -2, max: 120 }),
      recordsMax: fc.integer({ min: 1, max: 200 }),
      bytesMax: fc.constantFrom(1, 100, 3_000, 100_000),
      endBack: fc.option(fc.integer({ min: -3, max: 20 }), { nil: undefined }),
    }),
  );
  fc.assert(
    fc.property(fc.array(operation, { maxLength: 60 }), (operations) => {
      const memory = new RecentRecordsMemory(40_000);
      const writer = new Writer(memory, 20_000);
      for (const one of operations) {
        if ("add" in one) {
          writer.add(one.add, one.bytes);
          assert.ok(memory.bytes <= 40_000);
          continue;
        }
        const offset = writer.next - one.back;
        const endOffset = one.endBack === undefined ? undefined : writer.next - one.endBack;
        const limits = { recordsMax: one.recordsMax, bytesMax: one.bytesMax, endOffset };
        for (const other of [writer.recent.readOne(offset), writer.recent.readEntry(offset)]) {
          assert.ok(other === undefined || offsetsOf(other)[0] === offset);
          assert.ok(other === undefined || other.appendTimesUs[0] === writer.timesUs[offset]);
        }
        const run = offset < 0 ? undefined : writer.recent.read(offset, limits);
        if (run === undefined) continue;
        const found = offsetsOf(run);
        assert.equal(found[0], offset);
        assert.deepEqual(
          [...run.appendTimesUs.subarray(0, run.count)],
          writer.timesUs.slice(offset, offset + run.count),
        );
        assert.deepEqual(
          found,
          found.toSorted((left, right) => left - right),
        );
        assert.equal(found.at(-1), offset + found.length - 1);
        assert.ok(found.length <= one.recordsMax);
        assert.ok((found.at(-1) ?? 0) < Math.min(writer.next, endOffset ?? writer.next));
        const bytes = (run.ends[run.count - 1] ?? 0) - (run.starts[0] ?? 0);
        assert.ok(run.count === 1 || bytes <= one.bytesMax, `${bytes} of ${one.bytesMax}`);
      }
      writer.recent.clear();
      assert.equal(memory.bytes, 0);
    }),
  );
});

test("a run from memory says the same as its frames read from a store", () => {
  const bodies = [body(0, 3), body(1, 500), body(2, 0)];
  const input = {
    firstOffset: toOffset(0),
    raftIndex: 9,
    appendTimeUs: 77,
    records: spansOf(bodies),
  };
  const batch = encodeBatch(input);
  const recent = new RecentRecords(new RecentRecordsMemory(WIDE), WIDE);
  recent.add(batch, 77);
  const run = recent.read(0, MANY) ?? assert.fail("nothing in memory");
  const { endAt, ...read } = decodeFrames({ bytes: batch.bytes, first: 0 as Offset });
  assert.deepEqual({ ...run, bytes: run.bytes.subarray(0, endAt) }, { ...read });
  assert.equal(endAt, batch.bytes.length);
});
