// Generated from src/sdk/transactions/staging.ts by "npm run generate -- code". Do not edit.
import { concat, EMPTY_BYTES } from "../../base/bytes.js";
import { partitionName, partitionOfKey, topicOfName } from "../../base/partitions.js";
import { ConsumedRecord } from "../../client-core/consumed-record.js";
import { layoutOf } from "../../client-core/partition-layout.js";
import { encodeOptions, NOTHING_APPENDED } from "../append/record-options.js";
import { toKey } from "../arguments.js";
import { checkKnown, invalid, toCount } from "../input.js";
import { checkRecords, readSnapshot } from "../keys/keys.js";
import { partitionRequired } from "../partition-errors.js";
import { checkParts } from "../values/schema.js";
import { bytesOf, encodeParts, optionsOf, partsOf, RECORD_OPTIONS, Received, } from "../values/values.js";
import { commit, isConflict } from "./commit.js";
import { mayOverlap } from "./request.js";
const KEYS_MAX = 1_000;
/** Collects the outputs and conditions of one run of a handler or function, and commits them. */
export class Staging {
    #log;
    #signal;
    #outputs = [];
    /** The earliest read of each key. */
    #conditions;
    #snapshotCount = 0;
    /** The error of a read that may succeed later. */
    #outage;
    #isEnded = false;
    /** @param log undefined for a test job, which is never committed @param signal returns the signal that cancels a read */
    constructor(log, signal) {
        this.#log = log;
        this.#signal = signal;
    }
    get isUsed() {
        return this.#outputs.length > 0 || this.#snapshotCount > 0 || this.#outage !== undefined;
    }
    /** Keeps the transaction out of the JSON of a delivery. */
    toJSON() { }
    append(handle, record, options = {}) {
        const { log, schema, topic, name } = this.#resolve(handle, options, RECORD_OPTIONS);
        const given = optionsOf(options);
        const output = { topic, name, key: "", bytes: EMPTY_BYTES };
        const encode = (one) => {
            const parts = partsOf(one, schema !== undefined);
            output.options = encodeOptions(parts.options, given);
            output.key = bytesOf(parts.key).join();
            output.bytes = encodeParts(parts).subarray(1);
            return schema && checkParts(schema, parts);
        };
        output.ready =
            log.host.aroundAppend?.(handle.name, async (change) => {
                await encode(change(record));
                return { ...NOTHING_APPENDED };
            }) ?? encode(record);
        // `outputs` reports the error.
        output.ready?.catch(() => { });
        this.#outputs.push(output);
    }
    async latest(handle, keys, options = {}) {
        const { log, schema, topic, name } = this.#resolve(handle, options);
        if (!Array.isArray(keys) || keys.length > KEYS_MAX)
            throw new TypeError(`Cannot read the keys: expected an array of up to ${KEYS_MAX}`);
        // The conditions keep the keys, and the caller may reuse its buffers.
        const wanted = keys.map((key) => Uint8Array.from(toKey(key)));
        const staged = (await this.outputs()).filter((output) => mayOverlap(output, topic, name));
        const found = new Map();
        for (const key of wanted) {
            const text = key.join();
            const own = staged.findLast((output) => output.key === text);
            if (own)
                found.set(key, stagedRecord(own));
        }
        const sender = { calls: log.calls, timeoutMs: log.timeoutMs, topic: handle };
        const missing = wanted.filter((key) => !found.has(key));
        if (missing.length > 0)
            await this.#read({ sender, options, signal: this.#signal() }, missing, found);
        const records = wanted.map((key) => found.get(key));
        await checkRecords(schema, records);
        return records;
    }
    /** What has been staged so far. @throws the first error of middleware or a schema */
    async outputs() {
        const outputs = [...this.#outputs];
        for (const { ready } of outputs)
            if (ready)
                await ready;
        return outputs;
    }
    /** Discards what `work` has staged if it throws. Middleware may catch the error, or call the handler again. */
    async undoOnError(work) {
        const { length } = this.#outputs;
        try {
            return await work();
        }
        catch (thrown) {
            this.#outputs.length = Math.min(length, this.#outputs.length);
            throw thrown;
        }
    }
    /** Refuses all later reads and outputs. */
    end() {
        this.#isEnded = true;
    }
    /** @throws {LogError} */
    async commit(signal, settlement) {
        const outputs = this.#outputs;
        // A single read is linearizable, and checking it would need more than a grant on its keys.
        if (outputs.length === 0 && settlement === undefined && this.#snapshotCount < 2)
            return;
        try {
            await this.#send(outputs, signal, settlement);
        }
        catch (thrown) {
            const { reason, mayBeDone, metadata } = thrown;
            if (reason !== "TOPIC_NOT_FOUND" || mayBeDone)
                throw thrown;
            // A topic with one partition has no `NAME~0`, so the request is repeated with `NAME`.
            const first = partitionName(topicOfName(metadata["topic"] ?? ""), 0);
            const misnamed = outputs.filter(({ name }) => name === first);
            if (first !== metadata["topic"] || misnamed.length === 0)
                throw thrown;
            for (const output of misnamed)
                output.name = output.topic;
            await this.commit(signal, settlement);
        }
    }
    /**
     * Checks the reads of a handler or function that has failed.
     * @returns a conflict if they may have seen a state that never existed, or a retryable error if a key is unavailable
     */
    async checkReads(signal) {
        if (this.#outage || this.#snapshotCount === 0)
            return this.#outage;
        return await this.#send([], signal).then(() => undefined, (error) => isConflict(error) || error.isRetryable || signal.aborted ? error : undefined);
    }
    async #send(outputs, signal, settlement) {
        const conditions = [...(this.#conditions?.values() ?? [])];
        await commit(this.#log, { outputs, conditions, settlement }, signal);
    }
    /** Checks the arguments, and returns the topic or partition that they select. @throws {TypeError} */
    #resolve(handle, options, otherNames = {}) {
        if (this.#isEnded)
            throw new TypeError("Cannot use a transaction after its handler or function has ended");
        const [log, schema] = handle?.internals?.() ?? [];
        if (log === undefined || log.host !== (this.#log ?? log).host)
            throw invalid(handle?.name ?? handle, "a topic", "a handle from the transaction's client");
        checkKnown(options, { partition: 1, ...otherNames });
        const { partition } = options;
        const name = partition === undefined
            ? handle.name
            : partitionName(handle.name, toCount(partition, "partition"));
        return { log, schema, name, topic: topicOfName(handle.name) };
    }
    /** Reads keys of any partitions into `found`, and adds their conditions. */
    async #read(call, keys, found) {
        const topic = topicOfName(call.sender.topic.name);
        try {
            const { records, partition, topicId, readOffset: since = 0 } = await readSnapshot(call, keys);
            const name = partition === undefined ? topic : partitionName(topic, partition);
            this.#snapshotCount += 1;
            this.#conditions ??= new Map();
            for (const [at, key] of keys.entries()) {
                found.set(key, records[at]);
                const id = `${name} ${topicId} ${key.join()}`;
                if (since <= (this.#conditions.get(id)?.since ?? since))
                    this.#conditions.set(id, { name, topicId, since, key });
            }
        }
        catch (thrown) {
            const { reason, metadata, isRetryable } = Object(thrown);
            if (isRetryable)
                this.#outage = thrown;
            if (reason === "PARTITION_REQUIRED")
                throw partitionRequired(topic, layoutOf(metadata), "read these keys in a transaction");
            if (reason !== "KEYS_SPAN_PARTITIONS")
                throw thrown;
            const partitions = keys.map((key) => partitionOfKey(key, layoutOf(metadata).partitionCount));
            const parts = [...new Set(partitions)].map((one) => keys.filter((_, at) => partitions[at] === one));
            if (parts.length < 2)
                throw thrown;
            await Promise.all(parts.map((part) => this.#read(call, part, found)));
        }
    }
}
/** An output as a reader gets it. It has no offset and no append time yet. */
export function stagedRecord({ bytes }) {
    const message = concat([Uint8Array.of(/* CONSUMED_RECORD_RECORD_TAG */ 0x1a), bytes]);
    const record = new ConsumedRecord();
    record.decode(message, 0, message.length);
    return Object.assign(new Received(record), { offset: -1 });
}
