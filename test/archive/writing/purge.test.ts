import assert from "node:assert/strict";
import { test } from "node:test";
import { purgeDeletedTopics } from "../../../src/archive/writing/purge.ts";
import { EMPTY_BYTES } from "../../../src/base/bytes.ts";
import { DAY_MS } from "../../../src/base/units.ts";
import { savedTopic } from "../scripted-topic.ts";

async function start() {
  const topic = await savedTopic(2);
  /** Purges with a retention of two days. @returns the kinds of objects that are left */
  const purgeOn = async (day: number, storeDay = day) => {
    topic.store.nowMs = storeDay * DAY_MS;
    const expired = await purgeDeletedTopics(
      topic.store,
      "c",
      async (ids) => ids,
      day * DAY_MS,
      2 * DAY_MS,
    );
    const kinds = topic.keys("").map((key) => /1\/(?:deleted\/)?([a-z]+)/.exec(key)?.[1]);
    return [...new Set(kinds), ...expired.map((id) => `(reports ${id})`)].join(" ");
  };
  return { topic, purgeOn };
}

const RESTORABLE = "recorded heads parts";

test("a deleted topic loses its heads after the retention, and the rest a day later", async () => {
  const { purgeOn } = await start();
  for (const day of [1, 2.9]) assert.equal(await purgeOn(day), RESTORABLE);
  assert.equal(await purgeOn(3), "expired recorded parts (reports 1)");
  assert.equal(await purgeOn(3.9), "expired recorded parts");
  assert.equal(await purgeOn(4), "");
});

for (const [clock, markedDay, day, storeDay] of [
  ["of the store", 5, 9, 6],
  ["that recorded the deletion", 8, 9, 9],
  ["of the caller", 1, 6, 9],
] as const)
  test(`the retention must also have passed by the clock ${clock}`, async () => {
    const { purgeOn } = await start();
    await purgeOn(markedDay, 5);
    assert.equal(await purgeOn(day, storeDay), RESTORABLE);
  });

test("the retention begins again for a topic that was saved after its deletion", async () => {
  const { purgeOn, topic } = await start();
  await purgeOn(1);
  topic.store.nowMs += 1;
  await topic.save(4);
  assert.equal(await purgeOn(9), RESTORABLE);
});

test("a leftover verification is removed, and a foreign object stays", async () => {
  const { purgeOn, topic } = await start();
  topic.lose("");
  for (const name of ["verified", "notes"])
    await topic.store.put(`c/topics/1/${name}`, EMPTY_BYTES);
  assert.equal(await purgeOn(1), "notes");
});
