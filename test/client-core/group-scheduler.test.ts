import assert from "node:assert/strict";
import { test } from "node:test";
import { waitFor } from "../../src/base/wait.ts";
import { OUTCOME, type SettleCall, toDuration } from "../../src/client-core/group-member.ts";
import {
  type PartitionedGroupCalls,
  runPartitions,
} from "../../src/client-core/group-scheduler.ts";
import { RateLimit } from "../../src/client-core/rate-limit.ts";
import { SeededRandom } from "../../src/testing/random.ts";
import { SimClock } from "../../src/testing/sim-clock.ts";

const RECORD = { record: { offset: 0n } };
const HOUR_MS = 3_600_000;

// Partition 0 responds so late that partition 1 gets its slot at 500 ms, and begins the only record of the hour 20 ms later.
for (const [when, lateMs] of Object.entries({ before: 510, after: 700 })) {
  test(`a late delivery is released if it arrives ${when} the rate limit is reached`, async () => {
    const [clock, stop] = [new SimClock(), new AbortController()];
    const limit = new RateLimit(clock, 1, HOUR_MS);
    const outcomes: Record<string, number> = {};
    const settle = async ({ topic, settlements }: SettleCall) => {
      for (const { outcome } of settlements) outcomes[topic] = outcome;
      return { leaseEndsAfter: toDuration(30_000), lostCount: 0 };
    };
    const groups: PartitionedGroupCalls<typeof RECORD> = {
      settle,
      async receive(request) {
        if (request.topic === "t") throw new Error("PARTITION_REQUIRED");
        await waitFor(clock, request.topic === "t~0" ? lateMs : 20);
        return { ...(await settle(request)), records: [RECORD], deliveryId: 1n };
      },
      async findReadyPartitions() {
        await waitFor(clock, 1);
        return { readyPartitions: [0, 1], unavailablePartitions: [] };
      },
    };
    const running = runPartitions({
      ...{ groups, clock, limit, topic: "t", group: "g", concurrency: 1, signal: stop.signal },
      ...{ random: new SeededRandom(1), answerMs: 5_000, giveUpMs: 5_000, recordsMax: () => 1 },
      failureOf: () => {
        return { reason: "PARTITION_REQUIRED", message: "", isRetryable: false, mayBeDone: false };
      },
      async work(member, delivery) {
        member.settle(delivery, [0n], limit.take(member, 1) ? OUTCOME.done : OUTCOME.released);
      },
    });
    await clock.advance(60_000);
    assert.deepEqual(outcomes, { "t~0": OUTCOME.released, "t~1": OUTCOME.done });
    stop.abort();
    await Promise.all([running, clock.advance(1_000)]);
  });
}
