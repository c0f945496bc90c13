// @tiers ci

// How often a group delivers while small appends come without a pause.
import assert from "node:assert/strict";
import { test } from "node:test";
import { AbortSource } from "../../../src/base/abortable.ts";
import { pause } from "../../../src/base/pause.ts";
import { settle } from "../../../src/testing/sim-clock.ts";
import { type GroupSettings, ORDER_TOTAL } from "../../../src/topics/definitions/settings.ts";
import { OUTCOME_DONE, type Settlement } from "../../../src/topics/groups/commands.ts";
import { stop } from "../../cluster/refusals.ts";
import { keyed } from "../../support/keyed-records.ts";
import { startNode } from "../../support/simulated/node.ts";

const NOT_DRAINING = new AbortController().signal;
const CALL = { group: "g", sequence: 0, recordsMax: 100, bytesMax: 100_000, waitMs: 10_000 };

/** A topic with a group whose members finish what they get at once, or in `workMs`. */
async function startGroup(settings: GroupSettings = {}, members = 10, workMs = 0) {
  const life = await startNode();
  await life.node.topics.create("t", {});
  const topic = life.node.topics.topic("t");
  await topic.groups.create("g", 0, settings);
  const raft = life.node.work.replicas.list().find(({ entry }) => entry.name === "t")?.raft;
  assert.ok(raft !== undefined);
  const firstIndex = raft.lastCommandIndex;
  const draining = new AbortController();
  /** Entries that have delivered something. */
  const delivering = new Set<number>();
  let appendedCount = 0;
  let deliveredCount = 0;
  const work = async (member: string) => {
    let settlements: readonly Settlement[] = [];
    while (!draining.signal.aborted) {
      const call = { ...CALL, member, settlements };
      const { received } = await topic.groups.receive(call, new AbortSource(), draining.signal);
      if (received.delivered === undefined) return;
      const { deliveryId, offsets } = received.delivered;
      delivering.add(raft.lastCommandIndex);
      deliveredCount += offsets.length;
      if (workMs > 0) await pause(life.clock, workMs);
      settlements = [
        { deliveryId, offsets, outcome: OUTCOME_DONE, delayMs: undefined, reason: "" },
      ];
    }
  };
  const working = Array.from({ length: members }, (_, number) => work(`m${number}`));
  return {
    life,
    topic,
    draining,
    counts: () => ({
      entries: raft.lastCommandIndex - firstIndex,
      deliveries: delivering.size,
      lag: appendedCount - deliveredCount,
    }),
    /** So many appends at once. */
    append(count: number, keyOf = (offset: number) => `key-${offset}`, records = 10): void {
      for (let left = count; left > 0; left -= 1) {
        const keys = Array.from({ length: records }, (_, at) => keyOf(appendedCount + at));
        appendedCount += keys.length;
        void topic.produce({ records: keys.map((key) => keyed(key, "x")) });
      }
    },
    /** Checks that the last records do not wait for an append that does not come. */
    async end(): Promise<void> {
      await life.clock.advance(15);
      assert.equal(deliveredCount, appendedCount);
      draining.abort();
      await Promise.all(working);
      await stop(life);
    },
  };
}

for (const appendsPerMs of [1, 5]) {
  test(`at ${appendsPerMs} appends a millisecond, deliveries are batched and records wait at most 6 ms`, async () => {
    const { life, counts, append, end } = await startGroup();
    for (let ms = 0; ms < 200; ms += 1) {
      append(appendsPerMs);
      await life.clock.advance(1);
      assert.ok(counts().lag <= 6 * 10 * appendsPerMs, `${counts().lag} records wait`);
    }
    const { entries, deliveries } = counts();
    assert.ok(deliveries <= 200 / 4 + 5, `${deliveries} deliveries`);
    assert.ok(entries <= 200 + 5, `${entries} entries`);
    await end();
  });
}

for (const everyMs of [4, 5, 5.5]) {
  test(`appends that come every ${everyMs} ms deliver their own records`, async () => {
    const { life, counts, append, end } = await startGroup();
    await settle();
    for (let left = 50; left > 0; left -= 1) {
      append(1, undefined, 50);
      await life.clock.advance(everyMs);
    }
    assert.deepEqual(counts(), { entries: 50, deliveries: 50, lag: 0 });
    await end();
  });
}

