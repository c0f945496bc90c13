// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { findAccess } from "../../src/archive/restoring/archived-access.ts";
import { backUpTopic } from "../../src/archive/upload.ts";
import { verifyLists } from "../../src/archive/verify-archive.ts";
import { start, WEEK_MS } from "./backed-up-topic.ts";

// Goal: archives work without the receipts and numbered objects that versions before 0.12.0 do not know.

test("an older archive has lost its list only if another object shows that it had one", async (t) => {
  const { store, source, clusterId, topicId, backUp } = await start(t);
  const capture = async () => ({ ...(await source.capture()), isGuarded: undefined });
  await backUpTopic(store, { ...source, capture }, WEEK_MS);
  const findLack = async () => (await findAccess(store, clusterId)).lack;
  assert.equal((await findLack())?.isLoss, false);
  const marker = `topics/${topicId}/deleted/recorded-0000000000000001`;
  for (const evidence of ["cluster/verified", "identity", "identity-1", "visit-0a", marker]) {
    await store.put(`${clusterId}/${evidence}`, Uint8Array.of(0));
    assert.equal((await verifyLists(store, clusterId)).damage.length, 1, evidence);
    assert.equal((await findLack())?.isLoss, true, evidence);
    await store.delete(`${clusterId}/${evidence}`);
  }
  await backUp();
  assert.equal(await findLack(), undefined);
});
