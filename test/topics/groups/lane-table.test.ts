// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { LaneTable } from "../../../src/topics/groups/lane-table.ts";
import { makeRandom } from "../../support/prng.ts";

test("a table of lanes has what a map has", () => {
  const random = makeRandom(16);
  const table = new LaneTable();
  const map = new Map<number, readonly [number, number]>();
  const lanes = Array.from({ length: 400 }, () => 1 + Math.floor(random() * (2 ** 48 - 1)));
  for (let step = 0; step < 20_000; step += 1) {
    const lane = lanes[Math.floor(random() * lanes.length)] ?? 1;
    const slot = table.find(lane);
    const found = slot < 0 ? undefined : [table.holderAt(slot), table.placeAt(slot)];
    assert.deepEqual(found, map.get(lane));
    if (slot >= 0 && random() < 0.6) {
      assert.equal(table.laneAt(slot), lane);
      table.removeAt(slot);
      map.delete(lane);
    } else {
      assert.equal(table.add(lane, step, -step), slot < 0);
      if (slot < 0) map.set(lane, [step, -step]);
    }
  }
  for (const lane of lanes) assert.equal(table.find(lane) >= 0, map.has(lane));
  table.clear();
  for (const lane of lanes) assert.equal(table.find(lane), -1);
});
