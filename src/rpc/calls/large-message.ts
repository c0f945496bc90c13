import type { PooledBuffer } from "../../base/buffer-pool.ts";
import type { Gathering } from "../../base/gathered-bytes.ts";
import type { Reservation } from "../../service/admission/intake.ts";
import type { Call, ClaimedMessage } from "./call.ts";
import { ENVELOPE_HEADER_BYTES } from "./envelope.ts";

/** A message gets its whole buffer when this part of it has arrived, so an announcement alone allocates nothing. */
const ARRIVED_PART_MIN = 1 / 16;

/**
 * The memory of one large request message: its reservation in the intake, and the pooled buffer in which it is gathered.
 *
 * Invariant: the budgets count the whole buffer. The reservation covers the announced size, and the budget for requests
 * covers what the buffer has beyond that. A message that loses its reservation while it is incomplete loses the buffer
 * too, and keeps only the bytes that have arrived.
 */
export class LargeMessage {
  readonly #call: Call;
  readonly #reservation: Reservation;
  readonly #gathering: Gathering;
  #buffer: PooledBuffer | undefined;
  #hasAllocated = false;
  /** The bytes of the buffer beyond the announced size, while the budget for requests counts them. */
  #surplusBytes = 0;

  constructor(call: Call, reservation: Reservation, gathering: Gathering) {
    this.#call = call;
    this.#reservation = reservation;
    this.#gathering = gathering;
    reservation.onLost = () => this.#vacate();
  }

  get isGranted(): boolean {
    return this.#reservation.isGranted;
  }

  /** Call it before a further piece is gathered. Moves the message to a buffer of its full size as soon as it may. */
  makeRoom(pieceBytes: number): void {
    if (this.#hasAllocated || !this.#reservation.isHeld) return;
    const { gathered, wholeBytes } = this.#gathering;
    const reservedBytes = this.#reservation.bytes;
    if (wholeBytes < reservedBytes || wholeBytes > reservedBytes + ENVELOPE_HEADER_BYTES) return;
    if (gathered.length + pieceBytes < wholeBytes * ARRIVED_PART_MIN) return;
    // A message that comes in one piece is not gathered.
    if (gathered.length === 0 && pieceBytes >= wholeBytes) return;
    this.#hasAllocated = true;
    const { buffers } = this.#call.server;
    const capacity = buffers.capacityFor(wholeBytes);
    if (capacity === undefined) return;
    this.#surplusBytes = capacity - reservedBytes;
    // The rest of the message must fit as well. Otherwise the surplus would cause its refusal.
    const restBytes = wholeBytes - gathered.length;
    const isCounted = this.#call.received(this.#surplusBytes + restBytes) === undefined;
    this.#call.releaseBody(restBytes);
    this.#buffer = isCounted ? buffers.take(wholeBytes) : undefined;
    if (this.#buffer === undefined) this.#releaseSurplus();
    else gathered.moveTo(this.#buffer.bytes);
  }

  /** The message is complete. */
  arrived(): void {
    this.#reservation.arrived();
  }

  /** Passes the buffer to the caller, if `message` is in it. */
  claim(message: Uint8Array): ClaimedMessage | undefined {
    const buffer = this.#buffer;
    if (buffer === undefined || buffer.bytes.buffer !== message.buffer) return undefined;
    this.#buffer = undefined;
    return { message, buffer };
  }

  /** Gives the room in the budgets back. A complete message stays valid. May be called again. */
  release(): void {
    this.#vacate();
    this.#releaseSurplus();
    this.#reservation.release();
  }

  /** Frees the buffer if the message is incomplete, because nobody else has seen it then. */
  #vacate(): void {
    const buffer = this.#buffer;
    if (buffer === undefined || !this.#gathering.gathered.moveOutOf(buffer.bytes)) return;
    this.#buffer = undefined;
    buffer.release();
    this.#releaseSurplus();
  }

  #releaseSurplus(): void {
    this.#call.releaseBody(this.#surplusBytes);
    this.#surplusBytes = 0;
  }
}
