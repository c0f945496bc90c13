// Generated from src/sdk/read/partitioned-read.ts by "npm run generate -- code". Do not edit.
/** The reads that concern partitions or start at a cursor. This code is loaded on first use. */
import { formatCursor, parseCursor } from "../../base/cursor.js";
import { partitionName } from "../../base/partitions.js";
import { afterGrowth } from "../../client-core/cursor.js";
import { startAt } from "../../client-core/partition-feeds.js";
import { layoutOf, PartitionedReader, } from "../../client-core/partitioned-reader.js";
import { splitFields } from "../../client-core/wire.js";
import { readStart } from "../arguments.js";
import { toCount } from "../input.js";
import { LogError } from "../log-error.js";
import { inPartition, noSuchPartition, partitionRequired } from "../partition-errors.js";
import { Received } from "../values/values.js";
import { checkBeforeSplit, checkCursor, hasLayout, notCovered, toCursor, } from "./cursors.js";
import { isPast, logRecords } from "./log-records.js";
/** @param required the refusal of the read as a plain one, if it was tried @returns the records of each message */
export async function* readPartitions(log, reading, options, required) {
    const progress = { ...options };
    try {
        yield* readFrom(log, reading, progress, required);
    }
    catch (thrown) {
        const cursor = typeof progress.from === "string" && parseCursor(progress.from);
        if (!cursor || !(thrown instanceof LogError))
            throw thrown;
        const grown = afterGrowth(cursor, thrown.metadata);
        if (!grown)
            throw thrown;
        const isSaved = required === undefined && progress.from === options.from;
        const isAfterSplit = layoutOf(thrown.metadata).isByKey;
        if (isSaved && isAfterSplit && cursor.positions.length === 1)
            await checkBeforeSplit(log, reading, cursor);
        yield* readPartitions(log, { ...reading, isAfterSplit }, { ...options, from: formatCursor(grown) });
    }
}
/** @param progress the options of the read; see {@link logRecords} */
async function* readFrom(log, reading, progress, required) {
    const { from = "start", partition } = progress;
    const { topic } = reading;
    if (partition !== undefined)
        toCount(partition, "partition");
    const start = typeof from === "string" && from[0] === "c" ? toCursor(from, "from") : readStart(from);
    const cursor = "positions" in start ? start : undefined;
    if (cursor === undefined || cursor.positions.length === 1) {
        const one = { ...reading, ...("positions" in start ? resumed(start) : { start }) };
        if (required === undefined || cursor !== undefined)
            return yield* readOne(one, partition, progress);
        const layout = layoutOf(required.metadata);
        if (one.start.offset === undefined)
            return yield* merged(log, reading, layout, { start });
        const advice = "pass a cursor, or the option partition";
        throw partitionRequired(topic, layout, `read from offset ${from}`, advice);
    }
    const { topicId } = cursor;
    const partitionCount = cursor.positions.length;
    const { isByKey, isKeyed } = await checkCursor(reading, cursor);
    if (partition !== undefined && partition >= partitionCount) {
        throw noSuchPartition(topic, partition, partitionCount);
    }
    const selected = {
        start: cursor,
        isKeyed,
        ...(partition !== undefined && { partitions: [partition] }),
    };
    yield* merged(log, reading, { topicId, partitionCount, isByKey }, selected);
}
function resumed(cursor) {
    const { topicId, positions: [position], } = cursor;
    const start = position === undefined ? startAt(cursor) : { offset: position.offset };
    return { topicId, start, cleanOffset: position?.cleanOffset ?? 0 };
}
/** Reads one partition, or from the cursor of one. */
async function* readOne(options, partition, progress) {
    const { topic } = options;
    let hasBegun = false;
    try {
        const name = partition === undefined ? topic : partitionName(topic, partition);
        for await (const batch of logRecords({ ...options, topic: name }, progress)) {
            hasBegun = true;
            yield batch;
        }
    }
    catch (thrown) {
        if (hasBegun || !(thrown instanceof LogError))
            throw thrown;
        // The only partition of a topic has the topic's own name.
        if (partition === 0 && thrown.reason === "TOPIC_NOT_FOUND") {
            return yield* readOne(options, undefined, progress);
        }
        throw hasLayout(thrown) ? notCovered(topic, options.topicId, thrown) : thrown;
    }
}
async function* merged({ calls }, reading, layout, selected) {
    const { clock, random, topic, selection, signal, triesMax = 0, until } = reading;
    if (until?.offset !== undefined && !selected.partitions && !selected.isKeyed) {
        const advice = "pass a Date, or the option partition";
        throw partitionRequired(topic, layout, `read until offset ${until.offset}`, advice);
    }
    const reader = new PartitionedReader({
        clock,
        random,
        topic,
        signal,
        triesMax,
        ...layout,
        ...selected,
        ...(selection && { selection }),
        follows: reading.end === undefined,
        isAfterSplit: reading.isAfterSplit,
        isPastEnd: until && ((record) => isPast(record, until)),
        reportsProgress: true,
        calls: {
            onRetry: reading.calls.onRetry,
            watchesSilence: true,
            failureOf: calls.failureOf,
            timeoutError: calls.timeoutError,
            async *consumeStream(request, stop) {
                const messages = reading.calls.subscribe(request, stop);
                for await (const message of messages)
                    yield splitFields(message);
            },
            consume: async (request, stop) => splitFields(await calls.call("LogService/Consume", request, stop)),
            inPartition: (thrown, partition) => inPartition(calls.failureOf(thrown), topic, partition),
        },
    });
    for await (const message of reader.messages()) {
        const received = [];
        message.forEachRecord((record, partition) => received.push(new Received(record, partition, reader.mark())) > 0);
        yield { records: received, isCaughtUp: message.isCaughtUp === true, cursor: reader.mark() };
    }
}
