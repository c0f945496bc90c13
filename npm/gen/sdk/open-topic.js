// Generated from src/sdk/open-topic.ts by "npm run generate -- code". Do not edit.
import { checkKnown } from "../base/option-names.js";
import { Appender } from "./append/appender.js";
import { BatchSender } from "./append/batch-sender.js";
import { checkGroup, READ_OPTIONS, schemaOf, toKeys } from "./arguments.js";
import { readMessages } from "./read/messages.js";
/** A handle to a topic. Only `append` and `read` are here. The code of the other methods is loaded on first use. */
export class OpenTopic {
    #log;
    #schema;
    #appender;
    #runs;
    /** @param plain the handle without a schema, whose appends in middleware this one shares */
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
    #track(running, runs = this.#runs) {
        runs.add(running);
        return running.finally(() => runs.delete(running));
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
        let { onCaughtUp } = options;
        const ending = options.follow ? this.#log.stopping : this.#log.closing;
        const stopping = either(ending, options.signal);
        const messages = readMessages(this.#log, this.name, options, stopping);
        try {
            for await (const { records, isCaughtUp } of messages) {
                for (const one of records) {
                    stopping.throwIfAborted();
                    yield one;
                }
                if (!isCaughtUp || !onCaughtUp)
                    continue;
                stopping.throwIfAborted();
                await onCaughtUp();
                onCaughtUp = undefined;
            }
        }
        catch (thrown) {
            // What follows a topic has no end that it could miss.
            if (!options.follow || thrown !== ending.reason)
                throw thrown;
        }
        return undefined;
    }
    group(name, extra) {
        checkGroup(name, extra);
        const runner = (isBatch) => (handle, options = {}) => this.#track(this.later(() => import("./groups/group.js"), options, (group, call) => group.run(call, name, handle, isBatch), this.#log.stopping), this.#log.workers);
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
    async later(load, options, work, ending = this.#log.closing) {
        const log = this.#log;
        ending.throwIfAborted();
        const [appender, signal] = [this.#appender, either(ending, options.signal)];
        const { sender } = appender;
        return work(await load(), { log, appender, sender, schema: this.#schema, options, signal });
    }
}
function either(ending, signal) {
    return signal ? AbortSignal.any([ending, signal]) : ending;
}
/** Each `import` of a loaded module costs Node.js more than the rest of a look-up. */
let loadedKeys;
const loadKeys = async () => (loadedKeys ??= await import("./keys/keys.js"));
