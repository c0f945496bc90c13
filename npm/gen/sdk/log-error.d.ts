// Generated from src/sdk/log-error.ts by "npm run generate -- code". Do not edit.
import type { KnownReason } from "./types.js";
/** The error thrown when a request fails. Check `reason` or `code` rather than the message, which may change. */
export declare class LogError extends Error {
    readonly name = "LogError";
    /** The Connect (gRPC) status code, such as `not_found`. */
    readonly code: string;
    /**
     * The reason that the server gave, such as `TOPIC_NOT_FOUND`. Undefined if the error did not come from a server, as
     * with a lost connection. See docs/reference/errors.md.
     */
    readonly reason: KnownReason | (string & {}) | undefined;
    /** The values mentioned in the message, such as the topic name, in a form that programs can use. */
    readonly metadata: Readonly<Record<string, string>>;
    /** True if the same call may succeed later. */
    readonly isRetryable: boolean;
    /**
     * True if the outcome is unknown: the record may have been appended despite the error. False if it was not appended.
     */
    readonly mayBeDone: boolean;
    /**
     * For `appendAll`, the number of records, counted from the first, that were appended before the failure. In a
     * partitioned topic, later records may have been appended too, and `mayBeDone` is then true.
     */
    readonly appendedCount: number | undefined;
}
