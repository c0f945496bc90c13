// @tiers fast ci
// @runtimes bun

// Goal: changes of jobs, crashes, packed dead letters, pauses, seeks and trims work together. Method: random calls. Each
// command is also applied to a replica that has just started from a snapshot, which must end in the same state.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { ByteReader, ByteWriter } from "../../../src/base/bytes.ts";
import { elementAt, hasReason } from "../../../src/base/errors.ts";
import { ORDER_TOTAL } from "../../../src/topics/definitions/settings.ts";
import {
  OUTCOME_DEAD_LETTER,
  OUTCOME_DONE,
  OUTCOME_FAILED,
  OUTCOME_POSTPONED,
  OUTCOME_RELEASED,
} from "../../../src/topics/groups/commands.ts";
import { GroupTable } from "../../../src/topics/groups/table.ts";
import { integerFrom, makeRandom, seedsFromEnv } from "../../support/prng.ts";
import { shareOfTier } from "../../support/tier.ts";
import { withTime } from "../delays/jobs.ts";
import { Queue } from "./queue.ts";

const OTHER_OUTCOMES = [OUTCOME_FAILED, OUTCOME_DEAD_LETTER, OUTCOME_RELEASED, OUTCOME_POSTPONED];
const WAITING = ["queued", "blocked", "retrying"];

function snapshotOf(table: GroupTable): Uint8Array {
  const writer = new ByteWriter();
  table.encode(writer);
  return writer.finish();
}

const diverged: string[] = [];
const { apply } = GroupTable.prototype;
after(() => Object.assign(GroupTable.prototype, { apply }));
GroupTable.prototype.apply = function (...entry) {
  const twin = GroupTable.decode(new ByteReader(snapshotOf(this)));
  apply.apply(twin, entry);
  const outcome = apply.apply(this, entry);
  if (Buffer.compare(snapshotOf(this), snapshotOf(twin)) !== 0) diverged.push(entry[0].kind);
  return outcome;
};

interface Known {
  readonly key: string;
  /** A seek or a trim has `dropped` the job, so it need not run. */
  state: "open" | "done" | "canceled" | "dropped";
  dueUs: number;
}

