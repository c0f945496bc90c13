// Generated from src/api/log-error.ts by "npm run generate". Do not edit.
import type { KnownReason } from "./types.js";
/** A call that failed. */
export declare class LogError extends Error {
    readonly name = "LogError";
    /** Code of Connect and gRPC, such as `not_found`. */
    readonly code: string;
    /** Why the server refused it. Undefined when none has answered. */
    readonly reason: KnownReason | (string & {}) | undefined;
    /** The values that the message speaks of. */
    readonly metadata: Readonly<Record<string, string>>;
    /** The same call may succeed later. */
    readonly isRetryable: boolean;
    /** True when a record may have been appended all the same. False: it was not. */
    readonly mayBeDone: boolean;
    /** Of `appendAll`: so many records were appended, the first ones. */
    readonly appendedCount: number | undefined;
}
