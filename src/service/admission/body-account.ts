import type { Budget } from "../../base/budget.ts";
import { ProglogError } from "../../base/errors.ts";
import { SMALL_HOLD_BYTES } from "../limits.ts";
import type { Connection } from "../origin.ts";
import { type CallerOfRequest, ownerOf, SHARED_FULL_ADVICE } from "./request-memory.ts";

/** The accounts of all connections in a budget for bytes that were received and are not processed yet. */
export class BodyAccounts {
  readonly budget: Budget;
  readonly connectionPart: number;
  readonly #connections = new WeakMap<Connection, BodyAccount>();

  constructor(budget: Budget, connectionPart: number) {
    this.budget = budget;
    this.connectionPart = connectionPart;
  }

  /** A connection with several callers counts for the first. */
  of(connection: Connection, access?: CallerOfRequest): BodyAccount {
    let account = this.#connections.get(connection);
    if (account === undefined) {
      account = new BodyAccount(this, access && ownerOf(access));
      this.#connections.set(connection, account);
    }
    return account;
  }
}

/**
 * The bytes of the calls of one connection. They may use a part of what is free. With one half, a single connection
 * can use a third of the total, two use a half, and a hundred leave a fiftieth: enough for small requests of all
 * others.
 */
export class BodyAccount {
  readonly budget: Budget;
  readonly owner: string;
  readonly #part: number;
  readonly #whose: string;
  readonly #bytesMax: number;
  #bytes = 0;

  /** @param whose follows "requests" in errors. An end user has one account for all of its connections */
  constructor(
    { budget, connectionPart }: BodyAccounts,
    owner = "",
    whose = "on this connection",
    bytesMax = budget.bytesMax,
  ) {
    this.budget = budget;
    this.owner = owner;
    this.#part = connectionPart;
    this.#whose = whose;
    this.#bytesMax = bytesMax;
  }

  /**
   * @param weight of the caller, over all of its connections: see `Budget.shareLeft`
   * @returns RATE_LIMITED when there are too many; they are counted anyway
   */
  add(byteCount: number, weight?: number): ProglogError | undefined {
    const { budget, owner } = this;
    const fairBytes = budget.bytes + budget.shareLeft(owner, weight);
    const availableBytes = budget.bytes + budget.availableTo(owner);
    this.#bytes += byteCount;
    budget.add(owner, byteCount);
    const { bytes } = budget;
    if (bytes > fairBytes) return tooMany(bytes, "to this server", fairBytes);
    if (bytes > availableBytes && this.#bytes > SMALL_HOLD_BYTES)
      return tooMany(bytes, "to this server", availableBytes, SHARED_FULL_ADVICE);
    const partBytes = Math.floor(this.#part * budget.freeBytes);
    const bytesMax = Math.min(partBytes, this.#bytesMax);
    if (this.#bytes <= bytesMax) return undefined;
    const otherBytes = bytes - this.#bytes;
    const isCrowded = partBytes < this.#bytesMax && otherBytes > this.#bytes;
    const advice = isCrowded
      ? `other connections use ${otherBytes} of the server's ${budget.bytesMax} bytes, so retry after a delay, or raise --memory-limit`
      : undefined;
    return tooMany(this.#bytes, this.#whose, bytesMax, advice);
  }

  /**
   * Whether a client that can be made to wait may send this much more. That leaves room for those that cannot, also in
   * the queue of proposals, which refuses appends well before this budget is full.
   */
  hasSpareRoom(byteCount: number): boolean {
    const { budget } = this;
    const bytesMax = Math.min(budget.bytesMax, budget.bytes + budget.availableTo(this.owner));
    const ownBytesMax = Math.min(bytesMax / 8, this.#bytesMax / 2);
    return budget.bytes + byteCount <= bytesMax / 4 && this.#bytes + byteCount <= ownBytesMax;
  }

  release(byteCount: number): void {
    this.#bytes -= byteCount;
    this.budget.release(this.owner, byteCount);
  }
}

function tooMany(
  bytes: number,
  whose: string,
  bytesMax: number,
  advice = "wait for responses before sending more",
): ProglogError {
  return new ProglogError(
    "RATE_LIMITED",
    `Cannot accept the request: ${bytes} bytes of requests ${whose} are in flight, and the limit is ${bytesMax}; ${advice}`,
    { metadata: { bodyBytes: bytes, bodyBytesMax: bytesMax } },
  );
}
