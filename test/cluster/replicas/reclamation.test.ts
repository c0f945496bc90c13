// @tiers ci

import assert from "node:assert/strict";
import { test } from "node:test";
import { pause } from "../../../src/base/pause.ts";
import { KIB, MIB } from "../../../src/base/units.ts";
import { planReclamation } from "../../../src/cluster/replicas/reclamation.ts";
import { SimClock } from "../../../src/testing/sim-clock.ts";
import { SimFileSystem } from "../../../src/testing/sim-file-system.ts";
import { DEFAULT_TOPIC_SETTINGS } from "../../../src/topics/definitions/settings.ts";
import { makeRandom } from "../../support/prng.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { liveThrough } from "../../support/simulated/crashes.ts";
import { type Life, readAll, startNode, texts } from "../../support/simulated/node.ts";

const settings = {
  journalFileBytes: 128 * KIB,
  checkpointBytes: 256 * KIB,
  journalBytesMax: MIB,
  topicDefaults: DEFAULT_TOPIC_SETTINGS,
};
const BULK = "b".repeat(60 * KIB);

function append({ node }: Life, name: string, text: string) {
  return node.topics.topic(name).produce({ records: texts(text) });
}

/** Creates topics that have the record "0". */
async function smallTopics(life: Life, count: number): Promise<string[]> {
  const names = Array.from({ length: count }, (_, at) => `small-${at}`);
  await Promise.all(names.map((name) => life.node.topics.create(name, {})));
  await Promise.all(names.map((name) => append(life, name, "0")));
  return names;
}

async function burst(life: Life, count: number): Promise<void> {
  await liveThrough(life, async () => {
    for (let at = 0; at < count; at += 1) {
      await append(life, "default", BULK);
      await pause(life.clock, 50);
    }
  });
}

function journalFileWith({ fs }: Life, text: string) {
  return [...fs.dump()]
    .map(([path, bytes]) => ({ path, at: Buffer.from(bytes).indexOf(text) }))
    .find(({ path, at }) => path.startsWith("journal/") && at >= 0);
}

test("files are copied if a quarter of them is needed, and otherwise the largest replicas are saved", () => {
  const replicas = [10, 50, 30].map((liveBytes, replicaId) => ({ replicaId, liveBytes }));
  const plan = (...live: number[]) => {
    const files = live.map((liveBytes, sequence) => ({ sequence, bytes: 100, liveBytes }));
    return planReclamation({ files, replicas });
  };
  assert.deepEqual(plan(90), { copyThrough: undefined, toSave: [1, 2] });
  assert.deepEqual(plan(20, 70), { copyThrough: 0, toSave: [1] });
  assert.deepEqual(plan(90, 0, 0, 0), { copyThrough: 3, toSave: [] });
});

test("a burst beside many small topics needs few checkpoints, and the journal stays short", async () => {
  const clock = new SimClock();
  let isSlow = false;
  const fs = new SimFileSystem(makeRandom(1), {
    latency: (op, path) =>
      isSlow && op === "sync" && path.startsWith("topics/") ? pause(clock, 10) : undefined,
  });
  const life = await startNode({ fs, clock, settings });
  const names = await smallTopics(life, 100);
  const { journal } = life.node.work;
  let checkpointCount = 0;
  let usedBytesMax = 0;
  fs.onStep((_, op, path) => {
    if (op === "rename" && path.includes("checkpoint")) checkpointCount += 1;
    usedBytesMax = Math.max(usedBytesMax, journal.usedBytes);
  });
  isSlow = true;
  await burst(life, 50);
  isSlow = false;
  assert.ok(usedBytesMax < settings.journalBytesMax, `${usedBytesMax} bytes`);
  assert.ok(checkpointCount < 40, `${checkpointCount} checkpoints`);
  fs.crash(0);
  const { node } = await startNode({ fs: fs.reopen(), seed: 2, settings });
  for (const name of names) assert.deepEqual(await readAll(node, name), ["0"]);
});

test("the entries of busy topics are not read back from the journal to be copied", async () => {
  const clock = new SimClock();
  let isSlow = false;
  let readCount = 0;
  const fs = new SimFileSystem(makeRandom(1), {
    latency(op, path) {
      if (isSlow && op === "read" && path.startsWith("journal/")) readCount += 1;
      return isSlow && op === "sync" && path.startsWith("topics/") ? pause(clock, 5) : undefined;
    },
  });
  const life = await startNode({ fs, clock, settings });
  const names = await smallTopics(life, 4);
  const appendMany = () =>
    liveThrough(life, async () => {
      for (let at = 0; at < 100; at += 1) {
        await Promise.all(names.map((name) => append(life, name, BULK.slice(0, 4 * KIB))));
        await pause(clock, 20);
      }
    });
  isSlow = true;
  await appendMany();
  // The catalogue's few entries have been copied until they were saved.
  readCount = 0;
  await appendMany();
  assert.equal(readCount, 0);
  assert.ok(life.node.work.journal.usedBytes < settings.journalBytesMax);
});

test("no entry is copied for ever", async () => {
  const life = await startNode({ settings });
  for (const name of await smallTopics(life, 4)) await append(life, name, "a rare record");
  await burst(life, 10);
  assert.ok(journalFileWith(life, "a rare record"));
  await burst(life, 50);
  assert.equal(journalFileWith(life, "a rare record"), undefined);
});

test("entries that cannot be read for a copy are saved by checkpoints", async () => {
  const life = await startNode({ settings });
  await smallTopics(life, 30);
  life.fs.failNext({ op: "read", path: /^journal/, times: 1_000 }, "EIO");
  await burst(life, 25);
  assert.ok(life.node.work.journal.usedBytes < settings.journalBytesMax / 2);
  assert.deepEqual(life.failures, []);
});

test("a power cut at any step loses no record of the topics that are copied forward", async () => {
  for (let change = 1, isDone = false; !isDone; change += 3) {
    const life = await startNode({ seed: change, settings });
    const names = await smallTopics(life, 6);
    const acknowledged = ["0"];
    life.fs.stopAtChange(change);
    isDone = await liveThrough(life, async () => {
      for (let at = 1; at <= 6; at += 1) {
        await append(life, "default", BULK);
        await append(life, "default", BULK);
        await Promise.all(names.map((name) => append(life, name, `${at}`)));
        acknowledged.push(`${at}`);
        await pause(life.clock, 1);
      }
    });
    life.fs.crash();
    const { node } = await startNode({ fs: life.fs.reopen(), seed: change + 1, settings });
    for (const name of names) {
      const found = (await readAll(node, name)).slice(0, acknowledged.length);
      assert.deepEqual(found, acknowledged, `${name} at change ${change}`);
    }
  }
});

test("a follower whose checkpoints hang falls behind only in the heavy topic, and catches up", async () => {
  const cluster = await Several.three(1, { settings });
  await cluster.create("light");
  await cluster.until(() => cluster.isReplicated("light"));
  for (const topic of ["default", "light"]) await cluster.lead(topic, "a");
  const { fs, node, lines } = cluster.server("c");
  const countOf = (topic: string) => node.topics.topic(topic).status().nextOffset;
  const release = fs.hold({ op: "sync", path: /checkpoint/ });
  for (let at = 0; at < 20; at += 1) await cluster.append("default", BULK.repeat(4));
  await cluster.append("light", "one");
  await cluster.until(() => countOf("light") === 1);
  assert.ok(countOf("default") < 18, `${countOf("default")} records`);
  assert.ok(lines.some((line) => line.includes("slowing appends")));
  release();
  await cluster.until(() => countOf("default") === 20);
  await cluster.closeAll();
});
