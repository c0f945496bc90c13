// @tiers ci release

// Goal: a log returns the same frames and records whichever of them it stores in batch frames.
// Method: random appends of both forms, compressions, compactions, restarts and copies are compared with a list of frames.

import assert from "node:assert/strict";
import { test } from "node:test";
import { poisoningPool } from "../../../src/base/buffer-pool.ts";
import { spansOf } from "../../../src/base/bytes.ts";
import { toOffset } from "../../../src/base/units.ts";
import { crc32 } from "../../../src/platform/crc32.ts";
import { BatchCache } from "../../../src/storage/batches/batch-cache.ts";
import type { StoredBatch } from "../../../src/storage/batches/stored-batch.ts";
import {
  decodeRecord,
  encodeBatch,
  encodeBatchFrame,
  encodeBatchHead,
  hasRecord,
} from "../../../src/storage/frame.ts";
import { Log } from "../../../src/storage/log.ts";
import type { LogOptions } from "../../../src/storage/log-types.ts";
import { expandFrames, toPeerFrames } from "../../../src/storage/peer-frames.ts";
import { WriteBuffer } from "../../../src/storage/write-buffer.ts";
import { SimClock } from "../../../src/testing/sim-clock.ts";
import { SimFileSystem } from "../../../src/testing/sim-file-system.ts";
import { encodeRecords } from "../../../src/topics/records/record.ts";
import { collect } from "../../support/in-process/api.ts";
import { integerFrom, makeRandom, seedsFromEnv } from "../../support/prng.ts";
import { keptBatch } from "../../support/stored-batches.ts";
import { isAtLeast } from "../../support/tier.ts";
import {
  allData,
  appendBodies,
  BATCHES,
  checkedOptions,
  names,
  ORDINARY,
  utf8,
} from "../fixture.ts";

class Twin {
  readonly #random: () => number;
  readonly #pool = poisoningPool();
  /** The data of each offset's frame; undefined if it was removed. */
  readonly #frames: (Uint8Array | undefined)[] = [];
  #options: LogOptions;
  #log!: Log;
  batchReads = 0;

  constructor(seed: number) {
    this.#random = makeRandom(seed);
    this.#options = this.#newOptions();
  }

  #newOptions(): LogOptions {
    return checkedOptions(new SimFileSystem(this.#random), {
      segmentRecordsMax: this.#integer(20, 1_500),
      batchCache: new BatchCache(this.#integer(0, 40_000), this.#pool),
    });
  }

