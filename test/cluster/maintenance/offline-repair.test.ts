// @tiers ci

import assert from "node:assert/strict";
import { test } from "node:test";
import { emptyBlock } from "../../../src/archive/format/slices.ts";
import { SILENT_LOGGER } from "../../../src/base/environment.ts";
import { repairDirectory } from "../../../src/cli/commands/log-verify.ts";
import { readStoppedServer } from "../../../src/cluster/backup/stopped-server.ts";
import { SparseWriter } from "../../../src/storage/sparse-writer.ts";
import type { TopicSettings } from "../../../src/topics/definitions/settings.ts";
import { PartitionState } from "../../../src/topics/state/partition-state.ts";
import { SeededRandom } from "../../support/prng.ts";
import { testCore } from "../../support/raft-core.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { readToEnd } from "../../support/topic-reads.ts";
import { toBody, toText } from "../../topics/cleanup/mirror.ts";

const OPTIONS = {
  settings: { recentBytesMax: 0, topicRecentBytesMax: 0, retentionIntervalMs: 1_000 },
};
const ALL = ["a", "b", "c"];

const FORMS = {
  plain: {},
  compacted: { compaction: 1, compactionMaxLagMs: 1_000, conflictWindowRecords: 1 },
  compressed: { compression: 1 },
} satisfies Record<string, TopicSettings>;

type Damage = (cluster: Several, name: string, path: string) => Promise<void>;

const flipAt =
  (position: number): Damage =>
  (cluster, name, path) =>
    cluster.damage(name, path, position);

const DAMAGES = {
  corrupt: flipAt(150),
  async truncated(cluster, name, path) {
    const file = await cluster.server(name).fs.open(path, { mode: "write" });
    await file.truncate(150);
    await file.close();
  },
  deleted: (cluster, name, path) => cluster.server(name).fs.remove(path),
} satisfies Record<string, Damage>;

async function filled(settings: TopicSettings, names = ALL) {
  const cluster = new Several();
  await start(cluster, ...names);
  await cluster.until(() => cluster.isReplicated("_cluster", names.length));
  await cluster.create("t", { ...settings, maxSegmentBytes: 65_536 });
  const { node } = await cluster.leads("t");
  for (let at = 0; at < 40; at += 1) {
    const record = { key: at % 4 === 3 ? "hot" : `key ${at}`, value: `${at}`.repeat(60) };
    await cluster.run(node.topics.topic("t").produce({ records: [toBody(record)] }));
  }
  await cluster.clock.advance(10_000);
  const [path = ""] = cluster
    .files("a", "t")
    .filter((file) => file.endsWith(".log"))
    .sort();
  assert.equal(/\.\d+\.log$/.test(path), settings !== FORMS.plain, `${path} has the wrong form`);
  return { cluster, written: await read(cluster, "a") };
}

async function start(cluster: Several, ...names: string[]): Promise<void> {
  await cluster.run(Promise.all(names.map((name) => cluster.begin(name, OPTIONS))));
}

async function read(cluster: Several, name: string): Promise<string[]> {
  const topic = cluster.node(name).topics.topic("t");
  const records = await cluster.run(readToEnd(topic, 0, { recordsMax: 100, bytesMax: 65_536 }));
  return records.map(({ offset, body }) => `${offset} ${toText(body)}`);
}

function firstStore(cluster: Several, name: string): string {
  return (
    cluster
      .files(name, "t")
      .filter((file) => file.endsWith(".log"))
      .sort()[0] ?? ""
  );
}

/** Stops the server, damages its first segment, and runs `log repair --quarantine`. */
async function quarantine(cluster: Several, name: string, damage: Damage): Promise<void> {
  const path = firstStore(cluster, name);
  await cluster.stop(name);
  await damage(cluster, name, path);
  const directory = { fs: cluster.server(name).fs, name, kind: "data" } as const;
  let report = "";
  for await (const { done } of repairDirectory(directory, true)) report += done;
  assert.match(report, /quarantined|are lost/);
}

/** Leaves what versions before 0.12.0 left. */
async function removeMarkers(cluster: Several, name: string): Promise<void> {
  const { fs } = cluster.server(name);
  for (const path of fs.sizes().keys()) if (path.includes(".quarantined-")) await fs.remove(path);
}

/** Reads a replica while no peer can help. */
function readAlone(cluster: Several, name: string): Promise<string[]> {
  for (const other of ALL) if (other !== name) cluster.kill(other);
  return read(cluster, name);
}

