// @tiers ci
// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { backUpCluster } from "../../src/archive/format/cluster-archive.ts";
import { PartitionArchive } from "../../src/archive/format/partition-archive.ts";
import { pause } from "../../src/base/pause.ts";
import { KIB } from "../../src/base/units.ts";
import { PARTITIONED_BY_CLIENT } from "../../src/topics/definitions/settings.ts";
import { PartitionState } from "../../src/topics/state/partition-state.ts";
import { Several, type StartOptions } from "../support/simulated/cluster.ts";
import { texts } from "../support/simulated/node.ts";
import { MemoryStore } from "./memory-store.ts";
import { archivedCluster } from "./saved-list.ts";

const INTERVAL_MS = 2_000;
const NEVER_MS = 3_600_000;

/** Retention would remove all but the last segment. */
const SHORT = { retentionBytes: 1, maxSegmentRecords: 2 };

const FORGOTTEN: StartOptions = { settings: { retentionIntervalMs: 500 } };
const OFF: StartOptions = { ...FORGOTTEN, archive: "off" };

function using(store: MemoryStore, intervalMs = INTERVAL_MS, name = "shared"): StartOptions {
  return { ...FORGOTTEN, archive: { name, open: async () => store, intervalMs, retentionMs: 0 } };
}

async function alone(options: StartOptions): Promise<Several> {
  const cluster = new Several();
  await cluster.start("a", options);
  return cluster;
}

async function restart(cluster: Several, name: string, options: StartOptions): Promise<void> {
  await cluster.stop(name);
  await cluster.start(name, options);
}

async function fill(cluster: Several, topic: string, count = 10): Promise<void> {
  for (let at = 0; at < count; at += 1) await cluster.append(topic, "x");
}

function stateOf(cluster: Several, topic: string): PartitionState {
  const { node } = cluster.leader(topic) ?? assert.fail(`${topic} has no leader`);
  return node.work.replicas.find(topic).machine.state;
}

function clusterIdOf(cluster: Several): string {
  return cluster.running()[0]?.node.identity.clusterId ?? assert.fail();
}

async function headOf(store: MemoryStore, clusterId: string, topicId: number) {
  const archive = await PartitionArchive.open(store, clusterId, topicId);
  await archive.checkParts(archive.head?.parts ?? []);
  return archive.head;
}

async function problemsOf(cluster: Several): Promise<string[]> {
  const { node } = cluster.running()[0] ?? assert.fail();
  const { problems } = await cluster.run(node.work.survey.ask());
  return problems.filter(({ kind }) => kind === "archiveFailing").map(({ message }) => message);
}

function hasLogged(cluster: Several, name: string, pattern: RegExp): boolean {
  return cluster.server(name).lines.some((line) => pattern.test(line));
}

function copyOf(store: MemoryStore): MemoryStore {
  const copy = new MemoryStore();
  for (const [key, bytes] of store.objects) copy.objects.set(key, bytes);
  return copy;
}

test("a leader without the archive removes only archived records, is reported, and gives up its leadership", async () => {
  const store = new MemoryStore();
  const cluster = await Several.three(1, using(store));
  await cluster.create("t", { maxSegmentRecords: 2 });
  await fill(cluster, "t");
  await cluster.until(() => stateOf(cluster, "t").archived.endOffset === 10);
  await restart(cluster, "c", FORGOTTEN);
  await cluster.until(() => cluster.isReplicated("t") && cluster.isReplicated("_cluster"));
  for (const topic of ["t", "_cluster"]) await cluster.lead(topic, "c");
  await fill(cluster, "t");
  await cluster.run(cluster.node("c").topics.update("t", SHORT, []));
  await cluster.create("later");
  await cluster.clock.advance(2 * INTERVAL_MS);
  assert.equal(cluster.leader("t")?.name, "c");
  assert.equal(stateOf(cluster, "t").startOffset, 10);
  const { lag, isMismatched } = cluster.node("c").work.archiver;
  assert.deepEqual([lag.records, lag.seconds > 0, isMismatched], [10, true, true]);
  assert.match(
    (await problemsOf(cluster)).join(),
    /c:7420 runs without --archive.*--archiving off/,
  );
  assert.ok(hasLogged(cluster, "c", /^warn .*disagree on the archive/));
  const list = await archivedCluster(store, clusterIdOf(cluster));
  assert.ok(list?.topics.some(({ name }) => name === "later"));

  await cluster.until(() => cluster.leader("t")?.name !== "c" && !!cluster.leader("t"));
  await cluster.until(() => stateOf(cluster, "t").startOffset > 10);
  const head = await headOf(store, clusterIdOf(cluster), cluster.topicId("t"));
  assert.deepEqual([head?.parts[0]?.first, head?.state?.nextOffset], [0, 20]);
  await cluster.closeAll();
});

