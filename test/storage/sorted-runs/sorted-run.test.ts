// @tiers fast ci
// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { concat } from "../../../src/base/bytes.ts";
import { MIB } from "../../../src/base/units.ts";
import { BlockCache, NO_BLOCK_CACHE } from "../../../src/storage/block-cache.ts";
import { mergeRuns } from "../../../src/storage/sorted-runs/merge-runs.ts";
import { KeyRange, VALUE_SPAN_MAX } from "../../../src/storage/sorted-runs/run-format.ts";
import { RunWriter } from "../../../src/storage/sorted-runs/run-writer.ts";
import { Selection, type SortedKeys } from "../../../src/storage/sorted-runs/selection.ts";
import { SortedBuffer } from "../../../src/storage/sorted-runs/sorted-buffer.ts";
import { bytesInMemory, SortedRun } from "../../../src/storage/sorted-runs/sorted-run.ts";
import { integerFrom, makeRandom, seedsFromEnv } from "../../support/prng.ts";
import { shareOfTier } from "../../support/tier.ts";

const LABEL = Uint8Array.of(1);
const DAMAGED = { name: "DamagedRunError" };
const ALL = () => true;

interface Entry {
  readonly key: string;
  readonly value: number;
  readonly isMarked?: boolean;
}

const bytesOf = (key: string) => Buffer.from(key, "latin1");
const rangeOf = (key: string, isPrefix = false) => new KeyRange(bytesOf(key), isPrefix);

function add(buffer: SortedBuffer, { key, value, isMarked }: Entry): void {
  buffer.add(key.charCodeAt(0), bytesOf(key), 1, key.length, value, isMarked);
}

function encode(entries: readonly Entry[], label = LABEL): Uint8Array {
  const base = entries[0]?.value ?? 0;
  const [buffer, writer] = [new SortedBuffer(base), new RunWriter(base, label)];
  for (const entry of entries) add(buffer, entry);
  buffer.writeTo(writer, ALL);
  return concat(writer.finish());
}

async function open(content: Uint8Array, cache = NO_BLOCK_CACHE, isCached = () => false) {
  const [bytes, reads] = [bytesInMemory(content), { count: 0 }];
  const read: typeof bytes.read = (target, at) => {
    reads.count += 1;
    return bytes.read(target, at);
  };
  const tryRead: typeof bytes.tryRead = (target, start, length, at) => {
    const isHit = isCached();
    if (isHit) target.set(content.subarray(at, at + length), start);
    else target.fill(0xa5, start, start + length);
    return isHit;
  };
  const run = await SortedRun.open({ ...bytes, read, tryRead }, cache);
  /** The number of reads since the last call. */
  const takeReads = () => {
    const { count } = reads;
    reads.count = 0;
    return count;
  };
  takeReads();
  return { run, takeReads };
}

async function select(keys: SortedKeys, range: KeyRange, selection = newest(1)) {
  if (keys.mayHave(range)) await keys.select(range, selection);
  return selection.finish();
}

const newest = (max: number) => new Selection(0, Number.POSITIVE_INFINITY, max, true);

const numbered = (length: number, keyOf: (at: number) => string) =>
  Array.from({ length }, (_, value) => ({ key: keyOf(value), value }));

