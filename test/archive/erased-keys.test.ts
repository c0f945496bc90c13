import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { restoreTopic } from "../../src/archive/restore.ts";
import { backUpTopic } from "../../src/archive/upload.ts";
import { DAY_MS, toPosition } from "../../src/base/units.ts";
import { readStoppedServer } from "../../src/cluster/backup/stopped-server.ts";
import type { Node } from "../../src/cluster/node.ts";
import { REDO_NAME } from "../../src/storage/layout.ts";
import { Segment } from "../../src/storage/segment.ts";
import type { TopicSettings } from "../../src/topics/definitions/settings.ts";
import { KeyEraser } from "../../src/topics/erasure/key-eraser.ts";
import { readOnly } from "../support/read-only.ts";
import { nodeOptions, startNode } from "../support/simulated/node.ts";
import { readToEnd } from "../support/topic-reads.ts";
import { toBody, toText } from "../topics/cleanup/mirror.ts";
import { start } from "./backed-up-topic.ts";
import { restoreAll, targetOf } from "./local-topics.ts";
import { MemoryStore } from "./memory-store.ts";

// Goal: archives follow the erasure of deleted keys, and no restore returns a record that had been erased by its time.
// The restores undo later deletions, which `restoring/later-deletions.test.ts` covers.

const LAG_MS = 4_000;
const ERASING: TopicSettings = { eraseDeletedKeys: 1, compactionMaxLagMs: LAG_MS };
const SETTINGS = { retentionIntervalMs: 1_000 };

async function textsOf(node: Node, name = "t"): Promise<string[]> {
  const topic = node.topics.topic(name);
  const records = await readToEnd(topic, topic.status().firstOffset, {
    recordsMax: 3,
    bytesMax: 600,
  });
  return records.map(({ body }) => toText(body));
}

function hasSecret(files: Iterable<readonly [string, Uint8Array]>, prefix = ""): boolean {
  return [...files].some(
    ([path, bytes]) => path.startsWith(prefix) && Buffer.from(bytes).includes("secret"),
  );
}

async function startErasing(t: TestContext, settings = ERASING) {
  const tools = await start(t, settings);
  const { clock, store, clusterId, topicId } = tools;
  /** @returns a time after the records, and before anything that follows */
  const append = async (...records: string[]) => {
    for (const one of records) await tools.write(one.split("=")[0] ?? "", one.split("=")[1]);
    await clock.advance(10);
    const timeUs = clock.wallUs();
    await clock.advance(10);
    return timeUs;
  };
  const erase = async () => {
    await clock.advance(LAG_MS);
    return await append();
  };
  /** Restores under another name, and reads before the new server has rewritten anything. */
  const restore = async (untilUs?: number, mayBeInexact = false) => {
    const other = await startNode({ seed: 2, settings: SETTINGS });
    t.after(() => other.node.close());
    const run = () =>
      restoreTopic(store, { clusterId, topicId, name: "copy" }, targetOf(other.node), {
        untilUs,
        mayBeInexact,
        undoesDeletions: true,
      });
    await run();
    return { ...other, run, texts: await textsOf(other.node, "copy") };
  };
  return { ...tools, append, erase, restore };
}

test("a backup stays incremental when the last archived record was erased", async (t) => {
  const { append, backUp, erase, open, verify } = await startErasing(t);
  await append("bob=1", "bob=2", "bob=3", "bob=4");
  const { timeUs } = await backUp();
  for (let round = 0; round < 3; round += 1) {
    await append("ann=secret");
    await backUp();
    await append("ann");
    await erase();
    const { fault } = await backUp();
    assert.equal(fault, undefined);
  }
  const { life, earlier, read } = (await open()).head ?? assert.fail();
  assert.deepEqual([life, earlier, read?.timeUs, (await verify()).damage], [0, [], timeUs, []]);
});

test("erased records expire in the archive, which is uploaded again only once", async (t) => {
  const { append, backUp, erase, leap, reads, store, restore } = await startErasing(t);
  await append("ann=secret", "bob=1", "bob=2", "bob=3");
  const first = await backUp();
  await append("ann");
  await erase();
  const daysOfUploads: number[] = [];
  for (let day = 1; day <= 13; day += 1) {
    leap(DAY_MS);
    await backUp();
    if (reads.includes(0)) daysOfUploads.push(day);
    if (day === 6) assert.ok((await restore(first.timeUs)).texts.includes("ann=secret"));
  }
  assert.deepEqual([daysOfUploads, hasSecret(store.objects)], [[3], false]);
  assert.deepEqual((await restore()).texts, ["bob=1", "bob=2", "bob=3", "ann=deleted"]);
  await assert.rejects(restore(first.timeUs), { reason: "ARCHIVE_INEXACT" });
});

