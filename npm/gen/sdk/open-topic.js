// Generated from src/sdk/open-topic.ts by "npm run generate -- code". Do not edit.
import { checkKnown } from "../base/option-names.js";
import { Appender } from "./append/appender.js";
import { BatchSender } from "./append/batch-sender.js";
import { checkGroup, READ_OPTIONS, readStart, schemaOf, selectionOf, toKeys } from "./arguments.js";
import { logRecords } from "./read/log-records.js";
/** How often in a row a lost connection is made again while a part of a topic is read. */
const TRIES_MAX = 10;
/** A handle to a topic. Only `append` and `read` are here. The code of the other methods is loaded on first use. */
export class OpenTopic {
    #log;
    #schema;
    #appender;
    #runs;
    /** @param plain the handle without a schema, whose workers this one shares */
    constructor(log, name, appender, schema, plain) {
        this.name = name;
        this.#log = log;
        this.#schema = schema;
        this.#appender = appender ?? new Appender(new BatchSender(log.calls, this, log.timeoutMs));
        this.#runs = plain ? plain.#runs : new Set();
    }
    /** The handle for these options of `Log.topic`. */
    with(options) {
        const schema = schemaOf(options);
        return schema ? new OpenTopic(this.#log, this.name, this.#appender, schema, this) : this;
    }
    internals() {
        return [this.#log, this.#schema];
    }
    async whenIdle() {
        await Promise.allSettled(this.#runs);
        await this.#appender.whenIdle();
    }
    append(record, options = {}) {
        // Not an async function, whose frame would take more memory than a short record.
        try {
            this.#log.closing.throwIfAborted();
            const send = (one) => this.#appender.append(one, options, this.#schema);
            const wrapped = this.#log.host.aroundAppend?.(this.name, (change) => send(change(record)));
            return wrapped ? this.#track(wrapped) : send(record);
        }
        catch (thrown) {
            return Promise.reject(thrown);
        }
    }
    /** Makes `close` wait for it. The result has no handler, so that a failure that nobody awaits is reported. */
    #track(running) {
        this.#runs.add(running);
        return running.finally(() => this.#runs.delete(running));
    }
    appendAll(records, options = {}) {
        return this.later(() => import("./append/bulk.js"), options, (bulk, call) => bulk.appendAll(call, records));
    }
    async latest(keys, options = {}) {
        const wanted = toKeys(keys);
        return await this.later(loadKeys, options, ({ latest }, call) => latest(call, wanted));
    }
    async transact(keys, decide, options = {}) {
        const wanted = toKeys(keys);
        return await this.later(loadKeys, options, ({ transact }, call) => transact(call, wanted, decide));
    }
    read(options = {}) {
        const [schema, records] = [this.#schema, this.#read(options)];
        if (schema === undefined)
            return records;
        return (async function* () {
            return yield* (await import("./values/schema.js")).matching(schema, records, options.onInvalid);
        })();
    }
    async *#read(options) {
        checkKnown(options, READ_OPTIONS);
        const { from = "start", follow, partition, signal } = options;
        let { onCaughtUp } = options;
        const log = this.#log;
        const { calls, closing } = log;
        const stopping = this.#orClosing(signal);
        const reading = {
            selection: selectionOf(options),
            calls: follow ? await log.following() : calls,
            clock: calls.clock,
            random: calls.random,
            topic: this.name,
            topicId: 0,
            end: follow ? undefined : "end",
            triesMax: TRIES_MAX,
            waitsForServer: log.waitsForServer,
            signal: stopping,
        };
        // A cursor begins with "c". Such a read is not tried as a plain one.
        let isPlain = partition === undefined && from?.[0] !== "c";
        let required;
        const report = async () => {
            const [callback, wasPlain] = [onCaughtUp, isPlain];
            // An error of the callback must not be taken for a refusal of this read.
            [onCaughtUp, isPlain] = [undefined, false];
            stopping.throwIfAborted();
            await callback?.();
            isPlain = wasPlain;
        };
        const progress = { ...options };
        for (;;) {
            try {
                const messages = isPlain
                    ? logRecords({ ...reading, start: readStart(from) }, progress)
                    : (await import("./read/partitioned-read.js")).readPartitions(log, reading, progress, required);
                for await (const { records, isCaughtUp } of messages) {
                    for (const one of records) {
                        stopping.throwIfAborted();
                        yield one;
                    }
                    if (follow && isCaughtUp && onCaughtUp)
                        await report();
                }
                if (onCaughtUp)
                    await report();
                return;
            }
            catch (thrown) {
                // What follows a topic has no end that it could miss.
                if (follow && thrown === closing.reason)
                    return;
                required = thrown;
                if (!isPlain || required?.reason !== "PARTITION_REQUIRED")
                    throw thrown;
                isPlain = false;
            }
        }
    }
    group(name, extra) {
        checkGroup(name, extra);
        const runner = (isBatch) => (handle, options = {}) => this.#track(this.later(() => import("./groups/group.js"), options, (group, call) => group.run(call, name, handle, isBatch)));
        const control = (method, job) => (options = {}) => this.later(() => import("./jobs/control.js"), options, (methods, call) => methods[method](call, name, job));
        return {
            name,
            run: runner(false),
            runBatches: runner(true),
            pause: control("pause"),
            resume: control("resume"),
            job: (job) => ({
                status: control("status", job),
                wait: control("wait", job),
                cancel: control("cancel", job),
                reschedule: control("reschedule", job),
            }),
        };
    }
    async later(load, options, work) {
        const log = this.#log;
        log.closing.throwIfAborted();
        const [appender, signal] = [this.#appender, this.#orClosing(options.signal)];
        const { sender } = appender;
        return work(await load(), { log, appender, sender, schema: this.#schema, options, signal });
    }
    #orClosing(signal) {
        return signal === undefined ? this.#log.closing : AbortSignal.any([this.#log.closing, signal]);
    }
}
const loadKeys = () => import("./keys/keys.js");
