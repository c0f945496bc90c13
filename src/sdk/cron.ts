/** Recurring jobs. It needs the package `croner`. docs/reference/schedules.md has the rules, which all libraries share. */

import { Backoff } from "../base/backoff.ts";
import { encodeText } from "../base/bytes.ts";
import { SIGNAL } from "../base/option-names.ts";
import { pause } from "../base/pause.ts";
import { checkKnown, invalid, toFlag, toName } from "./input.ts";
import { CronTimes } from "./schedules/cron-times.ts";
import { mayPass, Scheduler } from "./schedules/scheduler.ts";
import type { TopicInternals } from "./session.ts";
import type { Topic, TypedTopic, Value } from "./types.ts";
import { checkParts } from "./values/schema.ts";
import { partsOf } from "./values/values.ts";

/** The name is a part of the record's ID. */
const NAME_BYTES_MAX = 200;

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
export function schedule(topic: Topic, options: ScheduleOptions): Promise<void>;
export function schedule<Input, Output, Given extends Input>(
  topic: TypedTopic<Input, Output>,
  options: ScheduleOptions<Given>,
): Promise<void>;
export async function schedule(
  topic: { readonly name: string },
  options: ScheduleOptions<unknown>,
): Promise<void> {
  const [log, schema] = (topic as Partial<TopicInternals>)?.internals?.() ?? [];
  if (log === undefined) throw invalid(topic, "a topic", "the result of createQueue or topic");
  checkKnown(options, { name: 1, cron: 1, timeZone: 1, value: 1, coalesce: 1, signal: SIGNAL });
  const name = toName(options.name, "name");
  if (encodeText(name).length > NAME_BYTES_MAX) {
    throw invalid(name, "name", `at most ${NAME_BYTES_MAX} bytes`);
  }
  const times = new CronTimes(options.cron, options.timeZone);
  if (options.value === undefined) throw invalid(undefined, "value", "the value of each job");
  const parts = partsOf({ value: options.value as Value }, schema !== undefined);
  if (schema !== undefined) await checkParts(schema, parts);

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

  let backoff: Backoff | undefined;
  while (!signal.aborted) {
    try {
      if (backoff) await pause(log.calls.clock, backoff.nextDelayMs(), signal);
      await scheduler.advance();
      backoff = undefined;
    } catch (error) {
      if (signal.aborted) return;
      if (!mayPass(error)) throw error;
      if (!backoff) scheduler.warn(`is retrying: ${(error as Error).message}`, error);
      backoff ??= new Backoff(log.calls.random);
    }
  }
}
