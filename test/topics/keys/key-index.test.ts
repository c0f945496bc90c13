// @tiers fast ci release
// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { create, toBinary } from "@bufbuild/protobuf";
import { EMPTY_BYTES, spansOf } from "../../../src/base/bytes.ts";
import { MIB } from "../../../src/base/units.ts";
import { RecordSchema } from "../../../src/gen/proglog/v1/record_pb.ts";
import type { FileSystem } from "../../../src/platform/file-system.ts";
import { NO_BLOCK_CACHE } from "../../../src/storage/block-cache.ts";
import { Selection } from "../../../src/storage/sorted-runs/selection.ts";
import { SortedRun } from "../../../src/storage/sorted-runs/sorted-run.ts";
import { SimFileSystem } from "../../../src/testing/sim-file-system.ts";
import { recordsOfKey, tombstonesOfKey } from "../../../src/topics/keys/key-format.ts";
import { ALWAYS_WAIT, UNKNOWN } from "../../../src/topics/keys/key-query.ts";
import { OrderedKeys } from "../../../src/topics/keys/ordered-keys.ts";
import type { KeySelector } from "../../../src/topics/records/reads.ts";
import type { TransactionCommand } from "../../../src/topics/transactions/commands.ts";
import { flipBit, readFile } from "../../storage/fixture.ts";
import { makeRandom, seedsFromEnv } from "../../support/prng.ts";
import { isAtLeast, shareOfTier } from "../../support/tier.ts";
import { clean, plainHost } from "../cleanup/mirror.ts";
import { KeyedTopic } from "./keyed-topic.ts";
import { integersFrom } from "./support.ts";

interface Written {
  readonly key: string;
  readonly isTombstone?: boolean;
}

const encode = (records: readonly Written[]) =>
  spansOf(
    records.map(({ key, isTombstone: deletion = false }) =>
      toBinary(RecordSchema, create(RecordSchema, { key: Buffer.from(key), deletion })),
    ),
  );

const keyFiles = async (fs: FileSystem) =>
  (await fs.list("log")).filter((name) => name.endsWith(".keys")).map((name) => `log/${name}`);

async function readBack(topic: KeyedTopic, selector: KeySelector, before: number, max: number) {
  const found: number[] = [];
  for (let at = before; at > 0;) {
    const run = await topic.select(selector).readBack(at, { recordsMax: max, bytesMax: MIB });
    found.push(...run.offsets);
    at = run.resumeOffset;
  }
  return found;
}

const list = (topic: KeyedTopic, prefix: string, max: number, end = topic.status().nextOffset) =>
  readBack(topic, { key: Buffer.from(prefix), isPrefix: true, latestBefore: end }, end, max);

function walkOf(topic: KeyedTopic, prefix: string, after = "", end = topic.status().nextOffset) {
  const bounds = { after: Buffer.from(after), until: EMPTY_BYTES };
  const query = { key: Buffer.from(prefix), isPrefix: true, latestBefore: end, ...bounds };
  const walk = new OrderedKeys(topic.replica, query);
  return async (max: number, bytesMax = MIB) => {
    const step = await walk.next(max, bytesMax, ALWAYS_WAIT);
    assert.ok(step !== UNKNOWN);
    const through = step.through && Buffer.from(step.through).toString();
    return { offsets: step.records.map(({ offsets }) => offsets[0] ?? -1), through };
  };
}

async function isInFiles(fs: FileSystem, key: string): Promise<boolean> {
  const selection = new Selection(0, Number.POSITIVE_INFINITY, 1, true);
  for (const path of await keyFiles(fs)) {
    const run = await SortedRun.open(await fs.open(path, { mode: "read" }), NO_BLOCK_CACHE);
    for (const rangeOf of [recordsOfKey, tombstonesOfKey])
      await run.select(rangeOf(Buffer.from(key)), selection);
    await run.close();
  }
  return selection.finish().length > 0;
}

