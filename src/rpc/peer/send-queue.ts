import { EMPTY_BYTES } from "../../base/bytes.ts";
import { atEndOfTurn } from "../../platform/runtime.ts";
import type { RaftEnvelope } from "../../raft/state-machine.ts";
import type { PeerLimits } from "./identity.ts";
import { encodeRequest, type Outgoing, toOutgoing } from "./messages.ts";

/** Writes to a stream. `onSent` is called when these bytes and all before them are no longer needed, or never. */
type Write = (bytes: Uint8Array, onSent?: () => void) => void;

/**
 * Messages that wait for a peer, in order. Those of one turn of the event loop are sent in one request, when the
 * stream is open and the peer has acknowledged enough. So the memory for a peer that reads nothing is limited,
 * however much the runtime buffers.
 *
 * It holds the pooled buffers of payloads until they are sent. Those of dropped messages are never released.
 */
export class SendQueue {
  readonly #queueBytesMax: number;
  readonly #windowBytes: number;
  readonly #limits: Pick<PeerLimits, "requestBytesTarget" | "requestMessagesMax">;
  #waiting: Outgoing[] = [];
  #waitingBytes = 0;
  #sentBytes = 0;
  #receivedBytes = 0;
  #write: Write | undefined;
  #isDue = false;
  #room: PromiseWithResolvers<void> | undefined;

  /**
   * @param queueBytesMax bytes that may wait. While no more than half of them do, one message may be larger
   * @param windowBytes another message is sent while fewer bytes are unacknowledged. Larger than the bytes after
   *   which a receiver acknowledges
   */
  constructor(
    queueBytesMax: number,
    windowBytes: number,
    limits: Pick<PeerLimits, "requestBytesTarget" | "requestMessagesMax">,
  ) {
    this.#queueBytesMax = queueBytesMax;
    this.#windowBytes = windowBytes;
    this.#limits = limits;
  }

  /** @returns false when too much waits */
  add(envelope: RaftEnvelope): boolean {
    const message = toOutgoing(envelope);
    const bytes = this.#waitingBytes + message.sizedBytes;
    if (bytes > this.#queueBytesMax && !this.#hasRoom) return false;
    for (const buffer of message.buffers) buffer.retain();
    this.#waiting.push(message);
    this.#waitingBytes = bytes;
    if (this.#write !== undefined && !this.#isDue) {
      this.#isDue = true;
      atEndOfTurn(this.#onTurn);
    }
    return true;
  }

  /** Undefined: the next message is accepted, whatever its size. Otherwise resolves when it is. */
  whenRoom(): Promise<void> | undefined {
    if (this.#hasRoom) return undefined;
    this.#room ??= Promise.withResolvers<void>();
    return this.#room.promise;
  }

  /** Begins to send with `write`: a request with the fields of `greeting`, and then the waiting messages. */
  open(write: Write, greeting: Uint8Array): void {
    this.#write = write;
    this.#sentBytes = 0;
    this.#receivedBytes = 0;
    this.#send(greeting, []);
    this.#flush();
  }

  /** Sends a ping: a request with only the fields of `head`. */
  ping(head: Uint8Array): void {
    this.#send(head, []);
  }

  /** Call it when the peer acknowledges a number of bytes. @returns false when fewer were sent */
  received(byteCount: number): boolean {
    if (byteCount < this.#receivedBytes || byteCount > this.#sentBytes) return false;
    this.#receivedBytes = byteCount;
    this.#flush();
    return true;
  }

  /** Drops the waiting messages, and sends nothing until it is opened again. */
  close(): void {
    this.#write = undefined;
    this.#waiting = [];
    this.#waitingBytes = 0;
    this.#tellRoom();
  }

  get #hasRoom(): boolean {
    return this.#waitingBytes <= this.#queueBytesMax / 2;
  }

  #tellRoom(): void {
    if (this.#room === undefined || !this.#hasRoom) return;
    this.#room.resolve();
    this.#room = undefined;
  }

  readonly #onTurn = (): void => {
    this.#isDue = false;
    this.#flush();
  };

  #flush(): void {
    while (this.#write !== undefined && this.#waiting.length > 0) {
      const messages = this.#waiting.splice(0, this.#countOfNext());
      if (messages.length === 0) break;
      this.#send(EMPTY_BYTES, messages);
    }
    this.#tellRoom();
  }

  /** Number of waiting messages in the next request; 0: they have to wait. */
  #countOfNext(): number {
    const { requestBytesTarget, requestMessagesMax } = this.#limits;
    const inFlight = this.#sentBytes - this.#receivedBytes;
    const countMax = Math.min(this.#waiting.length, requestMessagesMax);
    let bytes = 0;
    let count = 0;
    for (; count < countMax; count += 1) {
      const next = bytes + (this.#waiting[count]?.sizedBytes ?? 0);
      if (bytes > 0 && next > requestBytesTarget) break;
      if (inFlight + bytes >= this.#windowBytes) break;
      bytes = next;
    }
    this.#waitingBytes -= bytes;
    return count;
  }

  #send(head: Uint8Array, messages: readonly Outgoing[]): void {
    const pieces = encodeRequest(head, messages);
    const isHolding = messages.some(({ buffers }) => buffers.length > 0);
    let leftCount = pieces.length;
    for (const piece of pieces) {
      leftCount -= 1;
      this.#sentBytes += piece.length;
      this.#write?.(piece, isHolding && leftCount === 0 ? () => release(messages) : undefined);
    }
  }
}

function release(messages: readonly Outgoing[]): void {
  for (const { buffers } of messages) for (const buffer of buffers) buffer.release();
}
