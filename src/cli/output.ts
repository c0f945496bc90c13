import { write } from "node:fs";
import { promisify } from "node:util";
import { CommandError } from "../base/command-errors.ts";
import { platformCode } from "../base/errors.ts";
import { visibleText } from "../base/visible-text.ts";
import { stateOf, withSystemCode } from "../platform/platform-errors.ts";
import { watchPipeReader } from "../platform/process.ts";
import { OutputClosedError } from "./errors.ts";

const BUFFER_BYTES = 256 * 1024;

/** How long to wait when a non-blocking descriptor takes no more. */
const RETRY_MS = 2;

/**
 * Buffers output for a descriptor until {@link flush}. A command with much output awaits that now and then, so that a
 * slow reader slows it down and does not fill its memory.
 *
 * Not `process.stdout`: that one writes pipes synchronously on some runtimes and buffers without a limit on others.
 * Writes of the thread pool behave alike on all of them and leave the event loop free.
 */
export class Output {
  readonly #descriptor: number;
  readonly #isTerminal: boolean;
  #buffer: Buffer = Buffer.allocUnsafe(BUFFER_BYTES);
  #used = 0;

  constructor(descriptor: number, isTerminal = false) {
    this.#descriptor = descriptor;
    this.#isTerminal = isTerminal;
  }

  get pendingBytes(): number {
    return this.#used;
  }

  append(source: Uint8Array, start = 0, end = source.length): void {
    this.#reserve(end - start);
    this.#buffer.set(
      start === 0 && end === source.length ? source : source.subarray(start, end),
      this.#used,
    );
    this.#used += end - start;
  }

  /** Data of others, such as records: unchanged, but escaped for a terminal, which would obey control characters. */
  appendForeign(source: Uint8Array, start = 0, end = source.length): void {
    if (this.#isTerminal) this.append(visibleBytes(source.subarray(start, end)));
    else this.append(source, start, end);
  }

  appendForeignText(text: string): void {
    this.appendText(this.#isTerminal ? visibleText(text) : text);
  }

  appendByte(byte: number): void {
    this.#reserve(1);
    this.#buffer[this.#used] = byte;
    this.#used += 1;
  }

  appendText(text: string): void {
    // UTF-8 takes at most three bytes for each of a string's units.
    this.#reserve(text.length * 3);
    this.#used += this.#buffer.write(text, this.#used);
  }

  appendLine(text: string): void {
    this.appendText(text);
    this.appendByte(10);
  }

  /** Resolves when everything so far was handed to the descriptor. @throws {OutputClosedError}, {@link CommandError} */
  async flush(): Promise<void> {
    const bytes = this.#buffer.subarray(0, this.#used);
    this.#used = 0;
    let at = 0;
    while (at < bytes.length) {
      try {
        at += (await writeSome(this.#descriptor, bytes.subarray(at))).bytesWritten;
      } catch (cause) {
        const code = platformCode(withSystemCode(cause));
        if (code === "EPIPE" || code === "ECONNRESET") throw new OutputClosedError();
        if (code !== "EAGAIN") {
          throw new CommandError(`Cannot write standard output: ${stateOf(cause)}`, { cause });
        }
        await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
      }
    }
  }

  /** Calls `onClosed` when the reader goes away while nothing is written. @returns ends the watch */
  watch(onClosed: () => void): () => void {
    return watchPipeReader(this.#descriptor, onClosed);
  }

  #reserve(count: number): void {
    if (this.#used + count <= this.#buffer.length) return;
    const grown = Buffer.allocUnsafe(Math.max(this.#buffer.length * 2, this.#used + count));
    grown.set(this.#buffer.subarray(0, this.#used));
    this.#buffer = grown;
  }
}

const writeSome = promisify(write);

const SPACE = 0x20;
const DELETE = 0x7f;
const TAB = 0x09;
const LINE_FEED = 0x0a;

/** As {@link visibleText}. Of bytes that are no UTF-8, all that are not ASCII are written as `\xff`. */
export function visibleBytes(bytes: Uint8Array): Uint8Array {
  if (bytes.every((byte) => (byte >= SPACE && byte < DELETE) || byte === TAB || byte === LINE_FEED))
    return bytes;
  try {
    const text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
    return Buffer.from(visibleText(text));
  } catch {
    const text = Buffer.from(bytes).toString("latin1");
    const shown = text.replaceAll(/[^\t\n -~]/g, toByteEscape);
    return Buffer.from(shown);
  }
}

function toByteEscape(char: string): string {
  return `\\x${char.charCodeAt(0).toString(16).padStart(2, "0")}`;
}
