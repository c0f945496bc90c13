import type { Budget } from "../../base/budget.ts";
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

/** All messages wait in one queue, in the order of their arrival. */
const OWNER = "messages";

/**
 * Room for one large message, from before it is read until it has been processed. A call reserves the announced size of
 * the message, and its client is held back by flow control until the reservation is granted.
 */
export class Reservation {
  readonly bytes: number;
  isGranted = false;
  /** Called before the room is taken away from a message that arrives too slowly. */
  onLost: (() => void) | undefined;
  readonly #sender: Sender;
  readonly #clock: Clock;
  #onReleased: (() => void) | undefined = () => {};
  #cancelTimer = () => {};

  constructor(bytes: number, sender: Sender, clock: Clock) {
    this.bytes = bytes;
    this.#sender = sender;
    this.#clock = clock;
  }

  /** @param onGranted called later if the reservation has had to wait; not called if it is granted at once */
  claim(budget: Budget, onGranted: () => void): void {
    if (budget.tryTake(OWNER, this.bytes)) {
      this.#grant(budget);
      return;
    }
    const grant = () => {
      this.#grant(budget);
      onGranted();
    };
    this.#onReleased = budget.enqueue(OWNER, { bytes: this.bytes, grant });
  }

  /** The budget counts its bytes: it has been granted, and not released. */
  get isHeld(): boolean {
    return this.isGranted && this.#onReleased !== undefined;
  }

  get isReleased(): boolean {
    return this.#onReleased === undefined;
  }

  #grant(budget: Budget): void {
    this.#onReleased = () => budget.release(OWNER, this.bytes);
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
