// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { LaneIndex } from "../../../src/topics/delivery/lane-index.ts";
import { makeRandom, seedsFromEnv } from "../../support/prng.ts";
import { MemoryLog } from "./memory-log.ts";

for (const seed of seedsFromEnv(3)) {
  test(`lanes with more records than are remembered go on at each of them, seed ${seed}`, () => {
    const random = makeRandom(seed);
    const below = (limit: number) => Math.floor(random() * limit);
    const laneCount = [1, 3, 400][seed % 3] ?? 1;
    const log = new MemoryLog();
    const index = new LaneIndex();
    const lanes = Array.from({ length: laneCount }, () => ({ offsets: [] as number[], taken: 0 }));
    let searchCount = 0;
    const pass = (count: number) => {
      for (let left = count; left > 0; left -= 1) {
        const number = below(laneCount);
        const { offsets = [] } = lanes[number] ?? {};
        index.passed(number + 1, log.nextOffset, offsets.length === 0);
        offsets.push(log.nextOffset);
        log.append(number, number + 1);
      }
    };
    pass(40_000);
    for (let round = 0; round < 40; round += 1) {
      pass(below(500));
      for (const [number, lane] of lanes.entries()) {
        for (let left = below(4_000 / laneCount); left > 0; left -= 1) {
          const from = (lane.offsets[lane.taken - 1] ?? (lane.offsets[0] ?? 0) - 1) + 1;
          const found = index.next(number + 1, from, log.nextOffset);
          if (found === "unknown") break;
          assert.equal(found, lane.offsets[lane.taken] ?? -1);
          if (found >= 0) lane.taken += 1;
        }
      }
      if (index.wantedFrom !== undefined) searchCount += 1;
      log.teach(index, log.nextOffset, 10_000 + below(20_000));
    }
    assert.ok(searchCount > 0);
    assert.ok(lanes.reduce((sum, { taken }) => sum + taken, 0) > 30_000);
  });
}
