import assert from "node:assert/strict";
import { test } from "node:test";
import { MIB } from "../../../src/base/units.ts";
import { Store } from "../../../src/storage/store.ts";
import { SimFileSystem } from "../../../src/testing/sim-file-system.ts";
import { readLastRecords } from "../../../src/topics/keys/last-records.ts";
import type { RecordRun } from "../../../src/topics/records/reads.ts";
import { flipBit, readFile } from "../../storage/fixture.ts";
import { makeRandom, seedsFromEnv } from "../../support/prng.ts";
import { KeyedTopic } from "../keys/keyed-topic.ts";
import { integersFrom } from "../keys/support.ts";

const recordsOf = ({ bytes, starts, ends, offsets, appendTimesUs, count }: RecordRun) =>
  Array.from({ length: count }, (_, at) => {
    const body = Buffer.from(bytes.subarray(starts[at], ends[at])).toString("hex");
    return `${offsets[at]} ${appendTimesUs[at]} ${body}`;
  });

for (const seed of seedsFromEnv(5)) {
  test(`a list of offsets reads like each of them, from memory, pending writes and files (seed ${seed})`, async () => {
    const below = integersFrom(seed);
    const topic = await KeyedTopic.open(new SimFileSystem(makeRandom(seed)), {
      fileRecords: 64,
      keyBytesMax: below(2) * MIB,
    });
    const { reader } = topic.replica;
    for (let step = 0; step < 25; step += 1) {
      const way = below(8);
      if (way === 0) await topic.compact();
      if (way === 1)
        await topic.trim(Math.max(topic.status().firstOffset, topic.status().nextOffset >> 1));
      topic.append(Array.from({ length: 1 + below(120) }, () => `key ${below(300)}`));
      const { firstOffset, nextOffset } = topic.status();
      const offsets: number[] = [];
      for (let at = nextOffset - 1; at >= 0; at -= 1 + below(12)) offsets.push(at);
      const kept = offsets.filter((offset) => offset >= firstOffset);
      const isRising = below(2) === 0;
      if (isRising) kept.reverse();
      const limits = { bytesMax: 2 ** below(14) };
      const found: string[] = [];
      let rest = isRising ? kept : offsets;
      while ((rest[0] ?? -1) >= firstOffset) {
        const { run, doneCount } = await reader.readScattered(rest, limits);
        assert.ok(doneCount > 0);
        found.push(...recordsOf(run));
        rest = rest.slice(doneCount);
      }
      if (rest.length > 0)
        await assert.rejects(reader.readScattered(rest, limits), { reason: "OFFSET_OUT_OF_RANGE" });
      const expected: string[] = [];
      for (const offset of kept) {
        const one = { recordsMax: 2, bytesMax: MIB, endOffset: offset + 1 };
        expected.push(...recordsOf(await reader.readRun(offset, one)));
      }
      assert.deepEqual(found, expected);
    }
    await topic.replica.close();
  });
}

const STORE = "log/00000000000000000000.log";
const OPTIONS = { fileRecords: 250, segmentRecords: 1_000 };

async function lastOffsets({ replica }: KeyedTopic, names: readonly string[]) {
  const keys = names.map((name) => Buffer.from(name));
  const runs = await readLastRecords(replica, keys, { from: 0, before: 500 }, MIB);
  return runs.map((run) => run && [...run.offsets]);
}

async function numberedTopic() {
  const fs = new SimFileSystem(makeRandom(1));
  const topic = await KeyedTopic.open(fs, OPTIONS);
  topic.append(Array.from({ length: 500 }, (_, at) => `${at}`));
  return { fs, topic, saved: await topic.save() };
}

test("the last records of many keys take one read of the store", async (t) => {
  const { fs, topic } = await numberedTopic();
  fs.hitChance = 0;
  await topic.ofKey("absent").readRun(0, { recordsMax: 1, bytesMax: 1 });
  const offsets = Array.from({ length: 50 }, (_, at) => 200 - 3 * at);
  const reads = t.mock.method(Store.prototype, "read");
  assert.deepEqual(await lastOffsets(topic, [...offsets.map(String), "absent", "200"]), [
    ...offsets.map((offset) => [offset]),
    [],
    [200],
  ]);
  assert.equal(reads.mock.callCount(), 1);
  await topic.replica.close();
});

test("a last record is not returned if a later one is damaged and may have its key", async () => {
  const { fs, topic: written, saved } = await numberedTopic();
  await written.replica.close();
  await flipBit(fs, STORE, Math.floor(0.7 * (await readFile(fs, STORE)).length));
  const topic = await KeyedTopic.open(fs, OPTIONS, saved);
  await assert.rejects(topic.ofKey("absent").readRun(0, { recordsMax: 1, bytesMax: 1 }), {
    reason: "STORE_CORRUPT",
  });
  assert.deepEqual(await lastOffsets(topic, ["5", "499", "absent"]), [undefined, [499], undefined]);
  await topic.replica.close();
});
