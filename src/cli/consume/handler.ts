import type { ConsumedRecord } from "../../client-core/consumed-record.ts";

/** One attempt to process a record of a consumer group. */
export interface Job {
  readonly record: ConsumedRecord;
  readonly topic: string;
  /** 0 for a topic that is not partitioned. */
  readonly partition: number;
  /** The job's ID, which names another partition if a split has moved the record. */
  readonly id: string;
  readonly attempt: number;
  readonly isLastAttempt: boolean;
  readonly idempotencyKey: string;
  /** Reports something about this record on standard error. */
  say(notice: string): void;
}

export interface JobFailure {
  /** Its first line is the same for all failures with the same cause. */
  readonly reason: string;
  /** The end of a command's standard error. The worker has already printed it, so only the stored reason includes it. */
  readonly errorOutput?: Uint8Array;
  /** The exit code or the HTTP status. */
  readonly code?: number;
  /** The record was not handed over or may not be the cause, so it is released without using an attempt. */
  readonly isUncounted?: boolean;
  /** The least delay before the record's next attempt. */
  readonly delayMs?: number;
  /** Other records would fail too. The worker waits this long or, without `--follow`, exits. */
  readonly pauseMs?: number;
  /** The worker may be misconfigured. It reports this message or, without `--follow`, exits with it. */
  readonly suspicion?: string;
  /** The worker seems to be misconfigured, and exits with this message. */
  readonly fatal?: string;
}

/** What `consume --group` does with each record instead of printing it. */
export interface Handler {
  /** For messages. */
  readonly noun: "command" | "request";
  /** Stops the work when the signal is aborted, and resolves once it has stopped. @returns undefined on success */
  handle(job: Job, signal: AbortSignal): Promise<JobFailure | undefined>;
}
