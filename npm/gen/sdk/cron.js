// Generated from src/sdk/cron.ts by "npm run generate -- code". Do not edit.
/** Recurring jobs. It needs the package `croner`. docs/reference/schedules.md has the rules, which all libraries share. */
import { Backoff } from "../base/backoff.js";
import { encodeText } from "../base/bytes.js";
import { SIGNAL } from "../base/option-names.js";
import { pause } from "../base/pause.js";
import { checkKnown, invalid, toFlag, toName } from "./input.js";
import { CronTimes } from "./schedules/cron-times.js";
import { mayPass, Scheduler } from "./schedules/scheduler.js";
import { checkParts } from "./values/schema.js";
import { partsOf } from "./values/values.js";
/** The name is a part of the record's ID. */
const NAME_BYTES_MAX = 200;
export async function schedule(topic, options) {
    const [log, schema] = topic?.internals?.() ?? [];
    if (log === undefined)
        throw invalid(topic, "a topic", "the result of createQueue or topic");
    checkKnown(options, { name: 1, cron: 1, timeZone: 1, value: 1, coalesce: 1, signal: SIGNAL });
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
    const coalesces = toFlag(options.coalesce ?? false, "coalesce");
    const signal = AbortSignal.any(options.signal ? [log.stopping, options.signal] : [log.stopping]);
    const { value } = parts;
    const scheduler = new Scheduler({
        log,
        topic: topic.name,
        name,
        times,
        value,
        coalesces,
        signal,
    });
    let backoff;
    while (!signal.aborted) {
        try {
            if (backoff)
                await pause(log.calls.clock, backoff.nextDelayMs(), signal);
            await scheduler.advance();
            backoff = undefined;
        }
        catch (error) {
            if (signal.aborted)
                return;
            if (!mayPass(error))
                throw error;
            if (!backoff)
                scheduler.warn(`is retrying: ${error.message}`, error);
            backoff ??= new Backoff(log.calls.random);
        }
    }
}
