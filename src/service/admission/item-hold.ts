import { writerOf } from "../../access/caller.ts";
import type { Budget } from "../../base/budget.ts";
import { ProglogError } from "../../base/errors.ts";
import { SMALL_HOLD_BYTES } from "../limits.ts";
import type { Origin } from "../origin.ts";
import { awaitGrant, type WaitingRequest } from "./budget-wait.ts";
import type { Pacer } from "./pacer.ts";
import type { CallerOfRequest } from "./request-memory.ts";

/** A caller gets half of what the others leave, so it cannot keep another one waiting. */
const CALLER_WEIGHT = 1;

/** The memory of the objects that requests need for the items of their lists, which take far more than the items' bytes. */
export interface ItemBudgets {
  readonly served: Budget;
  readonly forwarded: Budget;
  /** For reads that wait for records. They can wait for a minute, so they must not hold up the others. */
  readonly waiting: Budget;
  /** See {@link ItemHold.takeTurn}. The cost is the memory of the items. */
  readonly turns: Pacer;
}

/** The part of a request's context that its hold needs. */
interface Holder extends WaitingRequest {
  readonly origin: Pick<Origin, "isForwarded" | "forwardedWriter">;
  readonly access: CallerOfRequest;
  readonly budgets: { readonly items: ItemBudgets | undefined };
  readonly budgetWaitMs: number;
  readonly isOver: boolean;
  whenOver(ending: () => void): void;
}

/** The memory that the items of one request hold, until {@link release} or the end of the request. */
export class ItemHold {
  readonly #context: Holder;
  #bytes = 0;
  /** Undefined while nothing is counted. */
  #budget: Budget | undefined;
  #caller = "";
  #isWatching = false;
  /** Whether the memory is for work that has not begun, and whether others may use it for now. */
  #work: "ahead" | "suspended" | undefined;

  constructor(context: Holder) {
    this.#context = context;
  }

  /** The memory that is counted now. */
  get bytes(): number {
    return this.#budget === undefined ? 0 : this.#bytes;
  }

  /**
   * Reserves memory in order to serve the request. It replaces an earlier reservation. Keep no decoded item while it waits.
   * @returns undefined if the memory is there at once. The promise rejects with RATE_LIMITED, or the call's reason
   */
  reserve(bytes: number): Promise<void> | undefined {
    const context = this.#context;
    const { origin } = context;
    const { caller, endUser } = context.access;
    const itemBudgets = context.budgets.items;
    this.release();
    if (bytes <= SMALL_HOLD_BYTES || itemBudgets === undefined) return undefined;
    const budget = origin.isForwarded ? itemBudgets.forwarded : itemBudgets.served;
    this.#bytes = bytes;
    this.#caller = endUser ?? (caller ? writerOf(caller) : (origin.forwardedWriter ?? ""));
    if (!budget.tryTake(this.#caller, bytes, CALLER_WEIGHT)) return this.#wait(budget);
    this.#hold(budget);
    return undefined;
  }

  /**
   * Await this after {@link reserve}, if the items need no I/O. The budget has room for dozens of requests with a thousand
   * partitions each. If they all ran in one turn of the event loop, every step of every other call would wait for them.
   * @returns undefined if the work may begin now. The promise rejects with the call's reason
   */
  takeTurn(): Promise<void> | undefined {
    if (this.#budget === undefined) return undefined;
    return this.#context.budgets.items?.turns.take(this.#bytes, this.#context);
  }

  /** As {@link reserve}, for memory that only the attempts to serve the request use. See {@link suspend}. */
  reserveAhead(bytes: number): Promise<void> | undefined {
    const waiting = this.reserve(bytes);
    if (waiting !== undefined || this.#budget !== undefined) this.#work = "ahead";
    return waiting;
  }

  /** Gives back what {@link reserveAhead} has counted, while the request waits between two attempts. */
  suspend(): void {
    if (this.#work === undefined) return;
    this.release();
    this.#work = "suspended";
  }

  /** Reserves again what {@link suspend} has given back. @returns as {@link reserve} */
  resume(): Promise<void> | undefined {
    return this.#work === "suspended" ? this.reserveAhead(this.#bytes) : undefined;
  }

  /**
   * Moves what {@link reserve} has counted to the budget for reads that wait for records.
   * @returns RATE_LIMITED if that has no room. Then the read must not wait
   */
  beginWaiting(): ProglogError | undefined {
    const budget = this.#context.budgets.items?.waiting;
    if (this.#budget === undefined || budget === undefined) return undefined;
    if (!budget.tryTake(this.#caller, this.#bytes, CALLER_WEIGHT)) {
      return new ProglogError(
        "RATE_LIMITED",
        `Cannot wait for records: the memory budget of ${budget.bytesMax} bytes for waiting reads has no room for this caller. Read fewer partitions at once, or raise --memory-limit`,
      );
    }
    this.release();
    this.#budget = budget;
    return undefined;
  }

  readonly release = (): void => {
    const budget = this.#budget;
    this.#budget = undefined;
    this.#work = undefined;
    budget?.release(this.#caller, this.#bytes);
  };

  #hold(budget: Budget): void {
    this.#budget = budget;
    // A stream reserves for each of its messages.
    if (!this.#isWatching || this.#context.isOver) this.#context.whenOver(this.release);
    this.#isWatching = true;
  }

  async #wait(budget: Budget): Promise<void> {
    const context = this.#context;
    const waitMs = context.budgetWaitMs;
    const grant = () => this.#hold(budget);
    const claim = { bytes: this.#bytes, weight: CALLER_WEIGHT, waitMs, grant };
    const isGranted = await awaitGrant(context, budget, this.#caller, claim);
    // When a connection closes, the end of each request grants the next one.
    if (context.reason !== undefined) throw context.reason;
    if (!isGranted) throw noRoom(budget, waitMs);
  }
}

function noRoom({ bytesMax }: Budget, waitedMs: number): ProglogError {
  return new ProglogError(
    "RATE_LIMITED",
    `Cannot serve the request: the memory budget of ${bytesMax} bytes for the items of requests has had no room for ${waitedMs} ms. Send fewer large requests at once, or raise --memory-limit`,
  );
}
