import assert from "node:assert/strict";
import { test } from "node:test";
import { create, toBinary } from "@bufbuild/protobuf";
import { encodeText, spansOf } from "../../../src/base/bytes.ts";
import { ERASE_ON } from "../../../src/base/setting-definitions.ts";
import { KIB, MIB } from "../../../src/base/units.ts";
import { RecordSchema } from "../../../src/gen/proglog/v1/record_pb.ts";
import { diskFull } from "../../../src/storage/errors.ts";
import { copyOf } from "../../../src/topics/delays/copies.ts";
import { NOT_BEFORE_HEADER } from "../../../src/topics/records/server-headers.ts";
import { makeRandom, seedsFromEnv } from "../../support/prng.ts";
import { History, Mirror, plainHost } from "./mirror.ts";
import { RemovingHistory, recordsInFiles } from "./removing-history.ts";

// Goal: the cleaner changes each segment once, and an erasure costs what it erases.

const SMALL = { segmentBytesMax: 4 * KIB, segmentRecordsMax: 1_000 };

const COMPACTED = { compaction: 1, conflictWindowRecords: 1 };

function erasingHistory(): History {
  const history = new History();
  history.add({ kind: "settings", changes: { eraseDeletedKeys: ERASE_ON }, cleared: [] });
  return history;
}

function erase(history: History, keys: readonly string[]): void {
  history.append(keys.map((key) => ({ key, value: undefined })));
  history.add({ kind: "erase-keys", endOffset: history.state.nextOffset });
}

async function open(history: History, limits = SMALL, keyBytesMax = MIB): Promise<Mirror> {
  const mirror = new Mirror(makeRandom(1), limits, keyBytesMax);
  await mirror.open();
  mirror.apply(history);
  await mirror.checkpoint();
  return mirror;
}

const keysOf = (count: number) => Array.from({ length: count }, (_, at) => `key ${at}`);

test("a segment is rewritten once for compaction and for more deleted keys than fit into memory", async (t) => {
  const history = erasingHistory();
  history.add({ kind: "settings", changes: COMPACTED, cleared: [] });
  const keys = keysOf(400);
  for (const key of keys) history.append([key, "counter"].map((key) => ({ key, value: "value" })));
  const endOffset = history.state.nextOffset;
  erase(
    history,
    keys.map((_, at) => `key ${(at * 7) % 400}`),
  );
  history.add({ kind: "compact", endOffset, cleanOffset: 0, removedTombstonesEnd: 0 });
  const mirror = await open(history, SMALL, 8 * KIB);
  mirror.featureLevel = 25;
  const rewrite = t.mock.method(mirror.log, "rewrite");
  await mirror.compact({ segmentBytesMax: 0 });
  const bases = rewrite.mock.calls.map(({ arguments: [base] }) => base);
  assert.ok(bases.length > 5);
  assert.deepEqual(bases, [...new Set(bases)]);
  assert.equal((await recordsInFiles(mirror)).length, 401);
});

test("the work for more deleted keys than fit into memory grows linearly", async () => {
  const bytesPerKey = async (count: number) => {
    const history = erasingHistory();
    const keys = keysOf(2 * count);
    history.append(keys.map((key) => ({ key, value: "-".repeat(100) })));
    erase(
      history,
      keys.filter((_, at) => at % 2 === 0),
    );
    const mirror = await open(history, { ...SMALL, segmentBytesMax: MIB }, 8 * KIB);
    let bytes = 0;
    const pace = async (more: number) => {
      bytes += more;
    };
    await mirror.compact({ pace });
    assert.equal((await recordsInFiles(mirror)).length, 2 * count);
    return bytes / count;
  };
  const [few, many] = [await bytesPerKey(500), await bytesPerKey(2_000)];
  assert.ok(many < 1.25 * few, `${few} and ${many} bytes for each key`);
});

