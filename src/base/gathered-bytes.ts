import { EMPTY_BYTES } from "./bytes.ts";
import { KIB } from "./units.ts";

/** First size of the buffer: most messages that arrive in pieces are small. */
const ROOM_BYTES_MIN = 512;

/** A larger message may wait after its first piece. That piece gets no spare room, which no budget would count. */
const SMALL_BYTES_MAX = 64 * KIB;

/** A message that is arriving in pieces. */
export interface Gathering {
  readonly gathered: GatheredBytes;
  /** The length of {@link gathered} when the message is complete; 0 if that is not known. */
  readonly wholeBytes: number;
}

/**
 * Copies pieces together as they arrive. A piece by itself would cost some hundred bytes more than its length, and
 * may hold the memory of everything that was read with it: a client that sends single bytes would cost a hundred
 * times what is counted.
 */
export class GatheredBytes {
  #room: Uint8Array = EMPTY_BYTES;
  #length = 0;

  get length(): number {
    return this.#length;
  }

  /** A view of the bytes so far. */
  get bytes(): Uint8Array {
    return this.#room.subarray(0, this.#length);
  }

  /**
   * @param bytesMax expected length at most: the buffer does not get larger, unless `piece` needs it
   * @param isTrusted that length will be reached: the whole buffer is allocated at once
   */
  add(piece: Uint8Array, bytesMax: number, isTrusted = false): void {
    const length = this.#length + piece.length;
    if (length > this.#room.length) {
      const mayWait = this.#length === 0 && bytesMax > SMALL_BYTES_MAX;
      const grown = Math.min(Math.max(mayWait ? length : 2 * length, ROOM_BYTES_MIN), bytesMax);
      const wanted = isTrusted ? bytesMax : grown;
      this.moveTo(new Uint8Array(Math.max(length, wanted)));
    }
    this.#room.set(piece, this.#length);
    this.#length = length;
  }

  /** Continues in `room`, which must hold the bytes so far. Its other bytes may have any value, and are never exposed. */
  moveTo(room: Uint8Array): void {
    room.set(this.bytes);
    this.#room = room;
  }

  /** Continues in memory of its own if it is using `room`. @returns true if it was */
  moveOutOf(room: Uint8Array): boolean {
    if (this.#room !== room) return false;
    this.moveTo(new Uint8Array(this.#length));
    return true;
  }

  /** Returns the bytes, which belong to the caller from now on, and begins again. */
  take(): Uint8Array {
    const { bytes } = this;
    this.#room = EMPTY_BYTES;
    this.#length = 0;
    return bytes;
  }
}
