// @tiers ci

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { KIB, MIB } from "../../../src/base/units.ts";
import { Checkpointer } from "../../../src/cluster/replicas/checkpointer.ts";
import { Reconfiguration } from "../../../src/raft/reconfiguration.ts";
import { Cleaner } from "../../../src/topics/cleanup/cleaner.ts";
import { Compactor } from "../../../src/topics/cleanup/compactor.ts";
import {
  DEFAULT_TOPIC_SETTINGS,
  type TopicSettings,
} from "../../../src/topics/definitions/settings.ts";
import { MemoryStore } from "../../archive/memory-store.ts";
import { Several, type StartOptions } from "../../support/simulated/cluster.ts";
import { toBody } from "../../topics/cleanup/mirror.ts";

const ROUND_MS = 1_000;
const COMPACTED = { compaction: 1, compactionMaxLagMs: ROUND_MS, conflictWindowRecords: 1 };

function withDefaults(defaults: TopicSettings = {}): StartOptions {
  const topicDefaults = { ...DEFAULT_TOPIC_SETTINGS, maxSegmentBytes: 4 * KIB, ...defaults };
  return { settings: { retentionIntervalMs: ROUND_MS, topicDefaults } };
}

async function start(t: TestContext, settings: TopicSettings, options = withDefaults()) {
  const cluster = new Several();
  t.after(() => cluster.closeAll());
  await cluster.start("a", options);
  await cluster.create("t", settings);
  const replicaOn = (name: string) => cluster.node(name).work.replicas.find("t").machine;
  let balancing: { mock: { restore(): void } } | undefined;
  /** Makes that server the leader, and keeps the balancer from changing that. */
  const lead = async (name: string) => {
    balancing?.mock.restore();
    await cluster.lead("t", name);
    const { raft } = cluster.node(name).work.replicas.find("t");
    balancing = t.mock.method(raft, "transferLeadership", async () => {});
  };
  return {
    cluster,
    lead,
    replicaOn,
    startOffset: () => replicaOn("a").state.startOffset,
    rounds: (count: number) => cluster.clock.advance(count * ROUND_MS),
    trims: (name = "a") => cluster.server(name).lines.filter((line) => line.includes("Trimmed")),
    async append(count: number, keyOf: (at: number) => string, value = "v") {
      const topic = (await cluster.leads("t")).node.topics.topic("t");
      const all = Array.from({ length: count }, (_, at) => toBody({ key: keyOf(at), value }));
      while (all.length > 0) await cluster.run(topic.produce({ records: all.splice(0, 20) }));
    },
    async update(changes: TopicSettings) {
      await cluster.run((await cluster.leads("t")).node.topics.update("t", changes, []));
    },
    /** Adds two servers, and makes "b" the leader. */
    async grow(joining = options) {
      for (const name of ["b", "c"]) await cluster.start(name, joining);
      await cluster.until(() => cluster.isReplicated("t"));
      await lead("b");
    },
  };
}

type World = Awaited<ReturnType<typeof start>>;

/** 20 keys that are written once, and then 3,000 updates among which few others survive. */
async function fillCompacted({ append, rounds }: World): Promise<void> {
  await append(3_020, (at) => (at < 20 || at % 100 === 0 ? `account ${at}` : "counter"));
  await rounds(8);
}

test("a copy of a compacted topic is as small as the original, and its leader keeps every key", async (t) => {
  const world = await start(t, COMPACTED);
  await fillCompacted(world);
  await world.update({ retentionBytes: 16 * KIB });
  t.mock.method(Compactor.prototype, "begin", async () => undefined);
  await world.grow();
  await world.rounds(3);
  assert.equal(world.startOffset(), 0);
  assert.equal(world.replicaOn("b").status.diskBytes, world.replicaOn("a").status.diskBytes);
});

test("a leader that has not compressed its files keeps what the previous leader would keep", async (t) => {
  const world = await start(t, { compression: 1 });
  await world.grow();
  t.mock.method(world.replicaOn("c").cleaner, "nextToShrink", () => undefined);
  await world.append(400, String, "compressible ".repeat(20));
  await world.rounds(3);
  await world.update({ retentionBytes: 32 * KIB });
  await world.rounds(2);
  await world.cluster.stop("c");
  t.mock.method(Cleaner.prototype, "nextToShrink", () => undefined);
  await world.cluster.start("c", withDefaults());
  await world.rounds(2);
  await world.lead("c");
  await world.rounds(3);
  assert.ok(world.replicaOn("c").status.diskBytes > 100 * KIB);
  assert.equal(world.startOffset(), 0);

  await world.append(120, String, "compressible ".repeat(20));
  await world.rounds(2);
  assert.equal(world.startOffset(), 400);
});

