// Generated from src/base/semaphore.ts by "npm run generate -- code". Do not edit.
/** Lends shares of a capacity in the order of the requests. */
export class Semaphore {
    #free;
    #waiting = new Set();
    constructor(capacity) {
        this.#free = capacity;
    }
    get isExhausted() {
        return this.#free <= 0;
    }
    get hasWaiting() {
        return this.#waiting.size > 0;
    }
    /** @returns the function that gives the share back @throws the reason of `signal` */
    async take(share, signal) {
        signal?.throwIfAborted();
        await new Promise((resolve, reject) => {
            const leave = () => {
                this.#waiting.delete(request);
                this.#admit();
                reject(signal?.reason);
            };
            const admit = () => {
                signal?.removeEventListener("abort", leave);
                resolve();
            };
            const request = { share, admit };
            signal?.addEventListener("abort", leave, { once: true });
            this.#waiting.add(request);
            this.#admit();
        });
        return () => {
            this.#free += share;
            this.#admit();
        };
    }
    #admit() {
        for (const next of this.#waiting) {
            if (next.share > this.#free)
                return;
            this.#waiting.delete(next);
            this.#free -= next.share;
            next.admit();
        }
    }
}
