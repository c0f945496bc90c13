import assert from "node:assert/strict";
import { test } from "node:test";
import { OUTCOME_DEAD_LETTER, OUTCOME_FAILED } from "../../../src/topics/groups/commands.ts";
import { keyed } from "../../support/keyed-records.ts";
import { settle, withTime } from "../delays/jobs.ts";
import { Queue } from "./queue.ts";

const HOUR_MS = 3_600_000;

/** Checks that the preview, the trim and the consumer groups agree on the number of dropped jobs. */
async function assertDrops(queue: Queue, beforeOffset: number, droppedJobs: number) {
  const { clock, topic } = queue;
  const countLost = async () => {
    const groups = topic.groups.list(undefined, 10).map((name) => topic.groups.get(name));
    const all = await withTime(clock, Promise.all(groups));
    return all.reduce((sum, { status }) => sum + status.overtakenRecords, 0);
  };
  const [{ firstOffset }, lostBefore] = [topic.status(), await countLost()];
  const preview = await withTime(clock, topic.previewTrim(beforeOffset));
  assert.deepEqual(preview, { firstOffset, droppedJobs });
  const result = await withTime(clock, topic.trim(beforeOffset));
  assert.deepEqual(result, { firstOffset: beforeOffset, droppedJobs });
  assert.equal((await countLost()) - lostBefore, droppedJobs);
}

test("a trim counts the retrying, dead, blocked, delayed and queued jobs of each group", async () => {
  const queue = await Queue.start({ attemptsMax: 5 });
  for (const key of "xrdrdy") await queue.append(key);
  await settle(queue.topic, "g", await queue.receive(1));
  await settle(queue.topic, "g", await queue.receive(1), {
    outcome: OUTCOME_FAILED,
    delayMs: HOUR_MS,
  });
  await settle(queue.topic, "g", await queue.receive(1), { outcome: OUTCOME_DEAD_LETTER });
  await queue.drain();
  await queue.append("later", "", { delayMs: HOUR_MS });
  for (const key of "pq") await queue.append(key);
  await assertDrops(queue, 1, 0);
  await queue.topic.groups.create("other", 5, {});
  await assertDrops(queue, 8, 6 + 3);
  await queue.stop();
});

test("a trim counts packed dead letters, and no running job", async () => {
  const queue = await Queue.start();
  const records = Array.from({ length: 300 }, (_, at) => keyed(`k${at}`, ""));
  await queue.topic.produce({ records });
  await settle(queue.topic, "g", await queue.receive(299), { outcome: OUTCOME_DEAD_LETTER });
  await queue.receive(1);
  await assertDrops(queue, 100, 100);
  await assertDrops(queue, 300, 199);
  await queue.stop();
});

test("a repeated trim does not claim that no job was dropped", async () => {
  const queue = await Queue.start();
  await queue.append("a");
  await assertDrops(queue, 1, 1);
  assert.deepEqual(await queue.topic.trim(1), { firstOffset: 1, droppedJobs: undefined });
  await queue.stop();
});
