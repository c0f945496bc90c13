// Generated from src/sdk/delete-keys.ts by "npm run generate -- code". Do not edit.
/** The code of `deleteKeys`, which is loaded on first use. */
import { ByteWriter, concat, EMPTY_BYTES } from "../base/bytes.js";
import { BOOLEAN, checkKnown, SIGNAL } from "../base/option-names.js";
import { ConsumedRecord } from "../client-core/consumed-record.js";
import { deleteListedKeys, ERASURE_CALL_MS, } from "../client-core/key-deletion.js";
import { CALLS_AT_ONCE } from "../client-core/partition-layout.js";
import { LINEARIZABLE, ReadMessage } from "../client-core/reader.js";
import { contentsOf, numberIn, splitFields } from "../client-core/wire.js";
import { BatchSender } from "./append/batch-sender.js";
import { selectionOf } from "./arguments.js";
import { retrier } from "./read/retrier.js";
import { withRetries } from "./transport/retry.js";
import { encodeParts, partsOf } from "./values/values.js";
const PAGE_KEYS = 1_000;
const UTF8 = new TextDecoder();
/** @throws {LogError} @throws {TypeError} */
export async function deleteKeys(call) {
    const { log, options, sender, signal } = call;
    const { calls, timeoutMs } = log;
    checkKnown(options, {
        key: 1,
        keyPrefix: 1,
        erase: BOOLEAN,
        signal: SIGNAL,
    });
    const { key, isPrefix } = selectionOf(options);
    if (key.length === 0)
        throw new TypeError("Cannot delete keys without a key or a keyPrefix");
    const list = async ({ name, topicId }, pageToken) => {
        const request = new ByteWriter().u8(/* LIST_KEYS_REQUEST_TOPIC_TAG */ 0x0a).text(name);
        request.u8(isPrefix ? /* LIST_KEYS_REQUEST_KEY_PREFIX_TAG */ 0x12 : /* LIST_KEYS_REQUEST_KEY_TAG */ 0x42).sized(key);
        request.u8(/* LIST_KEYS_REQUEST_DELETABLE_TAG */ 0x48).u8(1);
        // Any other list would omit the keys behind an open transaction.
        request.u8(/* LIST_KEYS_REQUEST_CONSISTENCY_TAG */ 0x28).u8(LINEARIZABLE);
        request.u8(/* LIST_KEYS_REQUEST_TOPIC_ID_TAG */ 0x30).varint(topicId);
        request.u8(/* LIST_KEYS_REQUEST_PAGE_SIZE_TAG */ 0x18).varint(PAGE_KEYS);
        const body = request.u8(/* LIST_KEYS_REQUEST_PAGE_TOKEN_TAG */ 0x22).text(pageToken).finish();
        return pageOf(await retrier(log, signal)(() => calls.call("LogService/ListKeys", body, signal)));
    };
    const senders = new Map();
    const remove = ({ name, topicId }, keys) => {
        signal.throwIfAborted();
        const own = senders.get(name) ?? new BatchSender(calls, { name }, timeoutMs);
        senders.set(name, own);
        const tombstones = keys.map((one) => encodeParts(partsOf({ key: one, isDeletion: true })));
        return own.send(concat(tombstones), { topicId });
    };
    const topic = sender.topic.name;
    const { failureOf } = calls;
    const deleted = await deleteListedKeys(topic, {
        callsAtOnce: CALLS_AT_ONCE,
        list,
        remove,
        failureOf,
    });
    if (options.erase) {
        const tag = isPrefix
            ? /* ERASE_DELETED_KEYS_REQUEST_KEY_PREFIX_TAG */ 0x22
            : /* ERASE_DELETED_KEYS_REQUEST_KEY_TAG */ 0x1a;
        const named = new ByteWriter().u8(/* ERASE_DELETED_KEYS_REQUEST_TOPIC_TAG */ 0x0a).text(topic);
        const request = named.u8(tag).sized(key).finish();
        const erase = () => calls.call("TopicService/EraseDeletedKeys", request, signal, ERASURE_CALL_MS);
        await withRetries(calls, Number.POSITIVE_INFINITY, signal, () => true, erase);
    }
    return deleted;
}
function pageOf(response) {
    // The records, the ID and the partition have the field numbers of a ConsumeResponse.
    const message = new ReadMessage(splitFields(response));
    const keys = [];
    message.forEachRecord(new ConsumedRecord(), ({ key }) => keys.push(key) > 0);
    const [token = EMPTY_BYTES] = contentsOf(response, /* LIST_KEYS_RESPONSE_NEXT_PAGE_TOKEN_TAG */ 0x2a);
    return {
        keys,
        topicId: message.topicId,
        partition: message.partition,
        nextPageToken: UTF8.decode(token),
        keepsHistory: numberIn(response, /* LIST_KEYS_RESPONSE_KEEPS_HISTORY_TAG */ 0x30) === 1,
    };
}
