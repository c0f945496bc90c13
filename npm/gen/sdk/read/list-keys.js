// Generated from src/sdk/read/list-keys.ts by "npm run generate -- code". Do not edit.
/** The code of `listKeys`, which is loaded on first use. */
import { ByteWriter, readVarint } from "../../base/bytes.js";
import { FUNCTION } from "../../base/option-names.js";
import { allPartitions, partitionName } from "../../base/partitions.js";
import { formatCursor } from "../../client-core/cursor.js";
import { layoutOf } from "../../client-core/partition-layout.js";
import { ReadMessage } from "../../client-core/reader.js";
import { contentsOf, numberIn, splitFields } from "../../client-core/wire.js";
import { selectionOf } from "../arguments.js";
import { checkKnown, invalid, toFlag } from "../input.js";
import { LogError } from "../log-error.js";
import { CALL_OPTIONS } from "../session.js";
import { forEachPartition, isValid, merge, openNamed, Pages } from "./newest-first.js";
import { formatPageToken, parsePageToken } from "./page-token.js";
/** The first pages of all partitions together have about this many keys. */
const FIRST_KEYS = 100;
const LIMIT_MAX = 1_000;
/** @throws {LogError} @throws {TypeError} */
export async function listKeys(call) {
    const { options } = call;
    const known = { keyPrefix: 1, omitValues: 1, limit: 1, pageToken: 1 };
    checkKnown(options, { ...CALL_OPTIONS, ...known, onInvalid: FUNCTION });
    const { limit, pageToken } = options;
    if (limit !== undefined && !(Number.isInteger(limit) && limit >= 1 && limit <= LIMIT_MAX))
        throw invalid(limit, "limit", `an integer from 1 to ${LIMIT_MAX}`);
    const omitsValues = toFlag(options.omitValues ?? false, "omitValues");
    const { key } = selectionOf(options);
    const writer = new ByteWriter().u8(/* LIST_KEYS_REQUEST_KEY_PREFIX_TAG */ 0x12).sized(key);
    const head = writer.u8(/* LIST_KEYS_REQUEST_OMIT_VALUES_TAG */ 0x38).u8(Number(omitsValues)).finish();
    const { cursor, all } = await (pageToken === undefined
        ? open(call, head)
        : resume(call, head, parsePageToken(pageToken)));
    const merged = merge(call, all);
    const take = async () => {
        for (;;) {
            call.signal.throwIfAborted();
            const [record] = (await merged.take()) ?? [];
            if (record === undefined || omitsValues || (await isValid(call, record)))
                return record;
        }
    };
    if (limit === undefined)
        return listOf(cursor, take);
    const records = [];
    while (records.length < limit) {
        const record = await take();
        if (record === undefined)
            break;
        records.push(record);
    }
    await merged.load();
    const nextPageToken = formatPageToken({ cursor, befores: all.map(({ before }) => before) });
    return { ...listOf(cursor, async () => records.shift()), nextPageToken };
}
function listOf(cursor, take) {
    return {
        cursor: formatCursor(cursor),
        async *[Symbol.asyncIterator]() {
            for (let record = await take(); record; record = await take())
                yield record;
        },
    };
}
function opened(topicId, all) {
    const positions = all.map(({ readOffset, cleanOffset }) => ({ offset: readOffset, cleanOffset }));
    return { cursor: { topicId, positions, timeUs: 0 }, all };
}
async function open(call, head) {
    try {
        return await openNamed(call, async (name) => {
            const pages = new KeyPages(call, { name, topicId: 0, partition: undefined }, 1, head);
            await pages.load(call.signal);
            return opened(pages.target.topicId, [pages]);
        });
    }
    catch (thrown) {
        if (!(thrown instanceof LogError) || thrown.reason !== "PARTITION_REQUIRED")
            throw thrown;
        return await openAll(call, head, layoutOf(thrown.metadata));
    }
}
/** @param topicId is higher than that of the cursor if the topic has grown. The list does not cover the new partitions. */
async function resume(call, head, place, topicId = place.cursor.topicId) {
    const { cursor, befores } = place;
    const pagesOf = (name, partition) => {
        const pages = new KeyPages(call, { name, topicId, partition }, befores.length, head);
        pages.resume(cursor.positions[partition ?? 0]?.offset ?? 0, befores[partition ?? 0] ?? 0);
        return pages;
    };
    if (befores.length === 1) {
        return await openNamed(call, async (name) => {
            const pages = pagesOf(name);
            await pages.load(call.signal);
            return { cursor, all: [pages] };
        });
    }
    if (call.options.partition !== undefined)
        throw new TypeError("Cannot use the option partition with the pageToken of all partitions");
    const all = befores.map((_, at) => pagesOf(partitionName(call.sender.topic.name, at), at));
    try {
        const unfinished = all.filter(({ hasMore }) => hasMore);
        await forEachPartition(call, unfinished, (pages, signal) => pages.load(signal));
        return { cursor, all };
    }
    catch (thrown) {
        if (!(thrown instanceof LogError) || thrown.metadata["grownFrom"] === undefined)
            throw thrown;
        return await resume(call, head, place, layoutOf(thrown.metadata).topicId);
    }
}
async function openAll(call, head, layout) {
    const { topicId, partitionCount } = layout;
    const all = allPartitions(partitionCount).map((partition) => {
        const target = { name: partitionName(call.sender.topic.name, partition), topicId, partition };
        return new KeyPages(call, target, partitionCount, head);
    });
    try {
        await forEachPartition(call, all, (pages, signal) => pages.load(signal));
        return opened(topicId, all);
    }
    catch (thrown) {
        if (!(thrown instanceof LogError) || thrown.metadata["grownFrom"] === undefined)
            throw thrown;
        return await openAll(call, head, layoutOf(thrown.metadata));
    }
}
class KeyPages extends Pages {
    readOffset = 0;
    cleanOffset = 0;
    #call;
    #head;
    #token = new Uint8Array();
    /** Where the first request begins, if the list is resumed. */
    #firstBefore = 0;
    /** Those of the last response. */
    #befores = [];
    /** @param head the fields that all requests have */
    constructor(call, target, partitionCount, head) {
        super(call, target, ((call.options.limit ?? FIRST_KEYS - 1) + 1) / partitionCount);
        this.#call = call;
        this.#head = head;
    }
    /** Where another request finds the next record that is waiting, or 0 if none is. */
    get before() {
        return this.#befores[this.#befores.length - this.waiting.length] ?? 0;
    }
    resume(readOffset, before) {
        this.readOffset = readOffset;
        this.#firstBefore = before;
        this.hasMore = before > 0;
    }
    async fetch(keysMax, signal) {
        const request = new ByteWriter().u8(/* LIST_KEYS_REQUEST_TOPIC_TAG */ 0x0a).text(this.target.name);
        request.raw(this.#head).u8(/* LIST_KEYS_REQUEST_TOPIC_ID_TAG */ 0x30).varint(this.target.topicId);
        request.u8(/* LIST_KEYS_REQUEST_PAGE_SIZE_TAG */ 0x18).varint(keysMax);
        request.u8(/* LIST_KEYS_REQUEST_PAGE_TOKEN_TAG */ 0x22).sized(this.#token);
        if (this.#firstBefore > 0 && this.#token.length === 0) {
            request.u8(/* LIST_KEYS_REQUEST_READ_OFFSET_TAG */ 0x50).varint(this.readOffset);
            request.u8(/* LIST_KEYS_REQUEST_BEFORE_OFFSET_TAG */ 0x58).varint(this.#firstBefore);
        }
        const { calls } = this.#call.log;
        const response = await calls.call("LogService/ListKeys", request.finish(), signal);
        // The records, the ID, the clean offset and the partition have the field numbers of a ConsumeResponse.
        const page = new ReadMessage(splitFields(response));
        this.cleanOffset ||= page.cleanOffset;
        this.readOffset = numberIn(response, /* LIST_KEYS_RESPONSE_READ_OFFSET_TAG */ 0x10);
        this.#befores = contentsOf(response, /* LIST_KEYS_RESPONSE_BEFORE_OFFSETS_TAG */ 0x3a).flatMap(unpack);
        [this.#token = new Uint8Array()] = contentsOf(response, /* LIST_KEYS_RESPONSE_NEXT_PAGE_TOKEN_TAG */ 0x2a);
        this.hasMore = this.#token.length > 0;
        return page;
    }
}
function unpack(packed) {
    const numbers = [];
    for (const found = { value: 0, next: 0 }; found.next < packed.length; numbers.push(found.value))
        readVarint(packed, found.next, found);
    return numbers;
}