test("forgetting the flag on the only server holds retention, and turning archiving off releases it", async () => {
  const cluster = await alone(using(new MemoryStore()));
  await cluster.create("t", SHORT);
  await restart(cluster, "a", FORGOTTEN);
  await fill(cluster, "t");
  await cluster.clock.advance(3 * INTERVAL_MS);
  assert.equal(stateOf(cluster, "t").startOffset, 0);
  assert.match((await problemsOf(cluster)).join(), /runs without --archive/);

  await restart(cluster, "a", OFF);
  assert.ok(hasLogged(cluster, "a", /^warn The server stops before the archive.*"recordCount":10/));
  await cluster.until(() => stateOf(cluster, "t").startOffset > 0);
  await restart(cluster, "a", FORGOTTEN);
  await fill(cluster, "t");
  await cluster.until(() => stateOf(cluster, "t").startOffset > 10);
  assert.deepEqual(await problemsOf(cluster), []);
  assert.equal(cluster.node("a").work.archiver.skippedRecords, 0);
  await cluster.closeAll();
});

test("a full disk overrides the hold of a server without the archive", async () => {
  const cluster = await alone(using(new MemoryStore()));
  await cluster.create("t", { ...SHORT, maxSegmentRecords: 20 });
  await restart(cluster, "a", FORGOTTEN);
  const { fs, node } = cluster.server("a");
  await cluster.clock.advance(INTERVAL_MS);
  fs.setCapacity(fs.usedBytes + 200 * KIB);
  let isOver = false;
  const write = async () => {
    const records = texts("x".repeat(2 * KIB));
    while (!isOver) {
      await node.topics
        .topic("t")
        .produce({ records })
        .catch(() => {});
      await pause(cluster.clock, 10);
    }
  };
  void write();
  await cluster.until(() => node.work.archiver.skippedRecords > 0);
  isOver = true;
  assert.equal(stateOf(cluster, "t").startOffset, node.work.archiver.skippedRecords);
  await cluster.closeAll();
});

test("servers compare the archive itself and not its path, and a majority moves it", async () => {
  const [old, next] = [new MemoryStore(), new MemoryStore()];
  const cluster = await Several.three(1, using(old));
  await fill(cluster, "default");
  await restart(cluster, "a", using(old, INTERVAL_MS, "another mount point"));
  await cluster.clock.advance(2 * INTERVAL_MS);
  assert.deepEqual(await problemsOf(cluster), []);

  await restart(cluster, "a", using(copyOf(old)));
  await cluster.clock.advance(2 * INTERVAL_MS);
  assert.match((await problemsOf(cluster)).join(), /different copies/);

  await restart(cluster, "a", using(next));
  await cluster.clock.advance(2 * INTERVAL_MS);
  assert.match(
    (await problemsOf(cluster)).join(),
    /^Server \S+ at a:7420 finds a different archive/,
  );
  assert.equal(cluster.node("a").work.catalogue.state.archive.generation, 1);

  for (const name of ["b", "c", "a"])
    await restart(cluster, name, using(next, INTERVAL_MS, "next"));
  await cluster.leads("default");
  await cluster.until(
    () =>
      cluster.leader("default") !== undefined &&
      stateOf(cluster, "default").archived.generation === 2,
  );
  const head = await headOf(next, clusterIdOf(cluster), cluster.topicId("default"));
  assert.equal(head?.state?.nextOffset, 10);
  await cluster.clock.advance(2 * INTERVAL_MS);
  assert.deepEqual(await problemsOf(cluster), []);
  await cluster.closeAll();
});

