// Generated from src/sdk/cron.ts by "npm run generate". Do not edit.
/** Recurring jobs. It needs the package `croner`. docs/guides/jobs.md has the rules, which all libraries share. */
import { Backoff } from "../base/backoff.js";
import { encodeText } from "../base/bytes.js";
import { pause } from "../base/pause.js";
import { CronTimes } from "./cron-times.js";
import { checkKnown, invalid, toName } from "./input.js";
import { report } from "./logging.js";
import { checkParts } from "./values/schema.js";
import { partsOf } from "./values/values.js";
/** An occurrence is appended this long before its time, as a delayed record. */
const AHEAD_MS = 60_000;
/** Timers do not follow the wall clock when it is set, or when the machine sleeps. */
const PAUSE_MS_MAX = 30_000;
/** The name is a part of the record's ID. */
const NAME_BYTES_MAX = 200;
const TIME_HEADER = "scheduled-time";
/** These errors are final for a call, but not for a schedule. */
const PASSING_REASONS = new Set([
    "TOPIC_REPLACED",
    "PARTITION_REQUIRED",
    "DELAYED_RECORDS_FULL",
]);
export async function schedule(topic, options) {
    const [log, schema] = topic?.internals?.() ?? [];
    if (log === undefined)
        throw invalid(topic, "a topic", "the result of createQueue or topic");
    checkKnown(options, { name: 1, cron: 1, timeZone: 1, value: 1, signal: 1 });
    const name = toName(options.name, "name");
    if (encodeText(name).length > NAME_BYTES_MAX) {
        throw invalid(name, "name", `at most ${NAME_BYTES_MAX} bytes`);
    }
    const times = new CronTimes(options.cron, options.timeZone);
    if (options.value === undefined)
        throw invalid(undefined, "value", "the value of each job");
    const parts = partsOf({ value: options.value }, schema !== undefined);
    if (schema !== undefined)
        await checkParts(schema, parts);
    // The previous occurrence need not match the present schema.
    const plain = log.topic(topic.name);
    const signal = AbortSignal.any(options.signal ? [log.closing, options.signal] : [log.closing]);
    const { clock, random } = log.calls;
    const nowMs = () => Math.floor(clock.wallUs() / 1_000);
    const key = `schedule:${name}`;
    const startMs = nowMs();
    /** The latest occurrence that is known to have been appended. Retention may remove its record. */
    let lastMs = 0;
    const advance = async () => {
        let dueMs = 0;
        let isNear = false;
        const decide = ([latest]) => {
            if (latest)
                lastMs = Math.max(lastMs, scheduledMsOf(latest));
            dueMs = times.due(lastMs || startMs, nowMs());
            isNear = dueMs - AHEAD_MS <= nowMs();
            return isNear ? [{ key, value: parts.value, ...occurrence(name, dueMs) }] : [];
        };
        await plain.transact([key], decide, { signal }).catch((error) => {
            if (error?.reason !== "PARTITION_REQUIRED")
                throw error;
            // Clients choose the partitions of this topic. A hash would select another one when partitions are added.
            return plain.transact([key], decide, { signal, partition: 0 });
        });
        if (isNear)
            lastMs = dueMs;
        const wakeMs = (isNear ? times.after(dueMs) : dueMs) - AHEAD_MS;
        while (nowMs() < wakeMs)
            await pause(clock, Math.min(wakeMs - nowMs(), PAUSE_MS_MAX), signal);
    };
    let backoff;
    while (!signal.aborted) {
        try {
            if (backoff)
                await pause(clock, backoff.nextDelayMs(), signal);
            await advance();
            backoff = undefined;
        }
        catch (error) {
            if (signal.aborted)
                return;
            const { isRetryable, mayBeDone, reason, message } = Object(error);
            if (!isRetryable && !mayBeDone && !PASSING_REASONS.has(reason))
                throw error;
            const text = `the schedule ${JSON.stringify(name)} of topic ${topic.name} is retrying: ${message}`;
            if (!backoff)
                report(log, "warn", text, { topic: topic.name, error });
            backoff ??= new Backoff(random);
        }
    }
}
function occurrence(name, timeMs) {
    const notBefore = new Date(timeMs);
    const headers = { [TIME_HEADER]: notBefore.toISOString().replace(".000", "") };
    return { id: `${name}@${timeMs / 1_000}`, notBefore, headers };
}
/** A record that is not an occurrence counts as one at its append time. */
function scheduledMsOf(record) {
    return Date.parse(new TextDecoder().decode(record.headers[TIME_HEADER])) || record.time.getTime();
}
