// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { Log } from "../../../src/storage/log.ts";
import { rebuildExtent } from "../../../src/topics/replica/rebuild.ts";
import { checkedOptions, DIR } from "../../storage/fixture.ts";
import { makeRandom } from "../../support/prng.ts";
import { appendRaw } from "../../support/raw-log.ts";
import { History, leftOf, Mirror } from "./mirror.ts";

const SMALL = { segmentBytesMax: 400, segmentRecordsMax: 5 };

test("the latest record of each key stays, with its offset", async () => {
  const history = new History();
  history.append([
    { key: "a", value: "1" },
    { key: "b", value: "1" },
    { key: "", value: "no key" },
    { key: "a", value: "2" },
    { key: "", value: "no key" },
    { key: "c", value: "1" },
    { key: "c", value: undefined },
    { key: "b", value: "2" },
    { key: "a", value: "3" },
  ]);
  const mirror = new Mirror(makeRandom(1), SMALL, 1_000);
  await mirror.open();
  mirror.apply(history);
  history.add({ kind: "compact", endOffset: 8, cleanOffset: 0, removedTombstonesEnd: 0 });
  mirror.apply(history);
  await mirror.compact();
  assert.deepEqual(await mirror.read(), [
    "2 =no key",
    "3 a=2",
    "4 =no key",
    "6 c=deleted",
    "7 b=2",
    "8 a=3",
  ]);
  history.add({ kind: "compact", endOffset: 8, cleanOffset: 8, removedTombstonesEnd: 0 });
  history.add({ kind: "compact", endOffset: 8, cleanOffset: 8, removedTombstonesEnd: 8 });
  mirror.apply(history);
  await mirror.compact();
  assert.deepEqual(await mirror.read(), ["2 =no key", "3 a=2", "4 =no key", "7 b=2", "8 a=3"]);
  assert.deepEqual(await mirror.read(), leftOf(history.written, mirror.replica.state.compaction));
  const { removedRecords, freedBytes, tombstoneCount } = mirror.replica.compactor.done;
  assert.deepEqual({ removedRecords, tombstoneCount }, { removedRecords: 4, tombstoneCount: 0 });
  assert(freedBytes > 0);
});

test("a compaction that makes the files of a copy larger frees nothing, and is saved", async () => {
  const history = new History();
  for (let count = 0; count < 50; count += 1) {
    history.append([{ key: `${Math.max(count, 1)}`, value: "x" }]);
  }
  history.add({ kind: "compact", endOffset: 49, cleanOffset: 0, removedTombstonesEnd: 0 });
  const source = new Mirror(makeRandom(2), SMALL, 1_000);
  const copy = new Mirror(makeRandom(3), { ...SMALL, segmentBytesMax: 100_000 }, 100_000);
  await source.open();
  await copy.open();
  source.apply(history);
  await source.compact();
  await copy.copyFrom(source, { expandsRuns: true });
  const { diskBytes } = copy.log;

  // Its segments are joined, and the one removed record becomes a run, which also stores its length.
  await copy.compact();
  assert(copy.log.diskBytes > diskBytes);
  await copy.restart(true);
  assert.deepEqual(await copy.read(), await source.read());
  const { removedRecords, freedBytes } = copy.replica.compactor.done;
  assert.deepEqual({ removedRecords, freedBytes }, { removedRecords: 1, freedBytes: 0 });
});

test("a replica and its copy say how much is removed, and how much is left to do until it is done", async () => {
  const history = new History();
  for (let count = 0; count < 40; count += 1) history.append([{ key: "a", value: "x" }]);
  const [source, copy] = [
    new Mirror(makeRandom(2), SMALL, 1_000),
    new Mirror(makeRandom(3), SMALL, 1_000),
  ];
  await source.open();
  await copy.open();
  source.apply(history);
  const { diskBytes } = source.log;
  history.add({ kind: "compact", endOffset: 39, cleanOffset: 0, removedTombstonesEnd: 0 });
  source.apply(history);
  assert.equal(source.replica.compaction?.pendingBytes, diskBytes);
  await source.compact();
  await copy.copyFrom(source);
  assert.equal(copy.replica.compaction?.pendingBytes, copy.log.diskBytes);
  await copy.compact();
  for (const { replica } of [source, copy]) {
    const { removedRecords, pendingBytes = diskBytes } = replica.compaction ?? {};
    assert.equal(removedRecords, 38);
    assert(pendingBytes < diskBytes / 10, `${pendingBytes}`);
  }
});

test("a full disk stops compaction, which goes on when there is room", async () => {
  const history = new History();
  for (let count = 0; count < 40; count += 1) {
    history.append([{ key: `${count % 3}`, value: "x".repeat(50) }]);
  }
  const mirror = new Mirror(makeRandom(1), SMALL, 1_000);
  await mirror.open();
  mirror.apply(history);
  history.add({ kind: "compact", endOffset: 39, cleanOffset: 0, removedTombstonesEnd: 0 });
  mirror.apply(history);
  await mirror.checkpoint();
  const names = [...mirror.fs.dump().keys()];
  const before = await mirror.read();
  mirror.fs.setCapacity(mirror.fs.usedBytes + 10);
  await assert.rejects(mirror.compact(), { reason: "DISK_FULL" });
  assert.deepEqual(await mirror.read(), before);
  assert.deepEqual([...mirror.fs.dump().keys()], names, "nothing is left of the attempt");
  mirror.fs.setCapacity(Number.POSITIVE_INFINITY);
  await mirror.compact();
  assert.deepEqual(await mirror.read(), leftOf(history.written, mirror.replica.state.compaction));
  assert.equal([...mirror.fs.dump().keys()].length, names.length, "the old files are gone");
  await mirror.restart(true);
  assert.deepEqual(await mirror.read(), leftOf(history.written, mirror.replica.state.compaction));
});

test("without its checkpoint a compacted log is found as it was", async () => {
  for (const endOffset of [20, 29]) {
    const history = new History();
    for (let count = 0; count < 30; count += 1)
      history.append([{ key: `${count % 3}`, value: "x" }]);
    const mirror = new Mirror(makeRandom(1), SMALL, 1_000);
    await mirror.open();
    mirror.apply(history);
    history.add({ kind: "compact", endOffset, cleanOffset: 0, removedTombstonesEnd: 0 });
    mirror.apply(history);
    await mirror.compact();
    const frames: string[] = [];
    for await (const { data } of mirror.log.scan(mirror.log.firstOffset)) frames.push(`${data}`);
    await mirror.log.close();
    const { extent, nextOffset, appliedIndex } = await rebuildExtent(mirror.fs, DIR, 100);
    assert.deepEqual([nextOffset, appliedIndex], [30, 31]);
    const log = await Log.openAt(checkedOptions(mirror.fs), extent);
    const found: string[] = [];
    for await (const { data } of log.scan(log.firstOffset)) found.push(`${data}`);
    assert.deepEqual(found, frames);
    assert.equal(appendRaw(log, [new Uint8Array(1)]), 30);
    await log.close();
  }
});
