// @tiers ci

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { hasReason } from "../../../src/base/errors.ts";
import { KIB, MIB } from "../../../src/base/units.ts";
import { DEFAULT_TOPIC_SETTINGS } from "../../../src/topics/definitions/settings.ts";
import { OUTCOME_FAILED } from "../../../src/topics/groups/commands.ts";
import type { PartitionGroups } from "../../../src/topics/topics.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { readAll } from "../../support/simulated/node.ts";
import { append, drain, receive, settle } from "../../topics/delays/jobs.ts";

const settings = {
  journalFileBytes: 2 * MIB,
  checkpointBytes: 64 * MIB,
  journalBytesMax: 256 * MIB,
  topicInFlightBytesMax: 256 * KIB,
  topicDefaults: { ...DEFAULT_TOPIC_SETTINGS, maxSegmentBytes: MIB },
};
const records = [new Uint8Array(50 * KIB)];

/** Three servers with disks of these sizes. Their journals only grow, so they run out of space with the logs. */
async function start(t: TestContext, sizesMib: readonly number[]): Promise<Several> {
  const cluster = await Several.three(1, { settings });
  t.after(() => cluster.closeAll());
  for (const [at, { fs }] of cluster.running().entries()) fs.setCapacity((sizesMib[at] ?? 0) * MIB);
  await cluster.create("events");
  await cluster.append("default", "before");
  await cluster.clock.advance(1_000);
  return cluster;
}

/** Appends until nothing is acknowledged for five seconds. @returns the acknowledged bytes, and the last error */
async function load(cluster: Several, bytesMax = Number.POSITIVE_INFINITY) {
  const result = { bytes: 0, error: undefined as unknown };
  let lastMs = cluster.clock.monotonicMs();
  const acknowledged = () => {
    result.bytes += 50 * KIB;
    lastMs = cluster.clock.monotonicMs();
  };
  while (cluster.clock.monotonicMs() - lastMs < 5_000 && result.bytes < bytesMax) {
    const topic = cluster.leader("events")?.node.topics.topic("events");
    topic?.produce({ records }).then(acknowledged, (error) => {
      result.error = error;
    });
    await cluster.clock.advance(20);
  }
  return result;
}

/** Another program takes all free space. */
function fillDisks(cluster: Several): void {
  for (const { fs } of cluster.running()) fs.setCapacity(fs.usedBytes);
}

const REMEDIES = {
  async "a trim"(cluster: Several) {
    const topic = (await cluster.leads("events")).node.topics.topic("events");
    await cluster.run(topic.trim(topic.status().nextOffset));
  },
  async "a deletion"(cluster: Several) {
    await cluster.run((await cluster.leads("_cluster")).node.topics.delete("events"));
  },
  async "a shorter retention"(cluster: Several) {
    const { topics } = (await cluster.leads("events")).node;
    await cluster.run(topics.update("events", { retentionAgeMs: 1_000 }, []));
  },
  async "more space"(cluster: Several) {
    for (const { fs } of cluster.running()) fs.setCapacity(200 * MIB);
  },
};

const CAUSES = {
  "appends have filled equal disks": (t: TestContext) => start(t, [20, 20, 20]),
  async "appends have filled two of three unequal disks"(t: TestContext) {
    const cluster = await start(t, [20, 32, 200]);
    assert.ok((await load(cluster)).bytes > 11 * MIB, "one full disk stopped the cluster");
    return cluster;
  },
  async "another program has filled the disks during appends"(t: TestContext) {
    const cluster = await start(t, [200, 200, 200]);
    await load(cluster, 8 * MIB);
    fillDisks(cluster);
    return cluster;
  },
};

