// @tiers fast release
// @runtimes bun node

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
import { type Ending, Endings } from "../../../src/topics/groups/jobs/endings.ts";
import { integerFrom, makeRandom, seedsFromEnv } from "../../support/prng.ts";
import { shareOfTier } from "../../support/tier.ts";
import { jobsOf, withTime } from "../delays/jobs.ts";
import { Queue } from "./queue.ts";

/** What a program knows about a job from the responses that it got. */
interface Known {
  readonly offset: number;
  readonly key: string;
  readonly id: string;
  state: "waiting" | "running" | "dead-letter" | "done" | "canceled";
  /** The offset with which a member has received it. */
  received?: number;
  dueUs: number;
  /** Its cancellation was requested while it was running. */
  isStopping?: true;
}

const WAITING = ["delayed", "queued", "blocked", "retrying"];

for (const seed of shareOfTier(seedsFromEnv(6))) {
  test(`every job runs once, in order and never early, unless it was canceled (seed ${seed})`, async () => {
    const random = makeRandom(seed);
    const upTo = (max: number) => integerFrom(random, 0, max);
    const continues = seed % 3 === 0;
    const settings = {
      attemptsMax: 100,
      openMax: 12,
      continuesPastDeadLetters: Number(continues),
      // A low limit makes the group pack its dead letters.
      ...(seed % 2 === 0 && { keysBehindMax: 4 }),
      ...(seed % 5 === 0 && { order: ORDER_TOTAL }),
    };
    const queue = await Queue.start(settings, { deduplicationWindowMs: 3_600_000 }, seed);
    const jobs: Known[] = [];
    const held = new Map<string, { deliveryId: number; jobs: Known[] }>();
    const lastDone = new Map<string, number>();
    const laneOf = ({ key, offset }: Known) => (settings.order ? "all" : key || `${offset}`);
    const canChange = ({ state }: Known) => state === "waiting" || state === "dead-letter";
    const anyOffset = (job: Known) => (upTo(1) === 0 ? job.offset : (job.received ?? job.offset));
    const anyJob = () => {
      const some = upTo(4) > 0 && jobs.some(canChange) ? jobs.filter(canChange) : jobs;
      return elementAt(some, upTo(some.length - 1));
    };

    const append = async (key = "abc".charAt(upTo(3)), id = `${jobs.length}`) => {
      const delayMs = upTo(2) === 0 ? 1 + upTo(2_000) : 0;
      const dueUs = queue.clock.wallUs() + delayMs * 1_000;
      const offset = await queue.append(key, `${jobs.length}`, { id, delayMs });
      const first = jobs.find((job) => job.id === id && job.state !== "canceled");
      if (first !== undefined) return assert.equal(offset, first.offset);
      assert(offset > (jobs.at(-1)?.offset ?? -1), "the job was dropped as a duplicate");
      jobs.push({ offset, key, id, state: "waiting", dueUs });
    };

    const receive = async (member: string) => {
      const result = await queue.receive(1 + upTo(5), member);
      return () => {
        const own = jobsOf(result).map(({ value, offset }) => {
          const job = elementAt(jobs, Number(value));
          assert.equal(job.state, "waiting", `job ${job.offset}`);
          assert(queue.clock.wallUs() >= job.dueUs, `job ${job.offset} is early`);
          return Object.assign(job, { state: "running", received: offset } as const);
        });
        const { deliveryId = 0 } = result.received.delivered ?? {};
        if (own.length > 0) held.set(member, { deliveryId, jobs: own });
      };
    };

    const settle = async (member: string, mayFail: boolean) => {
      const { deliveryId = 0, jobs: own = [] } = held.get(member) ?? {};
      held.delete(member);
      const failed = new Set<string>();
      const settlements = own.map((job) => {
        const [lane, offset] = [laneOf(job), job.received ?? 0];
        job.state = job.isStopping ? "canceled" : "waiting";
        const settlement = { deliveryId, offsets: [offset], delayMs: upTo(2_000), reason: "No" };
        if (failed.has(lane)) return { ...settlement, outcome: OUTCOME_RELEASED };
        const outcome = (mayFail && [OUTCOME_FAILED, OUTCOME_DEAD_LETTER][upTo(5)]) || OUTCOME_DONE;
        if (outcome === OUTCOME_DONE) {
          assert(continues || offset > (lastDone.get(lane) ?? -1), `${offset} is out of order`);
          lastDone.set(lane, offset);
          job.state = "done";
        } else failed.add(lane);
        if (outcome === OUTCOME_DEAD_LETTER && !job.isStopping) job.state = "dead-letter";
        return { ...settlement, outcome };
      });
      const call = { group: "g", member, sequence: 0, settlements };
      assert.equal((await queue.topic.groups.settle(call)).lostCount, 0);
    };

    /** @returns a check for the time when the outcome of a concurrent delivery is known too */
    const change = async (job: Known, delayMs: number | undefined) => {
      const dueUs = queue.clock.wallUs() + (delayMs ?? 0) * 1_000;
      const isChanged =
        delayMs === undefined
          ? (await queue.cancel(anyOffset(job))) === "canceled" && job.state !== "canceled"
          : await queue.reschedule(anyOffset(job), { delayMs }).then(Boolean, (error) => {
              if (!hasReason(error, "JOB_NOT_WAITING")) throw error;
            });
      if (!isChanged) return () => assert(!canChange(job), `job ${job.offset} was not changed`);
      assert(canChange(job), `job ${job.offset} was changed while it was ${job.state}`);
      Object.assign(job, { dueUs, state: delayMs === undefined ? "canceled" : "waiting" });
      return () => {};
    };

    const check = async (some: readonly Known[]) => {
      const states = await queue.states(...some.map(anyOffset));
      assert.deepEqual(
        states.map((state) => (WAITING.includes(state) ? "waiting" : state)),
        some.map(({ state }) => state),
      );
      const { lagRecords, delayedRecords, jobCounts } = await queue.status();
      const count = (wanted: string) => jobs.filter(({ state }) => state === wanted).length;
      assert(jobCounts !== undefined);
      const { running, retrying, queued, blockedByDeadLetter, blockedByRetry } = jobCounts;
      assert.equal(lagRecords + delayedRecords, count("waiting") + count("running"));
      assert.equal(running + retrying + queued + blockedByDeadLetter + blockedByRetry, lagRecords);
      assert.equal(running, count("running"));
    };

    await append();
    for (let step = 0; step < 300; step += 1) {
      const [choice, job, member] = [upTo(99), anyJob(), `m${upTo(2)}`];
      const delayMs = [undefined, 0, 1 + upTo(3_000)][upTo(2)];
      if (choice < 25) await append();
      else if (choice < 30) {
        const { key, id } = elementAt(jobs, upTo(jobs.length - 1));
        await append(key, id);
      } else if (choice < 34 && held.has(member)) {
        const own = held.get(member)?.jobs ?? [];
        const running = Object.assign(elementAt(own, upTo(own.length - 1)), { isStopping: true });
        assert((await queue.cancelRunning(anyOffset(running))).isCancelRequested);
      } else if (choice < 45) (await change(job, delayMs))();
      else if (choice < 80 && held.has(member)) await settle(member, true);
      else if (choice < 65) (await receive(member))();
      else if (choice < 80) {
        const changing = change(job, delayMs);
        for (let turns = upTo(40); turns > 0; turns -= 1) await Promise.resolve();
        for (const then of await Promise.all([receive(member), changing])) then();
      } else if (choice < 97) await queue.clock.advance(upTo(600));
      else if (choice < 99) await queue.restart(choice === 97);
      else if (jobs.some(({ state, received }) => state === "canceled" && received)) {
        await queue.restore(await queue.capture());
      }
      await check([job, anyJob()]);
    }

    for (const member of [...held.keys()]) await settle(member, false);
    for (const job of jobs) if (job.state === "dead-letter") (await change(job, 0))();
    for (let round = 0; jobs.some(canChange); round += 1) {
      assert(round < 500, "a job was lost");
      await queue.clock.advance(200);
      (await receive("m0"))();
      await withTime(queue.clock, settle("m0", false));
    }
    assert.deepEqual(await queue.drain(), []);
    await check(jobs);
    await queue.stop();
  });

  test(`endings are exact, or not recorded once they exceed their limit (seed ${seed})`, () => {
    const random = makeRandom(seed);
    const upTo = (max: number) => integerFrom(random, 0, max);
    const endings = new Endings();
    let expected: (Ending | undefined)[] = new Array(70).fill(undefined);
    const all = () => expected.map((_, offset) => endings.at(offset));
    for (let step = 0; step < 500; step += 1) {
      const [start, other] = [upTo(60), upTo(60)];
      if (step % 20 === 0) {
        endings.fillTo(start, other, "moved-past");
        expected = expected.map((one, at) => (at < start ? one : (one ?? "moved-past")));
        expected.fill(undefined, other);
      } else {
        const ending = (["canceled", "before-start"] as const)[upTo(2)];
        endings.set(start, start + (other % 4), ending);
        expected.fill(ending, start, start + (other % 4));
      }
      assert.deepEqual(all(), expected);
    }
    endings.limit(4);
    assert(all().every((one, at) => one === expected[at] || one === "not-recorded"));
    assert(all().filter((one, at) => one && one !== endings.at(at - 1)).length <= 4);
  });
}
