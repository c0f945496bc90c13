// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { Several } from "../support/simulated/cluster.ts";

// Of three servers, one leads neither of two partitions. With one replica, it does not even have their state.

for (const replicationFactor of [1, 3]) {
  test(`all servers agree whether a group has a limit, with ${replicationFactor} replicas`, async () => {
    const cluster = await Several.three();
    await cluster.create("jobs", { partitions: 2, replicationFactor });
    const answers = () =>
      cluster.run(
        Promise.all(
          cluster
            .running()
            .map(({ node: { cluster: view } }) =>
              view.hasLimitedGroup(view.partitioned("jobs") ?? assert.fail()),
            ),
        ),
      );
    const createGroup = async (name: string, settings: { readonly rateMax?: number }) => {
      for (const partition of ["jobs~0", "jobs~1"]) {
        const { groups } = (await cluster.leads(partition)).node.topics.topic(partition);
        await cluster.run(groups.create(name, 0, settings));
      }
    };
    await cluster.clock.advance(1_000);
    assert.deepEqual(await answers(), [false, false, false]);
    await createGroup("free", {});
    assert.deepEqual(await answers(), [false, false, false]);
    await createGroup("limited", { rateMax: 10 });
    assert.deepEqual(await answers(), [true, true, true]);
  });
}
