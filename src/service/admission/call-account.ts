import { type Budget, shareLeft } from "../../base/budget.ts";
import { ProglogError } from "../../base/errors.ts";
import { KIB } from "../../base/units.ts";
import { SHARED_FULL_ADVICE } from "./request-memory.ts";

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

interface Holder {
  /** Its owner in the budget. */
  readonly owner: string;
  readonly isEndUser: boolean;
  /** Follows "calls" in errors. */
  readonly whose: string;
}

/**
 * The memory that the calls of one connection or end user keep while they are open: their objects, their headers, what they
 * have decoded, and their subscriptions. A call may stay open for days, so nothing waits for this memory.
 */
export class CallAccount {
  readonly budget: Budget;
  readonly #holder: Holder;
  #bytes = 0;

  constructor(budget: Budget, holder: Holder) {
    this.budget = budget;
    this.#holder = holder;
  }

  /**
   * @param isLasting the bytes belong to a stream of responses, which may stay open for days
   * @returns RATE_LIMITED if the bytes do not fit. Then they are not counted
   */
  add(byteCount: number, isLasting: boolean): ProglogError | undefined {
    const all = this.budget;
    const { isEndUser, owner, whose } = this.#holder;
    const bytes = this.#bytes + byteCount;
    if (isEndUser && bytes > END_USER_PART * all.bytesMax)
      return full(" of this user", END_USER_PART * all.bytesMax);
    // Anybody can become an end user, so end users never get the last part.
    const isLittle = bytes <= LITTLE_BYTES && !isEndUser;
    const part = COMMON_PART + (isLasting ? 0 : BRIEF_PART) + (isLittle ? LITTLE_PART : 0);
    const bytesMax = part * all.bytesMax;
    if (all.bytes + byteCount > bytesMax) return full(whose, bytesMax);
    // Calls that end soon borrow without asking, or a caller's tails could keep its own appends out for days.
    if (isLasting && byteCount > all.availableTo(owner))
      return full(whose, all.bytes, SHARED_FULL_ADVICE);
    this.#bytes = bytes;
    all.add(owner, byteCount);
    return undefined;
  }

  /**
   * Counts state that its holder can do without, such as a fetch session. A caller must leave as much room as it takes.
   * @returns what releases the bytes; undefined if there is no room to spare
   */
  addOptional(byteCount: number, caller: string): (() => void) | undefined {
    const { budget } = this;
    const owner = `optional state of ${caller}`;
    const part = this.#holder.isEndUser ? OPTIONAL_PART / 2 : OPTIONAL_PART;
    const freeBytes = part * budget.bytesMax - budget.bytes;
    if (byteCount > shareLeft(budget.bytesOf(owner), freeBytes, 1)) return undefined;
    if (byteCount > budget.availableTo(owner)) return undefined;
    budget.add(owner, byteCount);
    return () => budget.release(owner, byteCount);
  }

  release(byteCount: number): void {
    this.#bytes -= byteCount;
    this.budget.release(this.#holder.owner, byteCount);
  }
}

function full(
  whose: string,
  bytes: number,
  advice = "keep fewer calls open, or raise --memory-limit",
): ProglogError {
  const callBytesMax = Math.floor(bytes);
  return new ProglogError(
    "RATE_LIMITED",
    `Cannot accept the request: the open calls${whose} have reached their memory limit of ${callBytesMax} bytes; ${advice}`,
    { metadata: { callBytesMax } },
  );
}
