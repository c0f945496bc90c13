import assert from "node:assert/strict";
import { test } from "node:test";
import { type BufferPool, poisoningPool } from "../../src/base/buffer-pool.ts";
import { type RecordSpans, spansOf, UnfitValueError } from "../../src/base/bytes.ts";
import { SILENT_LOGGER } from "../../src/base/environment.ts";
import { MIB, toOffset } from "../../src/base/units.ts";
import { type EncodedBatch, encodeBatch } from "../../src/storage/frame.ts";
import { LogWriter } from "../../src/storage/log-writer.ts";
import { Segment } from "../../src/storage/segment.ts";
import { SimClock, settle } from "../../src/testing/sim-clock.ts";
import { SimFileSystem } from "../../src/testing/sim-file-system.ts";
import { RecentRecords, RecentRecordsMemory } from "../../src/topics/reading/recent-records.ts";
import { decodeEntry, encodeEntry, type ProposedCommand } from "../../src/topics/state/commands.ts";
import fc from "../support/fast-check.ts";
import { makeRandom } from "../support/prng.ts";

const MANY = { recordsMax: 1_000, bytesMax: MIB };

/** Small and large records with gaps between them, as a request has them. No byte is 0. */
const arbitraryRecords = fc
  .array(fc.tuple(fc.oneof(fc.nat(3), fc.nat(300)), fc.oneof(fc.nat(20), fc.nat(2_000))), {
    minLength: 1,
  })
  .map((places): RecordSpans => {
    const starts: number[] = [];
    const ends: number[] = [];
    let at = 0;
    for (const [gap, length] of places) {
      starts.push(at + gap);
      at += gap + length;
      ends.push(at);
    }
    const bytes = Uint8Array.from({ length: at }, (_, place) => 1 + (place % 199));
    return { bytes, starts, ends, count: places.length };
  });

function bodiesOf({ bytes, starts, ends, count }: RecordSpans): Uint8Array[] {
  return Array.from({ length: count }, (_, at) => bytes.subarray(starts[at], ends[at]));
}

function framesOf(records: RecordSpans, pool?: BufferPool): EncodedBatch {
  return encodeBatch({ firstOffset: toOffset(0), raftIndex: 2, appendTimeUs: 3, records }, pool);
}

const TEN = spansOf(Array.from({ length: 10 }, (_, at) => Uint8Array.of(at)));

// Goal: no stale byte of a reused buffer reaches a disk or a socket.
// Method: a byte that the encoder skips differs between zeroed and poisoned memory.
test("the encoders write every byte of an entry and of its frames", () => {
  const pool = poisoningPool();
  fc.assert(
    fc.property(fc.array(arbitraryRecords, { minLength: 1, maxLength: 4 }), (batches) => {
      const commands = batches.map(
        (records, at): ProposedCommand => ({
          kind: "append",
          records,
          producer: undefined,
          fencingToken: undefined,
          expectedNextOffset: at % 2 === 0 ? undefined : at,
        }),
      );
      const payload = encodeEntry(commands, 1, 0, (byteCount) => pool.take(byteCount)?.bytes);
      assert.deepEqual(payload, encodeEntry(commands, 1));
      const { records } = decodeEntry(payload);
      assert.deepEqual(bodiesOf(records), batches.flatMap(bodiesOf));
      assert.deepEqual(framesOf(records, pool).bytes, framesOf(records).bytes);
    }),
  );
});

test("a record that ends beyond its source is refused, instead of leaving stale bytes", () => {
  const records = { bytes: new Uint8Array(4), starts: [0], ends: [5], count: 1 };
  const conditions = {
    expectedNextOffset: undefined,
    producer: undefined,
    fencingToken: undefined,
  };
  assert.throws(
    () => encodeEntry([{ kind: "append", records, ...conditions }], 1),
    UnfitValueError,
  );
});

/** Too large to be copied into a packed block. */
const LARGE = spansOf(Array.from({ length: 10 }, (_, at) => new Uint8Array(1_000).fill(at)));

const READS = {
  nothing: () => undefined,
  read: (recent: RecentRecords) => recent.read(0, MANY),
  readEntry: (recent: RecentRecords) => recent.readEntry(0),
  readOne: (recent: RecentRecords) => recent.readOne(0),
};

for (const [name, read] of Object.entries(READS)) {
  test(`recent frames are reused when they are dropped, unless a reader got them: ${name}`, () => {
    const pool = poisoningPool();
    const recent = new RecentRecords(new RecentRecordsMemory(MIB), MIB);
    const batch = framesOf(LARGE, pool);
    recent.add(batch, 3);
    batch.buffer?.release();
    assert.equal(pool.freeBytes, 0);
    const run = read(recent);
    recent.clear();
    if (name === "nothing") assert.equal(pool.freeBytes, batch.buffer?.capacity);
    else assert.deepEqual(run?.bytes, framesOf(LARGE).bytes);
  });

  test(`small recent frames are copied, and their buffer is reused at once: ${name}`, () => {
    const pool = poisoningPool();
    const recent = new RecentRecords(new RecentRecordsMemory(MIB), MIB);
    const batch = framesOf(TEN, pool);
    recent.add(batch, 3);
    batch.buffer?.release();
    assert.equal(pool.freeBytes, batch.buffer?.capacity);
    const run = read(recent);
    if (run !== undefined) assert.deepEqual(bodiesOf(run), bodiesOf(TEN).slice(0, run.count));
  });
}

/** A log's writer whose write of one batch is in progress. */
async function writing() {
  const pool = poisoningPool();
  const write = Promise.withResolvers<void>();
  const options = { clock: new SimClock(), logger: SILENT_LOGGER };
  const writer = new LogWriter(options, () => write.promise);
  const batch = framesOf(TEN, pool);
  writer.push({
    segment: new Segment({ fs: new SimFileSystem(makeRandom(1)), dir: "log" }, toOffset(0)),
    batch,
  });
  batch.buffer?.release();
  await settle();
  return { pool, write, writer, batch };
}

test("pending frames are not reused while a write reads them, even if they are trimmed", async () => {
  const { pool, write, writer, batch } = await writing();
  const dropped = writer.dropBefore(toOffset(10));
  await settle();
  assert.equal(pool.freeBytes, 0);
  write.resolve();
  await dropped;
  assert.equal(pool.freeBytes, batch.buffer?.capacity);
});

test("pending frames stay valid for a reader, and for the write of a discarded log", async () => {
  const read = await writing();
  const { bytes } = read.writer.pending.read(toOffset(0), MANY);
  read.write.resolve();
  await read.writer.writtenUpTo(toOffset(10));
  assert.deepEqual(bytes, framesOf(TEN).bytes);

  const discarded = await writing();
  void discarded.writer.close(true);
  await settle();
  assert.deepEqual(discarded.batch.bytes, framesOf(TEN).bytes);
});