for (const seed of shareOfTier(seedsFromEnv(isAtLeast("release") ? 60 : 12), 3)) {
  test(`the key index agrees with a map of the committed records (SEED=${seed})`, async () => {
    const random = integersFrom(seed);
    const pick = <T>(items: readonly T[]) => items[random(items.length)] as T;
    let fs = new SimFileSystem(makeRandom(seed));
    const options = {
      fileRecords: pick([4, 4, 16, 200]),
      bufferBytesMax: [undefined, 200, 1_500, 5_000][seed % 4],
      keyBytesMax: [0, 30_000, 5_000_000][seed % 3] ?? 0,
    };
    let topic = await KeyedTopic.open(fs, options);
    const host = () => plainHost(fs, async () => void (await topic.save()));
    const transact = (command: TransactionCommand) => topic.apply({ kind: "transaction", command });
    const stem = pick(["", "", "long/".repeat(47)]);
    const depth = pick([2, 5, 9]);
    const someKey = () =>
      stem + Array.from({ length: 1 + random(depth) }, () => pick(["a", "b", "/"])).join("");

    const committed = new Map<number, Written>();
    const everUsed = new Set<string>();
    let open: { number: number; records: Map<number, Written> } | undefined;
    let end = 0;
    const sorted = () => [...committed].sort(([one], [other]) => one - other);

    const append = (isOpen: boolean) => {
      const records = Array.from({ length: 1 + random(70) }, () =>
        random(12) === 0 ? { key: "" } : { key: someKey(), isTombstone: random(6) === 0 },
      );
      const opening = open ? undefined : { owner: "", producer: undefined, seenEndedCount: 0 };
      if (isOpen) open ??= { number: end + 1, records: new Map() };
      const key = { coordinatorId: 1, number: open?.number ?? 0 };
      topic.appendRecords(encode(records), isOpen ? { key, opening } : undefined);
      for (const record of records) {
        (isOpen && open ? open.records : committed).set(end, record);
        everUsed.add(record.key);
        end += 1;
      }
      assert.equal(topic.status().logEndOffset, end);
    };

    const decide = (isCommitted: boolean) => {
      if (open === undefined) return;
      transact({ kind: "end", key: { coordinatorId: 1, number: open.number }, isCommitted });
      if (isCommitted) for (const entry of open.records) committed.set(...entry);
      open = undefined;
    };

    const check = async () => {
      const { firstOffset, nextOffset } = topic.status();
      const before =
        random(2) === 0 ? nextOffset : firstOffset + random(nextOffset - firstOffset + 1);
      const [key, isPrefix, max] = [someKey(), random(2) === 0, pick([1, 5, 1_000])];
      const visible = sorted().filter(([offset]) => offset < before);
      const matching = visible
        .filter(([, one]) => (isPrefix ? one.key.startsWith(key) : one.key === key))
        .map(([offset]) => offset);
      const selector = { key: Buffer.from(key), isPrefix };
      assert.deepEqual(await readBack(topic, selector, before, max), matching.toReversed());
      const forwards: number[] = [];
      for (let at = firstOffset; at < before;) {
        const limits = { recordsMax: max, bytesMax: MIB, endOffset: before };
        const run = await topic.select(selector).readRun(at, limits);
        forwards.push(...run.offsets);
        at = run.resumeOffset;
      }
      assert.deepEqual(forwards, matching);

      // A list as of an offset that compaction has passed is refused.
      const prefix = key.slice(0, random(2) * random(key.length + 1));
      const latest = new Map(visible.map((entry) => [entry[1].key, entry]));
      const live = [...latest.values()]
        .filter(([, one]) => one.key !== "" && one.key.startsWith(prefix) && !one.isTombstone)
        .map(([offset]) => offset);
      if (before >= topic.replica.state.compaction.endOffset) {
        live.sort((one, other) => other - one);
        assert.deepEqual(await list(topic, prefix, Math.max(5, max), before), live);
        const next = walkOf(topic, prefix, "", before);
        const left = new Set(live);
        for (let through: string | undefined = ""; through !== undefined;) {
          const step = await next(Math.max(20, max), max === 1 ? 200 : MIB);
          for (const offset of step.offsets) assert.ok(left.delete(offset));
          ({ through } = step);
          for (const offset of left)
            assert.ok(through !== undefined && (committed.get(offset)?.key ?? "") > through);
        }
      }

      const { tombstones } = topic.replica;
      const deletions = sorted().filter(([, one]) => one.isTombstone);
      const last = deletions.findLast(([, one]) => one.key === key)?.[0];
      assert.equal(await tombstones.lastOf(Buffer.from(key), { from: 0, before: end }), last);
      const from = topic.replica.state.gapEnd;
      assert.deepEqual(
        await tombstones.list({ from, before: nextOffset }, end + 1, ALWAYS_WAIT),
        deletions.map(([offset]) => offset).filter((one) => one >= from && one < nextOffset),
      );
    };

    const trim = async () => {
      const { firstOffset, nextOffset } = topic.status();
      const first = firstOffset + random(Math.ceil((nextOffset - firstOffset) / 3) + 1);
      await topic.trim(first);
      for (const offset of committed.keys()) if (offset < first) committed.delete(offset);
    };

    /** The second compaction removes the tombstones. */
    const compact = async () => {
      decide(random(2) === 0);
      await topic.compact();
      const latest = new Map(sorted().map(([offset, { key }]) => [key, offset]));
      const removedTombstonesEnd = random(2) * end;
      for (const before of [0, removedTombstonesEnd])
        topic.apply({
          kind: "compact",
          endOffset: end,
          cleanOffset: end,
          removedTombstonesEnd: before,
        });
      await clean(topic.replica, host());
      for (const [offset, { key, isTombstone }] of committed)
        if (
          key !== "" &&
          (latest.get(key) !== offset || (isTombstone && offset < removedTombstonesEnd))
        )
          committed.delete(offset);
    };

    const forgetAborted = async () => {
      const endOffset = topic.status().nextOffset;
      transact({ kind: "erase-aborted", endOffset });
      await topic.save();
      await clean(topic.replica, host());
      transact({ kind: "forget-aborted", endOffset });
      assert.equal(topic.replica.state.transactions.forgottenEnd, endOffset);
    };

    const damage = async () => {
      await topic.replica.keys.idle();
      const paths = await keyFiles(fs);
      if (paths.length === 0) return;
      const path = pick(paths);
      const { length } = await readFile(fs, path);
      if (length > 0) await flipBit(fs, path, random(length));
    };

    const restart = async () => {
      const saved = await topic.save();
      if (random(2) === 0) fs.crash();
      else await topic.replica.close();
      fs = fs.reopen();
      topic = await KeyedTopic.open(fs, options, saved);
    };

    const steps: (() => unknown)[] = [
      ...Array(7).fill(() => append(false)),
      ...Array(3).fill(() => append(true)),
      ...Array(3).fill(() => decide(random(3) === 0)),
      ...Array(8).fill(check),
      ...Array(2).fill(() => topic.catchUp()),
      ...[trim, compact, forgetAborted, damage, restart, () => topic.replica.keys.evict()],
    ];
    for (let step = 0; step < 120; step += 1) await pick(steps)();
    decide(false);
    await forgetAborted();
    await check();

    await topic.replica.keys.scrub(async () => {});
    for (let round = 0; round < 3; round += 1) await topic.catchUp();
    const left = new Set([...committed.values()].map(({ key }) => key));
    for (const key of [...everUsed].filter((one) => !left.has(one)).slice(0, 40))
      assert.equal(await isInFiles(fs, key), false, `the files still have ${key}`);
    await topic.replica.close();
  });
}

