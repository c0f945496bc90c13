/** Measures one executable under one condition, on a new cluster. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { rmSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../src/sdk/node.ts";
import { ClusterProcesses } from "../../test/support/child-process/cluster.ts";
import { eventually } from "../../test/support/eventually.ts";
import type { Bench } from "../rpc/bench-directory.ts";
import { median, type Sample } from "../rpc/rounds.ts";
import { memoryBytesOf } from "../rpc/servers.ts";
import type { Condition } from "./conditions.ts";

const TOPIC = "load";
const VALUE = randomBytes(50_000);
/** 20 MB, which is enough for 100 MB/s at a latency of 200 ms. */
const PENDING_APPENDS = 400;
const KEY_COUNT = 20;
const WARM_UP_SECONDS = 3;

export async function runTurn(
  bench: Bench,
  condition: Condition,
  executable: string,
  seconds: number,
): Promise<Sample> {
  const dir = bench.directory("cluster");
  const options = { ...condition.options(executable, bench), dir, hasPings: false };
  const cluster = await ClusterProcesses.start(options);
  let closing: Promise<void> | undefined;
  const close = () => (closing ??= cluster.close());
  bench.onEnd(close);
  try {
    return await measure(cluster, condition, seconds);
  } finally {
    await close();
    rmSync(dir, { recursive: true });
  }
}

async function measure(cluster: ClusterProcesses, condition: Condition, seconds: number) {
  const leader = cluster.nodes[0] ?? assert.fail();
  const run = async (...words: string[]) => {
    const { code, text } = await cluster.command(...words);
    return code === 0 || new Error(text);
  };
  const lead = () =>
    eventually("a transfer", () => run("cluster", "transfer", TOPIC, leader.address));
  assert.equal(await run("topic", "create", TOPIC, ...(condition.topicFlags ?? [])), true);
  await lead();
  await load(leader.address, WARM_UP_SECONDS);
  await lead();
  await condition.begin?.(cluster);
  await lead();
  // A follower that fell behind in the warm-up must catch up before it can complete a quorum. That time is not measured.
  await eventually("a commit", () => run("produce", TOPIC, "--key", "probe", "-m", "x"));

  const figures = await load(leader.address, seconds);
  const running = cluster.nodes.filter(({ isRunning }) => isRunning);
  const peakMb = Math.max(...running.map(({ pid }) => memoryBytesOf(pid, "VmHWM"))) / 1e6;
  const disk = cluster.disks.get(leader);
  return { ...figures, peakMb, ...(disk && { leaderDiskMib: disk.usedMib }) };
}

/** One client appends as fast as it can, and another one measures the latency of small appends. */
async function load(address: string, seconds: number) {
  const [bulk, probe] = [connect(`http://${address}`), connect(`http://${address}`)];
  const endMs = performance.now() + seconds * 1_000;
  let [storedCount, failures] = [0, 0];
  const countFailure = () => {
    failures += 1;
  };
  const appendLarge = async (_: unknown, at: number) => {
    const record = { key: `${at % KEY_COUNT}`, value: VALUE };
    while (performance.now() < endMs) {
      await bulk
        .topic(TOPIC)
        .append(record)
        .then(() => {
          if (performance.now() < endMs) storedCount += 1;
        }, countFailure);
    }
  };
  const appending = Array.from({ length: PENDING_APPENDS }, appendLarge);
  const latenciesMs: number[] = [];
  while (performance.now() < endMs) {
    const startMs = performance.now();
    await probe.topic(TOPIC).append({ key: "probe", value: "x" }).catch(countFailure);
    latenciesMs.push(performance.now() - startMs);
    await sleep(50);
  }
  await Promise.all(appending);
  await Promise.all([bulk.close(), probe.close()]);
  const mbPerSecond = (storedCount * VALUE.length) / seconds / 1e6;
  return { mbPerSecond, smallAppendMs: median(latenciesMs), failures };
}
