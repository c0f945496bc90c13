// @tiers ci

import assert from "node:assert/strict";
import { test } from "node:test";
import { KIB, MIB } from "../../src/base/units.ts";
import { SimFileSystem } from "../../src/testing/sim-file-system.ts";
import { GOOD_LINK } from "../../src/testing/sim-network.ts";
import { makeRandom } from "../support/prng.ts";
import { Server, Several } from "../support/simulated/cluster.ts";

// Goal: when disks or links become slower under load, the leader still stores what is offered, and its window returns when
// they recover. All times are simulated.

const RECORD = new Uint8Array(50 * KIB);
const INTERVAL_MS = 8;
const OFFERED_PER_SECOND = 1_000 / INTERVAL_MS;
const SETTINGS = {
  journalFileBytes: 16 * MIB,
  checkpointBytes: 32 * MIB,
  journalBytesMax: 256 * MIB,
};

async function setUp(names: readonly string[]) {
  const cluster = new Several();
  const syncMs = new Map<string, number>();
  for (const name of names) {
    const latency = (op: string, _path: string, deviceBytes: number) => {
      if (!op.startsWith("sync") && deviceBytes === 0) return undefined;
      return new Promise<void>((resolve) => cluster.clock.schedule(syncMs.get(name) ?? 1, resolve));
    };
    cluster.servers.set(name, new Server(name, new SimFileSystem(makeRandom(1), { latency })));
    await cluster.start(name, { settings: SETTINGS });
  }
  await cluster.create("events", { maxSegmentBytes: 64 * MIB });
  await cluster.until(() => cluster.isReplicated("events", names.length));
  await cluster.lead("events", "a");
  const topic = cluster.node("a").topics.topic("events");
  let inFlight = 0;
  /** Offers records for so long. @returns the part of the offered rate that was stored */
  const offer = async (seconds: number) => {
    const before = topic.status().nextOffset;
    for (let count = 0; count < seconds * OFFERED_PER_SECOND; count += 1) {
      if (inFlight < OFFERED_PER_SECOND) {
        inFlight += 1;
        void topic.produce({ records: [RECORD] }).then(() => {
          inFlight -= 1;
        });
      }
      await cluster.clock.advance(INTERVAL_MS);
    }
    return (topic.status().nextOffset - before) / (seconds * OFFERED_PER_SECOND);
  };
  const { window } = cluster.node("a").work.raft.options.flowControl;
  return { cluster, syncMs, offer, window };
}

async function assertKeepsUp(offer: (seconds: number) => Promise<number>): Promise<void> {
  await offer(4);
  const part = await offer(2);
  assert.ok(part >= 0.9, `${part} of the offered rate`);
}

test("the window follows the server's own disk in both directions", async () => {
  const { syncMs, offer, window } = await setUp(["a"]);
  await offer(1);
  const { targetMs } = window;
  syncMs.set("a", 100);
  await assertKeepsUp(offer);
  syncMs.delete("a");
  await offer(2);
  assert.deepEqual([window.targetMs, window.bytes], [targetMs, MIB / 2]);
});

for (const fault of ["slow", "distant"]) {
  test(`a ${fault} follower widens the window only while commits need it`, async () => {
    const { cluster, syncMs, offer, window } = await setUp(["a", "b", "c"]);
    await offer(0.5);
    if (fault === "slow") syncMs.set("c", 80);
    else {
      const link = { ...GOOD_LINK, latencyMsMin: 80, latencyMsMax: 80 };
      cluster.network.setLink("a", "c", link);
      cluster.network.setLink("c", "a", link);
    }
    await offer(2);
    assert.ok(window.targetMs < 70, `${window.targetMs} ms`);
    cluster.kill("b");
    await assertKeepsUp(offer);
  });
}
