// @runtimes bun

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { backUpTopic } from "../../../src/archive/upload.ts";
import { LEVEL_FLOOR } from "../../../src/base/features.ts";
import { ERASE_ON } from "../../../src/base/setting-definitions.ts";
import { CatalogueState } from "../../../src/metadata/catalogue-state.ts";
import { DeletionWatch } from "../../../src/service/log/deletion-watch.ts";
import { CHECKPOINT_NAME, ERASED_NAME } from "../../../src/storage/layout.ts";
import type { TopicSettings } from "../../../src/topics/definitions/settings.ts";
import type { RecordSource } from "../../../src/topics/records/reads.ts";
import type { ProduceBatch } from "../../../src/topics/topics.ts";
import { restoreAll, sourceOf } from "../../archive/local-topics.ts";
import { MemoryStore } from "../../archive/memory-store.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { readToEnd } from "../../support/topic-reads.ts";
import { toBody, toText } from "../../topics/cleanup/mirror.ts";

// Goal: a tombstone leaves a topic without compaction when nothing needs it any more, and no earlier.

const RETENTION_MS = 6_000;
const SETTINGS = { compactionMaxLagMs: 2_000, deletionRetentionMs: RETENTION_MS };
/** Enough for an erasure, the retention of its tombstones and their removal. */
const WHOLE_MS = 16_000;
const OPTIONS = { settings: { retentionIntervalMs: 1_000, keyFileRecords: 8 } };
const KAFKA = { isFromKafka: true };

async function textsOf(source: RecordSource): Promise<string> {
  const records = await readToEnd(source, 0, { recordsMax: 3, bytesMax: 600 });
  return records.map(({ body }) => toText(body)).join(" ");
}

async function start(t: TestContext, serverCount: 1 | 3, settings: TopicSettings | "none" = {}) {
  const cluster = serverCount === 3 ? await Several.three(1, OPTIONS) : new Several();
  t.after(() => cluster.closeAll());
  if (serverCount === 1) await cluster.start("a", OPTIONS);
  if (settings !== "none") {
    await cluster.create("t", { ...SETTINGS, ...settings });
    await cluster.until(() => cluster.isReplicated("t", serverCount));
    await cluster.lead("t", "a");
  }
  const topic = (name = "a") => cluster.node(name).topics.topic("t");
  return {
    cluster,
    topic,
    machine: (name = "a") =>
      cluster.node(name).work.replicas.get(cluster.topicId("t"))?.machine ?? assert.fail(name),
    /** Damages the first record of server `a`, and repairs it. */
    async repair() {
      const [path = ""] = cluster.files("a", "t").filter((one) => one.endsWith(".log"));
      await cluster.damage("a", path, 14, 4);
      const replica = cluster.node("a").work.replicas.get(cluster.topicId("t"));
      assert.ok(replica && (await cluster.run(replica.machine.repair(0))));
    },
    /** @param texts `key=value`, or a key alone for a tombstone */
    append(texts: string, rest: Partial<ProduceBatch> = {}) {
      const parts = texts.split(" ").map((one) => one.split("="));
      const records = parts.map(([key = "", value]) => toBody({ key, value }));
      return cluster.run(topic().produce({ ...rest, records }));
    },
    update: (changes: TopicSettings) =>
      cluster.run(cluster.node("a").topics.update("t", changes, [])),
    async after(ms: number, name = "a") {
      await cluster.clock.advance(ms);
      return await cluster.run(textsOf(topic(name)));
    },
  };
}

