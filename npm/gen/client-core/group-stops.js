// Generated from src/client-core/group-stops.ts by "npm run generate -- code". Do not edit.
/** The partitions in which a worker's group has stopped at its limit of dead letters. All its members share it. */
export class GroupStops {
    #stopped = new Set();
    #onStopped;
    /** @param onStopped is called once for each stop, with the name of the topic or partition */
    constructor(onStopped) {
        this.#onStopped = onStopped;
    }
    begin(name, failure) {
        if (!this.#stopped.has(name))
            this.#onStopped(name, failure);
        this.#stopped.add(name);
    }
    end(name) {
        this.#stopped.delete(name);
    }
}
