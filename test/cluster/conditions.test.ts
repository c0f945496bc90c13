// @tiers fast release

import assert from "node:assert/strict";
import { test } from "node:test";
import { spansOf } from "../../src/base/bytes.ts";
import { ProglogError } from "../../src/base/errors.ts";
import { ENTRY_COMMAND } from "../../src/raft/entries.ts";
import { settle } from "../../src/testing/sim-clock.ts";
import { SimFileSystem } from "../../src/testing/sim-file-system.ts";
import { encodeEntry } from "../../src/topics/state/commands.ts";
import type { Partition, ProduceBatch } from "../../src/topics/topics.ts";
import { keyed } from "../support/keyed-records.ts";
import { integerFrom, makeRandom, seedsFromEnv } from "../support/prng.ts";
import { liveThrough, tryToStart } from "../support/simulated/crashes.ts";
import { type Life, texts } from "../support/simulated/node.ts";
import { flip, startOn, stoppedNode, withEntries } from "../support/simulated/stopped-node.ts";
import { isAtLeast } from "../support/tier.ts";
import { KeyTwin } from "../topics/keys/key-twin.ts";
import { refused } from "./refusals.ts";

const LIVES = 8;
/** Some lives have a checkpoint in their middle, and all have entries after it, which the next life applies again. */
const SETTINGS = { checkpointBytes: 48 * 1_024 };

const seeds = seedsFromEnv(isAtLeast("release") ? 15 : 5);
const counts = new Map<string, number>();

// Goal: a condition over keys comes out as the topic's history says, whatever the replica has in memory. Method:
// bursts of appends, some under conditions that nearly hold, trims and changes of the window on a simulated disk;
// between lives a clean stop, a kill or a power cut; a twin that looks everything up in the history. Replay one:
// SEED=17 node --test FILE
for (const seed of seeds) {
  test(`conditions over keys come out as the history says, over restarts (seed ${seed})`, async () => {
    await new Lives(makeRandom(seed * 7_919)).run();
  });
}

test("the seeds came to every outcome", () => {
  if (process.env["SEED"] !== undefined) return;
  for (const outcome of ["appended", "KEY_CHANGED", "CONDITION_EXPIRED"]) {
    assert.ok((counts.get(outcome) ?? 0) > 20 * seeds.length, `${outcome}: ${counts.get(outcome)}`);
  }
});

const DEFAULT_REPLICA = 2;
const FIRST_STORE = "topics/1/00000000000000000000.log";

/** A stopped node's files, of which the fourth record is damaged. */
function damage(files: Map<string, Uint8Array>): void {
  const size = (files.get(FIRST_STORE)?.length ?? 0) / 16;
  flip(files, FIRST_STORE, Math.floor(size * 3.9));
}

test("a damaged record refuses conditions that look back to it, but no retry of what was appended", async () => {
  const { files, epoch } = await stoppedNode();
  const first = await startOn(files);
  const batch = {
    records: [keyed("b", "")],
    unchanged: { since: 2, keys: texts("b") },
    producer: { id: "p", epoch, sequence: 30 },
  };
  assert.equal((await first.node.topics.topic("default").produce(batch)).firstOffset, 60);
  await first.node.close();
  const harmed = first.disk.dump();
  damage(harmed);
  const { node } = await startOn(harmed);
  const topic = node.topics.topic("default");
  const again = await topic.produce(batch);
  assert.deepEqual([again.firstOffset, again.duplicate], [60, true]);
  const produce = (since: number) =>
    topic.produce({ records: [keyed("a", "")], unchanged: { since, keys: texts("a") } });
  assert.equal((await refused(produce(2), "CONDITION_EXPIRED"))["unchangedSince"], "2");
  assert.equal((await produce(5)).firstOffset, 61);
  await refused(produce(60), "KEY_CHANGED");
  await node.close();
});

