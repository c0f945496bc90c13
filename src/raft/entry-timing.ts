import type { Clock } from "../base/environment.ts";
import type { ReplicaJournal } from "../journal/types.ts";

/** The journal is outpaced if it still lacks an entry so long after the followers have committed it. */
const LATE_MS = 10;
/** It then counts as outpaced for so long. */
const OUTPACED_MS = 1_000;

/**
 * Decides when the replicated partitions of a node build their next entries. Normally that is just before the journal's
 * next flush, so that an entry has all commands that arrived during the previous one. While the followers' disks outpace
 * the journal, no commit needs that flush, and entries are built at once.
 */
export class EntryTiming {
  readonly #journal: Pick<ReplicaJournal, "beforeFlush">;
  readonly #clock: Clock;
  #waiting: (() => void)[] = [];
  #isFlushAwaited = false;
  #outpacedUntilMs: number | undefined;
  #cancelCheck: (() => void) | undefined;

  constructor(journal: Pick<ReplicaJournal, "beforeFlush">, clock: Clock) {
    this.#journal = journal;
    this.#clock = clock;
  }

  /** Calls `build` once, and never before this returns. */
  schedule(build: () => void, isSole: boolean): void {
    if (isSole) this.#journal.beforeFlush(build);
    else if (this.#isOutpaced) queueMicrotask(build);
    else {
      this.#waiting.push(build);
      if (this.#isFlushAwaited) return;
      this.#isFlushAwaited = true;
      this.#journal.beforeFlush(this.#beforeFlush);
    }
  }

  /** Followers have committed an entry that the journal lacks. One such entry at a time is watched. */
  overtaken(isJournalled: () => boolean): void {
    this.#cancelCheck ??= this.#clock.schedule(LATE_MS, () => {
      this.#cancelCheck = undefined;
      if (isJournalled()) return;
      this.#outpacedUntilMs = this.#clock.monotonicMs() + OUTPACED_MS;
      this.#buildWaiting();
    });
  }

  stop(): void {
    this.#cancelCheck?.();
  }

  get #isOutpaced(): boolean {
    return this.#outpacedUntilMs !== undefined && this.#clock.monotonicMs() < this.#outpacedUntilMs;
  }

  readonly #beforeFlush = (): void => {
    this.#isFlushAwaited = false;
    this.#buildWaiting();
  };

  #buildWaiting(): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const build of waiting) build();
  }
}