/** A topic with complete key files, and a function that returns the number of reads from them since its last call. */
async function indexed(keys: readonly string[], fileRecords: number) {
  const fs = new SimFileSystem(makeRandom(1));
  let readCount = 0;
  const open = fs.open.bind(fs);
  fs.open = async (path, options) => {
    const file = await open(path, options);
    const read = file.read.bind(file);
    file.read = (target, at) => {
      if (path.endsWith(".keys")) readCount += 1;
      return read(target, at);
    };
    return file;
  };
  const options = { fileRecords, segmentRecords: 1_000_000, keyBytesMax: 8 * MIB };
  const topic = await KeyedTopic.open(fs, options);
  topic.append(keys);
  await topic.catchUp();
  const takeReads = () => {
    const count = readCount;
    readCount = 0;
    return count;
  };
  takeReads();
  return { topic, takeReads };
}

test("a list reads only the records that it returns, and few leaves of a long history", async (t) => {
  const keys = Array.from({ length: 160_000 }, (_, at) => `ann/${at % 4}`);
  const { topic, takeReads } = await indexed(keys, 10_000);
  const find = t.mock.method(topic.replica.keys, "find");
  assert.deepEqual(await list(topic, "ann/", 100), [159_999, 159_998, 159_997, 159_996]);
  const results = await Promise.all(find.mock.calls.map(({ result }) => result));
  assert.equal(results.flatMap((one) => one?.offsets).length, 4);
  assert.ok(takeReads() < 20);
  await topic.replica.close();
});

