import { ProglogError } from "../../base/errors.ts";
import { KIB } from "../../base/units.ts";

/** Any call may fill this part of the budget. */
const COMMON_PART = 0.75;

/** Calls other than streams of responses may fill this much more, so that tails cannot keep appends out. */
const BRIEF_PART = 3 / 16;

/** So may connections that hold at most {@link LITTLE_BYTES}. */
const LITTLE_PART = 1 - COMMON_PART - BRIEF_PART;
const LITTLE_BYTES = 128 * KIB;

/** One end user may hold this part, over all of its connections. */
const END_USER_PART = 0.25;

/** State that only saves work may fill this part of the budget, and that of end users half as much. */
const OPTIONAL_PART = 0.25;

/**
 * The memory that calls keep while they are open: their objects, their headers, what they have decoded, and their
 * subscriptions. A call may stay open for days, so nothing waits for this budget.
 */
export class CallBudget {
  readonly bytesMax: number;
  bytes = 0;
  /** The optional state of each caller that has some, over all of its connections. */
  readonly optionalBytes = new Map<string, number>();
  readonly #whose: string;
  readonly #accounts = new WeakMap<object, CallAccount>();

  /** @param whose follows "calls" in errors */
  constructor(bytesMax: number, whose: string) {
    this.bytesMax = bytesMax;
    this.#whose = whose;
  }

  /** @param holder a connection, or an end user */
  of(holder: object, isEndUser: boolean): CallAccount {
    let account = this.#accounts.get(holder);
    if (account === undefined) {
      account = new CallAccount(this, this.#whose, isEndUser);
      this.#accounts.set(holder, account);
    }
    return account;
  }
}

/** The part of a {@link CallBudget} that one connection or end user holds. */
export class CallAccount {
  readonly #all: CallBudget;
  readonly #whose: string;
  readonly #isEndUser: boolean;
  #bytes = 0;

  constructor(all: CallBudget, whose: string, isEndUser: boolean) {
    this.#all = all;
    this.#whose = whose;
    this.#isEndUser = isEndUser;
  }

  /**
   * @param isLasting the bytes belong to a stream of responses, which may stay open for days
   * @returns RATE_LIMITED if the bytes do not fit. Then they are not counted
   */
  add(byteCount: number, isLasting: boolean): ProglogError | undefined {
    const all = this.#all;
    const bytes = this.#bytes + byteCount;
    if (this.#isEndUser && bytes > END_USER_PART * all.bytesMax)
      return full(" of this user", END_USER_PART * all.bytesMax);
    // Anybody can become an end user, so end users never get the last part.
    const isLittle = bytes <= LITTLE_BYTES && !this.#isEndUser;
    const part = COMMON_PART + (isLasting ? 0 : BRIEF_PART) + (isLittle ? LITTLE_PART : 0);
    const bytesMax = part * all.bytesMax;
    if (all.bytes + byteCount > bytesMax) return full(this.#whose, bytesMax);
    this.#bytes = bytes;
    all.bytes += byteCount;
    return undefined;
  }

  /**
   * Counts state that its holder can do without, such as a fetch session. A caller must leave as much room as it takes.
   * @returns what releases the bytes; undefined if there is no room to spare
   */
  addOptional(byteCount: number, caller: string): (() => void) | undefined {
    const { bytes, bytesMax, optionalBytes } = this.#all;
    const part = this.#isEndUser ? OPTIONAL_PART / 2 : OPTIONAL_PART;
    const ownBytes = (optionalBytes.get(caller) ?? 0) + byteCount;
    const leftBytes = part * bytesMax - bytes - byteCount;
    if (ownBytes > leftBytes || this.add(byteCount, true) !== undefined) return undefined;
    optionalBytes.set(caller, ownBytes);
    return () => {
      this.release(byteCount);
      const keptBytes = (optionalBytes.get(caller) ?? 0) - byteCount;
      if (keptBytes > 0) optionalBytes.set(caller, keptBytes);
      else optionalBytes.delete(caller);
    };
  }

  release(byteCount: number): void {
    this.#bytes -= byteCount;
    this.#all.bytes -= byteCount;
  }
}

function full(whose: string, bytes: number): ProglogError {
  const callBytesMax = Math.floor(bytes);
  return new ProglogError(
    "RATE_LIMITED",
    `Cannot accept the request: the open calls${whose} have reached their memory limit of ${callBytesMax} bytes. Keep fewer calls open, or raise --memory-limit`,
    { metadata: { callBytesMax } },
  );
}
