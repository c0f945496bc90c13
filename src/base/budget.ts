/** A request for memory that waits in a budget's queue. */
export interface Claim {
  readonly bytes: number;
  /** See {@link Budget.shareLeft}. */
  readonly weight?: number;
  /** Called when the budget has counted the bytes. */
  grant(): void;
}

/** Whoever competes for a budget, such as a caller or a topic. */
export type Owner = string | number;

interface Account {
  bytes: number;
  /** The part of them that is in the reserve. The rest is borrowed. */
  reservedBytes: number;
}

interface Backing {
  readonly parent: Budget;
  /** The memory that the budget has for itself. */
  readonly reserveBytes: number;
  readonly borrower?: Borrower | undefined;
}

/** The owner that a budget counts as in its parent. Budgets with the same one have one share together. */
export interface Borrower {
  readonly owner: Owner;
  readonly weight?: number;
}

/** An owner gets two thirds of what the others leave of a reserve. */
const RESERVE_WEIGHT = 2;

/** The weight of an owner that may fill a budget. */
const UNLIMITED = Number.POSITIVE_INFINITY;

/** A budget with at most so many accounts keeps the empty ones. Otherwise most calls would create and delete several. */
const KEPT_ACCOUNTS_MAX = 32;

/**
 * An amount of memory that several owners share (ADR 40). `budget-table.ts` declares the budgets of a server.
 *
 * - **Shares.** An owner may hold a multiple of what it leaves free, its *weight*. With a weight of 1 it gets half of what
 *   the others leave, and with 3 three quarters. No number of owners can then take everything from the next one.
 * - **Queue.** The claims of one owner are granted in order, and owners take turns.
 * - **Reserve.** A budget with a parent has only its reserve for itself. What exceeds an owner's share of the reserve is
 *   borrowed from the parent. So when the parent is used up, the owners that hold little still find room.
 */
export class Budget {
  #bytesMax: number;
  #bytes = 0;
  readonly #parent: Budget | undefined;
  readonly #borrower: Borrower;
  readonly #children: Budget[] = [];
  readonly reserveBytes: number;
  #reservedBytes = 0;
  /** The owners that hold memory, and some that have held it. */
  readonly #accounts = new Map<Owner, Account>();
  /** The owners whose claims wait, in the order of their turns. */
  readonly #queue = new Map<Owner, Set<Claim>>();
  /** The claims that wait in any budget with the same root. Nearly always there is none, and a release visits no queue. */
  readonly #family: { claimCount: number };

  constructor(bytesMax: number, backing?: Backing) {
    this.#bytesMax = bytesMax;
    this.#parent = backing?.parent;
    this.#family = backing === undefined ? { claimCount: 0 } : backing.parent.#family;
    this.#borrower = backing?.borrower ?? { owner: "children" };
    this.reserveBytes = backing?.reserveBytes ?? bytesMax;
    if (backing !== undefined) backing.parent.#children.push(this);
  }

  get bytesMax(): number {
    return this.#bytesMax;
  }