test("a restore to a time between two backups erases what its tombstones had erased", async (t) => {
  const { append, backUp, erase, node, restore } = await startErasing(t, {
    compactionMaxLagMs: LAG_MS,
  });
  await append("ann=secret", "bob=1", "cy=1", "cy");
  const first = await backUp();
  const beforeUs = await append("bob=2");
  // Neither backup has the setting.
  await node.topics.update("t", { eraseDeletedKeys: 1 }, []);
  await append("ann");
  const erasedUs = await erase();
  await node.topics.update("t", { eraseDeletedKeys: 0 }, []);
  await append("bob=3", "bob");
  await backUp();

  const kept = ["bob=1", "cy=deleted", "bob=2", "ann=deleted"];
  const after = await restore(erasedUs);
  assert.deepEqual(after.texts, kept);
  await after.clock.advance(3_000);
  assert.equal(hasSecret(after.fs.dump(), "topics/"), false);
  assert.deepEqual(await textsOf(after.node, "copy"), kept);
  assert.deepEqual((await restore()).texts, [...kept, "bob=3", "bob=deleted"]);
  assert.deepEqual((await restore(beforeUs)).texts, ["ann=secret", ...kept.slice(0, -1)]);
  const original = ["ann=secret", "bob=1", "cy=1", "cy=deleted"];
  assert.deepEqual((await restore(first.timeUs)).texts, original);
});

test("a time whose records were erased before a backup read them is not restored as exact", async (t) => {
  const { append, backUp, erase, restore } = await startErasing(t);
  await append("ann=old");
  await backUp();
  const lostUs = await append("ann=secret", "bob=1");
  await append("bob=2", "ann");
  const erasedUs = await erase();
  await append("bob=3");
  await backUp();
  await assert.rejects(restore(lostUs), { reason: "ARCHIVE_INEXACT", message: /were erased/ });
  assert.deepEqual((await restore(lostUs, true)).texts, ["ann=old", "bob=1"]);
  assert.deepEqual((await restore(erasedUs)).texts, ["bob=1", "bob=2", "ann=deleted"]);
});

test("a repeated restore counts the records that the topic has erased as removed", async (t) => {
  const { append, backUp, erase, restore } = await startErasing(t);
  await append("ann=secret", "bob=1");
  await backUp();
  await append("ann");
  await erase();
  await backUp();
  const { check } = await (await restore()).run();
  assert.deepEqual([check?.count, check?.removedCount], [2, 1]);
});

test("a part that is repaired after an erasure is exact only for later times", async (t) => {
  const { append, backUp, erase, flip, keys, restore } = await startErasing(t);
  await append("ann=secret", "bob=1");
  const first = await backUp();
  await append("ann");
  await erase();
  await backUp();
  flip(keys("parts")[0], 0.3);
  await backUp();
  assert.deepEqual((await restore()).texts, ["bob=1", "ann=deleted"]);
  await assert.rejects(restore(first.timeUs), { reason: /^ARCHIVE_(DAMAGED|INEXACT)$/ });
});

test("the backup of a stopped server lacks the erased records that its files still have", async (t) => {
  t.mock.method(KeyEraser.prototype, "begin", async () => undefined);
  const { node, fs, clock } = await startNode({ settings: SETTINGS });
  await node.topics.create("t", ERASING);
  const records = [{ key: "ann", value: "secret" }, { key: "bob", value: "1" }, { key: "ann" }];
  await node.topics
    .topic("t")
    .produce({ records: records.map((one) => toBody({ value: undefined, ...one })) });
  await clock.advance(LAG_MS);
  await node.close();
  assert.ok(hasSecret(fs.dump(), "topics/"));

  const store = new MemoryStore();
  await readStoppedServer({ ...nodeOptions(fs, 7), fs: readOnly(fs) }, async ({ topics }) => {
    for (const topic of topics) if ("source" in topic) await backUpTopic(store, topic.source, 0);
  });
  assert.equal(hasSecret(store.objects), false);
  const { node: other } = await startNode({ seed: 2 });
  t.after(() => other.close());
  await restoreAll(store, other);
  assert.deepEqual(await textsOf(other), ["bob=1", "ann=deleted"]);
});

test("the backup of a server that was killed while it overwrote a frame has all other records", async (t) => {
  const { node, fs, clock } = await startNode({ settings: SETTINGS });
  await node.topics.create("t", ERASING);
  const records = [
    { key: "bob", value: "1" },
    { key: "ann", value: "secret" },
    { key: "cy", value: "1" },
    { key: "ann" },
  ];
  await node.topics
    .topic("t")
    .produce({ records: records.map((one) => toBody({ value: undefined, ...one })) });
  t.mock.method(Segment.prototype, "writePatches", () => new Promise(() => {}));
  await clock.advance(LAG_MS);
  const stopped = fs.reopen();
  const files = [...stopped.dump()];
  assert.ok(files.some(([path]) => path.endsWith(REDO_NAME)));
  const [path, bytes] =
    files.find((one) => one[0].endsWith(".log") && hasSecret([one])) ?? assert.fail();
  const torn = await stopped.open(path, { mode: "write" });
  await torn.write([new Uint8Array(2)], toPosition(Buffer.from(bytes).indexOf("secret") + 4));
  await torn.close();

  const store = new MemoryStore();
  await readStoppedServer(
    { ...nodeOptions(stopped, 7), fs: readOnly(stopped) },
    async ({ topics }) => {
      for (const topic of topics) if ("source" in topic) await backUpTopic(store, topic.source, 0);
    },
  );
  const { node: other } = await startNode({ seed: 2 });
  t.after(() => other.close());
  await restoreAll(store, other);
  assert.deepEqual(await textsOf(other), ["bob=1", "cy=1", "ann=deleted"]);
});
