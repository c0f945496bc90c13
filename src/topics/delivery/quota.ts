/*
 * Enforces one partition's share of a consumer group's concurrency and rate, on the leader (ADR 27). Such a group delivers
 * one record per call, so that each response starts one handler.
 *
 * The concurrency bounds the records in flight, which are replicated. The rate has two token buckets, which are not:
 *
 *     picks       paces the deliveries, so that a record is leased only when it can start.
 *     responses   enforces the rate. It delays responses that a slow commit or a retried call has brought too close together.
 *
 * In one period, `responses` yields fewer than 1 + (BURST + RESPONSE_SPEED) * share tokens, so at most `share` jobs start.
 * The remaining 2% allow for responses that take different times to arrive. New buckets are empty at a time after
 * which no job has started, so a new leader never has more tokens than its predecessor would have.
 */
import { ProglogError } from "../../base/errors.ts";
import { pause } from "../../base/pause.ts";
import { GROUP_SETTINGS } from "../../base/setting-definitions.ts";
import { DAY_MS } from "../../base/units.ts";
import type { GroupSettings } from "../definitions/settings.ts";
import type { GroupState } from "../groups/state.ts";
import type { Received } from "./calls.ts";
import type { LedGroups } from "./led-groups.ts";
import { type Refill, TokenBucket } from "./token-bucket.ts";

/** Fractions of the rate. Picks are slower than responses, so that delayed responses catch up. */
const PICK_SPEED = 0.945;
const RESPONSE_SPEED = 0.95;
const BURST = 0.03;

/** Picks can make up for at least this much time, which a commit or a worker's next call may take. */
const CATCH_UP_MS = 100;

/** A response must arrive before its call times out. */
const RESPONSE_DELAY_MS_MAX = 5_000;

const LIMIT_NAMES: readonly QuotaLimit[] = ["concurrencyMax", "rateMax"];

/** Returns a limit that would leave one of the partitions without a share. */
export function indivisibleLimit(
  settings: GroupSettings,
  partitionCount: number,
): QuotaLimit | undefined {
  return LIMIT_NAMES.find((name) => (settings[name] || partitionCount) < partitionCount);
}

/** @throws SETTING_INVALID for an {@link indivisibleLimit} */
export function checkDivisible(settings: GroupSettings, partitionCount: number): void {
  const name = indivisibleLimit(settings, partitionCount);
  if (name === undefined) return;
  const { field } = GROUP_SETTINGS[name];
  const canLengthen = name === "rateMax" && (settings.ratePeriodMs ?? 0) < DAY_MS;
  const advice = canLengthen ? " with a longer rate_period (up to a day)" : "";
  throw new ProglogError(
    "SETTING_INVALID",
    `Cannot set ${field} to ${settings[name]}: it is divided among the topic's ${partitionCount} partitions. ` +
      `Use at least ${partitionCount}${advice}, or a topic with fewer partitions`,
    { metadata: { field: `settings.${field}`, partitionCount } },
  );
}

interface Buckets {
  readonly partitionCount: number;
  readonly periodMs: number;
  readonly picks: TokenBucket;
  readonly responses: TokenBucket;
  /** The response that has taken the latest token. */
  readonly last: { deliveryId?: number };
}

export class Quota {
  readonly #groups: LedGroups;
  readonly #name: string;
  readonly #ledSinceMs: number;
  #buckets: Buckets | undefined;

  /** @param ledSinceMs when this server became the leader, by the monotonic clock */
  constructor(groups: LedGroups, name: string, ledSinceMs: number) {
    this.#name = name;
    this.#ledSinceMs = ledSinceMs;
    this.#groups = groups;
  }