test("records do not count while their compaction is pending, but later ones do", async (t) => {
  const world = await start(t, COMPACTED);
  t.mock.method(Compactor.prototype, "begin", async () => undefined);
  await world.append(600, () => "counter");
  await world.rounds(3);
  await world.update({ retentionBytes: 8 * KIB });
  await world.rounds(3);
  assert.equal(world.startOffset(), 0);
  await world.append(400, String);
  await world.rounds(2);
  assert.ok(world.startOffset() >= 600);
});

test("a topic that is compacted in every round stays within its limit", async (t) => {
  const world = await start(t, { ...COMPACTED, retentionBytes: 16 * KIB });
  for (let round = 0; round < 40; round += 1) {
    await world.append(40, (at) => `${round} ${at}`);
    await world.rounds(1);
  }
  const { diskBytes } = world.replicaOn("a").status;
  assert.ok(diskBytes >= 16 * KIB && diskBytes < 32 * KIB, `${diskBytes}`);
});

test("retention by size keeps the newest segments that together reach the limit", async (t) => {
  const world = await start(t, { retentionBytes: 20 * KIB });
  const offsets: number[] = [];
  for (let round = 1; round < 20; round += 1) {
    await world.append(7 * round, String, "v".repeat(round));
    let keptBytes = 0;
    const oldest = world
      .replicaOn("a")
      .segments()
      .findLast(({ diskBytes }) => {
        keptBytes += diskBytes;
        return keptBytes >= 20 * KIB;
      });
    await world.rounds(2);
    assert.equal(world.startOffset(), oldest?.base ?? 0);
    offsets.push(world.startOffset());
  }
  assert.ok(new Set(offsets).size > 5);
});

test("an idle topic with a size limit gets no further entries", async (t) => {
  const world = await start(t, { retentionBytes: 8 * KIB });
  await world.append(500, String);
  await world.grow();
  await world.rounds(3);
  const { changedIndex } = world.replicaOn("a");
  await world.rounds(5);
  assert.equal(world.replicaOn("a").changedIndex, changedIndex);
});

test("each trim is logged with its reason", async (t) => {
  const world = await start(t, {});
  await world.append(400, String);
  for (const offset of [3, 3])
    await world.cluster.run(world.cluster.node("a").topics.topic("t").trim(offset));
  for (const limit of [{ retentionBytes: KIB }, { retentionAgeMs: ROUND_MS }]) {
    await world.update(limit);
    await world.rounds(3);
  }
  const [requested = "", bySize = "", byAge = "", ...others] = world.trims();
  assert.match(requested, /^info .*"topic":"t","fromOffset":0,"beforeOffset":3,"reason":"request"/);
  assert.match(
    bySize,
    /^info .*"fromOffset":3,.*"retention-bytes","retentionBytes":1024,"sizeBytes":\d{5}\b/,
  );
  assert.match(byAge, /^info .*"beforeOffset":400,"reason":"retention-age","retentionAgeMs":1000/);
  assert.deepEqual(others, []);
});

for (const [flag, strict, generous] of [
  ["--topic-retention-bytes", { retentionBytes: KIB }, { retentionBytes: MIB }],
  ["--topic-retention-age", { retentionAgeMs: ROUND_MS }, {}],
] as const) {
  test(`a new server's ${flag} is reported, and applies only once all servers have it`, async (t) => {
    const world = await start(t, {}, withDefaults(generous));
    const { cluster } = world;
    const problems = async () => {
      const survey = await cluster.run(cluster.node("b").work.survey.ask());
      return survey.problems.map(({ message }) => message).join();
    };
    await world.append(400, String);
    await world.grow(withDefaults(strict));
    await world.rounds(5);
    assert.equal(world.startOffset(), 0);
    assert.match(await problems(), new RegExp(`${flag} of .* does not apply, because .* a:7420`));

    await cluster.stop("a");
    await cluster.start("a", withDefaults(strict));
    await cluster.until(() => world.startOffset() > 0);
    await world.rounds(5);
    assert.equal(await problems(), "");

    await cluster.stop("c");
    await world.append(400, String);
    await cluster.until(() => world.startOffset() > 400);
  });
}

