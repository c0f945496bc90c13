import type { Abortable } from "../../base/abortable.ts";
import { assert, type ProglogError, withOutcome } from "../../base/errors.ts";
import { pauseUnlessAborted } from "../../base/pause.ts";
import type { ServerContext } from "../context.ts";
import { LARGE_MESSAGE_BYTES } from "./intake.ts";

/** Batches that grow much wait while this part of the budget for requests is growth, as large requests wait for the intake. */
const GROWN_BYTES_PART = 1 / 8;

/** How often a batch that waits for memory checks the budget. */
const ROOM_CHECK_MS = 20;

interface GrowingRequest extends Abortable {
  readonly server: Pick<ServerContext, "clock" | "limits">;
  /** Counts memory in the budget for requests, or releases it if `bytes` is negative. @returns RATE_LIMITED if it is too much */
  hold(bytes: number): ProglogError | undefined;
}

/** Bounds the memory by which the batches of all requests in flight have grown through decompression and conversion. */
export class GrowthBudget {
  #bytes = 0;

  /** @returns false if there is no room. Then nothing is counted */
  tryTake(request: GrowingRequest, bytes: number): boolean {
    const bytesMax = GROWN_BYTES_PART * request.server.limits.bodyBytesMax;
    if (bytes > LARGE_MESSAGE_BYTES && this.#bytes > bytesMax) return false;
    this.#bytes += bytes;
    if (request.hold(bytes) === undefined) return true;
    this.release(request, bytes);
    return false;
  }

  /**
   * Waits for room after {@link tryTake} has failed. It polls, because any request can free the budget for requests.
   * @throws the reason of the request, if it is aborted first
   */
  async takeLater(request: GrowingRequest, bytes: number): Promise<void> {
    do {
      await pauseUnlessAborted(request.server.clock, ROOM_CHECK_MS, request);
      if (request.reason !== undefined) throw withOutcome(request.reason, "none");
    } while (!this.tryTake(request, bytes));
  }

  release(request: GrowingRequest, bytes: number): void {
    assert(bytes <= this.#bytes, "More growth would be released than was counted");
    this.#bytes -= bytes;
    request.hold(-bytes);
  }
}
