// @tiers fast release
// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { hasReason } from "../../../src/base/errors.ts";
import { SimCrash } from "../../../src/testing/sim-file-system.ts";
import { integerFrom, makeRandom, seedsFromEnv } from "../../support/prng.ts";
import { isAtLeast, shareOfTier } from "../../support/tier.ts";
import { History, leftOf, Mirror, shortSpill, type Written } from "./mirror.ts";

const KEYS = ["", "a", "a", "b", "c", "d", "e"];
const STEPS = 120;

/** Applies entries as Raft does, which first lets the replica cut off an unfinished copy. */
async function catchUp(mirror: Mirror, history: History, count?: number): Promise<void> {
  await mirror.replica.whenCanApply();
  mirror.apply(history, count);
}

class Interrupted extends Error {}

/**
 * Three replicas of one topic, each with segments of its own size, that apply, compact and save when they like, lose
 * their power, are replaced by copies of each other, and repair damage from each other.
 */
class Group {
  readonly history = new History();
  readonly mirrors: Mirror[] = [];
  readonly #random: () => number;

  constructor(random: () => number) {
    this.#random = random;
  }

  #upTo(max: number): number {
    return integerFrom(this.#random, 0, max);
  }

  async start(): Promise<void> {
    this.history.add({ kind: "settings", changes: { compression: this.#upTo(1) }, cleared: [] });
    for (let count = 0; count < 3; count += 1) this.mirrors.push(await this.#newMirror());
  }

  async #newMirror(): Promise<Mirror> {
    const limits = {
      segmentBytesMax: 100 + this.#upTo(900),
      segmentRecordsMax: 1 + this.#upTo(15),
    };
    // The keys fit into the memory of some replicas. The others spill them.
    const mirror = new Mirror(this.#random, limits, 1 + this.#upTo(250));
    mirror.repair = async (offset) => {
      const source = this.mirrors.find((other) => other !== mirror) as Mirror;
      await catchUp(source, this.history);
      await mirror.repairFrom(source, offset);
      return true;
    };
    await mirror.open();
    return mirror;
  }

  async step(): Promise<void> {
    const mirror = this.mirrors[this.#upTo(2)] as Mirror;
    const what = this.#upTo(11);
    if (what <= 2) this.#append();
    else if (what === 3) this.#raise();
    else if (what <= 5) await catchUp(mirror, this.history, this.#upTo(6));
    else if (what === 6) await mirror.checkpoint();
    else if (what === 7) await this.#compactInPart(mirror);
    else if (what === 8) await this.#crashWhileCompacting(mirror);
    else if (what === 9) await mirror.restart(this.#upTo(1) === 0);
    else if (what === 10) await this.#copy(mirror);
    else await this.#damage();
  }

  #append(): void {
    const records = Array.from({ length: 1 + this.#upTo(4) }, (): Written => {
      const key = KEYS[this.#upTo(KEYS.length - 1)] ?? "";
      const isMark = key !== "" && this.#upTo(3) === 0;
      return { key, value: isMark ? undefined : "x".repeat(this.#upTo(40)) };
    });
    const { compression = 0 } = this.history.state.settings;
    this.history.append(records, compression === 1 && this.#upTo(1) === 0);
    if (this.#upTo(20) === 0)
      this.history.add({
        kind: "settings",
        changes: { compression: 1 - compression },
        cleared: [],
      });
  }

  /** As the leader does it: what a mark deletes is gone everywhere before the mark may go. */
  #raise(): void {
    const { compaction, nextOffset } = this.history.state;
    const isClean = (offset: number) => {
      return this.mirrors.every(({ replica }) => replica.savedCleanOffset >= offset);
    };
    let { endOffset, cleanOffset, removedTombstonesEnd } = compaction;
    if (removedTombstonesEnd < cleanOffset) {
      if (isClean(cleanOffset)) removedTombstonesEnd = cleanOffset;
    } else if (isClean(endOffset)) cleanOffset = endOffset;
    endOffset = Math.max(endOffset, nextOffset - 1 - this.#upTo(8));
    this.history.add({ kind: "compact", endOffset, cleanOffset, removedTombstonesEnd });
  }

  async #compactInPart(mirror: Mirror): Promise<void> {
    let left = this.#upTo(60);
    const run = mirror.compact({
      seed: this.#upTo(2 ** 31),
      ...(this.#upTo(2) === 0 ? { spill: shortSpill(mirror.fs, this.#upTo(4)) } : {}),
      async pace() {
        left -= 1;
        if (left === 0) throw new Interrupted();
      },
    });
    await run.catch((error) => {
      if (!(error instanceof Interrupted)) throw error;
    });
  }

  async #crashWhileCompacting(mirror: Mirror): Promise<void> {
    const end = mirror.fs.steps + 1 + this.#upTo(60);
    mirror.fs.onStep((step) => {
      if (step === end) throw new SimCrash();
    });
    await mirror.compact().catch((error) => {
      if (!mirror.fs.isStopped) throw error;
    });
    await mirror.restart(this.#upTo(1) === 0);
  }

  /** A replica that is behind, or a new one, takes a snapshot. */
  async #copy(mirror: Mirror): Promise<void> {
    const at = this.mirrors.indexOf(mirror);
    const source = this.mirrors[(at + 1 + this.#upTo(1)) % 3] as Mirror;
    const target = this.#upTo(1) === 0 ? mirror : await this.#newMirror();
    if (source.replica.state.nextOffset < target.log.nextOffset) return;
    if (source.appliedIndex <= target.appliedIndex) return;
    await target.checkpoint();
    this.mirrors[at] = target;
    await target.copyFrom(source).catch(async (error) => {
      if (!hasReason(error, "STORE_CORRUPT")) throw error;
      // What was copied stays for the next snapshot, unless entries come first.
      await source.repair(Number(error.metadata["offset"]));
    });
  }

  /** Only of one of them, so that the others can help. It is found by the next one who reads there. */
  async #damage(): Promise<void> {
    const [mirror] = this.mirrors as [Mirror];
    const { startOffset, nextOffset } = mirror.replica.state;
    if (nextOffset === startOffset) return;
    await mirror.damage(startOffset + this.#upTo(nextOffset - startOffset - 1));
    if (this.#upTo(1) === 0) await mirror.read();
  }
}

for (const seed of shareOfTier(seedsFromEnv(isAtLeast("release") ? 40 : 14), 3)) {
  test(`replicas end with the same records, whatever happens while they compact (seed ${seed})`, async () => {
    const group = new Group(makeRandom(seed));
    const { history, mirrors } = group;
    await group.start();
    for (let step = 0; step < STEPS; step += 1) await group.step();
    const expected = leftOf(history.written, history.state.compaction);
    for (const mirror of mirrors) {
      await catchUp(mirror, history);
      await mirror.compact();
      assert.deepEqual(await mirror.read(), expected);
      assert.equal(mirror.fs.deletedAndOpenCount, 0);
    }
    const kept = expected.map((line) => Number.parseInt(line, 10));
    for (const mirror of mirrors) {
      for (let index = 1; index < history.lastIndex + 2; index += 3) {
        const wanted = kept.find((offset) => (history.indexes[offset] ?? 0) >= index);
        assert.equal(await mirror.find(index), wanted, `the first record since entry ${index}`);
      }
    }
  });
}
