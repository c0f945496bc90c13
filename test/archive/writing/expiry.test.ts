// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { hashOf } from "../../../src/archive/format/heads.ts";
import { restoreTopic } from "../../../src/archive/restore.ts";
import { hashInSteps } from "../../../src/archive/stores/hashing.ts";
import { backUpTopic } from "../../../src/archive/upload.ts";
import { purgeDeletedTopics } from "../../../src/archive/writing/purge.ts";
import { EMPTY_BYTES } from "../../../src/base/bytes.ts";
import { DAY_MS, HOUR_MS, MIB } from "../../../src/base/units.ts";
import { Node } from "../../../src/cluster/node.ts";
import { CatalogueState } from "../../../src/metadata/catalogue-state.ts";
import { SimClock } from "../../../src/testing/sim-clock.ts";
import { SimFileSystem } from "../../../src/testing/sim-file-system.ts";
import { makeRandom } from "../../support/prng.ts";
import { nodeOptions, SMALL, startNode, texts } from "../../support/simulated/node.ts";
import { toBody } from "../../topics/cleanup/mirror.ts";
import { contentOf, sourceOf, targetOf, topicsIn } from "../local-topics.ts";
import { MemoryStore } from "../memory-store.ts";

const INTERVAL_MS = 1_000;
const RETENTION_MS = 2 * DAY_MS;

/** A clock that can leap, so that days take no CPU time. */
class LeapingClock extends SimClock {
  #leaptMs = 0;

  leap(ms: number): void {
    this.#leaptMs += ms;
    this.jumpWall(ms * 1_000);
  }

  /** Only the archiver sees the leaps: timers are not affected. */
  leaptMonotonicMs(): number {
    return this.monotonicMs() + this.#leaptMs;
  }
}

async function startArchived(
  { retentionMs }: { readonly retentionMs?: number } = { retentionMs: RETENTION_MS },
  { store, clock, fs } = {
    store: new MemoryStore(),
    clock: new LeapingClock(),
    fs: new SimFileSystem(makeRandom(1)),
  },
) {
  store.onWrite = () => {
    store.nowMs = clock.wallUs() / 1_000;
  };
  const archive = {
    name: "memory",
    open: async () => store,
    intervalMs: INTERVAL_MS,
    retentionMs,
  };
  const node = await Node.open({
    ...nodeOptions(fs, 1),
    clock: {
      wallUs: () => clock.wallUs(),
      monotonicMs: () => clock.leaptMonotonicMs(),
      schedule: (ms, callback) => clock.schedule(ms, callback),
    },
    archive,
    settings: { ...SMALL, retentionIntervalMs: 1_000 },
  });
  const rounds = (count = 3) => clock.advance(count * INTERVAL_MS + 1);
  const pass = async (hours: number) => {
    for (let hour = 0; hour < hours; hour += 2) {
      clock.leap(2 * HOUR_MS);
      await rounds();
    }
  };
  return { node, store, clock, fs, rounds, pass };
}

function secretsIn({ objects }: MemoryStore): string[] {
  const text = [...objects.values()].map((bytes) => Buffer.from(bytes).toString("latin1")).join();
  return [...new Set(text.match(/SECRET-[a-z]+!/g))].sort();
}

async function restored(store: MemoryStore, name: string, untilUs?: number): Promise<string[]> {
  const topic = (await topicsIn(store)).find((one) => one.name === name);
  assert.ok(topic !== undefined, `the archive has no topic ${name}`);
  const { node } = await startNode({ seed: 2 });
  try {
    await restoreTopic(store, topic, targetOf(node, true), { untilUs });
    return await contentOf(node, name);
  } finally {
    await node.close();
  }
}

for (const isRemembered of [true, false]) {
  test(`a server without a retention keeps the history of an archive whose own is ${isRemembered ? "longer than the default" : "unknown"}`, async () => {
    const first = await startArchived({ retentionMs: 30 * DAY_MS });
    const { store, clock } = first;
    await first.node.topics.create("deleted", {});
    await first.node.topics.topic("deleted").produce({ records: texts("SECRET-deleted!") });
    await first.node.topics.delete("deleted");
    await first.pass(2);
    await first.node.close();
    for (const key of store.objects.keys())
      if (!isRemembered && key.includes("/retention-")) store.objects.delete(key);

    const { node, pass } = await startArchived({}, { ...first, fs: first.fs.reopen() });
    const secretsAfter = async (days: number) => {
      for (let step = 0; step < 4; step += 1) {
        clock.leap((days * DAY_MS) / 4);
        await pass(2);
      }
      return secretsIn(store).length;
    };
    assert.equal(await secretsAfter(24), 1);
    assert.equal(await secretsAfter(24), isRemembered ? 0 : 1);
    await node.close();
  });
}

