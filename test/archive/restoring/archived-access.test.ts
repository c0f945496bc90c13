import assert from "node:assert/strict";
import { test } from "node:test";
import { padded } from "../../../src/archive/format/heads.ts";
import { findAccess } from "../../../src/archive/restoring/archived-access.ts";
import type { ArchiveStore } from "../../../src/archive/stores/store.ts";
import { backUpTopic } from "../../../src/archive/upload.ts";
import { EMPTY_BYTES } from "../../../src/base/bytes.ts";
import { DAY_MS } from "../../../src/base/units.ts";
import { MemoryStore } from "../memory-store.ts";
import { ScriptedTopic, saveList } from "../scripted-topic.ts";

async function lackIn(store: ArchiveStore) {
  const { lack } = await findAccess(store, "c");
  return lack === undefined ? "nothing" : lack.isLoss ? "a loss" : "a doubt";
}

type List = "no list" | `${"a" | "a lost"} list ${"with" | "without"} tokens`;
const CASES: [isGuarded: boolean | undefined, list: List, lack: string][] = [
  [true, "a list with tokens", "nothing"],
  [true, "a list without tokens", "a loss"],
  [true, "no list", "a loss"],
  [false, "no list", "nothing"],
  [false, "a lost list with tokens", "a loss"],
  [undefined, "no list", "a doubt"],
  [undefined, "a list without tokens", "nothing"],
  [undefined, "a lost list without tokens", "nothing"],
];

for (const [isGuarded, list, lack] of CASES)
  test(`an archive with ${list} reports ${lack} if its topic says guarded=${isGuarded}`, async () => {
    const { store } = await new ScriptedTopic().with({ captured: { isGuarded } }).save(2);
    if (list !== "no list")
      await saveList(store, 1, {}, list.endsWith("with tokens") ? "tokens" : undefined);
    if (list.includes("lost")) await store.delete(`c/cluster/heads/${padded(1)}`);
    assert.equal(await lackIn(store), lack);
  });

test("a backup that was not meant to save tokens has not lost them", async () => {
  const topic = new ScriptedTopic().with({ captured: { isGuarded: true } });
  await backUpTopic(topic.store, topic, DAY_MS, undefined, { withoutList: true });
  assert.equal(await lackIn(topic.store), "a doubt");
});

test("a continuous archive without any list has lost it", async () => {
  const store = new MemoryStore();
  await store.put("c/identity", EMPTY_BYTES);
  assert.equal(await lackIn(store), "a loss");
});
