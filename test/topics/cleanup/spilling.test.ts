// @tiers ci release
// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { KIB, toOffset, toPosition } from "../../../src/base/units.ts";
import type { FileSystem } from "../../../src/platform/file-system.ts";
import { SimCrash } from "../../../src/testing/sim-file-system.ts";
import { seededHash } from "../../../src/topics/cleanup/entries.ts";
import { integerFrom, makeRandom, seedsFromEnv } from "../../support/prng.ts";
import { isAtLeast } from "../../support/tier.ts";
import { History, leftOf, Mirror, shortSpill, type Written } from "./mirror.ts";

const SMALL = { segmentBytesMax: 1_000, segmentRecordsMax: 20 };
const LARGE = { segmentBytesMax: 64 * KIB, segmentRecordsMax: 10_000 };

/** A replica whose compaction of all `written` is due. */
async function dueMirror(written: readonly Written[], limits: typeof SMALL, keyBytesMax: number) {
  const history = new History();
  for (let at = 0; at < written.length; at += 10) history.append(written.slice(at, at + 10));
  history.add({
    kind: "compact",
    endOffset: written.length,
    cleanOffset: 0,
    removedTombstonesEnd: 0,
  });
  const mirror = new Mirror(makeRandom(1), limits, keyBytesMax);
  await mirror.open();
  mirror.apply(history);
  await mirror.checkpoint();
  return { history, mirror };
}

/** `keyCount` different keys, all of them `copies` times over. */
function rounds(keyCount: number, copies: number): Written[] {
  return Array.from({ length: keyCount * copies }, (_, at) => {
    return { key: `key-${at % keyCount}`, value: "x".repeat(20) };
  });
}

for (const copies of [1, 2]) {
  for (const keyCount of [3_000, 12_000]) {
    test(`compaction of ${keyCount} keys with ${copies} records each reads at most three times the topic`, async () => {
      // The memory holds about 1,500 keys.
      const { mirror } = await dueMirror(rounds(keyCount, copies), LARGE, 64 * KIB);
      const { diskBytes } = mirror.log;
      const before = mirror.fs.readBytes;
      await mirror.compact();
      const times = (mirror.fs.readBytes - before) / diskBytes;
      assert(times > 0.5 && times <= 3, `${times}`);
      const { cleanOffset, removedRecords } = mirror.replica.compactor.done;
      assert.deepEqual([cleanOffset, removedRecords], [keyCount * copies, keyCount * (copies - 1)]);
    });
  }
}

for (const seed of seedsFromEnv(isAtLeast("release") ? 10 : 4)) {
  test(`memory and room to spill have no effect on which records stay (seed ${seed})`, async () => {
    const random = makeRandom(seed);
    const upTo = (max: number) => integerFrom(random, 0, max);
    const keyCount = 1 + upTo(150);
    const write = (): Written => {
      const number = upTo(keyCount);
      const key = "k".repeat(number % 5 === 0 ? number : 0) + (number || "");
      return { key, value: key !== "" && upTo(4) === 0 ? undefined : `${upTo(99)}` };
    };
    const first = Array.from({ length: 150 }, write);
    const second = Array.from({ length: 150 }, write);
    const counts = new Set<string>();
    for (const [keyBytesMax, writeCount] of [
      [1, Number.POSITIVE_INFINITY],
      [upTo(3_000), Number.POSITIVE_INFINITY],
      [upTo(3_000), upTo(20)],
      [1_000_000, 0],
    ] as const) {
      const { history, mirror } = await dueMirror(first, SMALL, keyBytesMax);
      await mirror.compact({ seed, spill: shortSpill(mirror.fs, writeCount) });
      assert.deepEqual(await mirror.read(), leftOf(first, history.state.compaction));
      for (let at = 0; at < 150; at += 10) history.append(second.slice(at, at + 10));
      history.add({ kind: "compact", endOffset: 150, cleanOffset: 150, removedTombstonesEnd: 0 });
      history.add({ kind: "compact", endOffset: 295, cleanOffset: 150, removedTombstonesEnd: 150 });
      mirror.apply(history);
      await mirror.compact({ seed, spill: shortSpill(mirror.fs, writeCount) });
      assert.deepEqual(await mirror.read(), leftOf(history.written, history.state.compaction));
      const { removedRecords, tombstoneCount, removedTombstonesEnd } =
        mirror.replica.compactor.done;
      counts.add(`${removedRecords} ${tombstoneCount} ${removedTombstonesEnd}`);
      assert.equal(mirror.fs.deletedAndOpenCount, 0, "the spill file is closed");
      assert(![...mirror.fs.sizes().keys()].some((name) => name.endsWith(".tmp")));
    }
    assert.equal(counts.size, 1, [...counts].join(", "));
  });
}