test("a list keeps a key whose aborted record is forgotten during the search", async () => {
  const fs = new SimFileSystem(makeRandom(1));
  const topic = await KeyedTopic.open(fs, { fileRecords: 4, keyBytesMax: MIB });
  const transact = (command: TransactionCommand) => topic.apply({ kind: "transaction", command });
  const key = { coordinatorId: 1, number: 1 };
  const opening = { owner: "", producer: undefined, seenEndedCount: 0 };
  topic.append(["a", "x", "x", "x", "x"]);
  topic.appendRecords(encode([{ key: "a" }]), { key, opening });
  transact({ kind: "end", key, isCommitted: false });
  // It waits first for the newest keys, and then for the file before them.
  let waitCount = 0;
  const wait = async (indexing: Promise<void>) => {
    await indexing;
    waitCount += 1;
    if (waitCount !== 2) return true;
    transact({ kind: "erase-aborted", endOffset: 6 });
    await topic.save();
    await clean(
      topic.replica,
      plainHost(fs, async () => void (await topic.save())),
    );
    transact({ kind: "forget-aborted", endOffset: 6 });
    return true;
  };
  const bounds = { after: EMPTY_BYTES, until: EMPTY_BYTES, latestBefore: 6 };
  const query = { key: Buffer.from("a"), isPrefix: true, ...bounds };
  const step = await new OrderedKeys(topic.replica, query).next(10, MIB, wait);
  assert.equal(topic.replica.state.transactions.forgottenEnd, 6);
  assert.deepEqual(step !== UNKNOWN && step.records.map(({ offsets }) => offsets[0]), [0]);
  await topic.replica.close();
});

test("a list looks each key up once, however many files have it", async (t) => {
  const keys = Array.from({ length: 1_200 }, (_, at) => `ann/${at % 10}`);
  const { topic } = await indexed(keys, 100);
  topic.appendRecords(encode([{ key: "ann/9", isTombstone: true }]));
  const lookUps = t.mock.method(SortedRun.prototype, "findLast");
  const latest = Array.from({ length: 9 }, (_, at) => 1_198 - at);
  assert.deepEqual(await list(topic, "ann/", 100), latest);
  assert.equal(lookUps.mock.callCount(), 0);
  await topic.replica.close();
});

test("the filter of an erasure skips the key files that have no tombstones", async (t) => {
  const keys = Array.from({ length: 1_000 }, (_, at) => `k${at}`);
  const { topic } = await indexed(keys, 100);
  topic.appendRecords(encode(keys.slice(0, 100).map((key) => ({ key, isTombstone: key < "k2" }))));
  topic.append(keys.slice(0, 100));
  await topic.catchUp();
  const wanted = spansOf(["k0", "k1", ...keys.slice(500, 520)].map((key) => Buffer.from(key)));
  const offsets = Array.from({ length: wanted.count }, () => 0);
  const follow = () => topic.replica.tombstones.follow(wanted, offsets, { from: 0, before: 1_200 });
  // This reads the files' filters.
  await follow();
  const lookUps = t.mock.method(SortedRun.prototype, "findLast");
  assert.deepEqual(
    await follow(),
    offsets.map((_, at) => at < 2),
  );
  assert.equal(lookUps.mock.callCount(), 1);
  await topic.replica.close();
});

