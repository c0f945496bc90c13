// @runtimes node

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { findSplit } from "../../src/archive/restoring/transaction-cuts.ts";
import { backUpTopic } from "../../src/archive/upload.ts";
import { readStoppedServer } from "../../src/cluster/backup/stopped-server.ts";
import { Node } from "../../src/cluster/node.ts";
import { SimClock } from "../../src/testing/sim-clock.ts";
import { SimFileSystem } from "../../src/testing/sim-file-system.ts";
import { makeRandom } from "../support/prng.ts";
import {
  appendAborted,
  appendCommitted,
  appendOpen,
} from "../support/simulated/held-transactions.ts";
import { nodeOptions, readAll, startNode, texts } from "../support/simulated/node.ts";
import { toBody } from "../topics/cleanup/mirror.ts";
import { start, WEEK_MS } from "./backed-up-topic.ts";
import { restoreAll, sourceOf, topicsIn } from "./local-topics.ts";
import { MemoryStore } from "./memory-store.ts";

const PAUSE_MS = 2_000;

async function restore(t: TestContext, store: MemoryStore, untilUs?: number) {
  const { node, clock } = await startNode({ seed: 2 });
  t.after(() => node.close());
  const restored = await restoreAll(store, node, untilUs);
  return { node, clock, restored, split: findSplit(restored) };
}

test("a backup ends at an open transaction, and reports the acknowledged records behind it", async (t) => {
  const { node, clock, store, append, backUp, verify } = await start(t);
  await append(1, "first");
  await appendAborted(node, "t", texts("aborted", "aborted", "aborted"));
  const end = await appendOpen(node, "t", texts("open"));
  const open = await backUp();
  await append(1, "held");
  const heldUs = clock.wallUs();
  await clock.advance(10);
  await append(1, "later");
  const held = await backUp();
  assert.deepEqual([open.transactions?.heldCount, held.transactions?.heldCount], [0, 2]);
  assert.equal(held.nextOffset, 4);
  const latest = await restore(t, store);
  assert.deepEqual(await readAll(latest.node, "t"), ["first"]);
  assert.match(`${latest.restored[0]?.notes}`, /^lacks 2 acknowledged records.*open at offset 4$/);
  await assert.rejects(restore(t, store, heldUs), { reason: "ARCHIVE_INEXACT" });
  const verified = await verify();
  assert.deepEqual([verified.spans.at(-1)?.toUs, verified.held?.count], [open.timeUs, 2]);

  await end("abort");
  await backUp();
  assert.deepEqual(
    (await verify()).spans.map(({ backups }) => backups),
    [3],
  );
  assert.deepEqual(await readAll((await restore(t, store, heldUs)).node, "t"), ["first", "held"]);
  assert.deepEqual(await readAll((await restore(t, store, heldUs - 1)).node, "t"), ["first"]);
});

test("the restored producers, record IDs and delays fit the end of the backup", async (t) => {
  const { node, clock, store, topic, backUp } = await start(t);
  const records = [toBody({ key: "k", value: "v" })];
  const { epoch } = await topic.openProducer("p");
  const batch = (sequence: number) => ({ records, producer: { id: "p", epoch, sequence } });
  const withId = (id: string) => ({ records, options: [{ index: 0, id }] });
  await topic.produce({ records, options: [{ index: 0, delayMs: 100 }] });
  for (let sequence = 0; sequence < 40; sequence += 1) await topic.produce(batch(sequence));
  await topic.produce(withId("saved"));
  await appendOpen(node, "t", records);
  await topic.produce(batch(40));
  await topic.produce(withId("held"));
  await clock.advance(PAUSE_MS);
  assert.deepEqual(topic.delays.list(0, 1), []);
  await backUp();

  const copy = (await restore(t, store)).node.topics.topic("t");
  assert.equal(copy.delays.list(0, 1)[0]?.offset, 0);
  assert.equal((await copy.produce(batch(39))).duplicate, true);
  await assert.rejects(copy.produce(batch(40)), { reason: "PRODUCER_UNKNOWN" });
  assert.equal((await copy.produce(withId("saved"))).duplicate, true);
  assert.equal((await copy.produce(withId("held"))).duplicate, false);
});

