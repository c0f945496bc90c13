// @tiers ci

import assert from "node:assert/strict";
import { test } from "node:test";
import { hasReason } from "../../../src/base/errors.ts";
import { KIB } from "../../../src/base/units.ts";
import type { Node } from "../../../src/cluster/node.ts";
import { GOOD_LINK } from "../../../src/testing/sim-network.ts";
import { Several } from "../../support/simulated/cluster.ts";
import { readAll, startNode, texts } from "../../support/simulated/node.ts";

// Goal: a copy to a replica that has nothing ends, however often servers stop meanwhile, since each attempt goes on where
// the last one was synced. Method: links so slow that a copy takes many seconds; what is copied is counted.

const BATCH_RECORDS = 10;
const COUNT = 800;
/** So that a copy comes in small pieces. */
const SEGMENT_BYTES = 4 * KIB;
const BYTES_PER_MS = 24;
/** What comes between two times at which it is synced may come again; and a piece, or two. */
const AGAIN_MAX = 0.1;

function recordOf(number: number): string {
  return `${number}`.padEnd(400, ".");
}

function records(from: number, end: number): string[] {
  return Array.from({ length: end - from }, (_, at) => recordOf(from + at));
}

/** Counts the records that a server copies. */
class CopyCount {
  count = 0;
  next = 0;
  /** Offset at which each attempt began, but for the first one. */
  readonly begins: number[] = [];

  constructor(cluster: Several, name: string) {
    cluster.network.onCopied = (machine, { firstOffset, frames }) => {
      if (machine !== name) return;
      if (firstOffset !== this.next && this.count > 0) this.begins.push(firstOffset);
      this.count += frames.length;
      this.next = firstOffset + frames.length;
    };
  }
}

/** Three servers, of which "c" is down and lacks all of a topic that is no longer in the others' journals. */
async function behind(): Promise<Several> {
  const cluster = await Several.three();
  await cluster.create("events", { maxSegmentBytes: SEGMENT_BYTES });
  cluster.kill("c");
  for (let first = 0; first < COUNT; first += BATCH_RECORDS) {
    const { node } = await cluster.leads("events");
    const topic = node.topics.topic("events");
    await cluster.run(topic.produce({ records: texts(...records(first, first + BATCH_RECORDS)) }));
  }
  for (const from of ["a", "b"]) slowLink(cluster, from, "c");
  return cluster;
}

function slowLink(cluster: Several, from: string, to: string): void {
  cluster.network.setLink(from, to, { ...GOOD_LINK, bytesPerMs: BYTES_PER_MS });
}

function hasAll(node: Node): boolean {
  try {
    return node.topics.topic("events").status().nextOffset === COUNT;
  } catch {
    return false;
  }
}

async function checkEnd(cluster: Several, name: string, first = 0): Promise<void> {
  await cluster.until(() => cluster.serves(name, "events") && hasAll(cluster.node(name)));
  const { node } = cluster.server(name);
  assert.deepEqual(await cluster.run(readAll(node, "events")), records(first, COUNT));
  // What it has is whole, and is found again.
  cluster.cutPower(name);
  const again = await cluster.start(name);
  await cluster.until(() => hasAll(again));
  assert.deepEqual(await cluster.run(readAll(again, "events")), records(first, COUNT));
}

for (const how of ["kill", "cutPower"] as const) {
  test(`A copy goes on where it was synced when its receiver ${how === "kill" ? "is killed" : "loses power"}`, async () => {
    const cluster = await behind();
    const copied = new CopyCount(cluster, "c");
    for (let kills = 1; kills <= 4; kills += 1) {
      cluster.begin("c").catch(() => {});
      await cluster.until(() => copied.next >= kills * 170);
      cluster[how]("c");
    }
    await cluster.start("c");
    await checkEnd(cluster, "c");
    assert.ok(
      copied.count < COUNT * (1 + 4 * AGAIN_MAX),
      `${copied.count} of ${COUNT} were copied`,
    );
  });
}

test("A copy goes on from another server when its source is gone", async () => {
  const cluster = await behind();
  const copied = new CopyCount(cluster, "c");
  await cluster.start("c");
  await cluster.until(() => copied.next >= 200);
  const { name } = await cluster.leads("events");
  cluster.kill(name);
  await cluster.until(() => copied.next >= 500);
  assert.notEqual((await cluster.leads("events")).name, name);
  cluster.kill("c");
  await cluster.start("c");
  await checkEnd(cluster, "c");
  assert.ok(copied.count < COUNT * (1 + 2 * AGAIN_MAX), `${copied.count} of ${COUNT} were copied`);
});

