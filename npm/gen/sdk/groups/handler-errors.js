// Generated from src/sdk/groups/handler-errors.ts by "npm run generate -- code". Do not edit.
/** A bundler may include this module twice, so `instanceof` would not recognize the errors. @internal */
export const PERMANENT = Symbol.for("proglog.permanent");
/** @internal */
export const UNKNOWN_JOB = Symbol.for("proglog.unknownJob");
/** Throw it from a handler if another attempt cannot succeed. The record then becomes a dead letter at once. */
export class PermanentError extends Error {
    name = "PermanentError";
    /** @internal */
    get [PERMANENT]() {
        return true;
    }
}
/**
 * Throw it from a handler that does not know the kind of its job, to leave the job to a newer worker. While the job is
 * younger than the group's `decodeGrace`, it is postponed without using an attempt. After that, the attempt fails.
 */
export class UnknownJobError extends Error {
    name = "UnknownJobError";
    /** @internal */
    get [UNKNOWN_JOB]() {
        return true;
    }
}
/**
 * The reason of a handler's signal if somebody has canceled its job with `includeRunning`. The other jobs of a batch are
 * delivered again, without using an attempt. In a group with one attempt, a batch is stopped only if all of its jobs are canceled.
 */
export class JobCanceledError extends Error {
    name = "JobCanceledError";
    /** The `jobIdentity` of each canceled job. */
    jobs;
    constructor(jobs) {
        super(`Job ${jobs.join(", ")} was canceled`);
        this.jobs = jobs;
    }
}
/** Never throws, although a proxy may. @internal */
export function hasMark(thrown, mark) {
    try {
        return mark in Object(thrown);
    }
    catch {
        return false;
    }
}
