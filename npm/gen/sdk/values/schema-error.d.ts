// Generated from src/sdk/values/schema-error.ts by "npm run generate -- code". Do not edit.
import type { LogRecord, SchemaIssue } from "../types.js";
/** The error thrown when a value does not match the schema of its topic. */
export declare class SchemaError extends Error {
    readonly name = "SchemaError";
    /** What the schema reported, or a single issue if the value is not JSON. */
    readonly issues: readonly SchemaIssue[];
    /** The record that was read. Undefined if the value was about to be appended. */
    readonly record: LogRecord | undefined;
}