  /** What is already held stays, also beyond the new size. */
  resize(bytesMax: number): void {
    this.#bytesMax = bytesMax;
    this.#grantClaims();
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** It is negative if the budget is exceeded. */
  get freeBytes(): number {
    return this.bytesMax - this.#bytes;
  }

  get hasWaiting(): boolean {
    return this.#queue.size > 0;
  }

  isWaiting(owner: Owner): boolean {
    return this.#queue.has(owner);
  }

  bytesOf(owner: Owner): number {
    return this.#accounts.get(owner)?.bytes ?? 0;
  }

  /** By how much an owner with this weight may grow. It is negative if the owner has more than its share. */
  shareLeft(owner: Owner, weight = UNLIMITED): number {
    return shareLeft(this.bytesOf(owner), this.freeBytes, weight);
  }

  /** How much more the reserve and the parent can give to the owner. */
  availableTo(owner: Owner): number {
    if (this.#parent === undefined) return UNLIMITED;
    const parentBytes = this.#parent.shareLeft(this.#borrower.owner, this.#borrower.weight);
    return this.#reserveLeft(this.#accounts.get(owner)) + Math.max(0, parentBytes);
  }

  /** Whether a claim can be granted. An owner's first claim may exceed the budget, so that large ones do not starve. */
  fits(owner: Owner, bytes: number, weight = UNLIMITED): boolean {
    if (this.#bytes === 0) return true;
    if (bytes > this.availableTo(owner)) return false;
    return this.bytesOf(owner) === 0 ? this.freeBytes > 0 : bytes <= this.shareLeft(owner, weight);
  }

  /** Counts the bytes if they fit, and no earlier claim of the owner waits. */
  tryTake(owner: Owner, bytes: number, weight = UNLIMITED): boolean {
    if (this.#queue.has(owner) || !this.fits(owner, bytes, weight)) return false;
    this.add(owner, bytes);
    return true;
  }

  /** Queues a claim for which {@link tryTake} has failed. @returns a function that withdraws it, unless it was granted */
  enqueue(owner: Owner, claim: Claim): () => void {
    const claims = this.#queue.get(owner) ?? new Set();
    this.#queue.set(owner, claims.add(claim));
    this.#family.claimCount += 1;
    return () => {
      if (!claims.delete(claim)) return;
      this.#family.claimCount -= 1;
      if (claims.size === 0) this.#queue.delete(owner);
      this.#grantClaims();
    };
  }

  /** Counts the bytes whether they fit or not. A negative number releases them. */
  add(owner: Owner, bytes: number): void {
    if (bytes === 0) return;
    let account = this.#accounts.get(owner);
    if (account === undefined) {
      account = { bytes: 0, reservedBytes: 0 };
      this.#accounts.set(owner, account);
    }
    account.bytes += bytes;
    this.#bytes += bytes;
    if (account.bytes === 0 && this.#accounts.size > KEPT_ACCOUNTS_MAX)
      this.#accounts.delete(owner);
    this.#parent?.add(this.#borrower.owner, bytes - this.#useReserve(account, bytes));
    if (bytes < 0) this.#grantClaims();
  }

  release(owner: Owner, bytes: number): void {
    this.add(owner, -bytes);
  }

  #reserveLeft(account: Account | undefined): number {
    const freeBytes = this.reserveBytes - this.#reservedBytes;
    return Math.max(0, shareLeft(account?.reservedBytes ?? 0, freeBytes, RESERVE_WEIGHT));
  }

  /** An account takes from the reserve first, and returns what it has borrowed first. @returns the reserve's part of the change */
  #useReserve(account: Account, changedBytes: number): number {
    const bytes =
      changedBytes > 0
        ? Math.min(changedBytes, this.#reserveLeft(account))
        : Math.min(0, account.bytes - account.reservedBytes);
    account.reservedBytes += bytes;
    this.#reservedBytes += bytes;
    return bytes;
  }

  /** An owner that gets memory moves to the end of the queue, where the loop reaches it again. */
  #grantClaims(): void {
    if (this.#family.claimCount === 0) return;
    for (const child of this.#children) child.#grantClaims();
    if (this.#queue.size === 0) return;
    for (const [owner, claims] of this.#queue) {
      const [next] = claims;
      if (next === undefined || !this.fits(owner, next.bytes, next.weight)) continue;
      claims.delete(next);
      this.#family.claimCount -= 1;
      this.#queue.delete(owner);
      if (claims.size > 0) this.#queue.set(owner, claims);
      this.add(owner, next.bytes);
      next.grant();
    }
  }
}

/** Solves `ownBytes + x = weight * (freeBytes - x)`. */
export function shareLeft(ownBytes: number, freeBytes: number, weight: number): number {
  if (weight === UNLIMITED) return freeBytes;
  return Math.floor((weight * freeBytes - ownBytes) / (weight + 1));
}