for (const [what, isLost] of [
  ["everything", () => true],
  ["its parts", (key: string) => key.includes("/parts/")],
  ["the heads of topics", (key: string) => /topics.*heads/.test(key)],
] as const) {
  test(`retention does not rely on an archive that has lost ${what}`, async () => {
    const store = new MemoryStore();
    const cluster = await alone(using(store, 4 * INTERVAL_MS));
    await cluster.create("t", { maxSegmentRecords: 2 });
    await fill(cluster, "t");
    await cluster.until(() => stateOf(cluster, "t").archived.endOffset === 10);
    for (const key of [...store.objects.keys()].filter(isLost)) store.objects.delete(key);
    await cluster.run(cluster.node("a").topics.update("t", SHORT, []));
    await cluster.clock.advance(INTERVAL_MS);
    const { startOffset, archived } = stateOf(cluster, "t");
    assert.deepEqual([startOffset, archived.endOffset], [0, 0]);
    assert.equal(cluster.node("a").work.archiver.lag.records, 10);
    await cluster.until(() => stateOf(cluster, "t").startOffset > 0);
    const head = await headOf(store, clusterIdOf(cluster), cluster.topicId("t"));
    assert.deepEqual([head?.parts[0]?.first, head?.state?.nextOffset], [0, 10]);
    await cluster.closeAll();
  });
}

test("idle topics are uploaded again when the archive is emptied, also while a server is down", async () => {
  const store = new MemoryStore();
  const cluster = await Several.three(1, using(store));
  await fill(cluster, "default");
  await cluster.stop("c");
  await cluster.clock.advance(3 * INTERVAL_MS);
  store.objects.clear();
  await cluster.until(
    () =>
      cluster.leader("default") !== undefined &&
      stateOf(cluster, "default").archived.generation === 2,
  );
  await cluster.clock.advance(INTERVAL_MS);
  const clusterId = clusterIdOf(cluster);
  assert.equal((await headOf(store, clusterId, cluster.topicId("default")))?.state?.nextOffset, 10);
  assert.equal((await archivedCluster(store, clusterId))?.topics.length, 1);
  assert.match((await problemsOf(cluster)).join(), /emptied or replaced/);
  await cluster.closeAll();
});

for (const isRestarted of [false, true]) {
  test(`an archive that is put back to a copy from ${isRestarted ? "before" : "after"} the last start is reported and completed`, async () => {
    const store = new MemoryStore();
    const cluster = await alone(using(store));
    await cluster.create("idle");
    await fill(cluster, "default");
    await cluster.clock.advance(2 * INTERVAL_MS);
    const copy = copyOf(store);
    if (isRestarted) await restart(cluster, "a", using(store));
    await fill(cluster, "default");
    await cluster.clock.advance(2 * INTERVAL_MS);
    assert.deepEqual(await problemsOf(cluster), []);
    store.objects.clear();
    for (const [key, bytes] of copy.objects) store.objects.set(key, bytes);
    await cluster.append("default", "x");
    await cluster.clock.advance(2 * INTERVAL_MS);
    const head = await headOf(store, clusterIdOf(cluster), cluster.topicId("default"));
    assert.equal(head?.state?.nextOffset, 21);
    assert.match((await problemsOf(cluster)).join(), /emptied or replaced/);
    assert.ok(cluster.node("a").work.archiver.wasLost);
    const { lines } = cluster.server("a");
    assert.equal(lines.filter((line) => /^error .*emptied or replaced/.test(line)).length, 1);
    await cluster.closeAll();
  });
}

test("the lag of a topic does not include the time in which it was idle", async () => {
  const cluster = await alone(using(new MemoryStore()));
  await cluster.append("default", "x");
  await cluster.clock.advance(10.5 * INTERVAL_MS);
  await cluster.append("default", "x");
  const { records, seconds } = cluster.node("a").work.archiver.lag;
  assert.equal(records, 1);
  assert.ok(seconds <= INTERVAL_MS / 1_000, `${seconds} s`);
  await cluster.closeAll();
});

test("the archived offset causes no upload, costs an idle topic nothing, and is in no backup", async () => {
  const store = new MemoryStore();
  const cluster = await alone(using(store));
  await cluster.create("empty");
  await fill(cluster, "default");
  await cluster.until(() => stateOf(cluster, "default").archived.endOffset === 10);
  const { replicas } = cluster.node("a").work;
  const indexes = () => replicas.checkpointers().map(({ raft }) => raft.appliedIndex);
  const before = indexes();
  const written: string[] = [];
  await cluster.clock.advance(INTERVAL_MS / 2);
  store.onWrite = (key) => written.push(key);
  await cluster.clock.advance(5 * INTERVAL_MS);
  assert.deepEqual([written, indexes()], [[], before]);
  assert.equal(replicas.find("empty").raft.lastCommandIndex, 0);

  await cluster.append("default", "x");
  await cluster.stop("a");
  await cluster.start("a", FORGOTTEN);
  assert.deepEqual(stateOf(cluster, "default").archived, { generation: 1, endOffset: 11 });
  const head = await headOf(store, clusterIdOf(cluster), cluster.topicId("default"));
  const saved = PartitionState.decode(head?.state?.bytes ?? assert.fail());
  assert.deepEqual([saved.nextOffset, saved.archived.generation], [11, 0]);
  await cluster.closeAll();
});

