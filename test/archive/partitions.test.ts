// @tiers ci
// @runtimes node

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import {
  lostPartitionIds,
  printPartitions,
  wholeTopics,
} from "../../src/archive/format/partitioned-topics.ts";
import { emptyBlock } from "../../src/archive/format/slices.ts";
import { restoreTopic } from "../../src/archive/restore.ts";
import { restorePartitions } from "../../src/archive/restore-partitions.ts";
import { TopicChoice } from "../../src/archive/restoring/topic-choice.ts";
import { isKey } from "../../src/archive/stores/store.ts";
import { backUpTopic } from "../../src/archive/upload.ts";
import { purgeDeletedTopics } from "../../src/archive/writing/purge.ts";
import { encodeText } from "../../src/base/bytes.ts";
import type { ProglogError } from "../../src/base/errors.ts";
import { partitionName, partitionOfKey } from "../../src/base/partitions.ts";
import { ERASE_AUTO } from "../../src/base/setting-definitions.ts";
import { DAY_MS, KIB, printTime } from "../../src/base/units.ts";
import { Node } from "../../src/cluster/node.ts";
import type { NodeOptions } from "../../src/cluster/node-options.ts";
import { CatalogueState } from "../../src/metadata/catalogue-state.ts";
import type { FileSystem } from "../../src/platform/file-system.ts";
import { SimClock } from "../../src/testing/sim-clock.ts";
import { SimFileSystem } from "../../src/testing/sim-file-system.ts";
import {
  ORDER_NONE,
  PARTITIONED_BY_CLIENT,
  type TopicSettings,
} from "../../src/topics/definitions/settings.ts";
import { PartitionState } from "../../src/topics/state/partition-state.ts";
import { keyed } from "../support/keyed-records.ts";
import { makeRandom } from "../support/prng.ts";
import { nodeOptions, SMALL } from "../support/simulated/node.ts";
import { contentOf, partitionsOf, sourceOf, targetOf, topicsIn } from "./local-topics.ts";
import { MemoryStore } from "./memory-store.ts";
import { archivedCluster } from "./saved-list.ts";

// Goal: a partitioned topic is backed up and restored as one, and never with a key in the wrong partition. Method: nodes
// on simulated disks, and an archive in memory.

const COUNT = 3;
const ALL = [0, 1, 2];
const KEYS = Array.from({ length: 12 }, (_, at) => `key-${at}`);

async function start(t: TestContext, seed: number, options: Partial<NodeOptions> = {}) {
  const [fs, clock] = [new SimFileSystem(makeRandom(seed)), new SimClock()];
  const settings = { ...SMALL, retentionIntervalMs: 1_000 };
  const node = await Node.open({ ...nodeOptions(fs, seed), clock, settings, ...options });
  t.after(() => node.close());
  return { node, clock, fs };
}

async function write(node: Node, value: string, topic = "events", count = COUNT): Promise<void> {
  for (const key of KEYS) {
    const name = partitionName(topic, partitionOfKey(encodeText(key), count) ?? 0);
    await node.topics.topic(name).produce({ records: [keyed(key, value)] });
  }
}

async function backUp(store: MemoryStore, node: Node, partitions = ALL, topic = "events") {
  for (const partition of partitions)
    await backUpTopic(store, sourceOf(node, partitionName(topic, partition)), DAY_MS);
}

/** A node whose topic `events` has records, and an archive of some of its partitions. */
async function saved(t: TestContext, partitions = ALL, settings: TopicSettings = {}) {
  const life = await start(t, 1);
  await life.node.topics.create("events", { partitions: COUNT, ...settings });
  await write(life.node, "first");
  const store = new MemoryStore();
  await backUp(store, life.node, partitions);
  return { ...life, store, other: (await start(t, 2)).node };
}

async function chosen(store: MemoryStore, untilUs?: number, name = "events") {
  const choice = new TopicChoice(store, wholeTopics(await topicsIn(store)), undefined, untilUs);
  return (await choice.topicNamed(name, false)) ?? assert.fail(`${name} is not in the archive`);
}

