// Generated from src/sdk/workerd.ts by "npm run generate -- code". Do not edit.
/**
 * The client as Cloudflare's workerd loads it. One client at module scope serves many requests there, but a request cannot use
 * the connections and timers of another, and its unfinished work is dropped when it ends. So this client keeps only plain
 * data, and all work belongs to the request that started it: requests share no batch, stream, promise or signal.
 */
import { checkNoOptions } from "../base/option-names.js";
import { Appender } from "./append/appender.js";
import { BatchSender } from "./append/batch-sender.js";
import { checkGroup, checkName, schemaOf } from "./arguments.js";
import { createQueue } from "./create-queue.js";
import { ensureTopic } from "./create-topic.js";
import { LogError } from "./log-error.js";
import { OpenTopic } from "./open-topic.js";
import { readOptions } from "./options.js";
import { followCalls } from "./read/follow.js";
import { run } from "./transactions/run.js";
import { FetchCalls } from "./transport/fetch-calls.js";
import { watchHealth } from "./transport/health-checks.js";
export { JobCanceledError, PermanentError, UnknownJobError } from "./groups/handler-errors.js";
export { jobId, jobIdentity } from "./jobs/job-id.js";
export { LogError } from "./log-error.js";
export { addMiddleware } from "./middleware.js";
export { cursorCovers } from "./read/cursor-covers.js";
export { deleteKeys, listKeys, readBatches, readPage } from "./read/lists-and-pages.js";
export { SchemaError } from "./values/schema-error.js";
/** Nothing tells when a request has ended, so the client forgets the oldest scopes beyond this number. */
const SCOPES_MAX = 1_000;
const IDLE_PRODUCERS_MAX = 100;
/** See `index.ts`, which has the declarations. */
export function connect(url, options = {}, ...platform) {
    const [urls, timeoutMs] = readOptions(url, options);
    const calls = new FetchCalls(urls, options.token, ...platform);
    return new WorkerdLog(watchHealth(calls, options.logger), timeoutMs, options);
}
/** The calls that one request has in progress on one topic, or one of its transactions. */
class Scope {
    host;
    calls;
    timeoutMs;
    waitsForServer;
    stop = new AbortController();
    stopping = this.stop.signal;
    close = new AbortController();
    closing = this.close.signal;
    workers = new Set();
    commits = new Set();
    appender;
    topic;
    callCount = 0;
    /** The client waits for the scope to become idle. One wait serves all calls, because it lasts while appends follow. */
    isLeaving = false;
    /** The deadline of the latest append, in monotonic time. */
    endMs = 0;
    /** An I/O object that is never used. workerd has no other way to tell requests apart than to refuse access to one. */
    #socket = new WebSocketPair()[0];
    constructor(log, name, appender) {
        this.host = log.host;
        this.calls = log.calls;
        this.timeoutMs = log.timeoutMs;
        this.waitsForServer = log.waitsForServer;
        this.appender = appender ?? new Appender(new BatchSender(log.calls, { name }, log.timeoutMs));
        this.topic = new OpenTopic(this, name, this.appender);
    }
    get isOfThisRequest() {
        try {
            return this.#socket.readyState >= 0;
        }
        catch {
            return false;
        }
    }
    async following() {
        return followCalls(this, undefined);
    }
}
class WorkerdLog {
    host;
    calls;
    timeoutMs;
    waitsForServer;
    /** The scopes with calls in progress, oldest first, which `close` stops. */
    #scopes = new Set();
    /** Those with appends. Further appends of the same request join them, and so keep their order. */
    #writing = new Set();
    /** Producers without a batch in flight. Reusing one saves a round trip, and spares the server a producer per request. */
    #idle = [];
    #stopped;
    #closed;
    constructor(calls, timeoutMs, { logger, waitForServer }) {
        this.host = { logger };
        this.calls = calls;
        this.timeoutMs = timeoutMs;
        this.waitsForServer = Boolean(waitForServer);
    }
    /** A new signal each time. */
    get stopping() {
        return this.#stopped ? AbortSignal.abort(this.#stopped) : new AbortController().signal;
    }
    /** A new signal each time. */
    get closing() {
        return this.#closed ? AbortSignal.abort(this.#closed) : new AbortController().signal;
    }
    async following() {
        return followCalls(this, undefined);
    }
    topic = ((name, options) => {
        checkName(name, "topic");
        const schema = schemaOf(options);
        const open = (scope) => scope.topic.with(schema && { schema });
        const during = (scope, work) => this.#during(scope, () => work(open(scope)));
        const write = (work) => during(this.#writer(name), work);
        const alone = (work) => during(new Scope(this, name), work);
        const log = this;
        const handle = {
            name,
            internals: () => [log, schema],
            append: (...args) => write((topic) => topic.append(...args)),
            appendAll: (...args) => write((topic) => topic.appendAll(...args)),
            transact: (...args) => write((topic) => topic.transact(...args)),
            latest: (...args) => alone((topic) => topic.latest(...args)),
            later: (...args) => alone((topic) => topic.later(...args)),
            async *read(...args) {
                const scope = new Scope(log, name);
                log.#enter(scope);
                try {
                    return yield* open(scope).read(...args);
                }
                finally {
                    log.#leave(scope);
                }
            },
            group(group, extra) {
                checkGroup(group, extra);
                return {
                    name: group,
                    run: (...args) => alone((topic) => topic.group(group).run(...args)),
                    runBatches: (...args) => alone((topic) => topic.group(group).runBatches(...args)),
                    pause: (...args) => alone((topic) => topic.group(group).pause(...args)),
                    resume: (...args) => alone((topic) => topic.group(group).resume(...args)),
                    job: (job) => ({
                        status: (options) => alone((topic) => topic.group(group).job(job).status(options)),
                        wait: (options) => alone((topic) => topic.group(group).job(job).wait(options)),
                        cancel: (options) => alone((topic) => topic.group(group).job(job).cancel(options)),
                        reschedule: (options) => alone((topic) => topic.group(group).job(job).reschedule(options)),
                    }),
                };
            },
        };
        return handle;
    });
    createTopic = ((...args) => ensureTopic(this, ...args));
    createQueue = ((...args) => createQueue(this, ...args));
    transaction = ((...args) => this.#during(new Scope(this, ""), (scope) => run(scope, ...args)));
    /** Refuses all later calls, but stops and waits for only those of the current request. */
    async close(extra) {
        // A listener of a process signal gets its name.
        if (typeof extra !== "string")
            checkNoOptions(extra);
        this.#stopped ??= new LogError("The log was closed", { code: "canceled" });
        const ownScopes = () => [...this.#scopes].filter((scope) => scope.isOfThisRequest);
        for (const { stop } of ownScopes())
            stop.abort(this.#stopped);
        // Handlers in progress may still use the client, and so add scopes.
        const workers = ownScopes().flatMap((scope) => [...scope.workers]);
        if (workers.length > 0)
            await Promise.allSettled(workers);
        this.#closed = this.#stopped;
        const own = ownScopes();
        for (const { close } of own)
            close.abort(this.#closed);
        await Promise.allSettled(own.flatMap(({ commits }) => [...commits]));
        await Promise.all(own.map(({ topic }) => topic.whenIdle()));
    }
    /** The scope for an append of the current request. */
    #writer(name) {
        const nowMs = this.calls.clock.monotonicMs();
        // Appends that outlive their deadline belong to a request that has ended.
        for (const old of this.#writing)
            if (old.endMs + this.timeoutMs < nowMs)
                this.#writing.delete(old);
        let scope = [...this.#writing].findLast((one) => one.topic.name === name && one.isOfThisRequest);
        if (scope === undefined) {
            const at = this.#idle.findLastIndex(({ sender }) => sender.topic.name === name);
            scope = new Scope(this, name, at < 0 ? undefined : this.#idle.splice(at, 1)[0]);
            this.#writing.add(scope);
        }
        scope.endMs = nowMs + this.timeoutMs;
        return scope;
    }
    async #during(scope, work) {
        this.#enter(scope);
        try {
            return await work(scope);
        }
        finally {
            this.#leave(scope);
        }
    }
    #enter(scope) {
        if (this.#stopped !== undefined)
            scope.stop.abort(this.#stopped);
        if (this.#closed !== undefined)
            scope.close.abort(this.#closed);
        scope.callCount += 1;
        this.#scopes.add(scope);
        for (const oldest of this.#scopes) {
            if (this.#scopes.size <= SCOPES_MAX)
                break;
            this.#scopes.delete(oldest);
        }
    }
    #leave(scope) {
        scope.callCount -= 1;
        if (scope.callCount > 0 || scope.isLeaving)
            return;
        scope.isLeaving = true;
        // A canceled append returns before its batch has ended.
        void scope.topic.whenIdle().then(() => {
            scope.isLeaving = false;
            const { sender, router } = scope.appender;
            if (scope.callCount > 0 || !sender.isIdle)
                return;
            this.#scopes.delete(scope);
            if (!this.#writing.delete(scope) || (router.isAssuming && !sender.producer.isOpen))
                return;
            if (this.#idle.push(scope.appender) > IDLE_PRODUCERS_MAX)
                this.#idle.shift();
        });
    }
}
