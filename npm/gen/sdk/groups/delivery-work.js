// Generated from src/sdk/groups/delivery-work.ts by "npm run generate -- code". Do not edit.
/*
 * Passes the records of one delivery to the handler, singly or as a batch, and settles them.
 *
 * A record that is not done releases only the later records of its key. A batch that fails as a whole is divided within
 * its lease: each such failure halves the size of the following calls, and two successes in a row double it. So only a job
 * that fails alone uses an attempt, and if all n jobs fail, the handler is called at most n + ceil(log2 n) times.
 *
 * The cancellation of a job aborts the call of the handler that has it, and no further call begins while the batch has that job.
 * The unsettled records are released after the handler has ended: the server cancels that job, and delivers the others again.
 */
import { SLOW_MS } from "../../client-core/delivery-size.js";
import { OUTCOME } from "../../client-core/group-member.js";
import { jobIdentity } from "../jobs/job-id.js";
import { isCanceled } from "./attempts.js";
import { JobCanceledError } from "./handler-errors.js";
import { BlockedKeys, COMMITTED, DONE, RELEASED } from "./results.js";
export function work(worker, member, delivery) {
    return member.whileLeased(delivery, (ended, abort) => new Work(worker, member, delivery, ended).run(abort));
}
class Work {
    #worker;
    #member;
    #delivery;
    #lease;
    /** The records that are done, and that no transaction has settled. */
    #earlierOffsets = [];
    #tally = { done: 0, failed: 0, wasted: 0 };
    /** The records that the handler has not seen. */
    #rest;
    /** The records of the current batch that are not settled. */
    #batch = [];
    /** Those of them that the handler has now. */
    #running = [];
    /** Present once the delivery has become slow. From then on, outcomes do not wait for the next Receive. */
    #flushed;
    constructor(worker, member, delivery, ended) {
        this.#worker = worker;
        this.#member = member;
        this.#delivery = delivery;
        this.#rest = [...delivery.records];
        const earlierOffsets = this.#earlierOffsets;
        this.#lease = { name: member.topic, deliveryId: delivery.id, earlierOffsets, ended };
    }
    async run(abort) {
        const { attempts, size, stopping } = this.#worker;
        const { clock } = attempts.call.log.calls;
        const { batchSize = 1, limit } = attempts.settings;
        const startMs = clock.monotonicMs();
        const cancel = clock.schedule(SLOW_MS, () => {
            if (this.#rest.length > 0)
                size.shrink(this.#tally);
            this.#release(this.#rest.splice(0));
            this.#flushed = this.#member.flush();
        });
        this.#delivery.onCanceled = () => {
            const jobs = this.#canceledOf(this.#running);
            // With one attempt, the other jobs must not run again, so they must not be interrupted.
            const keepsOthers = jobs.length < this.#running.length && jobs[0]?.rules.attemptsMax === 1;
            if (jobs.length > 0 && !keepsOthers)
                abort(new JobCanceledError(jobs.map(({ received }) => jobIdentity(received))));
            // If the job's outcome could not be sent, it keeps the lease from being renewed.
            this.#flushed &&= this.#flushed.then(() => this.#member.flush());
        };
        try {
            // A handler that computes holds up the timer.
            while (this.#rest[0] && !stopping.aborted && clock.monotonicMs() - startMs <= SLOW_MS) {
                const wanted = Math.min(batchSize, this.#rest.length);
                this.#batch = this.#rest.splice(0, limit?.take(this.#member, wanted) ?? wanted);
                if (this.#rest.length === 0)
                    limit?.cancel(this.#member);
                if (this.#batch.length === 0 || !(await this.#finishBatch()))
                    break;
            }
            if (!this.#lease.ended.aborted || isCanceled(this.#lease))
                this.#release([...this.#batch, ...this.#rest]);
        }
        finally {
            cancel();
            this.#delivery.onCanceled = undefined;
            await this.#flushed;
        }
        size.adapt(this.#tally, clock.monotonicMs() - startMs);
    }
    #canceledOf(records) {
        const { canceled } = this.#delivery;
        return canceled.size > 0 ? records.filter(({ record }) => canceled.has(record.offset)) : [];
    }
    /** @returns false if the work on the delivery must end */
    async #finishBatch() {
        const { attempts, stopping } = this.#worker;
        let size = this.#batch.length;
        let successes = 0;
        for (let isFirst = true; this.#batch.length > 0; isFirst = false) {
            this.#delivery.openOffset = this.#batch.at(-1).record.offset;
            if (!isFirst)
                await this.#flushed?.then(() => this.#member.flush());
            if (stopping.aborted || this.#lease.ended.aborted)
                return false;
            if (this.#canceledOf(this.#batch).length > 0)
                return false;
            const part = this.#batch.slice(0, size);
            this.#running = part;
            const results = await attempts.attempt(part, this.#lease);
            this.#running = [];
            if (results === undefined)
                return false;
            const shared = results.find(({ isShared }) => isShared);
            if (shared) {
                if (isFirst)
                    attempts.failures.logDivision(part, shared);
                size = Math.ceil(part.length / 2);
                successes = 0;
                continue;
            }
            // The worker itself has given up, for example because a commit has found the lease lost.
            if (results.every((result) => result === RELEASED))
                return false;
            this.#batch.splice(0, part.length);
            successes = this.#settle(part, results) ? successes + 1 : 0;
            if (successes >= 2)
                size *= 2;
        }
        return true;
    }
    /** @returns whether all the records are done */
    #settle(records, results) {
        const { failures } = this.#worker.attempts;
        if (results.includes(COMMITTED)) {
            this.#member.forgetDone(this.#delivery);
            this.#earlierOffsets.length = 0;
        }
        const blocked = new BlockedKeys();
        for (const [at, one] of records.entries()) {
            const isBehind = blocked.has(one);
            const result = blocked.inOrder(one, results[at] ?? RELEASED);
            if (result.outcome === OUTCOME.done)
                this.#tally.done += 1;
            else
                this.#tally[isBehind ? "wasted" : "failed"] += 1;
            if (result === COMMITTED)
                continue;
            if (result === DONE)
                this.#earlierOffsets.push(one.received.offset);
            const { outcome, reason, delayMs } = "error" in result ? failures.report(one, result, isBehind) : result;
            this.#member.settle(this.#delivery, [one.record.offset], outcome, reason, delayMs);
        }
        if (results.every(({ outcome }) => outcome === OUTCOME.done))
            return true;
        this.#batch = this.#releaseBlocked(this.#batch, blocked);
        this.#rest = this.#releaseBlocked(this.#rest, blocked);
        return false;
    }
    /** @returns the other records */
    #releaseBlocked(records, blocked) {
        const behind = records.filter((one) => blocked.has(one));
        if (behind.length === 0)
            return records;
        this.#tally.wasted += behind.length;
        this.#release(behind);
        return records.filter((one) => !blocked.has(one));
    }
    #release(records) {
        const offsets = records.map(({ record }) => record.offset);
        this.#member.settle(this.#delivery, offsets, OUTCOME.released);
    }
}
