import type { ProglogError } from "../../base/errors.ts";
import type { RequestContext } from "../context.ts";
import { SMALL_HOLD_BYTES } from "../limits.ts";
import type { Connection } from "../origin.ts";
import type { BodyAccount, BodyAccounts } from "./body-account.ts";

/** The connections of a caller get half of what the others leave, so that its flood does not close theirs. */
const CALLER_WEIGHT = 1;

/** The memory of a connection that belongs to none of its calls, such as bytes that have arrived for later requests. */
export class ConnectionHold {
  readonly #connection: Connection;
  readonly #clients: BodyAccounts;
  readonly #ofAnonymous: BodyAccount;
  #budget: BodyAccount;
  #bytes = 0;
  #isClosed = false;

  constructor(connection: Connection, clients: BodyAccounts, anonymous: BodyAccounts) {
    this.#connection = connection;
    this.#clients = clients;
    this.#ofAnonymous = anonymous.of(connection);
    this.#budget = this.#ofAnonymous;
  }

  /**
   * The connection counts as anonymous until this gets a call that was admitted with other credentials.
   * @returns as {@link set}, if the memory moves to the other budget
   */
  noteCall({ access, refusal }: RequestContext): ProglogError | undefined {
    if (refusal !== undefined) return undefined;
    const budget = access.isAnonymous
      ? this.#ofAnonymous
      : this.#clients.of(this.#connection, access);
    if (budget === this.#budget) return undefined;
    const bytes = this.#bytes;
    this.set(0);
    this.#budget = budget;
    return this.set(bytes);
  }

  /** @returns RATE_LIMITED if the memory has grown beyond the budget. Then the connection must be closed */
  set(bytes: number): ProglogError | undefined {
    if (this.#isClosed) return undefined;
    const addedBytes = bytes - this.#bytes;
    this.#bytes = bytes;
    if (addedBytes <= 0) return void this.#budget.release(-addedBytes);
    const error = this.#budget.add(addedBytes, CALLER_WEIGHT);
    return bytes > SMALL_HOLD_BYTES ? error : undefined;
  }

  close(): void {
    this.set(0);
    this.#isClosed = true;
  }
}
