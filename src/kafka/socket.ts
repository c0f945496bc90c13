import type { Allocate } from "../base/buffer-pool.ts";
import { KIB } from "../base/units.ts";
import { Wakeup } from "../base/wakeup.ts";
import type { Connection } from "../service/origin.ts";

/** The part of a TCP or TLS socket that the front end uses. */
export interface KafkaSocket extends Connection {
  readonly localAddress?: string | undefined;
  readonly destroyed: boolean;
  on(event: "data", listener: (chunk: Uint8Array) => void): unknown;
  on(event: "close" | "drain", listener: () => void): unknown;
  pause(): unknown;
  resume(): unknown;
  /**
   * @param onSent called when the socket no longer needs these bytes, nor earlier ones
   * @returns false if the caller should wait for the event `drain`
   */
  write(bytes: Uint8Array, onSent?: () => void): boolean;
  end(): unknown;
}

/** The socket is paused when this much has arrived that nobody has asked for. */
const UNREAD_BYTES_MAX = 64 * KIB;

/** Reads a socket in pieces of a given size. It allocates nothing for bytes that have not arrived. */
export class SocketInput {
  readonly #socket: KafkaSocket;
  readonly #chunks: Uint8Array[] = [];
  readonly #wakeup = new Wakeup();
  #byteCount = 0;
  #wantedBytes = 0;
  #isPaused = false;
  #isEnded = false;

  constructor(socket: KafkaSocket) {
    this.#socket = socket;
    socket.on("data", (chunk) => this.#add(chunk));
    socket.resume();
  }

  /** No more bytes are accepted. Those that have arrived can still be read, unless `discards` is set. */
  end(discards: boolean): void {
    this.#isEnded = true;
    if (discards) {
      this.#chunks.length = 0;
      this.#byteCount = 0;
    }
    this.#updateFlow();
    this.#wakeup.wake();
  }

  /**
   * Returns the next `count` bytes; undefined if the input ends before them. Only one read may be in progress.
   * @param onProgress gets the bytes that have arrived already, even if none have, and then the size of each part
   * @param allocate provides the memory, if the bytes have arrived in several chunks
   */
  async read(
    count: number,
    onProgress?: (bytes: number) => void,
    allocate?: Allocate,
  ): Promise<Buffer | undefined> {
    this.#wantedBytes = count;
    this.#updateFlow();
    for (let reported = 0; ; await this.#wakeup.wait()) {
      const arrived = Math.min(this.#byteCount, count);
      if (arrived >= reported) onProgress?.(arrived - reported);
      reported = arrived;
      if (this.#byteCount >= count) return this.#take(count, allocate);
      if (this.#isEnded) return undefined;
    }
  }

  #add(chunk: Uint8Array): void {
    if (this.#isEnded) return;
    const last = this.#chunks.at(-1);
    // An object for each of many tiny chunks would take far more memory than the budgets count.
    if (last !== undefined && last.length + chunk.length <= KIB)
      this.#chunks[this.#chunks.length - 1] = Buffer.concat([last, chunk]);
    else this.#chunks.push(chunk);
    this.#byteCount += chunk.length;
    this.#updateFlow();
    this.#wakeup.wake();
  }

  #take(count: number, allocate: Allocate | undefined): Buffer {
    const parts: Uint8Array[] = [];
    let usedCount = 0;
    for (let left = count; left > 0; usedCount += 1) {
      const chunk = this.#chunks[usedCount] as Uint8Array;
      if (chunk.length > left) {
        parts.push(chunk.subarray(0, left));
        this.#chunks[usedCount] = chunk.subarray(left);
        break;
      }
      parts.push(chunk);
      left -= chunk.length;
    }
    this.#chunks.splice(0, usedCount);
    this.#byteCount -= count;
    this.#wantedBytes = 0;
    this.#updateFlow();
    const { buffer, byteOffset } =
      parts.length === 1 ? (parts[0] as Uint8Array) : join(parts, count, allocate);
    return Buffer.from(buffer, byteOffset, count);
  }

  /** The socket is read a little ahead, so that the end of the connection is noticed while a request waits. */
  #updateFlow(): void {
    const isFull = !this.#isEnded && this.#byteCount >= this.#wantedBytes + UNREAD_BYTES_MAX;
    if (isFull === this.#isPaused) return;
    this.#isPaused = isFull;
    if (isFull) this.#socket.pause();
    else this.#socket.resume();
  }
}

function join(parts: readonly Uint8Array[], count: number, allocate?: Allocate): Uint8Array {
  const whole = allocate?.(count) ?? Buffer.allocUnsafe(count);
  let at = 0;
  for (const part of parts) {
    whole.set(part, at);
    at += part.length;
  }
  return whole;
}
