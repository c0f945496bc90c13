// @tiers ci

import assert from "node:assert/strict";
import { test } from "node:test";
import { hasReason } from "../../../src/base/errors.ts";
import { verifyDirectory } from "../../../src/cli/offline/verify-directory.ts";
import { checkFrame } from "../../../src/storage/frame.ts";
import { Log } from "../../../src/storage/log.ts";
import { settle } from "../../../src/testing/sim-clock.ts";
import { SimFileSystem } from "../../../src/testing/sim-file-system.ts";
import { GOOD_LINK } from "../../../src/testing/sim-network.ts";
import { integerFrom, makeRandom, seedsFromEnv } from "../../support/prng.ts";
import { type Server, Several } from "../../support/simulated/cluster.ts";
import { readAll, startNode, texts } from "../../support/simulated/node.ts";
import { startOn } from "../../support/simulated/stopped-node.ts";

// What was acknowledged is synced in the journal. When its end is damaged, cut or deleted, nothing in the journal says so:
// it looks like one that ended there. The topic's own files have the records still.

const COUNT = 40;
const WANTED = Array.from({ length: COUNT }, (_, n) => `record ${n}`);
/** No checkpoint comes in between: all is in the journal. */
const SETTINGS = { checkpointBytes: 2 ** 30, journalBytesMax: 2 ** 30 };

type Files = Map<string, Uint8Array>;

/** What can happen to the newest journal file in which something is. */
const DAMAGES: Readonly<Record<string, (files: Files, path: string, end: number) => void>> = {
  deleted: (files, path) => files.delete(path),
  cut: (files, path, end) => files.set(path, bytesOf(files, path).slice(0, Math.floor(end / 2))),
  "damaged in its last flush": (files, path, end) => {
    const bytes = bytesOf(files, path).slice();
    for (let at = end - 3; at < end; at += 1) bytes[at] = (bytes[at] ?? 0) ^ 0xff;
    files.set(path, bytes);
  },
};

function bytesOf(files: Files, path: string): Uint8Array {
  return files.get(path) ?? assert.fail(`no ${path}`);
}

function harmJournal(files: Files, what: string): void {
  const paths = [...files.keys()].filter((path) => path.endsWith(".wal")).sort();
  for (const path of paths.reverse()) {
    const end = bytesOf(files, path).findLastIndex((byte) => byte !== 0) + 1;
    if (end > 4096) {
      DAMAGES[what]?.(files, path, end);
      return;
    }
    // Made ahead: it only has a head.
    files.delete(path);
  }
  assert.fail("the journal is empty");
}

function topicFiles(files: Files): Files {
  return new Map([...files].filter(([path]) => path.startsWith("topics/1/")));
}

/** What a server alone leaves that was killed. */
async function killedAlone(): Promise<Files> {
  const { node, fs } = await startNode({ settings: SETTINGS });
  for (const text of WANTED) await node.topics.topic("default").produce({ records: texts(text) });
  await settle();
  return fs.reopen().dump();
}

/** As `proglog log verify` says it. */
async function damageIn(files: Files): Promise<string[]> {
  const fs = SimFileSystem.fromDump(makeRandom(1), files);
  const counts = { segments: 0, records: 0, bytes: 0 };
  const found: string[] = [];
  for await (const { severity, what } of verifyDirectory({ fs, name: "", kind: "data" }, counts)) {
    if (severity === "damage") found.push(what);
  }
  return found;
}

for (const what of Object.keys(DAMAGES)) {
  test(`a journal whose end is ${what} is reported, and no record is cut off`, async () => {
    const files = await killedAlone();
    harmJournal(files, what);
    const [found, ...others] = await damageIn(files);
    assert.deepEqual(others, []);
    assert.match(
      found ?? "",
      /ends at entry \d+ of topic 1, but the topic has records up to entry 42/,
    );
    const wanted = topicFiles(files);
    let left = files;
    // A clean stop in between changes nothing.
    for (let start = 0; start < 2; start += 1) {
      const { node, disk } = await startOn(left);
      assert.throws(
        () => node.topics.topic("default"),
        (error) =>
          hasReason(error, "STORE_CORRUPT") &&
          /records extend to entry 42, but the journal ends at entry \d+, .*log import DATA-DIR\/topics\/1 /.test(
            error.message,
          ),
      );
      await node.topics.create(`other-${start}`, {});
      await node.close();
      left = disk.dump();
      assert.deepEqual(topicFiles(left), wanted);
    }
    const fs = SimFileSystem.fromDump(makeRandom(1), left);
    const log = await Log.openReadOnly({ fs, dir: "topics/1", check: checkFrame });
    assert.equal(log.nextOffset, COUNT);
    await log.close();
  });
}

for (const what of ["cut", "damaged in its last flush"]) {
  test(`a journal whose end is ${what} cuts no record off when the topic's checkpoint is lost too`, async () => {
    const files = await killedAlone();
    harmJournal(files, what);
    assert.ok(files.delete("topics/1/checkpoint"));
    const wanted = topicFiles(files);
    const { node, disk } = await startOn(files);
    assert.throws(
      () => node.topics.topic("default"),
      (error) => hasReason(error, "STORE_CORRUPT") && /extend to entry 42, but/.test(error.message),
    );
    await node.close();
    assert.deepEqual(topicFiles(disk.dump()), wanted);
  });
}

