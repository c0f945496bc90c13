// `test/system/e2e/released-clusters.test.ts` tests the wait with the data of earlier releases.
import assert from "node:assert/strict";
import { test } from "node:test";
import { FEATURE_LEVEL, LEVEL_FLOOR } from "../../../src/base/features.ts";
import { refuseOldCluster } from "../../../src/cluster/startup/level-floor.ts";
import { CatalogueState } from "../../../src/metadata/catalogue-state.ts";
import { refusalError } from "../../../src/topics/definitions/errors.ts";
import { serverOf } from "../../metadata/catalogue-arbitrary.ts";

/** A new server applies to a running cluster of that level. */
function applyAt(featureLevel: number) {
  const state = new CatalogueState();
  const founder = serverOf("old", { featureLevel });
  state.apply({ kind: "found", clockUs: 0, clusterId: "cluster", server: founder });
  const request = { ...serverOf("new", { featureLevel: FEATURE_LEVEL }), clusterId: "" };
  const checked = refuseOldCluster(request, async (server) => {
    const outcome = state.apply({ kind: "addServer", clockUs: 0, server });
    if (outcome.kind === "refused") throw refusalError(outcome, "_cluster");
  });
  return { state, checked };
}

for (const level of [2, LEVEL_FLOOR - 1]) {
  test(`a new server refuses a cluster at level ${level} before it becomes a member`, async () => {
    const { state, checked } = applyAt(level);
    await assert.rejects(checked, {
      reason: "FEATURE_LEVEL_LOW",
      metadata: { featureLevel: `${level}`, featureLevelMin: `${LEVEL_FLOOR}` },
    });
    assert.equal(state.member("new"), undefined);
  });
}

test("a new server accepts a cluster of the previous release", async () => {
  await assert.doesNotReject(applyAt(LEVEL_FLOOR).checked);
});