for (const seed of shareOfTier(seedsFromEnv(4))) {
  test(`no job is lost or misreported, and a restored replica agrees (seed ${seed})`, async () => {
    const random = makeRandom(seed);
    const upTo = (max: number) => integerFrom(random, 0, max);
    const anyOf = <T>(...items: T[]) => elementAt(items, upTo(items.length - 1));
    const settings = {
      leaseMs: 3_000,
      attemptsMax: anyOf(1, 2, 4, 20),
      expiriesMax: 1,
      openMax: anyOf(2, 6, 50),
      keysBehindMax: anyOf(1, 2, 4, 100),
      ...(upTo(6) === 0 && { order: ORDER_TOTAL }),
    };
    const queue = await Queue.start(settings, {}, seed);
    const [keys, changesOrder, moves] = ["abcdefgh".slice(upTo(6)), upTo(1) === 0, upTo(1) === 0];
    const groups = () => queue.topic.groups;
    const jobs: Known[] = [];
    const held: { deliveryId: number; offsets: readonly number[] }[] = [];
    const isOpen = ({ state }: Known) => state === "open";
    const append = async (key = keys.charAt(upTo(keys.length))) => {
      jobs[await queue.append(key, "job")] = { key, state: "open", dueUs: 0 };
    };
    const receive = async () => {
      const { delivered } = (await queue.receive(1 + upTo(7), `m${upTo(2)}`)).received;
      for (const offset of delivered?.offsets ?? []) {
        const { key, state, dueUs } = elementAt(jobs, offset);
        assert.equal(state, "open", `job ${offset} was delivered`);
        assert(queue.clock.wallUs() >= dueUs, `job ${offset} is early`);
        const isOvertaken = (one: Known, at: number) =>
          at < offset && one.key === key && isOpen(one) && !delivered?.offsets.includes(at);
        assert(changesOrder || !key || !jobs.some(isOvertaken), `job ${offset} is out of order`);
      }
      if (delivered?.offsets.length) held.push(delivered);
    };
    const settle = async (mayFail: boolean) => {
      const { deliveryId = 0, offsets = [] } = held.shift() ?? {};
      for (const offset of offsets) {
        const outcome = (mayFail && OTHER_OUTCOMES[upTo(6)]) || OUTCOME_DONE;
        const one = { deliveryId, offsets: [offset], outcome, delayMs: upTo(3_000), reason: "No" };
        const call = { group: "g", member: "m", sequence: 0, settlements: [one] };
        const { lostCount } = await withTime(queue.clock, groups().settle(call));
        if (outcome === OUTCOME_DONE && lostCount === 0) elementAt(jobs, offset).state = "done";
      }
    };
    const check = async (offset: number) => {
      const [[reported = ""], { state }] = [await queue.states(offset), elementAt(jobs, offset)];
      const isUnknown = ["removed", "moved-past"].includes(reported);
      const seen = ["done", "canceled"].includes(reported) ? reported : "open";
      if (isUnknown) assert.notEqual(state, "open", `job ${offset} is ${reported}`);
      else if (state !== "dropped" || seen === "done") assert.equal(seen, state, `job ${offset}`);
    };
    const seek = async (to: number) => {
      await queue.clock.advance(2 * settings.leaseMs);
      const before = await queue.states(...jobs.keys());
      const skipsUnfinished = upTo(3) === 0;
      const skips = skipsUnfinished || to > (await queue.status()).position;
      const skipped = before.filter((state, at) => skips && at < to && WAITING.includes(state));
      assert.deepEqual(await groups().move("g", to, { skipsUnfinished }), {
        inFlightRecords: 0,
        skippedRecords: skipped.length,
      });
      if (!skips)
        assert.deepEqual(await queue.states(...before.slice(0, to).keys()), before.slice(0, to));
      for (const [offset, job] of jobs.entries()) {
        if (offset < to && !skips) continue;
        job.dueUs = 0;
        if (offset >= to && (await queue.states(offset))[0] !== "canceled") job.state = "open";
        else if (offset < to && isOpen(job) && before[offset] !== "dead-letter")
          job.state = "dropped";
      }
    };
    const retryAll = async () => {
      for (const { offset } of groups().listDeadLetters("g", 0, jobs.length))
        elementAt(jobs, offset).dueUs = 0;
      await groups().retryDeadLetters("g", []);
    };

    await append();
    for (let step = 0; step < 300; step += 1) {
      const job = anyOf(...jobs.filter(isOpen).slice(0, 12), anyOf(...jobs));
      const [choice, offset] = [upTo(99), jobs.indexOf(job)];
      const { firstOffset } = queue.topic.status();
      if (choice < 25) await append();
      else if (choice < 47) await receive();
      else if (choice < 59) await settle(true);
      else if (choice < 62) held.length = 0;
      else if (choice < 72) await queue.clock.advance(upTo(4_000));
      else if (choice < 78) {
        if ((await queue.cancel(offset)) === "canceled" && isOpen(job)) job.state = "canceled";
      } else if (choice < 86) {
        const delayMs = anyOf(0, upTo(20_000));
        const dueUs = queue.clock.wallUs() + delayMs * 1_000;
        await queue.reschedule(offset, { delayMs }).then(
          () => Object.assign(job, { dueUs }),
          (error) => assert(hasReason(error, "JOB_NOT_WAITING"), error),
        );
      } else if (choice < 89) {
        if (await groups().skipDeadLetters("g", [offset], true)) job.state = "canceled";
      } else if (choice < 91) await retryAll();
      else if (choice < 95) {
        const continuesPastDeadLetters = changesOrder ? upTo(1) : 0;
        await groups().update("g", { paused: Number(upTo(4) === 0), continuesPastDeadLetters }, []);
      } else if (choice < 96) await queue.restart(upTo(1) === 0);
      else if (choice < 97 && firstOffset === 0) {
        jobs.length = Math.max(offset + 1, jobs.length - upTo(20));
        await queue.restore(await queue.capture(), jobs.length);
        held.length = 0;
      } else if (choice < 99 && moves) await seek(Math.max(offset, firstOffset));
      else if (choice === 99 && moves) {
        await queue.topic.trim(offset);
        for (const one of jobs.slice(0, offset).filter(isOpen)) one.state = "dropped";
      }
      await check(offset);
      assert.deepEqual(diverged.splice(0), []);
    }

    await groups().update("g", { paused: 0 }, []);
    held.length = 0;
    for (let round = 0; jobs.some(isOpen); round += 1) {
      assert(round < 300, `job ${jobs.findIndex(isOpen)} was lost`);
      await queue.clock.advance(1_000);
      await retryAll();
      await receive();
      await settle(false);
    }
    for (const offset of jobs.keys()) await check(offset);
    assert.deepEqual(diverged.splice(0), []);
    await queue.stop();
  });
}
