// @runtimes bun

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { backUpTopic } from "../../../src/archive/upload.ts";
import { LEVEL_FLOOR } from "../../../src/base/features.ts";
import { ERASE_AUTO, ERASE_OFF, ERASE_ON } from "../../../src/base/setting-definitions.ts";
import { CatalogueState } from "../../../src/metadata/catalogue-state.ts";
import type { TopicSettings } from "../../../src/topics/definitions/settings.ts";
import { Tombstones } from "../../../src/topics/keys/tombstones.ts";
import type { PartitionHandle } from "../../../src/topics/partition-handle.ts";
import type { RecordSource } from "../../../src/topics/records/reads.ts";
import type { ProduceBatch } from "../../../src/topics/topics.ts";
import { restoreAll, sourceOf } from "../../archive/local-topics.ts";
import { MemoryStore } from "../../archive/memory-store.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { type Life, type LifeOptions, startNode } from "../../support/simulated/node.ts";
import { readToEnd } from "../../support/topic-reads.ts";
import { toBody, toText } from "../../topics/cleanup/mirror.ts";

// Goal: in a new topic, proglog's own deletions erase their keys, and no other tombstone does.

const LAG = { compactionMaxLagMs: 8_000 };
const OPTIONS = { settings: { retentionIntervalMs: 1_000, keyFileRecords: 8 } };
const KAFKA = { isFromKafka: true };

/** @param texts `key=value`, or a key alone for a tombstone */
const bodiesOf = (...texts: string[]) =>
  texts.map((one) => toBody({ key: one.split("=")[0] ?? "", value: one.split("=")[1] }));

async function textsOf(source: RecordSource): Promise<string> {
  const records = await readToEnd(source, 0, { recordsMax: 3, bytesMax: 600 });
  return records.map(({ body }) => toText(body)).join(" ");
}

async function start(t: TestContext, options: LifeOptions = {}) {
  const life = await startNode({ ...OPTIONS, ...options });
  t.after(() => life.node.close());
  const { topics } = life.node;
  return {
    ...life,
    topics,
    create: (settings: TopicSettings = {}) => topics.create("t", { ...LAG, ...settings }),
    append: (texts: string, rest: Partial<ProduceBatch> = {}) =>
      topics.topic("t").produce({ ...rest, records: bodiesOf(...texts.split(" ")) }),
    /** Reads the whole topic after the deadline. */
    async remaining() {
      await life.clock.advance(LAG.compactionMaxLagMs);
      return await textsOf(topics.topic("t"));
    },
  };
}

async function backUp({ node }: Life): Promise<MemoryStore> {
  const store = new MemoryStore();
  await backUpTopic(store, sourceOf(node, "t"), 0);
  return store;
}

test("a deletion erases its key on all replicas, and Kafka's null value does so only with the setting", async (t) => {
  const cluster = await Several.three(1, OPTIONS);
  t.after(() => cluster.closeAll());
  await cluster.create("t", LAG);
  await cluster.until(() => cluster.isReplicated("t"));
  await cluster.lead("t", "a");
  const { topics } = cluster.node("a");
  const topic = topics.topic("t");
  await cluster.run(topic.produce({ ...KAFKA, records: bodiesOf("row=created", "row") }));
  await cluster.run(topic.produce({ records: bodiesOf("room=secret", "room", "room=new") }));
  const kept = "row=created row=deleted room=deleted room=new";
  const byPrefix = topic.select({ key: Buffer.from("ro"), isPrefix: true });
  assert.equal(await cluster.run(textsOf(byPrefix)), kept);

  const check = async (texts: string, erased: string) => {
    await cluster.clock.advance(LAG.compactionMaxLagMs);
    for (const name of ["a", "b", "c"]) {
      assert.equal(await cluster.run(textsOf(cluster.node(name).topics.topic("t"))), texts);
      const files = cluster.server(name).fs.dump();
      for (const path of cluster.files(name, "t"))
        assert.ok(!Buffer.from(files.get(path) ?? []).includes(erased), path);
    }
  };
  await check(kept, "secret");
  await cluster.stop("c");
  await cluster.run(topics.update("t", { eraseDeletedKeys: ERASE_ON }, []));
  await cluster.clock.advance(LAG.compactionMaxLagMs);
  await cluster.start("c", OPTIONS);
  await check("row=deleted room=deleted room=new", "created");
});

