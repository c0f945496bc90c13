import { setTimeout as pause } from "node:timers/promises";
import { platformCode } from "../base/errors.ts";
import { MIB } from "../base/units.ts";
import { waitFor } from "../base/wait.ts";
import { SystemClock } from "../platform/runtime.ts";
import { writeInBackground } from "../platform/standard-streams.ts";
import { QUOTAS } from "../platform/thread-pool.ts";

/** The bytes that may wait for the output. Further lines are dropped. */
const WAITING_BYTES_MAX = 4 * MIB;

/** The pauses before a write is repeated: while a non-blocking pipe is full, and after any other error. */
const FULL_PIPE_PAUSE_MS = 10;
const ERROR_PAUSE_MS = 500;

const FLUSH_MS_MAX = 2_000;

let droppedCount = 0;

/** The number of lines that the outputs of this thread have dropped. */
export function droppedLineCount(): number {
  return droppedCount;
}

/**
 * Writes lines to a descriptor in order, on one thread of the pool. The event loop never waits for the descriptor, which
 * may be a full pipe, a stopped terminal or a file on a stalled disk.
 */
export class LogOutput {
  readonly #descriptor: number;
  readonly #onResumed: (droppedCount: number) => void;
  #lines: string[] = [];
  /** Includes the bytes that are being written. */
  #waitingBytes = 0;
  /** The dropped lines that have not been reported. */
  #gap = 0;
  #writing: Promise<void> | undefined;

  /** @param onResumed called before the first line that follows a gap */
  constructor(descriptor: number, onResumed: (droppedCount: number) => void) {
    this.#descriptor = descriptor;
    this.#onResumed = onResumed;
  }

  write(line: string): void {
    if (this.#waitingBytes >= WAITING_BYTES_MAX) {
      this.#gap += 1;
      droppedCount += 1;
      return;
    }
    this.#lines.push(line);
    this.#waitingBytes += Buffer.byteLength(line);
    this.#writing ??= this.#writeLines();
  }

  /** Resolves when all lines have been written, or after `waitMsMax`. */
  async flush(waitMsMax = FLUSH_MS_MAX): Promise<void> {
    if (this.#writing !== undefined) await waitFor(new SystemClock(), waitMsMax, this.#writing);
  }

  async #writeLines(): Promise<void> {
    while (this.#lines.length > 0) {
      const bytes = Buffer.from(this.#lines.join(""));
      this.#lines = [];
      for (let at = 0; at < bytes.length;) at += await this.#writeSome(bytes.subarray(at));
      this.#waitingBytes -= bytes.length;
      const gap = this.#gap;
      if (gap === 0 || this.#waitingBytes >= WAITING_BYTES_MAX) continue;
      this.#gap = 0;
      this.#onResumed(gap);
    }
    this.#writing = undefined;
  }

  /** @returns the number of bytes that need no further attempt */
  async #writeSome(bytes: Uint8Array): Promise<number> {
    try {
      return await QUOTAS.log.run("", () => writeInBackground(this.#descriptor, bytes));
    } catch (error) {
      const pauseMs = platformCode(error) === "EAGAIN" ? FULL_PIPE_PAUSE_MS : ERROR_PAUSE_MS;
      // Nobody reads the pipe any more, so a stop must not wait for it.
      if (platformCode(error) === "EPIPE") return bytes.length;
      await pause(pauseMs, undefined, { ref: false });
      return 0;
    }
  }
}
