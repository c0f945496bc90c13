import type { Clock } from "../../base/environment.ts";
import type { WaitingMember } from "./picker.ts";
import type { GroupState } from "./state.ts";

/** Records are gathered for so long between two deliveries, if so many are appended meanwhile. */
const GATHER_MS = 4;
const GATHER_RECORDS_MIN = 20;

/** After so many appends since the last delivery they are gathered longer. */
const BUSY_APPENDS_MIN = 16;
const BUSY_GATHER_MS = 8;

/** After two appends that are less far apart, the next one is expected within so long: a delivery waits for it. */
const DENSE_MS = 2;

/** What was gathered shares the entry of the next append, if there is one within so long. */
const SHARE_MS_MAX = 4;

/** Nothing is gathered for so long after a key had more records than its member takes: its member is soon back. */
const CROWDED_MS = 40;

const NEVER = Number.NEGATIVE_INFINITY;

/**
 * Decides how long the records of a group are gathered before the next delivery. A delivery costs much the same whatever
 * it delivers, and delays the appends around it. So while many records come there are few deliveries, each for several
 * members. Times are those of the monotonic clock.
 */
export class Gathering {
  /** When records were appended last. */
  appendedMs = NEVER;
  readonly #clock: Clock;
  /** When the gathering is over. */
  #untilMs = NEVER;
  /** Proposes the delivery that waits. */
  #release: (() => void) | undefined;
  #lastAppendRecords = 0;
  /** Between the last two appends. */
  #gapMs = Number.POSITIVE_INFINITY;
  /** When the last delivery was picked, and what has been appended since. */
  #pickedMs = NEVER;
  #appendCount = 0;
  #recordCount = 0;
  #crowdedUntilMs = NEVER;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Then it is delivered without an append. */
  get latestMs(): number {
    return this.#untilMs + SHARE_MS_MAX;
  }

  /** The time of gathering is over. */
  get isOver(): boolean {
    return this.#clock.monotonicMs() >= this.#untilMs;
  }

  /** The last two appends came closely after each other, so that the next one is likely to come soon. */
  get isDense(): boolean {
    return this.#gapMs < DENSE_MS;
  }

  /** An append was proposed. A delivery that waits for one is proposed now. */
  appending(recordCount: number): void {
    const nowMs = this.#clock.monotonicMs();
    this.#gapMs = nowMs - this.appendedMs;
    this.appendedMs = nowMs;
    this.#lastAppendRecords = recordCount;
    this.#appendCount += 1;
    this.#recordCount += recordCount;
    this.#release?.();
  }

  /** Calls `propose` within the call that proposes the next append, or without one if that does not come soon. */
  withNextAppend(propose: () => Promise<void>): Promise<void> {
    return new Promise((resolve) => {
      const release = () => {
        cancel();
        this.#release = undefined;
        resolve(propose());
      };
      const cancel = this.#clock.schedule(DENSE_MS, release);
      this.#release = release;
    });
  }

  /** A delivery is proposed. @param isCrowded see `PickedDelivery` */
  delivering({ behind }: GroupState, isCrowded: boolean): void {
    const nowMs = this.#clock.monotonicMs();
    if (isCrowded) this.#crowdedUntilMs = nowMs + CROWDED_MS;
    const isBusy = this.#appendCount >= BUSY_APPENDS_MIN && behind === 0;
    this.#untilMs = this.#isFlowing ? nowMs + (isBusy ? BUSY_GATHER_MS : GATHER_MS) : NEVER;
    this.#pickedMs = nowMs;
    this.#appendCount = 0;
    this.#recordCount = 0;
  }

  /** It is applied. However long that has taken, the next one can still wait for an append. */
  delivered(): void {
    if (this.#untilMs !== NEVER) this.#untilMs = Math.max(this.#untilMs, this.#clock.monotonicMs());
  }

  /** The next delivery is picked at once. */
  end(): void {
    this.#untilMs = NEVER;
  }

  /** The last append had as many records as the next member wants: such appends are not gathered. */
  isAppendEnough([next]: Iterable<WaitingMember>): boolean {
    return this.#lastAppendRecords >= (next?.recordsMax ?? 0);
  }

  /** With this record there are as many new ones as the members can get: then nothing is gained by waiting. */
  enoughOffset(
    { position, settings, behind }: GroupState,
    members: Iterable<WaitingMember>,
  ): number {
    // A key that is behind goes to one member, however many wait.
    const isOneEnough = behind > 0 || this.isAppendEnough(members);
    let wanted = 0;
    for (const { recordsMax } of members) {
      wanted += recordsMax;
      if (isOneEnough || wanted >= settings.openMax) break;
    }
    return position + Math.min(wanted, settings.openMax) - 1;
  }

  /** Members that get some of so many new records now. While many come, one that would get a part waits for the rest. */
  served<M extends WaitingMember>(members: readonly M[], newCount: number): readonly M[] {
    if (!this.#isFlowing) return members;
    let left = newCount;
    const unfilled = members.findIndex(({ recordsMax }) => {
      left -= recordsMax;
      return left < 0;
    });
    return unfilled < 0 ? members : members.slice(0, Math.max(1, unfilled));
  }

  /** Many records were appended since the last delivery, they still come, and a pause leaves no key further behind. */
  get #isFlowing(): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs < this.#crowdedUntilMs || nowMs >= this.appendedMs + SHARE_MS_MAX) return false;
    const pauses = Math.max(1, nowMs - this.#pickedMs) / GATHER_MS;
    return this.#recordCount >= GATHER_RECORDS_MIN * pauses;
  }
}
