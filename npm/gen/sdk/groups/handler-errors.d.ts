// Generated from src/sdk/groups/handler-errors.ts by "npm run generate -- code". Do not edit.
/** Throw it from a handler if another attempt cannot succeed. The record then becomes a dead letter at once. */
export declare class PermanentError extends Error {
    readonly name: string;
}
/**
 * Throw it from a handler that does not know the kind of its job, to leave the job to a newer worker. While the job is
 * younger than the group's `decodeGrace`, it is postponed without using an attempt. After that, the attempt fails.
 */
export declare class UnknownJobError extends Error {
    readonly name: string;
}
/**
 * The reason of a handler's signal if somebody has canceled its job with `includeRunning`. The other jobs of a batch are
 * delivered again, without using an attempt. In a group with one attempt, a batch is stopped only if all of its jobs are canceled.
 */
export declare class JobCanceledError extends Error {
    readonly name: string;
    /** The `jobIdentity` of each canceled job. */
    readonly jobs: readonly string[];
    constructor(jobs: readonly string[]);
}
