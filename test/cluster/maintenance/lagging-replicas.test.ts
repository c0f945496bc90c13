// @tiers ci

import assert from "node:assert/strict";
import { test } from "node:test";
import { pause } from "../../../src/base/pause.ts";
import { KIB } from "../../../src/base/units.ts";
import { CoreMessageType } from "../../../src/raft/core.ts";
import { messageType } from "../../../src/raft/core-messages.ts";
import { GOOD_LINK } from "../../../src/testing/sim-network.ts";
import type { TopicSettings } from "../../../src/topics/definitions/settings.ts";
import { COPY_WAIT_MS_MAX } from "../../../src/topics/replica/served-copies.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { texts } from "../../support/simulated/node.ts";
import { readToEnd } from "../../support/topic-reads.ts";
import { toBody, toText } from "../../topics/cleanup/mirror.ts";

// Goal: a replica that needs a copy delays the maintenance of the others only briefly, and still ends with their records.
// Method: server "c" misses more than the journals keep, and returns with a fault. The files of the others are searched.

const SECOND_MS = 1_000;
const OPTIONS = { settings: { retentionIntervalMs: SECOND_MS } };
const SEGMENTS = { maxSegmentBytes: 16 * KIB, compression: 0 } as const;
const COMPACTED = {
  ...SEGMENTS,
  compaction: 1,
  compactionMaxLagMs: SECOND_MS,
  conflictWindowRecords: 5,
} as const;
const LIMITS = { recordsMax: 100, bytesMax: 100 * KIB };
const KEY_COUNT = 100;
const BOUND_SECONDS = COPY_WAIT_MS_MAX / SECOND_MS + 10;

function padded(text: string): string {
  return `<${text}>`.padEnd(4 * KIB, ".");
}

async function put(cluster: Several, key: string, value: string, since?: number): Promise<void> {
  const { node } = await cluster.leads("t");
  const records = [toBody({ key, value })];
  const condition = since === undefined ? {} : { unchanged: { since, keys: texts(key) } };
  await cluster.run(node.topics.topic("t").produce({ records, ...condition }));
}

/** Overwrites one of the last keys every second. */
async function keepWriting(cluster: Several, seconds: number, isDone = () => false): Promise<void> {
  for (let second = 0; second < seconds && !isDone(); second += 1) {
    await put(cluster, `${KEY_COUNT - 1 - (second % 10)}`, "new");
    await cluster.clock.advance(SECOND_MS);
  }
}

/** Returns a cluster whose server "c" was cut off until now, and needs a snapshot. */
async function behind(settings: TopicSettings): Promise<Several> {
  const cluster = await Several.three(1, OPTIONS);
  await cluster.create("t", settings);
  await put(cluster, "first", "first");
  await cluster.clock.advance(SECOND_MS);
  cluster.network.partition([["a", "b"], ["c"]]);
  await cluster.clock.advance(5 * SECOND_MS);
  for (let key = 0; key < KEY_COUNT; key += 1) await put(cluster, `${key}`, padded(`old ${key}`));
  await cluster.clock.advance(5 * SECOND_MS);
  cluster.network.heal();
  return cluster;
}

async function awaitSnapshot(cluster: Several): Promise<void> {
  const { lines } = cluster.server("c");
  await cluster.until(() =>
    lines.some((line) => line.includes('installing a snapshot {"topic":"t"')),
  );
}

function limitLink(cluster: Several, bytesPerMs: number): void {
  for (const from of ["a", "b"]) cluster.network.setLink(from, "c", { ...GOOD_LINK, bytesPerMs });
}

/** Each request of "c" for records waits for `delay` first. */
function delayCopies(cluster: Several, delay: () => Promise<void>): void {
  const { peers } = cluster.node("c").work;
  const copyRange = peers.copyRange.bind(peers);
  peers.copyRange = async function* (...request) {
    await delay();
    yield* copyRange(...request);
  };
}

/** The replica on that server ignores the messages of that type until the result is called. */
function dropMessages(cluster: Several, name: string, type: number): () => void {
  const { raft } = cluster.node(name).work.replicas.find("t");
  const receive = raft.receive.bind(raft);
  raft.receive = (fromNode, envelope) => {
    if (messageType(envelope.message) !== type) receive(fromNode, envelope);
  };
  return () => Reflect.deleteProperty(raft, "receive");
}

