// @runtimes node

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { backUpCluster } from "../../../src/archive/format/cluster-archive.ts";
import { restoreTopic } from "../../../src/archive/restore.ts";
import { TopicChoice } from "../../../src/archive/restoring/topic-choice.ts";
import { backUpTopic } from "../../../src/archive/upload.ts";
import { markDeleted } from "../../../src/archive/writing/purge.ts";
import { DAY_MS, printTime } from "../../../src/base/units.ts";
import { startNode, texts } from "../../support/simulated/node.ts";
import { sourceOf, targetOf, topicsIn } from "../local-topics.ts";
import { MemoryStore } from "../memory-store.ts";
import { archivedCluster } from "../saved-list.ts";

// Goal: a restore up to a time chooses the topics of that time, or fails when the archive does not show which they were.
// Method: topics of a node with a simulated clock are created, deleted and restored between backups.

async function start(t: TestContext) {
  const { node, clock } = await startNode({ seed: 1 });
  t.after(() => node.close());
  const { topics } = node;
  const store = new MemoryStore();
  const { clusterId } = await sourceOf(node, "default").capture();
  const moment = async () => {
    await clock.advance(1);
    const timeUs = clock.wallUs();
    await clock.advance(1);
    return timeUs;
  };
  const create = async (name: string, ...values: string[]) => {
    const { id } = await topics.create(name, {});
    if (values.length > 0) await topics.topic(name).produce({ records: texts(...values) });
    return id;
  };
  /** @param options.isOld without creation times, as release 0.2.0 captures topics */
  const backUp = async ({ isOld = false, hasList = true } = {}) => {
    const listed = topics.list({ limit: 10 }).topics.map(({ name, id }) => ({ name, topicId: id }));
    const timeUs = clock.wallUs();
    for (const { name } of listed) {
      const source = sourceOf(node, name);
      const capture = async () => ({ ...(await source.capture()), createTimeUs: undefined });
      await backUpTopic(store, isOld ? { ...source, capture } : source, DAY_MS);
    }
    const cluster = { clusterId, timeUs, topics: listed };
    if (hasList) await backUpCluster(store, clusterId, DAY_MS, async () => cluster);
    await moment();
    return timeUs;
  };
  const choiceAt = async (timeUs: number | undefined) => {
    const cluster = await archivedCluster(store, clusterId, timeUs);
    return new TopicChoice(store, await topicsIn(store), cluster, timeUs);
  };
  /** The ids of the topics that a restore of everything chooses, without `default`. */
  const idsAt = async (timeUs: number | undefined) => {
    const choice = await choiceAt(timeUs);
    const ids: Record<string, number | undefined> = {};
    for (const name of await choice.names()) {
      if (name !== "default") ids[name] = (await choice.topicNamed(name, true))?.topicId;
    }
    return ids;
  };
  return { node, clock, topics, store, moment, create, backUp, choiceAt, idsAt };
}

test("a topic that a restore created counts from its creation", async (t) => {
  const { node, topics, store, moment, create, backUp, choiceAt, idsAt } = await start(t);
  const oldId = await create("a", "old");
  await backUp();
  const earlyUs = await moment();
  await topics.delete("a");
  const archived = (await topicsIn(store)).find(({ name }) => name === "a") ?? assert.fail();
  await restoreTopic(store, archived, targetOf(node));
  await restoreTopic(store, archived, targetOf(node), { name: "moved" });
  const [a, moved] = ["a", "moved"].map((name) => topics.topic(name).info.id);
  const untilUs = await moment();
  await backUp();
  assert.deepEqual(await idsAt(earlyUs), { a: oldId });
  assert.deepEqual(await idsAt(untilUs), { a, moved });
  assert.equal((await (await choiceAt(untilUs)).topicNamed("a", false))?.topicId, a);
});

for (const hasList of [true, false]) {
  const kind = hasList ? "with" : "without";
  test(`empty and trimmed topics count from their creation, ${kind} lists of topics`, async (t) => {
    const { topics, moment, create, backUp, idsAt } = await start(t);
    await create("again", "old");
    await backUp({ hasList });
    await topics.delete("again");
    const again = await create("again");
    const trimmed = await create("trimmed", "x", "y");
    const untilUs = await moment();
    await create("late", "x", "y");
    await topics.topic("trimmed").trim(2);
    await topics.topic("late").trim(1);
    await backUp({ hasList });
    assert.deepEqual(await idsAt(untilUs), { again, trimmed });
  });
}

