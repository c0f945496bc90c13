import { Budget } from "../../base/budget.ts";
import type { Clock } from "../../base/environment.ts";
import { ProglogError } from "../../base/errors.ts";
import { MIB } from "../../base/units.ts";
import type { RequestContext, RequestIntake } from "../context.ts";
import { forLists, messageBytesMax, type RequestLimits } from "../limits.ts";
import { BodyAccount, type BodyAccounts } from "./body-account.ts";
import { Reservation } from "./intake.ts";
import { refuseBody } from "./pausing-intake.ts";
import { END_USERS } from "./request-memory.ts";
import { ResponseBudget, type ResponseShare, type ShareSource } from "./response-budget.ts";

/** An end user may open this many calls for each stream that it may open, as the server may by default. */
const CALLS_PER_STREAM = 2;

/** An end user's unread responses may take this part of the budget for all, and at least the bytes below. */
const RESPONSE_BYTES_PART = 1 / 16;
const RESPONSE_BYTES_MIN = 2 * MIB;

/** The open calls and the memory of each end user, over all of its connections. Only users with open calls are kept. */
export class EndUsers {
  readonly #users = new Map<string, EndUser>();
  readonly #limits: RequestLimits;
  readonly #clock: Clock;
  readonly #bodies: BodyAccounts;

  /** @param bodies the budget for the requests of all clients */
  constructor(limits: RequestLimits, clock: Clock, bodies: BodyAccounts) {
    this.#limits = limits;
    this.#clock = clock;
    this.#bodies = bodies;
  }

  /** Counts a call until it is over. @throws RATE_LIMITED */
  enter(context: RequestContext, name: string): EndUser {
    const user = this.#users.get(name) ?? new EndUser(this.#limits, this.#clock, this.#bodies);
    // A forwarded call has no caller: the server that forwards it has checked the count.
    const { caller } = context.access;
    const callCountMax = CALLS_PER_STREAM * (caller?.limits.streams ?? Number.POSITIVE_INFINITY);
    if (user.callCount >= callCountMax) {
      throw new ProglogError(
        "RATE_LIMITED",
        `Cannot start the call: ${JSON.stringify(caller?.name)} has reached its limit of ${callCountMax} open calls; wait for one to end`,
        { metadata: { callCountMax } },
      );
    }
    this.#users.set(name, user);
    user.callCount += 1;
    context.whenOver(() => {
      user.callCount -= 1;
      if (user.callCount === 0) this.#users.delete(name);
    });
    return user;
  }
}

export class EndUser {
  callCount = 0;
  readonly body: BodyAccount;
  readonly #responses: ResponseBudget;
  readonly #requestBytesMax: number;
  readonly #clock: Clock;
  #reservations: Reservation[] = [];

  constructor(limits: RequestLimits, clock: Clock, bodies: BodyAccounts) {
    const responseBytes = Math.max(RESPONSE_BYTES_MIN, RESPONSE_BYTES_PART * limits.answerBytesMax);
    // One request of the largest size always fits.
    this.#requestBytesMax = messageBytesMax(forLists(limits), true);
    this.body = new BodyAccount(bodies, END_USERS, "of this user", this.#requestBytesMax);
    this.#responses = new ResponseBudget(new Budget(responseBytes), limits.stuckMs, clock);
    this.#clock = clock;
  }

  /** A call's share of this user's memory for responses, and of the memory for all. */
  shareOf(all: ShareSource, evict: () => void): ResponseShare {
    return this.#responses.open(evict, all.open(evict));
  }

  /** Limits the announced size of the user's messages in `all`, so that they cannot fill its queue. */
  intakeOf(all: RequestIntake): RequestIntake {
    return {
      get hasWaiting() {
        return all.hasWaiting;
      },
      reserve: (context, bytes, onGranted) => {
        this.#reservations = this.#reservations.filter(({ isReleased }) => !isReleased);
        const reserved = this.#reservations.reduce((sum, one) => sum + one.bytes, 0);
        if (reserved > 0 && reserved + bytes > this.#requestBytesMax) {
          refuseBody(context, tooManyBytes(reserved + bytes, this.#requestBytesMax));
          return new Reservation(bytes, context.origin.connection, this.#clock);
        }
        const reservation = all.reserve(context, bytes, onGranted);
        this.#reservations.push(reservation);
        return reservation;
      },
    };
  }
}

function tooManyBytes(bodyBytes: number, bodyBytesMax: number): ProglogError {
  return new ProglogError(
    "RATE_LIMITED",
    `Cannot accept the request: this user has announced ${bodyBytes} bytes of requests, and the limit is ${bodyBytesMax}; wait for responses before sending more`,
    { metadata: { bodyBytes, bodyBytesMax } },
  );
}