test("small erasures read little, rewrite nothing, and leave the open segment open", async (t) => {
  const history = erasingHistory();
  const value = "-".repeat(4 * KIB);
  for (let round = 0; round < 4; round += 1)
    for (const key of keysOf(250)) history.append([{ key, value }]);
  const mirror = await open(history, { ...SMALL, segmentBytesMax: MIB });
  const segments = mirror.log.segments().map(({ base }) => base);
  const rewrite = t.mock.method(mirror.log, "rewrite");
  const host = plainHost(mirror.fs, () => mirror.checkpoint());
  for (const key of ["key 7", "key 248", "key 249"]) {
    erase(history, [key]);
    mirror.apply(history);
    let bytes = 0;
    const pace = async (more: number) => {
      bytes += more;
    };
    assert.equal(await mirror.replica.cleaner.pass({ ...host, pace }, true), true);
    assert.equal(mirror.replica.cleaner.isDue, false);
    assert.ok(bytes < mirror.log.diskBytes / 10, `${bytes} bytes`);
  }
  assert.equal(rewrite.mock.callCount(), 0);
  assert.deepEqual(
    mirror.log.segments().map(({ base }) => base),
    segments,
  );
  assert.equal((await recordsInFiles(mirror)).length, 1_000 - 3 * 4 + 3);
});

/** It ends with the copies of two trimmed delayed records, of the keys "ann" and "bob". */
function delayingHistory(beforeCopies = (_history: History) => {}): History {
  const history = erasingHistory();
  const headers = [{ name: NOT_BEFORE_HEADER, value: encodeText("4000000000000000") }];
  const bodies = ["ann", "bob"].map((key) =>
    toBinary(RecordSchema, create(RecordSchema, { key: encodeText(key), headers })),
  );
  const dueTimes = bodies.map((_, index) => ({ index, dueUs: 4e15 }));
  history.add({
    kind: "append",
    records: spansOf(bodies),
    annotations: { isStamped: true, owner: 7, ids: [], dueTimes },
    expectedNextOffset: undefined,
    producer: undefined,
    fencingToken: undefined,
  });
  for (const key of keysOf(250)) history.append([{ key, value: "-".repeat(4 * KIB) }]);
  beforeCopies(history);
  const copies = bodies.map((body, offset) => copyOf(body, offset));
  history.add({ kind: "release", seenOffset: history.state.nextOffset, lost: [], copies });
  history.add({ kind: "trim", beforeOffset: 2 });
  return history;
}

test("a spilled tombstone erases the later copy of an earlier delayed record", async () => {
  const history = delayingHistory((one) => one.append([{ key: "ann", value: undefined }]));
  erase(history, keysOf(20));
  const mirror = await open(history, { ...SMALL, segmentBytesMax: MIB }, 200);
  await mirror.compact();
  const offsets = (await recordsInFiles(mirror, 252)).map((one) => Number.parseInt(one, 10));
  assert.deepEqual(offsets.slice(0, 3), [252, 254, 255]);
});

test("a small erasure finds the copies of trimmed delayed records without a scan", async () => {
  const history = delayingHistory();
  erase(history, ["ann"]);
  const mirror = await open(history, { ...SMALL, segmentBytesMax: MIB });
  const host = plainHost(mirror.fs, () => mirror.checkpoint());
  assert.equal(await mirror.replica.cleaner.pass(host, true), true);
  const offsets = (await recordsInFiles(mirror, 252)).map((one) => Number.parseInt(one, 10));
  assert.deepEqual(offsets, [253, 254]);
});

test("segments that erasures have emptied are joined, so they do not accumulate", async () => {
  const history = erasingHistory();
  const mirror = await open(history);
  for (let round = 0; round < 40; round += 1) {
    history.append([{ key: `kept ${round}`, value: "1" }]);
    history.append([{ key: "code", value: "-".repeat(5 * KIB) }]);
    erase(history, ["code"]);
    mirror.apply(history);
    if (round % 20 === 19) await mirror.compact();
  }
  const records = await recordsInFiles(mirror);
  assert.equal(records.length, 41);
  assert.ok(mirror.log.segments().length < 16, `${mirror.log.segments().length} segments`);
  await mirror.restart(true);
  assert.deepEqual(await recordsInFiles(mirror), records);
});

