import type { CallerLimits } from "../../access/access-state.ts";
import { type Caller, writerOf } from "../../access/caller.ts";
import type { Abortable } from "../../base/abortable.ts";
import type { Clock } from "../../base/environment.ts";
import { ProglogError, withOutcome } from "../../base/errors.ts";
import { pause } from "../../base/pause.ts";
import { KIB } from "../../base/units.ts";
import { waitFor } from "../../base/wait.ts";

/** A caller may use so many seconds' worth at once after a pause. */
const BURST_SECONDS = 1;

/** The limit on calls is enough for smaller responses. */
const UNDELAYED_BYTES_MAX = 4 * KIB;

/** Idle meters are dropped when there are this many. */
const IDLE_METERS_MAX = 10_000;

/** How often a batch checks whether another one of its caller has been counted. */
const TURN_CHECK_MS = 2;

const PRODUCE_STREAM = "proglog.v1.LogService/ProduceStream";
const OPEN_PRODUCER = "proglog.v1.LogService/OpenProducer";

interface MeteredRequest {
  readonly entrance: { readonly name: string; readonly isStreaming: boolean };
  readonly delayMsMax?: number;
  readonly deadlineMs?: number | undefined;
  meter: CallerMeter | undefined;
  delayMs?: number;
  whenOver(ending: () => void): void;
}

interface WaitingCall extends Abortable {
  /** Its deadline, in monotonic time. */
  readonly giveUpMs: number;
}

/** A request whose batches take turns. The meter keeps the last one, so it should refer to nothing else. */
export interface TurnTaker {
  /** Its next batch need not wait for the limits, unless another request has had a turn since its last one. */
  mayOverdraw: boolean;
}

