import type { Clock } from "../base/environment.ts";
import { KIB } from "../base/units.ts";
import type { CoreMessage } from "./core.ts";
import {
  joinAppends,
  messageEntryCount,
  messageIndex,
  messagePayloadSizes,
  messageTerm,
} from "./core-messages.ts";

/** Bytes of payloads that are sent without further delay: from here on they cost more than their message. */
const HELD_BYTES_MAX = 64 * KIB;

/** Timers are not more exact than this, in milliseconds. */
const TIMER_STEP_MS = 1;

/** What is known of one follower. */
interface Follower {
  /** Append messages that follow one another in the log. Only the last one may be without entries. */
  held: CoreMessage[];
  /** Bytes of their payloads. */
  heldBytes: number;
  /** When they are sent at the latest, on the monotonic clock. */
  dueMs: number;
  /** When entries were last sent. */
  sentMs: number;
  /** The highest index that it has acknowledged. */
  matchIndex: number;
  /** Its last new acknowledgement came after the others had committed those entries. */
  isSpare: boolean;
}

/**
 * Delays the append messages that no commit waits for, so that several become one. A message costs both sides about
 * the same whatever its size, and one with entries costs the follower a sync. These are held, for at most `holdMs`:
 *
 * - A message without entries. It only tells the commit index, as the next one with entries does.
 * - Entries for a spare follower that has been sent others within `holdMs`. A follower is spare while the majority
 *   is complete before it acknowledges. If a faster one stalls, the held entries are sent when they are due. Their
 *   acknowledgement then completes the majority, so the follower is no longer spare.
 *
 * To Raft this is a delay in the network.
 */
export class HeldAppends {
  readonly #clock: Clock;
  readonly #holdMs: number;
  readonly #send: (toReplica: number, message: CoreMessage) => void;
  readonly #followers = new Map<number, Follower>();
  #cancelTimer: (() => void) | undefined;

  /**
   * @param holdMs 0: nothing is held
   * @param send gets the messages for each replica in the order in which they were added
   */
  constructor(
    clock: Clock,
    holdMs: number,
    send: (toReplica: number, message: CoreMessage) => void,
  ) {
    this.#clock = clock;
    this.#holdMs = holdMs;
    this.#send = send;
  }

  /** Sends an append message, now or later. */
  add(to: number, message: CoreMessage): void {
    const follower = this.#followerOf(to);
    const nowMs = this.#clock.monotonicMs();
    const { held } = follower;
    const [first] = held;
    if (first === undefined) follower.dueMs = nowMs + this.#holdMs;
    else if (messageEntryCount(held.at(-1) ?? first) === 0) held.pop();
    const last = held.at(-1);
    if (last !== undefined && !follows(message, last)) this.release(to);
    follower.held.push(message);
    if (messageEntryCount(message) > 0) {
      for (const size of messagePayloadSizes(message)) follower.heldBytes += size;
      const isBusy = last !== undefined || nowMs - follower.sentMs < this.#holdMs;
      if (!follower.isSpare || !isBusy || follower.heldBytes >= HELD_BYTES_MAX) this.release(to);
    }
    if (this.#holdMs === 0) this.release(to);
    if (follower.held.length > 0) this.#schedule(follower.dueMs - nowMs);
  }

  /** Sends what is held for that replica, as one message. */
  release(to: number): void {
    const follower = this.#followers.get(to);
    if (follower === undefined || follower.held.length === 0) return;
    const message = joinAppends(follower.held);
    follower.held = [];
    follower.heldBytes = 0;
    if (messageEntryCount(message) > 0) follower.sentMs = this.#clock.monotonicMs();
    this.#send(to, message);
  }

  /**
   * The replica has acknowledged all entries up to `index`.
   * @param commit the commit index before this acknowledgement
   */
  acknowledged(from: number, index: number, commit: number): void {
    const follower = this.#followers.get(from);
    if (follower === undefined || index <= follower.matchIndex) return;
    follower.matchIndex = index;
    follower.isSpare = index <= commit;
    if (!follower.isSpare && follower.heldBytes > 0) this.release(from);
  }

  /** The highest index that the replica has acknowledged, or 0 if that is not known. */
  matchIndexOf(replicaId: number): number {
    return this.#followers.get(replicaId)?.matchIndex ?? 0;
  }

  /** Drops what is held for that replica. Its next entries are sent at once. */
  drop(to: number): void {
    this.#followers.delete(to);
  }

  /** Drops what is held for all replicas. */
  clear(): void {
    this.#followers.clear();
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
  }

  #followerOf(replicaId: number): Follower {
    let follower = this.#followers.get(replicaId);
    if (follower === undefined) {
      follower = { held: [], heldBytes: 0, dueMs: 0, sentMs: 0, matchIndex: 0, isSpare: false };
      this.#followers.set(replicaId, follower);
    }
    return follower;
  }

  /** One timer serves all followers. A running one ends no later than a new one would. */
  #schedule(delayMs: number): void {
    this.#cancelTimer ??= this.#clock.schedule(Math.max(delayMs, TIMER_STEP_MS), this.#onTimer);
  }

  readonly #onTimer = (): void => {
    this.#cancelTimer = undefined;
    const nowMs = this.#clock.monotonicMs();
    let nextMs = Number.POSITIVE_INFINITY;
    for (const [to, { held, dueMs }] of this.#followers) {
      if (held.length === 0) continue;
      if (dueMs - nowMs < TIMER_STEP_MS) this.release(to);
      else nextMs = Math.min(nextMs, dueMs);
    }
    if (nextMs !== Number.POSITIVE_INFINITY) this.#schedule(nextMs - nowMs);
  };
}

/** True when `message` continues the log where `before` ends, for the same leader. */
function follows(message: CoreMessage, before: CoreMessage): boolean {
  const end = messageIndex(before) + messageEntryCount(before);
  return messageIndex(message) === end && messageTerm(message) === messageTerm(before);
}