function serversWith(cluster: Several, text: string): string[] {
  return ["a", "b"].filter((name) => {
    const files = cluster.server(name).fs.dump();
    return cluster
      .files(name, "t")
      .some((path) => Buffer.from(files.get(path) ?? []).includes(padded(text)));
  });
}

function nextOffsetOn(cluster: Several, name: string): number {
  return cluster.node(name).topics.topic("t").status().nextOffset;
}

async function checkConverged(cluster: Several): Promise<void> {
  await cluster.until(() => nextOffsetOn(cluster, "c") >= nextOffsetOn(cluster, "a"));
  await cluster.clock.advance(10 * SECOND_MS);
  const read = async (name: string) => {
    const topic = cluster.node(name).topics.topic("t");
    const records = await cluster.run(readToEnd(topic, topic.status().firstOffset, LIMITS));
    return records.map(({ offset, body }) => `${offset} ${toText(body).slice(0, 20)}`);
  };
  assert.deepEqual(await read("c"), await read("a"));
  // A replica that has diverged is replaced, which would hide the fault.
  assert.deepEqual(cluster.node("c").work.replicas.diverged.all, []);
  assert.deepEqual(
    cluster.running().flatMap(({ failures }) => failures),
    [],
  );
}

/** Each returns what repairs it. */
const FAULTS: Record<string, (cluster: Several) => () => void> = {
  "a full disk"(cluster) {
    const { fs } = cluster.server("c");
    fs.setCapacity(fs.usedBytes);
    return () => fs.setCapacity(Number.POSITIVE_INFINITY);
  },
  "a stalled disk": (cluster) => cluster.server("c").fs.hold({ op: "sync", path: /^topics/ }),
  "a slow link"(cluster) {
    limitLink(cluster, 4);
    return () => limitLink(cluster, GOOD_LINK.bytesPerMs);
  },
};

for (const [fault, begin] of Object.entries(FAULTS)) {
  test(`A follower with ${fault} does not stop compaction`, async () => {
    const cluster = await behind(COMPACTED);
    const repair = begin(cluster);
    await awaitSnapshot(cluster);
    await cluster.clock.advance(2 * SECOND_MS);
    assert.deepEqual(serversWith(cluster, "old 99"), ["a", "b"]);
    await keepWriting(cluster, BOUND_SECONDS);
    assert.ok(nextOffsetOn(cluster, "c") < KEY_COUNT);
    assert.deepEqual(serversWith(cluster, "old 99"), []);
    repair();
    await checkConverged(cluster);
  });
}

test("A follower with a stalled disk does not stop compression", async () => {
  const cluster = await behind(SEGMENTS);
  cluster.server("c").fs.hold({ op: "sync", path: /^topics/ });
  await awaitSnapshot(cluster);
  assert.deepEqual(serversWith(cluster, "old 0"), ["a", "b"]);
  await cluster.run((await cluster.leads("t")).node.topics.update("t", { compression: 1 }, []));
  await cluster.clock.advance(10 * SECOND_MS);
  assert.deepEqual(serversWith(cluster, "old 0"), []);
});

test("A slow copy keeps no trimmed files that it has read, and the others only for a while", async () => {
  const cluster = await behind(SEGMENTS);
  let copiedEnd = 0;
  cluster.network.onCopied = (_machine, { firstOffset, frames }) => {
    copiedEnd = firstOffset + frames.length;
  };
  limitLink(cluster, 4);
  await awaitSnapshot(cluster);
  await cluster.until(() => copiedEnd > 10);
  const trim = async (offset: number) =>
    cluster.run((await cluster.leads("t")).node.topics.topic("t").trim(offset));
  await trim(10);
  await cluster.clock.advance(2 * SECOND_MS);
  assert.deepEqual(serversWith(cluster, "old 0"), []);
  await trim(KEY_COUNT);
  await cluster.clock.advance(BOUND_SECONDS * SECOND_MS);
  assert.deepEqual(serversWith(cluster, "old 90"), []);
  await checkConverged(cluster);
});

