// Generated from src/sdk/append/appender.ts by "npm run generate". Do not edit.
import { onAbort } from "../../base/abortable.js";
import { concat } from "../../base/bytes.js";
import { deferred } from "../../base/deferred.js";
import { warnUnknown } from "../../base/option-names.js";
import { canceled, LogError } from "../log-error.js";
import { checkOptions, encodeParts, optionsOf, partsOf, RECORD_OPTIONS } from "../values/values.js";
const OPTIONS = {
    ...RECORD_OPTIONS,
    ifNextOffset: 1,
    partition: 1,
    signal: 1,
};
const BATCH_RECORDS_MAX = 10_000;
const BATCH_BYTES_MAX = 2 ** 20;
/** After a batch that was too large, the next ones grow again by this factor each. */
const GROWTH = 1.1;
/** Memory of the records that wait to be sent to one topic, in all its partitions. Only a program that does not await its appends reaches it. */
export const WAITING_BYTES_MAX = 64 * 2 ** 20;
/** Memory of a waiting append besides its encoded record: its buffer's objects, promises and closures, on Node.js 24. */
const APPEND_OVERHEAD_BYTES = 640;
/** The same for the listener and the further promises of an append with a signal. */
const SIGNAL_OVERHEAD_BYTES = 800;
/**
 * The deadlines within a batch differ by at most this share of the timeout. A batch has the deadline of its last record,
 * so its first record is overdue by no more than that.
 */
