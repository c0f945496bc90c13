// @tiers ci
// @runtimes bun

// Goal: keys can be deleted, and they expire, while appends are refused for lack of disk space. Method: three simulated servers.

import assert from "node:assert/strict";
import { test } from "node:test";
import { KIB, MIB } from "../../../src/base/units.ts";
import { makeRandom } from "../../../src/testing/random.ts";
import { failsWith, type PartitionedClients, simulated } from "./partitioned-clients.ts";

const TOPIC = { topic: "files" };
const SMALL = { ...TOPIC, records: [{ key: Buffer.from("late"), value: Buffer.from("1") }] };

/** Appends a large value of the key "ann", and leaves each disk less free space than its headroom. */
async function fill(world: PartitionedClients, ttl?: { seconds: bigint }): Promise<void> {
  const { log, topics } = world.rpc;
  const settings = { replicationFactor: 3, maxSegmentBytes: MIB };
  await topics.createTopic({ ...TOPIC, settings });
  const random = makeRandom(1);
  const value = Uint8Array.from({ length: 100 * KIB }, () => 256 * random());
  const records = [{ key: Buffer.from("ann"), value, ttl }];
  for (let count = 0; count < 32; count += 1) await log.produce({ ...TOPIC, records });
  await world.sleep(20_000);
  for (const { disk } of world.cluster.machines) disk.setCapacity(disk.usedBytes + 200 * KIB);
  await world.sleep(2_000);
  await failsWith(log.produce(SMALL), "DISK_FULL");
}

test("DeleteKeys begins its erasure on a full disk", () =>
  simulated(1, 3, async (world) => {
    const { log, topics } = world.rpc;
    await fill(world);
    assert.equal((await log.deleteKeys({ ...TOPIC, key: Buffer.from("ann") })).keyCount, 1n);
    await world.sleep(10_000);
    assert.equal((await topics.getTopic(TOPIC)).status?.keyErasure?.erasedOffset, 33n);
  }));

test("a key expires on a full disk", () =>
  simulated(2, 3, async (world) => {
    await fill(world, { seconds: 40n });
    await world.sleep(20_000);
    assert.deepEqual((await world.rpc.log.listKeys(TOPIC)).records, []);
  }));
