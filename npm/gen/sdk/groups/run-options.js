// Generated from src/sdk/groups/run-options.ts by "npm run generate -- code". Do not edit.
import { FUNCTION } from "../../base/option-names.js";
import { RateLimit } from "../../client-core/rate-limit.js";
import { GROUP_SETTINGS_ADVICE } from "../arguments.js";
import { checkKnown, invalid, toMs } from "../input.js";
const CONCURRENCY_MAX = 1_000;
const BATCH_SIZE = 100;
/** The server delivers no more at once. */
const BATCH_SIZE_MAX = 1_000;
const OPTIONS = {
    concurrency: 1,
    onUnavailable: FUNCTION,
    signal: 1,
    handlerTimeout: 1,
    shutdownTimeout: 1,
    rateLimit: 1,
};
/** Checks the options of `run` or `runBatches`. @throws {TypeError} */
export function readRunOptions({ options, log }, isBatch) {
    const known = isBatch ? { ...OPTIONS, batchSize: 1 } : OPTIONS;
    checkKnown(options, known, GROUP_SETTINGS_ADVICE);
    const { concurrency = 1, batchSize = BATCH_SIZE } = options;
    return {
        concurrency: upTo(concurrency, "concurrency", CONCURRENCY_MAX),
        batchSize: isBatch ? upTo(batchSize, "batchSize", BATCH_SIZE_MAX) : undefined,
        handlerMs: ifGiven(options.handlerTimeout, (given) => toPeriodMs(given, "handlerTimeout")),
        shutdownMs: ifGiven(options.shutdownTimeout, (given) => toMs(given, "shutdownTimeout")),
        limit: ifGiven(options.rateLimit, (given) => {
            checkKnown(given, { records: 1, per: 1 });
            const records = upTo(given.records, "rateLimit.records", Number.MAX_SAFE_INTEGER);
            return new RateLimit(log.calls.clock, records, toPeriodMs(given.per, "rateLimit.per"));
        }),
    };
}
function ifGiven(given, read) {
    return given === undefined ? undefined : read(given);
}
function upTo(count, name, max) {
    if (Number.isInteger(count) && count >= 1 && count <= max)
        return count;
    throw invalid(count, name, `1 to ${max}`);
}
function toPeriodMs(given, name) {
    const ms = toMs(given, name);
    if (ms === 0)
        throw invalid(given, name, "a duration above 0");
    return ms;
}
