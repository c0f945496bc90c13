// Generated from src/sdk/shared-worker/worker-link.ts by "npm run generate -- code". Do not edit.
import { LogError } from "../log-error.js";
/** No subscription has this id. The worker sends it in response to each subscription, to show that it runs. */
export const ACKNOWLEDGEMENT = 0;
/**
 * A worker that does not acknowledge a subscription in this time counts as failed. Its `error` event does not suffice: that
 * may fire before anybody listens, and never fires for a script that throws or does not call `serveTabs`.
 */
const ACKNOWLEDGEMENT_MS = 3_000;
/** A port has one listener, so all clients that use a worker share the link to it. */
const links = new WeakMap();
export function linkTo(worker, clock) {
    const link = links.get(worker.port) ?? new WorkerLink(worker, clock);
    links.set(worker.port, link);
    return link;
}
/** A tab's subscriptions to the stream that a SharedWorker has for all tabs. */
class WorkerLink {
    /** False from a failure of the worker until its next message. */
    isUsable = true;
    #port;
    #clock;
    #subscribers = new Map();
    #lastId = ACKNOWLEDGEMENT;
    /** Defined while an acknowledgement is due. */
    #cancelTimer;
    constructor(worker, clock) {
        this.#port = worker.port;
        this.#clock = clock;
        this.#port.onmessage = ({ data: [id, message, text, error] }) => {
            this.#setUsable(true);
            const subscriber = this.#subscribers.get(id);
            if (message !== undefined)
                subscriber?.message(message);
            else
                subscriber?.end(error && new LogError(text ?? "", error));
        };
        worker.addEventListener("error", () => this.fail());
        const page = globalThis;
        page.addEventListener?.("pagehide", () => this.#port.postMessage([]));
    }
    /** @param request a ConsumeStreamRequest */
    subscribe(calls, request, subscriber) {
        this.#lastId += 1;
        const id = this.#lastId;
        this.#subscribers.set(id, subscriber);
        calls.readToken().then((token) => {
            if (!this.#subscribers.has(id))
                return;
            this.#cancelTimer ??= this.#clock.schedule(ACKNOWLEDGEMENT_MS, () => this.fail());
            this.#port.postMessage([id, request, calls.urls, token]);
        }, (error) => subscriber.end(error));
        return {
            take: (byteCount) => this.#port.postMessage([id, byteCount]),
            leave: () => {
                this.#subscribers.delete(id);
                this.#port.postMessage([id]);
            },
        };
    }
    /** The worker does not run: its subscribers continue without it. */
    fail() {
        this.#setUsable(false);
        for (const subscriber of this.#subscribers.values())
            subscriber.end();
    }
    #setUsable(isUsable) {
        this.isUsable = isUsable;
        this.#cancelTimer?.();
        this.#cancelTimer = undefined;
    }
}
