// Generated from src/sdk/session.ts by "npm run generate". Do not edit.
/** The options of `appendAll`, `latest` and `transact`. */
export const CALL_OPTIONS = { partition: 1, signal: 1 };
