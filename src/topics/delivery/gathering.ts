import type { Clock } from "../../base/environment.ts";
import type { GroupState } from "../groups/state.ts";
import type { WaitingMember } from "./picker.ts";

/** The length of the gathering window. */
const WINDOW_MS = 4;

/** A window opens only while at least this many records are appended per {@link WINDOW_MS}. */
const WINDOW_RECORDS_MIN = 20;

/** After the window, the delivery waits at most this long for an append whose entry it can share. */
const SHARE_MS_MAX = 4;

/** No window opens for this long after a hot key has filled a delivery, because waiting would increase its lag. */
const HOT_KEY_MS = 40;

const NEVER = Number.NEGATIVE_INFINITY;

/** The appends that were proposed on a topic. All of its consumer groups share one tally, so an idle one costs nothing. */
export class AppendTally {
  recordCount = 0;
  /** When the last append was proposed, and its size. */
  lastMs = NEVER;
  lastRecordCount = 0;

  add(recordCount: number, nowMs: number): void {
    this.recordCount += recordCount;
    this.lastMs = nowMs;
    this.lastRecordCount = recordCount;
  }
}

/**
 * Decides how long new records are gathered (batched) before the next delivery. A delivery costs about the same whatever
 * its size, so under load each delivery opens a window in which there is no other:
 *
 *     delivery        isOver                 deadlineMs
 *        |-- WINDOW_MS --|---- SHARE_MS_MAX ----|
 *          no delivery     the next append        the delivery gets an
 *                          triggers it            entry of its own
 *
 * The window ends early when the waiting members cannot take more records: see {@link isEnough}. All times are those of
 * the monotonic clock.
 */
export class Gathering {
  readonly #clock: Clock;
  readonly #appends: Readonly<AppendTally>;
  /** When the window ends. It is {@link NEVER} while no window is open. */
  #untilMs = NEVER;
  /** When the last delivery was proposed, and the tally of appended records at that time. */
  #deliveredMs = NEVER;
  #talliedCount: number;
  #hotKeyUntilMs = NEVER;

  constructor(clock: Clock, appends: Readonly<AppendTally>) {
    this.#clock = clock;
    this.#appends = appends;
    this.#talliedCount = appends.recordCount;
  }

  /** When the gathered records are delivered even without an append. */
  get deadlineMs(): number {
    return this.#untilMs + SHARE_MS_MAX;
  }

  get isOver(): boolean {
    return this.#clock.monotonicMs() >= this.#untilMs;
  }

  /** Notes that a delivery is proposed, and opens a window if records arrive fast enough. */
  delivering(hasHotKey: boolean): void {
    const nowMs = this.#clock.monotonicMs();
    if (hasHotKey) this.#hotKeyUntilMs = nowMs + HOT_KEY_MS;
    const windowCount = Math.max(1, nowMs - this.#deliveredMs) / WINDOW_MS;
    const isBusy =
      nowMs < this.#appends.lastMs + SHARE_MS_MAX &&
      this.#appends.recordCount - this.#talliedCount >= WINDOW_RECORDS_MIN * windowCount;
    this.#untilMs = isBusy && nowMs >= this.#hotKeyUntilMs ? nowMs + WINDOW_MS : NEVER;
    this.#deliveredMs = nowMs;
    this.#talliedCount = this.#appends.recordCount;
  }

  /** Notes that the delivery was applied. Even if that outlasted the window, the next one may wait for an append. */
  delivered(): void {
    if (this.#untilMs !== NEVER) this.#untilMs = Math.max(this.#untilMs, this.#clock.monotonicMs());
  }

  /** Closes the window, so that the next delivery is picked at once. */
  end(): void {
    this.#untilMs = NEVER;
  }

  /** Whether the last append alone fills the response of the first member. */
  isAppendEnough([first]: Iterable<WaitingMember>): boolean {
    return this.#appends.lastRecordCount >= (first?.recordsMax ?? 0);
  }

  /** Whether the topic has as many new records as the members can take, so that waiting gains nothing. */
  isEnough(
    { position, settings, behind }: GroupState,
    members: Iterable<WaitingMember>,
    nextOffset: number,
  ): boolean {
    // The records of a lane that is behind go to one member, however many members wait.
    const isOneEnough = behind > 0 || this.isAppendEnough(members);
    let wanted = 0;
    for (const { recordsMax } of members) {
      wanted += recordsMax;
      if (isOneEnough || wanted >= settings.openMax) break;
    }
    return nextOffset - position >= Math.min(wanted, settings.openMax);
  }
}
