/** Calls the handler of a worker: it validates the records, applies middleware and time limits, and commits. */
import { onAbort } from "../../base/abortable.ts";
import type { Backoff } from "../../base/backoff.ts";
import { DAY_MS, printDuration } from "../../base/units.ts";
import { waitFor } from "../../base/wait.ts";
import { OUTCOME } from "../../client-core/group-member.ts";
import { invalid, toMs } from "../input.ts";
import type { TopicCall } from "../session.ts";
import { conflictBackoff, isConflict } from "../transactions/commit.ts";
import type { Settlement } from "../transactions/request.ts";
import { Staging } from "../transactions/staging.ts";
import type {
  Duration,
  Job,
  LogRecord,
  Schema,
  TransactionBatchHandler,
  WithTransaction,
} from "../types.ts";
import { addData, NOT_JSON } from "../values/schema.ts";
import { Failures } from "./failures.ts";
import type { GroupRecord } from "./group-calls.ts";
import { JobCanceledError, PermanentError } from "./handler-errors.ts";
import { BlockedKeys, COMMITTED, DONE, failure, RELEASED, type Result } from "./results.ts";
import type { RunSettings } from "./run-options.ts";

/** The server refuses a longer delay, and with it the member's whole call. */
const RETRY_AFTER_MS_MAX = 7 * DAY_MS;

/** A canceled handler has this long to end. Then the worker continues without it. */
const GRACE_MS = 1_000;

/** The delivery to which the records of an attempt belong. */
export interface Lease extends Pick<Settlement, "name" | "deliveryId" | "earlierOffsets"> {
  /** Is aborted when the lease has ended, or when the handler must stop for a canceled job. */
  readonly ended: AbortSignal;
}

export function isCanceled({ ended }: Lease): boolean {
  return ended.reason instanceof JobCanceledError;
}

/** One call of the handler. */
interface Run {
  readonly results: Result[];
  /** The handler has never accessed its signal, so the signal cannot have made it return early. */
  readonly isComplete?: boolean;
  /** Present if the handler has used its transaction, with the indexes of the records that it got. */
  readonly used?: { readonly staging: Staging; readonly places: readonly number[] };
}

/** Reads the argument of `retryAfter`. @throws {TypeError} */
export function toRetryDelayMs(delay: Duration): number {
  const delayMs = Math.ceil(toMs(delay, "the delay"));
  if (delayMs > RETRY_AFTER_MS_MAX) throw invalid(delay, "the delay", "at most 7 days");
  return delayMs;
}

export class Attempts {
  readonly call: TopicCall;
  readonly group: string;
  readonly settings: RunSettings;
  readonly failures: Failures;
  readonly #handle: TransactionBatchHandler;
  /** The functions that cancel the handlers and commits in progress. */
  readonly #cancels = new Set<(reason: Error, result: Result) => void>();
  readonly #conflicts: Backoff;
  #pausedCount = 0;
  #isInterrupted = false;

  constructor(
    call: TopicCall,
    group: string,
    settings: RunSettings,
    handle: TransactionBatchHandler,
  ) {
    this.call = call;
    this.group = group;
    this.settings = settings;
    this.failures = new Failures(call, group);
    this.#handle = handle;
    this.#conflicts = conflictBackoff(call.log.calls.random);
  }