test("a tombstone leaves the segments and key files of every replica after its retention", async (t) => {
  const { cluster, append, after, topic } = await start(t, 3);
  await append("row=1 row", KAFKA);
  await append("secret-user=1 bob=1 bob bob=2 cy=1 cy=2 cy=3 secret-user");
  const rest = "bob=2 cy=1 cy=2 cy=3";
  assert.equal(
    await after(RETENTION_MS),
    `row=1 row=deleted bob=deleted ${rest} secret-user=deleted`,
  );
  await cluster.clock.advance(WHOLE_MS);
  for (const name of ["a", "b", "c"]) {
    assert.equal(await after(0, name), `row=1 row=deleted ${rest}`);
    assert.equal(topic(name).tombstoneBounds.removedTombstonesEnd, 10);
    const files = [...cluster.server(name).fs.dump()];
    const holders = files.filter(([, bytes]) => Buffer.from(bytes).includes("secret-user"));
    assert.deepEqual(
      holders.map(([path]) => path),
      [],
    );
  }
  cluster.cutPower("b");
  await cluster.start("b", OPTIONS);
  await cluster.lead("t", "a");
  assert.equal((await append("dee=1")).firstOffset, 10);
  assert.equal(await after(1_000, "b"), `row=1 row=deleted ${rest} dee=1`);
});

test("a tombstone stays while a replica that has not erased its key is down", async (t) => {
  const { cluster, append, after } = await start(t, 3);
  await append("ann=1 bob=1");
  await cluster.stop("c");
  await append("ann");
  assert.equal(await after(WHOLE_MS), "bob=1 ann=deleted");
  await cluster.start("c", OPTIONS);
  assert.equal(await after(RETENTION_MS - 1_000, "c"), "bob=1 ann=deleted");
  assert.equal(await after(WHOLE_MS, "c"), "bob=1");
});

test("a condition that looks back on a removed tombstone is refused, also after a restart", async (t) => {
  const { cluster, append, after } = await start(t, 1);
  const since = (offset: number) => ({ unchanged: { since: offset, keys: [Buffer.from("ann")] } });
  await append("ann=1 ann bob=1");
  await assert.rejects(append("ann=2", since(1)), { reason: "KEY_CHANGED" });
  assert.equal(await after(WHOLE_MS), "bob=1");
  cluster.cutPower("a");
  await cluster.start("a", OPTIONS);
  await cluster.leads("t");
  await assert.rejects(append("ann=2", since(1)), { reason: "CONDITION_EXPIRED" });
  await append("ann=3", since(2));
  assert.equal(await after(0), "bob=1 ann=3");
});

test("a tombstone waits for a consumer group, unless that skips tombstones", async (t) => {
  const { cluster, append, after, topic } = await start(t, 1);
  await cluster.run(topic().groups.create("model", 0, { holdsRetention: 0 }));
  await cluster.run(topic().groups.create("queue", 0, { holdsRetention: 0, skipsTombstones: 1 }));
  await append("ann=1 ann");
  assert.equal(await after(WHOLE_MS), "ann=deleted");
  await cluster.run(topic().groups.delete("model"));
  assert.equal(await after(WHOLE_MS), "");
});

test("a postponed tombstone stays, and leaves after its own erasure", async (t) => {
  const { cluster, append, after, topic } = await start(t, 1);
  await append("bob=1");
  await cluster.run(topic().groups.create("queue", 1, { holdsRetention: 1, skipsTombstones: 1 }));
  await append("ann=job ann bob");
  assert.equal(await after(WHOLE_MS), "ann=job ann=deleted");
  const { cleanOffset } = topic().tombstoneBounds;
  await cluster.run(topic().groups.delete("queue"));
  assert.equal(await after(RETENTION_MS), "ann=deleted");
  assert.equal(await after(WHOLE_MS), "");
  assert.ok(
    (topic().tombstoneBounds.cleanOffsetMin ?? 0) > cleanOffset,
    "a reader may have got the job",
  );
});

test("a null value leaves only after it has erased too", async (t) => {
  const { append, after, update } = await start(t, 1);
  await append("row=1 row", KAFKA);
  await append("ann=1 ann");
  assert.equal(await after(WHOLE_MS), "row=1 row=deleted");
  await update({ eraseDeletedKeys: ERASE_ON });
  assert.equal(await after(RETENTION_MS), "row=deleted");
  assert.equal(await after(WHOLE_MS), "");
});

