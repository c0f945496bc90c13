import type { Allocate } from "../base/buffer-pool.ts";
import { isMalformed } from "../base/bytes.ts";
import { ProglogError } from "../base/errors.ts";
import { KIB } from "../base/units.ts";
import { LARGE_MESSAGE_BYTES, type Reservation } from "../service/admission/intake.ts";
import { SMALL_HOLD_BYTES } from "../service/limits.ts";
import type { KafkaCall } from "./call.ts";
import type { SocketInput } from "./socket.ts";
import { MessageReader, truncated } from "./wire/decode.ts";

/** The bytes in which {@link RequestBody.decode} looks for its fields, at first and at most. Two strings fit. */
const WINDOW_BYTES_FIRST = 512;
const WINDOW_BYTES_MAX = 128 * KIB;

/** A large body that is read whole is copied from its chunks, which can stay in memory until a full garbage collection. */
const LARGE_BODY_COPIES = 2;

/**
 * The part of one request that has not been read yet. It is read whole or in pieces, within the budgets of the service.
 * Its methods throw if the connection ends first, and only one of them may be in progress.
 */
export class RequestBody {
  readonly #input: SocketInput;
  readonly #call: KafkaCall;
  bytesLeft: number;

  constructor(input: SocketInput, call: KafkaCall, byteCount: number) {
    this.#input = input;
    this.#call = call;
    this.bytesLeft = byteCount;
  }

  /** Reads the rest, which counts in the budget for requests until the call is over, and against the caller's limit. */
  async readAll(): Promise<Buffer> {
    const call = this.#call;
    const count = this.bytesLeft;
    const reservation = await this.reserve(count);
    if (reservation !== undefined) call.whenOver(() => reservation.release());
    const bytes = await this.read(
      count,
      undefined,
      count > LARGE_MESSAGE_BYTES ? LARGE_BODY_COPIES : 1,
    );
    reservation?.arrived();
    call.meter?.use("bytes", count);
    // A request can wait for long, and a view would keep all of its chunk in memory.
    return bytes.buffer.byteLength > count + SMALL_HOLD_BYTES ? Buffer.from(bytes) : bytes;
  }

  /**
   * Waits until the intake has room for the next `count` bytes. The caller releases the reservation.
   * @throws the reason of the call, if it is aborted first
   */
  async reserve(count: number): Promise<Reservation | undefined> {
    const call = this.#call;
    let resume = () => {};
    const reservation = call.reserveMessage(count, () => resume());
    if (reservation?.isGranted !== false) return reservation;
    const { promise, resolve } = Promise.withResolvers<void>();
    resume = resolve;
    const leave = call.whenAborted(resolve);
    await promise;
    leave();
    if (call.reason === undefined) return reservation;
    reservation.release();
    throw call.reason;
  }

  /** Reads `count` bytes. They count in the budget for requests as they arrive, until `KafkaCall.hold` releases them. */
  async read(count: number, allocate?: Allocate, copies = 1): Promise<Buffer> {
    this.#claim(count);
    const call = this.#call;
    const onProgress = (bytes: number) => {
      const error = call.hold(copies * bytes);
      if (error !== undefined) call.disconnect(error);
      else call.noteProgress();
    };
    return await this.#receive(count, () => this.#input.read(count, { onProgress, allocate }));
  }

  /** Discards `count` bytes as they arrive. */
  async skip(count: number): Promise<void> {
    this.#claim(count);
    const input = this.#input;
    for (let left = count; left > 0;) {
      await this.#receive(1, () => input.whenArrived(1));
      const dropped = Math.min(left, input.byteCount);
      input.drop(dropped);
      left -= dropped;
    }
  }

  /**
   * Reads a few fields that are not lists or bytes.
   * @param read may be called again with more of the body
   * @throws MalformedBytesError
   */
  async decode<T>(read: (reader: MessageReader) => T): Promise<T> {
    const input = this.#input;
    for (let window = WINDOW_BYTES_FIRST; ; window *= 2) {
      const count = Math.min(window, this.bytesLeft);
      while (input.byteCount < count) await this.#receive(count, () => input.whenArrived(count));
      try {
        const reader = new MessageReader(input.peek(count), count);
        const value = read(reader);
        this.bytesLeft -= reader.position;
        input.drop(reader.position);
        return value;
      } catch (thrown) {
        if (!isMalformed(thrown) || count === this.bytesLeft || window >= WINDOW_BYTES_MAX)
          throw thrown;
      }
    }
  }

  /** @throws MalformedBytesError */
  #claim(count: number): void {
    if (count > this.bytesLeft) throw truncated();
    this.bytesLeft -= count;
  }

  async #receive<T>(count: number, wait: () => Promise<T | false | undefined>): Promise<T> {
    const call = this.#call;
    const hasArrived = this.#input.byteCount >= count;
    const found = await (hasArrived ? wait() : call.awaitClient(wait));
    if (found !== undefined && found !== false) return found;
    throw call.reason ?? new ProglogError("CANCELED", "The connection ended during a request");
  }
}
