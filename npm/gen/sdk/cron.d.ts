// Generated from src/sdk/cron.ts by "npm run generate -- code". Do not edit.
/** Recurring jobs. It needs the package `croner`. docs/reference/schedules.md has the rules, which all libraries share. */
import type { Topic, TypedTopic, Value } from "./types.js";
export interface ScheduleOptions<Input = Value> {
    /** Identifies the schedule within its topic. All processes that use this name share one schedule. */
    readonly name: string;
    /** Minute, hour, day of the month, month and day of the week, as in `"0 3 * * MON-FRI"`. */
    readonly cron: string;
    /** An IANA name, such as `"Europe/Berlin"` or `"UTC"`. */
    readonly timeZone: string;
    /** The value of every occurrence. */
    readonly value: Input;
    /**
     * Appends no occurrence while the previous one waits or runs, and afterwards only the latest. Without it, occurrences
     * pile up behind a failing one, or in a paused queue.
     */
    readonly coalesce?: boolean;
    /** Stops the scheduler. An occurrence that it has already appended is still delivered. */
    readonly signal?: AbortSignal;
}
/**
 * Appends a record for each occurrence of a cron expression, until `signal` is aborted or the client is closed. Each
 * occurrence is appended once, however many processes call this. Of those that were missed, only the latest is appended.
 * A schedule that is new, or whose expression or time zone has changed, starts with its next occurrence.
 *
 * @throws {TypeError} if an option is invalid
 * @throws {LogError} if an error is not retryable. An outage of the server is logged and outlasted.
 */
export declare function schedule(topic: Topic, options: ScheduleOptions): Promise<void>;
export declare function schedule<Input, Output, Given extends Input>(topic: TypedTopic<Input, Output>, options: ScheduleOptions<Given>): Promise<void>;
