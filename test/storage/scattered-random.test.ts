// Goal: a read of a list of offsets returns what ordinary reads of these offsets do, and never a damaged record.
// Method: random appends in both forms, compactions, compressions, trims and flipped bytes, with caches of random sizes.

import assert from "node:assert/strict";
import { test } from "node:test";
import { poisoningPool } from "../../src/base/buffer-pool.ts";
import { KIB, MIB, toOffset } from "../../src/base/units.ts";
import { BatchCache } from "../../src/storage/batches/batch-cache.ts";
import { BlockCache } from "../../src/storage/block-cache.ts";
import { decodeFrames } from "../../src/storage/frame-run.ts";
import { Log } from "../../src/storage/log.ts";
import { type PackedRecords, RunBuilder } from "../../src/storage/run-builder.ts";
import { SimFileSystem } from "../../src/testing/sim-file-system.ts";
import { encodeRecords } from "../../src/topics/records/record.ts";
import { integerFrom, makeRandom, seedsFromEnv } from "../support/prng.ts";
import { appendBodies, checkedOptions, randomFormat, utf8 } from "./fixture.ts";

/** A frame of this size is left to the ordinary reads. */
const LARGE_BYTES = 300 * KIB;

const recordsOf = ({ bytes, starts, ends, offsets, appendTimesUs, count }: PackedRecords) =>
  Array.from({ length: count }, (_, at) => {
    const body = Buffer.from(bytes.subarray(starts[at], ends[at])).toString("latin1");
    return `${offsets[at]} ${appendTimesUs[at]} ${body}`;
  });

class RandomLog {
  readonly #random: () => number;
  readonly #fs: SimFileSystem;
  /** What an ordinary read has returned for each offset before any damage. */
  readonly #records = new Map<number, string[]>();
  #log!: Log;
  #isDamaged = false;
  doneCount = 0;

  constructor(seed: number) {
    this.#random = makeRandom(seed);
    this.#fs = new SimFileSystem(this.#random);
  }

  async run(): Promise<void> {
    const cacheBytes = this.#pick(0, 20 * KIB, MIB);
    const options = checkedOptions(this.#fs, {
      segmentRecordsMax: this.#pick(30, 400, 5_000),
      segmentBytesMax: 64 * MIB,
      batchCache: new BatchCache(this.#pick(0, MIB), poisoningPool()),
      blockCache: new BlockCache(() => cacheBytes),
    });
    this.#log = await Log.openAt(options, { segments: [] });
    const format = randomFormat(this.#random);
    for (let step = 0; step < 12; step += 1) {
      for (let left = 6; left > 0; left -= 1) {
        const bodies = Array.from({ length: this.#integer(1, 80) }, () => this.#body());
        appendBodies(this.#log, bodies, 2, format);
      }
      await this.#log.sync();
      const way = this.#random();
      if (way < 0.3) await this.#rewrite();
      else if (way < 0.4) await this.#log.trimBefore(toOffset(this.#log.nextOffset >> 2));
      await this.#readLists(4);
    }
    for (let offset: number = this.#log.firstOffset; offset < this.#log.nextOffset; offset += 1)
      await this.#expected(offset);
    this.#isDamaged = true;
    for (let left = 10; left > 0; left -= 1) {
      const [path, size] = this.#pick(...this.#fs.sizes());
      if (size > 0) this.#fs.corrupt(path, this.#integer(0, size - 1));
      await this.#readLists(3);
    }
    await this.#log.close();
  }

  #body(): Uint8Array {
    const size = this.#random() < 0.0005 ? LARGE_BYTES : this.#pick(0, 20, 100, 100, 100, 3_000);
    return encodeRecords([{ value: utf8(`${this.#random()}`.padEnd(size, "-")) }]).bytes;
  }

  async #rewrite(): Promise<void> {
    this.#log.roll();
    const [first, last = first] = this.#log.segments().slice(this.#integer(-5, -2), -1);
    assert.ok(first !== undefined && last !== undefined);
    const share = this.#pick(0, 0.1, 0.5, 0.97);
    const removed = new Set<number>();
    for (let offset: number = first.base; offset < last.nextOffset; offset += 1)
      if (this.#random() < share) removed.add(offset);
    await this.#log.rewrite(first.base, last.nextOffset, {
      isRemoved: (offset) => removed.has(offset),
      compresses: this.#random() < 0.5,
      pace: async () => {},
      mayReplace: () => true,
    });
    for (const offset of removed) this.#records.delete(offset);
  }

  async #readLists(count: number): Promise<void> {
    const lists = Array.from({ length: count }, () => {
      const { firstOffset, nextOffset } = this.#log;
      const gapMax = this.#pick(1, 5, 60, 700);
      const offsets = [this.#integer(Math.max(0, firstOffset - 20), nextOffset - 1)];
      for (
        let last = offsets[0] ?? 0;
        last < nextOffset && offsets.length < 400;
        offsets.push(last)
      )
        last += this.#integer(1, gapMax);
      return this.#random() < 0.5 ? offsets : offsets.slice(0, -1).reverse();
    });
    // The second round finds the caches filled.
    for (const _ of [1, 2]) await Promise.all(lists.map((offsets) => this.#readAll(offsets)));
  }

  async #readAll(all: readonly number[]): Promise<void> {
    const bytesMax = this.#pick(500, 20 * KIB, MIB, MIB);
    for (let offsets = all; offsets.length > 0;) {
      const into = new RunBuilder(offsets.length, bytesMax);
      const count = await this.#log.readScattered(offsets, into, this.#random() < 0.2);
      const expected: string[] = [];
      for (const offset of offsets.slice(0, count))
        expected.push(...(await this.#expected(offset)));
      const run = into.finish(0);
      assert.deepEqual(recordsOf(run), expected);
      assert.ok(run.count <= 1 || (run.ends.at(-1) ?? 0) <= bytesMax);
      if (count === 0) await this.#checkRefusal(offsets[0] ?? 0);
      this.doneCount += count;
      offsets = offsets.slice(Math.max(1, count));
    }
  }

  async #checkRefusal(offset: number): Promise<void> {
    if (this.#isDamaged || offset < this.#log.firstOffset || offset >= this.#log.nextOffset) return;
    const { first, end } = await this.#log.frameAt(toOffset(offset));
    const [frameBytes = 0] = await this.#log.diskBytesOf([{ first, end }]);
    assert.ok(frameBytes > 128 * KIB, `The sound offset ${offset} was not read`);
  }

  async #expected(offset: number): Promise<string[]> {
    let records = this.#records.get(offset);
    if (records === undefined) {
      const frames = await this.#log.readFrames(toOffset(offset), { bytesMax: 1, recordsMax: 1 });
      records = recordsOf(decodeFrames(frames));
      this.#records.set(offset, records);
    }
    return records;
  }

  #pick<T>(...values: readonly T[]): T {
    return values[this.#integer(0, values.length - 1)] ?? assert.fail();
  }

  #integer(min: number, max: number): number {
    return integerFrom(this.#random, min, max);
  }
}

for (const seed of seedsFromEnv(6)) {
  test(`scattered reads return what ordinary ones do (seed ${seed})`, async () => {
    const log = new RandomLog(seed);
    await log.run();
    assert.ok(log.doneCount > 1_000, `${log.doneCount} offsets were read`);
  });
}
