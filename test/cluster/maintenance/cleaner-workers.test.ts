import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { KIB, MIB } from "../../../src/base/units.ts";
import { waitFor } from "../../../src/base/wait.ts";
import type { TopicSettings } from "../../../src/topics/definitions/settings.ts";
import { ErasedJobs } from "../../../src/topics/jobs/erased-jobs.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { readToEnd } from "../../support/topic-reads.ts";
import { toBody } from "../../topics/cleanup/mirror.ts";

// Goal: the workers serve every partition promptly, and ask for no more disk space and work than an erasure needs.

const HOUR_MS = 3_600_000;
const ERASING: TopicSettings = { eraseDeletedKeys: 1, compactionMaxLagMs: 2_000 };

async function start(t: TestContext, names: readonly string[], settings: object = {}) {
  const options = { settings: { retentionIntervalMs: 1_000, ...settings } };
  const cluster = names.length === 3 ? await Several.three(1, options) : new Several();
  t.after(() => cluster.closeAll());
  if (names.length === 1) await cluster.start("a", options);
  const replicaOf = (topic: string, name = "a") => {
    const replica = cluster.node(name).work.replicas.get(cluster.topicId(topic));
    assert.ok(replica);
    return replica;
  };
  const append = async (topic: string, key: string, value?: string) => {
    const handle = (await cluster.leads(topic)).node.topics.topic(topic);
    await cluster.run(handle.produce({ records: [toBody({ key, value })] }));
  };
  /** Deletes the key, and logs its erasure as the leader would. */
  const erase = async (topic: string, key: string) => {
    await append(topic, key);
    const { machine, raft } = replicaOf(topic, (await cluster.leads(topic)).name);
    await cluster.run(
      raft.propose({ kind: "erase-keys", endOffset: machine.state.nextOffset }, { bytes: 0 }),
    );
  };
  const isStored = (topic: string, text: string, name = "a") => {
    const files = cluster.server(name).fs.dump();
    const bytesOf = (path: string) => Buffer.from(files.get(path) ?? []);
    return cluster.files(name, topic).some((path) => bytesOf(path).includes(text));
  };
  return { cluster, replicaOf, append, erase, isStored };
}

test("partitions that always have work do not keep the workers", async (t) => {
  const { cluster, replicaOf, append, erase, isStored } = await start(t, ["a"]);
  const busy = ["one", "two", "three", "four"];
  for (const topic of [...busy, "orders"]) await cluster.create(topic, ERASING);
  await append("orders", "ann", "secret");
  let isBusy = true;
  for (const topic of busy) {
    const begin = async () => {
      await waitFor(cluster.clock, 500);
      return { end: 0 };
    };
    Object.defineProperties(replicaOf(topic).machine.keyEraser, {
      isDue: { get: () => isBusy },
      begin: { value: begin },
    });
  }
  await cluster.clock.advance(2_000);
  await erase("orders", "ann");
  await cluster.clock.advance(4_000);
  isBusy = false;
  assert.equal(isStored("orders", "secret"), false);
  await cluster.clock.advance(1_000);
});

test("a small erasure begins at once, also in a topic that no free worker may scan", async (t) => {
  const settings = { retentionIntervalMs: HOUR_MS, compactionKeyBytesMax: 4 * KIB };
  const { cluster, replicaOf, append, erase, isStored } = await start(t, ["a"], settings);
  const done = Promise.withResolvers<undefined>();
  for (const topic of ["one", "two", "orders"]) await cluster.create(topic, ERASING);
  await cluster.clock.advance(1_000);
  for (const topic of ["one", "two"]) {
    t.mock.method(replicaOf(topic).machine.keyEraser, "begin", () => done.promise);
    await erase(topic, "bob");
  }
  await append("orders", "ann", "secret");
  await append("orders", "bob", "-".repeat(200 * KIB));
  await erase("orders", "ann");
  await cluster.clock.advance(1_000);
  done.resolve(undefined);
  assert.equal(isStored("orders", "secret"), false);
});

