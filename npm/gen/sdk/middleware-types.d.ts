// Generated from src/sdk/middleware-types.ts by "npm run generate -- code". Do not edit.
import type { Job, RecordOptions, Value } from "./types.js";
/** A record on its way to a topic, before its value is encoded or validated. */
export interface OutgoingRecord extends RecordOptions {
    readonly key?: string | Uint8Array | undefined;
    readonly value?: Value | undefined;
    readonly clientTime?: Date | undefined;
    readonly isDeletion?: boolean | undefined;
    readonly headers: readonly (readonly [name: string, value: string | Uint8Array])[];
}
/** One call of a handler. */
export interface HandlerCall {
    readonly topic: string;
    readonly group: string;
    /** The job of a handler, or all those of a batch handler. */
    readonly jobs: readonly Job[];
}
/** Code that surrounds the appends and the handlers of a client. Pass it to `addMiddleware`. */
export interface Middleware {
    /**
     * Surrounds one call of `append`, `appendAll` or `transact`, in the caller's context. Return the result of `next`, which
     * performs the call and passes each record through `change`. Appends are ordered by their calls of `next`. For the
     * `append` of a transaction, `next` only stages the record.
     */
    append?<Result>(call: {
        readonly topic: string;
    }, next: (change?: (record: OutgoingRecord) => OutgoingRecord) => Promise<Result>): Promise<Result>;
    /** Surrounds one call of a handler. Await `next`, which calls it. An error fails the jobs, and a return acknowledges them. */
    handle?(call: HandlerCall, next: () => Promise<unknown>): Promise<unknown>;
}
