// Generated from src/sdk/append/bulk.ts by "npm run generate". Do not edit.
import { onAbort } from "../../base/abortable.js";
import { deferred } from "../../base/deferred.js";
import { warnUnknown } from "../../base/option-names.js";
import { toCount } from "../input.js";
import { canceled, withMore } from "../log-error.js";
import { CALL_OPTIONS } from "../session.js";
import { checked } from "../values/schema.js";
import { checkOptions } from "../values/values.js";
import { BatchCalls } from "./batch-calls.js";
import { BatchWriter } from "./batch-writer.js";
import { checkRecordOptions, NOTHING_APPENDED, withBatch } from "./record-options.js";
/** So many records are taken in one turn of the event loop. */
const TURN_RECORDS = 1_000;
/** Browsers have no `setImmediate`. */
const later = globalThis.setImmediate ?? setTimeout;
const nextTurn = () => new Promise((resolve) => later(resolve));
/** What is gathered for one call. A server remembers the answers to the last 32 batches of a producer. */
const CALL_BATCHES_MAX = 16;
const CALL_BYTES_MAX = 4 * 2 ** 20;
/**
 * Appends records in order: while some batches are under way, the next ones are filled, and then `records` waits.
 *
 * @throws {LogError} with the number of records that were appended; what `records` throws, when those before it are
 *   appended
 */
export async function appendAll({ sender, schema, options, signal }, given) {
    checkOptions(options, "ifNextOffset");
    checkRecordOptions(options);
    warnUnknown("appendAll", options, CALL_OPTIONS);
    if (options.partition !== undefined)
        toCount(options.partition, "partition");
    const records = schema === undefined ? given : allChecked(schema, given);
    const bulk = new Bulk(sender, options.partition);
    const aborted = deferred();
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
class Bulk {
    #sender;
    #partition;
    #calls;
    /** Takes all batches once the topic has proved to be partitioned. */
    #split;
    #writer = new BatchWriter();
    #appended = { ...NOTHING_APPENDED };
    /** The full batches that wait for the call in flight. */
    #batches = [];
    #batchBytes = 0;
    #isSending = false;
    /** The first failure. Once it is set, nothing more is sent. */
    #error;
    /** Resolves at the next change. */
    #changed = deferred();
    constructor(sender, partition) {
        this.#sender = sender;
        this.#partition = partition;
        this.#calls = new BatchCalls(sender);
    }
    /** @returns undefined if the next record may follow at once, or else a promise to await first */
    add(record) {
        if (this.#error !== undefined)
            throw this.#error;
        if (this.#writer.add(record)) {
            // The batch that is under way needs the event loop, and so does the rest of the program.
            return this.#writer.recordCount % TURN_RECORDS === 0 ? nextTurn() : undefined;
        }
        return this.#whenTaken().then(() => {
            this.#writer.add(record);
        });
    }
    /** Sends what was gathered, unless a call is under way: then it is sent after that. */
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
        while (this.#isSending && this.#error === undefined)
            await this.#changed.promise;
        const appended = (await this.#split?.finish(this.#appended)) ?? this.#appended;
        if (this.#error !== undefined)
            throw this.#error;
        return appended;
    }
    /** @returns why nothing more is sent */
    abort(signal) {
        return this.#fail(canceled(signal, this.#isSending && !this.#split));
    }
    /** Resolves when there is room for another batch. */
    async #whenTaken() {
        while (this.#batches.length === CALL_BATCHES_MAX || this.#batchBytes >= CALL_BYTES_MAX) {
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
            this.#fail(thrown);
        }
        this.#isSending = false;
        this.sendNext();
        this.#wake();
    }
    async #append(batches) {
        let doneCount = 0;
        let required;
        if (this.#sender.partitions === undefined && this.#partition === undefined) {
            try {
                return await this.#calls.append(batches, (appended, { recordCount }) => {
                    this.#appended = withBatch(this.#appended, appended, recordCount);
                    doneCount += 1;
                });
            }
            catch (thrown) {
                required = thrown;
                if (required.reason !== "PARTITION_REQUIRED" || required.mayBeDone)
                    throw thrown;
            }
        }
        if (this.#split === undefined) {
            const { PartitionedBulk } = await import("./partitioned-bulk.js");
            if (this.#error !== undefined)
                return;
            const onError = (error) => this.#fail(error);
            this.#split = new PartitionedBulk(this.#sender, required, this.#partition, onError);
        }
        await this.#split.add(batches.slice(doneCount));
        // The records of an asynchronous source gather meanwhile, instead of making a batch each.
        await nextTurn();
    }
    #fail(error) {
        if (this.#error !== undefined)
            return this.#error;
        const { count, duplicateCount = 0 } = this.#appended;
        const { appendedCount = 0, mayBeDone = error.mayBeDone } = this.#split?.stop(error) ?? {};
        this.#error = withMore(error, {
            appendedCount: count + duplicateCount + appendedCount,
            mayBeDone,
        });
        this.#wake();
        return this.#error;
    }
    #wake() {
        this.#changed.resolve();
        this.#changed = deferred();
    }
}