test("without creation times an undecided topic is refused, until a backup adds them", async (t) => {
  const { topics, moment, create, backUp, choiceAt, idsAt } = await start(t);
  const oldId = await create("again", "old");
  await backUp({ isOld: true });
  await topics.delete("again");
  const again = await create("again");
  const added = await create("added");
  const untilUs = await moment();
  const laterTime = printTime(await backUp({ isOld: true }));
  const choice = await choiceAt(untilUs);
  const refusal = (topic: string) => ({
    reason: "ARCHIVE_INEXACT",
    metadata: { topic, laterTime },
  });
  assert.deepEqual(await choice.names(), ["again", "default", "added"]);
  await assert.rejects(choice.topicNamed("again", false), refusal("again"));
  await assert.rejects(choice.topicNamed("added", true), refusal("added"));
  assert.equal((await choice.topicNamed("added", false))?.topicId, added);
  const guess = await choice.topicNamed("again", false, true);
  assert.equal(guess?.topicId, oldId);
  assert.match(guess.doubt ?? "", new RegExp(`ID ${again} had been created`));
  await backUp();
  await backUp({ isOld: true });
  assert.deepEqual(await idsAt(untilUs), { again, added });
});

test("without creation times the backups of other topics decide what they can", async (t) => {
  const { moment, create, backUp, idsAt } = await start(t);
  await backUp({ isOld: true });
  const empty = await create("empty");
  const written = await create("written", "x");
  const untilUs = await moment();
  await backUp({ isOld: true });
  await create("late");
  await backUp({ isOld: true });
  assert.deepEqual(await idsAt(untilUs), { empty, written });
});

test("a creation time in the future does not leave a topic out", async (t) => {
  const { clock, moment, create, backUp, idsAt } = await start(t);
  await backUp();
  clock.jumpWall(DAY_MS * 1_000);
  await create("ahead");
  clock.jumpWall(-DAY_MS * 1_000);
  const untilUs = await moment();
  await backUp();
  await assert.rejects(idsAt(untilUs), { reason: "ARCHIVE_INEXACT" });
});

test("a restore of everything leaves out only the topics that are known to be deleted", async (t) => {
  const { topics, store, create, backUp, choiceAt, idsAt } = await start(t);
  await create("early");
  const kept = await create("kept");
  await create("last");
  await backUp();
  await topics.delete("early");
  await topics.delete("last");
  await backUp();
  const [unlisted, marked] = [await create("unlisted"), await create("marked")];
  const timeUs = await backUp({ hasList: false });
  const [{ clusterId } = assert.fail()] = await topicsIn(store);
  await markDeleted(store, clusterId, marked, timeUs / 1_000 + 1);
  assert.deepEqual(await idsAt(undefined), { kept, unlisted });
  assert.deepEqual(await idsAt(timeUs), { kept, unlisted, marked });
  const choice = await choiceAt(undefined);
  const omitted = (await choice.omitted(await choice.names())).map(
    ({ name, why }) => `${name} ${why}`,
  );
  assert.deepEqual(omitted, ["early deleted", "last deleted", "marked deleted"]);
});

test("a deleted topic never takes the place of a listed one that has no archive, unless that is accepted", async (t) => {
  const { topics, store, create, backUp, choiceAt, moment } = await start(t);
  const oldId = await create("again", "old");
  await backUp();
  await topics.delete("again");
  const newId = await create("again", "new");
  await backUp();
  for (const key of store.objects.keys()) if (key.includes(`/${newId}/`)) store.objects.delete(key);
  for (const choice of [await choiceAt(undefined), await choiceAt(await moment())]) {
    assert.equal(await choice.topicNamed("again", true), undefined);
    assert.equal(await choice.topicNamed("again", false), undefined);
    const guess = await choice.topicNamed("again", false, true);
    assert.equal(guess?.topicId, oldId);
    assert.match(guess.doubt ?? "", /is not in the archive/);
  }
});