test("keys with the same hash do not remove each other's records", async () => {
  const seed = 7;
  const random = makeRandom(1);
  const seen = new Map<number, string>();
  let pair: readonly string[] = [];
  while (pair.length === 0) {
    const key = `${integerFrom(random, 1e9, 2e9)}`;
    const span = { start: 0, end: key.length, isDeletion: false };
    const hash = seededHash(new TextEncoder().encode(key), span, seed);
    const other = seen.get(hash) ?? key;
    if (other !== key) pair = [other, key];
    seen.set(hash, key);
  }
  const written = [...pair, ...pair].map((key, at) => ({ key, value: `${at}` }));
  const { mirror } = await dueMirror(written, SMALL, 1_000);
  await mirror.compact({ seed });
  assert.deepEqual(await mirror.read(), [`2 ${pair[0]}=2`, `3 ${pair[1]}=3`]);
});

test("compaction finishes in several steps when a write of the spill file finds the disk full", async () => {
  const { history, mirror } = await dueMirror(rounds(50, 2), SMALL, 500);
  mirror.fs.failNext({ op: "write", path: /compaction\.tmp$/, after: 2 }, "ENOSPC");
  const cleanOffsets = new Set<number>();
  const save = () => {
    cleanOffsets.add(mirror.replica.compactor.done.cleanOffset);
    return mirror.checkpoint();
  };
  await mirror.compact({ save });
  assert(cleanOffsets.size > 2, [...cleanOffsets].join());
  assert.deepEqual(await mirror.read(), leftOf(history.written, history.state.compaction));
});

test("a power cut leaves no spilled keys on the disk", async () => {
  for (let writes = 1; writes <= 12; writes += 1) {
    const { mirror } = await dueMirror(rounds(50, 2), SMALL, 500);
    let left = writes;
    mirror.fs.onStep((_step, op, path) => {
      if (op === "write" && path.endsWith(".tmp")) left -= 1;
      if (left === 0) throw new SimCrash();
    });
    await assert.rejects(mirror.compact());
    await mirror.restart(true);
    assert.deepEqual(
      [...mirror.fs.sizes().keys()].filter((name) => name.endsWith(".tmp")),
      [],
    );
  }
});

test("a corrupt spill file removes no record", async () => {
  const { mirror } = await dueMirror(rounds(50, 2), SMALL, 500);
  const before = await mirror.read();
  const fs = {
    remove: (path) => mirror.fs.remove(path),
    syncDir: (dir) => mirror.fs.syncDir(dir),
    async open(path, options) {
      const file = await mirror.fs.open(path, options);
      const read: typeof file.read = async (target, at) => {
        await file.write([Uint8Array.of(0xee)], toPosition(at + 6));
        return await file.read(target, at);
      };
      return { ...file, read };
    },
  } as FileSystem;
  const spill = shortSpill(fs, Number.POSITIVE_INFINITY);
  await assert.rejects(mirror.compact({ spill }), { reason: "DISK_FAILED", message: /checksum/ });
  assert.deepEqual(await mirror.read(), before);
  assert.equal(mirror.fs.deletedAndOpenCount, 0);
});

for (const keyBytesMax of [500, 1_000_000]) {
  test(`a step continues when its oldest segments are trimmed, with ${keyBytesMax} bytes for keys`, async () => {
    const { history, mirror } = await dueMirror(rounds(100, 2), SMALL, keyBytesMax);
    await mirror.compact({
      segmentBytesMax: 3_000,
      async withRoom(_bytes, rewrite) {
        await mirror.log.trimBefore(toOffset(20));
        await rewrite();
      },
      save: () => Promise.resolve(),
    });
    history.add({ kind: "trim", beforeOffset: 20 });
    mirror.apply(history);
    assert.deepEqual(await mirror.read(), leftOf(history.written, history.state.compaction));
    assert.equal(mirror.replica.compactor.done.removedRecords, 80);
  });
}
