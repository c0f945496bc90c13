import type { Clock, Logger } from "../base/environment.ts";
import { DAY_MS, HOUR_MS } from "../base/units.ts";
import { clusterAheadUs } from "../topics/delivery/releaser.ts";
import { TIME_AHEAD_US_MAX } from "../topics/records/append-times.ts";

/** Two clocks that differ by more than this disagree. */
const FAR_US = TIME_AHEAD_US_MAX;
/** How long nothing is removed by age after the clock has jumped ahead, so that it can be corrected. */
const DOUBT_MS = HOUR_MS;
/** After a start the clock may have jumped ahead if the last append is longer ago than this. */
const IDLE_US_MAX = 600_000_000;
/** For the expiry of keys, so much of that gap has really passed. Otherwise a restart would revive one-time codes and locks. */
const BELIEVED_GAP_US = DAY_MS * 1_000;

const JUMPS_KEPT = 8;
/** Every entry asks for the peers' clocks, so they are collected at most this often. */
const PEERS_MS = 100;

const NONE: readonly number[] = [];

interface Jump {
  /** When it was noticed, by the monotonic clock. */
  readonly atMs: number;
  /** The wall clock less the monotonic clock before the jump. */
  readonly differenceUs: number;
  /** What the wall clock showed then. */
  readonly wallUs: number;
  /** It was inferred at the start from the time of the last append. An idle or stopped server looks the same. */
  readonly isInferred: boolean;
}

interface Options {
  readonly clock: Clock;
  readonly logger: Logger;
  /** By how much the clock of each peer is ahead of this node's. */
  peerOffsetsUs(): readonly number[];
  /** The last append time of each open replica; 0 if it has none. */
  appendTimesUs(): readonly number[];
}

/**
 * Decides whether this node's wall clock may be used to remove what has expired (ADR 76). It is in doubt after it has jumped
 * ahead, as without a battery or with a wrong time service, and while it disagrees with the peers.
 */
export class ClockWatch {
  readonly #options: Options;
  /** Oldest first. */
  #jumps: readonly Jump[] = [];
  /** The wall clock less the monotonic clock at the last look. */
  #differenceUs: number | undefined;
  #hasSeenTopics = false;
  #clusterAheadUs = 0;
  #peersMs = Number.NEGATIVE_INFINITY;

  constructor(options: Options) {
    this.#options = options;
  }

  /** False while no record may be removed by age. */
  get isTrusted(): boolean {
    const { clock, peerOffsetsUs } = this.#options;
    this.#look();
    const isRecent = ({ atMs }: Jump) => clock.monotonicMs() - atMs < DOUBT_MS;
    return !isClockFar(peerOffsetsUs()) && !this.#jumps.some(isRecent);
  }

  /**
   * The times that it may be now if the wall clock is wrong: what the clock would show without each recent jump, and
   * the time of the cluster's majority. The result is empty if they all agree with the wall clock.
   *
   * @param lifetimeMs of what expires. A jump that was observed counts for this long, so that it shortens no lifetime
   * @param startUs when the lifetime began. An earlier jump cannot shorten it
   * @param believedUs the part of an inferred jump that counts as time that has passed
   */
  otherTimesUs(lifetimeMs: number, startUs = 0, believedUs = 0): readonly number[] {
    const { clock, peerOffsetsUs } = this.#options;
    const differenceUs = this.#look();
    const nowMs = clock.monotonicMs();
    if (nowMs - this.#peersMs >= PEERS_MS) {
      this.#peersMs = nowMs;
      this.#clusterAheadUs = clusterAheadUs(peerOffsetsUs());
    }
    const isAgreed = Math.abs(this.#clusterAheadUs) <= FAR_US;
    if (isAgreed && this.#jumps.length === 0) return NONE;
    const differencesUs = isAgreed ? [] : [differenceUs + this.#clusterAheadUs];
    for (const jump of this.#jumps) {
      if (startUs > jump.wallUs - FAR_US / 2) continue;
      const doubtMs = jump.isInferred ? DOUBT_MS : Math.max(DOUBT_MS, lifetimeMs);
      const isUndone = differenceUs - jump.differenceUs <= FAR_US;
      if (isUndone || nowMs - jump.atMs >= doubtMs) continue;
      differencesUs.push(jump.differenceUs + (jump.isInferred ? believedUs : 0));
    }
    return differencesUs.map((one) => Math.max(0, Math.floor(one + nowMs * 1_000)));
  }

  /** The earliest time that it may be now. See {@link otherTimesUs}. */
  earliestUs(lifetimeMs: number): number {
    const wallUs = this.#options.clock.wallUs();
    return Math.min(wallUs, ...this.otherTimesUs(lifetimeMs));
  }

  /** By how much the wall clock may be ahead, for the deadline of a key. See {@link otherTimesUs}. */
  doubtUs(startUs: number, lifetimeMs: number): number {
    const timesUs = this.otherTimesUs(lifetimeMs, startUs, BELIEVED_GAP_US);
    if (timesUs.length === 0) return 0;
    return Math.max(0, this.#options.clock.wallUs() - Math.min(...timesUs));
  }

  /** Notes a jump since the last call. @returns the wall clock less the monotonic clock */
  #look(): number {
    const { clock, appendTimesUs } = this.#options;
    const [nowUs, atMs] = [clock.wallUs(), clock.monotonicMs()];
    const differenceUs = nowUs - atMs * 1_000;
    const jumpUs = differenceUs - (this.#differenceUs ?? differenceUs);
    this.#differenceUs = differenceUs;
    if (jumpUs > FAR_US) this.#note(atMs, differenceUs, jumpUs, false);
    if (this.#hasSeenTopics) return differenceUs;
    const timesUs = appendTimesUs();
    this.#hasSeenTopics = timesUs.length > 0;
    const pastUs = timesUs.filter((timeUs) => timeUs <= nowUs);
    const idleUs = nowUs - (pastUs.reduce((newest, one) => Math.max(newest, one), 0) || nowUs);
    if (idleUs > IDLE_US_MAX) this.#note(atMs, differenceUs, idleUs, true);
    return differenceUs;
  }

  #note(atMs: number, afterUs: number, aheadUs: number, isInferred: boolean): void {
    const wallUs = afterUs + atMs * 1_000;
    const jump = { atMs, wallUs, differenceUs: afterUs - aheadUs, isInferred };
    this.#jumps = [...this.#jumps.slice(1 - JUMPS_KEPT), jump];
    this.#options.logger.warn(
      "The clock is far ahead of the last known time; retention by age is paused for an hour",
      { aheadSeconds: Math.round(aheadUs / 1e6) },
    );
  }
}

/**
 * True when this node's clock is far from those of most peers that it has heard of: which of them is right is not
 * known, but records that are removed do not come back.
 *
 * @param offsetsUs what peers' clocks are ahead of ours, in microseconds
 */
export function isClockFar(offsetsUs: readonly number[]): boolean {
  const far = offsetsUs.filter((offsetUs) => Math.abs(offsetUs) > FAR_US);
  return far.length > offsetsUs.length / 2;
}
