// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY_BYTES, spansOf } from "../../../src/base/bytes.ts";
import { ERASE_ON } from "../../../src/base/setting-definitions.ts";
import { MIB } from "../../../src/base/units.ts";
import { SimFileSystem } from "../../../src/testing/sim-file-system.ts";
import { DEAD_KEY_MS_MAX } from "../../../src/topics/keys/dead-entries.ts";
import { recordsOfKey, recordsOfPrefix } from "../../../src/topics/keys/key-format.ts";
import { ALWAYS_WAIT, UNKNOWN } from "../../../src/topics/keys/key-query.ts";
import { OrderedKeys } from "../../../src/topics/keys/ordered-keys.ts";
import { makeRandom } from "../../support/prng.ts";
import { clean, plainHost, toBody } from "../cleanup/mirror.ts";
import { KeyedTopic, StoppedClock } from "./keyed-topic.ts";

// Goal: deleted keys leave the key files when that pays, and within a bounded time in any case.

const PREFIX = Buffer.from("device/");
const FILE_RECORDS = 2 ** 15;
const LIVE_COUNT = 20;

class SettableClock extends StoppedClock {
  nowUs = 1_767_225_600_000_000;

  override wallUs(): number {
    return this.nowUs;
  }
}

const keyOf = (number: number) => `${PREFIX}${`${number}`.padStart(8, "0")}`;
const numbers = (count: number) => Array.from({ length: count }, (_, at) => at);

async function start() {
  const [fs, clock] = [new SimFileSystem(makeRandom(1), { turnsMax: 0 }), new SettableClock()];
  const sizes = { fileRecords: FILE_RECORDS, segmentRecords: MIB, keyBytesMax: 32 * MIB };
  const topic = await KeyedTopic.open(fs, { ...sizes, clock });
  topic.apply({ kind: "settings", changes: { eraseDeletedKeys: ERASE_ON }, cleared: [] });
  const host = plainHost(fs, async () => void (await topic.save()));
  /** @param value undefined for tombstones */
  const append = async (keys: readonly number[], value?: string) => {
    for (let at = 0; at < keys.length; at += 4_096) {
      const some = keys.slice(at, at + 4_096);
      topic.appendRecords(spansOf(some.map((one) => toBody({ key: keyOf(one), value }))));
      await topic.replica.written();
      await topic.catchUp();
    }
  };
  /** Deletes keys, erases them, and removes their tombstones. */
  const remove = async (keys: readonly number[]) => {
    await append(keys);
    const before = topic.status().nextOffset;
    topic.apply({ kind: "erase-keys", endOffset: before });
    await clean(topic.replica, host);
    topic.apply({ kind: "note-erased", before, markedFrom: before, postponed: [] });
    topic.apply({ kind: "remove-tombstones", mark: before });
    await clean(topic.replica, host);
    while ((await topic.catchUp()) > 0);
  };
  const restart = async () => KeyedTopic.open(fs, { ...sizes, clock }, await topic.save());
  return { clock, topic, append, remove, restart };
}

async function countListed(topic: KeyedTopic, range = recordsOfPrefix(PREFIX)): Promise<number> {
  const query = { from: 0, before: topic.status().nextOffset };
  const none = recordsOfKey(EMPTY_BYTES);
  const found = await topic.replica.keys.keysAfter(range, none, 1_000, query, ALWAYS_WAIT);
  assert.ok(found !== UNKNOWN);
  return found.length;
}

/** @returns the number of keys in a first page */
async function list(topic: KeyedTopic, order: "key" | "newest"): Promise<number> {
  const latestBefore = topic.status().nextOffset;
  const selector = { key: PREFIX, isPrefix: true, latestBefore };
  if (order === "newest") {
    const limits = { recordsMax: LIVE_COUNT, bytesMax: MIB };
    return (await topic.select(selector).readBack(latestBefore, limits)).count;
  }
  const walk = new OrderedKeys(topic.replica, { ...selector, after: PREFIX, until: EMPTY_BYTES });
  const step = await walk.next(LIVE_COUNT, MIB, ALWAYS_WAIT);
  return step === UNKNOWN ? 0 : step.records.length;
}

test("a list passes none of the many keys that have left", async () => {
  const { topic, append, remove } = await start();
  const step = 2_000;
  await append(numbers(LIVE_COUNT * step), "x");
  await remove(numbers(LIVE_COUNT * step).filter((one) => one % step > 0));
  assert.equal(await countListed(topic), LIVE_COUNT);
  assert.deepEqual(
    [await list(topic, "key"), await list(topic, "newest")],
    [LIVE_COUNT, LIVE_COUNT],
  );
});

test("a large key file is not written again for a few keys until it is old", async () => {
  const { clock, topic, append, remove } = await start();
  await append(numbers(FILE_RECORDS), "x");
  await remove([7]);
  const listed = () => countListed(topic, recordsOfKey(Buffer.from(keyOf(7))));
  assert.equal(await listed(), 1);
  clock.nowUs += (DEAD_KEY_MS_MAX + 3_600_000) * 1_000;
  assert.ok((await topic.catchUp()) > 0);
  assert.equal(await listed(), 0);
  await remove([8]);
  assert.equal(await countListed(topic, recordsOfKey(Buffer.from(keyOf(8)))), 1);
});

test("a restart does not extend the time for which a key stays in the index", async () => {
  const { clock, append, remove, restart } = await start();
  await append(numbers(FILE_RECORDS), "x");
  await remove([7]);
  clock.nowUs += (DEAD_KEY_MS_MAX - 3_600_000) * 1_000;
  const topic = await restart();
  const listed = async () => {
    await topic.catchUp();
    return await countListed(topic, recordsOfKey(Buffer.from(keyOf(7))));
  };
  assert.equal(await listed(), 1);
  clock.nowUs += 2 * 3_600_000 * 1_000;
  assert.equal(await listed(), 0);
});
