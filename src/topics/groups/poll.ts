import type { Abortable } from "../../base/abortable.ts";
import type { Received } from "../topics.ts";
import type { WaitingMember } from "./picker.ts";

/** One try of a call of Receive. */
export interface Try extends WaitingMember {
  readonly caller: Abortable;
  /** Aborted when no call may wait any more. */
  readonly draining: AbortSignal;
  /** Proposes what it settles. */
  readonly settle: (() => void) | undefined;
  /** It waits anyway, and what it settles makes no record ready for others. */
  readonly canSettleLater: boolean;
  readonly resolve: (received: Received) => void;
  readonly reject: (error: unknown) => void;
}

/**
 * A call of Receive that waits, with all its tries. They get the same answer: the one that came last may have been held
 * up in the network, so nobody knows which of them has a caller.
 */
export class Poll implements WaitingMember {
  readonly member: string;
  readonly sequence: number;
  readonly canSettleLater: boolean;
  recordsMax: number;
  bytesMax: number;
  /** By the monotonic clock: then it gets an empty answer. */
  untilMs = Number.POSITIVE_INFINITY;
  /** Proposes what the call settles: to be called before it gets an answer, and before what is delivered next. */
  settle: (() => void) | undefined;
  /** It is being served, and is not to wait again. */
  isGivenUp = false;
  #tries: readonly Try[];
  readonly #onAnswer: (poll: Poll) => void;

  constructor(first: Try, onAnswer: (poll: Poll) => void) {
    this.member = first.member;
    this.sequence = first.sequence;
    this.canSettleLater = first.canSettleLater;
    this.recordsMax = first.recordsMax;
    this.bytesMax = first.bytesMax;
    this.settle = first.settle;
    this.#tries = [first];
    this.#onAnswer = onAnswer;
  }

  get hasCaller(): boolean {
    return this.#tries.some(({ caller }) => caller.reason === undefined);
  }

  get isDrained(): boolean {
    return this.#tries.some(({ draining }) => draining.aborted);
  }

  /** The lowest limits of all tries hold. */
  join(next: Try): void {
    this.#tries = [...this.#tries, next];
    this.recordsMax = Math.min(this.recordsMax, next.recordsMax);
    this.bytesMax = Math.min(this.bytesMax, next.bytesMax);
  }

  /** It waits no longer than that. */
  endBy(untilMs: number): void {
    this.untilMs = Math.min(this.untilMs, untilMs);
  }

  /** Ends the tries whose callers have gone. */
  dropAborted(): void {
    const tries = this.#tries;
    this.#tries = tries.filter(({ caller }) => caller.reason === undefined);
    for (const { caller, reject } of tries) if (caller.reason !== undefined) reject(caller.reason);
  }

  resolve(received: Received): void {
    this.#onAnswer(this);
    for (const { resolve } of this.#tries) resolve(received);
  }

  reject(error: unknown): void {
    this.#onAnswer(this);
    for (const { reject } of this.#tries) reject(error);
  }
}