test("a topic without a deletion is neither indexed nor searched", async (t) => {
  const { append, create, fs, node, remaining, topics } = await start(t);
  const searches = t.mock.method(Tombstones.prototype, "list");
  const { id, settings } = await create();
  assert.deepEqual(
    [settings, topics.topic("default").info.settings].map((one) => one.eraseDeletedKeys),
    [ERASE_AUTO, ERASE_AUTO],
  );
  for (let count = 0; count < 10; count += 1) await append("row=1 row", KAFKA);
  assert.equal((await remaining()).split(" ").length, 20);
  assert.equal(await node.cluster.keyErasureOf(id), undefined);
  assert.equal(searches.mock.callCount(), 0);
  assert.deepEqual(
    [...fs.dump().keys()].filter((path) => path.includes("key")),
    [],
  );
});

test("an older topic keeps its histories, also when it is restored or gets the new default", async (t) => {
  const old = await start(t);
  await old.create();
  // Unlike the registry, the handle removes the stored value.
  const { effectiveSettings } = await (old.topics.topic("t") as PartitionHandle).update({}, [
    "eraseDeletedKeys",
  ]);
  assert.equal(effectiveSettings.eraseDeletedKeys, ERASE_OFF);
  await old.append("ann=1 ann");
  await old.append("bob=1 bob");
  const kept = "ann=1 ann=deleted bob=1 bob=deleted";
  assert.equal(await old.remaining(), kept);

  const copy = await start(t);
  await restoreAll(await backUp(old), copy.node);
  await copy.append("ann");
  assert.equal(await copy.remaining(), `${kept} ann=deleted`);

  await old.topics.update("t", {}, ["eraseDeletedKeys"]);
  await old.append("cy=1 cy");
  assert.equal(await old.remaining(), `${kept} cy=deleted`);
});

for (const isErased of [false, true]) {
  test(`a restore ${isErased ? "after" : "before"} the erasure keeps the meaning of each tombstone`, async (t) => {
    const source = await start(t);
    await source.create();
    await source.append("row=created row", KAFKA);
    await source.append("ann=secret ann");
    if (isErased) await source.remaining();
    const store = await backUp(source);
    const copy = await start(t);
    await restoreAll(store, copy.node);
    const ann = copy.topics.topic("t").select({ key: Buffer.from("a"), isPrefix: true });
    assert.equal(await textsOf(ann), "ann=deleted");
    assert.equal(await copy.remaining(), "row=created row=deleted ann=deleted");
  });
}

test("only a deletion cancels delayed records, and a delayed tombstone is refused", async (t) => {
  const { append, create, remaining, topics } = await start(t);
  await create();
  const after = (delayMs: number) => ({ options: [{ index: 0, delayMs }] });
  await append("bob=1");
  await assert.rejects(append("bob", after(1_000)), /with a ttl/);
  await append("row=job", after(1_000_000));
  await append("row", KAFKA);
  await append("ann=job", after(1_000_000));
  await append("ann");
  assert.equal(await remaining(), "bob=1 row=job row=deleted ann=deleted");
  const waiting = topics.topic("t").delays.list(0, 10);
  assert.deepEqual(
    waiting.map(({ offset }) => offset),
    [1],
  );
});

test("a deletion is erased after a restart", async (t) => {
  const first = await start(t);
  await first.create();
  await first.append("ann=secret ann");
  await first.node.close();
  const { remaining } = await start(t, { fs: first.fs, clock: first.clock, seed: 2 });
  assert.equal(await remaining(), "ann=deleted");
});

test("before the upgrade is finalized, erasure cannot be turned off while a deletion waits", async (t) => {
  t.mock.getter(CatalogueState.prototype, "featureLevel", () => LEVEL_FLOOR);
  const { append, create, remaining, topics } = await start(t);
  await create();
  await append("ann=1 ann");
  const turnOff = () => topics.update("t", { eraseDeletedKeys: ERASE_OFF }, []);
  await assert.rejects(turnOff(), { reason: "FEATURE_LEVEL_LOW" });
  assert.equal(await remaining(), "ann=deleted");
  await turnOff();
});
