import assert from "node:assert/strict";
import { poisoningPool } from "../../src/base/buffer-pool.ts";
import { spansOf } from "../../src/base/bytes.ts";
import { elementAt } from "../../src/base/errors.ts";
import { MIB, toOffset, toPosition } from "../../src/base/units.ts";
import type { FileSystem } from "../../src/platform/file-system.ts";
import { BatchCache } from "../../src/storage/batches/batch-cache.ts";
import { decodeBatchFrame } from "../../src/storage/batches/batch-frame.ts";
import { withField } from "../../src/storage/batches/supplement.ts";
import { BlockCache } from "../../src/storage/block-cache.ts";
import { decodeRecord, encodeBatch, encodeBatchFrame } from "../../src/storage/frame.ts";
import { Log } from "../../src/storage/log.ts";
import type { LogExtent, LogOptions } from "../../src/storage/log-types.ts";
import { expandFrames } from "../../src/storage/peer-frames.ts";
import { type PackedRecords, RunBuilder } from "../../src/storage/run-builder.ts";
import type { Removal } from "../../src/storage/segment-overwrite.ts";
import { encodeRecords } from "../../src/topics/records/record.ts";
import { integerFrom } from "../support/prng.ts";
import { keptBatch } from "../support/stored-batches.ts";
import { BATCHES, checkedOptions, utf8 } from "./fixture.ts";

/** How the records of a segment are stored. A kept batch is a Kafka producer's, and a marked one has a supplement too. */
export const LAYOUTS = ["dense", "sparse", "built", "kept", "marked"] as const;
export type Layout = (typeof LAYOUTS)[number];

/** The records of an entry. */
export const ENTRY_RECORDS = 12;

/** Each record by its offset: its append time and its bytes. */
export type Records = Map<number, string>;

export function optionsOf(fs: FileSystem, changes: Partial<LogOptions> = {}): LogOptions {
  return checkedOptions(fs, {
    batchCache: new BatchCache(MIB, poisoningPool()),
    blockCache: new BlockCache(() => MIB),
    ...changes,
  });
}

/** What the key, the value and the header of the record at `offset` contain. */
export function secretOf(offset: number): string {
  return `secret-${offset}-`;
}

/** Makes a log whose first segment has these entries. It is the open one, unless it is sparse. */
export async function fillLog(
  options: LogOptions,
  layout: Layout,
  random: () => number,
  entryCount = 4,
): Promise<{ log: Log; extent: LogExtent; records: Records }> {
  const log = await Log.openAt(options, { segments: [] });
  for (let entry = 0; entry < entryCount; entry += 1) {
    const mark = { raftIndex: 100 + 50 * entry, appendTimeUs: 1_000_000 + entry };
    const firstOffset = log.nextOffset;
    const given = Array.from({ length: ENTRY_RECORDS }, (_, at) => {
      const secret = secretOf(firstOffset + at);
      const noise = Array.from({ length: integerFrom(random, 40, 70) }, () =>
        random().toString(36),
      );
      return { key: secret, value: `${secret}${noise.join("")}${secret}` };
    });
    if (layout === "kept" || layout === "marked") {
      const last = { ...mark, lastOfEntry: true, offset: firstOffset };
      const { stored } = keptBatch(given, entry % 2 === 0);
      // The field `erases` with the value false.
      const marked = () => withField(stored, last, [{ index: 3 }], Uint8Array.of(0xa0, 0x6a, 0));
      log.append(encodeBatchFrame(last, layout === "kept" ? stored : marked()));
      continue;
    }
    const bodies = given.flatMap(({ key, value }) => {
      const one = encodeRecords([{ key: utf8(key), value: utf8(value) }]);
      return one.bytes.subarray(one.starts[0], one.ends[0]);
    });
    const frames = encodeBatch({ ...mark, firstOffset, records: spansOf(bodies) });
    log.append(layout === "built" ? BATCHES(frames) : frames);
  }
  if (layout === "sparse") {
    log.roll();
    const isRemoved = (offset: number) => offset % 7 < 2;
    await log.rewrite(toOffset(0), log.nextOffset, { ...removalOf([]), isRemoved });
  }
  const extent = await log.sync();
  await log.deleteReplaced(log.replaced);
  return { log, extent, records: await READERS.scan(log) };
}

