// @tiers ci

import assert from "node:assert/strict";
import { mkdir, mkdtemp, readdir, rm, utimes } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { tidyCuts } from "../../../src/archive/cuts/cut-cleanup.ts";
import { DirectoryStore } from "../../../src/archive/stores/directory-store.ts";
import { DAY_MS } from "../../../src/base/units.ts";
import { TRANSACTIONS_TOPIC_NAME } from "../../../src/topics/definitions/names.ts";
import { commit } from "../transactions/native-commit.ts";
import { startProducer } from "../transactions/test-producer.ts";
import { begin, TOPICS } from "./scene.ts";

test("an open transaction is absent from a cut, and delays it only if committed records follow", async (t) => {
  const { backUp, cluster, restore, saveCut } = await begin(t);
  await cluster.run(cluster.node("a").cluster.transactions.kafka.find());
  const { node } = await cluster.leads(TRANSACTIONS_TOPIC_NAME);
  const producer = await cluster.run(startProducer(node, "long"));
  await cluster.run(producer.append("left", (await cluster.leads("left")).node));
  await saveCut();
  await commit(cluster, "behind", { topics: TOPICS });
  await saveCut();
  await backUp();
  assert.deepEqual(await restore(), [1, "first", "first"]);
  await cluster.run(producer.commit());
  await backUp();
  assert.deepEqual(await restore(), [2, "first behind", "first behind"]);
  const untilUs = (await saveCut()).stored.timeUs;
  assert.deepEqual(await restore(TOPICS, untilUs), [3, "first x behind", "first behind"]);
  assert.equal((await restore(TOPICS, untilUs - 1))[0], 2);
});

test("a partition is restored beyond the cut, up to its next transaction", async (t) => {
  const { backUp, cluster, restore, saveCut } = await begin(t);
  await cluster.clock.advance(2_000);
  await saveCut();
  await backUp();
  await cluster.append("left", "early");
  const untilUs = cluster.clock.wallUs();
  await cluster.clock.advance(10);
  await cluster.append("left", "late");
  await backUp();
  await commit(cluster, "half", { topics: TOPICS });
  await backUp(["left"]);
  assert.deepEqual(await restore(), [1, "first early late", "first"]);
  assert.deepEqual(await restore(TOPICS, untilUs), [1, "first early", "first"]);
});

test("topics whose first transaction follows the cut are restored without it", async (t) => {
  const { backUp, cluster, restore, saveCut } = await begin(t);
  await cluster.append("default", "plain");
  await saveCut();
  await cluster.create("new");
  const topics = ["default", "left", "new"] as const;
  await commit(cluster, "later", { topics });
  await backUp(topics);
  assert.deepEqual(await restore(topics), [1, "plain", "first", ""]);
});

test("a partition without transactions does not delay a cut, and says what it lacks", async (t) => {
  const { backUp, cluster, restore, saveCut } = await begin(t);
  await backUp(["default", "left"]);
  await cluster.append("default", "unsaved");
  await saveCut();
  assert.match(`${await restore(["default", "left"])}`, /^1,ends before the cut.*0 to 0.*,first$/);
});

test("a cut is refused if its records were trimmed before their upload, or its state is damaged", async (t) => {
  const { backUp, cluster, restore, saveCut, store } = await begin(t);
  await saveCut();
  await cluster.run((await cluster.leads("left")).node.topics.topic("left").trim(1));
  await backUp();
  await assert.rejects(restore(), { reason: "ARCHIVE_INEXACT", message: /cut 1: .*offset 1/ });
  for (const key of store.objects.keys())
    if (key.includes("cuts/states")) store.objects.delete(key);
  await assert.rejects(restore(["right"]), { reason: "ARCHIVE_DAMAGED" });
});

test("a cleanup removes the empty directories of old series", async (t) => {
  const { clusterId, saveCut, store } = await begin(t);
  await saveCut();
  const directory = new DirectoryStore(await mkdtemp(join(tmpdir(), "proglog-cuts-")));
  t.after(() => rm(directory.name, { recursive: true }));
  for (const key of store.objects.keys())
    await directory.putIfAbsent(key, (await store.get(key)) ?? assert.fail());
  const states = join(directory.name, clusterId, "cuts/states");
  const used = await readdir(states);
  for (const series of ["1", "2"]) await mkdir(join(states, series));
  for (const series of ["1", ...used]) await utimes(join(states, series), 0, 0);
  await tidyCuts(directory, clusterId, Date.now(), 0);
  assert.deepEqual(new Set(await readdir(states)), new Set(["2", ...used]));
});

test("a cleanup keeps the cuts of the last day, the latest usable one, and only their states", async (t) => {
  const { backUp, cluster, clusterId, restore, saveCut, store } = await begin(t);
  const count = (kind: string) =>
    [...store.objects.keys()].filter((key) => key.includes(`cuts/${kind}`)).length;
  const tidy = async () => {
    await tidyCuts(store, clusterId, store.nowMs, 0);
    return [count("heads"), count("states")];
  };
  store.nowMs = cluster.clock.wallUs() / 1_000;
  await saveCut();
  await backUp();
  await commit(cluster, "unsaved", { topics: TOPICS });
  for (let number = 2; number <= 40; number += 1) await saveCut();
  assert.deepEqual(await tidy(), [40, 80]);
  store.nowMs += 2 * DAY_MS;
  await saveCut();
  assert.deepEqual(await tidy(), [33, 66]);
  assert.deepEqual(await restore(), [1, "first", "first"]);
});

test("the continuous archive gets the records of a cut before they are trimmed", async (t) => {
  const intervalMs = 60_000;
  const { cluster, restore, saveCut } = await begin(t, intervalMs);
  const { number, stored } = await saveCut();
  const { topics } = (await cluster.leads("right")).node;
  await cluster.run(topics.beforeTrim("right", 1, intervalMs));
  await cluster.run(topics.topic("right").trim(1));
  await cluster.clock.advance(intervalMs);
  assert.deepEqual(await restore(TOPICS, stored.timeUs), [number, "first", "first"]);
});
