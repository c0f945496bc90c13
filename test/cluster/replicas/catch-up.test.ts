// @tiers ci

import assert from "node:assert/strict";
import { test } from "node:test";
import { hasReason } from "../../../src/base/errors.ts";
import { KIB, MIB } from "../../../src/base/units.ts";
import type { Node } from "../../../src/cluster/node.ts";
import type { NodeSettings } from "../../../src/cluster/node-options.ts";
import { SimCrash } from "../../../src/testing/sim-file-system.ts";
import { GOOD_LINK } from "../../../src/testing/sim-network.ts";
import { keyed } from "../../support/keyed-records.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { readAll, texts } from "../../support/simulated/node.ts";
import { recordsBeyond } from "../../support/topic-reads.ts";

const BATCHES = 60;
const BATCH_RECORDS = 10;
const COUNT = BATCHES * BATCH_RECORDS;

/** As large as that, so that the journal lets entries go that a replica lacks which is down. */
function recordOf(number: number): string {
  return `${number}`.padEnd(400, ".");
}

function records(from: number, end: number): string[] {
  return Array.from({ length: end - from }, (_, at) => recordOf(from + at));
}

/** Three servers, of which "c" is down and lacks all of a topic that is no longer in the others' journals. */
async function behind(seed = 1, settings: Partial<NodeSettings> = {}): Promise<Several> {
  const cluster = await Several.three(seed, { settings });
  await cluster.create("events");
  cluster.kill("c");
  for (let batch = 0; batch < BATCHES; batch += 1) {
    const first = batch * BATCH_RECORDS;
    const { node } = await cluster.leads("events");
    const topic = node.topics.topic("events");
    await cluster.run(topic.produce({ records: texts(...records(first, first + BATCH_RECORDS)) }));
  }
  return cluster;
}

function hasAll(node: Node): boolean {
  try {
    return node.topics.topic("events").status().nextOffset === COUNT;
  } catch {
    return false;
  }
}

function snapshotsTaken(cluster: Several, topic = ""): number {
  const { lines } = cluster.server("c");
  return lines.filter((line) => line.includes("installing a snapshot") && line.includes(topic))
    .length;
}

test("A replica that lacks what the journal no longer has copies the records", async () => {
  const cluster = await behind();
  const before = snapshotsTaken(cluster);
  const node = await cluster.start("c");
  await cluster.until(() => hasAll(node));
  assert(snapshotsTaken(cluster) > before, "else this tests nothing");
  assert.deepEqual(await cluster.run(readAll(node, "events")), records(0, COUNT));
  await cluster.append("events", "after");
  await cluster.until(() => node.topics.topic("events").status().nextOffset === COUNT + 1);
});

test("A replica whose records were all trimmed meanwhile begins where the others do", async () => {
  const cluster = await behind();
  const { node: leader } = await cluster.leads("events");
  await cluster.run(leader.topics.topic("events").trim(500));
  const node = await cluster.start("c");
  await cluster.until(() => hasAll(node));
  assert.equal(node.topics.topic("events").status().firstOffset, 500);
  assert.deepEqual(await cluster.run(readAll(node, "events")), records(500, COUNT));
});

for (const [when, operation, file, steps] of [
  ["the first records", "write", /\.log$/, 1],
  ["some records", "write", /\.log$/, 20],
  ["many records", "write", /\.log$/, 55],
  ["the sync of the records", "sync", /\.log$/, 30],
  ["the pending checkpoint", "rename", /^checkpoint\.pending\.tmp$/, 1],
  ["the checkpoint", "rename", /^checkpoint\.pending$/, 1],
] as const) {
  for (const cut of ["cutPower", "kill"] as const) {
    test(`A copy goes on after a ${cut === "kill" ? "crash" : "power cut"} at ${when}`, async () => {
      const cluster = await behind(steps);
      const server = cluster.server("c");
      const dir = `topics/${cluster.topicId("events")}/`;
      let left = steps as number;
      let isReached = false;
      server.fs.onStep((_step, op, at) => {
        const isStep = op === operation && at.startsWith(dir) && file.test(at.slice(dir.length));
        if (!isStep) return;
        left -= 1;
        if (left > 0) return;
        isReached = true;
        throw new SimCrash();
      });
      cluster.begin("c").catch(() => {});
      await cluster.until(() => isReached);
      cluster[cut]("c");
      const node = await cluster.start("c");
      await cluster.until(() => hasAll(node));
      assert.deepEqual(await cluster.run(readAll(node, "events")), records(0, COUNT));
    });
  }
}