for (const [cause, prepare] of Object.entries(CAUSES)) {
  for (const [remedy, apply] of Object.entries(REMEDIES)) {
    test(`all servers recover by ${remedy} after ${cause}`, async (t) => {
      const cluster = await prepare(t);
      const { error } = await load(cluster);
      assert.ok(hasReason(error, "DISK_FULL"), `${error}`);
      await apply(cluster);
      await cluster.until(() => cluster.running().every(({ node }) => !node.work.space.isFull));
      await cluster.clock.advance(2_000);
      await cluster.append("default", "after");
      await cluster.clock.advance(2_000);
      for (const { node, failures } of cluster.running()) {
        assert.deepEqual(await readAll(node, "default"), ["before", "after"]);
        assert.deepEqual(failures, []);
      }
    });
  }
}

/** The group "abandoned" holds the expired records that fill three disks. The queue "mail" has expired jobs too. */
async function startHeld(t: TestContext, sizesMib = [20, 20, 20]): Promise<Several> {
  const cluster = await start(t, sizesMib);
  const retention = { retentionAgeMs: 1_000 };
  await cluster.create("mail", retention);
  await cluster.run((await cluster.leads("events")).node.topics.update("events", retention, []));
  for (const [name, group] of Object.entries({ events: "abandoned", mail: "mailer" }))
    await cluster.run(
      (await topicOf(cluster, name)).groups.create(group, 0, { holdsRetention: 1 }),
    );
  for (const value of ["1", "2"])
    await cluster.run(append(await topicOf(cluster, "mail"), "k", value));
  const { error } = await load(cluster);
  assert.ok(hasReason(error, "DISK_FULL"), `${error}`);
  await cluster.clock.advance(120_000);
  return cluster;
}

async function topicOf(cluster: Several, name: string) {
  return (await cluster.leads(name)).node.topics.topic(name);
}

async function assertRecovers(cluster: Several): Promise<void> {
  const hasRoom = () => cluster.running().every(({ node }) => node.work.space.roomBytes > MIB);
  await cluster.until(hasRoom, 300_000);
  await cluster.clock.advance(2_000);
  await cluster.append("default", "after");
}

test("full disks remove no job, name the group that holds them, and let workers free them", async (t) => {
  const cluster = await startHeld(t);
  const events = await topicOf(cluster, "events");
  await assert.rejects(cluster.run(events.produce({ records })), { reason: "DISK_FULL" });
  assert.equal(events.status().firstOffset, 0);
  for (const { node } of cluster.running())
    assert.partialDeepStrictEqual(node.work.survey.holder.largest, {
      topic: "events",
      group: "abandoned",
    });

  const mailed = await cluster.run(drain(await topicOf(cluster, "mail"), "mailer"));
  assert.deepEqual(mailed, ["1", "2"]);
  for (let left = events.status().nextOffset; left > 0;) {
    const result = await cluster.run(receive(events, "abandoned", "m", 0, 5));
    await cluster.run(settle(events, "abandoned", result));
    left -= result.received.records.attempts.length;
  }
  await assertRecovers(cluster);
  for (const { node } of cluster.running())
    assert.equal(node.work.survey.holder.largest, undefined);
});

const RELEASES = {
  "deleting the group": (groups: PartitionGroups) => groups.delete("abandoned"),
  "turning the hold off": (groups: PartitionGroups) =>
    groups.update("abandoned", { holdsRetention: 0 }, []),
};

for (const [remedy, release] of Object.entries(RELEASES)) {
  test(`${remedy} frees disks of which another program has taken the rest`, async (t) => {
    const cluster = await startHeld(t);
    fillDisks(cluster);
    await cluster.clock.advance(3_000);
    await cluster.run<unknown>(release((await topicOf(cluster, "events")).groups));
    await assertRecovers(cluster);
  });
}

