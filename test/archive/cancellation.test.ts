import assert from "node:assert/strict";
import { test } from "node:test";
import { findList } from "../../src/archive/format/cluster-archive.ts";
import { readObject, unlessDamaged } from "../../src/archive/format/damaged-objects.ts";
import { encodePart } from "../../src/archive/format/heads.ts";
import { toStored } from "../../src/archive/format/part-lists.ts";
import { headDamageOf } from "../../src/archive/restoring/restore-plan.ts";
import { findListedDamage } from "../../src/archive/restoring/unreadable-topics.ts";
import { backUpTopic } from "../../src/archive/upload.ts";
import { verifyTopics } from "../../src/archive/verify-archive.ts";
import { concat } from "../../src/base/bytes.ts";
import { DAY_MS } from "../../src/base/units.ts";
import { collect } from "../support/collect.ts";
import { blockOf, type ScriptedTopic, savedTopic, saveList } from "./scripted-topic.ts";

/** Prepares an archive of two records, and returns the operation whose reads are canceled. */
type Scenario = (topic: ScriptedTopic) => Promise<() => Promise<unknown>>;

const SCENARIOS: Record<string, Scenario> = {
  async "a verification"(topic) {
    await topic.moveStateToObject();
    await topic.moveToList();
    return () => collect(verifyTopics(topic.store, "c", { isFull: true, names: [] }));
  },
  async "a search for the list of topics"({ store }) {
    await saveList(store, 1);
    return () => findList(store, "c");
  },
  async "a search for damage"(topic) {
    const described = await topic.head();
    return () => findListedDamage(topic.store, described);
  },
  async "a read of an unreadable object"(topic) {
    const [key = ""] = topic.keys("heads");
    topic.store.failReads(key);
    return () => unlessDamaged(readObject(topic.store, key));
  },
  async "a read of a part that has a copy"(topic) {
    const [part, archive] = [await topic.putPart(0, 2), await topic.open()];
    await topic.store.put(`${archive.keyOf(part)}-1`, concat(encodePart([blockOf(0, 2)])));
    return () => archive.readPart(part);
  },
  "an upload of an existing part": async (topic) => () => topic.putPart(0, 2),
  async "an upload that merges parts"(topic) {
    await topic.save(3, 4, 5, 6, 7, 8);
    return () => topic.save(9);
  },
  async "an upload that expires records"(topic) {
    await topic.with({ startOffset: 1 }).save(3);
    topic.store.nowMs = 9 * DAY_MS;
    await topic.with({ captured: { timeUs: 9_000 * DAY_MS } }).amend();
    return () => topic.save(3);
  },
  async "the opening of a renewal"(topic) {
    await topic.moveToList();
    await topic.amend({ renewal: (await topic.open()).heads.newest, lists: [] });
    return () => topic.open();
  },
  async "a backup that repairs a part"(topic) {
    topic.damage("parts");
    return () => backUpTopic(topic.store, topic, DAY_MS);
  },
  async "the plan for a large state"(topic) {
    await topic.moveStateToObject();
    return async () => (await topic.planner()).plan(undefined);
  },
  async "an inexact plan and its refusal"(topic) {
    await topic.with({ startOffset: 4 }).save(6);
    await topic.moveToList();
    await topic.amend({ lists: [], parts: [toStored(await topic.putPart(4, 6))] });
    topic.lose("parts", 0, 1);
    return async () => {
      const planner = await topic.planner();
      await planner.plan(45, true);
      await planner.refusal("it is inexact", 45);
    };
  },
  async "the description of a damaged head"(topic) {
    topic.damage("heads");
    return async () => headDamageOf(await topic.open());
  },
};

for (const [operation, prepare] of Object.entries(SCENARIOS))
  test(`${operation} does not mistake a canceled read for damage`, async () => {
    const reason = new Error("The command was interrupted");
    for (let canceled = 1; ; canceled += 1) {
      const topic = await savedTopic(2);
      const run = await prepare(topic);
      const get = topic.store.get.bind(topic.store);
      let reads = 0;
      topic.store.get = (key, range) =>
        ++reads === canceled ? Promise.reject(reason) : get(key, range);
      const thrown = await run().then(
        () => undefined,
        (error) => error,
      );
      assert.equal(thrown, reads < canceled ? undefined : reason, `read ${canceled}`);
      if (reads < canceled) return assert.ok(reads > 0);
    }
  });
