// @tiers release
// @runtimes node
// @schedule real-timers

import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "proglog";
import { ClusterProcesses } from "../../support/child-process/cluster.ts";
import { makeDirectory, removeDirectory } from "../../support/child-process/server.ts";
import { eventually } from "../../support/eventually.ts";
import { GROUP, KeyedFlow } from "./keyed-flow.ts";

// Goal: keyed records pass through a partitioned topic and a consumer group while the cluster changes: none is lost,
// duplicated in the log, or out of order for its key. Method: applications use the TypeScript client, while leaders are
// killed, a server is added, and another one is drained and removed. RECORDS=1000000 sets the number of records.
const RECORDS = Number(process.env["RECORDS"] ?? 10_000);
/** Before the cluster changes. One more leader is killed during the drain. */
const KILLS = RECORDS < 100_000 ? 1 : 3;
const PARTITIONS = 12;
const WORKERS = 10;
const TOPIC = "events";
const WAIT_MS_MAX = 120_000 + RECORDS;

test("keyed records pass through 12 partitions and ten workers while the servers change", {
  timeout: 5 * WAIT_MS_MAX,
}, async (t) => {
  const dir = makeDirectory("partitions");
  t.after(() => removeDirectory(dir));
  const cluster = await ClusterProcesses.start({ dir: join(dir, "servers"), hasPings: false });
  const urls = cluster.nodes.map(({ address }) => `http://${address}`);
  const flow = new KeyedFlow(() => connect(urls, { timeoutMs: WAIT_MS_MAX }), TOPIC);
  try {
    await succeed(cluster, "topic", "create", TOPIC, `--partitions=${PARTITIONS}`);
    await succeed(cluster, "group", "create", TOPIC, GROUP);
    await cluster.whenSettled(WAIT_MS_MAX);
    const beganMs = performance.now();
    const seconds = () => ((performance.now() - beganMs) / 1_000).toFixed(1);
    flow.startWorkers(WORKERS);
    const changes = [
      ...Array.from({ length: KILLS }, (_, partition) => () => killLeader(cluster, partition)),
      () => cluster.add(),
      () => drainWhileKilling(cluster),
    ];
    for (const [at, change] of changes.entries()) {
      const count = Math.ceil((RECORDS * (at + 1)) / changes.length) - flow.sentCount;
      await flow.appendDuring(count, change);
      t.diagnostic(`${seconds()} s: ${flow.sentCount} appended, ${flow.handledCount} handled`);
    }
    await eventually("the workers", () => flow.isHandled(), { deadlineMs: WAIT_MS_MAX });
    t.diagnostic(`${seconds()} s: all handled`);

    const report = await flow.finish();
    t.diagnostic(`${seconds()} s: ${JSON.stringify(report)}`);
    assert.deepEqual(report.violations, []);
    assert.deepEqual([report.stored, report.handled], [RECORDS, RECORDS]);
    assert.equal(report.storedByPartition.filter((count) => count > 0).length, PARTITIONS);
    assert.equal(report.handledByWorker.filter((count) => count > 0).length, WORKERS);
  } finally {
    await flow.close();
    await cluster.close();
  }
});

/** Kills the leader of a partition, which leads others too. It returns after the partition has elected another one. */
async function killLeader(cluster: ClusterProcesses, partition: number): Promise<void> {
  const leader = await cluster.leaderOf(`${TOPIC}~${partition}`, WAIT_MS_MAX);
  await leader.kill();
  await cluster.leaderOf(`${TOPIC}~${partition}`, WAIT_MS_MAX);
  await cluster.restart(leader);
  await cluster.whenSettled(WAIT_MS_MAX);
}

async function drainWhileKilling(cluster: ClusterProcesses): Promise<void> {
  const [leaving = assert.fail(), staying = assert.fail()] = cluster.nodes;
  await succeed(cluster, "cluster", "drain", leaving.id);
  await killLeader(cluster, PARTITIONS - 1);
  await eventually(
    "the end of the drain",
    async () => {
      const request = { serverId: leaving.id };
      const response = await staying.calls.cluster.listReplicas(request).catch(() => undefined);
      // Every member holds the cluster metadata until it is removed.
      return response?.replicas.every(({ topic }) => topic === "_cluster") || undefined;
    },
    { deadlineMs: WAIT_MS_MAX },
  );
  await succeed(cluster, "cluster", "remove", leaving.id, "--yes");
  await cluster.forget(leaving);
}

/** Repeats a command until it succeeds. */
async function succeed(cluster: ClusterProcesses, ...words: readonly string[]): Promise<void> {
  let last = "";
  await eventually(
    words.join(" "),
    async () => {
      const { code, text } = await cluster.command(...words);
      last = text;
      return code === 0 || undefined;
    },
    { deadlineMs: WAIT_MS_MAX },
  ).catch((error: Error) => assert.fail(`${error.message}: ${last}`));
}
