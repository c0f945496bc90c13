import type { Allocate } from "../base/buffer-pool.ts";
import { elementAt } from "../base/errors.ts";
import { KIB } from "../base/units.ts";
import { Wakeup } from "../base/wakeup.ts";
import { countAllocation } from "../platform/allocations.ts";
import { freeChunk, isFreeable } from "../platform/socket-chunks.ts";
import { SMALL_HOLD_BYTES } from "../service/limits.ts";
import type { Connection } from "../service/origin.ts";

/** The part of a TCP or TLS socket that the front end uses. */
export interface KafkaSocket extends Connection {
  readonly localAddress?: string | undefined;
  readonly destroyed: boolean;
  /** The bytes that were written, and that the kernel has not taken yet. */
  readonly writableLength: number;
  /** A paused socket still reads about this much into its own buffer, without an event. */
  readonly readableHighWaterMark?: number;
  on(event: "data", listener: (chunk: Uint8Array) => void): unknown;
  on(event: "end" | "close", listener: () => void): unknown;
  /** Calls `serve` together with what other sockets have delivered (`http/arrivals.ts`). Absent: a chunk is served at once. */
  addArrival?(serve: () => void, bytes: number): void;
  pause(): unknown;
  resume(): unknown;
  /** @param onSent called when the socket no longer needs these bytes, nor earlier ones, or when it has failed */
  write(bytes: Uint8Array, onSent?: (error?: Error | null) => void): unknown;
  end(): unknown;
}

/** The server's end of a connection. */
export interface AcceptedSocket extends KafkaSocket {
  /** Destroys the socket with a TCP reset, unless its orderly shutdown has begun. */
  reset(): void;
}

/**
 * Writes parts in order, and holds back the rest while the socket has more than `SMALL_HOLD_BYTES` queued. Bun would copy
 * all queued parts into new memory. Nothing else may be written to the socket meanwhile.
 * @param onSent called once, unless there are no parts
 */
export function writeParts(
  socket: Pick<KafkaSocket, "write" | "writableLength">,
  parts: readonly Uint8Array[],
  onSent: (error?: Error | null) => void,
): void {
  let [writtenCount, sentCount] = [0, 0];
  let failure: Error | null | undefined;
  const writeSome = () => {
    do socket.write(elementAt(parts, writtenCount++), onPartSent);
    while (writtenCount < parts.length && !failure && socket.writableLength <= SMALL_HOLD_BYTES);
  };
  const onPartSent = (error?: Error | null) => {
    failure ??= error;
    sentCount += 1;
    if (sentCount < writtenCount) return;
    if (failure || sentCount === parts.length) onSent(failure);
    else writeSome();
  };
  if (parts.length > 0) writeSome();
}

/** The socket is paused when this much has arrived that nobody has asked for. */
const UNREAD_BYTES_MAX = 16 * KIB;

interface ReadOptions {
  /** Gets the bytes that have arrived already, even if none have, and then the size of each part. */
  readonly onProgress?: (bytes: number) => void;
  /** Called when all bytes have arrived. If it provides memory, they are copied there. */
  readonly allocate?: Allocate | undefined;
}

/**
 * Reads a socket in pieces of a given size. It allocates nothing for bytes that have not arrived. Only one of its
 * asynchronous methods may be in progress.
 */
export class SocketInput {
  readonly #socket: KafkaSocket;
  readonly #onQueued: ((bytes: number) => void) | undefined;
  readonly #chunks: Uint8Array[] = [];
  /** The buffers of the chunks that are freed when they have been read. No read returns a view of them. */
  readonly #freeable = new WeakSet<ArrayBufferLike>();
  readonly #wakeup = new Wakeup();
  #byteCount = 0;
  /** The bytes that were taken from the first chunk. Its rest keeps them in memory. */
  #takenBytes = 0;
  #wantedBytes = 0;
  /** The bytes that the current read has passed to its `onProgress`. */
  #reportedBytes = 0;
  #isPaused = false;
  #isEnded = false;

