// Generated from src/client-core/rate-limit.ts by "npm run generate -- code". Do not edit.
import { Serial } from "../base/serial.js";
import { waitFor } from "../base/wait.js";
const RESERVED_MS = 500;
export class RateLimit {
    #clock;
    #periodMs;
    /** Both are in the order in which they end. */
    #taken = new Set();
    #reserved = new Map();
    #room;
    #turns = new Serial();
    #waitingCount = 0;
    #changed = Promise.withResolvers();
    constructor(clock, records, periodMs) {
        this.#clock = clock;
        this.#room = records;
        this.#periodMs = periodMs;
    }
    /** Whether no record may begin now. */
    get isReached() {
        this.#expire();
        return this.#room === 0;
    }
    /** @returns how many records to ask for, from 1 to `wanted` @throws the signal's reason */
    async reserve(member, wanted, signal) {
        this.cancel(member);
        const atOnce = this.#waitingCount === 0 ? this.#tryReserve(member, wanted) : 0;
        if (atOnce > 0)
            return atOnce;
        // The leases of the records that it has finished could end during the wait.
        await member.drain();
        this.#waitingCount += 1;
        try {
            return await this.#turns.run(async () => {
                for (;;) {
                    signal.throwIfAborted();
                    const count = this.#tryReserve(member, wanted);
                    if (count > 0)
                        return count;
                    await this.#whenChanged(signal);
                }
            });
        }
        finally {
            this.#waitingCount -= 1;
        }
    }
    /** Ends the member's reservation. */
    cancel(member) {
        if (this.#reserved.delete(member))
            this.#changed.resolve();
    }
    /** @returns how many of `wanted` records may begin now */
    take(member, wanted) {
        const nowMs = this.#expire();
        const count = Math.min(wanted, this.#room);
        if (count === 0)
            return 0;
        this.#room -= count;
        this.#taken.add({ count, endMs: nowMs + this.#periodMs });
        const reserved = this.#reserved.get(member);
        if (reserved)
            reserved.count -= count;
        this.#changed.resolve();
        return count;
    }
    #tryReserve(member, wanted) {
        const endMs = this.#expire() + RESERVED_MS;
        let free = this.#room;
        for (const { count } of this.#reserved.values())
            free -= count;
        const count = Math.min(wanted, free);
        if (count > 0)
            this.#reserved.set(member, { count, endMs });
        return count;
    }
    /** @returns the time */
    #expire() {
        const nowMs = this.#clock.monotonicMs();
        for (const share of this.#taken) {
            if (share.endMs > nowMs)
                break;
            this.#taken.delete(share);
            this.#room += share.count;
        }
        for (const [member, { endMs }] of this.#reserved) {
            if (endMs > nowMs)
                break;
            this.#reserved.delete(member);
        }
        return nowMs;
    }
    async #whenChanged(signal) {
        const [[taken], [reserved]] = [this.#taken, this.#reserved.values()];
        const endMs = Math.min(taken?.endMs ?? Infinity, reserved?.endMs ?? Infinity);
        this.#changed = Promise.withResolvers();
        const leftMs = Math.max(1, endMs - this.#clock.monotonicMs());
        await waitFor(this.#clock, leftMs, this.#changed.promise, signal);
    }
}
