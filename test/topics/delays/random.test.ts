// @tiers fast release
// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { SimClock } from "../../../src/testing/sim-clock.ts";
import { ORDER_PER_KEY, ORDER_TOTAL } from "../../../src/topics/definitions/settings.ts";
import type { ReceiveResult } from "../../../src/topics/delivery/calls.ts";
import { OUTCOME_DONE, OUTCOME_RELEASED } from "../../../src/topics/groups/commands.ts";
import { stop } from "../../cluster/refusals.ts";
import { keyed } from "../../support/keyed-records.ts";
import { integerFrom, makeRandom, seedsFromEnv } from "../../support/prng.ts";
import { startNode } from "../../support/simulated/node.ts";
import { shareOfTier } from "../../support/tier.ts";
import { drain, jobsOf, readValues, receive, settle, withTime } from "./jobs.ts";

const MEMBERS = ["a", "b", "c"];

for (const seed of shareOfTier(seedsFromEnv(4))) {
  test(`members get every record once, in order and never early, across power cuts (seed ${seed})`, async () => {
    const random = makeRandom(seed);
    const upTo = (max: number) => integerFrom(random, 0, max);
    const order = seed % 3 === 0 ? ORDER_TOTAL : ORDER_PER_KEY;
    let life = await startNode({ seed });
    let { clock } = life;
    await life.node.topics.create("t", {});
    let topic = life.node.topics.topic("t");
    await topic.groups.create("g", 0, { order, leaseMs: 3_600_000, openMax: 20 });
    /** By value, which is the record's number. */
    const sent: { offset: number; key: string; dueUs: number }[] = [];
    const done: number[] = [];
    const held = new Map<string, ReceiveResult>();

    const produce = async () => {
      const batch = Array.from({ length: 1 + upTo(4) }, (_, index) => {
        return { index, key: `k${upTo(3)}`, delayMs: upTo(1) * (1 + upTo(3_000)) };
      });
      const nowUs = clock.wallUs();
      const options = batch.filter(({ delayMs }) => delayMs > 0);
      const records = batch.map(({ key, index }) => keyed(key, `${sent.length + index}`));
      const { firstOffset } = await topic.produce({ records, ...(options[0] && { options }) });
      for (const { index, key, delayMs } of batch) {
        sent.push({ offset: firstOffset + index, key, dueUs: nowUs + delayMs * 1_000 });
      }
    };

    const work = async (member: string, outcome: number) => {
      const result = held.get(member);
      if (result !== undefined) {
        held.delete(member);
        await settle(topic, "g", result, { member, outcome, delayMs: upTo(2_000) });
        if (outcome === OUTCOME_DONE) done.push(...jobsOf(result).map(({ value }) => +value));
        return;
      }
      const received = await withTime(clock, receive(topic, "g", member, 0, 1 + upTo(6)));
      for (const { value, offset, originalOffset = offset } of jobsOf(received)) {
        assert.equal(originalOffset, sent[+value]?.offset);
        assert(clock.wallUs() >= (sent[+value]?.dueUs ?? 0), `${value} is early`);
        held.set(member, received);
      }
    };

    const checkCounts = async () => {
      const { lagRecords, delayedRecords, blockedRecords } = (await topic.groups.get("g")).status;
      const notDue = (slackUs: number) =>
        sent.filter(({ dueUs }) => dueUs > clock.wallUs() - slackUs).length;
      assert(delayedRecords >= notDue(0) && delayedRecords <= notDue(1_000_000));
      if (blockedRecords === undefined) return;
      assert.equal(lagRecords + delayedRecords, sent.length - done.length);
    };

    for (let step = 0; step < 400; step += 1) {
      const choice = upTo(99);
      if (choice < 15) await produce();
      else if (choice < 75) {
        await work(MEMBERS[upTo(2)] ?? "", upTo(9) === 0 ? OUTCOME_RELEASED : OUTCOME_DONE);
      } else if (choice < 98) await clock.advance(upTo(400));
      else {
        life.fs.crash();
        const nowUs = clock.wallUs();
        clock = new SimClock();
        clock.jumpWall(nowUs - clock.wallUs());
        life = await startNode({ fs: life.fs.reopen(), seed: 1_000 + step, clock });
        topic = life.node.topics.topic("t");
      }
      await checkCounts();
    }
    for (const member of [...held.keys()]) await work(member, OUTCOME_DONE);
    await clock.advance(10_000);
    done.push(...(await withTime(clock, drain(topic, "g"))).map(Number));
    await checkCounts();

    const all = sent.map((_, number) => number);
    assert.deepEqual((await readValues(topic)).map(Number), all);
    assert.deepEqual(
      done.toSorted((left, right) => left - right),
      all,
    );
    // A group that starts later has each key's records in the same order.
    await topic.groups.create("replay", 0, { order: ORDER_TOTAL });
    const replayed = (await withTime(clock, drain(topic, "replay"))).map(Number);
    for (const key of new Set(sent.map((one) => one.key))) {
      const isOfKey = (number: number) => order === ORDER_TOTAL || sent[number]?.key === key;
      assert.deepEqual(done.filter(isOfKey), replayed.filter(isOfKey));
    }
    await stop(life);
  });
}