test("a former leader does not save its old list of topics", async () => {
  const [store, slow] = [new MemoryStore(), new MemoryStore()];
  // The same objects, behind a connection that can be held up.
  Object.assign(slow, { objects: store.objects });
  const cluster = await Several.three(1, using(store));
  await restart(cluster, "a", using(slow));
  await cluster.until(() => cluster.isReplicated("_cluster"));
  await cluster.lead("_cluster", "a");
  await cluster.clock.advance(2 * INTERVAL_MS);
  const held = Promise.withResolvers<void>();
  slow.list = async function* (prefix) {
    if (prefix.includes("/cluster/")) await held.promise;
    yield* store.list(prefix);
  };
  await cluster.create("first");
  await cluster.clock.advance(INTERVAL_MS);
  cluster.network.partition([["a"], ["b", "c"]]);
  const leader = () =>
    ["b", "c"].map((name) => cluster.node(name)).find(({ work }) => work.catalogue.isLedHere);
  await cluster.until(() => leader() !== undefined);
  await cluster.run(leader()?.topics.create("second", {}) ?? assert.fail());
  await cluster.clock.advance(2 * INTERVAL_MS);
  const written: string[] = [];
  slow.onWrite = (key) => written.push(key);
  held.resolve();
  await cluster.clock.advance(2 * INTERVAL_MS);
  assert.deepEqual(written, []);
  assert.equal((await archivedCluster(store, clusterIdOf(cluster)))?.topics.length, 3);
  await cluster.closeAll();
});

test("the list of topics is repaired when another writer has replaced it", async () => {
  const store = new MemoryStore();
  const cluster = await alone(using(store));
  await cluster.clock.advance(2 * INTERVAL_MS);
  const clusterId = clusterIdOf(cluster);
  const listed = async () =>
    (await archivedCluster(store, clusterId))?.topics.map(({ name }) => name);
  assert.deepEqual(await listed(), ["default"]);
  await backUpCluster(store, clusterId, 0, async () => ({ clusterId, timeUs: 1, topics: [] }));
  assert.deepEqual(await listed(), []);
  await cluster.clock.advance(2 * INTERVAL_MS);
  assert.deepEqual(await listed(), ["default"]);
  await cluster.closeAll();
});

test("a cluster that is behind its archive keeps the later list until its own changes", async () => {
  const store = new MemoryStore();
  const cluster = await alone(using(store));
  const clusterId = clusterIdOf(cluster);
  await cluster.stop("a");
  const later = { clusterId, timeUs: 1, topics: [{ name: "lost", topicId: 1 }], raftIndex: 1_000 };
  await backUpCluster(store, clusterId, 0, async () => later);
  await cluster.start("a", using(store));
  await cluster.clock.advance(2 * INTERVAL_MS);
  assert.deepEqual(await archivedCluster(store, clusterId), later);
  assert.ok(hasLogged(cluster, "a", /^error The archive has a later list/));
  await cluster.create("new");
  await cluster.clock.advance(2 * INTERVAL_MS);
  assert.equal((await archivedCluster(store, clusterId))?.topics.length, 2);
  await cluster.closeAll();
});

test("a large upload does not hold up another large one", async () => {
  const store = new MemoryStore();
  const cluster = await alone(using(store));
  const put = store.put.bind(store);
  for (const name of ["stuck", "busy"]) await cluster.create(name, { maxSegmentRecords: 1_000 });
  store.put = async (key, body) => {
    if (key.includes(`/${cluster.topicId("stuck")}/parts/`)) await new Promise(() => {});
    await put(key, body);
  };
  for (const name of ["stuck", "busy"]) {
    for (let count = 0; count < 60; count += 1) await cluster.append(name, "x".repeat(20 * KIB));
    await cluster.clock.advance(2 * INTERVAL_MS);
  }
  assert.equal(stateOf(cluster, "busy").archived.endOffset, 60);
  assert.equal(stateOf(cluster, "stuck").archived.endOffset, 0);
  await cluster.closeAll();
});

