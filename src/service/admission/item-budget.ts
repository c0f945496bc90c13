import { writerOf } from "../../access/caller.ts";
import { ProglogError } from "../../base/errors.ts";
import type { RequestContext } from "../context.ts";
import { SMALL_HOLD_BYTES } from "../limits.ts";

interface Waiter {
  readonly bytes: number;
  grant(): void;
}

/** What one caller holds, and its requests that wait, oldest first. */
interface Account {
  bytes: number;
  readonly waiters: Set<Waiter>;
}

/**
 * The memory of objects that a request needs for each item of its lists, which take far more than the items' bytes.
 *
 * A caller that holds nothing gets any amount while the budget is not full, so the budget can be exceeded by one request.
 * It gets more only while the budget stays half empty. One caller therefore cannot keep another one waiting.
 */
export class ItemBudget {
  readonly bytesMax: number;
  bytes = 0;
  /** The callers that hold memory or wait for it. */
  readonly #accounts = new Map<string, Account>();
  /** The accounts with waiters, in the order of their turns. */
  readonly #turns = new Set<Account>();

  constructor(bytesMax: number) {
    this.bytesMax = bytesMax;
  }

  /** Counts `bytes` if they fit now, and no earlier request of the caller waits. */
  tryTake(caller: string, bytes: number): boolean {
    const account = this.#accountOf(caller);
    const fits = account.waiters.size === 0 && this.#fits(account, bytes);
    if (fits) this.#add(account, bytes);
    this.#dropIfIdle(caller, account);
    return fits;
  }

  /**
   * Counts the bytes and calls `grant` when they fit. Call it only after {@link tryTake} has failed.
   * @returns a function that ends the wait
   */
  enqueue(caller: string, waiter: Waiter): () => void {
    const account = this.#accountOf(caller);
    account.waiters.add(waiter);
    this.#turns.add(account);
    return () => {
      if (account.waiters.delete(waiter)) this.release(caller, 0);
    };
  }

  release(caller: string, bytes: number): void {
    const account = this.#accountOf(caller);
    this.#add(account, -bytes);
    this.#grantWaiters();
    this.#dropIfIdle(caller, account);
  }

  /** An account that gets memory moves to the end of the set, where the loop reaches it again. */
  #grantWaiters(): void {
    for (const account of this.#turns) {
      const [next] = account.waiters;
      if (next !== undefined && !this.#fits(account, next.bytes)) continue;
      this.#turns.delete(account);
      if (next === undefined) continue;
      account.waiters.delete(next);
      this.#turns.add(account);
      this.#add(account, next.bytes);
      next.grant();
    }
  }

  #fits(account: Account, bytes: number): boolean {
    if (account.bytes === 0) return this.bytes < this.bytesMax;
    return this.bytes + bytes <= this.bytesMax / 2;
  }

  #add(account: Account, bytes: number): void {
    account.bytes += bytes;
    this.bytes += bytes;
  }

  #accountOf(caller: string): Account {
    const account = this.#accounts.get(caller) ?? { bytes: 0, waiters: new Set() };
    this.#accounts.set(caller, account);
    return account;
  }

  #dropIfIdle(caller: string, { bytes, waiters }: Account): void {
    if (bytes === 0 && waiters.size === 0) this.#accounts.delete(caller);
  }
}

/** The budgets for items of one kind of caller. */
export class ItemBudgets {
  /** For requests that are being served. */
  readonly served: ItemBudget;
  /** For reads that wait for records. They can wait for a minute, so they must not hold up the others. */
  readonly waiting: ItemBudget;

  constructor(bytesMax: number) {
    this.served = new ItemBudget(bytesMax);
    this.waiting = new ItemBudget(bytesMax);
  }
}

/** The memory that the items of one request hold, until {@link release} or the end of the request. */
export class ItemHold {
  readonly #context: RequestContext;
  #bytes = 0;
  /** Undefined while nothing is counted. */
  #budget: ItemBudget | undefined;
  #caller = "";

  constructor(context: RequestContext) {
    this.#context = context;
  }

  /**
   * Reserves memory in order to serve the request. Call it once, and keep no decoded item while it waits.
   * @returns undefined if the memory is there at once. The promise rejects with RATE_LIMITED, or the call's reason
   */
  reserve(bytes: number): Promise<void> | undefined {
    const context = this.#context;
    const budget = context.itemBudgets?.served;
    if (bytes <= SMALL_HOLD_BYTES || budget === undefined) return undefined;
    this.#bytes = bytes;
    this.#caller = context.endUser ?? (context.caller ? writerOf(context.caller) : "");
    if (!budget.tryTake(this.#caller, bytes)) return this.#wait(budget);
    this.#hold(budget);
    return undefined;
  }

  /**
   * Moves what {@link reserve} has counted to the budget for reads that wait for records.
   * @returns RATE_LIMITED if that has no room. Then the read must not wait
   */
  beginWaiting(): ProglogError | undefined {
    const budget = this.#context.itemBudgets?.waiting;
    if (this.#budget === undefined || budget === undefined) return undefined;
    if (!budget.tryTake(this.#caller, this.#bytes)) {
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
    budget?.release(this.#caller, this.#bytes);
  };

  #hold(budget: ItemBudget): void {
    this.#budget = budget;
    this.#context.whenOver(this.release);
  }

  async #wait(budget: ItemBudget): Promise<void> {
    const context = this.#context;
    const { clock, limits } = context.server;
    const { promise, reject, resolve } = Promise.withResolvers<void>();
    const grant = () => {
      this.#hold(budget);
      resolve();
    };
    const dequeue = budget.enqueue(this.#caller, { bytes: this.#bytes, grant });
    const fail = (error: unknown) => {
      dequeue();
      reject(error);
    };
    const cancel = clock.schedule(limits.intakeWaitMs, () => fail(noRoom(budget, context)));
    const leave = context.whenAborted(() => fail(context.reason));
    try {
      await promise;
    } finally {
      cancel();
      leave();
    }
  }
}

function noRoom({ bytesMax }: ItemBudget, { server }: RequestContext): ProglogError {
  return new ProglogError(
    "RATE_LIMITED",
    `Cannot serve the request: the memory budget of ${bytesMax} bytes for the items of requests has had no room for ${server.limits.intakeWaitMs} ms. Send fewer large requests at once, or raise --memory-limit`,
  );
}