for (const [who, members, workMs] of [
  ["are back at once", 10, 0],
  ["come back while records are gathered", 6, 2],
] as const) {
  test(`for members that ${who}, deliveries and settlements need no entries of their own`, async () => {
    const { life, counts, append, end } = await startGroup({}, members, workMs);
    const flow = async (durationMs: number) => {
      for (let ms = 0; ms < durationMs; ms += 1) {
        append(5);
        await life.clock.advance(1);
        assert.ok(counts().lag <= 400, `${counts().lag} records wait`);
      }
    };
    await flow(40);
    const before = counts();
    await flow(90);
    assert.equal(counts().entries - before.entries, 90);
    await end();
  });
}

test("a group keeps up on a server whose turns of the event loop are long", async (t) => {
  const { life, counts, append, end } = await startGroup();
  const schedule = life.clock.schedule.bind(life.clock);
  t.mock.method(life.clock, "schedule", (delayMs: number, callback: () => void) =>
    schedule(Math.max(delayMs, 3), callback),
  );
  for (let ms = 0; ms < 200; ms += 1) {
    append(5);
    await life.clock.advance(1);
    assert.ok(counts().lag <= 1_000, `${counts().lag} records wait after ${ms} ms`);
  }
  await life.clock.advance(15);
  await end();
});

// The members leave at each point of a gathering window.
for (const flowMs of [20, 21, 22, 23, 24]) {
  test(`members that leave after ${flowMs} ms of appends take no records with them`, async () => {
    const { life, topic, draining, counts, append } = await startGroup();
    for (let ms = 0; ms < flowMs; ms += 1) {
      append(1);
      await life.clock.advance(1);
    }
    draining.abort();
    await life.clock.advance(15);
    const call = { ...CALL, member: "next", settlements: [], recordsMax: 1_000, waitMs: 0 };
    const { received } = await topic.groups.receive(call, new AbortSource(), NOT_DRAINING);
    assert.equal(received.delivered?.offsets.length ?? 0, counts().lag);
    await stop(life);
  });
}

test("records are delivered while an append is under way at all times", async () => {
  const { life, counts, append, end } = await startGroup();
  let release = () => {};
  // Not until the journal needs another file: at one write a millisecond, appends would wait for that.
  for (let ms = 0; ms < 80; ms += 1) {
    append(5);
    // The write that was held ends, and that of these appends begins.
    release();
    release = life.fs.hold({ op: "write" });
    await life.clock.advance(1);
    assert.ok(counts().lag <= 650, `${counts().lag} records wait after ${ms} ms`);
  }
  release();
  await end();
});

test("deliveries share the entries of appends when an entry takes longer than records are gathered", async () => {
  const { life, counts, append, end } = await startGroup();
  for (let round = 0; round < 20; round += 1) {
    const release = life.fs.hold({ op: "write" });
    for (let ms = 0; ms < 20; ms += 1) {
      append(1);
      await life.clock.advance(1);
    }
    release();
    await settle();
  }
  assert.ok(counts().entries <= 2 * 20 + 5, `${counts().entries} entries`);
  await end();
});

for (const [what, settings, keyOf] of [
  ["a group with total order", { order: ORDER_TOTAL }, undefined],
  ["a key with most of the records", {}, (offset: number) => `key-${offset % 10 ? 0 : offset}`],
] as const) {
  test(`${what} does not fall behind while other members wait`, async () => {
    const { life, counts, append, end } = await startGroup(settings);
    for (let ms = 0; ms < 200; ms += 1) {
      append(8, keyOf);
      await life.clock.advance(1);
      assert.ok(counts().lag <= 1_000, `${counts().lag} records wait after ${ms} ms`);
    }
    await end();
  });
}

for (const [what, records] of [
  ["gathered", 10],
  ["delivered by their appends", 100],
] as const) {
  test(`a call waits no longer than it asks for, while records for others are ${what}`, async () => {
    const { life, topic, append, end } = await startGroup({}, 100);
    let waitedMs: number | undefined;
    for (let ms = 0; ms < 60; ms += 1) {
      append(1, undefined, records);
      if (ms === 20) {
        const startMs = life.clock.monotonicMs();
        const call = { ...CALL, member: "impatient", settlements: [], waitMs: 10 };
        void topic.groups.receive(call, new AbortSource(), NOT_DRAINING).then(() => {
          waitedMs = life.clock.monotonicMs() - startMs;
        });
      }
      await life.clock.advance(1);
    }
    assert.ok(waitedMs !== undefined && waitedMs >= 10 && waitedMs <= 20, `${waitedMs} ms`);
    await end();
  });
}
