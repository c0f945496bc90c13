import assert from "node:assert/strict";
import { test } from "node:test";
import type { WholeTopic } from "../../../src/archive/format/partitioned-topics.ts";
import {
  findListedDamage,
  unlistedEnd,
  unreadableTopics,
} from "../../../src/archive/restoring/unreadable-topics.ts";
import { markDeleted } from "../../../src/archive/writing/purge.ts";
import { savedTopic } from "../scripted-topic.ts";

test("a topic without an intact head is unreadable, unless it is known or deleted", async () => {
  const topic = await savedTopic(2);
  const known = await topic.head();
  const find = async (...topics: WholeTopic[]) =>
    (await unreadableTopics(topic.store, "c", topics)).map(({ damage }) => damage).join();
  assert.equal(await find(), "");
  for (const at of [0, 1]) topic.damage("heads", at);
  assert.match(await find(), /checksum mismatch$/);
  topic.lose("heads");
  assert.equal(await find(), "It has records, but its manifests are missing");
  assert.equal(await find(known), "");
  await markDeleted(topic.store, "c", 1, 0);
  assert.equal(await find(), "");
});

test("records beyond the last backup are found if there is a backup", async () => {
  const topic = await savedTopic(2, 4);
  for (const expected of [undefined, 4, undefined]) {
    assert.equal(await unlistedEnd(topic.store, await topic.head()), expected);
    topic.lose("heads", -1);
  }
});

test("the damage of a head is named before that of its parts", async () => {
  const topic = await savedTopic(2);
  const head = await topic.head();
  assert.equal(await findListedDamage(topic.store, head), undefined);
  topic.lose("parts");
  assert.match(`${await findListedDamage(topic.store, head)}`, /missing or truncated$/);
  assert.equal(await findListedDamage(topic.store, { ...head, damage: "A head" }), "A head");
});