test("an older topic and its restored copy keep their tombstones until the retention is given again", async (t) => {
  const level = t.mock.getter(CatalogueState.prototype, "featureLevel", () => LEVEL_FLOOR);
  const old = await start(t, 1);
  await old.append("ann=1 ann");
  level.mock.restore();
  await old.update({ compactionMaxLagMs: 1_000 });
  assert.equal(await old.after(WHOLE_MS), "ann=deleted");
  const store = new MemoryStore();
  await old.cluster.run(backUpTopic(store, sourceOf(old.cluster.node("a"), "t"), 0));
  const copy = await start(t, 1, "none");
  await copy.cluster.run(restoreAll(store, copy.cluster.node("a")));
  assert.equal(await copy.after(WHOLE_MS), "ann=deleted");
  const status = () => copy.cluster.node("a").cluster.keyErasureOf(copy.cluster.topicId("t"));
  assert.equal((await copy.cluster.run(status()))?.keepsTombstones, true);
  await copy.update({ deletionRetentionMs: RETENTION_MS });
  assert.equal(await copy.after(WHOLE_MS), "");
  assert.equal((await copy.cluster.run(status()))?.keepsTombstones, undefined);
});

test("a backup that never saw a tombstone does not bring its key back", async (t) => {
  const { cluster, append, after } = await start(t, 1);
  const store = new MemoryStore();
  const backUp = () => cluster.run(backUpTopic(store, sourceOf(cluster.node("a"), "t"), 0));
  await append("ann=secret bob=1");
  await backUp();
  await append("ann");
  assert.equal(await after(WHOLE_MS), "bob=1");
  await backUp();
  const copy = await start(t, 1, "none");
  await copy.cluster.run(restoreAll(store, copy.cluster.node("a")));
  assert.equal(await copy.after(0), "bob=1");
  assert.equal(copy.topic().tombstoneBounds.removedTombstonesEnd, 3);
});

test("readers are still told after the checkpoint is lost", async (t) => {
  const { cluster, append, after, topic } = await start(t, 1);
  await append("ann=1 bob=1 ann");
  assert.equal(await after(WHOLE_MS), "bob=1");
  await append("cy=1");
  await cluster.stop("a");
  const { fs } = cluster.server("a");
  const erased = [...fs.dump().keys()].find((path) => path.endsWith(ERASED_NAME)) ?? "";
  await fs.remove(erased.replace(ERASED_NAME, CHECKPOINT_NAME));
  await cluster.start("a", OPTIONS);
  await cluster.leads("t");
  assert.equal(await after(0), "bob=1 cy=1");
  assert.equal(topic().tombstoneBounds.removedTombstonesEnd, 3);
});

test("a repair takes no removed tombstone from a peer that still has it", async (t) => {
  const { append, after, machine, repair } = await start(t, 3);
  await append("bob=1 ann=1 ann");
  await append("row", KAFKA);
  assert.equal(await after(RETENTION_MS - 1_000), "bob=1 ann=deleted row=deleted");
  for (const name of ["b", "c"]) t.mock.method(machine(name).cleaner, "pass", async () => false);
  assert.equal(await after(WHOLE_MS), "bob=1 row=deleted");
  await repair();
  assert.equal(await after(3_000), "bob=1 row=deleted");
});

test("a repair passes the gap of a tombstone that only its peers have removed", async (t) => {
  const { append, after, machine, repair } = await start(t, 3);
  await append("bob=1 ann=1 ann");
  assert.equal(await after(RETENTION_MS - 1_000), "bob=1 ann=deleted");
  t.mock.method(machine().cleaner, "pass", async () => false);
  assert.equal(await after(WHOLE_MS, "b"), "bob=1");
  await repair();
  assert.equal(await after(0), "bob=1");
});

test("a reader that pauses while compaction is turned on misses no null value", async (t) => {
  const { append, after, topic, update } = await start(t, 1);
  await append("row=1 row", KAFKA);
  await append("ann=1 ann");
  assert.equal(await after(WHOLE_MS), "row=1 row=deleted");
  const paused = new DeletionWatch(topic(), { start: undefined, cleanOffset: 0 }, 0);
  await update({ compaction: 1, conflictWindowRecords: 1 });
  assert.equal(await after(WHOLE_MS), "row=deleted");
  paused.check(1);
  await append("bob=1 cy=1");
  assert.equal(await after(WHOLE_MS), "bob=1 cy=1");
  assert.throws(() => paused.check(1), { reason: "DELETIONS_MISSED" });
});
