// Generated from src/sdk/keys/keys.ts by "npm run generate -- code". Do not edit.
import { concat } from "../../base/bytes.js";
import { checkKnown, wrongKind } from "../../base/option-names.js";
import { topicOfName } from "../../base/partitions.js";
import { FAILED_CONDITIONS } from "../../client-core/append/producer-state.js";
import { layoutOf } from "../../client-core/partition-layout.js";
import { encodeOptions, NOTHING_APPENDED, optionFields, withBatch, withTtl, } from "../append/record-options.js";
import { partitionRequired } from "../partition-errors.js";
import { lookUp } from "../read/look-ups.js";
import { readLatest } from "../read/read-latest.js";
import { CALL_OPTIONS, EACH_RECORD_ADVICE, inMiddleware, } from "../session.js";
import { addData, checked } from "../values/schema.js";
import { encodeParts, partsOf } from "../values/values.js";
import { ConflictTimeout } from "./conflict-timeout.js";
/** @throws {LogError} @throws {SchemaError} */
export async function latest({ log, sender, schema, options, signal }, keys) {
    checkKnown(options, CALL_OPTIONS);
    const of = { name: sender.topic.name, partition: options.partition, signal };
    const records = await lookUp(log, of, keys);
    if (schema !== undefined)
        await checkRecords(schema, records);
    return records;
}
/** @throws {SchemaError} */
export async function checkRecords(schema, records) {
    if (schema === undefined)
        return;
    for (const record of records) {
        const error = record && (await addData(schema, record));
        if (error !== undefined)
            throw error;
    }
}
/**
 * Appends what `decide` makes of the last records of the keys, if none of them has changed meanwhile. Otherwise it reads
 * and decides again. A conflict means that another writer has succeeded, so some writer always makes progress.
 *
 * @throws {LogError} and what `decide` throws
 */
export function transact(call, keys, decide) {
    return inMiddleware(call, (change) => decideAndAppend(call, keys, decide, change));
}
async function decideAndAppend(call, keys, decide, change) {
    const { sender, schema, options, signal } = call;
    const { name } = sender.topic;
    checkKnown(options, CALL_OPTIONS, EACH_RECORD_ADVICE);
    if (typeof decide !== "function")
        throw wrongKind(decide, "the callback", "a function");
    if (keys.length === 0)
        throw new TypeError("Cannot run transact: expected at least one key");
    const timeout = new ConflictTimeout(sender.calls.clock, sender.timeoutMs);
    const isNamed = options.partition !== undefined;
    // With a named partition, `onePartition` would only keep the server from checking the others.
    const needsOne = !isNamed && topicOfName(name) === name;
    const of = {
        name,
        partition: options.partition,
        signal,
        ...(needsOne && { onePartition: true }),
    };
    for (;;) {
        const found = await readLatest(sender, of, keys).catch((error) => {
            if (error?.reason !== "PARTITION_REQUIRED")
                throw error;
            const advice = "its clients choose the partition of a key, so pass the option partition";
            throw partitionRequired(name, layoutOf(error.metadata), "run transact", advice);
        });
        const records = found.map(({ record }) => record);
        const snapshot = found[0]?.snapshots[0];
        const { readOffset: since, topicId, partition } = snapshot;
        await checkRecords(schema, records);
        const decided = (await decide(records)) ?? [];
        if (!Array.isArray(decided))
            throw new TypeError("Cannot append: the transact callback must return an array of records");
        const changed = change ? decided.map(change) : decided;
        const valid = schema ? await Promise.all(changed.map((one) => checked(schema, one))) : changed;
        signal.throwIfAborted();
        if (valid.length === 0)
            return { ...NOTHING_APPENDED };
        const encoded = valid.map((record) => {
            const parts = withTtl(partsOf(record));
            return { bytes: encodeParts(parts), options: encodeOptions(parts.options) };
        });
        const batch = concat([...encoded.map(({ bytes }) => bytes), optionFields(encoded)]);
        const target = partition === undefined || topicOfName(name) !== name
            ? sender
            : await (await import("./partition-sender.js")).senderFor(call.appender, snapshot, keys, encoded, isNamed);
        if (target === undefined)
            continue;
        try {
            const appended = await target.send(batch, { unchanged: { keys, since }, topicId });
            const result = withBatch(NOTHING_APPENDED, appended, encoded.length);
            const { count, firstOffset = 0, lastOffset = 0 } = result;
            if (partition === undefined || count === 0)
                return result;
            return { ...result, partitions: [{ partition, count, firstOffset, lastOffset }] };
        }
        catch (thrown) {
            const error = thrown;
            if (isOutdated(error, snapshot) && topicOfName(name) === name) {
                const { router } = call.appender;
                // The next layout shows whether the keys have moved, or the records belong elsewhere.
                if (partition !== undefined && router.layout)
                    router.retire(router.layout);
            }
            else if (!FAILED_CONDITIONS.includes(error.reason))
                throw thrown;
            timeout.note(error);
        }
    }
}
/** True if nothing was appended because the topic has more partitions than the look-up or the cached layout has shown. */
function isOutdated({ mayBeDone, reason }, { partition }) {
    return (!mayBeDone && reason === (partition === undefined ? "PARTITION_REQUIRED" : "WRONG_PARTITION"));
}
