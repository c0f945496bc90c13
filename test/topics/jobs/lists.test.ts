// @tiers fast ci
// @runtimes bun

// Goal: the lists and the counts of a queue agree with the state of each job. Method: random calls, after each of which
// all jobs are inspected one by one.

import assert from "node:assert/strict";
import { test } from "node:test";
import { elementAt, hasReason } from "../../../src/base/errors.ts";
import { ORDER_TOTAL } from "../../../src/topics/definitions/settings.ts";
import {
  OUTCOME_DEAD_LETTER,
  OUTCOME_DONE,
  OUTCOME_FAILED,
  OUTCOME_RELEASED,
} from "../../../src/topics/groups/commands.ts";
import type { Job, SearchedJobs } from "../../../src/topics/groups/jobs/job.ts";
import type { GroupsHandle } from "../../../src/topics/groups-handle.ts";
import { integerFrom, makeRandom, seedsFromEnv } from "../../support/prng.ts";
import { shareOfTier } from "../../support/tier.ts";
import { withTime } from "../delays/jobs.ts";
import { CALLER, Queue } from "./queue.ts";

const HOUR_MS = 3_600_000;
const ALL = 1_000;

const offsetsOf = (jobs: readonly { readonly offset: number }[]) =>
  jobs.map(({ offset }) => offset).sort((left, right) => left - right);

/** Compares every list and every count with the states of the jobs that were appended at these offsets. */
async function checkAgreement(queue: Queue, appended: readonly number[]): Promise<Job[]> {
  const { jobs: handle, delays } = queue.topic;
  const groups = queue.topic.groups as GroupsHandle;
  const jobs = await withTime(queue.clock, Promise.all(appended.map((one) => queue.get(one))));
  const inState = (state: Job["state"]) => jobs.filter((job) => job.state === state);
  const blocked = inState("blocked");
  const behind = Map.groupBy(blocked, (job) => job.blockingOffset);
  for (const { blockingOffset, blockingState } of blocked)
    assert.equal(jobs.find(({ offset }) => offset === blockingOffset)?.state, blockingState);

  const status = await withTime(queue.clock, queue.status());
  const blockedBy = (state: string) => blocked.filter((job) => job.blockingState === state).length;
  assert.deepEqual(status.jobCounts, {
    running: inState("running").length,
    retrying: inState("retrying").length,
    blockedByDeadLetter: blockedBy("dead-letter"),
    blockedByRetry: blockedBy("retrying"),
    queued: inState("queued").length,
    blockedKeys: behind.size,
    isEstimated: false,
  });
  assert.equal(await groups.blockedCount(groups.led.group("g")), blocked.length);
  assert.equal(status.deadLetters, inState("dead-letter").length);
  assert.equal(status.delayedRecords, inState("delayed").length);

  assert.deepEqual(offsetsOf(groups.listRetrying("g", 0, ALL)), offsetsOf(inState("retrying")));
  assert.deepEqual(
    offsetsOf(groups.listDeadLetters("g", 0, ALL)),
    offsetsOf(inState("dead-letter")),
  );
  assert.deepEqual(offsetsOf(handle.listRunning("g", 0, ALL)), offsetsOf(inState("running")));
  assert.deepEqual(offsetsOf(delays.list(0, ALL)), offsetsOf(inState("delayed")));
  const queued: Job[] = [];
  for (let from: number | undefined = 0; from !== undefined;) {
    const page: SearchedJobs = await withTime(queue.clock, handle.listQueued("g", from, 8));
    queued.push(...page.found);
    const last = page.found[7];
    from = last === undefined ? page.resumeOffset : last.offset + 1;
  }
  assert.deepEqual(
    queued.map(({ offset }) => offset),
    offsetsOf(inState("queued")),
  );
  const blocking = await withTime(queue.clock, handle.listBlocking("g", 0, ALL));
  assert.deepEqual(
    new Map(blocking.map((job) => [job.offset, job.blockedRecords])),
    new Map([...behind].map(([offset, followers]) => [offset, followers.length])),
  );
  return jobs;
}