test("workers that keep failing leave room for a trim when the journals cannot grow", async (t) => {
  const cluster = await startHeld(t);
  const mail = await topicOf(cluster, "mail");
  for (const { fs } of cluster.running())
    fs.failNext({ op: "write", path: /\.free$/, times: 1e6 }, "ENOSPC");
  const offsets = Array.from({ length: 10_000 }, (_, at) => 1_000 * at);
  const failure = { deliveryId: 1, offsets, outcome: OUTCOME_FAILED, delayMs: 0, reason: "" };
  const call = { group: "mailer", member: "m", sequence: 0, settlements: [failure] };
  const failForEver = async () => {
    for (let left = 2_000; left > 0; left -= 1) {
      await cluster.run(mail.groups.settle(call));
      await cluster.clock.advance(100);
    }
  };
  await assert.rejects(failForEver(), { reason: /DISK_FULL|NOT_LEADER/ });
  await cluster.clock.advance(3_000);
  const topic = await topicOf(cluster, "mail");
  assert.equal((await cluster.run(topic.trim(1))).firstOffset, 1);
});

test("a trim works after one disk has filled up while another server is down", async (t) => {
  const cluster = await start(t, [200, 16, 200]);
  const { nodeId } = cluster.server("c").node.work.server;
  cluster.kill("c");
  // Until then, the leader counts on that server's room (ADR 101).
  await cluster.until(() => cluster.server("a").node.work.directory.isUp(nodeId) === false);
  const { error } = await load(cluster);
  assert.ok(hasReason(error, "DISK_FULL"), `${error}`);
  await REMEDIES["a trim"](cluster);
  await cluster.clock.advance(5_000);
  await cluster.append("events", "after");
});

test("followers whose journals are full store trims and deletions without a reserve file", async (t) => {
  const cluster = await start(t, Array(3).fill(Number.POSITIVE_INFINITY));
  await cluster.append("events", "old");
  for (const { fs } of cluster.running())
    fs.failNext({ op: "write", path: /\.free$/, times: 1e6 }, "ENOSPC");
  const topic = (await cluster.leads("default")).node.topics.topic("default");
  topic.produce({ records: Array(50).fill(records[0]) }).catch(() => {});
  await cluster.until(() => cluster.running().every(({ node }) => node.work.journal.isDiskFull));
  await cluster.clock.advance(3_000);
  await REMEDIES["a trim"](cluster);
  await REMEDIES["a deletion"](cluster);
});

test("a trim works after a restart during which another program takes all free space", async (t) => {
  const cluster = await start(t, [200, 200, 200]);
  await load(cluster, 8 * MIB);
  await cluster.clock.advance(2_000);
  fillDisks(cluster);
  await cluster.clock.advance(2_000);
  const servers = cluster.running();
  for (const { name } of servers) cluster.kill(name);
  // A start discards the records after the last checkpoint. The program takes their space before they are written again.
  const starts = servers.map(({ name, fs }) => {
    fs.failNext({ op: "write", path: /topics.*\.log$/, times: 5 }, "ENOSPC");
    return cluster.begin(name, { settings });
  });
  await cluster.clock.advance(100);
  for (const { fs } of servers) fs.setCapacity(fs.usedBytes);
  await cluster.run(Promise.all(starts));
  await REMEDIES["a trim"](cluster);
  await cluster.until(() => cluster.running().every(({ node }) => !node.work.space.isFull));
  await cluster.clock.advance(2_000);
  await cluster.append("events", "after");
});

test("the journal gives its spare files back before they make the disk full", async (t) => {
  const cluster = new Several();
  t.after(() => cluster.closeAll());
  const node = await cluster.start("a", { settings: { ...settings, checkpointBytes: 16 * MIB } });
  const { fs } = cluster.server("a");
  fs.setCapacity(200 * MIB);
  await cluster.create("events");
  await load(cluster, 17 * MIB);
  const freeCount = () => [...fs.dump().keys()].filter((name) => name.endsWith(".free")).length;
  await cluster.clock.advance(1_000);
  assert.ok(freeCount() >= 6, `${freeCount()} files`);
  fs.setCapacity(fs.usedBytes + MIB);
  await cluster.clock.advance(1_000);
  assert.ok(freeCount() <= 3, `${freeCount()} files`);
  assert.equal(node.work.space.isFull, false);
});
