// @tiers ci

// A group on a node, from a seed: keys of which some have most records, appends of all sizes that do not pause, and
// members that take much, are slow, fail records and lose them. So keys fall far behind while deliveries share the
// entries of appends, which the simulations with their few records never come to.
import assert from "node:assert/strict";
import { test } from "node:test";
import { AbortSource } from "../../../src/base/abortable.ts";
import { hasReason } from "../../../src/base/errors.ts";
import { ORDER_PER_KEY, ORDER_TOTAL } from "../../../src/topics/definitions/settings.ts";
import {
  OUTCOME_DONE,
  OUTCOME_FAILED,
  type Settlement,
} from "../../../src/topics/groups/commands.ts";
import { stop } from "../../cluster/refusals.ts";
import { keyed } from "../../support/keyed-records.ts";
import { makeRandom, seedsFromEnv } from "../../support/prng.ts";
import { startNode } from "../../support/simulated/node.ts";

const ROUNDS = 100;
const END_MS_MAX = 200_000;

for (const seed of seedsFromEnv([1, 2, 3, 30, 53])) {
  test(`under a steady flow each record is done once, in the order of its key, seed ${seed}`, async () => {
    const random = makeRandom(seed * 7_919);
    const below = (limit: number) => Math.floor(random() * limit);
    const oneOf = (...numbers: number[]) => numbers[below(numbers.length)] ?? 0;
    const life = await startNode({ seed });
    const { node, clock } = life;
    await node.topics.create("t", {});
    const topic = node.topics.topic("t");
    const order = oneOf(ORDER_PER_KEY, ORDER_PER_KEY, ORDER_PER_KEY, ORDER_TOTAL);
    const limits = { openMax: oneOf(150, 1_000), keysBehindMax: oneOf(5, 10_000) };
    await topic.groups.create("g", 0, { order, attemptsMax: 100, leaseMs: 1_000, ...limits });

    /** Of each record, and the offsets of each key that are not done. */
    const keys: string[] = [];
    const open = new Map<string, number[]>();
    let doneCount = 0;
    const finish = (offset: number) => {
      const next = open.get(keys[offset] ?? "")?.shift();
      assert.equal(offset, next, `record ${offset} came instead of ${next}`);
      doneCount += 1;
    };

    const draining = new AbortController();
    const pause = (ms: number) => new Promise<void>((resolve) => clock.schedule(ms, resolve));
    const work = async (member: string, recordsMax: number, slowMs: number) => {
      const bytesMax = oneOf(500, 100_000, 100_000);
      let settlements: Settlement[] = [];
      for (let sequence = 1; !draining.signal.aborted; sequence += 1) {
        const sizes = { recordsMax, bytesMax, waitMs: oneOf(2, 1_000, 1_000) };
        const call = { group: "g", member, sequence, settlements, ...sizes };
        const result = await topic.groups.receive(call, new AbortSource(), draining.signal);
        assert.deepEqual(result.settled.lost, []);
        const { deliveryId = 0 } = result.received.delivered ?? {};
        const offsets = result.received.records.parts.flatMap(({ run, first, end }) => [
          ...run.offsets.subarray(first, end),
        ]);
        settlements = [];
        if (random() < 0.01) continue; // until the lease ends
        const failedFrom = random() < 0.05 ? below(offsets.length) : offsets.length;
        const [done, failed] = [offsets.slice(0, failedFrom), offsets.slice(failedFrom)];
        done.forEach(finish);
        settlements = [
          { deliveryId, offsets: done, outcome: OUTCOME_DONE, delayMs: undefined, reason: "" },
          { deliveryId, offsets: failed, outcome: OUTCOME_FAILED, delayMs: below(10), reason: "" },
        ].filter((settlement) => settlement.offsets.length > 0);
        if (slowMs > 0) await pause(below(slowMs));
      }
    };
    let failure: unknown;
    const working = Array.from({ length: oneOf(1, 2, 3, 10) }, (_, number) =>
      work(`m${number}`, oneOf(40, 100, 100, 300), oneOf(0, 3, 15, 100)).catch((error) => {
        failure ??= error;
      }),
    );

    const [busyPart, keyCount] = [oneOf(0.1, 0.3, 0.9), oneOf(3, 50, 5_000)];
    const append = (count: number) => {
      const own = Array.from({ length: count }, () =>
        random() < busyPart ? "busy" : `${below(keyCount)}`,
      );
      const records = own.map((key) => keyed(key, "x"));
      if (random() < 0.03) {
        const refused = topic.produce({ records, expectedNextOffset: 2 ** 40 });
        return assert.rejects(refused, (error) => hasReason(error, "OFFSET_MISMATCH"));
      }
      for (const name of own) {
        const key = order === ORDER_TOTAL ? "all" : name;
        if (!open.has(key)) open.set(key, []);
        open.get(key)?.push(keys.length);
        keys.push(key);
      }
      return topic.produce({ records });
    };
    const appends: Promise<unknown>[] = [];
    const slowDiskPart = oneOf(0, 0.3);
    let release = () => {};
    const everyMs = oneOf(1, 5, 5);
    for (let round = 0; round < ROUNDS; round += 1) {
      for (let left = oneOf(0, 1, 1, 1, 4); left > 0; left -= 1) {
        appends.push(append(oneOf(1, 10, 10, 50, 50, 150)));
      }
      if (random() < 0.01)
        appends.push(topic.groups.update("g", { retryDelayMs: below(9) + 1 }, []));
      release();
      release = random() < slowDiskPart ? life.fs.hold({ op: "write" }) : () => {};
      await clock.advance(everyMs);
    }
    release();
    await Promise.all(appends);
    for (let ms = 0; ms < END_MS_MAX && doneCount < keys.length && !failure; ms += 50) {
      await clock.advance(50);
    }
    draining.abort();
    await clock.advance(100);
    await Promise.all(working);
    await stop(life);
    assert.ifError(failure);
    assert.equal(doneCount, keys.length);
  });
}
