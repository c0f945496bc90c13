// @tiers fast ci
// @runtimes bun node

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { hasReason } from "../../../src/base/errors.ts";
import { MIB } from "../../../src/base/units.ts";
import { propose } from "../../../src/cluster/transactions/propose.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { appendOpen } from "../../support/simulated/held-transactions.ts";
import { readAll, texts } from "../../support/simulated/node.ts";
import { fromTier } from "../../support/tier.ts";
import { commitOf } from "../../topics/transactions/machine.ts";
import { commit } from "./native-commit.ts";

/** One server with the topic `t`, whose journal has the usual reserve. */
async function begin(t: TestContext) {
  const cluster = new Several();
  t.after(() => cluster.closeAll());
  const node = await cluster.start("a", {
    settings: { journalFileBytes: MIB, journalBytesMax: 64 * MIB, checkpointBytes: 64 * MIB },
  });
  await cluster.create("t", { maxSegmentBytes: 64 * MIB, maxSegmentRecords: 1_000 });
  return { cluster, node };
}

async function fillJournal(cluster: Several): Promise<void> {
  const { fs, node } = cluster.server("a");
  await cluster.clock.advance(100);
  fs.setCapacity(fs.usedBytes);
  // As with a quota, nothing announces the end of the space.
  fs.space = async () => undefined;
  // Refused batches use the journal, but no other file.
  const batch = { records: [new Uint8Array(200_000)], expectedNextOffset: 1e6 };
  while (!node.work.journal.isDiskFull)
    await assert.rejects(cluster.run(node.topics.topic("t").produce(batch)));
}

/** Appends a record in a transaction of which the coordinator knows nothing yet. */
async function open(cluster: Several, topic: string, coordinator: string) {
  const key = { coordinatorId: cluster.topicId(coordinator), number: commitOf("").number };
  const request = { key, writer: undefined, conditions: [], records: texts("open") };
  await cluster.run(
    cluster.node("a").cluster.transactions.call(cluster.topicId(topic), "append", request),
  );
}

test("commits that a full disk refuses leave the journal's reserve for ending transactions", async (t) => {
  const { cluster, node } = await begin(t);
  const end = await cluster.run(appendOpen(node, "t", texts("open")));
  await fillJournal(cluster);
  for (let at = 0; at < 120; at += 1) {
    await assert.rejects(
      commit(cluster, `${at}`),
      (error) => hasReason(error, "DISK_FULL") && error.metadata["outcome"] === "none",
    );
  }
  await cluster.run(end("abort"));
  await cluster.run(node.topics.topic("t").trim(1));
});

test("a topic can be deleted on a full disk, however many transactions have ended", async (t) => {
  const { cluster, node } = await begin(t);
  const ends = await cluster.run(
    Promise.all(Array.from({ length: 120 }, () => appendOpen(node, "t", texts("open")))),
  );
  await fillJournal(cluster);
  for (const end of ends) await cluster.run(Promise.allSettled([end("abort")]));
  await cluster.run(node.topics.delete("t"));
});

test("an abandoned transaction ends while all appends wait for the disk", async (t) => {
  const { cluster, node } = await begin(t);
  await open(cluster, "t", "default");
  node.work.raft.options.flowControl.hold(true);
  await cluster.until(() => node.topics.topic("t").status().nextOffset === 1);
});

test("a retry whose ID is forgotten is not committed again after the clock has jumped", async (t) => {
  const { cluster, node } = await begin(t);
  const firstAttemptMs = node.work.clock.monotonicMs();
  await commit(cluster, "once");
  await cluster.run(
    propose(node.work.replicas.find("t"), { kind: "expire-ids", beforeUs: 2 ** 52 }, "done"),
  );
  (cluster.server("a").life ?? assert.fail()).wall.offsetUs = 30e6;
  await assert.rejects(commit(cluster, "once", { firstAttemptMs }), { reason: "COMMIT_UNKNOWN" });
  await cluster.clock.advance(3_000);
  await commit(cluster, "later", { firstAttemptMs: node.work.clock.monotonicMs() });
});

test("a retry is not committed again in a topic that has replaced its coordinator", async (t) => {
  const { cluster, node } = await begin(t);
  const firstAttemptMs = node.work.clock.monotonicMs();
  await commit(cluster, "once", { firstAttemptMs });
  await cluster.clock.advance(10);
  await cluster.run(node.topics.delete("t"));
  await cluster.create("t");
  await assert.rejects(commit(cluster, "once", { firstAttemptMs }), { reason: "COMMIT_UNKNOWN" });
});

for (const [when, slowUs, stepUs] of [
  ["a leader with a slow clock", 30e6, 0],
  ["a step of all clocks and a fail-over", 0, 30e6],
] as const) {
  test(
    `a retry whose ID is forgotten is not committed again after ${when}`,
    fromTier("ci"),
    async (t) => {
      const cluster = await Several.three();
      t.after(() => cluster.closeAll());
      await cluster.create("t");
      const { life, name, node } = await cluster.leads("t");
      (life ?? assert.fail()).wall.offsetUs = -slowUs;
      await cluster.clock.advance(3_000);
      const firstAttemptMs = cluster.clock.monotonicMs();
      await commit(cluster, "once");
      await cluster.run(
        propose(node.work.replicas.find("t"), { kind: "expire-ids", beforeUs: 2 ** 52 }, "done"),
      );
      for (const server of ["a", "b", "c"])
        (cluster.server(server).life ?? assert.fail()).wall.offsetUs += stepUs;
      await cluster.clock.advance(3_000);
      await cluster.stop(name);
      const { clock } = (await cluster.leads("t")).node.work;
      const ageMs = cluster.clock.monotonicMs() - firstAttemptMs;
      await assert.rejects(
        commit(cluster, "once", { firstAttemptMs: clock.monotonicMs() - ageMs }),
        {
          reason: "COMMIT_UNKNOWN",
        },
      );
    },
  );
}

test("a topic is not deleted while a participant lacks one of its commits", async (t) => {
  const cluster = await Several.three();
  t.after(() => cluster.closeAll());
  const topicOn = new Map<string, string>();
  for (let at = 0; topicOn.size < 3; at += 1) {
    await cluster.create(`t${at}`, { replicationFactor: 1 });
    topicOn.set((await cluster.leads(`t${at}`)).name, `t${at}`);
  }
  const deleter = await cluster.leads("_cluster");
  const [remote = "", down = ""] = [...topicOn.keys()].filter((name) => name !== deleter.name);
  const participant = topicOn.get(down) ?? assert.fail();
  const coordinators = [deleter.name, remote].map((name) => topicOn.get(name) ?? assert.fail());
  for (const topic of coordinators) await open(cluster, participant, topic);
  cluster.kill(down);
  for (const topic of coordinators) {
    const led = (await cluster.leads(topic)).node.work.replicas.find(topic);
    const decided = { term: led.raft.term, partitionIds: [cluster.topicId(participant)] };
    await cluster.run(propose(led, { ...commitOf("id"), ...decided }, "done"));
    await assert.rejects(cluster.run(deleter.node.topics.delete(topic)), {
      reason: "TRANSACTION_PENDING",
    });
  }
  const node = await cluster.start(down);
  for (const topic of coordinators)
    await cluster.run((await cluster.leads("_cluster")).node.topics.delete(topic));
  assert.deepEqual(await cluster.run(readAll(node, participant)), ["open", "open"]);
});
