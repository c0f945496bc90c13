// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import {
  establishRetention,
  RETENTION_MS_MAX,
  type RetentionRequest,
} from "../../../src/archive/writing/retention.ts";
import { ProglogError } from "../../../src/base/errors.ts";
import { DAY_MS } from "../../../src/base/units.ts";
import { MemoryStore } from "../memory-store.ts";

/** @returns the retention that the writer applies, in days */
async function establish(store: MemoryStore, days?: number, more?: Partial<RetentionRequest>) {
  const requestedMs = days === undefined ? undefined : days * DAY_MS;
  return (await establishRetention(store, "cluster", { requestedMs, ...more })).ms / DAY_MS;
}

test("an archive keeps its retention until a request for all topics shortens it", async () => {
  const store = new MemoryStore();
  assert.equal(await establish(store), 7);
  for (const [days, isPartial, remembered] of [
    [90, false, 90],
    [1, true, 90],
    [100, true, 100],
    [0, false, 0],
  ] as const) {
    assert.equal(await establish(store, days, { isPartial }), days);
    assert.equal(await establish(store), remembered);
    assert.equal(store.objects.size, 1);
  }
});

test("a new cluster begins with the longest retention of the others in its location", async () => {
  const store = new MemoryStore();
  for (const [clusterId, days] of Object.entries({ lost: 90, other: 0 })) {
    await establishRetention(store, clusterId, { requestedMs: days * DAY_MS });
    await store.put(`${clusterId}/topics/2/heads/0000000000000001`, new Uint8Array());
  }
  assert.equal(await establish(store), 90);
});

test("nothing expires in an archive whose retention is unknown, unless the writer knows it", async () => {
  const store = new MemoryStore();
  await store.put("cluster/topics/2/heads/0000000000000001", new Uint8Array());
  assert.equal(await establish(store, 1, { isPartial: true }), 1);
  assert.equal(await establish(store), RETENTION_MS_MAX / DAY_MS);
  assert.equal(await establish(store, undefined, { knownMs: 30 * DAY_MS }), 30);
  assert.equal(await establish(store), 30);
});

test("the longest of concurrent retentions counts, and the latest one in a locked store", async () => {
  const store = new MemoryStore();
  store.isLocked = true;
  await Promise.all([1, 90, 30].map((days) => establish(store, days)));
  assert.equal(await establish(store), 90);
  await establish(store, 2);
  assert.equal(await establish(store), 2);
});

test("a retention that a full disk cannot save still applies", async () => {
  const store = new MemoryStore();
  store.onWrite = () => {
    throw new ProglogError("DISK_FULL", "The disk is full");
  };
  const { ms, failure } = await establishRetention(store, "cluster", { requestedMs: 5 });
  assert.deepEqual([ms, failure?.reason], [5, "DISK_FULL"]);
});