async function restore(
  store: MemoryStore,
  node: Node,
  options: Parameters<typeof restorePartitions>[3] = {},
) {
  return await restorePartitions(
    store,
    await chosen(store, options.untilUs),
    partitionsOf(node),
    options,
  );
}

function contents(node: Node, topic = "events", partitions = ALL): Promise<string[][]> {
  return Promise.all(
    partitions.map((partition) => contentOf(node, partitionName(topic, partition))),
  );
}

function isRestoring(node: Node, partition: number, topic = "events"): boolean {
  try {
    node.topics.topic(partitionName(topic, partition));
    return false;
  } catch (error) {
    assert.equal((error as ProglogError).reason, "TOPIC_RESTORING");
    return true;
  }
}

function exists(node: Node): boolean {
  return node.work.catalogue.state.partitionsOf("events").length > 0;
}

test("after an interruption at any call and a restart, every partition is complete or unavailable", async (t) => {
  const { node, store } = await saved(t);
  const [topic, expected] = [await chosen(store), await contents(node)];
  // One call creates the topic, and each partition takes two for its records and one for its state.
  const firstEnd = 1 + 2 * COUNT;
  for (let calls = 1; calls < firstEnd + COUNT; calls += 1) {
    const { node: first, fs } = await start(t, 10 + calls);
    let left = calls;
    const target = partitionsOf(first, () => {
      left -= 1;
      if (left < 0) throw new Error("The command has ended");
    });
    await assert.rejects(restorePartitions(store, topic, target), /has ended/);
    const restoring = ALL.map((partition) => isRestoring(first, partition));
    const available = ALL.filter((partition) => !restoring[partition]);
    assert.equal(available.length, Math.max(0, calls - firstEnd));
    assert.deepEqual(
      await contents(first, "events", available),
      available.map((partition) => expected[partition]),
    );
    await first.close();
    const { node: next } = await start(t, 30 + calls, { fs });
    assert.deepEqual(
      ALL.map((partition) => isRestoring(next, partition)),
      restoring,
    );
    const catalogue = next.work.catalogue.state;
    assert.deepEqual(CatalogueState.decode(catalogue.encode()).entries(), catalogue.entries());
    await restore(store, next);
    assert.deepEqual(await contents(next), expected);
    assert.ok((await restore(store, next)).every(({ wasRestored }) => wasRestored));
  }
});

test("missing partitions are named before anything is created, and are empty only on request", async (t) => {
  const { node, store, other } = await saved(t, []);
  await node.topics.topic("events~1").groups.create("g", 0, {});
  await backUp(store, node, [1]);
  await assert.rejects(restore(store, other), {
    reason: "ARCHIVE_INCOMPLETE",
    message: /no complete backup of partitions 0, 2 /,
    metadata: { topic: "events", missingPartitions: "0,2" },
  });
  assert.equal(exists(other), false);
  const restored = await restore(store, other, { allowsMissing: true });
  assert.deepEqual(
    restored.map(({ isMissing }) => isMissing),
    [true, false, true],
  );
  assert.deepEqual(await contents(other), [[], await contentOf(node, "events~1"), []]);
  assert.ok(other.work.replicas.find("events~2").machine.state.groups.get("g"));
  assert.equal(printPartitions([0, 1, 2, 4, 6, 7]), "partitions 0-2, 4, 6-7");
});

test("single partitions from several archives make one topic", async (t) => {
  const { node, store, other } = await saved(t, [0, 2]);
  const second = new MemoryStore();
  await backUp(second, node, [1]);
  await restore(store, other, { only: [0, 2] });
  assert.deepEqual(
    ALL.map((partition) => isRestoring(other, partition)),
    [false, true, false],
  );
  await restore(second, other, { only: [1] });
  assert.deepEqual(await contents(other), await contents(node));
});

