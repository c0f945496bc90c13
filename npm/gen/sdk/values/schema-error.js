// Generated from src/sdk/values/schema-error.ts by "npm run generate -- code". Do not edit.
/** The error thrown when a value does not match the schema of its topic. */
export class SchemaError extends Error {
    name = "SchemaError";
}
