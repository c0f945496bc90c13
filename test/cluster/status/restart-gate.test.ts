// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { restartBlockers } from "../../../src/cluster/status/restart-gate.ts";
import { FakeCluster, memberAt } from "../../support/fake-cluster.ts";
import { Several } from "../../support/simulated/cluster.ts";

test("while a server is down, a rollout may replace that server and no other", async () => {
  const cluster = await Several.three();
  await cluster.clock.advance(20_000);
  const view = cluster.node("a").cluster;
  const blockers = (address?: string) => cluster.run(restartBlockers(view, address));
  const [b, c] = ["b", "c"].map(
    (name) => view.members().find(({ nodeId }) => nodeId === cluster.server(name).id)?.address,
  );
  assert.deepEqual(await blockers(), []);
  cluster.kill("c");
  await cluster.clock.advance(10_000);
  for (const address of [undefined, b, "unknown:8400"]) {
    assert.deepEqual(await blockers(address), ["serverDown", "topicsUnderReplicated"]);
  }
  assert.deepEqual(await blockers(c), []);
  await cluster.start("c");
  await cluster.clock.advance(20_000);
  assert.deepEqual(await blockers(), []);
});

test("a server at the address of a lost one is not taken for down", async () => {
  const view = new FakeCluster("a");
  view.memberList = [{ ...memberAt("old", "c:8400"), isUp: false }, memberAt("new", "c:8400")];
  view.problems = [{ kind: "serverDown", nodeId: "old", message: "", blocksRestart: true }];
  assert.ok((await restartBlockers(view, "c:8400")).includes("serverDown"));
});

test("a rollout does not wait for problems that block no restart", async () => {
  const view = new FakeCluster("a");
  view.memberList = ["a", "b", "c"].map((nodeId) => memberAt(nodeId));
  view.problems = [{ kind: "groupStopped", nodeId: "", message: "", blocksRestart: false }];
  assert.deepEqual(await restartBlockers(view), []);
});
