// @tiers ci
// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { KIB } from "../../src/base/units.ts";
import { seedsFromEnv } from "../support/prng.ts";
import { type Server, Several } from "../support/simulated/cluster.ts";
import { texts } from "../support/simulated/node.ts";

// Goal: when all servers have run out of file descriptors, no back-off delays the recovery.
// Method: nothing can be opened under load, and later no connection works either, while the servers get little CPU time.

const TOPICS = ["a", "b", "c", "d", "e", "f"];
const RECOVERY_MS_MAX = 15_000;

/** @returns what ends the fault */
function exhaustFiles({ fs }: Server): () => void {
  const times = Number.POSITIVE_INFINITY;
  for (const op of ["open", "list", "removeDir"] as const) fs.failNext({ op, times }, "EMFILE");
  const { syncDir } = fs;
  fs.syncDir = async () => {
    throw Object.assign(new Error("too many open files"), { code: "EMFILE", syscall: "open" });
  };
  return () => {
    fs.clearFaults();
    fs.syncDir = syncDir;
  };
}

/** Appends to every topic, while each server runs for only a part of the time. */
async function starve(cluster: Several, durationMs: number): Promise<void> {
  const { clock } = cluster;
  const records = texts("x".repeat(2 * KIB));
  for (const endMs = clock.monotonicMs() + durationMs; clock.monotonicMs() < endMs;) {
    for (const { life } of cluster.running()) {
      for (const topic of TOPICS) {
        const produced = cluster.leader(topic)?.node.topics.topic(topic).produce({ records });
        produced?.catch(() => {});
      }
      life?.clock.freeze();
      await clock.advance(400);
      life?.clock.thaw();
    }
  }
}

for (const seed of seedsFromEnv(1)) {
  test(`Topics accept appends soon after all servers have had no file descriptors (seed ${seed})`, async () => {
    const cluster = await Several.three(seed);
    for (const topic of TOPICS) await cluster.create(topic);
    const repairs = cluster.running().map(exhaustFiles);
    await starve(cluster, 30_000);
    cluster.network.partition([["a"], ["b"], ["c"]]);
    await starve(cluster, 120_000);
    assert.deepEqual(TOPICS.map(cluster.leader, cluster).filter(Boolean), []);

    for (const repair of repairs) repair();
    cluster.network.heal();
    const append = async (topic: string) => {
      for (;;) {
        const { node } = cluster.leader(topic) ?? {};
        const produced = node?.topics.topic(topic).produce({ records: texts("after") });
        if (await produced?.catch(() => undefined)) return;
        await new Promise<void>((resolve) => cluster.clock.schedule(100, resolve));
      }
    };
    await cluster.run(Promise.all(TOPICS.map(append)), RECOVERY_MS_MAX);
    assert.deepEqual(
      cluster.running().flatMap(({ failures }) => failures),
      [],
    );
  });
}
