import type { LogRecord, SchemaIssue } from "../types.ts";

/** The error thrown when a value does not match the schema of its topic. */
export class SchemaError extends Error {
  override readonly name = "SchemaError";
  /** What the schema reported, or a single issue if the value is not JSON. */
  declare readonly issues: readonly SchemaIssue[];
  /** The record that was read. Undefined if the value was about to be appended. */
  declare readonly record: LogRecord | undefined;
}
