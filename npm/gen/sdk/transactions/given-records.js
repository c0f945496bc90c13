// Generated from src/sdk/transactions/given-records.ts by "npm run generate -- code". Do not edit.
import { topicOfName } from "../../base/partitions.js";
import { LogError } from "../log-error.js";
import { ReadSet } from "./read-set.js";
/** The reads of a test job, which find the records that `recordsOf` returns for a topic, and no others. */
export function readsOfGiven(recordsOf) {
    const readHistory = async (source, key, from) => {
        const name = topicOfName(source.name);
        const all = await recordsOf(name);
        const own = all.filter((record) => record.key.join() === key.join());
        const state = {
            name,
            topicId: 0,
            since: all.length,
            key,
            last: own.at(-1) ?? null,
            isNamed: false,
        };
        return { records: own.filter(({ offset }) => offset >= from), state };
    };
    const readStates = (source, keys) => Promise.all(keys.map(async (key) => (await readHistory(source, key, 0)).state));
    return new ReadSet({ readHistory, readStates });
}
/** Checks an expectation of a test job, as the server would at the commit. @throws {LogError} OFFSET_MISMATCH */
export function checkExpected({ topic, key, lastOffset }, last) {
    if (lastOffset === null ? (last?.isDeletion ?? true) : lastOffset === last?.offset)
        return;
    const describe = (offset) => typeof offset === "number" ? `a last record at offset ${offset}` : "no record";
    const shown = JSON.stringify(new TextDecoder().decode(key));
    throw new LogError(`Cannot commit the transaction: key ${shown} of topic "${topic}" has ${describe(last?.offset)}, but ${describe(lastOffset)} was expected`, {
        code: "failed_precondition",
        reason: "OFFSET_MISMATCH",
        metadata: { topic, ...(last && { lastOffset: `${last.offset}` }) },
    });
}
