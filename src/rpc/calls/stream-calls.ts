import { ProglogError } from "../../base/errors.ts";
import type { BodyReader } from "../../http/stream.ts";
import { MESSAGE_COST_BYTES, withSlack } from "../../service/limits.ts";
import { silentError } from "../../service/request-errors.ts";
import { unreadableError } from "../fields.ts";
import type { DuplexMethod, DuplexReceiver, Messages, ServedBidiStreaming } from "../method.ts";
import type { ClaimedMessage } from "./call.ts";
import { FastCall, StreamOutput, sendAll } from "./fast-call.ts";
import { LargeMessage } from "./large-message.ts";
import { isConnectGoOverHttp1 } from "./protocol.ts";

/** Messages that may wait for the handler, by their cost; then the connection waits. */
const WAITING_BYTES_MAX = 256 * 1024;

/**
 * A call that sends a stream and gets one. Its messages are its own items: each is what came since the last
 * one was asked for, and counts as dealt with when the next one is. Between messages the client may be silent
 * for ever, inside of one it may not.
 */
export class BidiCall
  extends FastCall<ServedBidiStreaming>
  implements BodyReader, AsyncIterableIterator<Messages>
{
  readonly #reader = this.makeReader(this.route.size.binary);
  #waiting: Uint8Array[] = [];
  /** What was counted and not given out; what the reader holds of the next message is in it. */
  #waitingBytes = 0;
  /** The same of the item that was given out last. */
  #givenBytes = 0;
  /** Of the large message that is being read, of those that wait, and of those that were given out last. */
  #reading: LargeMessage | undefined;
  #reserved: LargeMessage[] = [];
  #givenReserved: LargeMessage[] = [];
  #isPaused = false;
  #isWhole = false;
  #error: ProglogError | undefined;
  #wake: (() => void) | undefined;

  protected start(): void {
    if (this.route.desc.methodKind === "bidi_streaming" && isConnectGoOverHttp1(this.stream)) {
      const message = `Cannot call ${this.method}: connect-go requires HTTP/2 for bidirectional streams`;
      this.fail(new ProglogError("UNIMPLEMENTED", message));
      return;
    }
    this.output = new StreamOutput(this);
    this.stream.read(this);
    this.whenAborted(() => {
      this.#waiting = [];
      if (this.reason !== undefined) this.#failInput(this.reason);
    });
    this.whenOver(() => {
      this.#reading?.release();
      releaseAll(this.#reserved);
      releaseAll(this.#givenReserved);
    });
    this.isServed = true;
    void this.#serve(this.output);
  }

  async #serve(output: StreamOutput): Promise<void> {
    try {
      await sendAll(output, await this.route.method.serve(this, this));
      this.conclude();
    } catch (thrown) {
      this.fail(thrown);
    }
  }

  // The messages of the request.

  [Symbol.asyncIterator](): this {
    return this;
  }

  async next(): Promise<IteratorResult<Messages, undefined>> {
    this.releaseBody(this.#givenBytes);
    this.#givenBytes = 0;
    releaseAll(this.#givenReserved);
    if (this.#waiting.length === 0 && !this.#isWhole && this.#error === undefined) {
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
    if (this.#waiting.length > 0) return { done: false, value: this.#give() };
    if (this.#error !== undefined) throw this.#error;
    return { done: true, value: undefined };
  }

  async return(): Promise<IteratorResult<Messages, undefined>> {
    this.#stopInput();
    return { done: true, value: undefined };
  }

  override claim(message: Uint8Array): ClaimedMessage | undefined {
    for (const large of this.#givenReserved) {
      const claimed = large.claim(message);
      if (claimed !== undefined) return claimed;
    }
    return super.claim(message);
  }

  #give(): Messages {
    const messages = this.#waiting;
    const { restBytes } = this.#reader;
    this.#givenBytes = this.#waitingBytes - restBytes;
    this.#waiting = [];
    this.#waitingBytes = restBytes;
    this.#givenReserved = this.#reserved;
    this.#reserved = [];
    if (this.#isPaused) {
      this.#isPaused = false;
      this.#resume();
    }
    return messages;
  }

  /** Neither the handler nor the intake holds the stream back. */
  get #isFlowing(): boolean {
    return !this.#isPaused && this.#reading?.isGranted !== false;
  }

  #resume(): void {
    if (this.#isFlowing) this.stream.resume();
    this.#watchSilence();
  }

  /** @param hasCompleted the last piece has completed a message */
  #reserveNext(hasCompleted: boolean): void {
    if (hasCompleted && this.#reading !== undefined) {
      this.#reading.arrived();
      this.#reserved.push(this.#reading);
      this.#reading = undefined;
    }
    if (this.#reading !== undefined) return;
    const reservation = this.reserveMessage(this.#reader.announcedBytes, () => this.#resume());
    this.#reading = reservation && new LargeMessage(this, reservation, this.#reader);
  }

  get hasCopied(): boolean {
    return this.#reader.hasCopied;
  }

  onData(chunk: Uint8Array): void {
    const before = this.#waiting.length;
    this.#reading?.makeRoom(chunk.length);
    const unreadable = this.#reader.read(chunk, this.#waiting);
    const cost = chunk.length + MESSAGE_COST_BYTES * (this.#waiting.length - before);
    this.#waitingBytes += cost;
    const error = this.received(cost) ?? unreadable;
    if (error !== undefined) {
      this.#failInput(error);
      return;
    }
    this.#reserveNext(this.#waiting.length > before);
    if (this.#waiting.length > 0) this.#tell();
    if (this.#waitingBytes >= WAITING_BYTES_MAX && this.#waiting.length > 0) {
      this.#isPaused = true;
      this.stream.pause();
    }
    this.#watchSilence();
  }

  onEnd(): void {
    if (this.#isWhole) return;
    if (this.#reader.restBytes > 0) {
      this.#failInput(unreadableError("protocol error: incomplete envelope"));
    } else {
      this.#isWhole = true;
      this.#tell();
    }
  }

  protected override onSilence(): void {
    this.#failInput(silentError(this.server.limits.bodyTimeoutMs));
  }

  /** Nothing more is read when the response has ended; what still comes is the connection's to drop. */
  protected override onEnding(): void {
    this.#stopInput();
  }

  #stopInput(): void {
    this.#isWhole = true;
    this.#waiting = [];
    this.#leaveInput();
  }

  /** Ends the messages with `error`, behind those that came whole. */
  #failInput(error: ProglogError): void {
    this.#error ??= error;
    this.#leaveInput();
  }

  /** What has begun of a message is of no use any more. */
  #leaveInput(): void {
    const { restBytes } = this.#reader;
    this.#reading?.release();
    this.#reader.drop();
    this.#reading = undefined;
    this.#waitingBytes -= restBytes;
    this.releaseBody(restBytes);
    this.stream.read(undefined);
    this.#isPaused = false;
    this.#watchSilence();
    this.#tell();
  }

  /** A message that has begun must continue in time, unless the stream is paused here. */
  #watchSilence(): void {
    if (this.#reader.restBytes > 0 && this.#isFlowing) this.awaitBody();
    else if (this.dueMs < this.giveUpMs) this.leaveBody();
  }

  #tell(): void {
    this.#wake?.();
    this.#wake = undefined;
  }
}

function releaseAll(messages: LargeMessage[]): void {
  for (const message of messages.splice(0)) message.release();
}

/** A call on which both sides send: see {@link DuplexMethod}. */
export class DuplexCall extends FastCall<DuplexMethod> implements BodyReader {
  readonly #reader = this.makeReader(withSlack(this.route.method.messageBytesMax));
  #receiver: DuplexReceiver | undefined;
  #isReading = false;

  protected start(): void {
    this.output = new StreamOutput(this);
    this.whenOver(() => {
      this.#isReading = false;
      this.#receiver?.closed();
      this.#receiver = undefined;
    });
    try {
      this.#receiver = this.route.method.open(this.output, this);
    } catch (thrown) {
      this.fail(thrown);
      return;
    }
    this.#isReading = true;
    this.#reader.pool = this.server.buffers;
    this.stream.read(this);
    this.whenAborted(() => this.fail(this.reason));
  }

  get hasCopied(): boolean {
    return this.#reader.hasCopied;
  }

  onData(bytes: Uint8Array): void {
    if (!this.#isReading) return;
    this.#reader.isTrusted = this.#receiver?.isTrusted === true;
    // There are few such streams, and replication must not wait for their windows, so they get the widest.
    if (this.#reader.isTrusted) this.stream.widen?.(Number.POSITIVE_INFINITY);
    const messages: Uint8Array[] = [];
    const error = this.#reader.read(bytes, messages);
    try {
      const buffer = this.#reader.takeBuffer();
      this.#receiver?.receive(messages, bytes.length, buffer);
      buffer?.release();
    } catch (thrown) {
      this.fail(thrown);
      return;
    }
    if (error !== undefined) this.fail(error);
    else if (this.#reader.restBytes > 0 && this.#isReading) this.awaitBody();
    else if (this.dueMs < this.giveUpMs) this.leaveBody();
  }

  onEnd(): void {
    if (!this.#isReading) return;
    if (this.#reader.restBytes > 0) {
      this.fail(unreadableError("protocol error: incomplete envelope"));
    } else {
      this.conclude();
    }
  }

  /** A message that has begun does not go on. */
  protected override onSilence(): void {
    this.fail(silentError(this.server.limits.bodyTimeoutMs));
  }

  protected override onEnding(): void {
    this.#isReading = false;
    if (this.dueMs < this.giveUpMs) this.leaveBody();
  }
}
