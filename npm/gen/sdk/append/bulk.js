// Generated from src/sdk/append/bulk.ts by "npm run generate -- code". Do not edit.
import { onAbort } from "../../base/abortable.js";
import { checkKnown, wrongKind } from "../../base/option-names.js";
import { recordsOf } from "../../client-core/append/batch-limits.js";
import { WINDOW_BATCHES } from "../../client-core/append/batch-queue.js";
import { toCount } from "../input.js";
import { canceled, withMore } from "../log-error.js";
import { CALL_OPTIONS, EACH_RECORD_ADVICE, inMiddleware, } from "../session.js";
import { checked } from "../values/schema.js";
import { BatchCalls } from "./batch-calls.js";
import { BatchWriter } from "./batch-writer.js";
import { NOTHING_APPENDED, withBatch } from "./record-options.js";
/** So many records are taken in one turn of the event loop. */
const TURN_RECORDS = 1_000;
/** Browsers have no `setImmediate`. */
const later = globalThis.setImmediate ?? setTimeout;
const nextTurn = () => new Promise((resolve) => later(resolve));
/** What is gathered for one call. */
const CALL_BYTES_MAX = 4 * 2 ** 20;
/** The memory of the routed records that are not acknowledged, and that of one record besides its bytes. */
const HELD_BYTES_MAX = 32 * 2 ** 20;
const RECORD_OVERHEAD_BYTES = 256;
/** Stands for the partition of a topic that has only one. */
const ONLY = -1;
/**
 * Appends records in order: while some batches are in flight, the next ones are filled, and then `records` waits.
 *
 * @throws {LogError} with the number of records that were appended; what `records` throws, when those before it are
 *   appended
 */
