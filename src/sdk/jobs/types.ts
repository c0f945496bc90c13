/** The types of `Group.job`. */

/**
 * Identifies a job within its topic: the result of `append`, also in a committed transaction, a record, an item of a listing, or the text that
 * `jobIdentity` or `jobId` returns.
 */
export type JobRef =
  | string
  | {
      readonly offset: number | undefined;
      readonly partition?: number | undefined;
      readonly originalOffset?: number | undefined;
      readonly originalPartition?: number | undefined;
      readonly record?:
        | {
            readonly originalOffset?: number | undefined;
            readonly originalPartition?: number | undefined;
          }
        | undefined;
      readonly time?: Date | undefined;
      readonly isDuplicate?: boolean | undefined;
    };

/** A `blocked` job waits for an earlier job of its key that is retrying or is a dead letter. */
export type JobState =
  | "delayed"
  | "queued"
  | "blocked"
  | "running"
  | "retrying"
  | "dead-letter"
  | "done"
  | "canceled"
  | "unknown";

export interface JobStatus {
  readonly state: JobState;
  /** True if the state does not change unless somebody acts. Only `done` means that the job has succeeded. */
  readonly isEnded: boolean;
  /** The number of failed attempts. It is 0 once the job is done or canceled. */
  readonly attempts: number;
  /** The last failure of a job that is retrying or is a dead letter. */
  readonly reason: string | undefined;
  readonly failTime: Date | undefined;
  /** The worker that runs the job, or else the one whose attempt failed last. */
  readonly member: string | undefined;
  /** The job does not run before this time. */
  readonly dueTime: Date | undefined;
  /** The ID of the job for which a blocked one waits. */
  readonly blockedBy: string | undefined;
  /** Why the state is `unknown`, such as `removed` after retention. */
  readonly unknownCause: string | undefined;
}

export interface JobOptions {
  readonly signal?: AbortSignal;
}

export interface JobChangeOptions extends JobOptions {
  /** If the topic has several consumer groups, this must be true for a delayed job, and false for one that is due. */
  readonly allGroups?: boolean;
}

export interface CancelOptions extends JobChangeOptions {
  /**
   * Also cancels a running job: its handler's signal is aborted with a `JobCanceledError`, and the call waits until the job has
   * ended.
   */
  readonly includeRunning?: boolean;
}

/** It needs either `delay` or `notBefore`. */
export interface RescheduleOptions extends JobChangeOptions {
  /** Milliseconds from now, or a text such as `"10m"`. With 0, the job is due at once. */
  readonly delay?: number | string;
  readonly notBefore?: Date;
}

/** One job in one consumer group. Its methods reject with a `LogError`. */
export interface JobHandle {
  status(options?: JobOptions): Promise<JobStatus>;
  /**
   * Waits until the job has ended, and outlasts outages. Check `state`, because it also resolves for a dead letter. To limit
   * the time, pass `AbortSignal.timeout(ms)`.
   */
  wait(options?: JobOptions): Promise<JobStatus>;
  /** @returns true if the job is canceled, and false if it is running, done or unknown */
  cancel(options?: CancelOptions): Promise<boolean>;
  /** Moves the time of a waiting job, or retries a dead letter. Any other job fails with JOB_NOT_WAITING. */
  reschedule(options: RescheduleOptions): Promise<JobStatus>;
}
