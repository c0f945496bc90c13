// @tiers ci
// @runtimes node

import assert from "node:assert/strict";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { archivedClusters, archivedTopics } from "../../../src/archive/format/archived-topics.ts";
import { openStore } from "../../../src/archive/stores/target.ts";
import { Outcome } from "../../../src/gen/proglog/v1/group_service_pb.ts";
import { ReadConsistency } from "../../../src/gen/proglog/v1/record_pb.ts";
import { ClusterProcesses } from "../../support/child-process/cluster.ts";
import { makeDirectory, removeDirectory } from "../../support/child-process/server.ts";
import { eventually } from "../../support/eventually.ts";

// Goal: when all servers and their directories are gone, the archive has what was acknowledged up to its lag, and groups go on
// where they were. Method: writers and a member of a group at work, the topic's leader killed on the way, then kill -9
// for all and their directories deleted; another cluster gets the archive, and is compared with what clients were told.
const WRITERS = 4;
/** Between two records of a writer. */
const PACE_MS = 10;
/** Short: the rest is read when the leases of the lost member have ended. */
const LEASE = { seconds: 5n, nanos: 0 };

let dir = "";
before(() => {
  dir = makeDirectory("archive");
});
after(() => removeDirectory(dir));

test("a cluster that is lost with all its folders is restored from its archive", async () => {
  const archive = join(dir, "archive");
  const flags = ["--archive", archive, "--archive-interval", "1s"];
  const lost = await ClusterProcesses.start({ dir: join(dir, "lost"), flags });
  const told = new Map<number, string>();
  const settled = new Set<number>();
  try {
    await lost.nodes[0]?.calls.topics.createTopic({ topic: "orders" });
    await lost.whenSettled();
    await lost.nodes[0]?.calls.groups.createGroup({
      topic: "orders",
      group: "g",
      settings: { lease: LEASE },
    });
    let isOver = false;
    const workers = [
      ...Array.from({ length: WRITERS }, (_, writer) => write(lost, writer, told, () => isOver)),
      settle(lost, settled, () => isOver),
    ];
    await eventually("records", () => told.size > 200);
    const leader = await lost.leaderOf("orders");
    await leader.kill();
    const before = told.size;
    await eventually("a new leader", () => told.size > before + 200);
    await lost.restart(leader);
    // The archive has something of the new leader.
    const enough = [...told.keys()].length;
    await eventually("the archive", async () =>
      (await archivedTo(archive)) >= enough ? true : undefined,
    );
    isOver = true;
    await Promise.all(lost.nodes.map((node) => node.kill()));
    await Promise.all(workers);
    for (const node of lost.nodes) lost.wipe(node);
  } finally {
    await lost.close();
  }

  const nextOffset = await archivedTo(archive);
  const found = await ClusterProcesses.start({ dir: join(dir, "found") });
  try {
    const { code, text } = await found.command("restore", archive);
    assert.equal(code, 0, text);
    const { log, groups } = (await found.leaderOf("orders")).calls;
    const restored = new Map<number, string>();
    for (let offset = 0n; offset < nextOffset;) {
      const page = await log.consume({
        topic: "orders",
        start: { case: "offset", value: offset },
        consistency: ReadConsistency.LINEARIZABLE,
      });
      for (const { offset: at, record } of page.records) {
        restored.set(Number(at), Buffer.from(record?.value ?? "").toString());
      }
      offset = page.resumeOffset;
    }
    assert.equal(restored.size, nextOffset);
    for (const [offset, value] of told) {
      if (offset < nextOffset) assert.equal(restored.get(offset), value, `offset ${offset}`);
    }
    const received = new Set<number>();
    await eventually(
      "the rest",
      async () => {
        const answer = await groups.receive({
          topic: "orders",
          group: "g",
          member: "n",
          maxRecords: 1_000,
          wait: { seconds: 1n, nanos: 0 },
        });
        const { records, deliveryId } = answer;
        const offsets = records.map(({ record }) => record?.offset ?? 0n);
        for (const offset of offsets) received.add(Number(offset));
        if (offsets.length > 0) {
          const settlements = [{ deliveryId, offsets, outcome: Outcome.DONE }];
          await groups.settle({ topic: "orders", group: "g", member: "n", settlements });
        }
        return answer.allSettled ? true : undefined;
      },
      { deadlineMs: 90_000 },
    );
    assert.ok(settled.size > 50, `${settled.size} were settled before`);
    assert.ok(received.size < nextOffset, "the group began anew");
    for (let offset = 0; offset < nextOffset; offset += 1) {
      assert.ok(received.has(offset) || settled.has(offset), `offset ${offset} was passed over`);
    }
  } finally {
    await found.close();
  }
});

/** The archive has all records below this offset. */
async function archivedTo(archive: string): Promise<number> {
  const store = await openStore(archive);
  const [clusterId] = await archivedClusters(store);
  if (clusterId === undefined) return 0;
  const topics = await archivedTopics(store, clusterId);
  return topics.find(({ name }) => name === "orders")?.state?.nextOffset ?? 0;
}

/** Appends numbered records, and notes those that were acknowledged. */
async function write(
  cluster: ClusterProcesses,
  writer: number,
  told: Map<number, string>,
  isOver: () => boolean,
): Promise<void> {
  for (let number = 0; !isOver(); number += 1) {
    const value = `${writer}-${number}`;
    const node = cluster.nodes.find(({ isRunning }) => isRunning);
    const records = [{ value: Buffer.from(value) }];
    const answer = await node?.calls.log
      .produce({ topic: "orders", records }, { timeoutMs: 3_000 })
      .catch(() => undefined);
    if (answer !== undefined) told.set(Number(answer.firstOffset), value);
    await pause(PACE_MS);
  }
}

/** A member that is slower than the writers. `settled` gets the offsets that it has asked to settle. */
async function settle(
  cluster: ClusterProcesses,
  settled: Set<number>,
  isOver: () => boolean,
): Promise<void> {
  const member = { topic: "orders", group: "g", member: "m" };
  while (!isOver()) {
    const groups = cluster.nodes.find(({ isRunning }) => isRunning)?.calls.groups;
    try {
      const answer = await groups?.receive({ ...member, maxRecords: 10 }, { timeoutMs: 3_000 });
      const { deliveryId = 0n, records = [] } = answer ?? {};
      const offsets = records.map(({ record }) => record?.offset ?? 0n);
      const settlements = [{ deliveryId, offsets, outcome: Outcome.DONE }];
      // Before the call: a settlement may be committed although its response is lost in a kill.
      for (const offset of offsets) settled.add(Number(offset));
      await groups?.settle({ ...member, settlements }, { timeoutMs: 3_000 });
    } catch {
      // A server is gone: another one answers.
    }
    await pause(100);
  }
}
