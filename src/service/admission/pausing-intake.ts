import type { Budget } from "../../base/budget.ts";
import { ProglogError } from "../../base/errors.ts";
import { MIB } from "../../base/units.ts";
import type { RequestContext, RequestIntake } from "../context.ts";
import { BodyAccounts } from "./body-account.ts";
import { Reservation } from "./intake.ts";

/**
 * The waiting calls of one connection may queue this part of the budget, and of what the connection can hold: the
 * others must still be able to send.
 */
const CONNECTION_PART = 0.75;

/** The unread bytes that a connection of every front end can hold before it is closed. */
export const CONNECTION_QUEUE_BYTES_MAX = 64 * MIB;

/** The budget for the bytes that clients send while their calls wait for an intake. */
export function queueAccounts(budget: Budget): BodyAccounts {
  const bytes = CONNECTION_PART * Math.min(budget.bytesMax, CONNECTION_QUEUE_BYTES_MAX);
  return new BodyAccounts(budget, bytes / (budget.bytesMax - bytes));
}

/** Pauses calls while they wait for a {@link Reservation}, and limits what that costs. */
export class PausingIntake implements RequestIntake {
  readonly #budget: Budget;
  readonly #queued: BodyAccounts | undefined;

  /** @param queued undefined: the queued bytes of these calls are charged already */
  constructor(budget: Budget, queued: BodyAccounts | undefined) {
    this.#budget = budget;
    this.#queued = queued;
  }

  get hasWaiting(): boolean {
    return this.#budget.hasWaiting;
  }

  reserve(context: RequestContext, bytes: number, onGranted: () => void): Reservation {
    const { server, channel, origin } = context;
    let endWait = () => {};
    const reservation = new Reservation(bytes, origin.connection, server.clock);
    reservation.claim(this.#budget, () => {
      endWait();
      channel.widen?.(bytes);
      onGranted();
    });
    if (reservation.isGranted) {
      channel.widen?.(bytes);
      return reservation;
    }
    channel.pause();
    context.leaveBody();
    const waitMs = context.budgetWaitMs;
    const endings = [
      server.clock.schedule(waitMs, () => refuseBody(context, noRoom(bytes, waitMs))),
    ];
    if (this.#queued !== undefined) endings.push(chargeQueue(context, this.#queued));
    endWait = () => {
      for (const ending of endings.splice(0)) ending();
    };
    endings.push(
      context.whenAborted(() => {
        endWait();
        reservation.release();
      }),
    );
    return reservation;
  }
}

function noRoom(bytes: number, waitedMs: number): ProglogError {
  return new ProglogError(
    "RATE_LIMITED",
    `Cannot read a message of ${bytes} bytes: the memory budget for requests has been full for ${waitedMs} ms. Send less data at once, or raise --memory-limit`,
  );
}

/** Ends a call, and discards the rest of its body. */
export function refuseBody(context: RequestContext, error: ProglogError): void {
  context.failed(error);
  context.abort(error);
  context.channel.read(undefined);
}

/**
 * Charges the part of a body that waits in the connection while the call does not read. The call is aborted when the
 * budget is exceeded.
 * @returns a function that ends the charge
 */
export function chargeQueue(context: RequestContext, budgets: BodyAccounts): () => void {
  const { origin, channel } = context;
  const budget = budgets.of(origin.connection, context.access);
  let chargedBytes = 0;
  const charge = (queuedBytes: number) => {
    const addedBytes = queuedBytes - chargedBytes;
    chargedBytes = queuedBytes;
    const error = budget.add(addedBytes);
    if (error !== undefined && addedBytes > 0) refuseBody(context, error);
  };
  channel.watchQueue?.(charge);
  return () => {
    channel.watchQueue?.(undefined);
    charge(0);
  };
}
