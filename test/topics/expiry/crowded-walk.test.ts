// Goal: many keys with one deadline expire without needless work or rests. Method: a node with a simulated disk and clock, and few timers.

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { pause } from "../../../src/base/pause.ts";
import { PAGE_KEYS } from "../../../src/topics/expiry/host.ts";
import { TombstoneWriter } from "../../../src/topics/expiry/tombstone-writer.ts";
import { startTopic, timed } from "./expiring-topic.ts";

const TTL_MS = 5_000;

/** @param pageMs the time that the check of a page takes */
async function startCrowded(t: TestContext, keyCount: number, pageMs: number) {
  const started = await startTopic(t, {}, { keyBufferBytes: 50_000 });
  const checked = { count: 0 };
  const { settle } = TombstoneWriter.prototype;
  t.mock.method(
    TombstoneWriter.prototype,
    "settle",
    async function (this: TombstoneWriter, ...args: Parameters<typeof settle>) {
      checked.count += args[0].length;
      const remaining = await settle.apply(this, args);
      if (pageMs > 0 && args[0].length === PAGE_KEYS) await pause(started.clock, pageMs);
      return remaining;
    },
  );
  await started.produce(...Array.from({ length: keyCount }, (_, at) => timed(`k${at}`, TTL_MS)));
  return { ...started, checked };
}

test("the walk does not check keys ahead of their time if they would find no timers", async (t) => {
  const keyCount = 4 * PAGE_KEYS;
  const { checked, clock, expired } = await startCrowded(t, keyCount, 0);
  await clock.advance(TTL_MS + 2_000);
  assert.equal((await expired()).length, keyCount);
  assert(checked.count < keyCount + 2 * PAGE_KEYS, `${checked.count} keys were checked`);
});

test("the walk does not rest after a slow search that has left only keys that were not due", async (t) => {
  const pageMs = 4_000;
  const { clock, expired } = await startCrowded(t, PAGE_KEYS, pageMs);
  await clock.advance(TTL_MS + 2 * pageMs + 1_000);
  assert.equal((await expired()).length, PAGE_KEYS);
});
