// Generated from src/sdk/read/list-keys.ts by "npm run generate -- code". Do not edit.
/** The code of `listKeys`, which is loaded on first use. */
import { ByteWriter } from "../../base/bytes.js";
import { FUNCTION } from "../../base/option-names.js";
import { allPartitions, partitionName } from "../../base/partitions.js";
import { formatCursor } from "../../client-core/cursor.js";
import { layoutOf } from "../../client-core/partition-layout.js";
import { ReadMessage } from "../../client-core/reader.js";
import { contentsOf, numberIn, splitFields } from "../../client-core/wire.js";
import { selectionOf } from "../arguments.js";
import { checkKnown, toFlag } from "../input.js";
import { LogError } from "../log-error.js";
import { CALL_OPTIONS } from "../session.js";
import { forEachPartition, isValid, merge, openNamed, Pages } from "./newest-first.js";
/** The first pages of all partitions together have about this many keys. */
const FIRST_KEYS = 100;
/** @throws {LogError} @throws {TypeError} */
export async function listKeys(call) {
    const { options } = call;
    checkKnown(options, { ...CALL_OPTIONS, keyPrefix: 1, omitValues: 1, onInvalid: FUNCTION });
    const omitsValues = toFlag(options.omitValues ?? false, "omitValues");
    const { key } = selectionOf(options);
    const writer = new ByteWriter().u8(/* LIST_KEYS_REQUEST_KEY_PREFIX_TAG */ 0x12).sized(key);
    const head = writer.u8(/* LIST_KEYS_REQUEST_OMIT_VALUES_TAG */ 0x38).u8(Number(omitsValues)).finish();
    const { topicId, all } = await openOne(call, head).catch((error) => {
        if (error?.reason !== "PARTITION_REQUIRED")
            throw error;
        return openAll(call, head, layoutOf(error.metadata));
    });
    const positions = all.map(({ readOffset, cleanOffset }) => ({ offset: readOffset, cleanOffset }));
    const merged = merge(call, all);
    return {
        cursor: formatCursor({ topicId, positions, timeUs: 0 }),
        async *[Symbol.asyncIterator]() {
            for (;;) {
                call.signal.throwIfAborted();
                const [record] = (await merged.take()) ?? [];
                if (record === undefined)
                    return;
                if (omitsValues || (await isValid(call, record)))
                    yield record;
            }
        },
    };
}
function openOne(call, head) {
    return openNamed(call, async (name) => {
        const pages = new KeyPages(call, { name, topicId: 0, partition: undefined }, FIRST_KEYS, head);
        await pages.load(call.signal);
        return { topicId: pages.target.topicId, all: [pages] };
    });
}
async function openAll(call, head, layout) {
    const { topicId, partitionCount } = layout;
    const all = allPartitions(partitionCount).map((partition) => {
        const target = { name: partitionName(call.sender.topic.name, partition), topicId, partition };
        return new KeyPages(call, target, FIRST_KEYS / partitionCount, head);
    });
    try {
        await forEachPartition(call, all, (pages, signal) => pages.load(signal));
        return { topicId, all };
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
    #calls;
    #head;
    #token = new Uint8Array();
    /** @param head the fields that all requests have */
    constructor(call, target, keyCount, head) {
        super(call, target, keyCount);
        this.#calls = call.log.calls;
        this.#head = head;
    }
    async fetch(keysMax, signal) {
        const request = new ByteWriter().u8(/* LIST_KEYS_REQUEST_TOPIC_TAG */ 0x0a).text(this.target.name);
        request.raw(this.#head).u8(/* LIST_KEYS_REQUEST_TOPIC_ID_TAG */ 0x30).varint(this.target.topicId);
        request.u8(/* LIST_KEYS_REQUEST_PAGE_SIZE_TAG */ 0x18).varint(keysMax);
        request.u8(/* LIST_KEYS_REQUEST_PAGE_TOKEN_TAG */ 0x22).sized(this.#token);
        const response = await this.#calls.call("LogService/ListKeys", request.finish(), signal);
        // The records, the ID, the clean offset and the partition have the field numbers of a ConsumeResponse.
        const page = new ReadMessage(splitFields(response));
        this.cleanOffset ||= page.cleanOffset;
        this.readOffset = numberIn(response, /* LIST_KEYS_RESPONSE_READ_OFFSET_TAG */ 0x10);
        [this.#token = new Uint8Array()] = contentsOf(response, /* LIST_KEYS_RESPONSE_NEXT_PAGE_TOKEN_TAG */ 0x2a);
        this.hasMore = this.#token.length > 0;
        return page;
    }
}
