import assert from "node:assert/strict";
import { test } from "node:test";
import { DEFERRED_BYTES } from "../../../src/topics/groups/jobs/ledger.ts";
import { startNode } from "../../support/simulated/node.ts";
import { settle } from "../delays/jobs.ts";
import { Queue } from "./queue.ts";

const FULL = { reason: "JOB_CHANGES_FULL", message: /--memory-limit allows only 3 / };

test("without memory, only the changes of jobs that need more of it are refused", async () => {
  const queue = new Queue(
    await startNode({ settings: { clientStateBytesMax: 12 * DEFERRED_BYTES } }),
  );
  await queue.life.node.topics.create("t", {});
  await queue.topic.groups.create("g", 0, {});
  for (let at = 0; at < 5; at += 1) await queue.append("", `${at}`);
  const delayed = await queue.append("", "", { delayMs: 60_000 });
  for (const offset of [0, 1, 2]) await queue.reschedule(offset, { delayMs: 60_000 });
  await assert.rejects(queue.cancel(3), FULL);
  await assert.rejects(queue.reschedule(3, { delayMs: 60_000 }), FULL);
  for (const offset of [0, 1, delayed]) assert.equal(await queue.cancel(offset), "canceled");
  await queue.reschedule(2, { delayMs: 0 });
  await queue.clock.advance(1_000);
  assert.equal(await queue.cancel(3), "canceled");
  assert.deepEqual(await queue.drain(), ["2", "4"]);
  await queue.stop();
});

test("the requests to cancel running jobs count against the same memory until the jobs end", async () => {
  const queue = new Queue(
    await startNode({ settings: { clientStateBytesMax: 12 * DEFERRED_BYTES } }),
  );
  await queue.life.node.topics.create("t", {});
  await queue.topic.groups.create("g", 0, {});
  for (let at = 0; at < 4; at += 1) await queue.append("", `${at}`);
  const [first] = [await queue.receive(1), await queue.receive()];
  for (const offset of [0, 1, 2, 2]) await queue.cancelRunning(offset);
  await assert.rejects(queue.cancelRunning(3), FULL);
  await settle(queue.topic, "g", first);
  await queue.clock.advance(1_000);
  assert.equal((await queue.cancelRunning(3)).isCancelRequested, true);
  await queue.stop();
});