const DEADLINE_SPREAD = 0.1;
/** Reasons for which a smaller batch may be appended. */
export const TOO_MUCH = ["BATCH_TOO_LARGE", "REQUEST_TOO_LARGE"];
/** Appends to one topic: what comes while a batch is under way makes up the next one. */
export class Appender {
    waiting = [];
    #load;
    #memory;
    #recordsMax = BATCH_RECORDS_MAX;
    #running;
    /** @param memory the sender that counts the waiting records of the topic */
    constructor(sender, load, memory = sender) {
        this.#load = load;
        this.sender = sender;
        this.#memory = memory;
    }
    whenIdle() {
        return this.#running;
    }
    append(record, options, schema) {
        const { ifNextOffset, partition, signal } = options;
        const parts = partsOf(record, schema !== undefined);
        const bytes = encodeParts(parts);
        checkOptions(options);
        warnUnknown("append", options, OPTIONS);
        checkCount(ifNextOffset, "ifNextOffset: expected an offset");
        checkCount(partition, "partition: expected an integer of 0 or more");
        if (signal?.aborted)
            throw canceled(signal, false);
        const memoryBytes = bytes.length + APPEND_OVERHEAD_BYTES + (signal ? SIGNAL_OVERHEAD_BYTES : 0);
        const { waitingBytes } = this.#memory;
        if (waitingBytes + memoryBytes > WAITING_BYTES_MAX && waitingBytes > 0) {
            const message = `Cannot append: the pending appends fill the buffer of ${WAITING_BYTES_MAX} bytes; await them or use appendAll`;
            throw new LogError(message, { code: "resource_exhausted", isRetryable: true });
        }
        const { promise, resolve, reject } = deferred();
        const one = {
            bytes,
            memoryBytes,
            endMs: this.sender.deadlineMs(),
            nextOffset: ifNextOffset,
            partition,
            resolve,
            reject,
            isDropped: false,
            isSent: false,
        };
        const given = optionsOf(options);
        if (schema ?? given ?? parts.options)
            one.checked = this.#check(one, parts, given, schema);
        this.push(one);
        if (signal === undefined)
            return promise;
        const stop = onAbort(signal, () => {
            one.isDropped = true;
            reject(canceled(signal, one.isSent));
        });
        return promise.finally(stop);
    }
    push(one) {
        this.waiting.push(one);
        this.#memory.waitingBytes += one.memoryBytes;
        this.#running ??= this.#run();
    }
    async #check(one, ...checked) {
        try {
            this.extras ??= await import("./extras.js");
            one.options = await this.extras.check(...checked);
        }
        catch (error) {
            one.isDropped = true;
            one.reject(error);
        }
    }
    /** Never rejects: each record has its own answer. */
    async #run() {
        // What is appended in the same turn goes together.
        await undefined;
        while (this.waiting.length > 0) {
            const taken = this.#take();
            for (const { checked } of taken)
                if (checked)
                    await checked;
            const batch = taken.filter(({ isDropped }) => !isDropped);
            if (batch.length > 0)
                await this.send(batch);
        }
        this.#running = undefined;
    }
    /** The next records of a batch; one with a condition is alone. */
    #take() {
        let count = 0;
        let bytes = 0;
        const firstEndMs = this.waiting[0]?.endMs ?? 0;
        for (const { nextOffset, bytes: encoded, endMs } of this.waiting) {
            const isAlone = count > 0 && nextOffset !== undefined;
            // A record that another partition has given back is older than those before it.
            const isApart = Math.abs(endMs - firstEndMs) > this.sender.timeoutMs * DEADLINE_SPREAD;
            if (isAlone || isApart || count === this.#recordsMax)
                break;
            if (count > 0 && bytes + encoded.length > BATCH_BYTES_MAX)
                break;
            count += 1;
            bytes += encoded.length;
            if (nextOffset !== undefined)
                break;
        }
        const taken = this.waiting.splice(0, count);
        for (const { memoryBytes } of taken)
            this.#memory.waitingBytes -= memoryBytes;
        return taken;
    }
    /** Never rejects. */
    async send(records) {
        const { sender } = this;
        let required;
        try {
            if (!sender.partitions && records.every(({ partition }) => partition === undefined)) {
                try {
                    return await this.deliver(records);
                }
                catch (thrown) {
                    required = thrown;
                    if (required.reason !== "PARTITION_REQUIRED" || required.mayBeDone)
                        throw thrown;
                }
            }
            (sender.partitions ?? (await this.#load()).partitionsOf(sender, required)).add(records);
        }
        catch (thrown) {
            this.refuse(records, thrown);
        }
    }
    /** Appends the records as one batch, and tells their callers. @throws {LogError} */
    async deliver(records, endMs = records.at(-1)?.endMs) {
        for (const record of records)
            record.isSent = true;
        const parts = records.map(({ bytes }) => bytes);
        if (this.extras)
            parts.push(this.extras.optionFields(records));
        const nextOffset = records[0]?.nextOffset;
        const batch = await this.sender.send(concat(parts), { nextOffset }, endMs);
        const results = this.extras?.resultsOf(batch, records.length);
        // The limit may have been one of bytes, and the next records smaller.
        this.#recordsMax = Math.min(Math.ceil(this.#recordsMax * GROWTH), BATCH_RECORDS_MAX);
        for (const [at, record] of records.entries()) {
            record.resolve(results?.[at] ?? { offset: batch.firstOffset + at, time: batch.time });
        }
    }
    refuse(records, error) {
        const refused = new Set(this.#refusedOf(records, error));
        for (const record of refused)
            record.reject(error);
        this.requeue(records.filter((record) => !refused.has(record)));
    }
    requeue(records) {
        for (const { memoryBytes } of records)
            this.#memory.waitingBytes += memoryBytes;
        this.waiting.unshift(...records);
    }
    /** The records that an error is about; the others are sent again without them. */
    #refusedOf(records, error) {
        if (error.mayBeDone || records.length === 1)
            return records;
        const wrong = records[Number(error.metadata?.["recordNumber"])];
        if (wrong !== undefined)
            return [wrong];
        if (!TOO_MUCH.includes(error.reason))
            return records;
        this.#recordsMax = Math.ceil(records.length / 2);
        return [];
    }
}
/** Like `toCount`, whose module would make the bundle for browsers larger. */
function checkCount(value, what) {
    if (value === undefined || (Number.isSafeInteger(value) && value >= 0))
        return;
    throw new TypeError(`Cannot use ${value} as ${what}`);
}
