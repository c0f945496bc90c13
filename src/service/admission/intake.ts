import type { Clock } from "../../base/environment.ts";
import { KIB, MIB } from "../../base/units.ts";

/** Smaller messages are read at once. The budget for requests limits them. */
export const LARGE_MESSAGE_BYTES = 64 * KIB;

/** The size of a body for its reservation: as announced, or else a usual one as soon as the body has become large. */
export function expectedBytes(announcedBytes: number | undefined, receivedBytes: number): number {
  return announcedBytes ?? (receivedBytes > LARGE_MESSAGE_BYTES ? MIB : 0);
}

/** A client that needs longer to send a message loses its reservation, so that it does not delay the others. */
const SENDING_MS_MAX = 2_000;

/** It loses it earlier when its connection receives fewer than {@link PROGRESS_BYTES_MIN} in this time. */
const PROGRESS_MS = 250;
const PROGRESS_BYTES_MIN = 32 * KIB;

/** The connection on which a message arrives. */
interface Sender {
  readonly bytesRead: number;
}

/**
 * A call that needs longer to process a message loses its reservation too: its caller may be rate-limited, its topic
 * may have no quorum, or its client may not read the response. The budget for requests still counts the message.
 */
const PROCESSING_MS_MAX = 5_000;

/**
 * Back-pressure for large request messages. A call reserves the announced size of a message before it reads it, and
 * waits in order of arrival while there is no room. Its client is held back meanwhile by flow control.
 */
export class Intake {
  readonly bytesMax: number;
  readonly #clock: Clock;
  readonly #waiting = new Map<Reservation, () => void>();
  /** Bytes of the reservations that were granted. */
  bytes = 0;

  constructor(bytesMax: number, clock: Clock) {
    this.bytesMax = bytesMax;
    this.#clock = clock;
  }

  get hasWaiting(): boolean {
    return this.#waiting.size > 0;
  }

  /** @param onGranted called later when the reservation has had to wait; not called when it is granted at once */
  reserve(bytes: number, sender: Sender, onGranted: () => void): Reservation {
    const reservation = new Reservation(bytes, sender, this.#clock, () =>
      this.#release(reservation),
    );
    if (this.hasWaiting || !this.#tryGrant(reservation)) this.#waiting.set(reservation, onGranted);
    return reservation;
  }

  /** A single message may be larger than the limit. */
  #tryGrant(reservation: Reservation): boolean {
    if (this.bytes > 0 && this.bytes + reservation.bytes > this.bytesMax) return false;
    this.bytes += reservation.bytes;
    reservation.grant();
    return true;
  }

  #release(released: Reservation): void {
    if (!this.#waiting.delete(released)) this.bytes -= released.bytes;
    for (const [next, onGranted] of this.#waiting) {
      if (!this.#tryGrant(next)) return;
      this.#waiting.delete(next);
      onGranted();
    }
  }
}

/** Room for one message, from before it is read until it has been processed. */
export class Reservation {
  readonly bytes: number;
  isGranted = false;
  /** Called before the room is taken away from a message that arrives too slowly. */
  onLost: (() => void) | undefined;
  readonly #sender: Sender;
  readonly #clock: Clock;
  #onReleased: (() => void) | undefined;
  #cancelTimer = () => {};

  constructor(bytes: number, sender: Sender, clock: Clock, onReleased: () => void) {
    this.bytes = bytes;
    this.#sender = sender;
    this.#clock = clock;
    this.#onReleased = onReleased;
  }

  /** The intake counts its bytes: it has been granted, and not released. */
  get isHeld(): boolean {
    return this.isGranted && this.#onReleased !== undefined;
  }

  get isReleased(): boolean {
    return this.#onReleased === undefined;
  }

  /** Called by the intake. */
  grant(): void {
    this.isGranted = true;
    this.#watchSender(SENDING_MS_MAX);
  }

  /** The message is complete. */
  arrived(): void {
    if (!this.isGranted || this.#onReleased === undefined) return;
    this.#cancelTimer();
    this.#cancelTimer = this.#clock.schedule(PROCESSING_MS_MAX, () => this.release());
  }

  /** Gives the room back, or ends the wait for it. May be called again. */
  release(): void {
    const onReleased = this.#onReleased;
    this.#onReleased = undefined;
    this.#cancelTimer();
    onReleased?.();
  }

  #watchSender(remainingMs: number): void {
    const bytesBefore = this.#sender.bytesRead;
    this.#cancelTimer = this.#clock.schedule(PROGRESS_MS, () => {
      const hasProgress = this.#sender.bytesRead - bytesBefore >= PROGRESS_BYTES_MIN;
      if (hasProgress && remainingMs > PROGRESS_MS) {
        this.#watchSender(remainingMs - PROGRESS_MS);
        return;
      }
      this.onLost?.();
      this.release();
    });
  }
}
