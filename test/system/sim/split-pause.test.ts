// @tiers ci release
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { isAtLeast } from "../../support/tier.ts";
import { simulated } from "./partitioned-clients.ts";

const KEYS = Array.from({ length: 16 }, (_, at) => `key-${at}`);

/** A write or a sync then takes 4 ms on average. */
const DISK_SLOWNESS = 5;

for (const partitions of isAtLeast("release") ? [2, 64] : [8]) {
  test(`appends wait for less than a second while a partition is split into ${partitions}`, () =>
    simulated(1, 3, async (world) => {
      const { clock, machines } = world.cluster;
      await world.rpc.topics.createTopic({ topic: "t" });
      const topic = world.log.topic("t");
      await topic.appendAll(KEYS.map((key) => ({ key, value: "old" })));
      for (const machine of machines) machine.slowness = DISK_SLOWNESS;
      let [longestMs, endMs] = [0, Number.POSITIVE_INFINITY];
      const write = async (key: string, at: number) => {
        await world.sleep((100 * at) / KEYS.length);
        while (clock.monotonicMs() < endMs) {
          const startMs = clock.monotonicMs();
          await topic.append({ key, value: "new" });
          longestMs = Math.max(longestMs, clock.monotonicMs() - startMs);
          await world.sleep(100);
        }
      };
      const writing = Promise.all(KEYS.map(write));
      await world.rpc.topics.addPartitions({ topic: "t", partitions });
      endMs = clock.monotonicMs() + 300;
      await writing;
      assert.ok(longestMs < 1_000, `${longestMs} ms`);
    }));
}
