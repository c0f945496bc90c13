// Generated from src/sdk/read/read-page.ts by "npm run generate -- code". Do not edit.
/** The code of `readPage`, which is loaded on first use. */
import { ByteWriter } from "../../base/bytes.js";
import { FUNCTION } from "../../base/option-names.js";
import { allPartitions, partitionName } from "../../base/partitions.js";
import { ConsumedRecord } from "../../client-core/consumed-record.js";
import { afterGrowth, formatCursor, } from "../../client-core/cursor.js";
import { MESSAGE_BYTES_MAX } from "../../client-core/link-window.js";
import { startAt } from "../../client-core/partition-feeds.js";
import { layoutOf } from "../../client-core/partition-layout.js";
import { encodeRequest, ReadMessage, } from "../../client-core/reader.js";
import { splitFields } from "../../client-core/wire.js";
import { selectionOf } from "../arguments.js";
import { checkKnown, invalid, toCount } from "../input.js";
import { LogError } from "../log-error.js";
import { noSuchPartition, partitionRequired } from "../partition-errors.js";
import { CALL_OPTIONS } from "../session.js";
import { checkCursor, hasLayout, notCovered, toCursor } from "./cursors.js";
import { forEachPartition, isValid, merge, openNamed, Pages } from "./newest-first.js";
import { retrier } from "./retrier.js";
const LIMIT_DEFAULT = 100;
const LIMIT_MAX = 1_000;
/** One response of every partition has about this size. */
const RESPONSES_BYTES = 16 * 2 ** 20;
const END = { lastRecords: 0 };
/** @throws {LogError} @throws {SchemaError} @throws {TypeError} */
export async function readPage(plain) {
    const { options } = plain;
    const known = { key: 1, keyPrefix: 1, before: 1, limit: 1, onInvalid: FUNCTION };
    checkKnown(options, { ...CALL_OPTIONS, ...known });
    const { before, limit = LIMIT_DEFAULT, partition } = options;
    if (!Number.isInteger(limit) || limit < 1 || limit > LIMIT_MAX) {
        throw invalid(limit, "limit", `an integer from 1 to ${LIMIT_MAX}`);
    }
    if (partition !== undefined)
        toCount(partition, "partition");
    const call = { ...plain, selection: selectionOf(options), limit };
    if (typeof before === "string")
        return await beforeCursor(call, toCursor(before, "before"));
    const start = before === undefined ? END : { offset: toCount(before, "before") };
    try {
        return await openNamed(call, (name) => inOne(call, name, 0, start));
    }
    catch (thrown) {
        if (!(thrown instanceof LogError) || thrown.reason !== "PARTITION_REQUIRED")
            throw thrown;
        if (before === undefined)
            return await beforeEnds(call, thrown);
        const [what, advice] = [
            `read before offset ${before}`,
            "pass a cursor, or the option partition",
        ];
        throw partitionRequired(call.sender.topic.name, layoutOf(thrown.metadata), what, advice);
    }
}
/** @param refusal describes the partitions */
async function beforeEnds(call, refusal) {
    const { topicId, partitionCount } = layoutOf(refusal.metadata);
    const partitions = allPartitions(partitionCount);
    const cursor = { topicId, positions: partitions.map(() => undefined), timeUs: 0 };
    try {
        return await inSeveral(call, cursor, partitions, END);
    }
    catch (thrown) {
        if (!(thrown instanceof LogError) || thrown.metadata["grownFrom"] === undefined)
            throw thrown;
        return await beforeEnds(call, thrown);
    }
}
async function beforeCursor(call, cursor) {
    const { topicId, positions, timeUs } = cursor;
    const { name: topic } = call.sender.topic;
    // A partition without a position or a time is read from its first record, before which there is nothing.
    const unread = timeUs > 0 ? startAt(cursor) : undefined;
    try {
        if (positions.length > 1)
            return await inSeveral(call, cursor, await partitionsOf(call, cursor), unread);
        const start = positions[0] ?? unread ?? { offset: 0 };
        return await openNamed(call, (name) => inOne(call, name, topicId, start));
    }
    catch (thrown) {
        if (!(thrown instanceof LogError))
            throw thrown;
        const grown = afterGrowth(cursor, thrown.metadata);
        if (grown !== undefined)
            return await beforeCursor(call, grown);
        throw hasLayout(thrown) ? notCovered(topic, topicId, thrown) : thrown;
    }
}
/** The partitions of a cursor that the call reads. @throws {LogError} if the cursor is not one of this topic */
async function partitionsOf(call, cursor) {
    const { log, options, selection, signal } = call;
    const { calls } = log;
    const { name: topic } = call.sender.topic;
    const { length } = cursor.positions;
    const { clock, random } = calls;
    const reading = {
        calls,
        clock,
        random,
        topic,
        selection,
        signal,
        topicId: 0,
        end: "end",
    };
    const { keyed } = await retrier(log, signal)(() => checkCursor(reading, cursor));
    const only = options.partition ?? keyed;
    if (only !== undefined && only >= length)
        throw noSuchPartition(topic, only, length);
    return only === undefined ? allPartitions(length) : [only];
}
/** Reads a topic with one partition, a named partition, or the one that the server selects by the key. */
async function inOne(call, name, topicId, start) {
    const pages = new OlderPages(call, { name, topicId, partition: undefined }, 1);
    const position = await pages.begin(start, call.signal);
    await pages.load(call.signal);
    const records = await collect(call, [pages]);
    const cursorAt = (one) => formatCursor({ topicId: pages.target.topicId, positions: [one], timeUs: 0 });
    const older = pages.waiting.length > 0 ? cursorAt(pages.position) : undefined;
    return { records, older, cursor: cursorAt(position) };
}
/** @param unread where the partitions begin for which the cursor has no position; undefined leaves them out */
async function inSeveral(call, cursor, partitions, unread) {
    const { topicId } = cursor;
    const topic = call.sender.topic.name;
    const all = partitions.flatMap((partition) => {
        const start = cursor.positions[partition] ?? unread;
        if (start === undefined)
            return [];
        const target = { name: partitionName(topic, partition), topicId, partition };
        return { partition, start, target, pages: new OlderPages(call, target, partitions.length) };
    });
    const positions = [...cursor.positions];
    await forEachPartition(call, all, async ({ partition, start, pages }, signal) => {
        positions[partition] = await pages.begin(start, signal);
    });
    const first = formatCursor({ ...cursor, positions });
    const records = await collect(call, all.map(({ pages }) => pages));
    for (const { partition, pages } of all)
        positions[partition] = pages.position;
    const hasOlder = all.some(({ pages }) => pages.waiting.length > 0);
    const older = hasOlder ? formatCursor({ ...cursor, positions }) : undefined;
    return { records, older, cursor: first };
}
/** Takes the records of the page. Afterwards, each partition with an older record has one waiting. */
async function collect(call, all) {
    const merged = merge(call, all);
    const records = [];
    while (records.length < call.limit) {
        call.signal.throwIfAborted();
        const [record] = (await merged.take()) ?? [];
        if (record === undefined)
            break;
        if (await isValid(call, record))
            records.push(record);
    }
    await merged.load();
    call.signal.throwIfAborted();
    return records;
}
class OlderPages extends Pages {
    #call;
    #bytesMax;
    /** The next response has records below this offset. */
    #offset = 0;
    constructor(call, target, partitionCount) {
        super(call, target, (call.limit + 1) / partitionCount);
        this.#call = call;
        this.#bytesMax = Math.min(Math.ceil(RESPONSES_BYTES / partitionCount), MESSAGE_BYTES_MAX);
    }
    /** The position after the newest record that has not been taken. */
    get position() {
        const next = this.waiting.at(-1)?.record;
        return { offset: next === undefined ? this.#offset : next.offset + 1, cleanOffset: 0 };
    }
    /**
     * Finds the offset of the start with a forward read. A newest-first response does not say where it began: its high
     * watermark may be later, and a tail from there would miss records.
     */
    async begin(start, signal) {
        if (start.offset !== undefined) {
            this.#offset = start.offset;
            return { cleanOffset: 0, ...start, offset: start.offset };
        }
        const retry = retrier(this.#call.log, signal);
        const message = await retry(() => this.#consume(start, false, 1, signal));
        this.#offset = message.resumeOffset;
        message.forEachRecord(new ConsumedRecord(), ({ offset }) => {
            this.#offset = offset;
            return false;
        });
        this.target = { ...this.target, topicId: message.topicId };
        return { offset: this.#offset, cleanOffset: message.cleanOffset };
    }
    async fetch(recordsMax, signal) {
        const message = await this.#consume({ offset: this.#offset }, true, recordsMax, signal);
        this.#offset = message.resumeOffset;
        this.hasMore = this.#offset > 0;
        return message;
    }
    async #consume(start, isNewestFirst, recordsMax, signal) {
        const { calls } = this.#call.log;
        const { name: topic, topicId } = this.target;
        const selection = { ...this.#call.selection, isNewestFirst };
        // The fields of a ConsumeStreamRequest without an end offset and heartbeats are those of a ConsumeRequest.
        const head = encodeRequest({ calls: { watchesSilence: true }, clock: calls.clock, topic, selection, signal }, { start, end: isNewestFirst ? undefined : "end", topicId, cleanOffset: 0 });
        const request = new ByteWriter().raw(head).u8(/* CONSUME_REQUEST_MAX_BYTES_TAG */ 0x40);
        request.varint(this.#bytesMax).u8(/* CONSUME_REQUEST_MAX_RECORDS_TAG */ 0x38).varint(recordsMax);
        const response = await calls.call("LogService/Consume", request.finish(), signal);
        return new ReadMessage(splitFields(response));
    }
}