test("a deletion uploads every partition first, and stopping all servers uploads the rest", async () => {
  const store = new MemoryStore();
  const cluster = await Several.three(1, using(store, NEVER_MS));
  const clusterId = clusterIdOf(cluster);
  const ids = new Map<string, number[]>();
  for (const topic of ["deleted", "kept"]) {
    await cluster.create(topic, { partitions: 3 });
    const entries = (await cluster.leads("_cluster")).node.work.catalogue.state.partitionsOf(topic);
    ids.set(
      topic,
      entries.map(({ id }) => id),
    );
    for (const { name } of entries) await cluster.append(name, "x", "y");
    await cluster.until(() => entries.every(({ name }) => cluster.isReplicated(name)));
    for (const [at, { name }] of entries.entries()) {
      const [{ node }, server] = [await cluster.leads(name), cluster.server("abc".charAt(at))];
      await cluster.run(node.cluster.transferLeadership(name, server.id, {}));
      await cluster.until(() => cluster.leader(name) === server);
    }
  }
  const savedOf = (topic: string) =>
    Promise.all(
      (ids.get(topic) ?? []).map(
        async (id) => (await headOf(store, clusterId, id))?.state?.nextOffset,
      ),
    );
  await cluster.run((await cluster.leads("_cluster")).node.topics.delete("deleted"));
  assert.deepEqual(await savedOf("deleted"), [2, 2, 2]);
  assert.deepEqual(await savedOf("kept"), [undefined, undefined, undefined]);
  await cluster.stop("a");
  for (const at of [0, 1, 2]) await cluster.append(`kept~${at}`, "z");
  for (const name of ["b", "c"]) await cluster.stop(name);
  assert.deepEqual(await savedOf("kept"), [3, 3, 3]);
  const list = await archivedCluster(store, clusterId);
  assert.deepEqual(
    list?.topics.map(({ name }) => name),
    ["default", "kept"],
  );
  for (const name of ["a", "b", "c"])
    assert.ok(!hasLogged(cluster, name, /^(warn|error) .*archive/), name);
});

test("a deletion uploads a topic whose leadership moves at the same time", async () => {
  const store = new MemoryStore();
  const cluster = await Several.three(1, using(store, NEVER_MS));
  const get = store.get.bind(store);
  store.get = (...request) => pause(cluster.clock, 2).then(() => get(...request));
  // Each round begins the transfer a little later, from before the deletion until after its upload.
  for (let round = 0; round < 40; round += 1) {
    const topic = `t${round}`;
    await cluster.create(topic);
    await cluster.append(topic, "x", "y");
    await cluster.clock.advance(200);
    const { raft, entry } = (await cluster.leads(topic)).node.work.replicas.find(topic);
    const { topics } = (await cluster.leads("_cluster")).node;
    const transfer = pause(cluster.clock, round / 2).then(() => raft.transferLeadership());
    const deletion = pause(cluster.clock, 5).then(() => topics.delete(topic));
    // A late transfer finds the topic deleted.
    await cluster.run(Promise.all([deletion, transfer.catch(() => {})]));
    const head = await cluster.run(headOf(store, clusterIdOf(cluster), entry.id));
    assert.equal(head?.state?.nextOffset, 2, topic);
  }
  await cluster.closeAll();
});

test("a deletion waits for the successor of a killed leader, and names what no leader has uploaded", async () => {
  const store = new MemoryStore();
  const cluster = await Several.three(1, using(store, NEVER_MS));
  await cluster.lead("_cluster", "a");
  await cluster.create("replicated");
  await cluster.create("single", { partitions: 3, replicationFactor: 1 });
  const { topics, work } = cluster.node("a");
  const { id } = work.replicas.find("replicated").entry;
  const singles = work.catalogue.state.partitionsOf("single").map(({ name }) => name);
  for (const name of ["replicated", ...singles]) await cluster.append(name, "x", "y");
  await cluster.lead("replicated", "c");
  const lost = singles.filter((name) => cluster.leader(name)?.name === "c");
  assert.equal(lost.length, 1);
  cluster.kill("c");

  assert.deepEqual(await cluster.run(topics.delete("replicated")), { unarchivedPartitions: [] });
  assert.equal((await headOf(store, clusterIdOf(cluster), id))?.state?.nextOffset, 2);
  assert.deepEqual(await cluster.run(topics.delete("single")), { unarchivedPartitions: lost });
  assert.deepEqual(work.catalogue.state.partitionsOf("single"), []);
  await cluster.closeAll();
});

