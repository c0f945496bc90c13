import type { ReadWaiter } from "../records/read-waiter.ts";
import type { LedGroups } from "./led-groups.ts";
import type { WaitingMember } from "./picker.ts";
import { Poll, type PollRequest } from "./poll.ts";
import { NO_RECORDS, NOTHING_RECEIVED } from "./received.ts";

/**
 * While records are being appended, settlements wait at most this long to share the entry of an append. An entry of
 * their own would cost every replica a write.
 */
export const SETTLE_MS_MAX = 8;

/**
 * The polls of one consumer group that wait for records, in order of arrival. A poll leaves the queue when it ends, or
 * while a delivery to it is in flight.
 *
 * Invariant: the settlements of polls are proposed in order of arrival, and before the poll leaves the queue. The state
 * rejects the settlement of a record while an earlier record of its lane is open, so another order would lose it.
 */
export class PollQueue implements Iterable<Poll>, ReadWaiter {
  readonly #groups: LedGroups;
  readonly #name: string;
  #polls = new Set<Poll>();
  /** Each member's poll with the highest sequence number, until it ends. It need not be in the queue. */
  readonly #latest = new Map<string, Poll>();
  /** When the delayed settlements must be proposed. It is infinite while none is delayed. */
  #settleByMs = Number.POSITIVE_INFINITY;
  #isUnreserved = false;

  constructor(groups: LedGroups, name: string) {
    this.#groups = groups;
    this.#name = name;
  }

  get size(): number {
    return this.#polls.size;
  }

  [Symbol.iterator](): Iterator<Poll> {
    return this.#polls.values();
  }

  has(poll: Poll): boolean {
    return this.#polls.has(poll);
  }

  /** When the next poll expires or the delayed settlements are due, by the monotonic clock. */
  get dueMs(): number {
    let dueMs = this.#settleByMs;
    for (const { untilMs } of this.#polls) dueMs = Math.min(dueMs, untilMs);
    return dueMs;
  }

  /** No poll holds memory while a scan waits. A delivery reserves what its records need. */
  async unreserved<T>(wait: Promise<T>): Promise<T> {
    for (const poll of this.#polls) poll.memory?.release();
    this.#isUnreserved = true;
    try {
      return await wait;
    } finally {
      this.#isUnreserved = false;
    }
  }

  /** Adds a request to the poll that it retries, or as a new poll that supersedes the member's previous one. */
  add(request: PollRequest): Poll {
    if (this.#isUnreserved) request.memory?.release();
    const { member, sequence } = request;
    const latest = sequence === 0 ? undefined : this.#latest.get(member);
    if (latest?.sequence === sequence) {
      latest.join(request);
      this.settleAll();
      request.settle?.();
      return latest;
    }
    const poll = new Poll(request, this.#forget);
    if (latest !== undefined && latest.sequence > sequence) {
      // The member's next request has overtaken this one in the network.
      this.supersede(poll);
      return poll;
    }
    if (latest !== undefined && this.#polls.has(latest)) this.supersede(latest);
    if (sequence !== 0) this.#latest.set(member, poll);
    this.#polls.add(poll);
    return poll;
  }

  readonly #forget = (poll: Poll): void => {
    if (this.#latest.get(poll.member) === poll) this.#latest.delete(poll.member);
  };

  /** Whether an earlier request with this member and sequence number has no response yet. */
  isPending({ member, sequence }: Pick<WaitingMember, "member" | "sequence">): boolean {
    return this.#latest.get(member)?.sequence === sequence;
  }

  /** Proposes the poll's settlements and removes it. The caller ends it. @returns false if it was not in the queue */
  remove(poll: Poll): boolean {
    // A poll that never entered the queue counts as older than all that did.
    if (!this.#polls.has(poll)) poll.settle?.();
    else if (poll.settle !== undefined) this.settleAll();
    return this.#polls.delete(poll);
  }

  /** Ends a poll whose member has sent a later request. */
  supersede(poll: Poll): void {
    this.remove(poll);
    const metadata = { group: this.#name, member: poll.member, sequence: `${poll.sequence}` };
    poll.reject(this.#groups.refusal("CALL_SUPERSEDED", metadata));
  }

  /** Puts polls whose delivery was empty back at the front, or ends those that may not wait again. */
  putBack(polls: readonly Poll[]): void {
    const waiting: Poll[] = [];
    for (const poll of polls) {
      if (poll.isGivenUp || poll.isDrained || !poll.hasCaller) poll.resolve(NOTHING_RECEIVED);
      else if (poll.sequence !== 0 && this.#latest.get(poll.member) !== poll) this.supersede(poll);
      else waiting.push(poll);
    }
    if (waiting.length > 0) this.#polls = new Set([...waiting, ...this.#polls]);
  }

  rejectAll(error: unknown): void {
    const polls = this.#polls;
    this.#polls = new Set();
    for (const poll of polls) {
      poll.settle?.();
      poll.reject(error);
    }
  }

  /**
   * Sends an empty response to the polls that have waited long enough.
   * @param undeliveredCount the number of new records that are still to be delivered. The polls that will get them stay.
   */
  expire(allSettled: boolean, undeliveredCount = 0): void {
    const nowMs = this.#groups.clock.monotonicMs();
    let left = undeliveredCount;
    for (const poll of this.#polls) {
      if (left > 0) left -= poll.recordsMax;
      else if (poll.untilMs <= nowMs) {
        this.#polls.delete(poll);
        poll.resolve({ records: NO_RECORDS, delivered: undefined, allSettled });
      }
    }
  }

  /** Proposes the settlements of all polls. It must be called before any other settlement or delivery is proposed. */
  settleAll(): void {
    this.#settleByMs = Number.POSITIVE_INFINITY;
    for (const poll of this.#polls) {
      poll.settle?.();
      poll.settle = undefined;
    }
  }

  /** As {@link settleAll}, but waits for the next append if the last one, at `appendedMs`, was recent. */
  settleSoon(appendedMs: number): void {
    const settling = [...this.#polls].filter(({ settle }) => settle !== undefined);
    const nowMs = this.#groups.clock.monotonicMs();
    const byMs = Math.min(this.#settleByMs, nowMs + SETTLE_MS_MAX);
    const canWait = settling.length > 0 && settling.every(({ canSettleLater }) => canSettleLater);
    if (canWait && nowMs < appendedMs + SETTLE_MS_MAX && nowMs < byMs) this.#settleByMs = byMs;
    else this.settleAll();
  }
}