test("A replica catches up with who goes on to append, by one copy however long that takes", async () => {
  // Many checkpoints, and a journal that may keep what comes during the copy, but not all of the topic.
  const settings = { checkpointBytes: 16 * KIB, journalBytesMax: MIB };
  const cluster = await behind(1, settings);
  // So slow that the leader would take the snapshot for lost if it did not see the copy go on.
  for (const from of ["a", "b"]) {
    cluster.network.setLink(from, "c", { ...GOOD_LINK, bytesPerMs: 6 });
  }
  let copied = 0;
  cluster.network.onCopied = (name, { frames }) => {
    if (name === "c") copied += frames.length;
  };
  const before = snapshotsTaken(cluster, "events");
  const node = await cluster.start("c", { settings });
  await cluster.until(() => cluster.serves("c", "events"));
  let count = COUNT;
  while (node.topics.topic("events").status().nextOffset < count) {
    assert(count < 2 * COUNT, "it does not catch up");
    // The entries that follow the copy would delay pings for seconds, so the link would count as broken.
    if (copied >= COUNT - 20) cluster.network.setAll(GOOD_LINK);
    try {
      await cluster.append("events", recordOf(count));
      count += 1;
    } catch (error) {
      // The leadership goes back to the server that returns.
      if (!hasReason(error, "NOT_LEADER")) throw error;
    }
    await cluster.clock.advance(500);
  }
  // What came meanwhile came as entries.
  assert.equal(snapshotsTaken(cluster, "events") - before, 1);
  // Single records are also fetched to be compared with the leader's.
  assert(copied <= COUNT + 4, `${copied} records were copied`);
  assert(count > COUNT + 60, `it took ${count - COUNT} appends`);
});

/** Of the records of the last batch below. */
const LAST_KEY = `${COUNT - BATCH_RECORDS + 1}`;

test("A replica that runs and takes a snapshot goes on from there in all that it has in memory", async () => {
  const cluster = await Several.three();
  await cluster.create("events");
  const produce = async (key: string, since: number) => {
    const { node } = await cluster.leads("events");
    const unchanged = { since, keys: texts(key) };
    const records = [keyed(key, recordOf(0))];
    await cluster.run(node.topics.topic("events").produce({ records, unchanged }));
  };
  await produce("a", 0);
  const topic = cluster.node("c").topics.topic("events");
  await cluster.until(() => topic.status().nextOffset === 1);
  const ofKey = topic.ofKey(Buffer.from(LAST_KEY));
  const found = () => cluster.run(ofKey.readRun(1, { recordsMax: COUNT, bytesMax: MIB }));
  assert.equal((await found()).count, 0);
  const waiting = Promise.all([recordsBeyond(topic, 1), recordsBeyond(ofKey, 1)]);
  const before = snapshotsTaken(cluster, "events");
  for (const other of ["a", "b"]) {
    cluster.network.cut(other, "c");
    cluster.network.cut("c", other);
  }
  for (let number = 1; number < COUNT; number += BATCH_RECORDS) {
    const { node } = await cluster.leads("events");
    const batch = Array.from({ length: BATCH_RECORDS }, () => keyed(`${number}`, recordOf(0)));
    await cluster.run(node.topics.topic("events").produce({ records: batch }));
  }
  cluster.network.heal();
  await cluster.run(waiting);
  assert.equal((await found()).count, BATCH_RECORDS);
  assert(snapshotsTaken(cluster, "events") > before, "else this tests nothing");
  // All replicas must judge alike what another one has appended meanwhile.
  await assert.rejects(produce(LAST_KEY, 1), { reason: "KEY_CHANGED" });
  await produce("b", 1);
  const { node } = await cluster.leads("events");
  const { nextOffset } = node.topics.topic("events").status();
  await cluster.until(() => topic.status().nextOffset >= nextOffset);
  assert.deepEqual(
    await cluster.run(readAll(cluster.node("c"), "events")),
    await cluster.run(readAll(node, "events")),
  );
});

test("A new server gets everything while records go on to come", async () => {
  const cluster = await behind();
  await cluster.start("c");
  const node = await cluster.start("d");
  const { id } = cluster.server("a");
  const { node: leader } = await cluster.leads("_cluster");
  const target = cluster.server("d").id;
  const move = { topic: "events", sourceNodeId: id, targetNodeId: target };
  await cluster.run(leader.cluster.moveReplica(move, {}));
  let appended = 0;
  const isMoved = () => cluster.replicas("events").every((replica) => !replica.startsWith("a "));
  while (!isMoved() || appended < 30) {
    try {
      await cluster.append("events", recordOf(COUNT + appended));
      appended += 1;
    } catch (error) {
      // The replica that moves hands over its leadership.
      if (!hasReason(error, "NOT_LEADER")) throw error;
    }
  }
  const end = COUNT + appended;
  await cluster.until(() => node.topics.topic("events").status().nextOffset === end);
  assert.deepEqual(await cluster.run(readAll(node, "events")), records(0, end));
  await cluster.until(() => cluster.files("a", "events").length === 0);
});
