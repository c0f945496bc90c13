// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { refuseTooMany } from "../../../src/cluster/peer-requests.ts";
import { CatalogueState } from "../../../src/metadata/catalogue-state.ts";
import { serverOf } from "../../metadata/catalogue-arbitrary.ts";

test("a cluster that servers of version 0.1.0 may belong to has 64 members at most", () => {
  const state = new CatalogueState();
  const newest = (nodeId: string) => serverOf(nodeId, { featureLevel: 2 });
  state.apply({ kind: "found", clockUs: 1, clusterId: "c", server: serverOf("n0") });
  state.apply({ kind: "addServer", clockUs: 1, server: newest("n0") });
  for (let at = 1; at < 64; at += 1) {
    refuseTooMany(state);
    state.apply({ kind: "addServer", clockUs: 1, server: newest(`n${at}`) });
  }
  assert.equal(state.featureLevel, 1);
  assert.throws(() => refuseTooMany(state), { reason: "SERVER_LIMIT" });
  state.apply({ kind: "raise", clockUs: 1, featureLevel: 2 });
  refuseTooMany(state);
});