test("only the delays and IDs of committed records are restored", async (t) => {
  const { node, store, backUp } = await start(t);
  const records = [toBody({ key: "k", value: "v" })];
  const outcomes = ["abort", "commit", "open"] as const;
  for (const id of outcomes) {
    const end = await appendOpen(node, "t", records, [{ index: 0, id, delayMs: 3_600_000 }]);
    await backUp();
    if (id !== "open") await end(id);
  }
  const copy = (await restore(t, store)).node.topics.topic("t");
  assert.deepEqual(
    copy.delays.list(0, 9).map(({ offset }) => offset),
    [1],
  );
  for (const id of outcomes) {
    const { duplicate } = await copy.produce({ records, options: [{ index: 0, id }] });
    assert.equal(duplicate, id === "commit");
  }
});

test("a part with aborted records is repaired, and listed again after its head is lost", async (t) => {
  const { node, store, topic, append, backUp, verify, keys, restored } = await start(t);
  const appendSome = async () => {
    await append(2);
    await appendAborted(node, "t", texts("aborted"));
    await append(1);
    return await backUp();
  };
  await appendSome();
  store.objects.delete(keys("parts")[0] ?? "");
  // This source cuts other blocks, so the part cannot get its old bytes.
  await backUpTopic(store, sourceOf(node, "t"), WEEK_MS);
  assert.deepEqual((await verify()).damage, []);

  const { timeUs, content } = await appendSome();
  store.objects.delete(keys("heads").at(-1) ?? "");
  await topic.trim(8);
  await backUp();
  assert.deepEqual(await restored(timeUs), content);
});

test("a restore says when it may have split a transaction", async (t) => {
  const { node, clock, store } = await start(t);
  const save = async (...names: string[]) => {
    await clock.advance(PAUSE_MS);
    for (const name of names) await backUpTopic(store, sourceOf(node, name), WEEK_MS);
    await clock.advance(PAUSE_MS);
  };
  const splitAt = async (untilUs?: number) => (await restore(t, store, untilUs)).split;
  await save("default", "t");
  const beforeUs = clock.wallUs() - 1;
  const end = await appendOpen(node, "t", texts("one half"));
  await clock.advance(PAUSE_MS);
  const duringUs = clock.wallUs() - 1;
  await appendCommitted(node, "default", texts("the other half"));
  await save("default");
  assert.deepEqual(await splitAt(), { having: ["default"], lacking: ["t"] }, "saved too early");
  await save("t");
  assert.deepEqual((await splitAt())?.lacking, ["t"], "saved before the decision arrived");
  await end("commit");
  await save("default", "t");
  assert.equal(await splitAt(), undefined);
  assert.equal(await splitAt(beforeUs), undefined);
  assert.deepEqual((await splitAt(duringUs))?.having, ["t"], "appended before its commit");

  await node.topics.topic("default").groups.create("g", 0, {});
  for (const name of ["default", "t"]) await appendCommitted(node, name, texts("more"));
  await clock.advance(PAUSE_MS);
  const afterUs = clock.wallUs();
  await save("default", "t");
  assert.deepEqual((await splitAt(afterUs))?.lacking, ["default"], "its groups are older");
});

test("the continuous archive reports held records, and omits the coordinator", async () => {
  const [store, clock, fs] = [new MemoryStore(), new SimClock(), new SimFileSystem(makeRandom(1))];
  const archive = { name: "memory", open: async () => store, intervalMs: PAUSE_MS, retentionMs: 0 };
  const node = await Node.open({ ...nodeOptions(fs, 1), clock, archive });
  const { archiver } = node.work;
  const { id } = await node.topics.create("t", {});
  await Promise.all([node.cluster.transactions.kafka.find(), clock.advance(PAUSE_MS)]);
  const flush = () => archiver.lastUploads.flush({ topicIds: [id], timeoutMs: PAUSE_MS });
  const end = await appendOpen(node, "t", texts("open"));
  await clock.advance(2 * PAUSE_MS);
  assert.deepEqual(archiver.lag, { seconds: 0, records: 0 });
  await node.topics.topic("t").produce({ records: texts("held") });
  await clock.advance(3 * PAUSE_MS);
  assert.deepEqual(archiver.lag, { seconds: 6, records: 1 });
  assert.deepEqual(await flush(), []);
  await end("commit");
  assert.deepEqual(await flush(), [id]);
  await clock.advance(2 * PAUSE_MS);
  assert.deepEqual(
    (await topicsIn(store)).map(({ name }) => name),
    ["default", "t"],
  );
  assert.equal(node.work.replicas.list().length, 3);
  await node.close();
  const { topics } = await readStoppedServer(nodeOptions(fs, 2), async (server) => server);
  assert.deepEqual(
    topics.map(({ name }) => name),
    ["default", "t"],
  );
});