test("a topic whose journal depends on a damaged record is set aside, and the others are served", async () => {
  const unchanged = { since: 2, hashes: [1] };
  const none = { expectedNextOffset: undefined, producer: undefined, fencingToken: undefined };
  const append = { kind: "append", records: spansOf(texts("x")), unchanged, ...none } as const;
  const payload = encodeEntry([append], 1);
  const disk = await withEntries(DEFAULT_REPLICA, [{ kind: ENTRY_COMMAND, payload }]);
  const files = disk.dump();
  const whole = await startOn(files);
  assert.equal(whole.node.topics.topic("default").status().nextOffset, 61);
  await whole.node.close();
  damage(files);
  const { node, messages } = await startOn(files);
  await settle();
  await refused(() => node.topics.topic("default"), "STORE_CORRUPT");
  assert.match(
    messages.join(),
    /needed to replay a conditional append from the journal is corrupt/,
  );
  await node.topics.create("other", {});
  assert.equal((await node.topics.topic("other").produce({ records: texts("x") })).firstOffset, 0);
  await node.close();
});

class Lives {
  readonly #random: () => number;
  readonly #twin = new KeyTwin();
  #fs: SimFileSystem;

  constructor(random: () => number) {
    this.#random = random;
    this.#fs = new SimFileSystem(random);
  }

  async run(): Promise<void> {
    for (let number = 1; number <= LIVES; number += 1) {
      const { life, error } = await tryToStart(this.#fs, { seed: number, settings: SETTINGS });
      if (life === undefined) throw error;
      await this.#live(life);
      // All calls were answered, so nothing that is not synced matters.
      if (this.#random() < 0.5) this.#fs.crash();
      this.#fs = this.#fs.reopen();
    }
  }

  async #live(life: Life): Promise<void> {
    const { node } = life;
    await liveThrough(life, async () => {
      const topic = node.topics.topic("default");
      assert.equal(topic.status().nextOffset, this.#twin.next);
      for (let left = integerFrom(this.#random, 3, 20); left > 0; left -= 1) {
        const dice = this.#random();
        if (dice < 0.08) {
          const before = integerFrom(this.#random, this.#twin.start, this.#twin.next);
          await topic.trim(before);
          this.#twin.trim(before);
        } else if (dice < 0.16) {
          const conflictWindowRecords = integerFrom(this.#random, 1, 60);
          await node.topics.update("default", { conflictWindowRecords }, []);
          this.#twin.setWindow(conflictWindowRecords);
        } else await this.#burst(topic);
      }
      if (this.#random() < 0.3) await node.close();
    });
  }

  /** Appends that share entries: each counts before the next one is judged. */
  async #burst(topic: Partition): Promise<void> {
    const sent = Array.from({ length: integerFrom(this.#random, 1, 6) }, () => {
      const batch = this.#batch();
      const wanted = this.#twin.append(batch.keys, batch.unchanged);
      counts.set(wanted, (counts.get(wanted) ?? 0) + 1);
      return { wanted, answer: outcomeOf(topic, batch) };
    });
    const found = await Promise.all(sent.map(({ answer }) => answer));
    assert.deepEqual(
      found,
      sent.map(({ wanted }) => wanted),
    );
  }

  #batch(): Pick<ProduceBatch, "unchanged"> & { readonly keys: readonly string[] } {
    const key = () =>
      ["", "a", "b", "c", "d", "e", "f", "g"][integerFrom(this.#random, 0, 7)] ?? "";
    const keys = Array.from({ length: integerFrom(this.#random, 1, 4) }, key);
    if (this.#random() < 0.3) return { keys };
    // Mostly of the last few records.
    const back = integerFrom(this.#random, 0, this.#random() < 0.2 ? 80 : 8);
    const since = Math.max(0, this.#twin.next - back);
    const names = Array.from({ length: integerFrom(this.#random, 1, 2) }, key).filter(Boolean);
    return { keys, unchanged: { since, keys: names.map((name) => Buffer.from(name)) } };
  }
}

async function outcomeOf(
  topic: Partition,
  { keys, unchanged }: Pick<ProduceBatch, "unchanged"> & { readonly keys: readonly string[] },
): Promise<string> {
  try {
    await topic.produce({ records: keys.map((key) => keyed(key, "value")), unchanged });
    return "appended";
  } catch (error) {
    assert.ok(error instanceof ProglogError, `${error}`);
    return error.reason;
  }
}
