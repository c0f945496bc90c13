// Generated from src/sdk/groups/permanent-error.ts by "npm run generate". Do not edit.
/** Throw it from a handler if another attempt cannot succeed. The record then becomes a dead letter at once. */
export declare class PermanentError extends Error {
    readonly name: string;
}
