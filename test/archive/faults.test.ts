// @tiers ci release
// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { PartitionArchive } from "../../src/archive/format/partition-archive.ts";
import { type RestoreTarget, restoreTopic } from "../../src/archive/restore.ts";
import { backUpTopic } from "../../src/archive/upload.ts";
import type { Node } from "../../src/cluster/node.ts";
import { decodeBlock } from "../../src/storage/record-block.ts";
import { SimCrash, SimFileSystem } from "../../src/testing/sim-file-system.ts";
import type { RestoreProgress } from "../../src/topics/topics.ts";
import { integerFrom, makeRandom, seedsFromEnv } from "../support/prng.ts";
import { liveThrough, tryToStart } from "../support/simulated/crashes.ts";
import { startNode, texts } from "../support/simulated/node.ts";
import { isAtLeast } from "../support/tier.ts";
import { contentOf, restoreAll, sourceOf, targetOf, topicsIn } from "./local-topics.ts";
import { MemoryStore } from "./memory-store.ts";

/** The number of operations from one injected fault to the next. */
const STRIDE = isAtLeast("release") ? 1 : 3;

async function fill(node: Node, random: () => number): Promise<void> {
  const topic = node.topics.topic("default");
  for (let left = integerFrom(random, 1, 9); left > 0; left -= 1) {
    const size = integerFrom(random, 0, 300);
    await topic.produce({ records: texts("x".repeat(size), `${left}`) });
  }
  if (random() < 0.3) {
    const { firstOffset, nextOffset } = topic.status();
    await topic.trim(integerFrom(random, firstOffset, nextOffset));
  }
}

// Goal: a backup that ends anywhere leaves what the last complete one has, and the next one goes on. Method: the store
// fails at random writes, and what is in it after each run is restored.
for (const seed of seedsFromEnv(isAtLeast("release") ? 12 : 4)) {
  test(`a backup that is cut off restores as the last complete one (seed ${seed})`, async () => {
    const random = makeRandom(seed);
    const { node } = await startNode({ seed });
    const store = new MemoryStore();
    let saved: string[] | undefined;
    for (let round = 0; round < 12; round += 1) {
      await fill(node, random);
      let left = integerFrom(random, 0, 4);
      store.onWrite = () => {
        left -= 1;
        if (left < 0) throw new Error("The store is gone");
      };
      const content = await contentOf(node, "default");
      const isDone = await backUpTopic(store, sourceOf(node, "default"), 0).then(
        () => true,
        () => false,
      );
      if (isDone) saved = content;
      const { node: other } = await startNode({ seed: 99 });
      if (saved === undefined) {
        await assert
          .rejects(restoreAll(store, other), { reason: "ARCHIVE_INCOMPLETE" })
          .catch(() => {
            assert.equal(store.objects.size, 0);
          });
      } else {
        await restoreAll(store, other);
        assert.deepEqual(await contentOf(other, "default"), saved);
      }
      await other.close();
    }
    await node.close();
  });
}

// Goal: damage is found, whatever it is, and nobody reads a part of a topic. Method: in a copy of an archive one object is
// missing, cut off or changed; then it is put back, and the same restore goes on.
test("an archive with a damaged object is not restored in part, and goes on when it is whole", async () => {
  const random = makeRandom(5);
  const { node } = await startNode({ seed: 1 });
  const store = new MemoryStore();
  for (let round = 0; round < 6; round += 1) {
    await fill(node, random);
    await backUpTopic(store, sourceOf(node, "default"), 0);
  }
  const content = await contentOf(node, "default");
  const keys = [...store.objects.keys()].toSorted();
  const newest = keys.findLast((key) => key.includes("/heads/"));
  const needed = keys.filter((key) => key.includes("/parts/") || key === newest);
  assert.ok(needed.length > 4);
  for (const key of needed) {
    for (const damage of ["missing", "cut off", "changed"]) {
      const whole = store.objects.get(key) ?? new Uint8Array();
      const at = integerFrom(random, 0, whole.length);
      const changed = Uint8Array.from(whole);
      changed[at] = (changed[at] ?? 0) ^ (1 << integerFrom(random, 0, 8));
      if (damage === "missing") {
        if (key === newest) continue; // then the one before counts
        store.objects.delete(key);
      } else store.objects.set(key, damage === "changed" ? changed : whole.slice(0, at));
      const { node: other } = await startNode({ seed: 99 });
      const failure = await restoreAll(store, other).then(
        () => undefined,
        ({ reason }) => reason,
      );
      if (failure === undefined) assert.deepEqual(await contentOf(other, "default"), content);
      else {
        assert.equal(failure, "ARCHIVE_DAMAGED");
        const found = await contentOf(other, "default").catch(({ reason }) => reason);
        assert.ok(found === "TOPIC_RESTORING" || found.length === 0, `${key} ${damage}: ${found}`);
      }
      store.objects.set(key, whole);
      await restoreAll(store, other);
      assert.deepEqual(await contentOf(other, "default"), content);
      await other.close();
    }
  }
  await node.close();
});