test("the partitions of two topics with one name stay apart", async (t) => {
  const { node, clock, store, other } = await saved(t);
  const [old, oldUs] = [await contents(node), clock.wallUs()];
  await clock.advance(5_000);
  await node.topics.delete("events");
  await node.topics.create("events", { partitions: 2 });
  await write(node, "second", "events", 2);
  await backUp(store, node, [0]);
  await assert.rejects(restore(store, other), { message: /of partition 1 \(the topic has 2\)/ });
  await backUp(store, node, [1]);
  await restore(store, other);
  assert.deepEqual(await contents(other, "events", [0, 1]), await contents(node, "events", [0, 1]));
  await assert.rejects(restore(store, other, { untilUs: oldUs }), {
    reason: "TOPIC_NOT_EMPTY",
    message: /it has 2 partitions by key, but the archived topic has 3 partitions by key/,
  });
  await restore(store, other, { untilUs: oldUs, name: "Old" });
  assert.deepEqual(await contents(other, "Old"), old);
});

test("an inexact partition stops the whole restore, and the offered time suits all partitions", async (t) => {
  const { node, clock, store, other } = await saved(t, []);
  const beforeUs = clock.wallUs();
  for (const partition of ALL) {
    await clock.advance(1_000);
    if (partition > 0) await node.topics.topic(partitionName("events", partition)).trim(1);
    await backUp(store, node, [partition]);
  }
  await assert.rejects(restore(store, other, { untilUs: beforeUs }), {
    reason: "ARCHIVE_INEXACT",
    metadata: { topic: "events~1", laterTime: printTime(clock.wallUs()) },
  });
  assert.equal(exists(other), false);
  await restore(store, other, { untilUs: clock.wallUs() });
  assert.deepEqual(await contents(other), await contents(node));
});

test("the time of its last snapshot restores a backup, also if the records that followed the others are gone", async (t) => {
  const { node, clock, store, other } = await saved(t, [0]);
  await clock.advance(1_000);
  await backUp(store, node, [1, 2]);
  const [expected, untilUs] = [await contents(node), clock.wallUs()];
  await clock.advance(1_000);
  await write(node, "removed");
  const first = node.topics.topic("events~0");
  await first.trim(first.status().nextOffset);
  await backUp(store, node);
  await assert.rejects(restore(store, other, { untilUs: untilUs + 1 }), {
    metadata: {
      topic: "events~0",
      earlierTime: printTime(untilUs),
      laterTime: printTime(clock.wallUs()),
    },
  });
  const restored = await restore(store, other, { untilUs });
  assert.deepEqual(
    restored.map(({ isEarlier }) => isEarlier),
    [true, false, false],
  );
  assert.deepEqual(await contents(other), expected);
});

test("consumer groups and settings that changed between two captures are the same in all partitions", async (t) => {
  const { node, clock, store, other } = await saved(t, [], { maxRecordBytes: 2 * KIB });
  const topics = ALL.map((partition) => node.topics.topic(partitionName("events", partition)));
  for (const { groups } of topics) {
    await groups.create("kept", 1, { leaseMs: 2_000 });
    await groups.create("replaced", 1, {});
  }
  await backUp(store, node, [0]);
  await clock.advance(1_000);
  for (const [partition, { groups }] of topics.entries()) {
    await groups.create("late", 2, {});
    await groups.update("kept", { attemptsMax: 9 }, ["leaseMs"]);
    await groups.delete("replaced");
    await groups.create("replaced", 2, { order: ORDER_NONE });
    await node.topics.update(partitionName("events", partition), { retentionAgeMs: DAY_MS }, [
      "maxRecordBytes",
    ]);
  }
  await backUp(store, node, [1, 2]);
  const restored = await restore(store, other);
  assert.deepEqual(
    restored.map(({ addedGroups, hadOtherSettings }) => [addedGroups.toSorted(), hadOtherSettings]),
    [
      [["late", "replaced"], true],
      [[], false],
      [[], false],
    ],
  );
  for (const partition of ALL) {
    const { settings, groups } = other.work.replicas.find(partitionName("events", partition))
      .machine.state;
    assert.deepEqual(settings, {
      partitions: COUNT,
      retentionAgeMs: DAY_MS,
      eraseDeletedKeys: ERASE_AUTO,
      removesTombstones: "",
    });
    const added = partition === 0 ? 0 : 2;
    assert.deepEqual(
      Array.from(groups.all(), (group) => [group.name, group.settings, group.state.position]),
      [
        ["kept", { attemptsMax: 9 }, 1],
        ["late", {}, added],
        ["replaced", { order: ORDER_NONE }, added],
      ],
    );
  }
});