export function appendAll(call, records) {
    checkKnown(call.options, CALL_OPTIONS, EACH_RECORD_ADVICE);
    const isIterable = Symbol.iterator in Object(records) || Symbol.asyncIterator in Object(records);
    if (!isIterable || typeof records === "string" || ArrayBuffer.isView(records))
        throw wrongKind(records, "records", "an iterable of records, such as an array");
    return inMiddleware(call, (change) => append(call, change ? allChanged(records, change) : records));
}
/** A synchronous source stays synchronous, so that it fills its batches. */
function allChanged(records, change) {
    if (Symbol.asyncIterator in records) {
        return (async function* () {
            for await (const record of records)
                yield change(record);
        })();
    }
    return (function* () {
        for (const record of records)
            yield change(record);
    })();
}
async function append({ appender, schema, options, signal }, given) {
    if (options.partition !== undefined)
        toCount(options.partition, "partition");
    const records = schema === undefined ? given : allChecked(schema, given);
    const bulk = new Bulk(appender, options.partition);
    const aborted = Promise.withResolvers();
    const stop = onAbort(signal, () => aborted.reject(bulk.abort(signal)));
    try {
        // The next record may take long to come.
        return await Promise.race([aborted.promise, take(records, bulk)]);
    }
    finally {
        stop();
    }
}
async function* allChecked(schema, records) {
    for await (const record of records)
        yield await checked(schema, record);
}
async function take(records, bulk) {
    try {
        if (Symbol.asyncIterator in records) {
            for await (const record of records) {
                const room = bulk.add(record);
                if (room !== undefined)
                    await room;
                // What comes slowly does not wait until a batch is full.
                bulk.sendNext();
            }
        }
        else {
            for (const record of records) {
                const room = bulk.add(record);
                if (room !== undefined)
                    await room;
            }
        }
    }
    catch (thrown) {
        await bulk.finish();
        throw thrown;
    }
    return await bulk.finish();
}
class BulkRecord {
    chunk;
    bytes;
    options;
    isSent = false;
    isAppended = false;
    constructor(chunk, bytes, options) {
        this.chunk = chunk;
        this.bytes = bytes;
        this.options = options;
    }
    /** `appendAll` has its own limit, at which it waits instead of failing. */
    get memoryBytes() {
        return 0;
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
        this.chunk.bulk.fail(error);
    }
}
/** Sends its batches as they are while the topic is assumed to have one partition. Otherwise their records are routed. */
class Bulk {
    partition;
    /** It moves with every acknowledged batch: a slow connection may delay records without limit, but an outage may not. */
    endMs = 0;
    #appender;
    #calls;
    #writer = new BatchWriter();
    #isRouting = false;
    /** The routed batches, from the oldest one that has a record without an acknowledgement. */
    #chunks = [];
    #heldBytes = 0;
    /** The records before those. */
    #doneCount = 0;
    #tallies = new Map();
    #lastTime;
    /** The full batches that wait for the call in flight. */
    #batches = [];
    #batchBytes = 0;
    #isSending = false;
    /** The first failure. Once it is set, nothing more is sent. */
    #error;
    /** Resolves at the next change. */
    #changed = Promise.withResolvers();
    constructor(appender, partition) {
        this.#appender = appender;
        this.partition = partition;
        this.#calls = new BatchCalls(appender.sender);
    }
    get isStopped() {
        return this.#error !== undefined;
    }
    /** @returns undefined if the next record may follow at once, or else a promise to await first */
    add(record) {
        if (this.#error !== undefined)
            throw this.#error;
        if (this.#writer.add(record)) {
            // The batch that is in flight needs the event loop, and so does the rest of the program.
            return this.#writer.recordCount % TURN_RECORDS === 0 ? nextTurn() : undefined;
        }
        return this.#whenTaken().then(() => {
            this.#writer.add(record);
        });
    }
    /** Sends what was gathered, unless a call is in flight: then it is sent after that. */
    sendNext() {
        if (this.#isSending || this.#error !== undefined)
            return;
        if (this.#writer.recordCount > 0)
            this.#takeBatch();
        if (this.#batches.length === 0)
            return;
        this.#isSending = true;
        const batches = this.#batches;
        this.#batches = [];
        this.#batchBytes = 0;
        void this.#send(batches);
    }
    /** @throws {LogError} */
    async finish() {
        this.sendNext();
        while ((this.#isSending || this.#chunks.length > 0) && !this.isStopped)
            await this.#changed.promise;
        if (this.#error !== undefined)
            throw this.#error;
        const tallies = [...this.#tallies.values()].sort((a, b) => a.partition - b.partition);
        const only = tallies.length === 1 ? tallies[0] : undefined;
        const partitions = tallies.filter(({ partition }) => partition !== ONLY);
        const count = tallies.reduce((sum, tally) => sum + tally.count, 0);
        return {
            count,
            firstOffset: only?.firstOffset,
            lastOffset: only?.lastOffset,
            ...(count < this.#doneCount && { duplicateCount: this.#doneCount - count }),
            ...(partitions.length > 0 && { partitions }),
        };
    }
    /** @returns why nothing more is sent */
    abort(signal) {
        return this.fail(canceled(signal, this.#isSending && !this.#isRouting));
    }
    /** Resolves when there is room for another batch. */
    async #whenTaken() {
        while (this.#batches.length === WINDOW_BATCHES || this.#batchBytes >= CALL_BYTES_MAX) {
            if (this.#error !== undefined)
                throw this.#error;
            await this.#changed.promise;
        }
        if (this.#writer.recordCount > 0)
            this.#takeBatch();
        this.sendNext();
    }
    #takeBatch() {
        const batch = this.#writer.take();
        this.#batches.push(batch);
        this.#batchBytes += batch.bytes.length;
    }
    /** Never rejects. */
    async #send(batches) {
        try {
            await this.#append(batches);
        }
        catch (thrown) {
            this.fail(thrown);
        }
        this.#isSending = false;
        this.sendNext();
        this.#wake();
    }
    async #append(batches) {
        const appender = this.#appender;
        if (appender.router.isAssuming && this.partition === undefined) {
            try {
                return await this.#calls.append(batches, (appended, { recordCount }) => {
                    const { count } = withBatch(NOTHING_APPENDED, appended, recordCount);
                    if (count > 0)
                        this.#tally(ONLY, appended.firstOffset, count);
                    this.#doneCount += recordCount;
                });
            }
            catch (thrown) {
                const error = thrown;
                if (error.reason !== "PARTITION_REQUIRED" || error.mayBeDone)
                    throw thrown;
                appender.required = error;
                const earlier = this.#tallies.get(ONLY);
                if (earlier)
                    this.#tallies.set(0, { ...earlier, partition: 0 }).delete(ONLY);
            }
        }
        this.#isRouting = true;
        if (appender.router.isAssuming)
            await appender.layouts();
        for (const batch of batches) {
            if (this.isStopped)
                return;
            const chunk = this.#split(batch);
            if (this.#chunks.push(chunk) === 1)
                this.endMs = chunk.endMs;
            this.#heldBytes += chunk.memoryBytes;
            for (const record of chunk.records)
                appender.add(record);
            while (this.#heldBytes > HELD_BYTES_MAX && !this.isStopped)
                await this.#changed.promise;
        }
        // The records of an asynchronous source gather meanwhile, instead of making a batch each.
        await nextTurn();
    }
    #split(batch) {
        const { bytes, recordCount } = batch;
        const memoryBytes = bytes.length + recordCount * RECORD_OVERHEAD_BYTES;
        const endMs = this.#appender.sender.deadlineMs();
        const chunk = { bulk: this, records: [], memoryBytes, endMs, openCount: recordCount };
        for (const { field, options } of recordsOf(batch))
            chunk.records.push(new BulkRecord(chunk, field, options));
        return chunk;
    }
    count(record, { offset, time, isDuplicate, partition = ONLY }) {
        record.isAppended = true;
        // The records of a batch share this object.
        if (time !== this.#lastTime)
            this.endMs = this.#appender.sender.deadlineMs();
        this.#lastTime = time;
        if (!isDuplicate)
            this.#tally(partition, offset, 1);
        record.chunk.openCount -= 1;
        while (this.#chunks[0]?.openCount === 0) {
            const { records, memoryBytes } = this.#chunks.shift();
            this.#doneCount += records.length;
            this.#heldBytes -= memoryBytes;
            this.#wake();
        }
    }
    #tally(partition, firstOffset, count) {
        const tally = this.#tallies.get(partition) ?? {
            partition,
            count: 0,
            firstOffset,
            lastOffset: 0,
        };
        if (tally.count === 0)
            this.#tallies.set(partition, tally);
        tally.count += count;
        tally.lastOffset = firstOffset + count - 1;
    }
    /** Adds how many records, counted from the first, were acknowledged, and whether any later one was or may be. */
    fail(error) {
        if (this.#error !== undefined)
            return this.#error;
        const open = this.#chunks.flatMap(({ records }) => records);
        const at = open.length === 0 ? 0 : open.findIndex(({ isAppended }) => !isAppended);
        const mayBeDone = error.mayBeDone || open.slice(at).some(({ isSent }) => isSent);
        this.#error = withMore(error, { appendedCount: this.#doneCount + at, mayBeDone });
        this.#wake();
        return this.#error;
    }
    #wake() {
        this.#changed.resolve();
        this.#changed = Promise.withResolvers();
    }
}