test("A copy goes on when records were trimmed meanwhile, also all that had come", async () => {
  const cluster = await behind();
  const copied = new CopyCount(cluster, "c");
  const trim = async (offset: number): Promise<void> => {
    const { node } = await cluster.leads("events");
    try {
      await cluster.run(node.topics.topic("events").trim(offset));
    } catch (error) {
      // The leadership goes back to a server that has returned.
      if (!hasReason(error, "NOT_LEADER")) throw error;
      await trim(offset);
    }
  };
  await trim(100);
  cluster.begin("c").catch(() => {});
  await cluster.until(() => copied.next >= 260);
  cluster.kill("c");
  cluster.begin("c").catch(() => {});
  await cluster.until(() => copied.next >= 370);
  assert.ok(Math.min(...copied.begins) >= 200, `it began again at ${copied.begins}`);
  cluster.kill("c");
  await trim(300);
  cluster.begin("c").catch(() => {});
  await cluster.until(() => copied.next >= 460);
  assert.ok(Math.min(...copied.begins) >= 200, `it began again at ${copied.begins}`);
  cluster.cutPower("c");
  await trim(600);
  await cluster.start("c");
  await checkEnd(cluster, "c", 600);
  // From 100 to 460, from 600 on, and a little more.
  assert.ok(copied.count < 650, `${copied.count} were copied`);
});

test("A server is replaced although some server is killed every two seconds", async () => {
  const cluster = await behind();
  await cluster.start("c");
  await cluster.until(() => hasAll(cluster.node("c")));
  await cluster.start("d");
  for (const from of ["a", "b", "c"]) slowLink(cluster, from, "d");
  const { node: leader } = await cluster.leads("_cluster");
  const move = {
    topic: "events",
    sourceNodeId: cluster.server("a").id,
    targetNodeId: cluster.server("d").id,
  };
  const copied = new CopyCount(cluster, "d");
  await cluster.run(leader.cluster.moveReplica(move, {}));
  const names = ["b", "d", "c", "d", "a", "d"];
  const isReplaced = () => {
    const found = cluster.replicas("events");
    return found.length === 3 && found.every((replica) => !/^a |learner/.test(replica));
  };
  let kills = 0;
  while (!isReplaced()) {
    const name = names[kills % names.length] ?? "d";
    assert.ok(kills < 60, "it is never replaced");
    cluster.kill(name);
    kills += 1;
    await cluster.start(name);
    const endMs = cluster.clock.monotonicMs() + 2_000;
    await cluster.until(() => isReplaced() || cluster.clock.monotonicMs() >= endMs);
  }
  assert.ok(kills > 4, `${kills} kills`);
  await checkEnd(cluster, "d");
  assert.ok(copied.count < 2 * COUNT, `${copied.count} of ${COUNT} were copied`);
});

test("A replacement that becomes corrupt during its copy is replaced too", async () => {
  const cluster = await behind();
  const copied = new CopyCount(cluster, "c");
  await cluster.start("c");
  for (let times = 1; times <= 3; times += 1) {
    const copiedBefore = copied.count;
    await cluster.until(() => copied.count >= copiedBefore + 200);
    cluster.kill("c");
    const note = cluster.files("c", "events").find((path) => path.endsWith(".pending"));
    await cluster.damage("c", note ?? assert.fail("no copy is in progress"), 20);
    const node = await cluster.start("c");
    assert.throws(() => node.topics.topic("events"), { reason: "STORE_CORRUPT" });
  }
  await checkEnd(cluster, "c");
  await cluster.until(() => cluster.isReplicated("events"));
});

test("A replica applies its own proposals after a copy that began beyond its records has failed", async () => {
  const { node, failures } = await startNode();
  const machineOf = async (name: string) => {
    const { id } = await node.topics.create(name, {});
    return node.work.replicas.get(id)?.machine ?? assert.fail(name);
  };
  const [source, target] = [await machineOf("source"), await machineOf("target")];
  await node.topics.topic("source").produce({ records: texts(...records(0, 5)) });
  await node.topics.topic("source").trim(4);
  await node.topics.topic("target").produce({ records: texts("one") });
  const prepared = target.prepare(source.state.encode(), {
    snapshotIndex: 9,
    copy: () => assert.fail("the source is gone"),
    isSaveDue: () => false,
    save: async () => {},
    signal: new AbortController().signal,
  });
  await assert.rejects(prepared, /the source is gone/);
  await node.topics.topic("target").produce({ records: texts("two") });
  assert.deepEqual(await readAll(node, "target"), ["one", "two"]);
  assert.ok(target.canCapture);
  assert.deepEqual(failures, []);
});