test("the pages of many keys share a few searches, which hold no reservation", async (t) => {
  const keys = Array.from({ length: 32_000 }, (_, at) => `k${(at * 7_919) % 32_000}`.padEnd(40));
  const { topic } = await indexed(keys, 2_000);
  const offsets = keys.map((_, at) => at).reverse();
  const lists = t.mock.method(SortedRun.prototype, "forEachLast");
  assert.deepEqual(await list(topic, "k", 100), offsets);
  assert.ok(lists.mock.callCount() < 8);

  // Otherwise the reads would scan the log, since every key has this prefix.
  t.mock.method(SortedRun.prototype, "bytesWithin", () => 0);
  const selects = t.mock.method(SortedRun.prototype, "select");
  const selector = { key: Buffer.from("k"), isPrefix: true };
  assert.deepEqual(await readBack(topic, selector, keys.length, 100), offsets);
  assert.ok(selects.mock.callCount() < 8);

  const unreserved = t.mock.fn(<T>(wait: Promise<T>) => wait);
  const limits = { recordsMax: 100, bytesMax: MIB, waiter: { unreserved } };
  assert.equal((await topic.select(selector).readRun(0, limits)).count, 100);
  assert.equal(unreserved.mock.callCount(), 1);
  await topic.replica.close();
});

test("the last tombstone of a key is found without a read of the log", async (t) => {
  const topic = await KeyedTopic.open(new SimFileSystem(makeRandom(1)), {
    fileRecords: 10,
    keyBytesMax: MIB,
  });
  const records = Array.from({ length: 205 }, (_, at) => ({ key: "a", isTombstone: at === 17 }));
  topic.appendRecords(encode(records));
  await topic.catchUp();
  const reads = t.mock.method(topic.replica.unfiltered, "readKept");
  const lastOf = (key: string) =>
    topic.replica.tombstones.lastOf(Buffer.from(key), { from: 0, before: 205 });
  assert.deepEqual(
    [await lastOf("a"), await lastOf("b"), reads.mock.callCount()],
    [17, undefined, 0],
  );
  await topic.replica.close();
});

test("a step in the order of the keys reads a few leaves, however many keys and versions there are", async () => {
  const keyOf = (at: number) => `k/${100_000 + ((at * 7_919) % 32_768)}`.padEnd(40, "x");
  const keys = Array.from({ length: 131_072 }, (_, at) => (at % 4 ? "k/120000y" : keyOf(at / 4)));
  const { topic, takeReads } = await indexed(keys, keys.length);
  const { offsets, through } = await walkOf(topic, "k/", "k/119990z")(20);
  assert.deepEqual([offsets.length, through], [20, "k/120009".padEnd(40, "x")]);
  assert.ok(offsets.includes(keys.length - 1));
  assert.ok(takeReads() <= 12);
  await topic.replica.close();
});

test("a list stops at a corrupt record whose key is unknown, and continues after its repair", async () => {
  const fs = new SimFileSystem(makeRandom(1));
  const options = { fileRecords: 8, keyBytesMax: MIB };
  const written = await KeyedTopic.open(fs, options);
  written.append(Array.from({ length: 40 }, (_, at) => (at === 20 ? "10" : `${at + 10}`)));
  const saved = await written.save();
  await written.replica.close();
  const store = "log/00000000000000000000.log";
  const position = Math.floor(((await readFile(fs, store)).length * 20.9) / 40);
  await flipBit(fs, store, position);
  const topic = await KeyedTopic.open(fs, options, saved);
  const records = topic.select({ key: Buffer.from(""), isPrefix: true, latestBefore: 40 });
  const limits = { recordsMax: 100, bytesMax: MIB };
  const { count, resumeOffset } = await records.readBack(40, limits);
  assert.deepEqual([count, resumeOffset], [19, 21]);
  await assert.rejects(records.readBack(21, limits), { reason: "STORE_CORRUPT" });
  await assert.rejects(walkOf(topic, "4")(100), { reason: "STORE_CORRUPT" });
  await flipBit(fs, store, position);
  assert.deepEqual(await list(topic, "10", 100), [20]);
  await topic.replica.close();
});
