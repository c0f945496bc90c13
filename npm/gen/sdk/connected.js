// Generated from src/sdk/connected.ts by "npm run generate -- code". Do not edit.
import { checkNoOptions } from "../base/option-names.js";
import { checkName } from "./arguments.js";
import { LogError } from "./log-error.js";
import { OpenTopic } from "./open-topic.js";
/** After so many other topics were opened, those are forgotten that nobody uses any more. */
const TOPICS_MIN = 1_000;
export class Connected {
    #worker;
    /** Those in use, by the program or by their own work: a name has one order of appends. */
    #topics = new Map();
    #topicsMax = TOPICS_MIN;
    #stopping = new AbortController();
    stopping = this.#stopping.signal;
    #closing = new AbortController();
    closing = this.#closing.signal;
    workers = new Set();
    commits = new Set();
    #following;
    constructor(calls, timeoutMs, { worker, waitForServer, logger }) {
        this.host = { logger };
        this.calls = calls;
        this.timeoutMs = timeoutMs;
        this.waitsForServer = Boolean(waitForServer);
        this.#worker = worker;
    }
    topic = ((name, options) => this.#open(name).with(options));
    #open(name) {
        checkName(name, "topic");
        const known = this.#topics.get(name)?.deref();
        if (known !== undefined)
            return known;
        const topic = new OpenTopic(this, name);
        this.#topics.set(name, new WeakRef(topic));
        if (this.#topics.size > this.#topicsMax) {
            for (const [other, used] of this.#topics)
                if (!used.deref())
                    this.#topics.delete(other);
            this.#topicsMax = Math.max(TOPICS_MIN, 2 * this.#topics.size);
        }
        return topic;
    }
    /** The calls of all reads that follow topics. Not every page has some, so they are not in its first bytes. */
    async following() {
        const { followCalls } = await import("./read/follow.js");
        this.#following ??= followCalls(this, this.#worker);
        return this.#following;
    }
    createTopic = (async (...args) => (await import("./create-topic.js")).ensureTopic(this, ...args));
    createQueue = (async (...args) => (await import("./create-queue.js")).createQueue(this, ...args));
    transaction = (async (...args) => (await import("./transactions/run.js")).run(this, ...args));
    async close(extra) {
        // A listener of a process signal gets its name.
        if (typeof extra !== "string")
            checkNoOptions(extra);
        this.#stopping.abort(new LogError("The log was closed", { code: "canceled" }));
        // Handlers in progress may still use the client. Without workers, the very next call is refused.
        if (this.workers.size > 0)
            await Promise.allSettled(this.workers);
        this.#closing.abort(this.stopping.reason);
        await Promise.allSettled(this.commits);
        await Promise.all([...this.#topics.values()].map((topic) => topic.deref()?.whenIdle()));
    }
}
