// @runtimes node

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { findRestorableTimes } from "../../../src/archive/cuts/restorable-times.ts";
import { backUpCluster } from "../../../src/archive/format/cluster-archive.ts";
import { hashOf } from "../../../src/archive/format/heads.ts";
import type { PartitionSource } from "../../../src/archive/format/partition-source.ts";
import { type RestoreTarget, restoreTopic } from "../../../src/archive/restore.ts";
import { TopicChoice } from "../../../src/archive/restoring/topic-choice.ts";
import { backUpTopic } from "../../../src/archive/upload.ts";
import { hasReason } from "../../../src/base/errors.ts";
import { DAY_MS, HOUR_MS, printTime } from "../../../src/base/units.ts";
import { decodeBlock } from "../../../src/storage/record-block.ts";
import type { TopicSettings } from "../../../src/topics/definitions/settings.ts";
import { PartitionState } from "../../../src/topics/state/partition-state.ts";
import { integerFrom, makeRandom, seedsFromEnv } from "../../support/prng.ts";
import { startNode, texts } from "../../support/simulated/node.ts";
import { toBody, type Written } from "../../topics/cleanup/mirror.ts";
import { sourceOf, topicsIn } from "../local-topics.ts";
import { MemoryStore } from "../memory-store.ts";
import { archivedCluster } from "../saved-list.ts";

// Goal: a restore up to a time gives the topic as it was then, or fails and names times that it can give.
// Method: a topic of a node with a simulated clock, and a list of all that was appended to it.

const WEEK_MS = 7 * DAY_MS;
const COMPACTED = {
  compaction: 1,
  compactionMaxLagMs: 1_000,
  conflictWindowRecords: 1,
  deletionRetentionMs: 1_000,
};

/** Keeps the offsets and the state that a restore sends. */
class RecordingTarget implements RestoreTarget {
  readonly offsets: number[] = [];
  state: PartitionState | undefined;
  isBegun = false;
  #nextOffset: number | undefined;

  async begin(): Promise<void> {
    this.isBegun = true;
  }

