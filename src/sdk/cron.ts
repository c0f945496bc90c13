/** Recurring jobs. It needs the package `croner`. docs/guides/jobs.md has the rules, which all libraries share. */
import { Backoff } from "../base/backoff.ts";
import { encodeText } from "../base/bytes.ts";
import { pause } from "../base/pause.ts";
import { CronTimes } from "./cron-times.ts";
import { checkKnown, invalid, toName } from "./input.ts";
import type { LogError } from "./log-error.ts";
import { report } from "./logging.ts";
import type { TopicInternals } from "./session.ts";
import type { Log, LogRecord, NewRecord, Topic, TypedTopic, Value } from "./types.ts";
import { checkParts } from "./values/schema.ts";
import { partsOf } from "./values/values.ts";

/** An occurrence is appended this long before its time, as a delayed record. */
const AHEAD_MS = 60_000;
/** Timers do not follow the wall clock when it is set, or when the machine sleeps. */
const PAUSE_MS_MAX = 30_000;
/** The name is a part of the record's ID. */
const NAME_BYTES_MAX = 200;
const TIME_HEADER = "scheduled-time";
/** These errors are final for a call, but not for a schedule. */
const PASSING_REASONS = new Set<unknown>([
  "TOPIC_REPLACED",
  "PARTITION_REQUIRED",
  "DELAYED_RECORDS_FULL",
]);

export interface ScheduleOptions<Input = Value> {
  /** Identifies the schedule within its topic. All processes that use this name share one schedule. */
  readonly name: string;
  /** Minute, hour, day of the month, month and day of the week, as in `"0 3 * * MON-FRI"`. */
  readonly cron: string;
  /** An IANA name, such as `"Europe/Berlin"` or `"UTC"`. */
  readonly timeZone: string;
  /** The value of every occurrence. */
  readonly value: Input;
  /** Stops the scheduler. An occurrence that it has already appended is still delivered. */
  readonly signal?: AbortSignal;
}

/**
 * Appends a record for each occurrence of a cron expression, until `signal` is aborted or the client is closed. Each
 * occurrence is appended once, however many processes call this. Of those that were missed, only the latest is appended.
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
  checkKnown(options, { name: 1, cron: 1, timeZone: 1, value: 1, signal: 1 });
  const name = toName(options.name, "name");
  if (encodeText(name).length > NAME_BYTES_MAX) {
    throw invalid(name, "name", `at most ${NAME_BYTES_MAX} bytes`);
  }
  const times = new CronTimes(options.cron, options.timeZone);
  if (options.value === undefined) throw invalid(undefined, "value", "the value of each job");
  const parts = partsOf({ value: options.value as Value }, schema !== undefined);
  if (schema !== undefined) await checkParts(schema, parts);

  // The previous occurrence need not match the present schema.
  const plain = (log as unknown as Log).topic(topic.name);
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
    const decide = ([latest]: readonly (LogRecord | undefined)[]) => {
      if (latest) lastMs = Math.max(lastMs, scheduledMsOf(latest));
      dueMs = times.due(lastMs || startMs, nowMs());
      isNear = dueMs - AHEAD_MS <= nowMs();
      return isNear ? [{ key, value: parts.value, ...occurrence(name, dueMs) }] : [];
    };
    await plain.transact([key], decide, { signal }).catch((error: LogError) => {
      if (error?.reason !== "PARTITION_REQUIRED") throw error;
      // Clients choose the partitions of this topic. A hash would select another one when partitions are added.
      return plain.transact([key], decide, { signal, partition: 0 });
    });
    if (isNear) lastMs = dueMs;
    const wakeMs = (isNear ? times.after(dueMs) : dueMs) - AHEAD_MS;
    while (nowMs() < wakeMs) await pause(clock, Math.min(wakeMs - nowMs(), PAUSE_MS_MAX), signal);
  };

  let backoff: Backoff | undefined;
  while (!signal.aborted) {
    try {
      if (backoff) await pause(clock, backoff.nextDelayMs(), signal);
      await advance();
      backoff = undefined;
    } catch (error) {
      if (signal.aborted) return;
      const { isRetryable, mayBeDone, reason, message } = Object(error) as LogError;
      if (!isRetryable && !mayBeDone && !PASSING_REASONS.has(reason)) throw error;
      const text = `the schedule ${JSON.stringify(name)} of topic ${topic.name} is retrying: ${message}`;
      if (!backoff) report(log, "warn", text, { topic: topic.name, error });
      backoff ??= new Backoff(random);
    }
  }
}

function occurrence(name: string, timeMs: number): Omit<NewRecord, "value"> {
  const notBefore = new Date(timeMs);
  const headers = { [TIME_HEADER]: notBefore.toISOString().replace(".000", "") };
  return { id: `${name}@${timeMs / 1_000}`, notBefore, headers };
}

/** A record that is not an occurrence counts as one at its append time. */
function scheduledMsOf(record: LogRecord): number {
  return Date.parse(new TextDecoder().decode(record.headers[TIME_HEADER])) || record.time.getTime();
}