  async run(): Promise<void> {
    this.#log = await Log.openAt(this.#options, { segments: [] });
    for (let step = 0; step < 40; step += 1) {
      const first = this.#log.nextOffset;
      for (let left = this.#integer(1, 3); left > 0; left -= 1) this.#append();
      // These reads begin before the frames are written.
      await Promise.all([
        this.#read(first),
        this.#read(this.#integer(first, this.#frames.length - 1)),
      ]);
      const way = this.#random();
      if (way < 0.15) await this.#rewrite();
      else if (way < 0.2) await this.#restart();
      else if (way < 0.27) await this.#copy();
      for (let left = 3; left > 0; left -= 1)
        await this.#read(this.#integer(0, this.#frames.length - 1));
    }
    await this.#restart();
    this.#compare(0, await allData(this.#log), this.#frames.length);
    this.#compare(0, await allData(await Log.openReadOnly(this.#options)), this.#frames.length);
  }

  #append(): void {
    const offset = this.#log.nextOffset;
    const mark = {
      raftIndex: this.#integer(0, 300),
      appendTimeUs:
        this.#random() < 0.1 ? Number.MAX_SAFE_INTEGER : 1.7e15 + this.#integer(0, 9_999),
      lastOfEntry: this.#random() < 0.8,
    };
    const count = this.#integer(1, 40);
    const values = Array.from({ length: count }, (_, at) =>
      `${offset + at}`.padEnd(5_000 / count, "-"),
    );
    const kept = this.#random() < 0.4 ? keptBatch(values, this.#random() < 0.7) : undefined;
    const records = kept?.records ?? spansOf(values.map(() => this.#record()));
    const plain = encodeBatch({
      ...mark,
      firstOffset: offset,
      records,
      isContinued: !mark.lastOfEntry,
    });
    this.#frames.push(
      ...toPeerFrames({ bytes: plain.bytes, ends: [...plain.ends], first: offset }).frames,
    );
    const frame = kept && this.#frameOf({ ...mark, offset }, kept.stored);
    this.#log.append(frame ?? plain);
    frame?.buffer?.release();
  }

  /** A copy of the batch, or a head that refers to it. */
  #frameOf(mark: Parameters<typeof encodeBatchFrame>[0], { bytes, count }: StoredBatch) {
    if (count % 2 === 0) return encodeBatchFrame(mark, { bytes }, this.#pool);
    const buffer = this.#pool.take(bytes.length) ?? assert.fail();
    buffer.bytes.set(bytes);
    return { ...encodeBatchHead(mark, { bytes: buffer.bytes, count }, crc32(bytes)), buffer };
  }

  /** Valid fields in any order, with microseconds and unknown fields, or bytes that are no record at all. */
  #record(): Uint8Array {
    const value = utf8("value ".repeat(this.#random() < 0.003 ? 15_000 : this.#integer(0, 20)));
    const fields = [
      encodeRecords([{ key: utf8(`key ${this.#integer(0, 9)}`), value }]).bytes,
      encodeRecords([{ label: "header" }]).bytes,
      Uint8Array.of(0x20, 0x81, 0x82, this.#integer(1, 127)),
      encodeRecords([{ isTombstone: true }]).bytes,
      Uint8Array.from({ length: this.#integer(0, 9) }, () => this.#integer(0, 255)),
    ].filter((_, at) => this.#random() < (at === 0 ? 0.9 : 0.2));
    return Buffer.concat(this.#random() < 0.1 ? fields.reverse() : fields);
  }

  async #rewrite(): Promise<void> {
    this.#log.roll();
    const closed = this.#log.segments().slice(0, -1);
    const [first, last = first] = closed.slice(this.#integer(0, closed.length - 1));
    assert.ok(first !== undefined && last !== undefined);
    const share = [0, 0.01, 0.5, 0.97][this.#integer(0, 3)] ?? 0;
    for (let offset: number = first.base; offset < last.nextOffset; offset += 1)
      if (this.#random() < share) this.#frames[offset] = undefined;
    await this.#log.rewrite(first.base, last.nextOffset, {
      isRemoved: (offset) => this.#frames[offset] === undefined,
      compresses: this.#random() < 0.7,
      pace: async () => {},
      mayReplace: () => true,
    });
  }

  async #restart(): Promise<void> {
    const { diskBytes } = this.#log;
    const extent = await this.#log.sync();
    await this.#log.close();
    this.#log = await Log.openAt(this.#options, extent);
    const files = [...(this.#options.fs as SimFileSystem).dump().values()];
    assert.equal(
      files.reduce((sum, { length }) => sum + length, 0),
      diskBytes,
    );
  }

  /** Continues with a replica whose copy was interrupted once. */
  async #copy(): Promise<void> {
    this.#options = this.#newOptions();
    const copy = await Log.openAt(this.#options, { segments: [] });
    for (const endOffset of [this.#integer(0, this.#frames.length), this.#frames.length]) {
      const range = {
        firstOffset: copy.nextOffset,
        endOffset,
        bytesMax: this.#integer(2_000, 50_000),
      };
      for await (const piece of this.#log.stored(range)) copy.appendCopied(piece);
      assert.equal(copy.nextOffset, endOffset);
    }
    const original = this.#log;
    this.#log = copy;
    // This read begins before the last frames are written.
    await this.#read(this.#integer(0, this.#frames.length - 1));
    await original.close();
  }

  async #read(offset: number): Promise<void> {
    const from = toOffset(offset);
    const end = toOffset(Math.min(this.#frames.length, from + this.#integer(1, 200)));
    const recordsMax = Math.min(end - from, this.#integer(1, 200));
    const limits = {
      bytesMax: 2 ** this.#integer(0, 18),
      recordsMax,
      end,
      givesBack: this.#random() < 0.5,
    };
    const log = this.#log;
    const [range, run, batches] = await Promise.all([
      log.readFrames(from, limits),
      log.readRun(from, limits),
      log.readBatches(from, limits),
    ]);
    assert.ok(range.ends.length > 0 && range.ends.length <= recordsMax);
    assert.ok(range.ends.length === 1 || range.bytes.length <= limits.bytesMax);
    this.#compare(from, toPeerFrames(range).frames, range.ends.length);

    if (run !== undefined) {
      assert.ok(run.resumeOffset > from && run.resumeOffset <= end && run.count <= recordsMax);
      const expected = this.#frames
        .slice(from, run.resumeOffset)
        .flatMap((data, at) => (data ? [decodeRecord(data, toOffset(from + at))] : []));
      assert.equal(run.count, expected.length);
      for (const [at, record] of expected.entries()) {
        assert.ok(
          run.offsets[at] === record.offset && run.appendTimesUs[at] === record.appendTimeUs,
        );
        assert.equal(
          Buffer.compare(run.bytes.subarray(run.starts[at], run.ends[at]), record.body),
          0,
        );
      }
      assert.ok(
        run.count <= 1 ||
          expected.reduce((sum, { body }) => sum + body.length, 0) <= limits.bytesMax,
      );
      run.giveBack?.();
    }

    let next = offset;
    for (const frame of batches.frames) {
      assert.ok(frame.firstOffset === next && frame.endOffset <= end);
      next = frame.endOffset;
      this.batchReads += 1;
    }
    assert.ok(
      Buffer.concat(batches.frames.flatMap(({ parts }) => parts)).length <= limits.bytesMax,
    );
    assert.ok((batches.retryOffset ?? end) > from);
    batches.giveBack?.();

    const pieces = await collect(expandFrames(log.stored({ firstOffset: from, endOffset: end })));
    this.#compare(
      from,
      pieces.flatMap(({ frames }) => frames),
      end - from,
    );
  }

  #compare(first: number, frames: readonly Uint8Array[], count: number): void {
    assert.equal(frames.length, count);
    for (const [at, data] of frames.entries()) {
      const expected = this.#frames[first + at];
      const isSame =
        expected === undefined ? !hasRecord(data) : Buffer.compare(data, expected) === 0;
      if (!isSame) assert.fail(`The frame at offset ${first + at} differs`);
    }
  }

  #integer(min: number, max: number): number {
    return integerFrom(this.#random, min, max);
  }
}

for (const seed of seedsFromEnv(isAtLeast("release") ? 12 : 4)) {
  test(`a log with batch frames reads like one without (seed ${seed})`, async () => {
    const twin = new Twin(seed);
    await twin.run();
    assert.ok(twin.batchReads > 0);
  });
}

test("the records after a trim inside a batch move to a new segment, whether they are written or not", async () => {
  const clock = new SimClock();
  const options = checkedOptions(new SimFileSystem(makeRandom(1)), {
    writeBuffer: new WriteBuffer(clock, 1_000, 100_000),
    clock,
  });
  const log = await Log.openAt(options, { segments: [] });
  const bodies = ["a", "b", "c", "d"].map(utf8);
  const write = () => clock.advance(1_000);
  appendBodies(log, bodies, 2, BATCHES);
  await write();
  for (const format of [BATCHES, ORDINARY]) appendBodies(log, bodies, 3, format);
  const all = await allData(log);
  assert.equal(await log.splitAt(toOffset(3), 100), false);
  assert.equal(await log.splitAt(toOffset(3), 1_000), true);
  await write();
  assert.deepEqual(await allData(await Log.openReadOnly(options)), all);
  await log.trimBefore(toOffset(3));
  assert.deepEqual(await allData(log), all.slice(3));
  assert.equal((await names(options.fs)).length, 2);
});
