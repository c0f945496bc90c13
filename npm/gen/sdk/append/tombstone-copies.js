// Generated from src/sdk/append/tombstone-copies.ts by "npm run generate -- code". Do not edit.
import { concat } from "../../base/bytes.js";
import { partitionName } from "../../base/partitions.js";
import { CALLS_AT_ONCE } from "../../client-core/partition-layout.js";
import { copyTombstones } from "../../client-core/tombstone-copies.js";
import { FieldCursor } from "../../client-core/wire.js";
import { withMore } from "../log-error.js";
import { inPartition } from "../partition-errors.js";
import { readLatest } from "../read/read-latest.js";
import { BatchSender } from "./batch-sender.js";
import { optionFields } from "./record-options.js";
/** Makes the library's calls for {@link copyTombstones}. */
export class TombstoneCopies {
    #reader;
    /** By the name of the partition. */
    #senders = new Map();
    constructor(reader) {
        this.#reader = reader;
    }
    /**
     * Call it before the records are sent to their own partition.
     * @param records for which the caller has named no partition
     * @throws {LogError}
     */
    async append({ partitionCount, topicId }, own, records) {
        const tombstones = records.flatMap(({ bytes, options }) => {
            const key = deletedKeyOf(bytes);
            return key === undefined ? [] : [{ bytes, options, key }];
        });
        if (tombstones.length === 0)
            return;
        const { calls, timeoutMs, topic } = this.#reader;
        const [keys, never] = [tombstones.map(({ key }) => key), new AbortController().signal];
        await copyTombstones(tombstones, partitionCount, own, {
            callsAtOnce: CALLS_AT_ONCE,
            lookUp: async (partition) => {
                const name = partitionName(topic.name, partition);
                return (await readLatest(this.#reader, keys, never, { name, topicId })).records;
            },
            append: (partition, copies) => {
                const name = partitionName(topic.name, partition);
                const sender = this.#senders.get(name) ?? new BatchSender(calls, { name }, timeoutMs);
                this.#senders.set(name, sender);
                const batch = concat([...copies.map(({ bytes }) => bytes), optionFields(copies)]);
                return sender.send(batch, { topicId });
            },
            codeOf: (thrown) => calls.failureOf(thrown).code,
            errorOf: (thrown, partition) => inPartition(ofOriginals(calls.failureOf(thrown)), topic.name, partition),
        });
    }
}
/** The originals have not been sent, and have other numbers in their batch. */
function ofOriginals(error) {
    const { recordNumber: _, ...metadata } = error.metadata;
    return withMore(error, { metadata, mayBeDone: false });
}
/** Shared by all calls, which are synchronous. */
const field = new FieldCursor();
/** @param batch of one record */
function deletedKeyOf(batch) {
    field.reset(batch);
    field.next();
    field.reset(batch, field.start, field.end);
    let [start, end] = [0, 0];
    while (field.next()) {
        if (field.tag === /* RECORD_KEY_TAG */ 0x0a)
            ({ start, end } = field);
        else if (field.tag === /* RECORD_DELETION_TAG */ 0x28 && end > start)
            return batch.subarray(start, end);
    }
    return undefined;
}