test("the server refuses every restore that would misplace a key", async (t) => {
  const { node, store, other } = await saved(t);
  const { backups } = other.topics;
  const stateOf = (settings: TopicSettings) => PartitionState.empty(settings).encode();
  const [plain, byKey] = [stateOf({}), stateOf({ partitions: COUNT })];
  const others = [
    plain,
    stateOf({ partitions: 2 }),
    stateOf({ partitions: COUNT, partitioning: PARTITIONED_BY_CLIENT }),
  ];
  const refused = { reason: "TOPIC_NOT_EMPTY" };
  const end = (topic: string, source: string, state: Uint8Array) =>
    backups.end(topic, 0, source, { endOffset: 0, keepsRecords: false, state }, {});

  // What version 0.4.0 would send.
  const [first] = await topicsIn(store);
  assert.ok(first);
  for (const name of ["events~0", "plain"]) {
    await assert.rejects(restoreTopic(store, first, targetOf(other), { name }), {
      message: /must have a source/,
    });
  }
  await assert.rejects(backups.begin("default", byKey, 0, {}, "s"), refused);
  await backups.restore("default", 0, "s", emptyBlock(0), {});
  await assert.rejects(end("default", "s", byKey), refused);

  await other.topics.create("made", { partitions: COUNT });
  await assert.rejects(backups.begin("made", byKey, 0, {}, "s"), refused);
  await assert.rejects(backups.restore("made~0", 0, "#0/", emptyBlock(0), {}), refused);

  await backups.begin("events", byKey, 0, {}, "s");
  await assert.rejects(backups.begin("events", byKey, 0, {}, "another"), refused);
  await assert.rejects(backups.begin("events~0", plain, 0, {}), { reason: "TOPIC_NAME_INVALID" });
  for (const source of ["s", "s#1/", "another#0/"]) {
    await assert.rejects(backups.restore("events~0", 0, source, emptyBlock(0), {}), refused);
  }
  const { block } = await sourceOf(node, "events~1").read(0, 1);
  await assert.rejects(backups.restore("events~0", 0, "s#0/", block, {}), {
    reason: "WRONG_PARTITION",
  });
  await backups.restore("events~0", 0, "s#0/", emptyBlock(0), {});
  for (const state of others) {
    await assert.rejects(
      backups.begin("events", state, 0, {}, state === plain ? "" : "s"),
      refused,
    );
    await assert.rejects(end("events~0", "s#0/", state), refused);
  }
  assert.equal((await end("events~0", "s#0/", byKey)).isDone, true);
});

test("a continuous archive lists the topic once, and loses its partitions only after its deletion", async (t) => {
  const store = new MemoryStore();
  const archive = { name: "memory", open: async () => store, intervalMs: 1_000, retentionMs: 0 };
  const { node, clock } = await start(t, 1, { archive });
  const { id } = await node.topics.create("events", { partitions: COUNT });
  await write(node, "first");
  await clock.advance(1_001);
  const { clusterId } = node.work.catalogue.state;
  assert.deepEqual((await archivedCluster(store, clusterId))?.topics.at(-1), {
    name: "events",
    topicId: id,
  });
  const ids = [id, id + 1, id + 2, id + 3];
  assert.deepEqual(node.topics.backups.findDeleted(clusterId, ids), []);
  const head = store.objects.get(`${clusterId}/topics/${id + 1}/heads/0000000000000001`);
  assert.match(new TextDecoder().decode(head), /"partitionCount":3/);
  const { node: other } = await start(t, 2);
  await restore(store, other);
  assert.deepEqual(await contents(other), await contents(node));
  assert.equal(lostPartitionIds([await chosen(store)]), 16 * COUNT);

  await node.topics.delete("events");
  assert.deepEqual(node.topics.backups.findDeleted(clusterId, ids), ids);
  const findDeleted = async (asked: readonly number[]) =>
    node.topics.backups.findDeleted(clusterId, asked);
  for (const days of [1, 2]) {
    store.nowMs = days * DAY_MS;
    await purgeDeletedTopics(store, clusterId, findDeleted, store.nowMs, 0);
  }
  assert.deepEqual(
    (await topicsIn(store)).map(({ name }) => name),
    ["default"],
  );
});