for (const [form, settings] of Object.entries(FORMS)) {
  for (const [how, damage] of Object.entries(DAMAGES)) {
    test(`the first read after the offline repair of a ${how} ${form} segment gets all records`, async () => {
      const { cluster, written } = await filled(settings);
      await quarantine(cluster, "c", damage);
      await start(cluster, "c");
      assert.deepEqual(await read(cluster, "c"), written);
      cluster.cutPower("c");
      await start(cluster, "c");
      assert.deepEqual(await read(cluster, "c"), written);
    });
  }

  test(`a hole that an older version left in a ${form} segment is repaired without a read`, async () => {
    const { cluster, written } = await filled(settings);
    await quarantine(cluster, "c", DAMAGES.corrupt);
    await removeMarkers(cluster, "c");
    await start(cluster, "c");
    await cluster.clock.advance(5_000);
    assert.deepEqual(await readAlone(cluster, "c"), written);
  });

  test(`a hole in a ${form} segment is neither read nor copied while the last replica with its records is down`, async () => {
    const { cluster, written } = await filled(settings);
    await cluster.stop("a");
    await quarantine(cluster, "b", DAMAGES.corrupt);
    await quarantine(cluster, "c", DAMAGES.corrupt);
    await start(cluster, "b", "c");
    await cluster.clock.advance(40_000);
    for (const name of ["b", "c"])
      await assert.rejects(read(cluster, name), {
        reason: "STORE_CORRUPT",
        message: /quarantined/,
      });
    await start(cluster, "a");
    await cluster.clock.advance(15_000);
    for (const name of ALL) assert.deepEqual(await read(cluster, name), written);
  });

  test(`a ${form} topic is usable after all replicas have quarantined the same records`, async () => {
    const { cluster, written } = await filled(settings);
    for (const name of ALL) await quarantine(cluster, name, DAMAGES.corrupt);
    await start(cluster, ...ALL);
    await cluster.clock.advance(15_000);
    const left = await read(cluster, "a");
    assert(left.length < written.length && left.every((record) => written.includes(record)));
    assert.deepEqual(left.slice(-15), written.slice(-15));
    assert.deepEqual(await read(cluster, "b"), left);
    assert.deepEqual(await readAlone(cluster, "c"), left);
  });

  test(`a single server skips its quarantined ${form} records, also after others have joined`, async () => {
    const { cluster, written } = await filled(settings, ["a"]);
    await quarantine(cluster, "a", DAMAGES.corrupt);
    await start(cluster, "a");
    const left = await read(cluster, "a");
    assert(left.length < written.length);
    await start(cluster, "b", "c");
    await cluster.until(() => cluster.isReplicated("t"));
    await cluster.stop("a");
    await start(cluster, "a");
    assert.deepEqual(await readAlone(cluster, "a"), left);
  });
}

test("a backup of a stopped member names the quarantined records that it lacks", async () => {
  const { cluster } = await filled(FORMS.plain);
  await quarantine(cluster, "c", DAMAGES.corrupt);
  const options = {
    fs: cluster.server("c").fs,
    clock: cluster.clock,
    random: new SeededRandom(1),
    logger: SILENT_LOGGER,
    identity: { bootId: "boot 1", pid: 1, startTime: "1" },
    isAlive: () => false,
    core: testCore(),
  };
  const reading = readStoppedServer(options, async ({ topics }) => {
    const topic = topics.find(({ name }) => name === "t");
    assert(topic !== undefined && "source" in topic);
    await topic.source.read(1, 40);
    return topic.quarantined;
  });
  assert.deepEqual(await cluster.run(reading), [{ first: 1, end: 2 }]);
});

test("a corrupt batch on a single server hides only the keys that may be in it", async () => {
  const { cluster } = await filled(FORMS.compressed, ["a"]);
  await cluster.stop("a");
  await start(cluster, "a");
  await DAMAGES.corrupt(cluster, "a", firstStore(cluster, "a"));
  const latest = async (key: string) => {
    const records = cluster.node("a").topics.topic("t").ofKey(new TextEncoder().encode(key));
    return (await cluster.run(records.readBack(40, { recordsMax: 1, bytesMax: 1_000 }))).offsets[0];
  };
  assert.equal(await latest("key 16"), 16);
  await assert.rejects(latest("key 14"), { reason: "STORE_CORRUPT" });
});

test("of overlapping holes, only the records that no replica has are lost", async () => {
  const { cluster, written } = await filled(FORMS.plain);
  await quarantine(cluster, "a", DAMAGES.deleted);
  await quarantine(cluster, "b", DAMAGES.truncated);
  await quarantine(cluster, "c", DAMAGES.corrupt);
  await start(cluster, ...ALL);
  await cluster.clock.advance(15_000);
  for (const name of ALL) assert.deepEqual(await read(cluster, name), written.toSpliced(1, 1));
});

