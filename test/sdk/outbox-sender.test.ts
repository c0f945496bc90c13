import assert from "node:assert/strict";
import { test } from "node:test";
import type { BatchSender } from "../../src/sdk/append/batch-sender.ts";
import type { Connected } from "../../src/sdk/connected.ts";
import { LogError } from "../../src/sdk/log-error.ts";
import { startSending } from "../../src/sdk/outbox/sender.ts";
import type { KeptBatch, OutboxStore } from "../../src/sdk/outbox/store.ts";
import { SeededRandom } from "../../src/testing/random.ts";

// Goal: a record of which nobody knows whether it was appended is neither sent again nor dropped before that is known.
// Method: a log and a store in memory; test/system/clients/outbox.test.ts has the real ones.

test("a refusal says nothing of what was sent before", async () => {
  const record = { topic: "t", key: new Uint8Array(1), value: new Uint8Array(1), headers: {} };
  const batch = { topic: "t", numbers: [7], records: [record] };
  const lines: string[] = [];
  const done = Promise.withResolvers<void>();
  let kept: KeptBatch | undefined = batch;
  let unsure: number | undefined = 7;
  const store = {
    id: "box",
    oldest: async () => kept,
    lease: async () => "mine",
    unsure: async () => unsure,
    setUnsure: async () => {
      unsure = undefined;
      return true;
    },
    endOf: async () => 0,
    sent: async (_: KeptBatch, end: number) => {
      lines.push(`found before ${end}`);
      kept = undefined;
      done.resolve();
    },
    drop: async () => lines.push("dropped"),
    release: async () => {},
  };
  let isAllowed = false;
  const producer = {
    async fence() {
      if (isAllowed) return;
      throw new LogError("no", { code: "permission_denied", reason: "ACCESS_DENIED" });
    },
    send: async () => lines.push("sent again"),
  };
  const log = {
    calls: { random: new SeededRandom(1) },
    topic: () => ({
      async *read() {
        yield { offset: 4, headers: { "outbox-id": new TextEncoder().encode("box-7") } };
      },
    }),
  };
  const sender = startSending(
    log as unknown as Connected,
    store as unknown as OutboxStore,
    "page",
    ({ reason }) => {
      lines.push(`${reason}`);
      isAllowed = true;
      queueMicrotask(() => sender.wake());
      return true;
    },
    () => producer as unknown as BatchSender,
  );
  await done.promise;
  await sender.close();
  assert.deepEqual(lines, ["ACCESS_DENIED", "found before 5"]);
});

test("a record is found before the last known end, in a topic that was restored since", async () => {
  const record = { topic: "t", key: new Uint8Array(1), value: new Uint8Array(1), headers: {} };
  const outcome = Promise.withResolvers<string>();
  let kept: KeptBatch | undefined = { topic: "t", numbers: [7], records: [record] };
  const end = (text: string) => {
    kept = undefined;
    outcome.resolve(text);
  };
  const store = {
    id: "box",
    oldest: async () => kept,
    lease: async () => "mine",
    unsure: async () => 7,
    setUnsure: async () => end("not found"),
    endOf: async () => 10,
    sent: async (_: KeptBatch, offset: number) => end(`found before ${offset}`),
    release: async () => {},
  };
  const log = {
    calls: { random: new SeededRandom(1) },
    topic: () => ({
      async *read({ from = 0 }) {
        const headers = { "outbox-id": new TextEncoder().encode("box-7") };
        if (from <= 4) yield { offset: 4, headers };
      },
    }),
  };
  const [connected, outbox] = [log as unknown as Connected, store as unknown as OutboxStore];
  const open = () => ({ fence: async () => {} }) as BatchSender;
  const sender = startSending(connected, outbox, "page", () => false, open);
  assert.equal(await outcome.promise, "found before 5");
  await sender.close();
});

test("a refusal that nobody handles, and a failure of the storage, are each logged once", async () => {
  const record = { topic: "t", key: new Uint8Array(1), value: new Uint8Array(1), headers: {} };
  const done = Promise.withResolvers<void>();
  const messages: string[] = [];
  let round = 0;
  const store = {
    id: "box",
    async oldest() {
      await undefined;
      round += 1;
      sender.wake();
      if (round === 5) done.resolve();
      if (round > 2) throw new Error("The database is gone");
      return { topic: "t", numbers: [7], records: [record] };
    },
    lease: async () => "mine",
    unsure: async () => undefined,
    setUnsure: async () => true,
    release: async () => {},
  };
  const refusal = new LogError("No access", { code: "permission_denied", reason: "ACCESS_DENIED" });
  const log = {
    calls: { random: new SeededRandom(1) },
    host: { logger: { error: (message: string) => messages.push(message) } },
  };
  const sender = startSending(
    log as unknown as Connected,
    store as unknown as OutboxStore,
    "page",
    undefined,
    () => ({ send: () => Promise.reject(refusal) }) as unknown as BatchSender,
  );
  await done.promise;
  await sender.close();
  assert.equal(messages.length, 2, `${messages}`);
  assert.match(`${messages}`, /topic t: .*No access.*The database is gone/);
});
