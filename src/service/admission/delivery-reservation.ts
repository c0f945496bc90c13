import type { ResponseMemory } from "../../topics/delivery/calls.ts";
import { type RequestContext, SMALL_RESPONSE_BYTES } from "../context.ts";

/**
 * The part of a request's share of the memory for responses that one delivery may fill. It begins with an estimate for
 * which the request has waited, and grows to the real size of the records as far as the budget has room.
 */
export class DeliveryReservation implements ResponseMemory {
  /** Records have been measured against it since the last {@link release}. */
  isUsed = false;
  /** The budget had no room for a record. */
  wasRefused = false;
  readonly #context: Pick<RequestContext, "responseShare">;
  #bytes: number;

  /** @param bytes what the share already holds for this delivery */
  constructor(context: Pick<RequestContext, "responseShare">, bytes: number) {
    this.#context = context;
    this.#bytes = bytes;
  }

  reserve(bytes: number): boolean {
    this.isUsed = true;
    if (bytes <= this.#bytes || bytes <= SMALL_RESPONSE_BYTES) return true;
    const share = this.#context.responseShare;
    if (share === undefined) return true;
    const { heldBytes, spareBytes } = share;
    const missingBytes = bytes - this.#bytes;
    if (missingBytes > spareBytes) {
      this.wasRefused = true;
      return false;
    }
    // It grows in steps, so that most records need only the first comparison.
    const addedBytes = Math.max(missingBytes, Math.floor(Math.min(bytes, spareBytes) / 4));
    share.hold(heldBytes + addedBytes);
    this.#bytes += addedBytes;
    return true;
  }

  release(keptBytes = 0): void {
    const bytes = Math.max(0, this.#bytes - keptBytes);
    const share = bytes > 0 ? this.#context.responseShare : undefined;
    share?.hold(Math.max(0, share.heldBytes - bytes));
    this.#bytes -= bytes;
    this.isUsed = keptBytes > 0;
  }
}
