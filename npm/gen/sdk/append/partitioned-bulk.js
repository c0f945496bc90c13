// Generated from src/sdk/append/partitioned-bulk.ts by "npm run generate". Do not edit.
/** The part of `appendAll` that splits its batches by partition. This code is loaded on first use. */
import { deferred } from "../../base/deferred.js";
import { FieldCursor } from "../../client-core/wire.js";
import { partitionsOf } from "./partitioned-appends.js";
/** The memory of the records that are not acknowledged, for all partitions together. */
const HELD_BYTES_MAX = 32 * 2 ** 20;
/** The memory of a record besides its bytes. */
const RECORD_OVERHEAD_BYTES = 256;
class BulkRecord {
    chunk;
    bytes;
    options;
    isSent = false;
    isAppended = false;
    constructor(chunk, bytes) {
        this.chunk = chunk;
        this.bytes = bytes;
    }
    /** `appendAll` has its own limit, at which it waits instead of failing. */
    get memoryBytes() {
        return 0;
    }
    get nextOffset() {
        return undefined;
    }
    get partition() {
        return this.chunk.bulk.partition;
    }
    /** It is fixed, so that the record shares a batch with the appends of its time, however long they have waited. */
    get endMs() {
        return this.chunk.endMs;
    }
    get extendedEndMs() {
        return this.chunk.bulk.endMs;
    }
    /** After a failure nothing more is sent, so that no key gets a gap. */
    get isDropped() {
        return this.chunk.bulk.isStopped;
    }
    resolve(appended) {
        this.chunk.bulk.count(this, appended);
    }
    reject(error) {
        this.chunk.bulk.onError(error);
    }
}
export class PartitionedBulk {
    partition;
    onError;
    /** It moves with every acknowledged batch: a slow connection may delay records without limit, but an outage may not. */
    endMs = 0;
    isStopped = false;
    #partitions;
    /** From the oldest one that has a record without an acknowledgement. */
    #chunks = [];
    #heldBytes = 0;
    /** The records of the chunks before those. */
    #doneCount = 0;
    #duplicateCount = 0;
    /** By partition; under -1 for a topic that has only one. */
    #tallies = new Map();
    #lastTime;
    #changed = deferred();
    /** @param required the refusal of the topic's own name, if there was one @param onError must call {@link stop} */
    constructor(sender, required, partition, onError) {
        this.#partitions = partitionsOf(sender, required);
        this.partition = partition;
        this.onError = onError;
    }
    /** Resolves when there is room for more, or it has stopped. */
    async add(batches) {
        for (const batch of batches) {
            if (this.isStopped)
                return;
            if (this.#chunks.length === 0)
                this.endMs = this.#partitions.root.deadlineMs();
            const chunk = this.#split(batch);
            this.#chunks.push(chunk);
            this.#heldBytes += chunk.memoryBytes;
            this.#partitions.add(chunk.records);
            while (this.#heldBytes > HELD_BYTES_MAX && !this.isStopped)
                await this.#changed.promise;
        }
    }
    /** Waits for all records, unless it has stopped. @param before what an earlier topic of this name has taken */
    async finish(before) {
        while (this.#chunks.length > 0 && !this.isStopped)
            await this.#changed.promise;
        const tallies = [...this.#tallies.values()].sort((one, other) => one.partition - other.partition);
        const only = tallies.length === 1 ? tallies[0] : undefined;
        const partitions = tallies.filter(({ partition }) => partition >= 0);
        const duplicateCount = this.#duplicateCount + (before.duplicateCount ?? 0);
        return {
            count: before.count + this.#doneCount - this.#duplicateCount,
            firstOffset: only?.firstOffset,
            lastOffset: only?.lastOffset,
            ...(duplicateCount > 0 && { duplicateCount }),
            ...(partitions.length > 0 && { partitions }),
        };
    }
    /** @returns how many records, counted from the first, were acknowledged, and whether any later one was or may be */
    stop(error) {
        this.isStopped = true;
        this.#wake();
        const open = this.#chunks.flatMap(({ records }) => records);
        const at = Math.max(0, open.findIndex(({ isAppended }) => !isAppended));
        const isAhead = open.slice(at).some(({ isSent }) => isSent);
        return { appendedCount: this.#doneCount + at, mayBeDone: error.mayBeDone || isAhead };
    }
    count(record, { offset, time, isDuplicate, partition = -1 }) {
        record.isAppended = true;
        // The records of a batch share this object.
        if (time !== this.#lastTime)
            this.endMs = this.#partitions.root.deadlineMs();
        this.#lastTime = time;
        if (isDuplicate)
            this.#duplicateCount += 1;
        else {
            const tally = this.#tallies.get(partition);
            if (tally === undefined) {
                this.#tallies.set(partition, {
                    partition,
                    count: 1,
                    firstOffset: offset,
                    lastOffset: offset,
                });
            }
            else {
                tally.count += 1;
                tally.lastOffset = offset;
            }
        }
        const { chunk } = record;
        chunk.openCount -= 1;
        if (chunk.openCount > 0)
            return;
        while (this.#chunks[0]?.openCount === 0) {
            const { records, memoryBytes } = this.#chunks.shift();
            this.#doneCount += records.length;
            this.#heldBytes -= memoryBytes;
        }
        this.#wake();
    }
    /** A batch has its records, and then the options of some, each of which begins with the index of its record. */
    #split({ bytes, recordCount }) {
        const memoryBytes = bytes.length + recordCount * RECORD_OVERHEAD_BYTES;
        const endMs = this.#partitions.root.deadlineMs();
        const chunk = { bulk: this, records: [], memoryBytes, endMs, openCount: recordCount };
        const [field, index] = [new FieldCursor(), new FieldCursor()];
        field.reset(bytes);
        for (let start = 0; field.next(); start = field.end) {
            if (field.tag === /* PRODUCE_REQUEST_RECORDS_TAG */ 0x12) {
                chunk.records.push(new BulkRecord(chunk, bytes.subarray(start, field.end)));
                continue;
            }
            index.reset(bytes, field.start, field.end);
            index.next();
            chunk.records[index.safeInteger()].options = bytes.subarray(index.end, field.end);
        }
        return chunk;
    }
    #wake() {
        this.#changed.resolve();
        this.#changed = deferred();
    }
}