test("continuous erasures share their checkpoints if those are large, unless a caller waits", async (t) => {
  const { cluster, replicaOf, append, erase, isStored } = await start(t, ["a"]);
  await cluster.create("t", { eraseDeletedKeys: 1 });
  const replica = replicaOf("t");
  Object.defineProperty(replica.machine, "stateBytes", { get: () => MIB, set() {} });
  const begin = t.mock.method(replica.machine.keyEraser, "begin");
  const eraseOne = async () => {
    await append("t", "ann", "secret");
    await erase("t", "ann");
    await cluster.clock.advance(1_000);
  };
  for (let count = 0; count < 10; count += 1) await eraseOne();
  assert.deepEqual([begin.mock.callCount(), isStored("t", "secret")], [1, true]);
  await cluster.clock.advance(10_000);
  assert.deepEqual([begin.mock.callCount(), isStored("t", "secret")], [2, false]);

  await eraseOne();
  const { entry, machine, raft } = replica;
  const wanted = { endOffset: machine.state.nextOffset, index: raft.appliedIndex };
  const { purge } = cluster.node("a").work;
  purge.finish({ ...wanted, partitionId: entry.id, replicaId: entry.replicaId });
  await cluster.clock.advance(1_000);
  assert.equal(isStored("t", "secret"), false);
});

test("an erasure counts as finished although later ones keep the search of the dead letters busy", async (t) => {
  const { cluster, replicaOf, erase } = await start(t, ["a", "b", "c"]);
  await cluster.create("t", ERASING);
  await cluster.until(() => cluster.isReplicated("t"));
  await cluster.lead("t", "a");
  // A search of more than 1,000 dead letters takes several rounds.
  const begun = new Set<object>();
  t.mock.method(ErasedJobs.prototype, "cancelSome", async (point: object) => {
    const isFinished = begun.has(point);
    begun.add(point);
    return isFinished;
  });
  for (let count = 0; count < 16; count += 1) {
    await erase("t", "ann");
    await cluster.clock.advance(500);
  }
  const { keyErasure } = cluster.node("a").work.retention;
  assert.deepEqual(keyErasure.unfinishedIds(replicaOf("t"), 1), []);
});

test("a nearly full disk frees the segments whose records are erased", async (t) => {
  const { cluster, replicaOf, append, erase } = await start(t, ["a"]);
  await cluster.create("files", { ...ERASING, maxSegmentBytes: MIB });
  await append("files", "kept", "small");
  for (let count = 0; count < 8; count += 1) await append("files", "old", "-".repeat(300 * KIB));
  const { machine, checkpointer } = replicaOf("files");
  await cluster.run(checkpointer.checkpoint());
  const { fs } = cluster.server("a");
  await append("files", "old");
  fs.setCapacity(fs.usedBytes + 256 * KIB);
  await erase("files", "other");
  await cluster.clock.advance(3_000);
  assert.ok(machine.status.diskBytes < 64 * KIB, `${machine.status.diskBytes} bytes`);
});

test("an erasure gets a part of the reserve on disks without any free bytes", async (t) => {
  const names = ["a", "b", "c"];
  const { cluster, append, isStored } = await start(t, names, {
    journalFileBytes: MIB,
    journalBytesMax: 64 * MIB,
  });
  await cluster.create("files", { ...ERASING, compactionMaxLagMs: 20_000, maxSegmentBytes: MIB });
  await cluster.until(() => cluster.isReplicated("files"));
  for (let count = 0; count < 8; count += 1) {
    await append("files", "old", "secret".padEnd(300 * KIB));
  }
  await append("files", "old");
  const disks = names.map((name) => cluster.server(name).fs);
  for (const fs of disks) fs.setCapacity(64 * MIB);
  await cluster.clock.advance(5_000);
  for (const fs of disks) fs.setCapacity(fs.usedBytes);
  await cluster.clock.advance(15_000);
  assert.deepEqual(
    names.filter((name) => isStored("files", "secret", name)),
    [],
  );
  const journals = disks
    .flatMap((fs) => [...fs.dump()])
    .filter(([, bytes]) => Buffer.from(bytes).includes("secret"));
  assert.deepEqual(
    journals.map(([path]) => path),
    [],
  );
});

