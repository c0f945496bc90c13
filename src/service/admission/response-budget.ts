import type { Budget } from "../../base/budget.ts";
import type { Clock } from "../../base/environment.ts";

/** A stream is slow when its client took longer than this part of `stuckMs` for a message, within the last `stuckMs`. */
const SLOW_PART = 0.1;

/** All slow streams are one owner in the budget, which gets half of what the other streams leave. */
const SLOW = { owner: "slow", weight: 1 };
const PROMPT = { owner: "prompt", weight: Number.POSITIVE_INFINITY };

function kindOf(isSlow: boolean) {
  return isSlow ? SLOW : PROMPT;
}

/** Messages that are in memory already may exceed the budget by this factor before they are refused. */
const OVERDRAFT = 4;

/**
 * The memory of all streams for messages that their clients have not read yet. When it is used up, a stream waits
 * before it reads its next message.
 *
 * Slow clients must not stop the others: streams whose client was slow get only a share. The stream that has waited
 * longest for its client is ended after `stuckMs` if others need the memory.
 */
export class ResponseBudget {
  readonly #budget: Budget;
  readonly #overdraft: number;
  readonly #stuckMs: number;
  readonly #clock: Clock;
  /** Streams whose message waits for the client, the longest wait first. */
  readonly #stuck = new Map<ResponseShare, number>();
  /** The streams that hold a message which several of them send. It is counted once. */
  readonly #shared = new Map<object, SharedMessage>();
  #cancelTimer: (() => void) | undefined;

  /** @param stuckMs when a client has read nothing for so long, its stream may be ended if others need the memory */
  constructor(budget: Budget, stuckMs: number, clock: Clock, overdraft = OVERDRAFT) {
    this.#budget = budget;
    this.#overdraft = overdraft;
    this.#stuckMs = stuckMs;
    this.#clock = clock;
  }

  /**
   * @param evict ends the stream, at once or later; it then gives its share back by `close`. Without it, this budget never
   *   ends the stream
   * @param outer a share of a larger budget, in which everything counts too. A caller whose client does not read then waits
   *   in its own budget, and not among the others
   */
  open(evict: (() => void) | undefined, outer?: ResponseShare): ResponseShare {
    return new ResponseShare(this, evict, outer);
  }

  get bytes(): number {
    return this.#budget.bytes;
  }

  get bytesMax(): number {
    return this.#budget.bytesMax;
  }

  get isOverdrawn(): boolean {
    return this.bytes > this.#overdraft * this.bytesMax;
  }

  /** The bytes that are free, and for which no stream waits. */
  get spareBytes(): number {
    return this.#budget.hasWaiting ? 0 : Math.max(0, this.#budget.freeBytes);
  }

  /** Called by shares only, as are the following methods. */
  add(bytes: number, isSlow: boolean): void {
    this.#budget.add(kindOf(isSlow).owner, bytes);
    if (bytes < 0) this.evictStuck();
  }