/** Takes a restore in memory, without the work of a server. */
class KeptRestore implements RestoreTarget {
  readonly records: string[] = [];
  isDone = false;
  #nextOffset = -1;

  async begin(): Promise<void> {}

  async restore(_source: string, bytes: Uint8Array): Promise<RestoreProgress> {
    const block = decodeBlock(bytes);
    if (this.#nextOffset < 0) this.#nextOffset = block.firstOffset;
    if (block.firstOffset === this.#nextOffset) {
      this.#nextOffset = block.endOffset;
      for (const [at, offset] of block.offsets.entries()) {
        const body = block.bytes.subarray(block.starts[at], block.ends[at]);
        this.records.push(
          `${offset} ${block.appendTimesUs[at]} ${Buffer.from(body).toString("hex")}`,
        );
      }
    }
    return { nextOffset: this.#nextOffset, isDone: false };
  }

  async end(_source: string, endOffset: number): Promise<undefined> {
    assert.equal(endOffset, this.#nextOffset);
    this.isDone = true;
  }
}

// Goal: a copy of an archive that was cut off, at whatever byte, is refused or is one of its backups. Method: the files are
// copied by name, and as they were written, up to every 5th byte.
test("an archive that was copied in part is refused, or restored as one of its backups", async () => {
  const { node } = await startNode({ seed: 1 });
  const store = new MemoryStore();
  const saved: string[] = [];
  for (const text of ["a", "b", "c"]) {
    await node.topics.topic("default").produce({ records: texts(text, text) });
    await backUpTopic(store, sourceOf(node, "default"), 0);
    saved.push((await contentOf(node, "default")).join("\n"));
  }
  await node.close();
  const found = new Map<string, number>();
  const written = [...store.objects];
  for (const files of [written, written.toSorted(([left], [right]) => (left < right ? -1 : 1))]) {
    const all = files.reduce((sum, [, bytes]) => sum + bytes.length, 0);
    for (let copied = 0; copied < all; copied += 5) {
      const copy = new MemoryStore();
      let left = copied;
      for (const [key, bytes] of files) {
        if (left > 0) copy.objects.set(key, bytes.subarray(0, left));
        left -= bytes.length;
      }
      const target = new KeptRestore();
      const outcome = await topicsIn(copy)
        .then(([topic]) => topic && restoreTopic(copy, topic, target))
        .then(
          (restored) => (restored === undefined ? "nothing" : "restored"),
          ({ reason }) => `${reason}`,
        );
      found.set(outcome, (found.get(outcome) ?? 0) + 1);
      assert.equal(target.isDone, outcome === "restored");
      if (target.isDone) assert.ok(saved.includes(target.records.join("\n")), `${copied} bytes`);
    }
  }
  const outcomes = ["ARCHIVE_DAMAGED", "ARCHIVE_INCOMPLETE", "nothing", "restored"];
  assert.deepEqual([...found.keys()].toSorted(), outcomes);
});

test("a backup makes an archive whole again that has lost a part", async () => {
  const { node } = await startNode({ seed: 1 });
  const store = new MemoryStore();
  const topic = node.topics.topic("default");
  const backUp = () => backUpTopic(store, sourceOf(node, "default"), 0);
  for (const text of ["a", "b", "c"]) {
    await topic.produce({ records: texts(text) });
    await backUp();
  }
  const keys = [...store.objects.keys()].toSorted();
  const parts = keys.filter((key) => key.includes("/parts/"));
  assert.equal(parts.length, 3);
  const newest = keys.findLast((key) => key.includes("/heads/")) ?? "";
  const damages = [
    (key: string) => store.objects.delete(key),
    (key: string) => store.objects.set(key, store.objects.get(key)?.slice(1) ?? new Uint8Array()),
  ];
  for (const damage of damages) {
    for (const key of [...parts, newest]) {
      // Without the newest head the one before counts.
      if (key === newest && damage === damages[0]) continue;
      const before = new Map(store.objects);
      damage(key);
      const { fault } = await backUp();
      assert.ok(fault?.includes(key), fault);
      assert.equal((await backUp()).fault, undefined);
      const { node: other } = await startNode({ seed: 99 });
      await restoreAll(store, other);
      assert.deepEqual(await contentOf(other, "default"), await contentOf(node, "default"));
      await other.close();
      store.objects.clear();
      for (const [name, bytes] of before) store.objects.set(name, bytes);
    }
  }
  await node.close();
});

test("a restore does not go on with records that were archived anew after a compaction", async () => {
  const { node } = await startNode({ seed: 1 });
  const store = new MemoryStore();
  await node.topics.topic("default").produce({ records: texts("a", "b") });
  await backUpTopic(store, sourceOf(node, "default"), 0);
  const { node: other } = await startNode({ seed: 99 });
  const [topic] = await topicsIn(store);
  assert.ok(topic !== undefined);
  const end = () => Promise.reject(new Error("The process has ended"));
  await assert.rejects(restoreTopic(store, topic, { ...targetOf(other), end }), /has ended/);
  const archive = await PartitionArchive.open(store, topic.clusterId, topic.topicId);
  assert.ok(archive.head !== undefined);
  await archive.commit({ ...archive.head, marksBefore: 1 });
  await assert.rejects(restoreAll(store, other), { reason: "TOPIC_NOT_EMPTY" });
  await node.close();
  await other.close();
});

test("two writers at once leave an archive that is whole", async () => {
  const random = makeRandom(7);
  const { node } = await startNode({ seed: 1 });
  const store = new MemoryStore();
  for (let round = 0; round < 20; round += 1) {
    await fill(node, random);
    const writers = [1, 2, 3].map(() => backUpTopic(store, sourceOf(node, "default"), 0));
    await fill(node, random);
    await Promise.all(writers);
  }
  await backUpTopic(store, sourceOf(node, "default"), 0);
  const { node: other } = await startNode({ seed: 99 });
  await restoreAll(store, other);
  assert.deepEqual(await contentOf(other, "default"), await contentOf(node, "default"));
  await node.close();
  await other.close();
});

// Goal: a restore goes on wherever the server stops. Method: by exhaustion, at every step of its disk.
for (const ending of ["a power cut", "the end of the process"] as const) {
  test(`a restore goes on wherever ${ending} stops it`, async () => {
    const { node } = await startNode({ seed: 1 });
    const store = new MemoryStore();
    const random = makeRandom(3);
    for (let round = 0; round < 5; round += 1) {
      await fill(node, random);
      await backUpTopic(store, sourceOf(node, "default"), 0);
    }
    const content = await contentOf(node, "default");
    for (let stop = 1; ; stop += STRIDE) {
      const fs = new SimFileSystem(makeRandom(stop));
      fs.onStep((step) => {
        if (step === stop) throw new SimCrash();
      });
      const { life } = await tryToStart(fs, { seed: stop });
      if (life !== undefined) {
        await liveThrough(life, async () => {
          await restoreAll(store, life.node);
          await life.node.close();
        });
      }
      if (!fs.isStopped) {
        assert.ok(stop > 40, `only ${stop} steps`);
        break;
      }
      if (ending === "a power cut") fs.crash();
      const { life: next, error } = await tryToStart(fs.reopen(), { seed: stop + 1 });
      if (next === undefined) throw error;
      await restoreAll(store, next.node);
      assert.deepEqual(await contentOf(next.node, "default"), content, `stopped at step ${stop}`);
      await next.node.close();
    }
    await node.close();
  });
}
