// Generated from src/base/abortable.ts by "npm run generate -- code". Do not edit.
import { RingMember } from "./ring.js";
/** Calls `listener` when `signal` is aborted, at once when it was. @returns a function that ends it */
export function onAbort(signal, listener) {
    if (signal.aborted)
        listener();
    else
        signal.addEventListener("abort", listener, { once: true });
    return () => signal.removeEventListener("abort", listener);
}
const followers = new WeakMap();
/** For a lasting signal to which many short calls listen. Its reason must be a ProglogError. */
export function abortableOf(signal) {
    const known = followers.get(signal);
    if (known !== undefined)
        return known;
    const source = new AbortSource();
    followers.set(signal, source);
    onAbort(signal, () => source.abort(signal.reason));
    return source;
}
class Subscription extends RingMember {
    listener;
    constructor(listener) {
        super();
        this.listener = listener;
    }
}
/** An {@link Abortable} that its owner aborts. */
export class AbortSource {
    /** The end of the ring of listeners. A `Set` would keep finished calls in memory: see `IndexedSet`. */
    #end = new Subscription();
    #reason;
    get reason() {
        return this.#reason;
    }
    whenAborted(listener) {
        const subscription = new Subscription(listener);
        if (this.#reason === undefined)
            subscription.linkBefore(this.#end);
        else
            listener();
        return () => subscription.unlink();
    }
    /** Does nothing when it was aborted before. */
    abort(reason) {
        if (this.#reason !== undefined)
            return;
        this.#reason = reason;
        const subscriptions = [];
        for (let oldest = this.#end.newer; oldest !== this.#end; oldest = this.#end.newer) {
            oldest.unlink();
            subscriptions.push(oldest);
        }
        for (const { listener } of subscriptions)
            listener?.();
    }
}