/** The meters of the callers that have limits. */
export class CallerMeters {
  readonly #clock: Clock;
  readonly #meters = new Map<string, CallerMeter>();
  /** At least twice the meters that the last sweep kept, so that many busy callers do not cause a sweep per call. */
  #sweepSize = IDLE_METERS_MAX;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get size(): number {
    return this.#meters.size;
  }

  of(caller: Caller): CallerMeter {
    const { limits, name } = caller;
    const key = writerOf(caller);
    let meter = this.#meters.get(key);
    if (meter === undefined) {
      if (this.#meters.size >= this.#sweepSize) this.#dropIdle();
      meter = new CallerMeter(name, this.#clock);
      this.#meters.set(key, meter);
    }
    meter.limits = limits;
    return meter;
  }

  /** Counts a new call, and gives it the caller's meter. @throws RATE_LIMITED */
  begin(context: MeteredRequest, caller: Caller): void {
    const meter = this.of(caller);
    const { name, isStreaming } = context.entrance;
    const { delayMsMax = 0, deadlineMs = delayMsMax } = context;
    if (name === OPEN_PRODUCER && meter.prepaidOpenCount > 0) meter.prepaidOpenCount -= 1;
    else context.delayMs = meter.begin(Math.min(delayMsMax, deadlineMs));
    if (isStreaming) context.whenOver(meter.openStream());
    if (name === PRODUCE_STREAM) meter.prepaidOpenCount += 1;
    context.meter = meter;
  }

  #dropIdle(): void {
    for (const [key, meter] of this.#meters) if (meter.isIdle) this.#meters.delete(key);
    this.#sweepSize = Math.max(IDLE_METERS_MAX, 2 * this.#meters.size);
  }
}

const MEASURES = ["calls", "records", "bytes"] as const;
type Measure = (typeof MEASURES)[number];

/** Limits what a caller uses. A call may exceed a limit once it has begun; then the next one waits longer. */
export class CallerMeter {
  /** An open ProduceStream includes one OpenProducer, so that `produce` costs the same with and without a producer. */
  prepaidOpenCount = 0;
  readonly #clock: Clock;
  readonly #name: string;
  #limits: Readonly<Record<Measure, number>> = { calls: 0, records: 0, bytes: 0 };
  #streamsMax = 0;
  /** The time up to which the caller has used what it may, by measure. */
  readonly #freeMs: Record<Measure, number> = { calls: 0, records: 0, bytes: 0 };
  #streams = 0;
  #isTurnTaken = false;
  #lastTaker: TurnTaker | undefined;

  constructor(name: string, clock: Clock) {
    this.#name = name;
    this.#clock = clock;
  }

  set limits(limits: CallerLimits) {
    const { callsPerSecond, recordsPerSecond, bytesPerSecond, streams } = limits;
    this.#limits = { calls: callsPerSecond, records: recordsPerSecond, bytes: bytesPerSecond };
    this.#streamsMax = streams;
  }

  get isIdle(): boolean {
    return this.#streams === 0 && this.waitMs === 0;
  }

  /** Counts a call. @returns how long it must wait before it begins @throws RATE_LIMITED if that exceeds `waitMsMax` */
  begin(waitMsMax = 0): number {
    const { waitMs } = this;
    if (waitMs > Math.max(0, waitMsMax)) throw this.#exceeded("start the call", waitMs);
    this.use("calls", 1);
    return waitMs;
  }

  /** @returns a function to call at its end @throws RATE_LIMITED */
  openStream(): () => void {
    if (this.#streamsMax > 0 && this.#streams >= this.#streamsMax) {
      throw new ProglogError(
        "RATE_LIMITED",
        `Cannot open a stream: ${JSON.stringify(this.#name)} has reached its limit of ${this.#streams} open streams; close one first`,
      );
    }
    this.#streams += 1;
    return () => {
      this.#streams -= 1;
      this.prepaidOpenCount = Math.min(this.prepaidOpenCount, this.#streams);
    };
  }

  use(measure: Measure, count: number): void {
    const perSecond = this.#limits[measure];
    if (perSecond === 0) return;
    const startMs = Math.max(this.#freeMs[measure], this.#clock.monotonicMs());
    this.#freeMs[measure] = startMs + (count * 1_000) / perSecond;
  }

  /** Lowers `wanted` to what the caller may use at once. */
  portionOf(measure: Measure, wanted: number): number {
    const perSecond = this.#limits[measure];
    return perSecond === 0 ? wanted : Math.min(wanted, BURST_SECONDS * perSecond);
  }

  exceeds(measure: Measure): boolean {
    return this.#freeMs[measure] - this.#clock.monotonicMs() > BURST_SECONDS * 1_000;
  }

  /** The caller has used more records or bytes than its limits allow by now. */
  get isAhead(): boolean {
    return this.exceeds("bytes") || this.exceeds("records");
  }

  /** {@link whenFree} for a call that must not continue when it is aborted. @throws the call's reason, and as {@link checkFreeBy} */
  async whenFreeOrThrow(context: WaitingCall): Promise<void> {
    this.checkFreeBy(context.giveUpMs);
    await this.whenFree(context);
    if (context.reason !== undefined) throw withOutcome(context.reason, "none");
  }

  /** Counts the response of a read, as soon as the earlier ones leave room for it. @throws the call's reason */
  async send(byteCount: number, context: WaitingCall): Promise<void> {
    while (byteCount > UNDELAYED_BYTES_MAX && this.exceeds("bytes"))
      await this.whenFreeOrThrow(context);
    this.use("bytes", byteCount);
  }

  /** Resolves when a stream may continue, or its call is over; undefined: at once. */
  whenFree(context: Abortable): Promise<void> | undefined {
    const { waitMs } = this;
    return waitMs === 0 ? undefined : waitFor(this.#clock, waitMs, context);
  }

  /**
   * Waits until the limits on records and bytes allow another batch. The size of a compressed batch is known only when
   * it has been decompressed, so the batches of all connections of the caller take turns.
   * @param dueMs the latest end of the wait, in monotonic time
   * @returns a function to call when the batch has been counted
   * @throws RATE_LIMITED if the wait would be longer, or if `waiter` is aborted during it
   */
  async takeTurn(taker: TurnTaker, waiter: Abortable, dueMs: number): Promise<() => void> {
    for (;;) {
      const { bytes, records } = this.#freeMs;
      const isExempt = taker.mayOverdraw && taker === this.#lastTaker;
      const waitMs = isExempt ? 0 : this.#waitMsFor(Math.max(bytes, records));
      if (waitMs === 0 && !this.#isTurnTaken) break;
      const isTooLong = this.#clock.monotonicMs() + waitMs > dueMs;
      if (isTooLong || (waitMs > 0 && waiter.reason !== undefined))
        throw this.#exceeded("append the batch", waitMs);
      if (waitMs > 0) await waitFor(this.#clock, waitMs, waiter);
      else await pause(this.#clock, TURN_CHECK_MS);
    }
    this.#isTurnTaken = true;
    this.#lastTaker = taker;
    return () => {
      this.#isTurnTaken = false;
    };
  }

  /**
   * Refuses a call instead of delaying it past its deadline, where a timeout would hide the limit.
   * @param dueMs the deadline, in monotonic time
   * @throws RATE_LIMITED
   */
  checkFreeBy(dueMs: number): void {
    const { waitMs } = this;
    if (waitMs > 0 && this.#clock.monotonicMs() + waitMs > dueMs)
      throw this.#exceeded("continue the call before its deadline", waitMs);
  }

  /** Time until the caller is at most a second's worth ahead. */
  get waitMs(): number {
    const { calls, records, bytes } = this.#freeMs;
    return this.#waitMsFor(Math.max(calls, records, bytes));
  }

  #waitMsFor(freeMs: number): number {
    return Math.max(0, freeMs - this.#clock.monotonicMs() - BURST_SECONDS * 1_000);
  }

  #exceeded(what: string, waitMs: number): ProglogError {
    const [measure = "calls"] = MEASURES.toSorted(
      (one, other) => this.#freeMs[other] - this.#freeMs[one],
    );
    const limit = `${this.#limits[measure]} ${measure} per second`;
    const retryDelayMs = Math.ceil(waitMs);
    return new ProglogError(
      "RATE_LIMITED",
      `Cannot ${what}: ${JSON.stringify(this.#name)} has exceeded its rate limit of ${limit}; retry in ${retryDelayMs} ms`,
      { metadata: { retryDelayMs } },
    );
  }
}
