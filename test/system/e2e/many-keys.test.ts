// @tiers ci release
// @runtimes node
// @schedule real-timers

import assert from "node:assert/strict";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { test } from "node:test";
import { KIB, MIB } from "../../../src/base/units.ts";
import { ClusterProcesses } from "../../support/child-process/cluster.ts";
import type { ClusterNode } from "../../support/child-process/cluster-node.ts";
import { EXECUTABLE } from "../../support/child-process/server.ts";
import { eventually, succeeds } from "../../support/eventually.ts";
import { makeDirectory, removeDirectory } from "../../support/in-process/server.ts";
import { isAtLeast } from "../../support/tier.ts";
import { fill, Load, TOPIC } from "./many-keys/load.ts";

// Goal: reads by key are right, within the memory limit, and never wait for a scan, while servers fail. Method: three real
// servers with a compacted topic whose index exceeds their memory for it. The leader is killed, and a new server replaces it.

const IS_FULL = isAtLeast("release");
const KEY_COUNT = IS_FULL ? 20_000_000 : 100_000;
const CALL_COUNT = IS_FULL ? 500 : 10;
const LIMIT_BYTES = 256 * MIB;
const SLOW = { deadlineMs: IS_FULL ? 30 * 60_000 : 180_000 };

/** With a short journal, the new server needs a copy. */
const SMALL_FLAGS = ["--journal-file-bytes", "1MiB", "--checkpoint-bytes", "1MiB"];
const FLAGS = ["--memory-limit", "256MiB", "--retention-interval", "1s"];

/** Under a test runner, a server copies every message in order to detect a use after release. */
function writeExecutable(dir: string): string {
  const path = join(dir, "proglog");
  const budgets = join(import.meta.dirname, "many-keys/small-budgets.ts");
  const small = [resolve("node_modules/.bin/bun"), "--preload", budgets, resolve("src/main.ts")];
  const quoted = (IS_FULL ? [EXECUTABLE] : small).map((word) => `'${word}'`).join(" ");
  const script = `#!/bin/sh\nunset NODE_ENV NODE_TEST_CONTEXT\nexec ${quoted} "$@"\n`;
  writeFileSync(path, script, { mode: 0o755 });
  return path;
}

/** The memory that the limit applies to, which excludes the pages of files. Undefined if the process has ended. */
function ownBytesOf({ pid }: ClusterNode): number | undefined {
  const kibibytes = /^RssAnon:\s*(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, "utf8"))?.[1];
  return kibibytes === undefined ? undefined : Number(kibibytes) * KIB;
}

async function scanWaitsOf({ address }: ClusterNode): Promise<number> {
  const metrics = await (await fetch(`http://${address}/metrics`)).text();
  return Number(
    /^proglog_key_index_waits_total (\d+)$/m.exec(metrics)?.[1] ?? assert.fail(metrics),
  );
}

/** Waits until every server has all replicas, and the index. */
async function whenIndexed(cluster: ClusterProcesses): Promise<void> {
  await cluster.whenSettled(SLOW.deadlineMs);
  const hasIndex = async (node: ClusterNode) => {
    const { keyIndexBuilds } = await node.calls.cluster.getStatus({});
    return keyIndexBuilds.length === 0 && hasKeyFiles(node);
  };
  for (const node of cluster.nodes)
    await eventually(`the index on ${node.name}`, () => hasIndex(node), SLOW);
}

function hasKeyFiles({ place }: ClusterNode): boolean {
  const dir = join(place.dataDir, "topics");
  return readdirSync(dir, { recursive: true, encoding: "utf8" }).some((name) =>
    name.endsWith(".keys"),
  );
}

const skip = process.platform !== "linux" && "It reads the servers' memory from /proc";

test(`${KEY_COUNT} keys are read through a failover and a replacement`, { skip }, async (t) => {
  const dir = makeDirectory();
  const flags = IS_FULL ? FLAGS : [...FLAGS, ...SMALL_FLAGS];
  const executable = writeExecutable(dir);
  const cluster = await ClusterProcesses.start({ dir, flags, executable, hasPings: false });
  const peaks = new Map<string, number>();
  const sampling = setInterval(() => {
    for (const node of cluster.nodes.filter(({ isRunning }) => isRunning))
      peaks.set(node.name, Math.max(peaks.get(node.name) ?? 0, ownBytesOf(node) ?? 0));
  }, 100);
  let load: Load | undefined;
  t.after(async () => {
    clearInterval(sampling);
    await Promise.all([load?.stop(), cluster.close()]).finally(() => removeDirectory(dir));
  });

  const [{ calls } = assert.fail()] = cluster.nodes;
  const settings = { maxSegmentBytes: IS_FULL ? 64 * MIB : 2 * MIB };
  await calls.topics.createTopic({ topic: TOPIC, settings });
  await cluster.whenSettled();
  await fill((await cluster.leaderOf(TOPIC)).address, KEY_COUNT / 10, "old");
  await fill((await cluster.leaderOf(TOPIC)).address, KEY_COUNT, "new");
  const first = () => calls.log.getLatest({ topic: TOPIC, keys: [Buffer.from("none")] });
  await eventually("the first read by key", succeeds(first), SLOW);
  await whenIndexed(cluster);
  // Compaction begins now, so it removes records that the key files list, and runs during the faults.
  const compaction = { compaction: true, compactionMinLag: { seconds: 0n } };
  const updateMask = { paths: ["compaction", "compaction_min_lag"] };
  await calls.topics.updateTopic({ topic: TOPIC, settings: compaction, updateMask });

  const waitsBefore = new Map<ClusterNode, number>();
  for (const node of cluster.nodes) waitsBefore.set(node, await scanWaitsOf(node));
  const assertNoScan = async (stage: string) => {
    for (const node of cluster.nodes) {
      const what = `Waits on ${node.name} during ${stage}`;
      assert.equal(await scanWaitsOf(node), waitsBefore.get(node) ?? 0, what);
    }
  };
  load = new Load(cluster, KEY_COUNT, (await first()).readOffset, IS_FULL ? 10 : 300);
  await load.advance(CALL_COUNT);
  await assertNoScan("the first calls");

  const killed = await cluster.leaderOf(TOPIC);
  const serverId = killed.id;
  await cluster.forget(killed);
  await load.advance(CALL_COUNT);

  const added = await cluster.add();
  const remove = () => added.calls.cluster.removeServer({ serverId, force: true });
  await eventually("the removal", succeeds(remove));
  await whenIndexed(cluster);
  await assertNoScan("the replacement");
  const transfer = () =>
    added.calls.cluster.transferLeadership({ topic: TOPIC, serverId: added.id });
  await eventually("the new server's leadership", succeeds(transfer));
  const isCompacted = async () => {
    const { status } = await added.calls.topics.getTopic({ topic: TOPIC });
    return (status?.compaction?.cleanOffset ?? 0n) > KEY_COUNT / 2;
  };
  await eventually("the compaction", isCompacted, SLOW);
  await load.advance(CALL_COUNT);
  await load.finish();

  await assertNoScan("the compaction");
  const printed = [...peaks].map(([name, bytes]) => `${name} ${Math.round(bytes / MIB)} MiB`);
  t.diagnostic(`Peaks: ${printed.join(", ")}. Calls: ${JSON.stringify(load.counts)}`);
  assert.equal(peaks.size, 4);
  assert.ok(
    [...peaks.values()].every((bytes) => bytes > 0 && bytes <= LIMIT_BYTES),
    `${printed}`,
  );
});
