// Generated from src/base/serial.ts by "npm run generate -- code". Do not edit.
/** Runs one thing after the other, in the order in which they were asked for. */
export class Serial {
    #last = Promise.resolve();
    /** Settles as `work` does. A rejection does not stop what comes after it. */
    run(work) {
        const result = this.#last.then(work);
        this.#last = result.catch(() => undefined);
        return result;
    }
    /** Resolves when nothing runs or waits. */
    async idle() {
        for (let last; last !== this.#last;) {
            last = this.#last;
            await last;
        }
    }
}