  async restore(_source: string, bytes: Uint8Array) {
    const { firstOffset, endOffset, offsets } = decodeBlock(bytes);
    assert.equal(firstOffset, this.#nextOffset ?? firstOffset);
    this.#nextOffset = endOffset;
    this.offsets.push(...offsets);
    return { nextOffset: endOffset, isDone: false };
  }

  async end(
    _source: string,
    endOffset: number,
    { bytes }: { bytes: Uint8Array },
  ): Promise<undefined> {
    assert.equal(endOffset, this.#nextOffset);
    this.state = PartitionState.decode(bytes);
  }
}

function keysOf(records: readonly Written[]): Record<string, string> {
  const latest = new Map(records.map(({ key, value }) => [key, value]));
  return Object.fromEntries(
    [...latest].flatMap(([key, value]) => (value === undefined ? [] : [[key, value]])),
  );
}

async function start(t: TestContext, settings: TopicSettings) {
  const { node, clock } = await startNode({ seed: 1, settings: { retentionIntervalMs: 1_000 } });
  t.after(() => node.close());
  await node.topics.create("t", settings);
  const topic = node.topics.topic("t");
  const store = new MemoryStore();
  const written: (Written & { readonly timeUs: number })[] = [];
  /** Lets some time pass on both sides of the time that it returns. */
  const moment = async () => {
    await clock.advance(1);
    const timeUs = clock.wallUs();
    await clock.advance(1);
    return timeUs;
  };
  /** @param records `KEY=VALUE`, or `KEY` for a tombstone */
  const append = async (...records: string[]) => {
    const batch = records
      .map((text) => text.split("="))
      .map(([key = "", value]) => ({ key, value }));
    const { appendTimeUs: timeUs } = await topic.produce({ records: batch.map(toBody) });
    written.push(...batch.map((record) => ({ ...record, timeUs })));
    return await moment();
  };
  const backUp = async (source = sourceOf(node, "t")) => {
    const timeUs = clock.wallUs();
    store.nowMs = timeUs / 1_000;
    await backUpTopic(store, source, WEEK_MS);
    await clock.advance(1);
    return timeUs;
  };
  const restore = async (untilUs?: number, mayBeInexact = false) => {
    const target = new RecordingTarget();
    const [archived = assert.fail()] = await topicsIn(store);
    const options = { untilUs, mayBeInexact, undoesDeletions: true };
    const done = await restoreTopic(store, archived, target, options).catch((error) => {
      assert.equal(target.isBegun, false, "a restore that is refused creates no topic");
      throw error;
    });
    const keys = keysOf(target.offsets.map((offset) => written[offset] ?? assert.fail()));
    return { ...done, keys, offsets: target.offsets, state: target.state };
  };
  /** Long enough for compaction to remove superseded records, and then tombstones. */
  const compact = async () => {
    for (let second = 0; second < 8; second += 1) await clock.advance(1_000);
  };
  const skip = (ms: number) => clock.jumpWall(ms * 1_000);
  return { node, clock, topic, store, written, moment, append, backUp, restore, compact, skip };
}

function inexact(earlierUs: number | undefined, laterUs: number | undefined) {
  const metadata = {
    topic: "t",
    ...(earlierUs !== undefined && { earlierTime: printTime(earlierUs) }),
    ...(laterUs !== undefined && { laterTime: printTime(laterUs) }),
  };
  return { reason: "ARCHIVE_INEXACT", metadata };
}

/** Removes from all heads what release 0.2.0 did not write. */
function downgrade({ objects }: MemoryStore): void {
  for (const [key, bytes] of objects) {
    if (!key.includes("/heads/")) continue;
    const [, json = ""] = new TextDecoder().decode(bytes).split("\n");
    const { compacted: _, earlier: __, ...head } = JSON.parse(json);
    const [body = assert.fail()] = texts(`${JSON.stringify(head)}\n`);
    const text = `proglog-archive 1 ${hashOf([body])}\n${JSON.stringify(head)}\n`;
    objects.set(key, new TextEncoder().encode(text));
  }
}

/** Two backups, between which keys are deleted and their tombstones removed: the second one uploads everything again. */
async function renewed(t: TestContext) {
  const world = await start(t, COMPACTED);
  const earlyUs = await world.append("a=1", "b=1");
  await world.append("c=1", "a=2");
  const firstUs = await world.backUp();
  const unknownUs = await world.moment();
  await world.append("b", "a=bad", "tick=1");
  await world.compact();
  assert.ok(world.topic.tombstoneBounds.removedTombstonesEnd > 4);
  return { ...world, earlyUs, firstUs, unknownUs, secondUs: await world.backUp() };
}

test("a backup that uploads a compacted topic again keeps earlier times for the retention", async (t) => {
  const { append, backUp, restore, skip, store, earlyUs, firstUs } = await renewed(t);
  for (let day = 1; day <= 7; day += 1) {
    assert.deepEqual((await restore(earlyUs)).keys, { a: "1", b: "1" });
    assert.deepEqual((await restore(firstUs)).keys, { a: "2", b: "1", c: "1" });
    skip(DAY_MS - 1_000);
    await append(`tick=${day}`);
    await backUp();
  }
  assert.deepEqual((await restore(firstUs)).keys, { a: "2", b: "1", c: "1" });
  assert.deepEqual((await restore()).keys, { a: "bad", c: "1", tick: "7" });
  for (let day = 8; day <= 12; day += 1) {
    skip(DAY_MS);
    await append(`tick=${day}`);
    await backUp();
  }
  await assert.rejects(restore(firstUs), { reason: "ARCHIVE_INEXACT" });
  const hasOld = [...store.objects.values()].some((bytes) => {
    return Buffer.from(bytes).includes(Buffer.from(toBody({ key: "b", value: "1" })));
  });
  assert.equal(hasOld, false, "the replaced records have left the archive");
});

test("a time is refused when records that no backup has read may have been appended by then", async (t) => {
  const { restore, firstUs, unknownUs, secondUs } = await renewed(t);
  await assert.rejects(restore(unknownUs), inexact(firstUs, secondUs));
  const { keys, flaw } = await restore(unknownUs, true);
  assert.deepEqual(keys, { a: "2", b: "1", c: "1" });
  assert.match(flaw ?? "", /records at offsets 4 to 4 may have been appended by then/);
});

test("a time is refused when compaction removed a value of that time before a backup read it", async (t) => {
  const { append, backUp, restore, compact } = await start(t, COMPACTED);
  await append("a=1");
  const firstUs = await backUp();
  await append("a=2");
  const lostUs = await append("b=1");
  await append("a=3", "c=1");
  await compact();
  const keptUs = await append("c=2");
  await append("c=3");
  const secondUs = await backUp();
  await assert.rejects(restore(lostUs), inexact(firstUs, secondUs));
  assert.deepEqual((await restore(keptUs)).keys, { a: "3", b: "1", c: "2" });
});

test("of an archive of release 0.2.0, an earlier time is restored while its parts are there, and then refused", async (t) => {
  const { append, backUp, restore, store, firstUs, secondUs } = await renewed(t);
  downgrade(store);
  assert.deepEqual((await restore(firstUs)).keys, { a: "2", b: "1", c: "1" });
  const [replaced = ""] = [...store.objects.keys()].filter((key) => /parts\/0+-0+4-/.test(key));
  assert.ok(store.objects.delete(replaced));
  await assert.rejects(restore(firstUs), inexact(undefined, secondUs));
  await append("d=1");
  await backUp();
  await assert.rejects(restore(firstUs), inexact(undefined, secondUs));
  assert.deepEqual((await restore(secondUs)).keys, { a: "bad", c: "1", tick: "1" });
});

test("a backup loses no key when compaction overtakes it", async (t) => {
  const { node, append, backUp, restore, compact } = await start(t, COMPACTED);
  await append("a=1", "b=1");
  const { capture, read } = sourceOf(node, "t");
  let isFirst = true;
  const slow: PartitionSource = {
    capture,
    async read(first, end) {
      if (isFirst) {
        isFirst = false;
        await append("a=2", "c=1");
        await compact();
      }
      return await read(first, end);
    },
  };
  await backUp(slow);
  assert.deepEqual((await restore()).keys, { a: "2", b: "1", c: "1" });
});

test("records that were trimmed before a backup read them spoil only the times between two backups", async (t) => {
  const { topic, append, backUp, restore } = await start(t, {});
  await append("a=0", "a=1");
  const firstUs = await backUp();
  await append("a=2");
  const lostUs = await append("a=3");
  await topic.trim(3);
  const secondUs = await backUp();
  assert.deepEqual((await restore(firstUs)).offsets, [0, 1]);
  await assert.rejects(restore(lostUs), inexact(firstUs, secondUs));
  assert.deepEqual((await restore(secondUs)).offsets, [3]);
});

test("a backup under a clock that is behind does not vouch for later records with the same time", async (t) => {
  const { topic, written, append, backUp, restore, skip } = await start(t, {});
  await append("a=1");
  skip(-10_000);
  await backUp();
  await append("b=1");
  const [first, second] = written.map(({ timeUs }) => timeUs);
  assert.equal(second, first);
  await topic.trim(2);
  skip(20_000);
  await append("c=1");
  await backUp();
  await assert.rejects(restore(second), { reason: "ARCHIVE_INEXACT" });
});

test("a backup under a clock that is behind is offered only if a restore accepts its time", async (t) => {
  const { store, append, backUp, restore, skip, compact } = await start(t, COMPACTED);
  await append("a=1");
  skip(-10_000);
  await backUp();
  await append("b=1", "c=1");
  skip(20_000);
  await append("c=2", "d=1");
  await compact();
  await backUp();
  const [{ clusterId, topicId } = assert.fail()] = await topicsIn(store);
  const { spans } = await findRestorableTimes(store, clusterId, topicId, new Set());
  assert.ok(spans.length > 0);
  for (const { fromUs } of spans) await restore(fromUs);
});

test("a record from a clock that was ahead does not hide later ones that were trimmed", async (t) => {
  const { topic, append, backUp, restore, skip, compact } = await start(t, {});
  await append("a=1");
  await backUp();
  skip(HOUR_MS);
  await append("b=1");
  await backUp();
  skip(-HOUR_MS);
  await compact();
  const timeUs = await append("c=1");
  await append("d=1");
  await topic.trim(4);
  await backUp();
  await assert.rejects(restore(timeUs), { reason: "ARCHIVE_INEXACT" });
  await append("e=1");
  skip(DAY_MS);
  await append("f=1");
  await backUp();
  await assert.rejects(restore(timeUs), { reason: "ARCHIVE_INEXACT" });
});

test("a time before the first backup is refused when the topic may have had older records", async (t) => {
  const { topic, append, backUp, restore } = await start(t, {});
  const earlyUs = await append("a=0", "a=1");
  await topic.trim(1);
  const firstUs = await backUp();
  await assert.rejects(restore(earlyUs), inexact(undefined, firstUs));
  assert.deepEqual((await restore(earlyUs, true)).offsets, [1]);
});

test("the last backup before the retention still describes the times after it", async (t) => {
  const { topic, append, backUp, restore, skip, moment } = await start(t, {});
  await append("a=0", "a=1");
  await topic.trim(1);
  await topic.groups.create("old", 1, {});
  await backUp();
  skip(2 * WEEK_MS);
  const quietUs = await moment();
  skip(HOUR_MS);
  await topic.groups.create("new", 1, {});
  await topic.trim(2);
  for (let count = 0; count < 40; count += 1) {
    await append("b=1");
    await backUp();
  }
  const { offsets, stateTimeUs } = await restore(quietUs);
  assert.deepEqual(offsets, [1]);
  assert.ok(stateTimeUs < quietUs);
});

test("the first hour of an archive can be restored after its heads were deleted", async (t) => {
  const { topic, append, backUp, restore } = await start(t, {});
  await append("a=0", "a=1");
  await topic.trim(1);
  await backUp();
  const untilUs = await append("a=2");
  for (let count = 0; count < 40; count += 1) {
    await backUp();
    await append("b=1");
  }
  assert.deepEqual((await restore(untilUs)).offsets, [1, 2]);
});

test("records with times in the future do not hide those that were appended after them", async (t) => {
  const { append, backUp, restore, skip, clock } = await start(t, {});
  await append("a=0");
  await backUp();
  skip(365 * DAY_MS);
  await append("a=1");
  skip(-365 * DAY_MS);
  await clock.advance(2_000);
  const untilUs = await append("a=2");
  await append("a=3");
  await backUp();
  assert.deepEqual((await restore(untilUs)).offsets, [0, 1, 2]);
});

test("topics that were created between the last list of topics and the time are restored", async (t) => {
  const { node, clock, store, moment } = await start(t, {});
  const { clusterId } = await sourceOf(node, "t").capture();
  const create = async (name: string) => {
    const { id } = await node.topics.create(name, {});
    await node.topics.topic(name).produce({ records: texts("x") });
    return id;
  };
  const backUpAll = async () => {
    const topics = node.topics.list({ limit: 10 }).topics.map(({ name, id }) => ({
      name,
      topicId: id,
    }));
    for (const { name } of topics) await backUpTopic(store, sourceOf(node, name), WEEK_MS);
    const timeUs = clock.wallUs();
    await backUpCluster(store, clusterId, WEEK_MS, async () => ({ clusterId, timeUs, topics }));
  };
  const oldId = await create("again");
  await create("deleted");
  await backUpAll();
  await node.topics.delete("deleted");
  await moment();
  await backUpAll();
  const earlyUs = await moment();
  await node.topics.delete("again");
  const newId = await create("again");
  await create("added");
  const untilUs = await moment();
  await create("late");
  await backUpAll();
  const choiceAt = async (timeUs: number) => {
    const cluster = await archivedCluster(store, clusterId, timeUs);
    return new TopicChoice(store, await topicsIn(store), cluster, timeUs);
  };
  const [early, late] = [await choiceAt(earlyUs), await choiceAt(untilUs)];
  assert.deepEqual((await early.names()).toSorted(), ["again", "default", "t"]);
  assert.deepEqual((await late.names()).toSorted(), ["added", "again", "default", "t"]);
  assert.equal((await early.topicNamed("again", true))?.topicId, oldId);
  assert.equal((await late.topicNamed("again", true))?.topicId, newId);
});

for (const seed of seedsFromEnv(4)) {
  test(`every time is restored exactly or refused, and every backup is restored (seed ${seed})`, async (t) => {
    const world = await start(t, COMPACTED);
    const { topic, written, restore } = world;
    const random = makeRandom(seed);
    const below = (count: number) => integerFrom(random, 0, count - 1);
    // As a continuous archive does, these runs save every record before it can be removed.
    const isContinuous = seed % 2 === 0;
    const backups = [{ timeUs: await world.backUp(), startOffset: 0 }];
    world.skip(HOUR_MS);
    const times: number[] = [];
    for (let step = 0; step < 50; step += 1) {
      const choice = below(10);
      const { firstOffset, nextOffset } = topic.status();
      if (choice < 6) {
        const record = () => (below(4) === 0 ? `k${below(5)}` : `k${below(5)}=${step}`);
        times.push(await world.append(...Array.from({ length: 1 + below(3) }, record)));
      } else if (choice < 8) await world.compact();
      else if (below(3) === 0) await topic.trim(Math.min(nextOffset, firstOffset + below(8)));
      if (isContinuous || below(5) === 0 || step === 49) {
        backups.push({ timeUs: await world.backUp(), startOffset: topic.status().firstOffset });
      }
      world.skip(HOUR_MS);
    }
    let exactCount = 0;
    for (const untilUs of [...times, ...backups.map(({ timeUs }) => timeUs)]) {
      const mustWork = isContinuous || backups.some(({ timeUs }) => timeUs === untilUs);
      const restored = await restore(untilUs).catch((error) => {
        if (mustWork || !hasReason(error, "ARCHIVE_INEXACT")) throw error;
      });
      if (restored === undefined) continue;
      exactCount += 1;
      const { startOffset, nextOffset, keys, stateTimeUs } = restored;
      const then = written.filter(({ timeUs }) => timeUs <= untilUs);
      assert.equal(nextOffset, then.length);
      assert.equal(
        startOffset,
        backups.findLast(({ timeUs }) => timeUs <= stateTimeUs)?.startOffset,
      );
      assert.ok(stateTimeUs <= untilUs);
      assert.deepEqual(keys, keysOf(then.slice(startOffset)), printTime(untilUs));
    }
    assert.ok(exactCount >= backups.length);
  });
}
