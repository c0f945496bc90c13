/* The types of `Topic.jobs`. The messages with the same names in `group_service.proto` describe the fields. */
import type { Abortable } from "../../../base/abortable.ts";
import type { ReadWaiter } from "../../records/read-waiter.ts";
import type { KeySelector } from "../../records/reads.ts";
import type { Failure } from "../failures.ts";
import type { Ending } from "./endings.ts";

export type BlockingState = "retrying" | "dead-letter";

export type JobState =
  BlockingState | "delayed" | "queued" | "blocked" | "running" | "done" | "canceled" | "unknown";

export type UnknownCause = Exclude<Ending, "canceled"> | "removed" | "aborted" | "open-transaction";

export interface Job extends Partial<Failure> {
  readonly offset: number;
  readonly originalOffset?: number | undefined;
  readonly state: JobState;
  readonly unknownCause?: UnknownCause;
  /** It was canceled, but the partition lacks its record. After a split, another one may have run it again. */
  readonly lacksRecord?: true;
  readonly attempts?: number;
  readonly dueTimeUs?: number | undefined;
  readonly leaseEndTimeUs?: number;
  readonly isCancelRequested?: boolean;
  readonly blockingOffset?: number;
  readonly blockingState?: BlockingState;
  readonly blockedRecords?: number | undefined;
}

export function hasEnded({ state, unknownCause }: Job): boolean {
  if (state === "unknown") return unknownCause !== "open-transaction";
  return state === "done" || state === "canceled" || state === "dead-letter";
}

export interface JobCounts {
  readonly running: number;
  readonly retrying: number;
  readonly blockedByDeadLetter: number;
  readonly blockedByRetry: number;
  readonly queued: number;
  readonly blockedKeys: number;
  readonly isEstimated: boolean;
}

export interface JobAddress {
  readonly group: string;
  readonly offset: number;
  /** Unless it is 0 or absent, a record that was appended later is refused. */
  readonly appendTimeUs?: number;
}

export interface ChangeCall extends JobAddress {
  readonly isForAllGroups?: boolean;
}

export interface CancelCall extends ChangeCall {
  readonly includesRunning?: boolean;
}

export interface RescheduleCall extends ChangeCall {
  readonly delayMs?: number | undefined;
  readonly notBeforeUs?: number | undefined;
  readonly requestId?: string;
}

export interface JobCaller extends Abortable, ReadWaiter {
  /** Runs a read of records when the caller has the memory for it. */
  reserving<T>(read: () => Promise<T>): Promise<T>;
}

export interface SkipCall {
  readonly group: string;
  readonly offsets: readonly number[];
  readonly includesRetrying: boolean;
}

export interface KeyJobsCall {
  readonly selector: Pick<KeySelector, "key" | "isPrefix">;
  /** The earlier steps have covered the jobs below this offset. */
  readonly from: number;
  /** Only the tombstones below this offset count. */
  readonly before: number;
  /** Counts the jobs as if each key had a tombstone at `before`, and cancels none. */
  readonly isDryRun: boolean;
  /** Is told of jobs as they are canceled, so that a step that fails has counted them too. */
  count(jobCount: number): void;
}

/** The jobs that a search of limited length has found. */
export interface SearchedJobs {
  readonly found: readonly Job[];
  /** The first offset that was not searched. It is undefined at the end of the partition. */
  readonly resumeOffset: number | undefined;
}
