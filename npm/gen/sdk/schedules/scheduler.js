// Generated from src/sdk/schedules/scheduler.ts by "npm run generate -- code". Do not edit.
/** Appends the occurrences of one schedule, and keeps its definition stored. ADR 70 explains the rules. */
import { pause } from "../../base/pause.js";
import { AdminCalls } from "../admin/calls.js";
import { countOf } from "../admin/json.js";
import { report } from "../logging.js";
/** An occurrence is appended this long before its time, as a delayed record. */
const AHEAD_MS = 60_000;
const REGISTER_EVERY_MS = 20_000;
/** A superseded definition applies again when the other one has been silent for this time, which it then covers. */
const TAKEOVER_MS = 60_000;
const TIME_HEADER = "scheduled-time";
/** These errors are final for a call, but not for a schedule. */
const PASSING_REASONS = new Set([
    "TOPIC_REPLACED",
    "PARTITION_REQUIRED",
    "DELAYED_RECORDS_FULL",
]);
export function mayPass(error) {
    const { isRetryable, mayBeDone, reason } = Object(error);
    return isRetryable || mayBeDone || PASSING_REASONS.has(reason);
}
export class Scheduler {
    #options;
    /** The start that a registration asks for, and the one that applies. */
    #proposedStartMs;
    #startMs;
    /** The latest occurrence that is known to have been appended. Retention may remove its record. */
    #lastMs = 0;
    /** A record of the key that is not an occurrence counts as one at its append time. */
    #manualMs = 0;
    #hasReadKey = false;
    #isChanged = false;
    #isSuperseded = false;
    #isHeldBack = false;
    #hasWarnedUnstored = false;
    constructor(options) {
        this.#options = options;
        this.#startMs = this.#nowMs();
        this.#proposedStartMs = this.#startMs;
    }
    /** Registers the definition, and then appends an occurrence or pauses. @throws {LogError} */
    async advance() {
        const reported = this.#nextTimesMs();
        await this.#register(reported);
        this.#proposedStartMs = Math.max(this.#proposedStartMs, this.#nowMs() - TAKEOVER_MS);
        if (!this.#hasReadKey || this.#waitMs(this.#dueMs()) === 0)
            await this.#appendIfDue();
        if (this.#nextTimesMs()[0] !== reported[0])
            return;
        const { log, signal } = this.#options;
        await pause(log.calls.clock, this.#waitMs(this.#dueMs()), signal);
    }
    warn(text, error) {
        const { log, name, topic } = this.#options;
        report(log, "warn", `the schedule ${JSON.stringify(name)} of topic ${topic} ${text}`, {
            topic,
            error,
        });
    }
    #nowMs() {
        return Math.floor(this.#options.log.calls.clock.wallUs() / 1_000);
    }
    /** The time after which occurrences are owed. A last one that the expression does not have reveals a change too. */
    #sinceMs() {
        const lastMs = this.#lastMs;
        const continues = lastMs > 0 &&
            !this.#isChanged &&
            (lastMs === this.#manualMs || this.#options.times.after(lastMs - 1) === lastMs);
        return continues ? lastMs : Math.max(lastMs, this.#startMs);
    }
    #dueMs() {
        return this.#options.times.due(this.#sinceMs(), this.#nowMs());
    }
    #waitMs(dueMs) {
        if (this.#isSuperseded || this.#isHeldBack)
            return REGISTER_EVERY_MS;
        return Math.max(0, Math.min(dueMs - AHEAD_MS - this.#nowMs(), REGISTER_EVERY_MS));
    }
    /** The second time lets the server list the next run if this process ends directly after an append. */
    #nextTimesMs() {
        const { times } = this.#options;
        const firstMs = times.after(Math.max(this.#sinceMs(), this.#isHeldBack ? this.#nowMs() : 0));
        return [firstMs, times.after(Math.max(firstMs, this.#nowMs()))];
    }
    async #register(nextTimesMs) {
        const { log, topic, name, times, coalesces, signal } = this.#options;
        let response;
        try {
            response = await new AdminCalls(log, signal).repeatable("GroupService/RegisterSchedule", {
                topic,
                name,
                cron: times.expression,
                timeZone: times.timeZone,
                startTimeUnixUs: `${this.#proposedStartMs * 1_000}`,
                nextTimesUnixUs: nextTimesMs.map((timeMs) => `${timeMs * 1_000}`),
                checkUnfinished: coalesces,
            });
        }
        catch (error) {
            const { code, message, isRetryable } = error;
            if (signal.aborted || isRetryable)
                throw error;
            this.#isHeldBack = false;
            // The next append reports a missing topic.
            if (this.#hasWarnedUnstored || (code === "not_found" && !coalesces))
                return;
            this.#hasWarnedUnstored = true;
            return this.warn(`is not stored, so it is neither listed nor coalesced: ${message}`, error);
        }
        const { schedule, superseded, changed, lastAppendedTimeUnixUs, lastUnfinished } = response;
        const { cron = "", timeZone = "", startTimeUnixUs } = schedule;
        if (superseded && !this.#isSuperseded)
            this.warn(`is superseded by ${JSON.stringify(`${cron} ${timeZone}`)}, and waits until the schedulers of that definition stop`);
        this.#isSuperseded = superseded === true;
        this.#isChanged ||= changed === true;
        this.#isHeldBack = lastUnfinished === true;
        this.#startMs = Math.floor(countOf(startTimeUnixUs) / 1_000);
        this.#lastMs = Math.max(this.#lastMs, countOf(lastAppendedTimeUnixUs) / 1_000);
    }
    async #appendIfDue() {
        const { log, topic, name, value, signal } = this.#options;
        // The previous occurrence need not match the present schema.
        const plain = log.topic(topic);
        const key = `schedule:${name}`;
        let appendedMs = 0;
        const decide = ([latest]) => {
            if (latest)
                this.#noteLatest(latest);
            const dueMs = this.#dueMs();
            appendedMs = this.#waitMs(dueMs) === 0 ? dueMs : 0;
            return appendedMs > 0 ? [{ key, value, ...occurrence(name, dueMs) }] : [];
        };
        await plain.transact([key], decide, { signal }).catch((error) => {
            if (error?.reason !== "PARTITION_REQUIRED")
                throw error;
            // Clients choose the partitions of this topic. A hash would select another one when partitions are added.
            return plain.transact([key], decide, { signal, partition: 0 });
        });
        this.#hasReadKey = true;
        this.#lastMs = Math.max(this.#lastMs, appendedMs);
    }
    #noteLatest({ headers, time }) {
        const scheduledMs = Date.parse(new TextDecoder().decode(headers[TIME_HEADER]));
        if (!scheduledMs)
            this.#manualMs = time.getTime();
        this.#lastMs = Math.max(this.#lastMs, scheduledMs || this.#manualMs);
    }
}
function occurrence(name, timeMs) {
    const notBefore = new Date(timeMs);
    const headers = { [TIME_HEADER]: notBefore.toISOString().replace(".000", "") };
    return { id: `${name}@${timeMs / 1_000}`, notBefore, headers };
}
