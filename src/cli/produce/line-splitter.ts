import type { Reason } from "../../base/reasons.ts";

const LINE_FEED = 10;

/** A line longer than this is not gathered: a record can never be so large. */
export const LINE_BYTES_MAX = 100 * 2 ** 20;

/** Takes a line: `bytes[start, end)`, without its line feed. Only valid until it returns. */
type LineSink = (bytes: Uint8Array, start: number, end: number) => Promise<void> | undefined;

/** A line that is not a record, or cannot be appended. The message does not say which line. */
export class LineError extends Error {
  override readonly name: string = "LineError";
}

/** A valid line whose record the server would refuse. Nothing of it or after it was sent. */
export class RecordRefusedError extends LineError {
  override readonly name: string = "RecordRefusedError";
  /** The server's reason, if there is advice for it. */
  readonly reason: Reason | undefined;

  constructor(message: string, reason?: Reason) {
    super(message);
    this.reason = reason;
  }
}

export function recordTooLarge(bytes: number, bytesMax: number): RecordRefusedError {
  return new RecordRefusedError(
    `the record is ${bytes} bytes including key and headers, but the topic accepts at most ${bytesMax}`,
    "RECORD_TOO_LARGE",
  );
}

/**
 * Cuts a stream of bytes at its line feeds. All other bytes stay as they are,
 * also carriage returns, zeros and broken UTF-8.
 *
 * The sink is awaited only when it returns a promise, so that most lines need no
 * turn of the event loop.
 */
export class LineSplitter {
  readonly #sink: LineSink;
  /** The beginning of a line whose end has not come yet. */
  #parts: Uint8Array[] = [];
  #partBytes = 0;
  #lineCount = 0;

  constructor(sink: LineSink) {
    this.#sink = sink;
  }

  async push(chunk: Buffer): Promise<void> {
    let start = 0;
    for (;;) {
      const end = chunk.indexOf(LINE_FEED, start);
      if (end < 0) break;
      const wait =
        this.#partBytes > 0 ? this.#emitJoined(chunk, end) : this.#emit(chunk, start, end);
      if (wait !== undefined) await wait;
      start = end + 1;
    }
    if (start === chunk.length) return;
    // Copied, since the reader may reuse its buffer.
    this.#parts.push(Uint8Array.from(chunk.subarray(start)));
    this.#partBytes += chunk.length - start;
    if (this.#partBytes <= LINE_BYTES_MAX) return;
    throw new LineError(
      `Line ${this.#lineCount + 1} is longer than ${LINE_BYTES_MAX} bytes, the maximum size of a record`,
    );
  }

  /** The input ended: a last line without a line feed counts too. */
  async end(): Promise<void> {
    if (this.#partBytes > 0) await this.#emitJoined(Buffer.alloc(0), 0);
  }

  #emit(bytes: Uint8Array, start: number, end: number): Promise<void> | undefined {
    this.#lineCount += 1;
    return this.#sink(bytes, start, end);
  }

  #emitJoined(chunk: Buffer, end: number): Promise<void> | undefined {
    const line = Buffer.concat([...this.#parts, chunk.subarray(0, end)]);
    this.#parts = [];
    this.#partBytes = 0;
    return this.#emit(line, 0, line.length);
  }
}
