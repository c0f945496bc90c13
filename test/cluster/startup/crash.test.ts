// @tiers ci release
// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Node } from "../../../src/cluster/node.ts";
import type { NodeSettings } from "../../../src/cluster/node-options.ts";
import { SimCrash, SimFileSystem } from "../../../src/testing/sim-file-system.ts";
import { DEFAULT_TOPIC_SETTINGS } from "../../../src/topics/definitions/settings.ts";
import { integerFrom, makeRandom, seedsFromEnv } from "../../support/prng.ts";
import { liveThrough, tryToStart } from "../../support/simulated/crashes.ts";
import { type Life, readAll, startNode, texts } from "../../support/simulated/node.ts";
import { isAtLeast } from "../../support/tier.ts";
import { Client } from "../client.ts";
import { NodeModel, TopicModel } from "../node-model.ts";

/** The number of operations from one injected fault to the next. */
const STRIDE = isAtLeast("release") ? 1 : 3;

const LIVES = 5;
const CLIENTS = 5;

// Goal: what was acknowledged stays, once and in order, whatever the node was doing when the power went: flush,
// apply, rotation, checkpoint, trim, retention, creation or deletion of a topic, recovery itself. Method: several
// clients on a simulated disk that keeps any subset of unsynced writes; the machine stops at a random step; an
// oracle compares what is there afterwards with what the clients were told. Replay one: SEED=17 node --test FILE
for (const seed of seedsFromEnv(isAtLeast("release") ? 25 : 9)) {
  test(`what clients were told holds after crashes (seed ${seed})`, async () => {
    await runLives(seed);
  });
}

// The same by exhaustion: one short run that does a bit of everything, stopped at each change of the disk. By a power cut;
// or by the end of the process, then some more work, then a power cut: what the second process found was perhaps only
// in memory.
for (const first of ["a power cut", "the end of the process"] as const) {
  test(`what clients were told holds wherever ${first} stops a run of everything`, async () => {
    const changes = await stopEverywhere(first === "a power cut");
    assert.ok(changes > 200, `only ${changes} changes`);
  });
}

async function stopEverywhere(isPowerCut: boolean): Promise<number> {
  for (let stop = 1; ; stop += STRIDE) {
    const random = makeRandom(stop);
    const world = new NodeModel();
    world.topics.set("default", new TopicModel("default", 1, {}));
    const client = new Client("c", world, makeRandom(11));
    const fs = new SimFileSystem(random);
    fs.stopAtChange(stop);
    const { life } = await tryToStart(fs, { seed: stop });
    if (life !== undefined) {
      await liveThrough(life, async () => {
        await client.run(life, 45);
        await life.node.close();
      });
    }
    if (!fs.isStopped) return stop;
    if (isPowerCut) fs.crash();
    try {
      const next = await verifiedStart(world, fs.reopen(), stop + 1);
      if (isPowerCut) continue;
      await liveThrough(next, () => client.run(next, 6));
      next.fs.crash(stop % 2 === 0 ? 0 : undefined);
      await verifiedStart(world, next.fs.reopen(), stop + 2);
    } catch (cause) {
      throw new Error(`stopped at change ${stop}: ${cause}`, { cause });
    }
  }
}

async function verifiedStart(world: NodeModel, fs: SimFileSystem, seed: number): Promise<Life> {
  const { life, error } = await tryToStart(fs, { seed });
  if (life === undefined) throw error;
  await world.verify(life.node, fs);
  return life;
}

/** One segment, of which a trim leaves so little that this is moved out of it. */
const ONE_SEGMENT: Partial<NodeSettings> = {
  topicDefaults: { ...DEFAULT_TOPIC_SETTINGS, maxSegmentBytes: 2 ** 26 },
  journalFileBytes: 2 ** 20,
  checkpointBytes: 2 ** 19,
  journalBytesMax: 2 ** 23,
};

for (const ending of ["a power cut", "the end of the process"] as const) {
  test(`what is moved out of a trimmed segment is there wherever ${ending} stops that`, async () => {
    const first = await startNode({ settings: ONE_SEGMENT });
    const old = Array.from({ length: 120 }, (_, at) => `${at} ${"x".repeat(10_000)}`);
    await liveThrough(first, async () => {
      for (const text of old) {
        await first.node.topics.topic("default").produce({ records: texts(text) });
      }
      await first.node.close();
    });
    const dump = first.fs.dump();
    let partedCount = 0;
    for (let stop = 1; ; stop += 1) {
      const fs = SimFileSystem.fromDump(makeRandom(stop), dump);
      const { life, error } = await tryToStart(fs, { seed: stop + 1, settings: ONE_SEGMENT });
      if (life === undefined) throw error;
      const topic = life.node.topics.topic("default");
      fs.stopAtChange(stop);
      let isTrimmed = false;
      const acknowledged: string[] = [];
      await liveThrough(life, async () => {
        await topic.trim(old.length - 2);
        isTrimmed = true;
        await new Promise<void>((resolve) => life.clock.schedule(stop % 2, resolve));
        for (const text of ["a", "b", "c"]) {
          await topic.produce({ records: texts(text) });
          acknowledged.push(text);
        }
        await new Promise<void>((resolve) => life.clock.schedule(1_000, resolve));
      });
      if (!fs.isStopped) break;
      const isMoved = [...fs.sizes().keys()].some((path) => path.endsWith("118.log"));
      partedCount += Number(isMoved);
      if (ending === "a power cut") fs.crash();
      const next = await tryToStart(fs.reopen(), { seed: stop + 2, settings: ONE_SEGMENT });
      if (next.life === undefined) throw next.error;
      const { life: second } = next;
      await liveThrough(second, async () => {
        const found = await readAll(second.node, "default");
        const kept = isTrimmed || found.length < old.length ? old.slice(-2) : old;
        const isNew = found.length > kept.length + acknowledged.length;
        const last = ["a", "b", "c"].slice(0, acknowledged.length + Number(isNew));
        assert.deepEqual(found, [...kept, ...last], `stopped at change ${stop}`);
      });
    }
    assert.ok(partedCount > 10, `it was under way only ${partedCount} times`);
  });
}