test("what quiet topics have removed can be restored for the retention, and then leaves the archive", async () => {
  const { node, store, clock, rounds, pass } = await startArchived();
  const compaction = { compaction: 1, compactionMaxLagMs: 1_000, conflictWindowRecords: 1 };
  await node.topics.create("compacted", { ...compaction, deletionRetentionMs: 1_000 });
  for (const name of ["deleted", "trimmed"]) {
    await node.topics.create(name, {});
    await node.topics.topic(name).produce({ records: texts(`SECRET-${name}!`, "stays") });
  }
  const compacted = node.topics.topic("compacted");
  await compacted.produce({ records: [toBody({ key: "a", value: "SECRET-compacted!" })] });
  await rounds();
  await pass(2);
  const names = ["compacted", "deleted", "trimmed"];
  const before = await Promise.all(names.map((name) => contentOf(node, name)));
  const untilUs = clock.wallUs();
  clock.leap(2 * HOUR_MS);
  await node.topics.delete("deleted");
  await node.topics.topic("trimmed").trim(1);
  for (const key of ["a", "b"]) await compacted.produce({ records: [toBody({ key, value: "x" })] });

  await pass(46);
  for (const [at, name] of names.entries()) {
    assert.deepEqual(await restored(store, name, untilUs), before[at]);
  }
  assert.equal(secretsIn(store).length, 3);
  await pass(44);
  assert.deepEqual(secretsIn(store), []);
  for (const name of ["compacted", "trimmed"]) {
    assert.deepEqual(await restored(store, name), await contentOf(node, name));
  }
  await assert.rejects(restored(store, "trimmed", untilUs), { reason: "ARCHIVE_INEXACT" });
  await pass(6);
  const keys = [...store.objects.keys()];
  await pass(6);
  assert.deepEqual([...store.objects.keys()], keys, "nothing is left to do");
  assert.equal(node.work.archiver.failureCount, 0);
  await node.close();
});

test("uploads continue while a deletion waits, also those of the same topic", async () => {
  const { node, store, clock, rounds } = await startArchived();
  const topic = node.topics.topic("default");
  for (let count = 0; count < 40; count += 1) {
    await topic.produce({ records: texts("x") });
    await rounds(1);
  }
  const deletion = Promise.withResolvers<void>();
  let deletions = 0;
  store.delete = () => {
    deletions += 1;
    return deletion.promise;
  };
  clock.leap(HOUR_MS);
  for (const text of ["first", "second"]) {
    await topic.produce({ records: texts(text) });
    await rounds();
  }
  assert.equal(deletions, 1);
  assert.equal((await restored(store, "default")).length, 42);
  deletion.resolve();
  await node.close();
});

test("a failing archive is a problem of the cluster until all topics are saved", async () => {
  const { node, store, clock, rounds } = await startArchived();
  const problems = async () => {
    await rounds();
    const all = (await node.work.survey.ask()).problems;
    return all.filter(({ kind }) => kind === "archiveFailing");
  };
  const { id } = await node.topics.create("refused", {});
  assert.deepEqual(await problems(), []);
  const { onWrite } = store;
  store.onWrite = (key) => {
    if (key.includes(`/topics/${id}/`)) throw new Error("Access denied");
    onWrite(key);
  };
  for (const name of ["refused", "default"]) {
    await node.topics.topic(name).produce({ records: texts("x") });
  }
  const [problem] = await problems();
  assert.match(problem?.message ?? "", /failing to upload to the archive .*: Access denied$/);
  assert.equal(problem?.blocksRestart, false);
  store.onWrite = onWrite;
  assert.deepEqual(await problems(), []);

  const silence = Promise.withResolvers<void>();
  const put = store.put.bind(store);
  store.put = (key, body) => silence.promise.then(() => put(key, body));
  await node.topics.topic("default").produce({ records: texts("y") });
  assert.deepEqual(await problems(), []);
  clock.leap(HOUR_MS);
  assert.match((await problems())[0]?.message ?? "", /has been waiting \d+ s for an upload/);
  silence.resolve();
  assert.deepEqual(await problems(), []);
  await node.close();
});

test("the catalogue confirms only the deletion of topics that it has created", async () => {
  const { node } = await startNode({ seed: 1 });
  const { backups } = node.topics;
  const [kept, gone] = [await node.topics.create("kept", {}), await node.topics.create("gone", {})];
  await node.topics.delete("gone");
  const { clusterId, state } = await backups.capture("kept", 0, {});
  // The last one may be in the archive when this is an old data directory.
  const ids = [kept.id - 2, kept.id, gone.id, gone.id + 1];
  assert.deepEqual(backups.findDeleted(clusterId, ids), [gone.id]);
  assert.deepEqual(backups.findDeleted("another", ids), []);
  const topicId = await backups.begin("restored", state, 10, {});
  await node.topics.delete("restored");
  assert.deepEqual(backups.findDeleted(clusterId, [...ids, topicId]), [gone.id, topicId]);
  const catalogue = node.work.catalogue.state;
  const bytes = catalogue.encode();
  assert.equal(catalogue.encodedBytes, bytes.length);
  const read = CatalogueState.decode(bytes);
  assert.deepEqual(
    ids.filter((id) => read.wasDeleted(id)),
    [gone.id],
  );
  await node.close();
});

