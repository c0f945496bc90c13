// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { ANYONE, beatRequest, FakeCluster } from "./fake-cluster.ts";

test("a share member's topic is prepared again if its offsets were deleted during the join", async () => {
  const cluster = new FakeCluster();
  const beat = (epoch: number) =>
    cluster.coordinator.changeShare("jobs", ANYONE, (group) => {
      const wanted = group.heartbeat(beatRequest("member", { epoch }), ANYONE, 45_000);
      group.assign("member", wanted, ANYONE);
      return wanted.map(({ name }) => name);
    });
  assert.deepEqual(await beat(0), ["orders"]);
  cluster.failOver();
  assert.deepEqual(await beat(1), []);
  await cluster.coordinator.changeShare("jobs", ANYONE, (group) => group.removeTopics(() => true));
  assert.deepEqual(await beat(1), ["orders"]);
});
