// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { memberName } from "../../../src/base/member-names.ts";
import { Outcome } from "../../../src/gen/proglog/v1/group_service_pb.ts";
import { COUNT, keyIn, NAMES, simulated } from "./partitioned-clients.ts";

// Goal: the leaders of several partitions do not give their suspects to one process at once. Method: three whole servers in
// simulated time, and a worker that restarts so slowly that it finds a suspect due in every partition.

const PARTITIONS = Array.from({ length: COUNT }, (_, at) => at);
const GUILTY = [1, 4];

for (const seed of [1, 2, 3]) {
  test(`a job is not blamed for the crashes that other partitions cause: seed ${seed}`, () =>
    simulated(seed, 3, async (world) => {
      const { admin, rpc } = world;
      await admin.createGroup("events", "g", { lease: 3_000, maxAttempts: 2, maxExpiries: 1 });
      for (const partition of PARTITIONS) await world.produce([keyIn(partition)]);
      const hasLag = async () => (await admin.getGroup("events", "g")).lag > 0;
      for (let pid = 1; await hasLag(); pid += 1) {
        const member = memberName({ host: "h", pid }, "0".repeat(16));
        let isAlive = true;
        const work = async (partition: number) => {
          const names = { ...NAMES, topic: `events~${partition}`, member };
          const { deliveryId, records } = await rpc.groups.receive(names);
          if (records.length === 0) return;
          await world.sleep(GUILTY.includes(partition) ? 500 : 1_500);
          isAlive &&= !GUILTY.includes(partition);
          const settlements = [{ deliveryId, offsets: [0n], outcome: Outcome.DONE }];
          if (isAlive) await rpc.groups.settle({ ...names, settlements });
        };
        await Promise.all(PARTITIONS.map(work));
        await world.sleep(6_000);
      }
      const letters = await admin.listDeadLetters("events", "g");
      assert.deepEqual(
        letters.map(({ partition }) => partition),
        GUILTY,
      );
    }));
}
