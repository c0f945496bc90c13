// @tiers ci
// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import type { ArchivedTopic } from "../../src/archive/format/partition-archive.ts";
import { restoreTopic } from "../../src/archive/restore.ts";
import { backUpTopic } from "../../src/archive/upload.ts";
import type { Node } from "../../src/cluster/node.ts";
import { SimCrash, SimFileSystem } from "../../src/testing/sim-file-system.ts";
import { DEFAULT_TOPIC_SETTINGS } from "../../src/topics/definitions/settings.ts";
import { makeRandom } from "../support/prng.ts";
import { liveThrough, tryToStart } from "../support/simulated/crashes.ts";
import { startNode, texts } from "../support/simulated/node.ts";
import { flip, startOn } from "../support/simulated/stopped-node.ts";
import { contentOf, endingAt, restoreAll, sourceOf, targetOf, topicsIn } from "./local-topics.ts";
import { MemoryStore } from "./memory-store.ts";

const CHECKPOINT = "topics/1/checkpoint";

/** An archive of `default` with four blocks and a group. */
async function archived() {
  const { node } = await startNode({ seed: 1 });
  const topic = node.topics.topic("default");
  await topic.groups.create("g", 2, {});
  const store = new MemoryStore();
  for (let block = 0; block < 4; block += 1) {
    await topic.produce({ records: texts(`${block}`, "x") });
    await backUpTopic(store, sourceOf(node, "default"), 0);
  }
  const content = await contentOf(node, "default");
  await node.close();
  const [found] = await topicsIn(store);
  return { store, content, topic: found ?? assert.fail() };
}

/** Restores `topic` up to a call. @returns true when that was all */
function restoreTo(stop: number, store: MemoryStore, topic: ArchivedTopic, node: Node) {
  return restoreTopic(store, topic, endingAt(stop, targetOf(node))).then(
    () => true,
    () => false,
  );
}

/** Says what readers find: nothing, a reason, or the records. */
async function foundIn(node: Node): Promise<string | readonly string[]> {
  const found = await contentOf(node, "default").catch(({ reason }) => `${reason}`);
  return found.length === 0 ? "nothing" : found;
}

// Goal: nobody reads a part of a topic, whatever becomes of its checkpoint. Method: the restore ends before each of its
// calls, the server stops, its journal has nothing of the restore any more, and the checkpoint is gone or damaged.
test("a topic that loses its checkpoint during a restore is not opened in part", async () => {
  const { store, content, topic } = await archived();
  for (let stop = 0, isDone = false; !isDone; stop += 1) {
    const life = await startNode({ seed: 2 });
    isDone = await restoreTo(stop, store, topic, life.node);
    await life.node.close();
    const files = life.fs.dump();
    assert.equal(files.has("topics/1/restoring"), stop >= 2 && !isDone);
    for (const harm of ["deleted", "damaged"]) {
      const harmed = new Map(files);
      if (harm === "deleted") harmed.delete(CHECKPOINT);
      else flip(harmed, CHECKPOINT, 20);
      const { node, disk } = await startOn(harmed);
      const found = await foundIn(node);
      if (isDone) {
        assert.equal(found, "STORE_CORRUPT");
        assert.throws(() => node.topics.topic("default"), /Restore that file, or save the records/);
        await node.close();
        continue;
      }
      assert.equal(found, stop < 2 ? "nothing" : "TOPIC_RESTORING", `${harm} before call ${stop}`);
      // Both are there again, so that the next fault finds one.
      assert.equal(disk.dump().has(CHECKPOINT), true);
      await restoreAll(store, node);
      assert.deepEqual(await foundIn(node), content);
      assert.equal((await node.topics.topic("default").groups.get("g")).name, "g");
      await node.close();
    }
  }
});

// Goal: the same, wherever the process ends. Method: a server stops in the middle of a restore, so that its journal has
// nothing of it. The next one ends it, and is killed at every second step of its disk.
test("a checkpoint that is lost with the process leaves the restore or the topic, and no part of it", async () => {
  const { store, content, topic } = await archived();
  const first = await startNode({ seed: 1 });
  await restoreTo(4, store, topic, first.node);
  await first.node.close();
  const half = first.fs.dump();
  let restoring = 0;
  for (let stop = 1; ; stop += 2) {
    const fs = SimFileSystem.fromDump(makeRandom(stop), half);
    fs.onStep((step) => {
      if (step === stop) throw new SimCrash();
    });
    const { life } = await tryToStart(fs, { seed: 2 });
    if (life !== undefined) {
      await liveThrough(life, async () => {
        await restoreAll(store, life.node);
        await life.node.close();
      });
    }
    if (!fs.isStopped) break;
    const files = fs.reopen().dump();
    files.delete(CHECKPOINT);
    const { node } = await startOn(files);
    const found = await foundIn(node);
    if (found === "TOPIC_RESTORING") restoring += 1;
    // After the end it is as for any other topic.
    else if (found !== "STORE_CORRUPT") assert.deepEqual(found, content, `stopped at step ${stop}`);
    await node.close();
  }
  assert.ok(restoring > 10, `${restoring} times`);
});

// Goal: a start leaves no checkpoint behind whose files it has cut off. Method: a server is killed between the two files of its
// first checkpoint of a restore, or after them. The next one loses power at each change of its start, with all that was not synced.
test("a restore resumes after a kill during a checkpoint and a power cut during the next start", async () => {
  const { store, content, topic } = await archived();
  const stopAt = (fs: SimFileSystem, step: number, stop: () => void) => {
    let left = step;
    fs.onStep((_, op) => {
      if (["list", "exists", "size", "read", "close", "open"].includes(op)) return;
      left -= 1;
      if (left === 0) stop();
    });
  };
  // A start deletes all segments but the first, and only truncates that one.
  const settings = { topicDefaults: { ...DEFAULT_TOPIC_SETTINGS, maxSegmentRecords: 1 } };
  const killedAt = async (step: number) => {
    const life = await startNode({ seed: 2, settings });
    await restoreTo(4, store, topic, life.node);
    stopAt(life.fs, step, () => {
      throw new SimCrash();
    });
    const replica = life.node.work.replicas.get(1) ?? assert.fail();
    await liveThrough(life, async () => void (await replica.checkpointer.checkpoint()));
    return { isKilled: life.fs.isStopped, fs: life.fs.reopen() };
  };
  const seen = new Set<string>();
  let cutCount = 0;
  for (let kill = 1; ; kill += 1) {
    const { isKilled, fs: left } = await killedAt(kill);
    if (!isKilled) break;
    const names = [...left.sizes().keys()].join();
    if (!left.sizes().has("topics/1/restoring") || seen.has(names)) continue;
    seen.add(names);
    for (let cut = 1; ; cut += 1) {
      const { fs } = await killedAt(kill);
      stopAt(fs, cut, () => fs.crash(0));
      const { life } = await tryToStart(fs, { seed: 3, settings });
      if (!fs.isStopped) {
        fs.onStep(undefined);
        await life?.node.close();
        break;
      }
      cutCount += 1;
      const { node } = await startOn(fs.reopen().dump());
      assert.equal(await foundIn(node), "TOPIC_RESTORING", `killed at ${kill}, cut at ${cut}`);
      await restoreAll(store, node);
      assert.deepEqual(await foundIn(node), content);
      await node.close();
    }
  }
  assert.ok(cutCount > 20, `${cutCount} power cuts`);
});