test("a server that was killed has its records, and nothing is damaged", async () => {
  const files = await killedAlone();
  assert.deepEqual(await damageIn(files), []);
  const { node, messages } = await startOn(files);
  assert.deepEqual(await readAll(node, "default"), WANTED);
  assert.deepEqual(messages, []);
  await node.close();
});

test("a journal that was written without syncs may end before the records", async () => {
  const { node, fs } = await startNode({ settings: { ...SETTINGS, sync: "none" } });
  for (const text of WANTED) await node.topics.topic("default").produce({ records: texts(text) });
  await settle();
  const files = fs.reopen().dump();
  harmJournal(files, "cut");
  assert.ok(files.has("unsynced.json"));
  // As a version leaves it that does not note how it wrote.
  for (const isNoted of [true, false]) {
    if (!isNoted) assert.ok(files.delete("unsynced.json"));
    const again = await startOn(files);
    const found = await readAll(again.node, "default");
    assert.ok(found.length < COUNT);
    assert.deepEqual(found, WANTED.slice(0, found.length));
    await again.node.close();
  }
});

function damageDisk(server: Server, what: string): void {
  const files = server.fs.dump();
  harmJournal(files, what);
  server.fs = SimFileSystem.fromDump(makeRandom(5), files);
}

for (const what of Object.keys(DAMAGES)) {
  const name = `one of three whose journal's end is ${what} does not vote for less, and is replaced`;
  test(name, { timeout: 120_000 }, async () => {
    const options = { settings: SETTINGS };
    const cluster = await Several.three(9, options);
    const leader = await cluster.leads("default");
    const [witness, behind] = cluster.running().filter((server) => server !== leader);
    assert.ok(witness !== undefined && behind !== undefined);
    for (const { name } of [leader, witness]) {
      cluster.network.cut(name, behind.name);
      cluster.network.cut(behind.name, name);
    }
    for (const text of WANTED) await cluster.append("default", text);
    const ends = () => {
      return cluster.running().map(({ node }) => node.topics.topic("default").status().nextOffset);
    };
    await cluster.until(() => ends().filter((end) => end === COUNT).length === 2);
    for (const { name } of [witness, leader]) cluster.kill(name);
    damageDisk(witness, what);
    cluster.network.heal();
    await cluster.start(witness.name, options);
    await cluster.clock.advance(20_000);
    assert.equal(cluster.leader("default"), undefined, "only the server that is down has all");
    await cluster.start(leader.name, options);
    await cluster.until(() => {
      const isServed = cluster.running().every(({ name }) => cluster.serves(name, "default"));
      return isServed && cluster.isReplicated("default") && ends().every((end) => end === COUNT);
    });
    for (const { name, node, failures } of cluster.running()) {
      assert.deepEqual(await cluster.run(readAll(node, "default")), WANTED, name);
      assert.deepEqual(failures, [], name);
    }
    await cluster.closeAll();
  });
}

// What is copied from a peer is ahead of the journal, wherever the receiver is stopped and whatever of it a power cut
// leaves: none of that is damage.
for (const seed of seedsFromEnv(3).slice(-1)) {
  const name = `a copy that is stopped again and again is never taken for a damaged journal (seed ${seed})`;
  test(name, { timeout: 120_000 }, async () => {
    const random = makeRandom(seed);
    const cluster = await Several.three(seed);
    await cluster.create("events", { maxSegmentBytes: 4096 });
    const write = async (count: number) => {
      const records = texts(...Array.from({ length: count }, (_, n) => `${n}`.padEnd(400, ".")));
      const { node } = await cluster.leads("events");
      await cluster.run(node.topics.topic("events").produce({ records }));
    };
    cluster.kill("c");
    for (let batch = 0; batch < 30; batch += 1) await write(10);
    for (const from of ["a", "b"]) {
      cluster.network.setLink(from, "c", { ...GOOD_LINK, bytesPerMs: 24 });
    }
    for (let life = 0; life < 15; life += 1) {
      cluster.begin("c").catch(() => {});
      await cluster.clock.advance(integerFrom(random, 1, random() < 0.5 ? 60 : 1_500));
      if (random() < 0.3) await write(10);
      if (random() < 0.15) {
        const { node } = await cluster.leads("events");
        const topic = node.topics.topic("events");
        await cluster.run(topic.trim(topic.status().nextOffset - integerFrom(random, 0, 40)));
      }
      if (random() < 0.7) cluster.cutPower("c");
      else cluster.kill("c");
    }
    await cluster.start("c");
    const ends = () =>
      ["a", "c"].map((name) =>
        cluster.serves(name, "events")
          ? cluster.node(name).topics.topic("events").status().nextOffset
          : -1,
      );
    await cluster.until(() => ends()[0] === ends()[1]);
    const said = cluster.server("c").lines.filter((line) => /journal ends at entry/.test(line));
    assert.deepEqual(said, []);
    await cluster.closeAll();
  });
}