test("A slow follower finishes the copy of a topic that is compacted all the time", async () => {
  const cluster = await behind(COMPACTED);
  // Several compactions are planned between a snapshot and the beginning of its copy.
  delayCopies(cluster, () => pause(cluster.clock, 4 * SECOND_MS));
  limitLink(cluster, 8);
  await awaitSnapshot(cluster);
  const isInstalled = () => nextOffsetOn(cluster, "c") > KEY_COUNT;
  await keepWriting(cluster, 300, isInstalled);
  assert.ok(isInstalled());
  const lines = cluster.server("c").lines.join("\n");
  assert.match(lines, /a compaction was planned after its snapshot/);
  assert.match(lines, /its files were compacted or trimmed/);
  await checkConverged(cluster);
});

test("A condition after a snapshot has the same outcome on the follower, although its record is compacted", async () => {
  const cluster = await behind(COMPACTED);
  const release = cluster.server("c").fs.hold({ op: "sync", path: /^topics/ });
  await awaitSnapshot(cluster);
  // The record "old 99" is at this offset.
  await assert.rejects(put(cluster, "99", "refused", KEY_COUNT), { reason: "KEY_CHANGED" });
  await keepWriting(cluster, 10);
  assert.deepEqual(serversWith(cluster, "old 99"), []);
  release();
  await checkConverged(cluster);
});

test("A slow follower finishes the copy of a topic that is trimmed all the time", async () => {
  const cluster = await behind({ ...SEGMENTS, retentionBytes: 64 * KIB });
  delayCopies(cluster, () => pause(cluster.clock, 4 * SECOND_MS));
  const isInstalled = () => nextOffsetOn(cluster, "c") > 1;
  for (let second = 0; second < 60 && !isInstalled(); second += 1) {
    for (let count = 0; count < 8; count += 1) await put(cluster, "key", padded("new"));
    await cluster.clock.advance(SECOND_MS);
  }
  assert.ok(isInstalled());
  assert.match(cluster.server("c").lines.join("\n"), /trimmed after its snapshot/);
  await checkConverged(cluster);
});

test("A sender that has restarted refuses the copy for a snapshot from before a compaction", async () => {
  const cluster = await behind(COMPACTED);
  const { promise: released, resolve: release } = Promise.withResolvers<void>();
  delayCopies(cluster, () => released);
  await awaitSnapshot(cluster);
  const { name } = await cluster.leads("t");
  const endDropping = dropMessages(cluster, "c", CoreMessageType.snapshot);
  await assert.rejects(put(cluster, "99", "refused", KEY_COUNT), { reason: "KEY_CHANGED" });
  await keepWriting(cluster, 10);
  assert.deepEqual(serversWith(cluster, "old 99"), []);
  await cluster.stop(name);
  await cluster.start(name);
  release();
  await cluster.clock.advance(SECOND_MS);
  assert.match(cluster.server("c").lines.join("\n"), /compaction was planned after its snapshot/);
  endDropping();
  await checkConverged(cluster);
});

test("A follower that is behind does not repair a record with the gap of a later compaction", async () => {
  const settings = { ...OPTIONS.settings, recentBytesMax: 0, topicRecentBytesMax: 0 };
  const cluster = await Several.three(1, { settings });
  await cluster.create("t", COMPACTED);
  await put(cluster, "99", padded("old 99"));
  const name = cluster.leader("t")?.name === "a" ? "b" : "a";
  await cluster.until(() => nextOffsetOn(cluster, name) === 1);
  const { machine } = cluster.node(name).work.replicas.find("t");
  await cluster.run(machine.written());
  dropMessages(cluster, name, CoreMessageType.append);
  await assert.rejects(put(cluster, "99", "refused", 0), { reason: "KEY_CHANGED" });
  await keepWriting(cluster, 10);
  assert.deepEqual(serversWith(cluster, "old 99"), [name]);
  const [path = ""] = cluster.files(name, "t").filter((one) => one.endsWith(".log"));
  await cluster.damage(name, path, 100);
  assert.equal(await cluster.run(machine.repair(0)), false);
});