  /** Counts `bytes` when there is room for them now. With `queues`, only when nothing waits. */
  tryAdd(bytes: number, queues: boolean, isSlow: boolean): boolean {
    const { owner, weight } = kindOf(isSlow);
    // Slow streams always queue: each gets its turn.
    if ((queues || isSlow) && this.#budget.isWaiting(owner)) return false;
    if (!this.#budget.fits(owner, bytes, weight)) return false;
    this.add(bytes, isSlow);
    return true;
  }

  /** The same for a message that other streams may hold already. */
  tryShare(shared: object, bytes: number, isSlow: boolean): boolean {
    const known = this.#shared.get(shared);
    if (known !== undefined) known.holders += 1;
    else if (!this.tryAdd(bytes, false, isSlow)) return false;
    else this.#shared.set(shared, { bytes, isSlow, holders: 1 });
    return true;
  }

  unshare(shared: object): void {
    const known = this.#shared.get(shared);
    if (known === undefined) return;
    known.holders -= 1;
    if (known.holders === 0) {
      this.#shared.delete(shared);
      this.add(-known.bytes, known.isSlow);
    } else this.evictStuck(); // the stream that was ended made no room: end the next one
  }

  /** See {@link Budget.enqueue}. */
  enqueue(bytes: number, isSlow: boolean, grant: () => void): () => void {
    const { owner, weight } = kindOf(isSlow);
    return this.#budget.enqueue(owner, { bytes, weight, grant });
  }

  setStuck(share: ResponseShare, isStuck: boolean): void {
    const nowMs = this.#clock.monotonicMs();
    const sinceMs = this.#stuck.get(share);
    this.#stuck.delete(share);
    if (isStuck) this.#stuck.set(share, nowMs);
    else if (sinceMs !== undefined && nowMs - sinceMs > SLOW_PART * this.#stuckMs) {
      share.slowUntilMs = nowMs + this.#stuckMs;
    }
    if (isStuck) this.evictStuck();
  }

  /** Decides whether a stream counts as slow from now on, with the `bytes` that it still holds. */
  judge(share: ResponseShare, bytes: number): void {
    const isSlow = this.#clock.monotonicMs() < share.slowUntilMs;
    if (!isSlow) share.slowUntilMs = 0;
    if (isSlow === share.isSlow) return;
    share.isSlow = isSlow;
    this.add(bytes, isSlow);
    this.add(-bytes, !isSlow);
  }

  /** While streams wait for room, ends the one that has waited longest for its client. */
  evictStuck(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
    const budget = this.#budget;
    if (!budget.hasWaiting) return;
    // Slow streams that only wait for each other are no reason to end a stream that has paused once.
    const isAmongSlow = !budget.isWaiting(PROMPT.owner) && budget.bytesOf(SLOW.owner) > 0;
    for (const [share, sinceMs] of this.#stuck) {
      if (isAmongSlow && !share.isSlow) continue;
      const restMs = sinceMs + this.#stuckMs - this.#clock.monotonicMs();
      if (restMs > 0) {
        this.#cancelTimer = this.#clock.schedule(restMs, () => this.evictStuck());
        return;
      }
      this.#stuck.delete(share);
      // The loop reaches it again, and then sets the timer.
      if (share.isProgressing?.() === true) this.#stuck.set(share, this.#clock.monotonicMs());
      // Its bytes are released when it is closed, which calls this method again.
      else if (share.evict()) return;
    }
  }
}

export interface ShareSource {
  open(evict: () => void): ResponseShare;
}

interface SharedMessage {
  readonly bytes: number;
  /** A slow stream held it first. */
  readonly isSlow: boolean;
  holders: number;
}

/** One stream's share of a {@link ResponseBudget}: one message at a time. */
export class ResponseShare {
  /** What it holds counts among the bytes of slow streams. Set by the budget, as is {@link slowUntilMs}. */
  isSlow = false;
  /** 0: its client was not slow lately. */
  slowUntilMs = 0;
  /** For a message that may take a slow client long: whether it has read a part since the last call. */
  isProgressing: (() => boolean) | undefined;
  readonly #budget: ResponseBudget;
  readonly #evict: (() => void) | undefined;
  readonly #outer: ResponseShare | undefined;
  #bytes = 0;
  #shared: object | undefined;
  #isClosed = false;
  #pendingBytes = 0;
  #isWaiting = false;
  #isStuck = false;
  /** Ends a wait in {@link take} without any room. */
  #endWait: (() => void) | undefined;

  constructor(budget: ResponseBudget, evict: (() => void) | undefined, outer?: ResponseShare) {
    this.#outer = outer;
    this.#budget = budget;
    this.#evict = evict;
  }

  /** The budget holds far more than its limit. */
  get isOverdrawn(): boolean {
    return this.overdrawnBytesMax !== undefined;
  }

  /** The limit of the budget that is overdrawn; undefined if none is. */
  get overdrawnBytesMax(): number | undefined {
    return this.#budget.isOverdrawn ? this.#budget.bytesMax : this.#outer?.overdrawnBytesMax;
  }

  get heldBytes(): number {
    return this.#bytes;
  }

  /** See {@link ResponseBudget.spareBytes}. */
  get spareBytes(): number {
    return Math.min(this.#budget.spareBytes, this.#outer?.spareBytes ?? Number.POSITIVE_INFINITY);
  }

  /**
   * Enlarges what it holds toward `bytes` without waiting. It takes at most half of the spare bytes, so that one slow client
   * leaves room for the other reads of its caller.
   * @returns the bytes that it holds now
   */
  grow(bytes: number): number {
    if (bytes > this.#bytes)
      this.hold(Math.min(bytes, this.#bytes + Math.floor(this.spareBytes / 2)));
    return this.#bytes;
  }

  /** Another share for the same stream: for a message that it has beside the others. */
  another(): ResponseShare {
    return new ResponseShare(this.#budget, this.#evict, this.#outer?.another());
  }

  /** Resolves when a message of `bytes` may be read, or the stream is closed. */
  async take(bytes: number): Promise<void> {
    this.giveBack();
    if (this.#isClosed) return;
    if (this.#budget.tryAdd(bytes, true, this.isSlow)) this.#bytes = bytes;
    else await this.#waitForRoom(bytes);
    await this.#outer?.take(bytes);
  }

  #waitForRoom(bytes: number): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    const withdraw = this.#budget.enqueue(bytes, this.isSlow, () => {
      this.#bytes += bytes;
      this.#endWait = undefined;
      resolve();
    });
    this.#endWait = () => {
      withdraw();
      resolve();
    };
    this.#budget.evictStuck();
    return promise;
  }

  /** As {@link take}, if that is possible at once. @returns false when it is not */
  tryTake(bytes: number): boolean {
    this.giveBack();
    if (this.#isClosed) return true;
    if (!this.#budget.tryAdd(bytes, true, this.isSlow)) return false;
    this.#bytes = bytes;
    return this.#keepIf(this.#outer?.tryTake(bytes));
  }

  /**
   * Holds a message that is in memory already, so that it does not wait for streams that read from disk: tails are
   * served from memory while others use up the budget.
   * @param shared an object that other streams may send too, and that is in memory once
   * @returns false when there is no room: then call {@link take}
   */
  tryHold(bytes: number, shared?: object): boolean {
    this.giveBack();
    if (this.#isClosed) return true;
    if (shared !== undefined) {
      if (!this.#budget.tryShare(shared, bytes, this.isSlow)) return false;
      this.#shared = shared;
    } else {
      if (!this.#budget.tryAdd(bytes, false, this.isSlow)) return false;
      this.#bytes = bytes;
    }
    return this.#keepIf(this.#outer?.tryHold(bytes, shared));
  }

  #keepIf(fitsOuter = true): boolean {
    if (!fitsOuter) this.giveBack();
    return fitsOuter;
  }

  /** Sets the actual size of the message that was read. */
  hold(bytes: number): void {
    if (!this.#isClosed) this.#set(bytes);
    this.#outer?.hold(bytes);
  }

  /** So many bytes of copies wait for the client in addition to the held message; 0: none. */
  pend(bytes: number): void {
    if (this.#isClosed) return;
    const change = bytes - this.#pendingBytes;
    this.#mark(this.#isWaiting || bytes > 0);
    this.#pendingBytes = bytes;
    if (change !== 0) this.#budget.add(change, this.isSlow);
    this.#outer?.pend(bytes);
  }

  /** The message was written, and now waits for its client. */
  wait(): void {
    if (this.#isClosed) return;
    this.#isWaiting = this.#bytes > 0 || this.#shared !== undefined;
    this.#mark(this.#isWaiting || this.#pendingBytes > 0);
    this.#outer?.wait();
  }

  /** The client has read the message, or there is none. */
  giveBack(): void {
    this.#isWaiting = false;
    this.#mark(this.#pendingBytes > 0);
    const shared = this.#shared;
    this.#shared = undefined;
    if (shared !== undefined) this.#budget.unshare(shared);
    this.#set(0);
    // A claim that waits must stay with its owner.
    if (this.slowUntilMs > 0 && this.#endWait === undefined)
      this.#budget.judge(this, this.#bytes + this.#pendingBytes);
    this.#outer?.giveBack();
  }

  /** The call is over. */
  close(): void {
    this.pend(0);
    this.#isClosed = true;
    this.#endWait?.();
    this.giveBack();
    this.#outer?.close();
  }

  /** @returns false when the stream is closed already */
  evict(): boolean {
    if (this.#isClosed) return false;
    this.#evict?.();
    return true;
  }

  /** A stream waits for its client from the first waiting byte until there is none. */
  #mark(isStuck: boolean): void {
    if (isStuck === this.#isStuck || this.#evict === undefined) return;
    this.#isStuck = isStuck;
    this.#budget.setStuck(this, isStuck);
  }

  #set(bytes: number): void {
    const change = bytes - this.#bytes;
    this.#bytes = bytes;
    if (change !== 0) this.#budget.add(change, this.isSlow);
  }
}