test("dead bytes count towards the size limit, and are freed before they displace many records", async (t) => {
  const { cluster, replicaOf, append, erase } = await start(t, ["a"]);
  const retentionBytes = 8 * MIB;
  await cluster.create("t", { ...ERASING, retentionBytes });
  const { machine } = replicaOf("t");
  const value = "-".repeat(64 * KIB);
  for (let round = 0; round < 22; round += 1) {
    for (let count = 0; count < 16; count += 1)
      await append("t", count % 3 ? "kept" : "gone", value);
    await erase("t", "gone");
    await cluster.clock.advance(3_000);
    const { diskBytes } = machine.status;
    assert.ok(diskBytes <= (retentionBytes * 9) / 8 + 2 * value.length, `${diskBytes} bytes`);
  }
  const { firstOffset } = machine.status;
  const limits = { recordsMax: 100, bytesMax: MIB };
  const kept = await cluster.run(
    readToEnd(cluster.node("a").topics.topic("t"), firstOffset, limits),
  );
  const keptBytes = kept.reduce((sum, { body }) => sum + body.length, 0);
  assert.ok(firstOffset > 0 && keptBytes > (retentionBytes * 7) / 8, `${keptBytes} bytes`);
});

test("a postponed compaction reports the space that it has compared", async (t) => {
  const { cluster, replicaOf, append } = await start(t, ["a"]);
  await cluster.create("files", { compaction: 1, conflictWindowRecords: 1, maxSegmentBytes: MIB });
  for (const key of ["ann", "ann", "bob", "cy"]) await append("files", key, "-".repeat(100 * KIB));
  const { machine, handle } = replicaOf("files");
  const { fs } = cluster.server("a");
  await cluster.run(handle.compact({ endOffset: 3, cleanOffset: 0, removedTombstonesEnd: 0 }));
  let freeBytes = 100 * KIB;
  t.mock.method(fs, "space", async () => ({ freeBytes, totalBytes: 100 * MIB }));
  const warn = t.mock.method(cluster.node("a").work.logger, "warn");
  await cluster.clock.advance(2_000);
  const text = warn.mock.calls.map((call) => `${call.arguments[2]}`).join();
  const neededBytes = Number(/102400 bytes free, but (\d+) are needed/.exec(text)?.[1]);
  freeBytes = neededBytes - 1;
  await cluster.clock.advance(2_000);
  assert.equal(machine.isCompacting, true);
  freeBytes = neededBytes;
  await cluster.clock.advance(2_000);
  assert.equal(machine.isCompacting, false);
});

for (const isErasedAtPeers of [true, false]) {
  test(`a repair repeats the erasure only if its peer is behind (${isErasedAtPeers ? "it is not" : "it is"})`, async (t) => {
    const { cluster, replicaOf, append, erase, isStored } = await start(t, ["a", "b", "c"]);
    await cluster.create("t", ERASING);
    await cluster.until(() => cluster.isReplicated("t"));
    await cluster.lead("t", "b");
    if (!isErasedAtPeers)
      for (const name of ["b", "c"])
        t.mock.method(replicaOf("t", name).machine.keyEraser, "begin", async () => undefined);
    await append("t", "ann", "secret");
    await append("t", "bob", "kept");
    await erase("t", "ann");
    await cluster.clock.advance(2_000);
    const { machine } = replicaOf("t");
    const begin = t.mock.method(machine.keyEraser, "begin");
    const [path = ""] = cluster.files("a", "t").filter((one) => one.endsWith(".log"));
    await cluster.damage("a", path, 14, 4);
    assert.equal(await cluster.run(machine.repair(0)), true);
    await cluster.clock.advance(2_000);
    assert.equal(begin.mock.callCount(), isErasedAtPeers ? 0 : 1);
    assert.deepEqual([isStored("t", "secret", "a"), isStored("t", "kept", "a")], [false, true]);
  });
}
