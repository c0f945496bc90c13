import assert from "node:assert/strict";
import { test } from "node:test";
import { SimFileSystem } from "../../../src/testing/sim-file-system.ts";
import { makeRandom } from "../../support/prng.ts";
import { startNode } from "../../support/simulated/node.ts";

const CHECKPOINT = "topics/0/checkpoint";

// A disk that fails to sync a directory can undo the rename of a checkpoint on which the journal already relies.
test("a checkpoint of the cluster metadata that is older than the journal is reported as such", async () => {
  const { fs, node } = await startNode();
  const older = fs.dump().get(CHECKPOINT);
  assert.ok(older !== undefined);
  await node.topics.create("orders", {});
  await node.close();
  const files = fs.dump().set(CHECKPOINT, older);
  await assert.rejects(startNode({ fs: SimFileSystem.fromDump(makeRandom(2), files), seed: 2 }), {
    reason: "STORE_CORRUPT",
    message: /"topics\/0\/checkpoint" is missing, corrupt or outdated/,
  });
});
