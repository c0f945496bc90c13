// Generated from src/sdk/transactions/staging.ts by "npm run generate -- code". Do not edit.
import { concat, EMPTY_BYTES } from "../../base/bytes.js";
import { partitionName, topicOfName } from "../../base/partitions.js";
import { waitFor } from "../../base/wait.js";
import { ConsumedRecord } from "../../client-core/consumed-record.js";
import { encodeOptions, NOTHING_APPENDED, withTtl } from "../append/record-options.js";
import { toKey } from "../arguments.js";
import { checkKnown, invalid, toCount } from "../input.js";
import { ConflictTimeout } from "../keys/conflict-timeout.js";
import { checkRecords } from "../keys/keys.js";
import { checkParts } from "../values/schema.js";
import { bytesOf, encodeParts, optionsOf, partsOf, RECORD_OPTIONS, Received, } from "../values/values.js";
import { commit, conflictBackoff, isConflict } from "./commit.js";
import { readHistory } from "./key-reads.js";
import { ReadSet } from "./read-set.js";
import { decodeResults, idOf, mayOverlap, } from "./request.js";
const KEYS_MAX = 1_000;
/** Collects the outputs and conditions of one run of a handler or function, and commits them. */
export class Staging {
    #log;
    #signal;
    #outputs = [];
    #expectations = [];
    #reads;
    #skipsDuplicates = false;
    #isEnded = false;
    /** @param log undefined for a test job, which is never committed @param signal returns the signal that cancels a read */
    constructor(log, signal) {
        this.#log = log;
        this.#signal = signal;
    }
    get isUsed() {
        const hasRead = this.#reads && (this.#reads.snapshotCount > 0 || this.#reads.outage);
        return this.#outputs.length + this.#expectations.length > 0 || Boolean(hasRead);
    }
    /** A test job replaces the reads with those of its given records. */
    readFrom(reads) {
        this.#reads = reads;
    }
    /** Keeps the transaction out of the JSON of a delivery. */
    toJSON() { }
    append(handle, record, options = {}) {
        const { log, schema, topic, name } = this.#resolve(handle, options, RECORD_OPTIONS);
        const given = optionsOf(options);
        const result = { offset: undefined, partition: undefined, isDuplicate: undefined };
        const output = { topic, name, key: "", bytes: EMPTY_BYTES, result };
        const encode = (one) => {
            const parts = withTtl(partsOf(one, schema !== undefined), given);
            output.options = encodeOptions(parts.options, given);
            output.key = bytesOf(parts.key).join();
            output.isDeletion = parts.isDeletion;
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
        return result;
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
        const missing = wanted.filter((key) => !found.has(key));
        if (missing.length > 0) {
            const read = await this.#readSet().latest(this.#source(log, handle, options), missing);
            for (const [at, key] of missing.entries())
                found.set(key, read[at]);
        }
        const records = wanted.map((key) => found.get(key));
        await checkRecords(schema, records);
        return records;
    }
    async read(handle, options) {
        const { log, schema, topic, name } = this.#resolve(handle, options, { key: 1, from: 1 });
        const key = Uint8Array.from(toKey(options.key));
        const from = toCount(options.from ?? 0, "from");
        const text = key.join();
        const staged = (await this.outputs()).filter((output) => output.key === text && mayOverlap(output, topic, name));
        const stored = await this.#readSet().history(this.#source(log, handle, options), key, from);
        const records = [...stored, ...staged.map(stagedRecord)];
        await checkRecords(schema, records);
        return records;
    }
    expect(handle, options) {
        const { log, topic, name } = this.#resolve(handle, options, { key: 1, lastOffset: 1 });
        const key = Uint8Array.from(toKey(options.key));
        const { lastOffset } = options;
        if (lastOffset !== null && !(Number.isSafeInteger(lastOffset) && lastOffset >= 0))
            throw invalid(lastOffset, "lastOffset", "an offset, or null for a key without a record");
        this.#expectations.push({ log, topic, name, key, lastOffset });
    }
    skipDuplicates() {
        this.#checkOpen();
        this.#skipsDuplicates = true;
    }
    /** For a test job, which has no commit: each expectation, with the last record of its key. */
    async *expected() {
        for (const one of this.#expectations) {
            const source = { log: one.log, name: one.name, signal: this.#signal() };
            yield [one, (await this.#readSet().latest(source, [one.key]))[0]];
        }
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
        const expectationCount = this.#expectations.length;
        try {
            return await work();
        }
        catch (thrown) {
            this.#outputs.length = Math.min(length, this.#outputs.length);
            this.#expectations.splice(expectationCount);
            throw thrown;
        }
    }
    /** Refuses all later reads and outputs. */
    end() {
        this.#isEnded = true;
    }
    /** @throws {LogError} */
    async commit(signal, settlement, timeout) {
        const [outputs, expectations] = [this.#outputs, this.#expectations];
        const snapshotCount = this.#reads?.snapshotCount ?? 0;
        // A single read is linearizable, and checking it would need more than a grant on its keys.
        if (outputs.length + expectations.length === 0 && !settlement && snapshotCount < 2)
            return;
        // The server sends a tombstone to every partition that may have its key.
        for (const output of outputs.filter((one) => one.name === one.topic && !one.isDeletion))
            output.name = this.#reads?.homeOf(output.topic, output.key) ?? output.name;
        let response;
        try {
            response = await this.#send({ outputs, expectations, settlement }, signal, timeout);
        }
        catch (thrown) {
            const { reason, mayBeDone, metadata } = thrown;
            if (reason !== "TOPIC_NOT_FOUND" || mayBeDone)
                throw thrown;
            // A topic with one partition has no `NAME~0`, so the request is repeated with `NAME`.
            const first = partitionName(topicOfName(metadata["topic"] ?? ""), 0);
            const misnamed = [
                ...outputs.filter((one) => this.#reads?.homeOf(one.topic, one.key) !== first),
                ...expectations,
            ].filter(({ name }) => name === first);
            if (first !== metadata["topic"] || misnamed.length === 0)
                throw thrown;
            for (const one of misnamed)
                one.name = one.topic;
            return await this.commit(signal, settlement, timeout);
        }
        const results = decodeResults(response, outputs);
        for (const output of outputs)
            Object.assign(output.result, results.get(output));
        if (results.size === 0 && settlement === undefined)
            await this.#findResults(signal);
    }
    /**
     * Checks the reads of a handler or function that has failed.
     * @returns a conflict if they may have seen a state that never existed, or a retryable error if a key is unavailable
     */
    async checkReads(signal, timeout) {
        if (this.#reads?.outage || !this.#reads?.snapshotCount)
            return this.#reads?.outage;
        return await this.#send({ outputs: [], expectations: [] }, signal, timeout).then(() => undefined, (error) => isConflict(error) || error.isRetryable || signal.aborted ? error : undefined);
    }
    /** Renews the conditions whenever the records of other keys have made one expire. @returns the response */
    async #send(request, signal, given) {
        const [log, reads, skipsDuplicates] = [
            this.#log,
            this.#reads,
            this.#skipsDuplicates,
        ];
        const { clock, random } = log.calls;
        const timeout = given ?? new ConflictTimeout(clock, log.timeoutMs);
        const backoff = conflictBackoff(random);
        for (;;) {
            const conditions = reads?.conditions ?? [];
            try {
                return await commit(log, { ...request, conditions, skipsDuplicates }, signal);
            }
            catch (thrown) {
                const error = thrown;
                if (!reads || !isConflict(error) || error.reason !== "CONDITION_EXPIRED")
                    throw error;
                timeout.note(error);
                await waitFor(clock, backoff.nextDelayMs(), signal);
                // If the keys cannot be read, the next run reports why.
                if (!(await reads.renew(log, signal ?? log.closing).catch(() => false)))
                    throw error;
            }
        }
    }
    /** Finds the records of a commit whose response was lost. Those of a key are its first after the version that was read or expected. */
    async #findResults(signal) {
        const log = this.#log;
        const expected = this.#expectations.map((one) => ({
            ...one,
            since: (one.lastOffset ?? -1) + 1,
        }));
        for (const { name, key, since } of [...expected, ...(this.#reads?.conditions ?? [])]) {
            const text = key.join();
            const own = this.#outputs.filter((one) => one.key === text && mayOverlap(one, topicOfName(name), name));
            if (own.length === 0)
                continue;
            const source = { log, name, signal: signal ?? log.closing };
            // The commit has succeeded, so a failure only leaves the positions unknown.
            const history = await readHistory(source, key, since).catch(() => undefined);
            const all = history?.records ?? [];
            // A key that was expected to be absent may begin with its tombstone. After any other, its first record is unknown.
            const lastDeletion = since === 0 ? all.findLastIndex(({ isDeletion }) => isDeletion) : -1;
            const records = lastDeletion > 0 ? [] : all.slice(lastDeletion + 1).slice(0, own.length);
            const isOwn = (one, at) => records[at]?.id === idOf(one) &&
                records[at]?.value.join() === stagedRecord(one).value.join();
            if (!own.every(isOwn))
                continue;
            for (const [at, { offset, partition }] of records.entries())
                Object.assign(own[at].result, { offset, partition, isDuplicate: false });
        }
    }
    #readSet() {
        this.#reads ??= new ReadSet();
        return this.#reads;
    }
    #source(log, { name }, { partition }) {
        return { log, name, partition, signal: this.#signal() };
    }
    #checkOpen() {
        if (this.#isEnded)
            throw new TypeError("Cannot use a transaction after its handler or function has ended");
    }
    /** Checks the arguments, and returns the topic or partition that they select. @throws {TypeError} */
    #resolve(handle, options, otherNames = {}) {
        this.#checkOpen();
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
}
/** An output as a reader gets it. It has no offset and no append time yet. */
export function stagedRecord({ bytes }) {
    const message = concat([Uint8Array.of(/* CONSUMED_RECORD_RECORD_TAG */ 0x1a), bytes]);
    const record = new ConsumedRecord();
    record.decode(message, 0, message.length);
    return Object.assign(new Received(record), { offset: -1 });
}
