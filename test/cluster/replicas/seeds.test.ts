// @tiers ci release

import assert from "node:assert/strict";
import { test } from "node:test";
import { fromBinary } from "@bufbuild/protobuf";
import { ProglogError } from "../../../src/base/errors.ts";
import { allPartitions, partitionName, partitionOfKey } from "../../../src/base/partitions.ts";
import { repairDirectory } from "../../../src/cli/commands/log-verify.ts";
import { verifyDirectory } from "../../../src/cli/offline/verify-directory.ts";
import type { Node } from "../../../src/cluster/node.ts";
import { applyRest } from "../../../src/cluster/replicas/apply-rest.ts";
import { RecordSchema } from "../../../src/gen/proglog/v1/record_pb.ts";
import { placementSumOf } from "../../../src/metadata/topic-commands.ts";
import { hasHardLinks } from "../../../src/storage/seed.ts";
import type { SimFileSystem } from "../../../src/testing/sim-file-system.ts";
import { PartitionState } from "../../../src/topics/state/partition-state.ts";
import { keyed } from "../../support/keyed-records.ts";
import { type Server, Several } from "../../support/simulated/cluster.ts";
import { textOf } from "../../support/simulated/node.ts";
import { isAtLeast } from "../../support/tier.ts";
import { readToEnd } from "../../support/topic-reads.ts";

const KEYS = Array.from({ length: 40 }, (_, at) => `k${at}`);
const OPTIONS = { settings: { keyFileRecords: 16 } };
const ALWAYS = Number.POSITIVE_INFINITY;
const STRIDE = isAtLeast("release") ? 1 : 7;

async function withTopic(serverCount: 1 | 3, seed = 1): Promise<Several> {
  const cluster = serverCount === 3 ? await Several.three(seed, OPTIONS) : new Several(seed);
  if (serverCount === 1) await cluster.start("a", OPTIONS);
  await cluster.create("t");
  if (serverCount === 3) await cluster.lead("t", "a");
  const { handle, machine } = cluster.node("a").work.replicas.find("t");
  await cluster.run(handle.indexKeys());
  for (const part of [KEYS.slice(0, 17), KEYS.slice(17, 34), KEYS.slice(34)])
    await cluster.run(handle.produce({ records: part.map((key) => keyed(key, "old")) }));
  while ((await cluster.run(machine.keys.catchUp(async () => {}))) !== "current");
  return cluster;
}

/** Proposes the catalogue's command, without the checks of a request. */
function split(
  { work: { catalogue } }: Node,
  partitionCount: number,
  placementSum = placementSumOf(catalogue.state.partitionsOf("t")),
): Promise<unknown> {
  const { id = 0 } = catalogue.state.partitioned("t") ?? catalogue.state.get("t") ?? {};
  const command = { name: "t", topicId: id, topicCountMax: 1_000, partitionCount };
  return catalogue.submit({ kind: "split", ...command, placementSum });
}

function replicaOf({ opened }: Server, partition: number) {
  const entry = opened?.work.catalogue.state.partitionsOf("t")[partition];
  return entry && opened?.work.replicas.get(entry.id);
}

const namesOf = ({ fs }: Server, pattern: RegExp) =>
  [...fs.sizes().keys()].filter((path) => pattern.test(path));

const seedsOf = async ({ fs }: Server) =>
  (await fs.list("topics")).filter((name) => name.includes(".seed-"));

function leaderOf(cluster: Several, partition: number, count: number) {
  const replicas = cluster.running().map((server) => replicaOf(server, partition));
  return replicas.find(
    (one) => one?.raft.isLeaderReady && one.machine.state.settings.partitions === count,
  );
}

