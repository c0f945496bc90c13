// @runtimes bun node

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { appendBatch } from "../../../src/service/log/narrow-append.ts";
import { emptyRun } from "../../../src/topics/records/runs.ts";
import { keyed } from "../../support/keyed-records.ts";
import { startNode } from "../../support/simulated/node.ts";

/** A topic in which the key "a" has changed since offset 0. */
async function start(t: TestContext) {
  const { node } = await startNode();
  t.after(() => node.close());
  const topic = node.topics.topic("default");
  await topic.produce({ records: [keyed("b", ""), keyed("a", "")] });
  const keys = [Buffer.from("none"), Buffer.from("a")];
  const batch = { records: [keyed("a", "")], unchanged: { since: 0, keys } };
  const append = () => appendBatch(topic, batch, { owner: "narrow" });
  return { append, topic, machine: node.work.replicas.find("default").machine };
}

test("a key index that misses a record does not overrule the refusal of a narrow append", async (t) => {
  const { append, machine, topic } = await start(t);
  t.mock.method(machine.keys, "find", async () => ({ offsets: [], resumeOffset: 0 }));
  await assert.rejects(append(), { reason: "KEY_CHANGED", message: /key 1 .* offset 1\)/ });
  assert.equal(topic.status().nextOffset, 2);
});

test("a narrow append stays refused if the conflicting record cannot be compared", async (t) => {
  const { append, machine, topic } = await start(t);
  await assert.rejects(append(), { reason: "KEY_CHANGED" });
  t.mock.method(machine.unfiltered, "readKept", async () => emptyRun(2));
  await assert.rejects(append(), { reason: "CONDITION_EXPIRED" });
  assert.equal(topic.status().nextOffset, 2);
});

test("a conflict is found again after the keys were dropped from memory", async (t) => {
  const { machine, topic } = await start(t);
  machine.conflicts.evict();
  const find = (since: number) => topic.findConflict(Buffer.from("b"), { since, before: 2 });
  assert.deepEqual([await find(0), await find(1)], [0, "none"]);
});