for (const seed of shareOfTier(seedsFromEnv(6), 2)) {
  test(`buffers, runs and merged runs answer as a list of their entries does (SEED=${seed})`, async () => {
    const source = makeRandom(seed);
    const random = (below: number) => integerFrom(source, 0, below - 1);
    const word = (max: number) =>
      Array.from({ length: random(max + 1) }, () => "\0ab\xff"[random(4)]).join("");
    // Long keys make several sections, and the hot one spans leaves.
    const stem = ["k", "k".repeat(300)][seed % 2] ?? "";
    const someKey = () =>
      random(3) === 0
        ? `${stem}a`
        : stem + word(seed % 3 === 0 ? 3 : 8) + "z".repeat(random(2) * 200);
    const base = random(2) * 2 ** 52;
    const stepMax = seed % 3 === 1 ? VALUE_SPAN_MAX / 20_000 : 3;
    const entries: Entry[] = [];
    const buffer = new SortedBuffer(base);

    const check = async (keys: SortedKeys, all: readonly Entry[]) => {
      const isPrefix = random(2) === 0;
      const key = isPrefix ? someKey().slice(0, stem.length + random(4)) : someKey();
      const someValue = () => (all[random(all.length + 1)]?.value ?? base) + random(2);
      const bounds = [someValue(), someValue(), someValue()].sort((one, other) => one - other);
      const [from = 0, before = 0, end = 0] = random(3) === 0 ? [0, 2 ** 53, 2 ** 53] : bounds;
      const [max, isDescending] = [[1, 7, 100_000][random(3)] ?? 1, random(2) === 0];
      const isWanted = ({ value }: Entry) => value >= from && value < before;
      const matching = all.filter((one) => (isPrefix ? one.key.startsWith(key) : one.key === key));
      const values = matching.filter(isWanted).map(({ value }) => value);
      assert.deepEqual(
        await select(keys, rangeOf(key, isPrefix), new Selection(from, before, max, isDescending)),
        (isDescending ? values.reverse() : values).slice(0, max),
      );

      const some = Array.from({ length: random(2) === 0 ? 3 : 70 }, someKey);
      const highest = new Map(all.filter(isWanted).map((one) => [one.key, one.value]));
      assert.deepEqual(
        await keys.findLast(
          some.map((one) => rangeOf(one)),
          from,
          before,
        ),
        some.map((one) => highest.get(one) ?? -1),
      );

      const after = random(2) === 0 ? "" : someKey();
      const following = new Map(
        matching.filter((one) => one.key > after).map((one) => [one.key, one]),
      );
      const listed = await keys.keysAfter(rangeOf(key, isPrefix), rangeOf(after), max);
      assert.deepEqual(
        listed.map((one) => ({ ...one, key: Buffer.from(one.key.bytes).toString("latin1") })),
        [...following.values()].sort((one, other) => (one.key < other.key ? -1 : 1)).slice(0, max),
      );

      const isHidden = random(2) === 0 ? undefined : (value: number) => value % 3 === 0;
      const visible = matching.filter(({ value }) => value < end && !isHidden?.(value));
      const lasts = new Map(visible.map((one) => [one.key, one]));
      const found: number[] = [];
      const selection = new Selection(from, before, max, true);
      await keys.forEachLast(
        rangeOf(key, isPrefix),
        selection,
        { before: end, isHidden },
        async (some) => {
          for (const one of some) {
            const last = lasts.get(
              Buffer.from(one.key.bytes.subarray(one.key.start, one.key.end)).toString("latin1"),
            );
            if (!one.isUncertain || one.value === last?.value) found.push(one.value);
          }
        },
      );
      const wanted = [...lasts.values()].filter((one) => !one.isMarked && isWanted(one));
      assert.deepEqual(found.sort(), wanted.map(({ value }) => value).sort());
    };

    const runs: SortedRun[] = [];
    const cache = new BlockCache(() => random(2) * 8 * MIB);
    for (let value = base; entries.length < 16_000;) {
      const first = entries.length;
      for (let left = 1 + random(random(2) === 0 ? 40 : 6_000); left > 0; left -= 1) {
        const entry = { key: someKey(), value, isMarked: random(5) === 0 };
        value += 1 + random(stepMax);
        entries.push(entry);
        add(buffer, entry);
      }
      const { run } = await open(encode(entries.slice(first)), cache, () => random(2) === 0);
      runs.push(run);
      for (let round = 0; round < 4; round += 1) await check(run, entries.slice(first));
      for (let round = 0; round < 4; round += 1) await check(buffer, entries);
    }
    const keeps = (value: number) => value % 7 !== 0;
    const parts: Uint8Array[] = [];
    for await (const some of mergeRuns(runs, new RunWriter(base, LABEL), keeps))
      parts.push(...some);
    const { run } = await open(concat(parts), cache, () => random(2) === 0);
    const kept = entries.filter(({ value }) => keeps(value));
    assert.deepEqual([run.footer.valueCount, run.lowest], [kept.length, kept[0]?.value]);
    await run.check();
    for (let round = 0; round < 60; round += 1) await check(run, kept);
  });
}