test("a deleted topic is purged after the retention by both clocks, counted from when it was recorded", async () => {
  const { node } = await startNode({ seed: 1 });
  const store = new MemoryStore();
  await node.topics.topic("default").produce({ records: texts("SECRET-deleted!") });
  const { clusterId, topicId } = await backUpTopic(store, sourceOf(node, "default"), RETENTION_MS);
  await node.close();
  const foreign = `${clusterId}/topics/${topicId}/parts/readme`;
  await store.put(foreign, EMPTY_BYTES);
  const purge = async (storeDay: number, callerDay: number, isConfirmed = true) => {
    store.nowMs = storeDay * DAY_MS;
    const find = async (ids: readonly number[]) => (isConfirmed ? ids : []);
    await purgeDeletedTopics(store, clusterId, find, callerDay * DAY_MS, RETENTION_MS);
    return { topics: (await topicsIn(store)).length, secrets: secretsIn(store).length };
  };
  const whole = { topics: 1, secrets: 1 };
  assert.deepEqual(await purge(50, 50, false), whole);
  assert.deepEqual(await purge(100, 100), whole);
  assert.deepEqual(await purge(101.9, 101.9), whole);
  assert.deepEqual(await purge(101.9, 500), whole, "the caller's clock is ahead");
  assert.deepEqual(await purge(500, 101.9), whole, "the store's clock is ahead");
  assert.deepEqual(await purge(103, 103, false), whole);
  assert.deepEqual(await purge(103, 103), { topics: 0, secrets: 1 });
  assert.deepEqual(await purge(103.9, 103.9), { topics: 0, secrets: 1 }, "a restore has a day");
  await purge(104, 104);
  await purge(105, 105);
  assert.deepEqual([...store.objects.keys()], [foreign]);
});

for (const [step, days] of [
  ["recorded", [100]],
  ["expired", [100, 103]],
] as const) {
  test(`a topic that returns after its deletion was ${step} gets the whole retention again`, async () => {
    const { node } = await startNode({ seed: 1 });
    const store = new MemoryStore();
    const backUp = async (text: string) => {
      await node.topics.topic("default").produce({ records: texts(text) });
      return await backUpTopic(store, sourceOf(node, "default"), RETENTION_MS);
    };
    const { clusterId } = await backUp("old");
    const purge = (day: number) => {
      store.nowMs = day * DAY_MS;
      return purgeDeletedTopics(store, clusterId, async (ids) => ids, store.nowMs, RETENTION_MS);
    };
    for (const day of days) await purge(day);
    // The server runs on a snapshot of its disk from before the deletion, until the topic is deleted again.
    store.nowMs = 200 * DAY_MS;
    const { topicId } = await backUp("new");
    const expected = await contentOf(node, "default");
    await node.close();
    for (const day of [201, 202.9]) {
      await purge(day);
      assert.deepEqual(await restored(store, "default"), expected);
    }
    assert.deepEqual(await purge(203), [topicId]);
    await purge(204);
    assert.deepEqual([...store.objects.keys()], []);
  });
}

test("hashing a part yields to other work after each half MiB", async () => {
  const pieces = [new Uint8Array(3 * MIB).fill(1), ...Array(8).fill(new Uint8Array(MIB / 4))];
  let [bytesInTurn, bytesMax] = [0, 0];
  const hash = await hashInSteps(pieces, ({ length }) => {
    bytesInTurn += length;
    bytesMax = Math.max(bytesMax, bytesInTurn);
    setImmediate(() => {
      bytesInTurn = 0;
    });
  });
  assert.deepEqual([hash, bytesMax], [hashOf(pieces), MIB / 2]);
});

test("a quiet topic's erased records leave a continuous archive, and so do trimmed ones before a later erasure", async () => {
  const { node, store, rounds, pass } = await startArchived();
  await node.topics.create("t", { eraseDeletedKeys: 1, compactionMaxLagMs: 2_000 });
  const topic = node.topics.topic("t");
  const write = (key: string, value?: string) =>
    topic.produce({ records: [toBody({ key, value })] });
  for (const key of ["trimmed", "erased", "kept", "later"]) await write(key, `SECRET-${key}!`);
  await rounds();
  await write("erased");
  await pass(2);
  await topic.trim(1);
  await pass(40);
  assert.equal(secretsIn(store).length, 4);
  await write("later");
  await pass(48);
  assert.deepEqual(secretsIn(store), ["SECRET-kept!", "SECRET-later!"]);
  await pass(42);
  assert.deepEqual(secretsIn(store), ["SECRET-kept!"]);
  assert.deepEqual(await restored(store, "t"), await contentOf(node, "t"));
  await node.close();
});

test("a record that is erased just after a renewal leaves a continuous archive within 10 days", async () => {
  const { node, store, rounds, pass } = await startArchived({ retentionMs: 7 * DAY_MS });
  await node.topics.create("t", { eraseDeletedKeys: 1, compactionMaxLagMs: 2_000 });
  const write = (value?: string) =>
    node.topics.topic("t").produce({ records: [toBody({ key: "ann", value })] });
  await write("SECRET-ann!");
  await rounds();
  await write();
  await pass(7 * 24);
  assert.equal(secretsIn(store).length, 1);
  await pass(3 * 24);
  assert.deepEqual(secretsIn(store), []);
  await node.close();
});
