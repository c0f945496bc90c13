// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { concat, spansOf } from "../../src/base/bytes.ts";
import { toOffset } from "../../src/base/units.ts";
import { encodeBatch, encodeRun, hasBatch, hasRecord } from "../../src/storage/frame.ts";
import { Log } from "../../src/storage/log.ts";
import { expandRuns } from "../../src/storage/peer-frames.ts";
import { batchOfRuns, splitFrames } from "../../src/storage/stored-runs.ts";
import { SimFileSystem } from "../../src/testing/sim-file-system.ts";
import { collect } from "../support/in-process/api.ts";
import { makeRandom } from "../support/prng.ts";
import { checkedOptions, utf8 } from "./fixture.ts";

const MARK = { raftIndex: 2, appendTimeUs: 3, lastOfEntry: true };
const BILLION = 1e9;

function newLog(): Promise<Log> {
  const limits = { segmentRecordsMax: 100, segmentBytesMax: 100_000 };
  return Log.openAt(checkedOptions(new SimFileSystem(makeRandom(1)), limits), { segments: [] });
}

function recordAt(offset: number) {
  const records = spansOf([utf8("compressible ".repeat(50))]);
  return encodeBatch({ ...MARK, firstOffset: toOffset(offset), records });
}

/** That many removed records, followed by a record. */
function sparse(count: number) {
  const run = encodeRun({ ...MARK, offset: toOffset(0), count });
  return batchOfRuns(splitFrames(concat([run, recordAt(count).bytes]), 0));
}

function piecesOf(log: Log, firstOffset = 0, endOffset: number = log.nextOffset) {
  return log.stored({ firstOffset, endOffset });
}

async function framesOf(log: Log): Promise<Uint8Array[]> {
  return (await collect(piecesOf(log))).flatMap(({ frames }) => frames);
}

test("a copy that is interrupted within a billion removed records takes one more frame", async () => {
  const [original, copy] = [await newLog(), await newLog()];
  original.append(sparse(BILLION));
  for (const endOffset of [BILLION / 2, BILLION + 1]) {
    for await (const piece of piecesOf(original, copy.nextOffset, endOffset))
      copy.appendCopied(piece);
    await original.sync();
  }
  await copy.sync();
  assert.deepEqual((await framesOf(copy)).map(hasRecord), [false, false, true]);
  assert.deepEqual(await copy.read(toOffset(BILLION)), await original.read(toOffset(BILLION)));
  assert.equal(copy.segments().length, 1);
});

test("runs are not expanded in a segment that was cut back to nothing", async () => {
  const log = await newLog();
  const empty = log.extent();
  log.append(recordAt(0));
  await log.sync();
  await log.cutBack(empty);
  log.append(sparse(BILLION));
  await log.sync();
  assert.deepEqual((await framesOf(log)).map(hasRecord), [false, false, true]);
  assert.equal(log.nextOffset, BILLION + 1);
});

test("a copy for an older version has a frame for each offset, which the next copy joins again", async () => {
  const [original, old] = [await newLog(), await newLog()];
  original.append(sparse(50));
  for await (const piece of expandRuns(piecesOf(original))) {
    assert.equal(piece.frames.length, 51);
    old.appendCopied(piece);
  }
  assert.equal(old.segments()[0]?.generation, undefined);
  assert.deepEqual(await framesOf(old), await framesOf(original));
});

test("a damaged run is refused", async () => {
  const [original, copy] = [await newLog(), await newLog()];
  original.append(sparse(50));
  const [run = assert.fail()] = await framesOf(original);
  const frames = [run.with(-1, 51)];
  assert.throws(() => copy.appendCopied({ firstOffset: 0, frames }), { reason: "MESSAGE_INVALID" });
  assert.equal(copy.nextOffset, 0);
});

test("rewriting a copy with runs does not compress it", async () => {
  const log = await newLog();
  log.append(sparse(50));
  log.roll();
  const rewriting = { isRemoved: () => false, pace: async () => {}, mayReplace: () => true };
  await log.rewrite(toOffset(0), toOffset(51), rewriting);
  assert.deepEqual(
    (await framesOf(log)).map((data) => hasBatch(data)),
    [false, false],
  );
});

test("the size of a range is that of its frames and index entries, in either kind of segment", async () => {
  const log = await newLog();
  log.append(sparse(50));
  const recordBytes = recordAt(0).bytes.length + 16;
  const runBytes = log.diskBytes - recordBytes;
  log.roll();
  for (const offset of [51, 52, 53]) log.append(recordAt(offset));
  await log.sync();
  const ranges = [
    { first: 0, end: 50 },
    { first: 50, end: 53 },
    { first: 53, end: 54 },
  ];
  assert.deepEqual(await log.diskBytesOf(ranges), [runBytes, 3 * recordBytes, recordBytes]);
});