// With `--sync none` the end of the process loses nothing. A power cut may, but never so that a start is refused
// or a batch is torn.
for (const seed of seedsFromEnv(isAtLeast("release") ? 20 : 7)) {
  test(`with --sync none what is there is whole (seed ${seed})`, async () => {
    const random = makeRandom(seed * 104_729);
    let fs = new SimFileSystem(random);
    let world = new NodeModel();
    for (let number = 1; number <= LIVES; number += 1) {
      const { life, error } = await tryToStart(fs, { seed: number, settings: { sync: "none" } });
      if (life === undefined) throw error;
      if (world.topics.size === 0) learn(world, life.node);
      const clients = [1, 2, 3].map((name) => new Client(`${number}.${name}`, world, random));
      stopSomewhere(fs, random, true);
      await liveThrough(life, async () => {
        await world.verify(life.node, fs);
        await Promise.all(clients.map((client) => client.run(life, 20)));
        if (random() < 0.3) await life.node.close();
      });
      if (random() < 0.8) {
        fs.crash();
        // What was acknowledged may be gone: what is left is looked at as if for the first time.
        world = new NodeModel(world.batchNumber);
        world.mayForgetCreation = true;
      }
      fs = fs.reopen();
    }
  });
}

// The same by exhaustion: a power cut after each sync of a run of everything takes all that was not synced.
test("with --sync none what is there is whole wherever only what was synced is left", async () => {
  const settings = { sync: "none" } as const;
  for (let stop = 1; ; stop += STRIDE) {
    const fs = new SimFileSystem(makeRandom(stop));
    let syncs = 0;
    fs.onStep((_step, operation) => {
      if (syncs === stop) throw new SimCrash();
      if (operation.startsWith("sync")) syncs += 1;
    });
    const { life } = await tryToStart(fs, { seed: stop, settings });
    if (life !== undefined) {
      const world = new NodeModel();
      learn(world, life.node);
      const client = new Client("c", world, makeRandom(11));
      await liveThrough(life, async () => {
        await client.run(life, 45);
        await life.node.close();
      });
    }
    if (!fs.isStopped) {
      assert.ok(stop > 30, `only ${stop} syncs`);
      return;
    }
    fs.crash(0);
    const next = await tryToStart(fs.reopen(), { seed: stop + 1, settings });
    if (next.life === undefined) throw next.error;
    const found = new NodeModel();
    found.mayForgetCreation = true;
    learn(found, next.life.node);
    await found.verify(next.life.node, next.life.fs);
  }
});

function learn(world: NodeModel, node: Node): void {
  for (const { name, id, settings } of node.topics.list({ limit: 100 }).topics) {
    const model = new TopicModel(name, id, settings);
    model.isForeign = true;
    model.tokenAsked = Number.POSITIVE_INFINITY;
    world.topics.set(name, model);
  }
}

test("a run is a function of its seed", async () => {
  for (const seed of [3, 4]) assert.deepEqual(await runLives(seed), await runLives(seed));
});

async function runLives(seed: number): Promise<unknown> {
  const random = makeRandom(seed * 7919);
  const world = new NodeModel();
  world.topics.set("default", new TopicModel("default", 1, {}));
  const clients = Array.from({ length: CLIENTS }, (_, at) => new Client(`c${at}`, world, random));
  let fs = new SimFileSystem(random);
  let wasStarted = false;
  for (let number = 1; number < LIVES; number += 1) {
    stopSomewhere(fs, random, wasStarted);
    const settings = { writeDelayMs: random() < 0.5 ? 0 : 5 };
    const { life, error } = await tryToStart(fs, { seed: seed * 100 + number, settings });
    if (life !== undefined) {
      wasStarted = true;
      await liveThrough(life, async () => {
        await world.verify(life.node, fs);
        await Promise.all(clients.map((client) => client.run(life, integerFrom(random, 5, 40))));
        if (random() < 0.5) await life.node.close();
      });
      if (!fs.isStopped) assert.deepEqual(life.failures, []);
    } else if (!fs.isStopped) throw error;
    // Not every death is a power cut; after the others all that was written is there.
    if (random() < 0.6) fs.crash();
    fs = fs.reopen();
  }
  const { life, error } = await tryToStart(fs, { seed: seed * 100 });
  if (life === undefined) throw error;
  await world.verify(life.node, fs);
  return fs.dump();
}

/** Early steps are the start itself. */
function stopSomewhere(fs: SimFileSystem, random: () => number, wasStarted: boolean): void {
  const last = random() < 0.3 ? 60 : wasStarted ? 1500 : 700;
  const stop = integerFrom(random, 1, last);
  fs.onStep((step) => {
    if (step === stop) throw new SimCrash();
  });
}