test("an empty run has nothing", async () => {
  const { run } = await open(encode([]));
  assert.deepEqual(await select(run, rangeOf("a")), []);
  assert.deepEqual(await select(run, rangeOf("", true)), []);
});

test("a look-up reads one leaf and its fences, also of a key that spans sections", async () => {
  const entries = numbered(700_000, (at) => (at % 100 === 0 ? `key ${at}` : "hot"));
  const { run, takeReads } = await open(encode(entries));
  assert.ok(run.sectionCount > 1);
  assert.deepEqual([await select(run, rangeOf("key 300")), takeReads()], [[300], 2]);
  assert.deepEqual([await select(run, rangeOf("hot")), takeReads()], [[699_999], 2]);
  const oldest = new Selection(350_000, 700_000, 1, false);
  assert.deepEqual(await select(run, rangeOf("hot"), oldest), [350_001]);
  assert.ok(takeReads() <= 5, "only a leaf that has other keys too may be read in vain");
  const found: number[] = [];
  await run.forEachLast(rangeOf("h", true), newest(9), { before: 700_000 }, async (lasts) => {
    found.push(...lasts.map(({ value }) => value));
  });
  assert.equal(Math.max(...found), 699_999);
  assert.ok(takeReads() < 7);
});

test("a search of the page cache waits for no read, and finds damage", async () => {
  const content = encode(numbered(5_000, (at) => `key ${at}`));
  const { run, takeReads } = await open(content, NO_BLOCK_CACHE, () => true);
  for (let at = 0; at < 2_000; at += 1)
    assert.deepEqual(await run.findLast([rangeOf(`key ${at}`)], 0, 5_000), [at]);
  assert.equal(takeReads(), 0);
  content[9] = (content[9] ?? 0) ^ 4;
  await assert.rejects(run.findLast([rangeOf("key 0")], 0, 5_000), DAMAGED);
});

test("a buffer passes only the keys that have a wanted value", async () => {
  const buffer = new SortedBuffer(0);
  for (const entry of numbered(9_000, (at) => `key ${at % 3_000}`)) add(buffer, entry);
  const selection = new Selection(7_000, 7_003, 9, true);
  let stepCount = 0;
  selection.onStep = () => {
    stepCount += 1;
  };
  const found: number[] = [];
  await buffer.forEachLast(rangeOf("key", true), selection, { before: 9_000 }, async (lasts) => {
    found.push(...lasts.map(({ value }) => value));
  });
  assert.deepEqual([found, stepCount], [[7_000, 7_001, 7_002], 1]);
});

test("with a cache, filters save most reads for absent keys, and a hot key needs none", async () => {
  const content = encode(numbered(30_000, (at) => `${at * 2}`.padEnd(12, "x")));
  // The leaves do not fit.
  const cache = new BlockCache(() => content.length / 2);
  const { run, takeReads } = await open(content, cache);
  const keyOf = (number: number) => rangeOf(`${number}`.padEnd(12, "x"));
  for (let at = 0; at < 2_000; at += 1)
    assert.deepEqual(await select(run, keyOf(((at * 7_919) % 30_000) * 2 + 1)), []);
  assert.ok(takeReads() < 80);
  for (let at = 0; at < 2_000; at += 1)
    assert.deepEqual(await select(run, keyOf(at * 30)), [at * 15]);
  takeReads();
  for (let round = 0; round < 100; round += 1) await select(run, keyOf(40_002));
  assert.ok(takeReads() < 6);
  await run.close();
  assert.equal(cache.bytes, 0);
});

test("a check finds damage in every part of a run, and a piece of another run", async () => {
  const entries = numbered(1_500, (at) => `key ${at}`);
  const content = encode(entries);
  const check = async (bytes: Uint8Array) => await (await open(bytes)).run.check();
  for (let at = 0; at < content.length; at += at < content.length - 200 ? 37 : 1) {
    const changed = content.with(at, (content[at] ?? 0) ^ 4);
    await assert.rejects(check(changed), DAMAGED, `byte ${at}`);
  }
  await assert.rejects(check(content.subarray(1)), DAMAGED);
  const mixed = content.slice();
  mixed.set(encode(entries, Uint8Array.of(2)).subarray(0, 5_000));
  await assert.rejects(select((await open(mixed)).run, rangeOf("key 0")), DAMAGED);
});
