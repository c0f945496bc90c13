// Generated from src/base/abortable.ts by "npm run generate -- code". Do not edit.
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
/** An {@link Abortable} that its owner aborts. */
export class AbortSource {
    #listeners = new Set();
    #reason;
    get reason() {
        return this.#reason;
    }
    whenAborted(listener) {
        if (this.#reason === undefined)
            this.#listeners.add(listener);
        else
            listener();
        return () => this.#listeners.delete(listener);
    }
    /** Does nothing when it was aborted before. */
    abort(reason) {
        if (this.#reason !== undefined)
            return;
        this.#reason = reason;
        const listeners = [...this.#listeners];
        this.#listeners.clear();
        for (const listener of listeners)
            listener();
    }
}
