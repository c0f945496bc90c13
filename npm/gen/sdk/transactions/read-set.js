// Generated from src/sdk/transactions/read-set.ts by "npm run generate -- code". Do not edit.
import { forEachOf } from "../../base/for-each.js";
import { allPartitions, topicOfName } from "../../base/partitions.js";
import { CALLS_AT_ONCE, layoutOf } from "../../client-core/partition-layout.js";
import { LogError } from "../log-error.js";
import { readHistory, readStates } from "./key-reads.js";
const OF_SERVER = { readHistory, readStates };
/** Reads the keys of one run of a transaction, and keeps the conditions of its commit. */
export class ReadSet {
    #requests;
    /** The earliest read of each key in each partition, by the topic and the key. */
    #states = new Map();
    /** The number of requests whose results may be inconsistent with each other. */
    snapshotCount = 0;
    /** The error of a read that may succeed later. */
    outage;
    constructor(requests = OF_SERVER) {
        this.#requests = requests;
    }
    get conditions() {
        return [...this.#states.values()].flat();
    }
    #statesOf(topic, keyText) {
        return this.#states.get(`${topic} ${keyText}`) ?? [];
    }
    /** The name of the partition in which a key was read or found. Undefined if the server can select it. */
    homeOf(topic, keyText) {
        const states = this.#statesOf(topic, keyText);
        const home = states.length === 1 ? states[0] : newestOf(states);
        return home?.isNamed ? home.name : undefined;
    }
    /** @throws {LogError} */
    async latest(source, keys) {
        const found = await this.#read(source, keys);
        return keys.map((key) => newestOf(found.get(key) ?? [])?.last ?? undefined);
    }
    /** @throws {LogError} */
    async history(source, key, from) {
        try {
            const { records, state } = await this.#noteOutage(this.#requests.readHistory(source, key, from));
            this.snapshotCount += 1;
            this.#add([state]);
            return records;
        }
        catch (thrown) {
            const isRequired = thrown?.reason === "PARTITION_REQUIRED";
            if (!isRequired || source.partition !== undefined)
                throw thrown;
            const partitions = allPartitions(layoutOf(thrown.metadata).partitionCount);
            const found = await forEachOf(partitions, CALLS_AT_ONCE, (partition) => this.#read({ ...source, partition, onePartition: true }, [key]));
            const states = found.flatMap((one) => one.get(key) ?? []);
            const last = soleRecordOf(states);
            if (last)
                return await this.history({ ...source, partition: last.partition }, key, from);
            // These reads fail if a partition may have lost the whole history.
            for (const { name } of states)
                await this.history({ ...source, name }, key, 0);
            return [];
        }
    }
    /** Reads the keys again, and moves their conditions to the end of their partitions. @returns false if one has changed */
    async renew(log, signal) {
        const byName = new Map();
        for (const state of this.conditions)
            byName.set(state.name, [...(byName.get(state.name) ?? []), state]);
        const renewed = new Map();
        for (const [name, states] of byName) {
            const keys = states.map(({ key }) => key);
            const present = await readStates({ log, name, signal, onePartition: true }, keys);
            for (const [at, state] of states.entries()) {
                const now = present[at];
                if (now?.name !== name || now.topicId !== state.topicId)
                    return false;
                // If the key's records have disappeared, compaction may have removed a later tombstone with them.
                if (now.last ? now.last.offset >= state.since : state.last !== null)
                    return false;
                renewed.set(state, now.since);
            }
        }
        for (const [id, states] of this.#states)
            this.#states.set(id, states.map((one) => ({ ...one, since: renewed.get(one) ?? one.since })));
        return true;
    }
    /** @returns the states of each key */
    async #read(source, keys) {
        const states = await this.#noteOutage(this.#requests.readStates(source, keys));
        this.snapshotCount += new Set(states.map(({ name }) => name)).size;
        const found = new Map(keys.map((key) => [key, []]));
        for (const state of states)
            found.get(state.key)?.push(state);
        for (const ofKey of found.values())
            this.#add(ofKey);
        return found;
    }
    /** @param states those of one key */
    #add(states) {
        const [first] = states;
        if (first === undefined)
            return;
        const id = `${topicOfName(first.name)} ${first.key.join()}`;
        const known = this.#states.get(id) ?? [];
        this.#states.set(id, known);
        for (const state of states) {
            const at = known.findIndex((one) => one.name === state.name && one.topicId === state.topicId);
            if (at < 0)
                known.push(state);
            else if (state.since < known[at].since)
                known[at] = state;
        }
    }
    async #noteOutage(reading) {
        try {
            return await reading;
        }
        catch (thrown) {
            if (thrown?.isRetryable)
                this.outage = thrown;
            throw thrown;
        }
    }
}
/** The state whose record has the latest append time. Of equal times, a record wins over the copy of a tombstone. */
function newestOf(states) {
    const rankOf = ({ last }) => last ? 2 * last.time.getTime() + (last.isDeletion ? 0 : 1) : -1;
    let newest;
    for (const state of states)
        if (state.last && (newest === undefined || rankOf(state) >= rankOf(newest)))
            newest = state;
    return newest;
}
/** The last record of a key whose history is in one partition. @throws {LogError} KEYS_SPAN_PARTITIONS */
function soleRecordOf(states) {
    const newest = newestOf(states);
    const other = states.find((one) => one !== newest && one.last && !one.last.isDeletion);
    if (newest === undefined || other === undefined)
        return newest?.last ?? undefined;
    const topic = topicOfName(newest.name);
    throw new LogError(`Cannot use the history of key ${shown(newest.key)} in a transaction: it has records in partitions ${other.last?.partition} and ${newest.last?.partition} of topic "${topic}", so no offset orders them`, { code: "invalid_argument", reason: "KEYS_SPAN_PARTITIONS", metadata: { topic } });
}
function shown(key) {
    return JSON.stringify(new TextDecoder().decode(key));
}