/** Appends to every key once more. Then every replica must have exactly both records of its keys, and no seed may remain. */
async function checkSplit(cluster: Several, count: number): Promise<void> {
  for (const partition of allPartitions(count)) {
    const keys = KEYS.filter((key) => partitionOfKey(Buffer.from(key), count) === partition);
    await cluster.until(
      () => leaderOf(cluster, partition, count)?.handle.splitGate.isClosed === false,
    );
    const { handle, machine } = leaderOf(cluster, partition, count) ?? assert.fail();
    await cluster.run(handle.produce({ records: keys.map((key) => keyed(key, "new")) }));
    for (const server of cluster.running()) {
      const { nextOffset } = machine.state;
      await cluster.until(
        () => replicaOf(server, partition)?.machine.state.nextOffset === nextOffset,
      );
      await cluster.until(
        () => server.node.work.catalogue.state.partitionsOf("t").length === count,
      );
      const topic = server.node.topics.topic(partitionName("t", partition));
      const found = await cluster.run(readToEnd(topic, 0, { recordsMax: 100, bytesMax: 10_000 }));
      const records = found.map(({ body }) => fromBinary(RecordSchema, body));
      assert.deepEqual(
        records.map(({ key = new Uint8Array(), value }) => `${textOf(value)} ${textOf(key)}`),
        ["old", "new"].flatMap((value) => keys.map((key) => `${value} ${key}`)),
        `partition ${partition} on ${server.name}`,
      );
    }
  }
  await cluster.clock.advance(1_100);
  for (const server of cluster.running()) {
    assert.deepEqual(await seedsOf(server), []);
    assert.deepEqual(namesOf(server, /\.kept/), []);
    assert.deepEqual(server.failures, []);
    assert.deepEqual(server.node.work.replicas.damagedReplicas(), []);
  }
}

async function damageIn(fs: SimFileSystem): Promise<string[]> {
  const found: string[] = [];
  const counts = { segments: 0, records: 0, bytes: 0 };
  for await (const finding of verifyDirectory({ fs, name: "data", kind: "data" }, counts))
    if (finding.severity === "damage") found.push(`${finding.file}: ${finding.what}`);
  return found;
}

const hasSnapshots = ({ lines }: Server) =>
  lines.some((line) => /installing a snapshot/.test(line));

test("the children share their parent's files, and have leaders at once", async () => {
  const cluster = await withTopic(3);
  for (const server of cluster.running()) server.lines.length = 0;
  const parentFiles = namesOf(cluster.server("a"), /\.(log|keys)$/).length;
  const startMs = cluster.clock.monotonicMs();
  void split(cluster.node("a"), 4);
  await cluster.until(() => allPartitions(4).every((one) => leaderOf(cluster, one, 4)));
  assert.ok(
    cluster.clock.monotonicMs() - startMs <= 150,
    `${cluster.clock.monotonicMs() - startMs} ms`,
  );
  const { fs } = cluster.server("a");
  const childFiles = namesOf(
    cluster.server("a"),
    RegExp(`^topics/${replicaOf(cluster.server("a"), 3)?.entry.id}/.*\\.(log|keys)$`),
  );
  assert.equal(childFiles.length, parentFiles);
  assert.ok(childFiles.some((name) => name.endsWith(".keys")));
  assert.ok(fs.usedBytes < [...fs.sizes().values()].reduce((sum, bytes) => sum + bytes));
  const { keys } = replicaOf(cluster.server("a"), 3)?.machine ?? assert.fail();
  await cluster.run(keys.scrub(async () => {}));
  assert.equal(keys.missingCount, 0);
  await checkSplit(cluster, 4);
  for (const server of cluster.running()) {
    assert.ok(!hasSnapshots(server));
    assert.deepEqual(
      server.lines.filter((line) => /^(warn|error)/.test(line)),
      [],
    );
  }
});

