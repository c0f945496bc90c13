// Generated from src/sdk/session.ts by "npm run generate". Do not edit.
/** Performs an append within the client's middleware. `work` gets no function if there is none. */
export function inMiddleware({ log, sender }, work) {
    return log.host.aroundAppend?.(sender.topic.name, work) ?? work();
}
/** The options of `appendAll`, `latest` and `transact`. */
export const CALL_OPTIONS = { partition: 1, signal: 1 };
