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
  /** For forwarded requests. Two servers that forward to each other would otherwise wait for each other. */
  readonly forwarded: ItemBudget;
  /** For reads that wait for records. They can wait for a minute, so they must not hold up the others. */
  readonly waiting: ItemBudget;

  constructor(bytesMax: number) {
    this.served = new ItemBudget(bytesMax);
    this.forwarded = new ItemBudget(bytesMax);
    this.waiting = new ItemBudget(bytesMax);
  }
}