test("retention by size and compaction apply to each partition", async (t) => {
  const { node, clock } = await start(t, 1);
  const retentionBytes = 4 * KIB;
  await node.topics.create("sized", {
    partitions: COUNT,
    retentionBytes,
    partitioning: PARTITIONED_BY_CLIENT,
  });
  const sized = ALL.map((partition) => node.topics.topic(partitionName("sized", partition)));
  for (const [partition, topic] of sized.entries()) {
    for (let at = 0; at < (partition === 0 ? 60 : 12); at += 1) {
      await topic.produce({ records: [keyed("key", "x".repeat(200))] });
      await clock.advance(10);
    }
  }
  await node.topics.create("events", {
    partitions: COUNT,
    compaction: 1,
    compactionMaxLagMs: 1_000,
    conflictWindowRecords: 1,
  });
  for (let round = 0; round < 12; round += 1) {
    await write(node, `${round}`);
    await clock.advance(100);
  }
  await clock.advance(10_000);
  const [large, ...small] = sized.map((topic) => topic.status());
  assert.ok(large && large.firstOffset > 30 && large.firstOffset < 50);
  assert.ok(small.reduce((sum, { diskBytes }) => sum + diskBytes, 0) > retentionBytes);
  assert.deepEqual(
    small.map(({ firstOffset }) => firstOffset),
    [0, 0],
  );
  for (const partition of ALL) {
    assert.ok(
      (node.topics.topic(partitionName("events", partition)).compaction?.removedRecords ?? 0) > 0,
    );
  }
});

/** A file system or a store that keeps the first spelling of a name and ignores its case, as macOS does. */
function foldingCase<T extends FileSystem | MemoryStore>(base: T): T {
  const spellings = new Map<string, string>();
  const spell = (name: string) => {
    const first = spellings.get(name.toLowerCase()) ?? name;
    spellings.set(name.toLowerCase(), first);
    return first;
  };
  const fold = (value: unknown) =>
    typeof value === "string" ? value.split("/").map(spell).join("/") : value;
  return new Proxy(base, {
    get(target, name) {
      const member: unknown = Reflect.get(target, name);
      if (typeof member !== "function") return member;
      return (...args: unknown[]) => member.apply(target, args.map(fold));
    },
  });
}

test("wide names, also those that differ only in case, stay apart where paths ignore case", async (t) => {
  const [plain, partitioned] = [
    ["orders", "Orders", "_x", "-x", "...", "N".repeat(249)],
    ["events", "EVENTS", "n".repeat(249)],
  ];
  const fs = foldingCase(new SimFileSystem(makeRandom(1)));
  const { node: first } = await start(t, 1, { fs });
  assert.ok(await fs.exists("TOPICS"));
  const names = [
    ...plain,
    ...partitioned.flatMap((name) => [0, 1].map((at) => partitionName(name, at))),
  ];
  for (const name of plain) await first.topics.create(name, {});
  for (const name of partitioned) await first.topics.create(name, { partitions: 2 });
  for (const name of names) await first.topics.topic(name).produce({ records: [keyed("", name)] });
  const contentsOf = (node: Node) => Promise.all(names.map((name) => contentOf(node, name)));
  const expected = await contentsOf(first);
  assert.equal(new Set(expected.flat()).size, names.length);
  await first.close();

  const { node } = await start(t, 2, { fs });
  assert.deepEqual(await contentsOf(node), expected);
  const store = foldingCase(new MemoryStore());
  for (const name of names) await backUpTopic(store, sourceOf(node, name), 0);
  assert.ok([...store.objects.keys()].every(isKey));
  const { node: other } = await start(t, 3, { fs: foldingCase(new SimFileSystem(makeRandom(3))) });
  for (const name of plain)
    await restoreTopic(store, await chosen(store, undefined, name), targetOf(other));
  for (const name of partitioned)
    await restorePartitions(store, await chosen(store, undefined, name), partitionsOf(other));
  assert.deepEqual(await contentsOf(other), expected);
});