test("a child has a leader at once when its other replicas are created seconds later", async () => {
  const cluster = await withTopic(3);
  const [first = assert.fail(), ...late] = cluster.running();
  for (const { fs } of late)
    fs.failNext({ op: "link", path: /^topics\/\d+\//, times: ALWAYS }, "ENOSPC");
  await cluster.run(split(first.node, 8));
  await cluster.clock.advance(1_500);
  for (const { fs } of late) fs.clearFaults();
  await cluster.until(() => allPartitions(8).every((one) => late.some((at) => replicaOf(at, one))));
  await cluster.clock.advance(150);
  assert.deepEqual(
    allPartitions(8).filter((one) => !leaderOf(cluster, one, 8)),
    [],
  );
});

test("the cleaner begins a second after the pruning, when the waiting appends have been served", async () => {
  const cluster = await withTopic(1);
  const machines = () => [0, 1].map((one) => replicaOf(cluster.server("a"), one)?.machine);
  await cluster.run(split(cluster.node("a"), 2));
  await cluster.until(() => machines().every((one) => one?.divider.isDue));
  await cluster.clock.advance(800);
  assert.ok(machines().every((one) => one?.divider.endOffset === 0));
  await cluster.clock.advance(500);
  assert.ok(machines().every((one) => one?.divider.isPending === false));
});

for (const [serverCount, ending] of [
  [1, "a power cut"],
  [1, "a kill and then a power cut"],
  [3, "a power cut"],
] as const) {
  test(`a split on ${serverCount} servers finishes wherever ${ending} interrupts it`, async () => {
    let stop = 1;
    for (; ; stop += STRIDE * serverCount) {
      const cluster = await withTopic(serverCount, stop);
      const server = cluster.server(stop % 2 === 0 || serverCount === 1 ? "a" : "b");
      // `log verify` would report the segments that a power cut tears before the split's checkpoint.
      await cluster.until(() => replicaOf(server, 0)?.machine.state.nextOffset === KEYS.length);
      await cluster.run(replicaOf(server, 0)?.checkpointer.checkpoint() ?? assert.fail());
      const { fs } = server;
      fs.stopAtChange(stop);
      split(cluster.node("a"), 2).catch(() => {});
      for (let ms = 0; ms < 700 && !fs.isStopped; ms += 10) await cluster.clock.advance(10);
      if (!fs.isStopped) break;
      try {
        if (ending !== "a power cut") {
          cluster.kill(server.name);
          await cluster.start(server.name, OPTIONS);
        }
        cluster.cutPower(server.name, stop % 3 === 0 ? 0 : undefined);
        server.failures.length = 0;
        assert.deepEqual(await damageIn(server.fs), []);
        await cluster.start(server.name, OPTIONS);
        const { node } = await cluster.leads("_cluster");
        if (node.work.catalogue.state.get("t") !== undefined) await cluster.run(split(node, 2));
        await checkSplit(cluster, 2);
      } catch (cause) {
        throw new Error(`stopped at change ${stop}: ${cause}`, { cause });
      }
      await cluster.closeAll();
    }
    assert.ok(stop > 40, `only ${stop} changes`);
  });
}

for (const way of ["log", "snapshot"] as const) {
  test(`a follower that has missed two splits returns by the ${way}`, async () => {
    const cluster = await withTopic(3);
    cluster.kill("c");
    for (const count of [2, 4]) {
      await cluster.run(split(cluster.node("a"), count));
      await cluster.until(() => allPartitions(count).every((one) => leaderOf(cluster, one, count)));
    }
    const { checkpointer, raft } = leaderOf(cluster, 0, 4) ?? assert.fail();
    if (way === "snapshot")
      assert.ok(await cluster.run(checkpointer.dropEntriesThrough(raft.appliedIndex)));
    cluster.server("c").lines.length = 0;
    await cluster.start("c", OPTIONS);
    await checkSplit(cluster, 4);
    assert.equal(hasSnapshots(cluster.server("c")), way === "snapshot");
  });
}

test("a child without a seed does not lead while the replicas with records are down", async () => {
  const cluster = await withTopic(3);
  cluster.kill("c");
  await cluster.run(split(cluster.node("a"), 2));
  await cluster.until(() => leaderOf(cluster, 1, 2) !== undefined);
  const { checkpointer, raft } = leaderOf(cluster, 0, 2) ?? assert.fail();
  assert.ok(await cluster.run(checkpointer.dropEntriesThrough(raft.appliedIndex)));
  for (const name of ["a", "b"])
    replicaOf(cluster.server(name), 1)?.raft.stop(new ProglogError("DRAINING", "Stopped"));
  await cluster.start("c", OPTIONS);
  await cluster.clock.advance(5_000);
  const child = replicaOf(cluster.server("c"), 1) ?? assert.fail();
  assert.deepEqual([child.raft.role, child.raft.conf.voters], ["follower", []]);
  for (const name of ["a", "b"]) {
    cluster.kill(name);
    await cluster.start(name, OPTIONS);
  }
  await checkSplit(cluster, 2);
});

test("a follower applies a split in its log before a snapshot, so a child outlasts any one server", async () => {
  const cluster = await withTopic(3);
  const [a, b] = [cluster.server("a"), cluster.server("b")];
  await cluster.lead("_cluster", "a");
  cluster.kill("b");
  // The entry is committed with "c", which does not learn that.
  const seedPause = replicaOf(a, 0)?.machine.seedPause ?? assert.fail();
  const begin = seedPause.begin.bind(seedPause);
  seedPause.begin = (count) => {
    cluster.kill("c");
    begin(count);
  };
  await cluster.run(split(a.node, 2));
  await cluster.until(() => replicaOf(a, 1) !== undefined);
  replicaOf(a, 1)?.raft.stop(new ProglogError("DRAINING", "Stopped"));
  const dropEntries = async (server: Server) => {
    const { checkpointer, raft } = replicaOf(server, 0) ?? assert.fail();
    assert.ok(await cluster.run(checkpointer.dropEntriesThrough(raft.appliedIndex)));
  };
  await dropEntries(a);
  await cluster.start("b", OPTIONS);
  await cluster.until(() => replicaOf(b, 0)?.machine.state.lineage?.isPruned === true);
  await dropEntries(b);
  assert.equal(replicaOf(b, 1)?.machine.state.nextOffset, 0);
  cluster.kill("a");
  await cluster.start("c", OPTIONS);
  await checkSplit(cluster, 2);
});

test("a parent keeps its replicas until a majority has the children's records", async () => {
  const cluster = await withTopic(3);
  const a = cluster.server("a");
  const { catalogue } = a.node.work;
  for (const { fs } of cluster.running())
    fs.failNext({ op: "link", path: /^topics\/\d+\//, times: ALWAYS }, "ENOSPC");
  await cluster.run(split(a.node, 2));
  await cluster.until(() => leaderOf(cluster, 0, 2) !== undefined);
  const { entry, handle, raft } = replicaOf(a, 0) ?? assert.fail();
  await cluster.run(handle.update({ replicationFactor: 1 }, []));
  const placementOf = () => catalogue.state.byId(entry.id) ?? assert.fail();
  await cluster.until(() => placementOf().replicas.length === 1, 60_000);
  await cluster.clock.advance(2_000);
  assert.equal(raft.conf.voters.length, 3);
  for (const { fs } of cluster.running()) fs.clearFaults();
  await cluster.until(() => placementOf().leaving.length === 0);
});

test("a split is refused if the replicas have changed since they were checked", async () => {
  const cluster = await withTopic(3);
  const a = cluster.server("a");
  const partitions = () => a.node.work.catalogue.state.partitionsOf("t");
  const checked = placementSumOf(partitions());
  await cluster.run(replicaOf(a, 0)?.handle.update({ replicationFactor: 1 }, []) ?? assert.fail());
  await cluster.until(() =>
    partitions().every(({ replicas, leaving }) => replicas.length + leaving.length === 1),
  );
  await assert.rejects(cluster.run(split(a.node, 2, checked)), { reason: "PLACEMENT_STALE" });
});

for (const [step, path] of [
  ["seed", /\.seed-/],
  ["child", /^topics\/\d+\//],
] as const) {
  async function stuck(): Promise<Several> {
    const cluster = await withTopic(1);
    const { fs } = cluster.server("a");
    fs.failNext({ op: "link", path, after: 2, times: ALWAYS }, "ENOSPC");
    await cluster.run(split(cluster.node("a"), 2));
    await cluster.clock.advance(3_000);
    assert.equal(replicaOf(cluster.server("a"), 1), undefined);
    assert.equal((await seedsOf(cluster.server("a"))).length, 1);
    return cluster;
  }

  test(`a full disk delays the ${step}`, async () => {
    const cluster = await stuck();
    assert.equal(cluster.node("a").isDiskFull, step === "seed");
    cluster.server("a").fs.clearFaults();
    await cluster.until(() => !cluster.node("a").isDiskFull);
    await checkSplit(cluster, 2);
  });

  test(`a topic that is deleted before its ${step} is complete leaves no record`, async () => {
    const cluster = await stuck();
    await cluster.run(cluster.node("a").topics.delete("t"));
    await cluster.clock.advance(1_100);
    assert.deepEqual(await seedsOf(cluster.server("a")), []);
    assert.deepEqual(namesOf(cluster.server("a"), /\.(log|keys)$/), []);
    assert.deepEqual(cluster.server("a").failures, []);
  });

  test(`a start writes the seed again if that is lost before the ${step} is complete`, async () => {
    const cluster = await stuck();
    const server = cluster.server("a");
    cluster.kill("a");
    server.fs.clearFaults();
    for (const name of await seedsOf(server)) await server.fs.removeDir(`topics/${name}`);
    await cluster.start("a", OPTIONS);
    await checkSplit(cluster, 2);
  });

  if (step === "child") {
    test("a quarantine in the parent leaves the seed as it is", async () => {
      const cluster = await stuck();
      await cluster.stop("a");
      const server = cluster.server("a");
      const [shared = "", seeded = ""] = namesOf(server, /0{20}\.log$/);
      server.fs.corrupt(shared, 20);
      const before = server.fs.dump().get(seeded);
      const directory = { fs: server.fs, name: "data", kind: "data" } as const;
      const { value: repaired } = await repairDirectory(directory, true).next();
      assert.match(repaired?.done ?? "", /^quarantined/);
      assert.deepEqual(server.fs.dump().get(seeded), before);
    });
  }
}

test("a split that is applied without being committed leaves no seed", async () => {
  const cluster = await withTopic(3);
  const server = cluster.server("a");
  for (const name of ["b", "c"]) cluster.kill(name);
  const { checkpointer, handle, machine } = replicaOf(server, 0) ?? assert.fail();
  handle.split(2).catch(() => {});
  await cluster.clock.advance(50);
  await cluster.run(applyRest(server.node.work.journal, checkpointer));
  await cluster.clock.advance(50);
  assert.equal(machine.state.settings.partitions, 2);
  assert.deepEqual(await seedsOf(server), []);
});

test("a new child has the same state as after a restart", async () => {
  const cluster = await withTopic(1);
  const { machine, raft } = cluster.node("a").work.replicas.find("t");
  // The table of the consumer groups keeps a flag, although the child does not encode it.
  const command = { kind: "tick", hasQueueRules: true } as const;
  await cluster.run(raft.propose({ kind: "group", command }, { bytes: 100 }));
  assert.ok(machine.state.groups.counters.hasQueueRules);
  await cluster.run(split(cluster.node("a"), 2));
  await cluster.until(() => replicaOf(cluster.server("a"), 1) !== undefined);
  const { state } = replicaOf(cluster.server("a"), 1)?.machine ?? assert.fail();
  const restarted = PartitionState.decode(state.encode());
  assert.equal(state.groups.counters.hasQueueRules, restarted.groups.counters.hasQueueRules);
});

test("without hard links, a split copies the files", async () => {
  const cluster = await withTopic(1);
  const { fs } = cluster.server("a");
  assert.equal(await hasHardLinks(fs), true);
  fs.failNext({ op: "link", times: ALWAYS }, "EPERM");
  assert.equal(await hasHardLinks(fs), false);
  await cluster.run(split(cluster.node("a"), 2));
  await checkSplit(cluster, 2);
});

test("a partition that has lost its checkpoint after a split is not served, and does not harm the other", async () => {
  for (const lost of [0, 1]) {
    const cluster = await withTopic(1);
    await cluster.run(split(cluster.node("a"), 2));
    await checkSplit(cluster, 2);
    const server = cluster.server("a");
    const { id = 0 } = replicaOf(server, lost)?.entry ?? {};
    await cluster.stop("a");
    await server.fs.remove(`topics/${id}/checkpoint`);
    const before = namesOf(server, /\.log$/).map((name) => server.fs.dump().get(name));
    assert.match((await damageIn(server.fs)).join(), /which records a split has left/);
    const node = await cluster.start("a", OPTIONS);
    assert.match(`${node.work.replicas.damage(id)}`, /which records a split has left/);
    assert.ok(replicaOf(server, 1 - lost));
    assert.deepEqual(
      namesOf(server, /\.log$/).map((name) => server.fs.dump().get(name)),
      before,
    );
  }
});

test("a parent that replays its whole journal does not truncate the files of its child", async () => {
  const cluster = await withTopic(1);
  const server = cluster.server("a");
  const { journal } = server.node.work;
  journal.setCheckpoint = () => {};
  await cluster.run(split(server.node, 2));
  await cluster.until(() => replicaOf(server, 1) !== undefined);
  const [parent, child] = [0, 1].map((one) => replicaOf(server, one)?.entry.id);
  cluster.kill("a");
  await server.fs.remove(`topics/${parent}/checkpoint`);
  const path = `topics/${child}/${"0".repeat(20)}.log`;
  const size = server.fs.sizes().get(path);
  let least = size ?? assert.fail();
  server.fs.onStep(() => {
    least = Math.min(least, server.fs.sizes().get(path) ?? 0);
  });
  await cluster.start("a", OPTIONS);
  server.fs.onStep(undefined);
  assert.equal(least, size);
  assert.ok(server.lines.some((line) => /recovering it entirely from the journal/.test(line)));
  await checkSplit(cluster, 2);
});
