// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { KnownAccess } from "../../src/cluster/known-access.ts";
import type { CatalogueState } from "../../src/metadata/catalogue-state.ts";
import { SimClock } from "../../src/testing/sim-clock.ts";

async function threeServers(confirm = async () => {}) {
  const clock = new SimClock();
  const up = new Map<string, boolean | undefined>([["self", true]]);
  const replicas = ["self", "b", "c"].map((nodeId) => ({ nodeId, role: "voter" }));
  const catalogue = { partition: () => ({ replicas }) } as unknown as CatalogueState;
  const isUp = (nodeId: string) => up.get(nodeId);
  const known = new KnownAccess(catalogue, { isUp }, clock, confirm);
  const { arriving } = known;
  return { clock, up, known, arriving };
}

test("without a majority what is known of access counts for 7 s, and again with one", async () => {
  const { clock, up, known, arriving } = await threeServers();
  await arriving;
  up.set("b", true);
  assert.equal(known.isCurrent, true);
  up.set("b", false);
  await clock.advance(6_900);
  assert.equal(known.isCurrent, true);
  await clock.advance(200);
  assert.equal(known.isCurrent, false);
  up.set("c", true);
  await clock.advance(200);
  assert.equal(known.isCurrent, true);
});

test("a caller that comes once a minute is not taken on trust each time", async () => {
  const { clock, up, known, arriving } = await threeServers();
  await arriving;
  up.set("b", true);
  assert.equal(known.isCurrent, true);
  up.set("b", false);
  for (let minute = 0; minute < 3; minute += 1) {
    await clock.advance(60_000);
    assert.equal(known.isCurrent, false);
  }
});

test("after a start nothing counts before the catalogue is that of the cluster", async () => {
  let isReached = false;
  const { clock, up, known, arriving } = await threeServers(async () => {
    if (!isReached) throw new Error("no leader");
  });
  up.set("b", true);
  assert.ok(arriving);
  await clock.advance(2_000);
  await arriving;
  assert.equal(known.arriving, undefined, "callers wait no longer");
  assert.equal(known.isCurrent, false);
  isReached = true;
  await clock.advance(400);
  assert.equal(known.isCurrent, false);
  await clock.advance(200);
  assert.equal(known.isCurrent, true);
});

test("a leader that confirms the catalogue has shown a majority, before the network knows of one", async () => {
  const confirmed = Promise.withResolvers<void>();
  const { clock, known, arriving } = await threeServers(() => confirmed.promise);
  assert.equal(known.isCurrent, false);
  confirmed.resolve();
  await arriving;
  assert.equal(known.isCurrent, true);
  await clock.advance(7_000);
  assert.equal(known.isCurrent, false);
});
