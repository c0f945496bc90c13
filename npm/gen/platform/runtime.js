// Generated from src/platform/runtime.ts by "npm run generate -- code". Do not edit.
import { randomBytes } from "node:crypto";
import { readU64, viewOf } from "../base/bytes.js";
/** For code that depends on differences between the runtimes. */
export const IS_BUN = process.versions["bun"] !== undefined;
export const IS_DENO = "Deno" in globalThis;
/** What is used of Bun's own API, whose types would change the globals of the whole program. Undefined elsewhere. */
export const BUN = globalThis.Bun;
let due = [];
let dueLast = [];
let isTickDue = false;
/**
 * Runs `callback` when all that is ready now has run, promises too, and before the
 * event loop looks for anything new: what is gathered until then belongs together. On
 * Bun the first one of a turn may come before promises that are ready.
 *
 * The runtime is told once a turn, however many ask: a thousand tails of one topic do.
 */
export function atEndOfTurn(callback) {
    due.push(callback);
    requestTick();
}
/** As {@link atEndOfTurn}, but after the callbacks given to that: for a write to a socket, to which they may add. */
export function lastInTurn(callback) {
    dueLast.push(callback);
    requestTick();
}
function requestTick() {
    if (!isTickDue)
        process.nextTick(runDue);
    isTickDue = true;
}
function runDue() {
    try {
        const first = due;
        due = [];
        runAll(first, atEndOfTurn);
        const last = dueLast;
        dueLast = [];
        runAll(last, lastInTurn);
    }
    finally {
        isTickDue = false;
        if (due.length + dueLast.length > 0)
            requestTick();
    }
}
function runAll(callbacks, postpone) {
    let begun = 0;
    try {
        for (const callback of callbacks) {
            begun += 1;
            callback();
        }
    }
    finally {
        // The others run even when one throws.
        if (begun < callbacks.length)
            callbacks.slice(begun).forEach(postpone);
    }
}
/**
 * Bytes to be filled and written to a connection, all of them: they are not zeroed. Node
 * would make a `Buffer` of any other array first. Small ones share memory, so this is
 * not for what is kept.
 */
export function socketBytes(byteLength) {
    return Buffer.allocUnsafe(byteLength);
}
/** Longest delay of a timer; longer ones fire at once on every runtime. */
export const DELAY_MS_MAX = 2 ** 31 - 1;
/** How far the fine clock may stray from the system's before it follows; less than 1 ms is its step. */
const STRAY_US_MAX = 1_500;
/** In the year 2255: a clock beyond it is wrong, and formats end soon after it. */
const WALL_US_MAX = 9e15;
export class SystemClock {
    #wallStartUs = systemUs();
    #monotonicStartMs = performance.now();
    monotonicMs() {
        return performance.now();
    }
    wallUs() {
        // The system's clock is given in milliseconds only. Between its steps the monotonic
        // clock counts on; when they disagree, someone has set the clock.
        const nowUs = systemUs();
        const nowMs = performance.now();
        const fineUs = this.#wallStartUs + Math.round((nowMs - this.#monotonicStartMs) * 1000);
        if (Math.abs(fineUs - nowUs) <= STRAY_US_MAX)
            return fineUs;
        this.#wallStartUs = nowUs;
        this.#monotonicStartMs = nowMs;
        return nowUs;
    }
    endOfTurn() {
        return new Promise(atEndOfTurn);
    }
    schedule(delayMs, callback) {
        if (delayMs === 0) {
            // A timer would wait for a millisecond.
            const immediate = setImmediate(callback);
            return () => clearImmediate(immediate);
        }
        const step = Math.min(Math.max(delayMs, 0), DELAY_MS_MAX);
        let cancelRest;
        const timer = setTimeout(() => {
            if (delayMs <= DELAY_MS_MAX)
                callback();
            else
                cancelRest = this.schedule(delayMs - DELAY_MS_MAX, callback);
        }, step);
        return () => {
            clearTimeout(timer);
            cancelRest?.();
        };
    }
}
function systemUs() {
    return Math.min(Math.max(Date.now() * 1000, 0), WALL_US_MAX);
}
/** The machine's randomness; good enough for keys. */
export class SystemRandom {
    safeInteger() {
        const bytes = this.bytes(8);
        // 53 of the 64 bits: the top byte goes, and three bits of the next.
        bytes[7] = 0;
        bytes[6] = (bytes[6] ?? 0) & 0x1f;
        return readU64(viewOf(bytes), 0);
    }
    bytes(count) {
        // A copy: small Buffers share memory with others.
        return new Uint8Array(randomBytes(count));
    }
}
/** Runs code that uses a function of which Node.js warns that it is experimental. */
export function withoutWarnings(work) {
    const { emitWarning } = process;
    process.emitWarning = () => undefined;
    try {
        return work();
    }
    finally {
        process.emitWarning = emitWarning;
    }
}