  /** @param onQueued gets the memory that is held for later reads, whenever it may have changed */
  constructor(socket: KafkaSocket, onQueued?: (bytes: number) => void) {
    this.#socket = socket;
    this.#onQueued = onQueued;
    socket.on("data", (chunk) => {
      if (socket.addArrival === undefined) this.#add(chunk);
      else socket.addArrival(() => this.#add(chunk), chunk.length);
    });
    socket.resume();
  }

  /** The bytes that can be read without waiting. */
  get byteCount(): number {
    return this.#byteCount;
  }

  /** No more bytes are accepted. Those that have arrived can still be read, unless `discards` is set. */
  end(discards: boolean): void {
    this.#isEnded = true;
    if (discards) this.drop(this.#byteCount);
    this.#updateFlow();
    this.#wakeup.wake();
  }

  /** Returns the next `count` bytes; undefined if the input ends before them. */
  async read(count: number, options?: ReadOptions): Promise<Buffer | undefined> {
    if (!(await this.whenArrived(count, options?.onProgress))) return undefined;
    if (this.#byteCount < count) return undefined;
    const target = options?.allocate?.(count);
    let bytes = target === undefined ? this.#view(count) : undefined;
    if (bytes === undefined || this.#freeable.has(bytes.buffer)) bytes = this.#copy(count, target);
    this.drop(count);
    return bytes;
  }

  /** @returns false if the input ends before `count` bytes have arrived */
  async whenArrived(count: number, onProgress?: (bytes: number) => void): Promise<boolean> {
    this.#wantedBytes = count;
    for (; ; await this.#wakeup.wait()) {
      const addedBytes = Math.min(this.#byteCount, count) - this.#reportedBytes;
      if (onProgress !== undefined && addedBytes >= 0) {
        this.#reportedBytes += addedBytes;
        onProgress(addedBytes);
      }
      this.#updateFlow();
      if (this.#byteCount >= count) return true;
      if (this.#isEnded) return false;
    }
  }

  /** Returns the next `count` bytes, which must have arrived, and leaves them in the input. They are valid while they are there. */
  peek(count: number): Buffer {
    return this.#view(count) ?? this.#copy(count, undefined);
  }

  /** Removes the next `count` bytes, which must have arrived. */
  drop(count: number): void {
    let droppedCount = 0;
    for (let left = count; left > 0; droppedCount += 1) {
      const chunk = this.#chunks[droppedCount] as Uint8Array;
      if (chunk.length > left) {
        this.#chunks[droppedCount] = chunk.subarray(left);
        this.#takenBytes += left;
        break;
      }
      this.#takenBytes = 0;
      left -= chunk.length;
      if (this.#freeable.delete(chunk.buffer)) freeChunk(chunk);
    }
    if (droppedCount > 0) this.#chunks.splice(0, droppedCount);
    this.#byteCount -= count;
    this.#wantedBytes = 0;
    this.#reportedBytes = 0;
    this.#updateFlow();
  }

  #add(chunk: Uint8Array): void {
    countAllocation(chunk.length);
    if (this.#isEnded) return;
    if (isFreeable(this.#socket, chunk)) this.#freeable.add(chunk.buffer);
    const last = this.#chunks.at(-1);
    // An object for each of many tiny chunks would take far more memory than the budgets count.
    if (last !== undefined && last.length + chunk.length <= KIB)
      this.#chunks[this.#chunks.length - 1] = Buffer.concat([last, chunk]);
    else this.#chunks.push(chunk);
    this.#byteCount += chunk.length;
    this.#updateFlow();
    this.#wakeup.wake();
  }

  /** The first `count` bytes, if they are in one chunk. */
  #view(count: number): Buffer | undefined {
    const [first] = this.#chunks;
    if (first === undefined || first.length < count) return undefined;
    return Buffer.from(first.buffer, first.byteOffset, count);
  }

  #copy(count: number, target: Uint8Array | undefined): Buffer {
    if (target === undefined) countAllocation(count);
    const whole = target ?? Buffer.allocUnsafe(count);
    let at = 0;
    for (const chunk of this.#chunks) {
      if (at === count) break;
      const part = chunk.length > count - at ? chunk.subarray(0, count - at) : chunk;
      whole.set(part, at);
      at += part.length;
    }
    return Buffer.from(whole.buffer, whole.byteOffset, count);
  }

  /** The socket is read a little ahead, so that the end of the connection is noticed while a request waits. */
  #updateFlow(): void {
    const isFull = !this.#isEnded && this.#byteCount >= this.#wantedBytes + UNREAD_BYTES_MAX;
    if (isFull !== this.#isPaused) {
      this.#isPaused = isFull;
      if (isFull) this.#socket.pause();
      else this.#socket.resume();
    }
    const bufferedBytes = isFull ? (this.#socket.readableHighWaterMark ?? 0) : 0;
    this.#onQueued?.(bufferedBytes + this.#byteCount + this.#takenBytes - this.#reportedBytes);
  }
}