  /** Returns how many records may be delivered now. No delivery may be in flight. */
  room(state: GroupState): number {
    if (this.#groups.isLimitChanging(this.#name)) return 0;
    const rate = this.#rateOf(state);
    const tokens = rate?.picks.tokens(rate.ofPicks, rate.nowMs) ?? Number.POSITIVE_INFINITY;
    return Math.max(0, Math.min(this.#freeSlots(state), Math.floor(tokens)));
  }

  /** Returns the time until there is room. It is infinite if a running job must end first. */
  waitMs(state: GroupState): number {
    if (this.#groups.isLimitChanging(this.#name)) return CATCH_UP_MS;
    if (this.#freeSlots(state) <= 0) return Number.POSITIVE_INFINITY;
    const rate = this.#rateOf(state);
    return rate?.picks.waitMs(rate.ofPicks, rate.nowMs) ?? 0;
  }

  /** Counts picked records. A negative count stands for those that were not delivered after all. */
  count(state: GroupState, recordCount: number): void {
    const rate = recordCount === 0 ? undefined : this.#rateOf(state);
    rate?.picks.take(recordCount, rate.ofPicks, rate.nowMs);
  }

  /**
   * Delays a response until the rate allows its jobs to start. A repeated response counts again, because they start only now.
   * @throws RATE_LIMITED if that takes too long. The member keeps its lease, because it may have an earlier response
   */
  pace(state: GroupState, reading: Promise<Received>, isRepeated = false): Promise<Received> {
    if (state.settings.rateMax === 0) return reading;
    return reading.then(async (received) => {
      const rate = this.#rateOf(state);
      if (rate === undefined || received.delivered === undefined) return received;
      const { last, responses, ofResponses, nowMs } = rate;
      const { deliveryId, leaseEndMs } = received.delivered;
      if (last.deliveryId === deliveryId) {
        // The job starts only once, so its tokens move to the present.
        responses.take(-1, ofResponses, nowMs);
        this.count(state, -1);
      } else if (
        responses.waitMs(ofResponses, nowMs) >
        Math.min(Math.max(0, leaseEndMs - this.#groups.nowMs) / 2, RESPONSE_DELAY_MS_MAX)
      ) {
        const message = "Cannot deliver the record yet: the consumer group is at its max_rate";
        throw new ProglogError("RATE_LIMITED", message);
      }
      const delayMs = responses.waitMs(ofResponses, nowMs);
      // A response has more than one record only if they were delivered before the rate was set.
      responses.take(1, ofResponses, nowMs);
      if (isRepeated || last.deliveryId === deliveryId) this.count(state, 1);
      last.deliveryId = deliveryId;
      if (delayMs > 0) await pause(this.#groups.clock, delayMs);
      return received;
    });
  }

  /** Returns the limit that has no room for the undelivered jobs. They may be waiting for their keys too. */
  reachedLimit(state: GroupState): QuotaLimit | undefined {
    const { nowMs, replica } = this.#groups;
    const [dueRetry] = state.timers.due(nowMs);
    const { readyOpen, readyPassed } = state.lanes;
    const readyCount = readyOpen.size + readyPassed.size + state.readyUnordered.size;
    if (!dueRetry && readyCount + replica.state.countDeliverable(state.position) === 0)
      return undefined;
    if (this.#freeSlots(state) <= 0) return "concurrencyMax";
    const rate = this.#rateOf(state);
    return rate?.picks.isDepleted(rate.ofPicks, rate.nowMs) ? "rateMax" : undefined;
  }

  #freeSlots({ inFlight, settings: { concurrencyMax } }: GroupState): number {
    if (concurrencyMax === 0) return Number.POSITIVE_INFINITY;
    return this.#shareOf(concurrencyMax) - inFlight;
  }

  /** The shares of all partitions add up to the limit. */
  #shareOf(limit: number): number {
    const { index, partitionCount: known } = this.#groups.layout();
    // The state can learn of a split before the catalogue of this server does.
    const partitionCount = Math.max(known, this.#groups.replica.state.settings.partitions ?? 1);
    return Math.floor(limit / partitionCount) + Number(index < limit % partitionCount);
  }

  #rateOf(state: GroupState) {
    const { rateMax, ratePeriodMs } = state.settings;
    if (rateMax === 0) return undefined;
    const share = this.#shareOf(rateMax);
    const refill = (speed: number, burst: number): Refill => ({
      perMs: (speed * share) / ratePeriodMs,
      capacity: 1 + burst * share,
    });
    const nowMs = this.#groups.clock.monotonicMs();
    return {
      ...this.#bucketsOf(state, nowMs),
      ofPicks: refill(PICK_SPEED, Math.max(BURST, CATCH_UP_MS / ratePeriodMs)),
      ofResponses: refill(RESPONSE_SPEED, BURST),
      nowMs,
    };
  }

  #bucketsOf(state: GroupState, nowMs: number): Buckets {
    const { partitionCount } = this.#groups.layout();
    const periodMs = state.settings.ratePeriodMs;
    const old = this.#buckets;
    if (old?.partitionCount === partitionCount && old.periodMs === periodMs) return old;
    const emptyMs = Math.max(this.#lastStartMs(state, nowMs), this.#growthEndMs(state, nowMs));
    const [picks, responses] = [new TokenBucket(emptyMs), new TokenBucket(emptyMs)];
    this.#buckets = { partitionCount, periodMs, picks, responses, last: {} };
    return this.#buckets;
  }

  /** Returns a time after which the rate has let no job start. */
  #lastStartMs({ inFlight, lastRunUs, revision, settings }: GroupState, nowMs: number): number {
    // A consumer group that has never delivered a record starts with full buckets.
    if (revision === 0) return nowMs - 2 * settings.ratePeriodMs;
    const old = this.#buckets;
    if (old !== undefined) return Math.min(nowMs, Math.max(old.picks.usedMs, old.responses.usedMs));
    // The previous leader may still send the responses that it has delayed.
    const ledMs = this.#ledSinceMs + CATCH_UP_MS;
    if (lastRunUs === undefined || inFlight > 0) return ledMs;
    return Math.min(ledMs, nowMs - this.#ageMs(lastRunUs));
  }

  /**
   * Returns when buckets may begin to fill after the topic has grown. Each earlier partition may have been one job ahead of its
   * share, which is harmless only while its bucket lasts. A period has room for one such job, so the others are made up for.
   */
  #growthEndMs({ settings: { rateMax, ratePeriodMs } }: GroupState, nowMs: number): number {
    const [earlier, present] = this.#groups.layout().generations?.slice(-2) ?? [];
    if (earlier === undefined || present === undefined) return Number.NEGATIVE_INFINITY;
    const part = Math.min(1, (earlier.partitionCount - 1) / (RESPONSE_SPEED * rateMax));
    return nowMs - this.#ageMs(present.createTimeUs) + part * ratePeriodMs;
  }

  #ageMs(timeUs: number): number {
    return Math.max(0, this.#groups.clock.wallUs() - timeUs) / 1_000;
  }
}

/** The settings of a consumer group that limit all of its members together. */
export type QuotaLimit = "concurrencyMax" | "rateMax";
