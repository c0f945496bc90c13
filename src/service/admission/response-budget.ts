import type { Clock } from "../../base/environment.ts";

/** A stream is slow when its client took longer than this part of `stuckMs` for a message, within the last `stuckMs`. */
const SLOW_PART = 0.1;

/** Slow streams together may hold this part of the budget. */
const SLOW_BYTES_PART = 0.5;

/** Messages that are in memory already may exceed the budget by this factor before they are refused. */
const OVERDRAFT = 4;

/**
 * The memory of all streams for messages that their clients have not read yet. When it is used up, a stream waits
 * before it reads its next message.
 *
 * Slow clients must not stop the others: streams whose client was slow share one half. The stream that has waited
 * longest for its client is ended after `stuckMs` if others need the memory.
 */
export class ResponseBudget {
  readonly bytesMax: number;
  readonly #overdraft: number;
  readonly #stuckMs: number;
  readonly #clock: Clock;
  /** Streams whose message waits for the client, the longest wait first. */
  readonly #stuck = new Map<ResponseShare, number>();
  /** Streams that wait for room. Slow ones wait apart. */
  readonly #queue: ResponseShare[] = [];
  readonly #slowQueue: ResponseShare[] = [];
  /** The streams that hold a message which several of them send. It is counted once. */
  readonly #shared = new Map<object, SharedMessage>();
  /** Bytes held now. */
  bytes = 0;
  /** Those of slow streams. */
  #slowBytes = 0;
  #cancelTimer = () => {};

  /**
   * @param bytesMax bytes of messages that were read for streams and not yet by their clients
   * @param stuckMs when a client has read nothing for so long, its stream may be ended if others need the memory
   */
  constructor(bytesMax: number, stuckMs: number, clock: Clock, overdraft = OVERDRAFT) {
    this.#overdraft = overdraft;
    this.bytesMax = bytesMax;
    this.#stuckMs = stuckMs;
    this.#clock = clock;
  }

  /** @param evict ends the stream, at once or later; it then gives its share back by `close` */
  open(evict: () => void): ResponseShare {
    return new ResponseShare(this, evict);
  }

  get isOverdrawn(): boolean {
    return this.bytes > this.#overdraft * this.bytesMax;
  }

  /** The bytes that are free, and for which no stream waits. */
  get spareBytes(): number {
    const hasWaiting = this.#queue.length > 0 || this.#slowQueue.length > 0;
    return hasWaiting ? 0 : Math.max(0, this.bytesMax - this.bytes);
  }

  /** Called by shares only, as are the following methods. */
  add(bytes: number, isSlow: boolean): void {
    this.bytes += bytes;
    if (isSlow) this.#slowBytes += bytes;
    if (bytes < 0) this.#advance();
  }

  /** Counts `bytes` when there is room for them now. With `queues`, only when nothing waits. */
  tryAdd(bytes: number, queues: boolean, isSlow: boolean): boolean {
    const queue = isSlow ? this.#slowQueue : this.#queue;
    // Slow streams always queue: each gets its turn.
    if ((queues || isSlow) && queue.length > 0) return false;
    if (!this.#hasRoom(bytes, isSlow)) return false;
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
    } else this.#advance(); // the stream that was ended made no room: end the next one
  }