test("without room for a rewrite, records are erased in place, and their space is freed later", async () => {
  const history = erasingHistory();
  const value = "-".repeat(500);
  for (const key of keysOf(100)) history.append([{ key, value }]);
  erase(
    history,
    keysOf(100).filter((_, at) => at % 8 > 0),
  );
  const mirror = await open(history);
  const { diskBytes } = mirror.log;
  const refuse = () => Promise.reject(diskFull("rewrite a segment"));
  const host = plainHost(mirror.fs, () => mirror.checkpoint());
  await mirror.replica.cleaner.pass({ ...host, requireRoom: refuse, withRoom: refuse });
  const left = await recordsInFiles(mirror);
  assert.deepEqual([left.length, mirror.log.diskBytes], [100, diskBytes]);
  await mirror.compact();
  assert.deepEqual(await recordsInFiles(mirror), left);
  assert.ok(mirror.log.diskBytes < diskBytes / 2);
});

test("a compaction that has no room does not hold up an erasure", async () => {
  const history = erasingHistory();
  history.add({ kind: "settings", changes: COMPACTED, cleared: [] });
  for (const key of [...keysOf(100), "key 1", "key 2"]) history.append([{ key, value: "value" }]);
  history.add({ kind: "compact", endOffset: 101, cleanOffset: 0, removedTombstonesEnd: 0 });
  erase(history, ["key 0"]);
  const mirror = await open(history);
  const refuse = () => Promise.reject(diskFull("rewrite a segment"));
  const compact = () => mirror.compact({ requireRoom: refuse, withRoom: refuse });
  await assert.rejects(compact(), { reason: "DISK_FULL" });
  await assert.rejects(compact(), { reason: "DISK_FULL" });
  const { compactor, keyEraser } = mirror.replica;
  assert.deepEqual([keyEraser.isDue, compactor.isDue], [false, true]);
});

test("a new replica erases only what the sender of its copy had not erased", async (t) => {
  const history = erasingHistory();
  for (const key of keysOf(100)) history.append([{ key, value: "value" }]);
  erase(history, ["key 1"]);
  const source = await open(history);
  await source.compact();
  const copy = async () => {
    const mirror = await open(new History());
    await mirror.copyFrom(source);
    const { keysErasedOffset = 0 } = mirror.replica.compactor.done;
    await mirror.restart(true);
    assert.equal(mirror.replica.savedKeysErasedOffset, keysErasedOffset);
    await mirror.compact();
    return [keysErasedOffset, (await recordsInFiles(mirror)).length];
  };
  assert.deepEqual(await copy(), [101, 100]);

  erase(history, ["key 2"]);
  source.apply(history);
  assert.deepEqual(await copy(), [101, 100]);

  // Version 0.22.0 sends only the frames.
  t.mock.method(source.replica, "stored", source.log.stored.bind(source.log));
  assert.deepEqual(await copy(), [0, 100]);
});

for (const seed of seedsFromEnv(20)) {
  test(`passes that a power cut interrupts remove the same records in the end (seed ${seed})`, async () => {
    const random = makeRandom(seed);
    const history = new RemovingHistory(random);
    const [steady, cut] = [await open(history), await open(history, SMALL, 400)];
    const stopped = new Error("The power is cut");
    for (let round = 0; round < 5; round += 1) {
      history.addRound();
      steady.apply(history);
      await steady.compact();
      for (let steps = 1 + Math.floor(4 * random()); ; steps *= 2) {
        cut.apply(history);
        let left = steps;
        const pace = async () => {
          left -= 1;
          if (left < 0) throw stopped;
        };
        const failure = await cut.compact({ pace }).catch((error: unknown) => error);
        if (failure === undefined) break;
        assert.equal(failure, stopped);
        await cut.restart(true);
      }
      const { startOffset } = history.state;
      assert.deepEqual(
        await recordsInFiles(cut, startOffset),
        await recordsInFiles(steady, startOffset),
      );
    }
  });
}
