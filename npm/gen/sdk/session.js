// Generated from src/sdk/session.ts by "npm run generate -- code". Do not edit.
import { NUMBER, SIGNAL } from "../base/option-names.js";
/** Performs an append within the client's middleware. `work` gets no function if there is none. */
export function inMiddleware({ log, sender }, work) {
    return log.host.aroundAppend?.(sender.topic.name, work) ?? work();
}
/** The options of `appendAll`, `latest` and `transact`. */
export const CALL_OPTIONS = { partition: NUMBER, signal: SIGNAL };
export const EACH_RECORD_ADVICE = "Set key, headers, id, delay and notBefore on each record";
