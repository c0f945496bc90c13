import { randomBytes } from "node:crypto";
import { readU64, viewOf } from "../base/bytes.ts";
import type { Clock, Random } from "../base/environment.ts";

/** For code that depends on differences between the runtimes. */
export const IS_BUN = process.versions["bun"] !== undefined;
export const IS_DENO = "Deno" in globalThis;

/** What is used of Bun's own API, whose types would change the globals of the whole program. Undefined elsewhere. */
export const BUN = (
  globalThis as {
    readonly Bun?: {
      gc(waits: boolean): void;
    };
  }
).Bun;

let due: (() => void)[] = [];
let dueLast: (() => void)[] = [];
let isTickDue = false;

/**
 * Runs `callback` when all that is ready now has run, promises too, and before the
 * event loop looks for anything new: what is gathered until then belongs together. On
 * Bun the first one of a turn may come before promises that are ready.
 *
 * The runtime is told once a turn, however many ask: a thousand tails of one topic do.
 */
export function atEndOfTurn(callback: () => void): void {
  due.push(callback);
  requestTick();
}

/** As {@link atEndOfTurn}, but after the callbacks given to that: for a write to a socket, to which they may add. */
export function lastInTurn(callback: () => void): void {
  dueLast.push(callback);
  requestTick();
}

function requestTick(): void {
  if (!isTickDue) process.nextTick(runDue);
  isTickDue = true;
}

function runDue(): void {
  try {
    const first = due;
    due = [];
    runAll(first, atEndOfTurn);
    const last = dueLast;
    dueLast = [];
    runAll(last, lastInTurn);
  } finally {
    isTickDue = false;
    if (due.length + dueLast.length > 0) requestTick();
  }
}

function runAll(callbacks: readonly (() => void)[], postpone: typeof atEndOfTurn): void {
  let begun = 0;
  try {
    for (const callback of callbacks) {
      begun += 1;
      callback();
    }
  } finally {
    // The others run even when one throws.
    if (begun < callbacks.length) callbacks.slice(begun).forEach(postpone);
  }
}

/**
 * Bytes to be filled and written to a connection, all of them: they are not zeroed. Node
 * would make a `Buffer` of any other array first. Small ones share memory, so this is
 * not for what is kept.
 */
export function socketBytes(byteLength: number): Uint8Array {
  return Buffer.allocUnsafe(byteLength);
}

/** Longest delay of a timer; longer ones fire at once on every runtime. */
export const DELAY_MS_MAX = 2 ** 31 - 1;

/** How far the fine clock may stray from the system's before it follows; less than 1 ms is its step. */
const STRAY_US_MAX = 1_500;

/** In the year 2255: a clock beyond it is wrong, and formats end soon after it. */
const WALL_US_MAX = 9e15;

export class SystemClock implements Clock {
  #wallStartUs = systemUs();
  #monotonicStartMs = performance.now();

  monotonicMs(): number {
    return performance.now();
  }

  wallUs(): number {
    // The system's clock is given in milliseconds only. Between its steps the monotonic
    // clock counts on; when they disagree, someone has set the clock.
    const nowUs = systemUs();
    const nowMs = performance.now();
    const fineUs = this.#wallStartUs + Math.round((nowMs - this.#monotonicStartMs) * 1000);
    if (Math.abs(fineUs - nowUs) <= STRAY_US_MAX) return fineUs;
    this.#wallStartUs = nowUs;
    this.#monotonicStartMs = nowMs;
    return nowUs;
  }

  endOfTurn(): Promise<void> {
    return new Promise(atEndOfTurn);
  }

  schedule(delayMs: number, callback: () => void): () => void {
    if (delayMs === 0) {
      // A timer would wait for a millisecond.
      const immediate = setImmediate(callback);
      return () => clearImmediate(immediate);
    }
    const step = Math.min(Math.max(delayMs, 0), DELAY_MS_MAX);
    let cancelRest: (() => void) | undefined;
    const timer = setTimeout(() => {
      if (delayMs <= DELAY_MS_MAX) callback();
      else cancelRest = this.schedule(delayMs - DELAY_MS_MAX, callback);
    }, step);
    return () => {
      clearTimeout(timer);
      cancelRest?.();
    };
  }
}

function systemUs(): number {
  return Math.min(Math.max(Date.now() * 1000, 0), WALL_US_MAX);
}

/** The machine's randomness; good enough for keys. */
export class SystemRandom implements Random {
  safeInteger(): number {
    const bytes = this.bytes(8);
    // 53 of the 64 bits: the top byte goes, and three bits of the next.
    bytes[7] = 0;
    bytes[6] = (bytes[6] ?? 0) & 0x1f;
    return readU64(viewOf(bytes), 0);
  }

  bytes(count: number): Uint8Array {
    // A copy: small Buffers share memory with others.
    return new Uint8Array(randomBytes(count));
  }
}

/** Runs code that uses a function of which Node.js warns that it is experimental. */
export function withoutWarnings<T>(work: () => T): T {
  const { emitWarning } = process;
  process.emitWarning = () => undefined;
  try {
    return work();
  } finally {
    process.emitWarning = emitWarning;
  }
}
