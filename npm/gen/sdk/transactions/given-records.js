// Generated from src/sdk/transactions/given-records.ts by "npm run generate -- code". Do not edit.
import { topicOfName } from "../../base/partitions.js";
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