  /** Cancels the handlers in progress, and releases their records. */
  interrupt(): void {
    const reason = new DOMException("The worker is shutting down", "AbortError");
    this.#isInterrupted = true;
    for (const cancel of this.#cancels) cancel(reason, RELEASED);
  }

  /**
   * Passes records to one call of the handler. Never rejects.
   * @returns the result of each record, or undefined if `Lease.ended` may have aborted the handler
   */
  async attempt(records: readonly GroupRecord[], lease: Lease): Promise<Result[] | undefined> {
    const { handlerMs, shutdownMs } = this.settings;
    const { results, used, isComplete } = await ((handlerMs ?? shutdownMs) === undefined
      ? this.#run(records, lease.ended)
      : this.#runInTime(records, lease.ended));
    // The server would not count the failure of a canceled job, so it is not logged as one.
    if (isCanceled(lease) && !(isComplete && results.includes(DONE))) return undefined;
    // The outcome of a complete run is sent however late it is, because only the server knows whether it still counts.
    if (lease.ended.aborted && !isComplete) {
      for (const one of records) this.failures.log("warn", one, "has lost its lease");
      return undefined;
    }
    if (used === undefined) return results;
    const { staging, places } = used;
    if (places.some((at) => "error" in (results[at] as Result))) {
      const error = await this.#untilInterrupted((signal) => staging.checkReads(signal));
      if (error) return fill(results, places, await this.#afterError(records, error));
    }
    const blocked = new BlockedKeys();
    const ordered = records.map((one, at) => blocked.inOrder(one, results[at] as Result));
    const done = records.filter((_, at) => ordered[at] === DONE);
    if (done.length === 0 || this.#isInterrupted)
      return ordered.map((one) => (one === DONE ? RELEASED : one));
    if (done.length === places.length)
      return fill(ordered, places, await this.#commit(done, staging, lease));
    // If only some jobs are done, they run again, because the outputs may stem from one that has failed. If they were
    // released instead, the server would not count a failure behind them, and would deliver the same batch forever.
    if (lease.ended.aborted) return undefined;
    const ofDone = await this.attempt(done, lease);
    return ofDone && ordered.map((one) => (one === DONE ? (ofDone.shift() ?? RELEASED) : one));
  }

  /**
   * The end of the lease does not cancel a commit, because a renewal also fails if the commit has succeeded. Releasing or
   * failing a record is safe whatever the outcome, because only its latest delivery can be committed, and only once.
   */
  async #commit(records: readonly GroupRecord[], staging: Staging, lease: Lease): Promise<Result> {
    const first = records[0] as GroupRecord;
    const offsets = records.map(({ received }) => received.offset);
    const settlement = { ...lease, offsets, group: this.group, topicId: first.rules.topicId };
    try {
      await this.#untilInterrupted((signal) => staging.commit(signal, settlement));
      this.#conflicts.relax();
      return COMMITTED;
    } catch (thrown) {
      return await this.#afterError(records, thrown);
    }
  }

  #untilInterrupted<T>(work: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const canceled = new AbortController();
    const cancel = (reason: Error) => canceled.abort(reason);
    this.#cancels.add(cancel);
    return work(canceled.signal).finally(() => this.#cancels.delete(cancel));
  }

  /** A failed transaction uses an attempt only if the server would refuse it again. */
  async #afterError(records: readonly GroupRecord[], thrown: unknown): Promise<Result> {
    const { reason, message, isRetryable } = this.call.log.calls.failureOf(thrown);
    const isTooLate = reason === "CONDITION_EXPIRED" || reason === "COMMIT_UNKNOWN";
    if (reason === "LEASE_LOST") {
      for (const one of records) this.failures.log("warn", one, "has lost its lease");
      return RELEASED;
    }
    if (isRetryable || isTooLate || this.#isInterrupted)
      this.failures.log("warn", records[0] as GroupRecord, `is released: ${message}`, thrown);
    else if (!isConflict(thrown)) return failure(thrown, records.length);
    return await this.#backOff();
  }

  /**
   * The handler pauses, because its next record would often meet the same conflict. If all other handlers are pausing, it
   * postpones its records instead, so that a blocked key cannot stop the whole worker.
   */
  async #backOff(): Promise<Result> {
    const delayMs = this.#conflicts.nextDelayMs();
    if (this.#pausedCount + 1 >= this.settings.concurrency) return { ...RELEASED, delayMs };
    this.#pausedCount += 1;
    await waitFor(this.call.log.calls.clock, delayMs, this.call.signal);
    this.#pausedCount -= 1;
    return RELEASED;
  }

  /** What a handler does after it was canceled does not count, because it may return with its work unfinished. */
  async #runInTime(records: readonly GroupRecord[], leaseEnded: AbortSignal): Promise<Run> {
    const { clock } = this.call.log.calls;
    const { handlerMs } = this.settings;
    const canceled = new AbortController();
    const abandoned = Promise.withResolvers<Run>();
    const cleanups = [onAbort(leaseEnded, () => canceled.abort(leaseEnded.reason))];
    let imposed: Result[] | undefined;
    const abandon = () => {
      this.failures.log(
        "warn",
        records[0] as GroupRecord,
        "was canceled, but its handler still runs",
      );
      abandoned.resolve({ results: [] });
    };
    const cancel = (reason: Error, result: Result) => {
      if (imposed) return;
      imposed = records.map(() => result);
      cleanups.push(clock.schedule(GRACE_MS, abandon));
      canceled.abort(reason);
    };
    if (handlerMs !== undefined) {
      const onLate = () => {
        const message = `The handler exceeded its time limit of ${printDuration(handlerMs)}`;
        // The stack of a timer would explain nothing.
        const error = Object.assign(new Error(message), { name: "TimeoutError", stack: message });
        cancel(error, failure(error, records.length));
      };
      cleanups.push(clock.schedule(handlerMs, onLate));
    }
    this.#cancels.add(cancel);
    const run = await Promise.race([this.#run(records, canceled.signal), abandoned.promise]);
    this.#cancels.delete(cancel);
    for (const cleanup of cleanups) cleanup();
    return imposed ? { results: imposed } : run;
  }

  /** The handler gets neither the records that do not match the schema, nor the later ones of their keys. */
  async #run(records: readonly GroupRecord[], signal: AbortSignal): Promise<Run> {
    const { log, schema, sender } = this.call;
    const results: Result[] = [];
    const jobs: (Job & WithTransaction)[] = [];
    // The handler gets a signal of its own, which the cancellation of a later job of the delivery does not abort.
    let watched: AbortController | undefined;
    let unlink = () => {};
    const watch = () => {
      if (watched) return watched.signal;
      watched = new AbortController();
      unlink = onAbort(signal, () => watched?.abort(signal.reason));
      return watched.signal;
    };
    const transaction = new Staging(log, watch);
    const places: number[] = [];
    const blocked = new BlockedKeys();
    for (const one of records) {
      const { received: record, attempt, idempotencyKey } = one;
      const refusal = blocked.has(one) ? RELEASED : schema && (await decode(schema, record));
      const at = results.push(refusal ?? DONE) - 1;
      if (refusal) {
        blocked.add(one);
        continue;
      }
      places.push(at);
      const retryAfter = (delay: Duration) => {
        results[at] = { ...RELEASED, delayMs: toRetryDelayMs(delay) };
      };
      const fail = (error: unknown) => {
        results[at] = failure(error);
      };
      const { attemptsMax } = one.rules;
      const isLastAttempt = attemptsMax > 0 && attempt >= attemptsMax;
      jobs.push({
        record,
        attempt,
        isLastAttempt,
        idempotencyKey,
        get signal() {
          return watch();
        },
        retryAfter,
        fail,
        transaction,
      });
    }
    if (jobs.length === 0) return { results };
    const { aroundHandler } = log.host;
    const handle = () =>
      this.#handle(jobs, {
        get signal() {
          return watch();
        },
        transaction,
      });
    const start = aroundHandler
      ? () =>
          aroundHandler({ topic: sender.topic.name, group: this.group, jobs }, () =>
            transaction.undoOnError(handle),
          )
      : handle;
    try {
      // In a task of its own, `AsyncLocalStorage.enterWith` cannot change the worker's context.
      await Promise.resolve().then(start);
      transaction.end();
      if (transaction.isUsed) await transaction.outputs();
    } catch (thrown) {
      transaction.end();
      const isOfTombstone = schema && jobs.length === 1 && jobs[0]?.record.isDeletion;
      const error = isOfTombstone ? explainMissingData(thrown) : thrown;
      fill(results, places, failure(error, places.length));
    }
    unlink();
    const isComplete = watched === undefined;
    if (!transaction.isUsed) return { results, isComplete };
    return { results, isComplete, used: { staging: transaction, places } };
  }
}

function fill(results: Result[], places: readonly number[], result: Result): Result[] {
  for (const at of places) results[at] = result;
  return results;
}

/** A handler that takes the missing `data` of a tombstone for a value would fail in the same way on every attempt. */
function explainMissingData(thrown: unknown): unknown {
  if (!(thrown instanceof TypeError && /\bundefined\b/.test(thrown.message))) return thrown;
  const message = "The record is a tombstone, which has no data; check isDeletion in the handler";
  return new PermanentError(message, { cause: thrown });
}

/** Gives a record its `data`. @returns its result if that is impossible */
async function decode(schema: Schema, record: LogRecord): Promise<Result | undefined> {
  try {
    // Without the offset, equal failures have equal reasons.
    const error = await addData(schema, record, "Cannot decode the record");
    if (error?.issues === NOT_JSON) return { outcome: OUTCOME.deadLetter, error };
    return error && { outcome: OUTCOME.failed, error, isUnknown: true };
  } catch (thrown) {
    return failure(thrown);
  }
}