test("servers that stop at the same time upload everything, and report no loss", async () => {
  const store = new MemoryStore();
  const cluster = await Several.three(1, using(store, NEVER_MS));
  await cluster.clock.advance(INTERVAL_MS);
  await fill(cluster, "default");
  const [clusterId, topicId] = [clusterIdOf(cluster), cluster.topicId("default")];
  const stops = cluster.running().map(({ node }) => node.handOver().then(() => node.close()));
  await cluster.run(Promise.all(stops));
  assert.equal((await headOf(store, clusterId, topicId))?.state?.nextOffset, 10);
  for (const name of ["a", "b", "c"])
    assert.ok(!hasLogged(cluster, name, /^(warn|error) .*archive/), name);
  await cluster.closeAll();
});

for (const [fault, recordCount] of [
  ["has crashed", 2],
  ["has crashed before it announced the commit", 0],
  ["cannot upload", 2],
] as const) {
  test(`a stopping follower names the topic whose leader ${fault}`, async () => {
    const store = new MemoryStore();
    const cluster = await Several.three(1, using(store, NEVER_MS));
    await cluster.lead("_cluster", "a");
    for (const topic of ["t", "empty"]) {
      await cluster.create(topic);
      await cluster.lead(topic, "c");
    }
    await cluster.clock.advance(INTERVAL_MS);
    const append = async () => {
      await cluster
        .node("c")
        .topics.topic("t")
        .produce({ records: texts("x", "y") });
      if (recordCount > 0) await pause(cluster.clock, INTERVAL_MS);
      if (fault === "cannot upload") store.put = () => new Promise(() => {});
      else cluster.kill("c");
    };
    await cluster.run(append());
    const survivors = [cluster.node("a"), cluster.node("b")];
    await cluster.run(
      Promise.all(survivors.map((node) => node.handOver().then(() => node.close()))),
    );
    const warning = `^warn The server stops before.*"topics":"t",.*"recordCount":${recordCount}`;
    assert.match(cluster.server("b").lines.join("\n"), new RegExp(warning, "m"));
    await cluster.closeAll();
  });
}

test("a stopping follower leaves later records to a leader that has confirmed its upload", async () => {
  const cluster = await Several.three(1, using(new MemoryStore(), NEVER_MS));
  await cluster.lead("default", "c");
  await cluster.clock.advance(INTERVAL_MS);
  await cluster.run(cluster.node("a").handOver());
  await fill(cluster, "default");
  await cluster.run(cluster.node("a").close());
  assert.ok(!hasLogged(cluster, "a", /^warn .*archive/));
  await cluster.closeAll();
});

test("a topic is deleted although the archive does not respond, and its last records are counted", async () => {
  const store = new MemoryStore();
  const cluster = await alone(using(store));
  await cluster.create("t");
  await fill(cluster, "t", 2);
  await cluster.until(() => stateOf(cluster, "t").archived.endOffset === 2);
  store.put = () => new Promise(() => {});
  await fill(cluster, "t", 3);
  const { topics, work } = cluster.node("a");
  await cluster.run(topics.delete("t"));
  await cluster.until(() => work.archiver.skippedRecords === 3);
  assert.ok(hasLogged(cluster, "a", /^error A topic was deleted with records.*"recordCount":3/));
  await cluster.closeAll();
});

test("a stop uploads the growth of a topic to partitions that are otherwise unchanged", async () => {
  const store = new MemoryStore();
  const cluster = await alone(using(store, NEVER_MS));
  const { topics, work, identity } = cluster.node("a");
  await cluster.run(topics.create("t", { partitions: 2, partitioning: PARTITIONED_BY_CLIENT }));
  const topicId = topics.topic("t~1").info.id;
  const savedCount = async () => (await headOf(store, identity.clusterId, topicId))?.partitionCount;
  await cluster.run(work.archiver.lastUploads.beforeHandOver());
  assert.equal(await savedCount(), 2);
  const growth = { partitionCount: 3, isByClient: true, validateOnly: false };
  await cluster.run(topics.grow("t~0", growth, {}));
  await cluster.stop("a");
  assert.equal(await savedCount(), 3);
});