/** Three servers, led by "b", with records that only the archive keeps from retention. */
async function startUnarchived(t: TestContext): Promise<World> {
  const store = new MemoryStore();
  const archive = {
    name: "shared",
    open: async () => store,
    intervalMs: 3_600_000,
    retentionMs: 0,
  };
  const world = await start(t, { retentionBytes: KIB }, { ...withDefaults(), archive });
  await world.grow();
  await world.rounds(3);
  await world.append(400, String);
  await world.rounds(3);
  return world;
}

test("records that the archive lacks are removed only when a majority of the disks is full", async (t) => {
  const world = await startUnarchived(t);
  // Retention can run before the leader has transferred its leadership.
  t.mock.method(Reconfiguration.prototype, "evict", () => {});
  t.mock.getter(world.replicaOn("b"), "isDiskFull", () => true);
  await world.rounds(3);
  assert.deepEqual([world.cluster.leader("t")?.name, world.startOffset()], ["b", 0]);

  const { fs } = world.cluster.server("c");
  fs.setCapacity(fs.usedBytes + 16 * KIB);
  await world.cluster.until(() => world.startOffset() > 0);
});

test("a leader that has space removes unarchived records when both followers are full", async (t) => {
  const world = await startUnarchived(t);
  for (const name of ["a", "c"]) {
    assert.equal(world.startOffset(), 0);
    const { fs } = world.cluster.server(name);
    fs.setCapacity(fs.usedBytes + 16 * KIB);
    await world.rounds(5);
  }
  assert.equal(world.cluster.leader("t")?.name, "b");
  assert.ok(world.startOffset() > 0);
});

test("a compaction that a snapshot interrupts does not report a full disk", async (t) => {
  const world = await start(t, COMPACTED);
  await world.append(100, () => "counter");
  const checkpoint = t.mock.method(Checkpointer.prototype, "checkpoint", async () => false);
  t.mock.getter(Checkpointer.prototype, "isInstalling", () => true);
  await world.rounds(5);
  assert.ok(checkpoint.mock.callCount() > 0);
  assert.doesNotMatch(world.cluster.server("a").lines.join(), /Failed to compact/);
});

test("a copy is compacted as early as its original, although new records share a segment with removed ones", async (t) => {
  const world = await start(t, COMPACTED, withDefaults({ maxSegmentBytes: 64 * MIB }));
  const value = "v".repeat(2 * KIB);
  await world.append(512, String, value);
  await world.append(3_000, () => "counter");
  await world.rounds(4);
  await world.update({ compactionMaxLagMs: 0, maxSegmentBytes: MIB, retentionBytes: 1.5 * MIB });
  await world.append(480, () => "counter", value);
  await world.grow();
  for (let round = 0; round < 3; round += 1) {
    await world.append(100, () => "counter", value);
    await world.rounds(2);
  }
  assert.equal(world.startOffset(), 0);
});

test("a copy has the segment size of its topic, so that retention frees its space", async (t) => {
  const world = await start(t, {}, withDefaults({ maxSegmentBytes: MIB }));
  await world.update({ maxSegmentBytes: 4 * KIB });
  await world.append(1_000, String);
  await world.grow();
  await world.update({ retentionBytes: 8 * KIB });
  await world.rounds(3);
  assert.ok(world.startOffset() > 600, `${world.startOffset()}`);
});

test("sizes that wait for a majority do not delay the retention of other topics", async (t) => {
  const world = await start(t, { retentionBytes: MIB });
  const { cluster } = world;
  await cluster.create("u", { retentionBytes: KIB });
  const { handle } = cluster.node("a").work.replicas.find("t");
  const committed = Promise.withResolvers<void>();
  const { mock } = t.mock.method(handle, "recordSizes", () => committed.promise);
  await world.append(20, String);
  for (const letter of "xyz") await cluster.append("u", letter.repeat(5 * KIB));
  await world.rounds(3);
  const { firstOffset } = cluster.node("a").topics.topic("u").status();
  const callCount = mock.callCount();
  committed.resolve();
  assert.deepEqual([firstOffset, callCount], [2, 1]);
});
