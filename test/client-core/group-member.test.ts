import assert from "node:assert/strict";
import { test } from "node:test";
import {
  type GroupCalls,
  groupMember,
  OUTCOME,
  type Settlement,
} from "../../src/client-core/group-member.ts";
import { SystemClock } from "../../src/platform/runtime.ts";
import { SeededRandom } from "../../src/testing/random.ts";
import { SimClock } from "../../src/testing/sim-clock.ts";

const RECORD = { record: { offset: 7n } };
const LEASE = { seconds: 30n, nanos: 0 };

/**
 * A server that delivers a record with each call, and calls whatever `Settle` brings late. The second answer is lost,
 * until the call is repeated.
 * @param settled gets what `Settle` brings
 */
function lossyServer(settled: Settlement[]): GroupCalls<typeof RECORD> {
  const seen = new Set<bigint>();
  return {
    async receive({ sequence }, { signal }) {
      const isLost = sequence === 2n && !seen.has(sequence);
      seen.add(sequence);
      if (!isLost) {
        return { records: [RECORD], deliveryId: sequence, leaseEndsAfter: LEASE, lostCount: 0 };
      }
      return await new Promise((_, reject) => {
        signal?.addEventListener("abort", () => reject(signal.reason), { once: true });
      });
    },
    async settle({ settlements }) {
      settled.push(...settlements);
      return { leaseEndsAfter: undefined, lostCount: 1 };
    },
  };
}

for (const isInterrupted of [true, false]) {
  const name = isInterrupted
    ? "what an interrupted call has settled is not reported as taken by others, and what it got is given back"
    : "what others have got meanwhile is reported";
  test(name, async () => {
    const stop = new AbortController();
    const taken: number[] = [];
    const settled: Settlement[] = [];
    const member = groupMember({
      groups: lossyServer(settled),
      clock: new SystemClock(),
      topic: "t",
      group: "g",
      random: new SeededRandom(1),
      answerMs: 1_000,
      giveUpMs: 1_000,
      signal: stop.signal,
      failureOf: (thrown) => {
        throw thrown;
      },
      onTaken: (count) => taken.push(count),
    });
    const delivery = await member.receive(1, 1_000);
    assert.ok(delivery !== undefined);
    member.settle(delivery, [7n], OUTCOME.done);
    if (isInterrupted) {
      const next = member.receive(1, 1_000);
      stop.abort(new Error("stopped"));
      await assert.rejects(next, /stopped/);
    }
    await member.close();
    assert.deepEqual(taken, isInterrupted ? [] : [1]);
    const outcomes = settled.map(({ deliveryId, outcome }) => [deliveryId, outcome]);
    assert.deepEqual(outcomes, isInterrupted ? [[2n, OUTCOME.released]] : [[1n, OUTCOME.done]]);
  });
}

test("a server may be lost before it had a record for the member", async () => {
  const answers = [{ records: [] }, undefined, { records: [RECORD] }];
  const groups: GroupCalls<typeof RECORD> = {
    async receive({ wait }) {
      // Without a record the server answers when the call has waited.
      const answer = answers.length === 3 && wait.seconds > 0n ? undefined : answers.shift();
      if (answer === undefined) throw new Error("lost");
      return { ...answer, deliveryId: 1n, leaseEndsAfter: LEASE, lostCount: 0 };
    },
    settle: async () => ({ lostCount: 0 }),
  };
  const member = groupMember({
    groups,
    clock: new SystemClock(),
    topic: "t",
    group: "g",
    answerMs: 1_000,
    random: new SeededRandom(1),
    giveUpMs: 10_000,
    signal: new AbortController().signal,
    failureOf: () => ({ reason: undefined, message: "lost", isRetryable: true, mayBeDone: true }),
  });
  assert.equal(await member.receive(1, 20_000), undefined);
  assert.deepEqual((await member.receive(1, 20_000))?.records, [RECORD]);
});

test("a lease counts from when the server was called that has answered, not one before it", async () => {
  const clock = new SystemClock();
  let nowMs = 0;
  clock.monotonicMs = () => nowMs;
  const groups: GroupCalls<typeof RECORD> = {
    async receive(_, { onSend }) {
      nowMs += 30_000;
      onSend?.();
      return { records: [RECORD], deliveryId: 1n, leaseEndsAfter: LEASE, lostCount: 0 };
    },
    settle: async () => ({ lostCount: 0 }),
  };
  const member = groupMember({
    groups,
    clock,
    topic: "t",
    group: "g",
    answerMs: 1_000,
    giveUpMs: 1_000,
    random: new SeededRandom(1),
    failureOf: () => assert.fail(),
    signal: new AbortController().signal,
  });
  assert.equal((await member.receive(1, 0))?.leaseEndMs, 60_000);
});

test("a lease is renewed after a quarter, so that it outlasts an outage of two thirds", async () => {
  const clock = new SimClock();
  const sentMs: number[] = [];
  const member = groupMember({
    groups: {
      ...lossyServer([]),
      async settle() {
        const nowMs = clock.monotonicMs();
        sentMs.push(nowMs);
        if (nowMs >= 15_000 && nowMs < 35_000) throw new Error("lost");
        return { leaseEndsAfter: LEASE, lostCount: 0 };
      },
    },
    clock,
    topic: "t",
    group: "g",
    answerMs: 1_000,
    giveUpMs: 1_000,
    random: new SeededRandom(1),
    failureOf: () => assert.fail(),
    signal: new AbortController().signal,
  });
  await member.whileLeased((await member.receive(1, 0)) ?? assert.fail(), async (leaseEnded) => {
    await clock.advance(60_000);
    assert.equal(leaseEnded.aborted, false);
  });
  assert.deepEqual(sentMs.slice(0, 2), [7_500, 15_000]);
});