  enqueue(share: ResponseShare): void {
    (share.isSlow ? this.#slowQueue : this.#queue).push(share);
    this.#advance();
  }

  dequeue(share: ResponseShare): void {
    for (const queue of [this.#queue, this.#slowQueue]) {
      const at = queue.indexOf(share);
      if (at >= 0) queue.splice(at, 1);
    }
  }

  setStuck(share: ResponseShare, isStuck: boolean): void {
    const nowMs = this.#clock.monotonicMs();
    const sinceMs = this.#stuck.get(share);
    this.#stuck.delete(share);
    if (isStuck) this.#stuck.set(share, nowMs);
    else if (sinceMs !== undefined && nowMs - sinceMs > SLOW_PART * this.#stuckMs) {
      share.slowUntilMs = nowMs + this.#stuckMs;
    }
    if (isStuck) this.#advance();
  }

  /** Decides whether a stream counts as slow from now on, with the `bytes` that it still holds. */
  judge(share: ResponseShare, bytes: number): void {
    const isSlow = this.#clock.monotonicMs() < share.slowUntilMs;
    if (!isSlow) share.slowUntilMs = 0;
    if (isSlow === share.isSlow) return;
    share.isSlow = isSlow;
    this.#slowBytes += isSlow ? bytes : -bytes;
  }

  /** A single message may be larger than the budget. */
  #hasRoom(bytes: number, isSlow: boolean): boolean {
    if (this.bytes > 0 && this.bytes + bytes > this.bytesMax) return false;
    const slowBytesMax = SLOW_BYTES_PART * this.bytesMax;
    return !isSlow || this.#slowBytes === 0 || this.#slowBytes + bytes <= slowBytesMax;
  }

  /** Admits the streams for which there is room. If there is none, ends the one that has waited longest. */
  #advance(): void {
    if (this.#queue.length === 0 && this.#slowQueue.length === 0) return;
    this.#cancelTimer();
    this.#cancelTimer = () => {};
    // In turns, so that neither kind waits for the other as long as there is room.
    for (let hasAdmitted = true; hasAdmitted; ) {
      const isSlowAdmitted = this.#admitNext(this.#slowQueue, true);
      hasAdmitted = this.#admitNext(this.#queue, false) || isSlowAdmitted;
    }
    const [slow] = this.#slowQueue;
    if (this.#queue.length === 0 && slow === undefined) return;
    // Slow streams that wait for their half are helped by the end of another slow one only.
    const isHalf = this.#queue.length === 0 && this.#hasRoom(slow?.wantedBytes ?? 0, false);
    for (const [share, sinceMs] of this.#stuck) {
      if (isHalf && !share.isSlow) continue;
      const restMs = sinceMs + this.#stuckMs - this.#clock.monotonicMs();
      if (restMs > 0) {
        this.#cancelTimer = this.#clock.schedule(restMs, () => this.#advance());
        return;
      }
      this.#stuck.delete(share);
      // The loop reaches it again, and then sets the timer.
      if (share.isProgressing?.() === true) this.#stuck.set(share, this.#clock.monotonicMs());
      // Its bytes are released when it is closed, which calls this method again.
      else if (share.evict()) return;
    }
  }

  #admitNext(queue: ResponseShare[], isSlow: boolean): boolean {
    const [next] = queue;
    if (next === undefined || !this.#hasRoom(next.wantedBytes, isSlow)) return false;
    queue.shift();
    this.bytes += next.wantedBytes;
    if (next.isSlow) this.#slowBytes += next.wantedBytes;
    next.admit();
    return true;
  }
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
  readonly #evict: () => void;
  #bytes = 0;
  #shared: object | undefined;
  /** Bytes of the message for which it waits. */
  wantedBytes = 0;
  #isClosed = false;
  #pendingBytes = 0;
  #isWaiting = false;
  #isStuck = false;
  #admit: () => void = () => {};

  constructor(budget: ResponseBudget, evict: () => void) {
    this.#budget = budget;
    this.#evict = evict;
  }

  /** The budget holds far more than its limit. */
  get isOverdrawn(): boolean {
    return this.overdrawnBytesMax !== undefined;
  }

  /** The limit of the budget that is overdrawn; undefined if none is. */
  get overdrawnBytesMax(): number | undefined {
    return this.#budget.isOverdrawn ? this.#budget.bytesMax : undefined;
  }

  get heldBytes(): number {
    return this.#bytes;
  }

  /** See {@link ResponseBudget.spareBytes}. */
  get spareBytes(): number {
    return this.#budget.spareBytes;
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
    return new ResponseShare(this.#budget, this.#evict);
  }

  /** Resolves when a message of `bytes` may be read, or the stream is closed. */
  async take(bytes: number): Promise<void> {
    this.giveBack();
    if (this.#isClosed) return;
    this.wantedBytes = bytes;
    await new Promise<void>((resolve) => {
      this.#admit = resolve;
      this.#budget.enqueue(this);
    });
  }

  /** As {@link take}, if that is possible at once. @returns false when it is not */
  tryTake(bytes: number): boolean {
    this.giveBack();
    if (this.#isClosed) return true;
    if (!this.#budget.tryAdd(bytes, true, this.isSlow)) return false;
    this.#bytes = bytes;
    return true;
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
      return true;
    }
    if (!this.#budget.tryAdd(bytes, false, this.isSlow)) return false;
    this.#bytes = bytes;
    return true;
  }

  /** Sets the actual size of the message that was read. */
  hold(bytes: number): void {
    if (!this.#isClosed) this.#set(bytes);
  }

  /** So many bytes of copies wait for the client in addition to the held message; 0: none. */
  pend(bytes: number): void {
    if (this.#isClosed) return;
    const change = bytes - this.#pendingBytes;
    this.#mark(this.#isWaiting || bytes > 0);
    this.#pendingBytes = bytes;
    if (change !== 0) this.#budget.add(change, this.isSlow);
  }

  /** The message was written, and now waits for its client. */
  wait(): void {
    if (this.#isClosed) return;
    this.#isWaiting = this.#bytes > 0 || this.#shared !== undefined;
    this.#mark(this.#isWaiting || this.#pendingBytes > 0);
  }

  /** The client has read the message, or there is none. */
  giveBack(): void {
    this.#isWaiting = false;
    this.#mark(this.#pendingBytes > 0);
    const shared = this.#shared;
    this.#shared = undefined;
    if (shared !== undefined) this.#budget.unshare(shared);
    this.#set(0);
    if (this.slowUntilMs > 0) this.#budget.judge(this, this.#pendingBytes);
  }

  /** The call is over. */
  close(): void {
    this.pend(0);
    this.#isClosed = true;
    this.#budget.dequeue(this);
    this.giveBack();
    this.#admit();
  }

  /** Called by the budget when it has counted the wanted bytes. */
  admit(): void {
    this.#bytes = this.wantedBytes;
    this.#admit();
  }

  /** @returns false when the stream is closed already */
  evict(): boolean {
    if (this.#isClosed) return false;
    this.#evict();
    return true;
  }

  /** A stream waits for its client from the first waiting byte until there is none. */
  #mark(isStuck: boolean): void {
    if (isStuck === this.#isStuck) return;
    this.#isStuck = isStuck;
    this.#budget.setStuck(this, isStuck);
  }

  #set(bytes: number): void {
    const change = bytes - this.#bytes;
    this.#bytes = bytes;
    if (change !== 0) this.#budget.add(change, this.isSlow);
  }
}