export function removalOf(offsets: readonly number[], changes: Partial<Removal> = {}): Removal {
  const nextFrom = (from: number) => Math.min(...offsets.filter((offset) => offset >= from));
  return { removed: { nextFrom }, pace: async () => {}, mayReplace: () => true, ...changes };
}

export function without(records: Records, offsets: readonly number[]): Records {
  return new Map([...records].filter(([offset]) => !offsets.includes(offset)));
}

function describe(appendTimeUs: number | undefined, body: Uint8Array): string {
  return `${appendTimeUs} ${Buffer.from(body).toString("latin1")}`;
}

function addRun(records: Records, run: PackedRecords): void {
  for (let at = 0; at < run.count; at += 1) {
    const body = run.bytes.subarray(run.starts[at], run.ends[at]);
    records.set(elementAt(run.offsets, at), describe(run.appendTimesUs[at], body));
  }
}

function addFrame(records: Records, offset: number, data: Uint8Array): void {
  const { appendTimeUs, body, kind } = decodeRecord(data, toOffset(offset));
  if (kind === "record") records.set(offset, describe(appendTimeUs, body));
}

/** Each way to read all records of a log. */
export const READERS = {
  async scan(log: Log) {
    const records: Records = new Map();
    for await (const { offset, data } of log.scan(log.firstOffset)) addFrame(records, offset, data);
    return records;
  },
  async runs(log: Log) {
    const records: Records = new Map();
    for (let next = 0; next < log.nextOffset;) {
      const run = await log.readRun(toOffset(next), { bytesMax: 8_000, recordsMax: 5 });
      assert.ok(run !== undefined, `The frame at offset ${next} is damaged`);
      addRun(records, run);
      next = run.resumeOffset;
    }
    return records;
  },
  async scattered(log: Log) {
    const records: Records = new Map();
    for (let offset = 0; offset < log.nextOffset; offset += 1) {
      const one = new RunBuilder(1, MIB);
      // A batch may leave its cache during a read.
      const doneCount =
        (await log.readScattered([offset], one)) || (await log.readScattered([offset], one));
      assert.equal(doneCount, 1, `The frame at offset ${offset} is damaged`);
      addRun(records, one);
    }
    return records;
  },
  async batches(log: Log) {
    const records: Records = new Map();
    for (let next = 0; next < log.nextOffset;) {
      const { frames } = await log.readBatches(toOffset(next), {
        bytesMax: MIB,
        end: log.nextOffset,
      });
      for (const frame of frames) addRun(records, decodeBatchFrame(frame));
      if (frames.length === 0) addFrame(records, next, await log.read(toOffset(next)));
      next = frames.at(-1)?.endOffset ?? next + 1;
    }
    return records;
  },
  async copy(log: Log) {
    const records: Records = new Map();
    const pieces = log.stored({ firstOffset: 0, endOffset: log.nextOffset, bytesMax: 4_000 });
    for await (const { firstOffset, frames } of expandFrames(pieces))
      for (const [at, data] of frames.entries()) addFrame(records, firstOffset + at, data);
    return records;
  },
  async scrub(log: Log) {
    const records: Records = new Map();
    const found = await log.scrubFiles(toOffset(0), async (_, verified) => {
      const pieces = verified?.frames.map((data) => [data]) ?? [];
      let next = verified?.firstOffset ?? 0;
      for (const frames of pieces)
        for await (const piece of expandFrames([{ firstOffset: next, frames }]))
          for (const data of piece.frames) addFrame(records, next++, data);
    });
    assert.deepEqual([found.isComplete, found.damage], [true, undefined]);
    return records;
  },
};

/** A disk whose readers can see half of a write. */
export function tearingWrites(fs: FileSystem): FileSystem {
  const open: FileSystem["open"] = async (path, options) => {
    const file = await fs.open(path, options);
    return {
      ...file,
      async write(parts, at) {
        const bytes = Buffer.concat(parts);
        const half = bytes.length >> 1;
        await file.write([bytes.subarray(0, half)], at);
        await file.write([bytes.subarray(half)], toPosition(at + half));
      },
    };
  };
  return new Proxy(fs, {
    get: (target, name) => (name === "open" ? open : Reflect.get(target, name).bind(target)),
  });
}
