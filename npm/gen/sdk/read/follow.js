// Generated from src/sdk/read/follow.ts by "npm run generate -- code". Do not edit.
import { onAbort } from "../../base/abortable.js";
import { isStale } from "../../client-core/servers.js";
import { splitFields } from "../../client-core/wire.js";
import { canceled } from "../log-error.js";
import { report } from "../logging.js";
import { SharedStream } from "../shared-worker/shared-stream.js";
import { linkTo } from "../shared-worker/worker-link.js";
import { warnOfLimit } from "../transport/retry.js";
import { Backlog } from "./backlog.js";
/** A subscription without records says once a minute that it is there. */
const SILENCE_MS = 150_000;
/** A read warns after so many failures in a row, which one failover does not cause. A client warns once a minute. */
const STALE_FAILURES = 3;
const WARNING_MS = 60_000;
/**
 * Reads that follow topics, on one stream together. Each reads its {@link Backlog} with calls of its own, so one that
 * has much to read, or is slow, does not delay the others.
 *
 * @param worker has the stream for all tabs; undefined: it is here
 */
export function followCalls(log, worker) {
    const { calls } = log;
    let warnedMs = Number.NEGATIVE_INFINITY;
    /** The stream of this tab, or program. */
    const own = new SharedStream(calls);
    const link = worker && linkTo(worker, calls.clock);
    async function* follow(request, signal) {
        const queue = new Queue();
        const subscription = link?.isUsable
            ? link.subscribe(calls, request, queue)
            : own.subscribe(request, queue);
        const stop = onAbort(signal, () => queue.end(canceled(signal, false)));
        const onSilence = () => {
            link?.fail(); // the worker has died
            queue.end();
        };
        let cancel = () => { };
        try {
            for (;;) {
                cancel = calls.clock.schedule(SILENCE_MS, onSilence);
                const message = await queue.next();
                cancel();
                signal.throwIfAborted();
                if (message === undefined)
                    return;
                yield message;
                subscription.take(message.length);
            }
        }
        finally {
            cancel();
            stop();
            subscription.leave();
        }
    }
    return {
        watchesSilence: true,
        subscribe: follow,
        onRetry(error, count, topic) {
            warnOfLimit(error);
            const nowMs = calls.clock.monotonicMs();
            if (!isStale(error) || count < STALE_FAILURES || nowMs - warnedMs < WARNING_MS)
                return;
            warnedMs = nowMs;
            const text = `a read of topic "${topic}" finds no server that is up to date (${error.reason}), and keeps retrying`;
            report(log, "warn", text, { topic, error });
        },
        failureOf: calls.failureOf,
        timeoutError: calls.timeoutError,
        async *consumeStream(request, signal) {
            const backlog = new Backlog(calls, request, signal);
            for (;;) {
                yield* backlog.catchUp();
                for await (const message of follow(backlog.request().finish(), signal))
                    yield backlog.pass(splitFields(message));
            }
        },
    };
}
class Queue {
    #messages = [];
    #isOver = false;
    #error;
    #wake = () => { };
    message(bytes) {
        this.#messages.push(bytes);
        this.#wake();
    }
    end(error) {
        this.#error ??= error;
        this.#isOver = true;
        this.#wake();
    }
    /** Undefined at the end. @throws {LogError} */
    async next() {
        while (this.#messages.length === 0 && !this.#isOver) {
            await new Promise((resolve) => {
                this.#wake = resolve;
            });
        }
        const message = this.#messages.shift();
        if (message === undefined && this.#error !== undefined)
            throw this.#error;
        return message;
    }
}