test("a rescheduled job that no worker has reached is retrying, and blocks its key", async () => {
  const queue = await Queue.start();
  const appended: number[] = [];
  for (const key of ["a", "a", "a", "a", "", ""]) appended.push(await queue.append(key));
  for (const offset of [1, 3, 4]) await queue.reschedule(offset, { delayMs: HOUR_MS });
  const states = async () => (await checkAgreement(queue, appended)).map(({ state }) => state);
  assert.deepEqual(await states(), [
    "queued",
    "retrying",
    "blocked",
    "blocked",
    "retrying",
    "queued",
  ]);

  const skip = { group: "g", offsets: [0, 1, 2], includesRetrying: true };
  assert.equal(await queue.topic.jobs.skip(skip, CALLER), 1);
  assert.deepEqual(await states(), [
    "queued",
    "canceled",
    "queued",
    "retrying",
    "retrying",
    "queued",
  ]);
  assert.equal(await queue.topic.groups.retryDeadLetters("g", [], true), 2);
  assert.deepEqual(await states(), ["queued", "canceled", "queued", "queued", "queued", "queued"]);
  await queue.stop();
});

for (const seed of shareOfTier(seedsFromEnv(12), 2)) {
  test(`the lists and the counts agree with the state of each job (seed ${seed})`, async () => {
    const random = makeRandom(seed);
    const upTo = (max: number) => integerFrom(random, 0, max);
    const anyOf = <T>(...items: T[]) => elementAt(items, upTo(items.length - 1));
    const settings = {
      leaseMs: 10 * HOUR_MS,
      attemptsMax: anyOf(2, 20),
      openMax: anyOf(4, 50),
      continuesPastDeadLetters: upTo(1),
      ...(upTo(5) === 0 && { order: ORDER_TOTAL }),
    };
    const queue = await Queue.start(settings, {}, seed);
    const groups = () => queue.topic.groups;
    const held: { deliveryId: number; offsets: readonly number[] }[] = [];
    const appended = [await queue.append("a")];
    const settle = async () => {
      const { deliveryId = 0, offsets = [] } = held.shift() ?? {};
      const settlements = offsets.map((offset) => {
        const others = [OUTCOME_FAILED, OUTCOME_RELEASED, OUTCOME_DEAD_LETTER];
        const outcome = anyOf(OUTCOME_DONE, OUTCOME_DONE, ...others);
        return { deliveryId, offsets: [offset], outcome, delayMs: anyOf(0, 60_000), reason: "" };
      });
      await groups().settle({ group: "g", member: "m", sequence: 0, settlements });
    };

    for (let step = 0; step < 150; step += 1) {
      const jobs = await checkAgreement(queue, appended);
      const unfinished = jobs.filter(
        ({ state }) => !["done", "canceled", "unknown"].includes(state),
      );
      const { offset, state } = anyOf(...unfinished, anyOf(...jobs));
      const isRetriable = Number(state === "retrying" || state === "dead-letter");
      const choice = upTo(99);
      if (choice < 25) {
        const options = upTo(4) === 0 ? { delayMs: anyOf(60_000, HOUR_MS) } : undefined;
        appended.push(await queue.append(anyOf("", "a", "a", "b", "c"), "", options));
      } else if (choice < 38) {
        const { delivered } = (await queue.receive(1 + upTo(5))).received;
        if (delivered?.offsets.length) held.push(delivered);
      } else if (choice < 51) await settle();
      else if (choice < 71) {
        await queue
          .reschedule(offset, { delayMs: anyOf(0, 60_000, HOUR_MS) })
          .catch((error) => assert(hasReason(error, "JOB_NOT_WAITING"), error));
        // A delayed job that was made due is released in the background.
        await queue.clock.advance(100);
      } else if (choice < 78) await queue.cancel(offset);
      else if (choice < 84)
        assert.equal(await groups().retryDeadLetters("g", [offset], true), isRetriable);
      else if (choice < 89)
        assert.equal(await groups().skipDeadLetters("g", [offset], true), isRetriable);
      else if (choice < 94) await queue.clock.advance(100_000);
      else if (choice < 98) await groups().move("g", offset);
      else await queue.restart(upTo(1) === 0);
    }
    await queue.stop();
  });
}
