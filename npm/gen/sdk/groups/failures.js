// Generated from src/sdk/groups/failures.ts by "npm run generate -- code". Do not edit.
/** Turns the failures of a worker into settlements and log entries. */
import { OUTCOME } from "../../client-core/group-member.js";
import { jobIdentity } from "../jobs/job-id.js";
import { report } from "../logging.js";
import { failureReason } from "./failure-reason.js";
import { laneOf } from "./results.js";
/** An unknown job is postponed for a tenth of its age within these limits, and for up to half of that again. */
const POSTPONE_MS_MIN = 1_000;
const POSTPONE_MS_MAX = 20_000;
/** Without a grace, an unknown job gets this many attempts, because released programs wait for its dead letter. */
const UNKNOWN_ATTEMPTS_MAX = 5;
const UNKNOWN_LOG_INTERVAL_MS = 60_000;
export class Failures {
    #call;
    #group;
    #unknownLoggedMs = Number.NEGATIVE_INFINITY;
    constructor(call, group) {
        this.#call = call;
        this.#group = group;
    }
    /** Logs a failure, unless its record is behind another one. @returns its settlement */
    report(one, result, isBehind) {
        const { error, isUnknown } = result;
        const { attemptsMax, decodeGraceMs } = one.rules;
        const reason = failureReason(error);
        const summary = firstLine(reason);
        const postponed = isUnknown && this.#postpone(one, summary, error);
        if (postponed)
            return postponed;
        if (isBehind)
            return { outcome: result.outcome, reason: summary };
        const isExhausted = isUnknown && decodeGraceMs === 0 && one.attempt >= UNKNOWN_ATTEMPTS_MAX;
        const outcome = isExhausted ? OUTCOME.deadLetter : result.outcome;
        if (outcome === OUTCOME.deadLetter || one.attempt >= attemptsMax) {
            const what = `failed, and the record becomes a dead letter: ${summary}${this.#blockage(one)}`;
            this.log("error", one, what + reason.slice(summary.length), error);
        }
        else
            this.log("warn", one, `failed: ${summary}`, error);
        // The paths in a stack would make a simulation depend on its machine.
        return { outcome, reason: this.#call.log.host.process ? reason : summary };
    }
    logDivision(batch, { error, isUnknown }) {
        if (isUnknown)
            return;
        const what = `is repeated in smaller batches, because its batch of ${batch.length} failed`;
        this.log("warn", batch[0], `${what}: ${firstLine(failureReason(error))}`, error);
    }
    log(level, one, what, error) {
        const { attempt, received } = one;
        const { offset, partition } = received;
        const [topic, group] = [this.#call.sender.topic.name, this.#group];
        const job = jobIdentity(received);
        const text = `topic ${topic}, group ${group}, job ${job}: attempt ${attempt} ${what}`;
        report(this.#call.log, level, text, { topic, group, job, partition, offset, attempt, error });
    }
    /** Leaves a job to a newer worker, unless its grace has ended. */
    #postpone(one, reason, error) {
        const { clock, random } = this.#call.log.calls;
        const ageMs = Math.max(0, clock.wallUs() / 1_000 - one.received.time.getTime());
        if (ageMs >= one.rules.decodeGraceMs)
            return undefined;
        if (clock.monotonicMs() - this.#unknownLoggedMs >= UNKNOWN_LOG_INTERVAL_MS) {
            this.#unknownLoggedMs = clock.monotonicMs();
            const what = "is left for a newer worker (logged at most once a minute)";
            this.log("warn", one, `${what}: ${reason}`, error);
        }
        const leastMs = Math.min(Math.max(ageMs / 10, POSTPONE_MS_MIN), POSTPONE_MS_MAX);
        const delayMs = Math.round(leastMs * (1 + random.safeInteger() / 2 ** 54));
        return { outcome: OUTCOME.released, delayMs, reason };
    }
    /** Describes what a dead letter blocks, and the remedy. */
    #blockage(one) {
        if (!one.rules.asideBlocksKey || laneOf(one) === "")
            return "";
        const names = `${this.#call.sender.topic.name} ${this.#group}`;
        const blocked = one.rules.hasTotalOrder ? "all later records" : "its key";
        return `. It blocks ${blocked} until you run \`proglog job retry ${names} ${jobIdentity(one.received)}\`, or the same with \`cancel\`. To continue after dead letters, run \`proglog queue update ${names} --after-dead-letter continue\``;
    }
}
function firstLine(text) {
    return text.split("\n", 1)[0] ?? "";
}