test("new replicas that wait for a corrupt record finish their copies after it is quarantined", async () => {
  const { cluster, written } = await filled(FORMS.plain, ["a"]);
  await cluster.stop("a");
  await start(cluster, "a");
  await DAMAGES.corrupt(cluster, "a", firstStore(cluster, "a"));
  await start(cluster, "b", "c");
  await cluster.clock.advance(15_000);
  assert.match(cluster.replicas("t").join(), /learner/);
  await quarantine(cluster, "a", async () => {});
  await start(cluster, "a");
  await cluster.until(() => cluster.isReplicated("t"), 120_000);
  for (const name of ALL) assert.deepEqual(await read(cluster, name), written.toSpliced(1, 1));
});

test("corrupt records are not repaired with a hole that an older version left in a peer", async () => {
  const { cluster, written } = await filled(FORMS.plain);
  await quarantine(cluster, "a", DAMAGES.deleted);
  await removeMarkers(cluster, "a");
  await start(cluster, "a");
  await cluster.stop("b");
  await DAMAGES.corrupt(cluster, "c", firstStore(cluster, "c"));
  await assert.rejects(read(cluster, "c"), { reason: "STORE_CORRUPT" });
  await start(cluster, "b");
  await cluster.clock.advance(15_000);
  assert.deepEqual(await read(cluster, "c"), written);
});

test("the scrubber repairs an older version's hole of which no file tells, and its keys are found again", async () => {
  const { cluster, written } = await filled(FORMS.compressed);
  await quarantine(cluster, "c", DAMAGES.deleted);
  await removeMarkers(cluster, "c");
  await start(cluster, "c");
  const keyed = cluster.node("c").topics.topic("t").ofKey(new TextEncoder().encode("key 1"));
  const found = async () =>
    (await cluster.run(keyed.readBack(40, { recordsMax: 1, bytesMax: 1_000 }))).count;
  assert.equal(await found(), 0);
  await cluster.clock.advance(11 * 60_000);
  assert.equal(await found(), 1);
  assert.deepEqual(await readAlone(cluster, "c"), written);
});

test("the scrubber repairs an older version's hole that compression has put inside a batch", async () => {
  const { cluster, written } = await filled(FORMS.plain);
  await quarantine(cluster, "c", DAMAGES.corrupt);
  const { fs } = cluster.server("c");
  for (const path of fs.sizes().keys()) if (path.includes(".log.")) await fs.remove(path);
  await start(cluster, "c");
  await cluster.run((await cluster.leads("t")).node.topics.update("t", FORMS.compressed, []));
  await cluster.until(() => firstStore(cluster, "c").endsWith(".1.log"));
  assert.deepEqual(await read(cluster, "c"), written.toSpliced(1, 1));
  await cluster.clock.advance(11 * 60_000);
  assert.deepEqual(await readAlone(cluster, "c"), written);
});

test("a repair fetches removed records as a run, so its work does not grow with their number", async (t) => {
  const cluster = new Several();
  t.after(() => cluster.closeAll());
  await start(cluster, ...ALL);
  await cluster.until(() => cluster.isReplicated("_cluster"));
  await cluster.create("t", { ...FORMS.compacted, maxSegmentBytes: 65_536 });
  const records = Array.from({ length: 500 }, () => toBody({ key: "hot", value: "v" }));
  await cluster.run((await cluster.leads("t")).node.topics.topic("t").produce({ records }));
  await cluster.clock.advance(10_000);
  const written = await read(cluster, "a");
  await quarantine(cluster, "c", flipAt(10));
  const { mock } = t.mock.method(SparseWriter.prototype, "write");
  await start(cluster, "c");
  assert.deepEqual(await read(cluster, "c"), written);
  const frameCount = mock.calls.reduce((sum, call) => sum + call.arguments[0].ends.length, 0);
  assert.ok(frameCount > 0 && frameCount < 10, `${frameCount}`);
});

test("a corrupt run that a restore has written without an append time can be quarantined", async (t) => {
  const cluster = new Several();
  t.after(() => cluster.closeAll());
  await start(cluster, "a");
  const { topics } = cluster.node("a");
  const state = PartitionState.empty({}).encode();
  const end = { endOffset: 500, keepsRecords: false, state };
  await cluster.run(topics.backups.begin("t", state, 0, {}));
  await cluster.run(topics.backups.restore("t", 0, "s", emptyBlock(0, end.endOffset), {}));
  await cluster.run(topics.backups.end("t", 0, "s", end, {}));
  await cluster.run(topics.topic("t").produce({ records: [toBody({ key: "k", value: "v" })] }));
  await cluster.clock.advance(1_000);
  const written = await read(cluster, "a");
  await quarantine(cluster, "a", flipAt(10));
  await start(cluster, "a");
  assert.deepEqual(await read(cluster, "a"), written);
});
